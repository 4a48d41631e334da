//! Translates the tasks that the engine recommends into commands of this program. A command keeps
//! the flags that the user has typed, where they still apply.

use std::path::{Path, PathBuf};

use etcdsnap_engine::{
    internal::shell,
    jobs::doctor::{NodeAction, Task, Way},
};

use crate::request::Request;

/// Flags that change what `recover` writes, and that `doctor` does not have.
const RECOVER_ONLY_FLAGS: [&str; 9] = [
    "--rev",
    "--at",
    "--before",
    "--keep-prefix",
    "--drop-prefix",
    "--dry-run",
    "--salvage",
    "--disable-auth",
    "--encrypt",
];

/// The flags that name what `recover` creates.
const OUTPUT_FLAGS: [&str; 4] = ["--all-members", "--data-dir", "--output", "--new-wal-dir"];

/// Returns the command for `task`, quoted for a shell. `typed` is the request that led to it.
pub fn command(task: &Task, typed: &Request) -> String {
    let next = task_request(task, typed);
    match task {
        Task::ExportV2 { output, .. } => format!("{next} > {}", shell::quote(output)),
        Task::Save { output, .. } => format!("{next} {}", shell::quote(shell::operand(output))),
        _ => next.to_string(),
    }
}

/// Returns the request for `task`, with those flags of `typed` that also apply to it.
fn task_request(task: &Task, typed: &Request) -> Request {
    let is_recovery = typed.verb() == "recover";
    let (next, kept_flags): (_, &[&str]) = match task {
        // `doctor` has no such flags, so the recovery that it prints would lack them.
        Task::Doctor { paths, wal_dirs }
            if is_recovery && RECOVER_ONLY_FLAGS.iter().any(|it| typed.has(it)) =>
        {
            return repeat_recovery(typed, (paths, wal_dirs), true).with_switch("--dry-run", true);
        }
        Task::Doctor { paths, wal_dirs } => (
            Request::new("doctor", paths).with_paths("--wal-dir", wal_dirs),
            &["--restored-with-bump", "--quota-backend-bytes", "--for-etcd"],
        ),
        Task::Diff(first, second) => (Request::new("diff", [first, second]), &[]),
        Task::Save { input, is_file, wal_dir, way, .. } => {
            let save = match is_file {
                true => Request::new("save", [input]),
                false => Request::new("save", []).with_paths("--data-dir", [input]),
            };
            (
                with_read_flags(save, way, wal_dir.as_ref()),
                &[
                    "--dry-run",
                    "--rev",
                    "--at",
                    "--before",
                    "--compress",
                    "--encrypt",
                    "--passphrase",
                ],
            )
        }
        Task::SurveySalvage { input, wal_dir, output } => {
            let salvage = Request::new("salvage", [input]).with_paths("--source-wal-dir", wal_dir);
            (salvage.with_paths("--output", [output]).with_switch("--dry-run", true), &[])
        }
        Task::ExportV2 { input, wal_dir, .. } => {
            (Request::new("export-v2", [input]).with_paths("--wal-dir", wal_dir), &[])
        }
        Task::Recover { .. } => return recovery_request(task, typed),
        Task::ListManualSteps => return typed.clone().with_switch("--verbose", true),
        Task::SaveRunning { output, .. } => return Request::new("save", [output]),
        Task::Node { action, manifest, .. } => {
            let node = match action {
                NodeAction::Stop => Request::new("node stop", []),
                NodeAction::Start => Request::new("node start", []).with_switch("--yes", true),
                NodeAction::Rejoin(url) => {
                    Request::new("node rejoin", []).with_some("--endpoints", url.as_ref())
                }
                _ => Request::new("doctor", []),
            };
            return node.with_paths("--manifest", manifest);
        }
        _ => return Request::new("help", []),
    };

    let next = next.keeping(typed, kept_flags);
    match (task, typed.flags.iter().find(|it| it.name == "--manifest" && !is_recovery)) {
        (Task::Doctor { .. }, Some(manifest)) => {
            next.with_some("--manifest", manifest.value.as_ref())
        }
        _ => next,
    }
}

