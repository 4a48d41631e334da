//! Checks that a node has room for the next data, beside the old data and the kubelet's reserve.

use std::path::{Path, PathBuf};

use super::{Node, kubelet_settings::Reserve};
use crate::{
    base::os::{self, MetadataExt as _},
    base::text::size,
    error::Error,
    formats::wal::SEGMENT_BYTES,
    input::datadir::size_bytes,
    jobs::recovery::restore_nodes::refused,
};

/// The bytes that one file system must have free.
struct DiskNeed {
    directory: PathBuf,
    device: Option<u64>,
    for_etcd: u64,
    /// The kubelet's reserve in bytes, and its threshold as the settings write it.
    for_kubelet: (u64, String),
}

impl Node {
    /// Checks the free space for a start of etcd, and with `new_db_bytes` also for an exchange with
    /// a db of that size.
    ///
    /// # Errors
    /// If a disk is too full. The error names the bytes to free, and its path is a directory on
    /// that disk.
    pub fn require_space(&self, new_db_bytes: Option<u64>) -> Result<(), Error> {
        let mut needs = Vec::new();
        // A server prepares its next segment at once.
        need_for_path(&mut needs, &self.log_dir()).for_etcd += SEGMENT_BYTES;
        if let Some(bytes) = new_db_bytes {
            let moved_log = self.wal_dir.as_deref().map_or(0, size_bytes);
            let data_bytes = &mut need_for_path(&mut needs, &self.data_dir).for_etcd;
            *data_bytes =
                data_bytes.saturating_add(bytes).saturating_add(SEGMENT_BYTES + moved_log);
        }

        for Reserve { directory, threshold } in
            self.kubelet.iter().flat_map(|it| &it.reserves).flatten()
        {
            let Some(total) = os::total_bytes(directory) else { continue };
            let reserve = (threshold_bytes(threshold, total), threshold.clone());
            let largest = &mut need_for_path(&mut needs, directory).for_kubelet;
            *largest = reserve.max(largest.clone());
        }
        needs.iter().try_for_each(DiskNeed::check)
    }
}

impl DiskNeed {
    /// Fails if the file system has too little free space. One whose free space is unknown passes.
    fn check(&self) -> Result<(), Error> {
        let Self { directory, for_etcd, for_kubelet: (reserve, threshold), .. } = self;
        let Some(free) = os::free_bytes(directory) else { return Ok(()) };
        let lacking = for_etcd.saturating_add(*reserve).saturating_sub(free);
        if lacking == 0 {
            return Ok(());
        }
        let kubelet = match reserve {
            0 => String::new(),
            _ => format!(
                ", and the kubelet deletes images if free space falls below {threshold} ({})",
                size(*reserve)
            ),
        };
        let message = format!(
            "the disk is too full: free up {lacking} bytes ({}). The disk has {} free; etcd needs {}{kubelet}",
            size(lacking),
            size(free),
            size(*for_etcd)
        );
        Err(refused(message).at(directory))
    }
}

/// Returns the entry of `needs` for the file system of `path`, and adds one if there is none.
/// `path` need not exist.
fn need_for_path<'n>(needs: &'n mut Vec<DiskNeed>, path: &Path) -> &'n mut DiskNeed {
    let directory = path.ancestors().find(|above| above.is_dir()).unwrap_or(path).to_owned();
    let device = directory.metadata().ok().map(|it| it.dev());
    let index = needs.iter().position(|known| known.device == device).unwrap_or(needs.len());
    if index == needs.len() {
        needs.push(DiskNeed { directory, device, for_etcd: 0, for_kubelet: Default::default() });
    }
    &mut needs[index]
}

/// Converts a threshold such as `15%` or `1Gi` to bytes, for a disk of `total` bytes. To the
/// kubelet, `100%` means no threshold.
fn threshold_bytes(threshold: &str, total: u64) -> u64 {
    /// Applies to a threshold that cannot be parsed.
    const FALLBACK_PERCENT: u64 = 15;

    let number = threshold.trim_end_matches(|it: char| !it.is_ascii_digit());
    let unit = threshold.strip_prefix(number).unwrap_or_default();
    let power = unit.chars().next().and_then(|it| " KMGT".find(it.to_ascii_uppercase()));
    let factor = match unit {
        "%" if number == "100" => 0.0,
        "%" => total as f64 / 100.0,
        _ => if unit.ends_with('i') { 1024_f64 } else { 1000.0 }.powi(power.unwrap_or(0) as i32),
    };
    number
        .parse()
        .map_or(total / 100 * FALLBACK_PERCENT, |number: f64| (number * factor).ceil() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_threshold_is_a_share_or_a_quantity() {
        let thresholds = ["15%", "0.5%", "0%", "100%", "1Gi", "500M", "2k", "77", "much"];
        let bytes = [1500, 50, 0, 0, 1 << 30, 500_000_000, 2000, 77, 1500];
        assert_eq!(thresholds.map(|threshold| threshold_bytes(threshold, 10_000)), bytes);
    }
}
