//! Remembers that a start has failed, so that `doctor` does not advise the same one again. A boot forgets it.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use etcdsnap_engine::internal::node::Node;

use super::files;

const FILE: &str = "/run/etcdsnap-failure.json";
/// The cause may lie outside the settings, where we do not see that it was mended.
const REMEMBERED: Duration = Duration::from_secs(600);

/// Without the note, `doctor` only repeats itself.
pub(super) fn note(node: &Node, message: Option<&str>) {
    let _unnoted = files::write(
        FILE.as_ref(),
        serde_json::json!((&node.data_dir, message)).to_string().as_bytes(),
        0o600,
    );
}

pub(super) fn last(node: &Node) -> Option<String> {
    let modified = |file: &Path| -> Option<SystemTime> { file.metadata().ok()?.modified().ok() };
    let (data_dir, message): (PathBuf, Option<String>) =
        serde_json::from_slice(&fs::read(FILE).ok()?).ok()?;
    let noted = modified(FILE.as_ref())?;
    let pods = node
        .kubelet
        .iter()
        .flat_map(|it| &it.clients)
        .flat_map(|pod| pod.needed.iter().chain([&pod.file]));
    let is_edited = pods
        .chain(&node.settings_files)
        .chain(&node.certificates.needed)
        .any(|file| modified(file) >= Some(noted));
    message.filter(|_| {
        data_dir == node.data_dir && !is_edited && noted.elapsed().is_ok_and(|age| age < REMEMBERED)
    })
}
