//! Remembers that a start has failed, so that `doctor` does not advise the same start again. The
//! file is in `/run`, so a reboot removes it.

use std::{
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use etcdsnap_engine::internal::edited;
use etcdsnap_engine::internal::node::Node;

use super::files;

const FILE: &str = "/run/etcdsnap-failure.json";
/// A failure expires, because the user may have fixed a cause that the settings do not show.
const MAX_AGE: Duration = Duration::from_secs(600);

/// Records the error of a failed start, or clears it if `message` is `None`. A failed write is
/// ignored, because `doctor` then only repeats its advice.
pub(super) fn note(node: &Node, message: Option<&str>) {
    let _unnoted = files::write(
        FILE.as_ref(),
        serde_json::json!((&node.data_dir, message)).to_string().as_bytes(),
        0o600,
    );
}

/// Returns the error of the last start, unless it has expired, or a setting, manifest or
/// certificate has changed since.
pub(super) fn last(node: &Node) -> Option<String> {
    let modified = |file: &Path| -> Option<SystemTime> { file.metadata().ok()?.modified().ok() };
    let (data_dir, message): (PathBuf, Option<String>) =
        serde_json::from_slice(&edited::read_bytes(FILE).ok()?).ok()?;
    let failed_at = modified(FILE.as_ref())?;

    let pod_files = node
        .kubelet
        .iter()
        .flat_map(|it| &it.clients)
        .flat_map(|pod| pod.needed.iter().chain([&pod.file]));
    let is_edited = pod_files
        .chain(&node.settings_files)
        .chain(&node.certificates.needed)
        .any(|file| modified(file) >= Some(failed_at));
    message.filter(|_| {
        data_dir == node.data_dir
            && !is_edited
            && failed_at.elapsed().is_ok_and(|age| age < MAX_AGE)
    })
}
