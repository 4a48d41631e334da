//! Says how to mount a data disk that is missing. etcd may have written beneath its mount point.

use std::path::{Path, PathBuf};

use etcdsnap_engine::internal::shell;

use crate::node::{Host, Observation};

/// Returns the cause of the fault, and the next shell command. That stops etcd if it may be
/// running, and otherwise mounts the disk without hiding any data.
pub(super) fn explain(
    host: &Host<'_>,
    observation: &Observation,
    mount_point: &Path,
) -> (String, String) {
    let data_dir = &host.node.data_dir;
    let problem = format!("the disk for {} in /etc/fstab is not mounted", mount_point.display());
    let mount = format!("mount {}", shell::quote(mount_point));

    let has_files = observation.data.has_db || observation.data.has_log;
    let may_run =
        !observation.local_etcd.is_port_closed() || (has_files && !observation.is_kept_stopped);
    let hides_data_dir = has_files && data_dir.starts_with(mount_point);
    let hidden = describe_hidden_writes(observation);
    if may_run {
        let cause = format!("{problem}. Stop etcd first, because the mount will hide {hidden}");
        return (cause, host.request.with_command("node stop").to_string());
    }
    if !hides_data_dir {
        return (problem, mount);
    }

    // Beside the data dir, later commands find these files and compare them with those on the disk.
    let suffix = format!(".before-mount-{}", observation.now);
    let (outside, beside) = (with_suffix(mount_point, &suffix), with_suffix(data_dir, &suffix));
    let mv = |from: &Path, to: &Path| format!("mv -T {} {}", shell::quote(from), shell::quote(to));
    let remedy = if outside == beside {
        let recreate = format!("mkdir {}", shell::quote(mount_point));
        format!("{} && {recreate} && {mount}", mv(data_dir, &beside))
    } else {
        format!("{} && {mount} && {}", mv(data_dir, &outside), mv(&outside, &beside))
    };
    (format!("{problem}. The command keeps what the mount would hide: {hidden}"), remedy)
}

fn describe_hidden_writes(observation: &Observation) -> String {
    match (&observation.fresh_bootstrap, observation.revision()) {
        (Some(bootstrap), _) if !bootstrap.keys.is_empty() => {
            format!("the writes to keys such as {}", bootstrap.keys.join(" "))
        }
        (_, Some(revision)) => format!("the data at revision {revision}"),
        (_, None) => "the files that etcd has written there".to_owned(),
    }
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = PathBuf::from_iter(path.components()).into_os_string();
    name.push(suffix);
    name.into()
}