/// Returns the request for a [`Task::Recover`]. If the user has typed `recover`, it repeats that
/// command with the inputs of the task.
fn recovery_request(task: &Task, typed: &Request) -> Request {
    let Task::Recover {
        paths,
        wal_dirs,
        restored_with_bump,
        quota_bytes,
        owner,
        output,
        snapshot,
        salvage,
        manifest,
        apply,
        others_stopped,
        is_repeated,
        ..
    } = task
    else {
        return Request::new("help", []);
    };
    let bump = restored_with_bump.map(|bump| bump.map_or("N".to_owned(), |bump| bump.to_string()));
    if typed.verb() == "recover" {
        return repeat_recovery(typed, (paths, wal_dirs), *is_repeated)
            .with_some("--restored-with-bump", bump)
            .with_switch("--salvage", *salvage);
    }

    let is_for_node = *apply || manifest.is_some();
    Request::new("recover", paths)
        .with_paths("--wal-dir", wal_dirs)
        .with_some("--restored-with-bump", bump)
        .with_some("--quota-backend-bytes", quota_bytes.map(|bytes| bytes.to_string()))
        .with_some(
            "--owner",
            owner.filter(|_| !is_for_node).map(|(uid, gid)| format!("{uid}:{gid}")),
        )
        .with_some("--bump-revision", snapshot.map(|bump| bump.to_string()))
        .with_switch("--salvage", *salvage)
        .keeping(typed, &["--restored-with-bump"])
        .with_paths(
            if snapshot.is_some() { "--output" } else { "--all-members" },
            (!is_for_node).then_some(output),
        )
        .with_paths("--manifest", manifest)
        .with_switch("--apply", *apply)
        .with_switch("--others-stopped", *others_stopped)
        .keeping(typed, if snapshot.is_some() { &[] } else { &["--for-etcd"] })
}

/// Returns the `typed` recovery with other inputs, and without the user's consent. If that recovery
/// `has_written` its outputs, the new ones get the prefix `settled-`.
fn repeat_recovery(
    typed: &Request,
    (paths, wal_dirs): (&[PathBuf], &[PathBuf]),
    has_written: bool,
) -> Request {
    let flags = typed.clone().unconfirmed().without(&["--wal-dir", "--write-out"]).flags;
    let mut next =
        Request { flags, ..Request::new("recover", paths) }.with_paths("--wal-dir", wal_dirs);

    let outputs = next.flags.iter_mut().filter(|it| {
        OUTPUT_FLAGS.contains(&it.name.as_str()) && has_written && !typed.has("--dry-run")
    });
    for output in outputs.filter_map(|it| it.value.as_mut()).filter(|it| *it != "-") {
        // The name gets a prefix, because its extension selects compression and encryption.
        let name = ["settled".as_ref(), Path::new(output).file_name().unwrap_or_default()]
            .join("-".as_ref());
        *output = Path::new(output).with_file_name(name).into();
    }
    next
}

/// Adds the flags to `save` that choose which db and which WAL entries are read.
fn with_read_flags(save: Request, way: &Way, wal_dir: Option<&PathBuf>) -> Request {
    match way {
        // The path of a db that a leader sent is passed directly.
        Way::Plain | Way::Received(_) => save.with_paths("--wal-dir", wal_dir),
        Way::NoWal => save.with_switch("--no-wal", true),
        Way::FromWal => save.with_paths("--wal-dir", wal_dir).with_switch("--from-wal", true),
        Way::To(index) => save.with_paths("--wal-dir", wal_dir).with("--to", index.to_string()),
        Way::LogOf { wal_dir, to, .. } => {
            save.with_paths("--wal-dir", [wal_dir]).with_some("--to", to.map(|it| it.to_string()))
        }
    }
}
