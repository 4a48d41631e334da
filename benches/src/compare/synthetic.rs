//! Creates snapshots for measurements without a real one.

use std::{
    io::{self, Seek as _},
    path::Path,
};

use anyhow::{Context as _, Result};
use etcdsnap_engine::{
    internal::{
        staging::Stage,
        synthetic::Workload,
        writing::{OutputKind, publish},
    },
    progress::Progress,
    snapshot,
    staging::{Filesystem, Space},
};

/// A synthetic snapshot. The same values always give the same bytes.
#[derive(Clone, Copy, Debug)]
pub struct Synthetic {
    /// The approximate size in bytes.
    pub size_bytes: u64,
    /// Number of distinct keys; `None` to derive it from the size.
    pub keys: Option<u64>,
    /// Minimum and maximum length of values, in bytes.
    pub value_bytes: (u64, u64),
    /// The random seed.
    pub seed: u64,
}

impl Synthetic {
    /// Parses a size such as `2GiB`.
    ///
    /// # Errors
    /// If it is no size, or one that cannot be generated.
    pub fn parse_size(text: &str) -> Result<u64> {
        let bytes =
            parse_size::parse_size(text).ok().filter(|bytes| (65_536..=1 << 46).contains(bytes));
        bytes.context("expected a size from 64KiB to 64TiB, such as 2GiB")
    }

    /// Parses the lengths of values, such as `100-3000`.
    ///
    /// # Errors
    /// If it is no range, or one that cannot be generated.
    pub fn parse_value_bytes(text: &str) -> Result<(u64, u64)> {
        let range = text.split_once('-').and_then(|(least, greatest)| {
            let range = (least.trim().parse::<u64>().ok()?, greatest.trim().parse::<u64>().ok()?);
            (range.0 <= range.1 && range.1 <= 1 << 30).then_some(range)
        });
        range.context("expected two lengths in bytes, such as 100-3000")
    }

    /// Checks that the snapshot fits at `target`, and returns its approximate size.
    ///
    /// # Errors
    /// If there is too little space.
    pub fn check_space(&self, target: &Path) -> Result<u64> {
        let on = Filesystem::of(target);
        Space::of([(&on, self.size_bytes)]).iter().try_for_each(Space::check)?;
        Ok(self.size_bytes)
    }

    /// Writes the snapshot to `target`, which appears only when it is complete, and returns its size.
    ///
    /// # Errors
    /// If there is too little space, the file cannot be written, or the caller cancels.
    pub fn write(&self, target: &Path, progress: &dyn Progress) -> Result<u64> {
        self.check_space(target)?;
        let workload = Workload::of_size(self.size_bytes, self.keys, self.value_bytes, self.seed);
        let stage = Stage::file(target)?;
        let at = || format!("write {}", stage.path().display());
        // The metas at the start of the file are written last.
        let spool =
            stage.is_append_only()?.then(tempfile::tempfile).transpose().with_context(at)?;
        let file = spool.as_ref().unwrap_or(stage.handle());
        let (_, summary) = workload.write(file, progress).with_context(at)?;
        let bytes = snapshot::append_digest(file, summary.size_bytes, progress).with_context(at)?;
        if let Some(mut file) = spool {
            file.rewind()
                .and_then(|()| io::copy(&mut file, &mut stage.handle()))
                .with_context(at)?;
        }
        publish(stage, OutputKind::Synthetic, progress)?;
        Ok(bytes)
    }
}
