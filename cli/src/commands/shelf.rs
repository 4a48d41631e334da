//! `list` and `prune`: list the backups in a directory (a *shelf*), and remove old ones.

use std::path::Path;

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    internal::archive::is_url,
    jobs::{
        list::{self, Backup, Companion},
        prune,
    },
};

use super::Context;
use crate::{
    args::{Format, List, Prune, Reading},
    exit::{Answer, Exit, say, with_hint},
    input,
    output::{self, Table, escape, or_dash},
};

/// Lists the backups, the oldest first.
pub fn list(context: &Context, args: &List) -> Result<Answer> {
    let mut options = list::Options::default();
    (options.reading, options.state) =
        (input::options(context, &Reading::default())?, args.state.clone());
    let listing = list::shelf(&args.dir, &options, &context.ui)?;
    let backups = &listing.backups;

    let mut table =
        Table::new(&["FILE", "TIME", "CLUSTER", "REVISION", "KEYS", "SIZE", "VERIFIED"])
            .with_essential_columns(&["SIZE", "VERIFIED"]);
    for backup in backups {
        let verified = backup.verified.map(|time| time.whole());
        let verified = if backup.damaged { "DAMAGED".to_owned() } else { or_dash(verified) };
        let numbers = [or_dash(backup.revision), or_dash(backup.keys), output::size(backup.bytes)];
        table.row([&cells(&args.dir, backup)[..], &numbers, &[verified]].concat());
    }
    let text = match context.global.format {
        Format::Json => output::json(&listing)?,
        _ => table.render(),
    };

    report_non_backup_files(context, &listing.companions);
    warn_if_empty(context, &args.dir, backups.len());
    Ok(Answer::new(text, say_problems(context, backups.iter(), |_| Exit::Success)))
}

/// Removes backups, and says why the others stay.
pub fn prune(context: &Context, args: &Prune) -> Result<Answer> {
    let mut options = prune::Options::default();
    (options.reading, options.dry_run) =
        (input::options(context, &Reading::default())?, args.dry_run);
    (options.by_file_time, options.across_restores) = (args.by_file_time, args.across_restores);
    options.policy = args.keep.policy();
    let pruned = prune::prune(&args.dir, &options, &context.ui)?;

    let removed = if pruned.dry_run { "would remove" } else { "removed" };
    let mut table = Table::new(&["FILE", "ACTION", "TIME", "CLUSTER"])
        .left_aligned()
        .with_essential_columns(&["ACTION"]);
    for decision in &pruned.backups {
        let kept = format!("kept: {}", decision.reasons.join(", "));
        let [file, time, cluster] = cells(&args.dir, &decision.backup);
        table.row(vec![
            file,
            if decision.removed { removed.to_owned() } else { kept },
            time,
            cluster,
        ]);
    }
    let removed_count = pruned.backups.iter().filter(|decision| decision.removed).count();
    let text = match context.global.format {
        Format::Json => output::json(&pruned)?,
        _ => format!("{}{removed}: {removed_count} of {}\n", table.render(), pruned.backups.len()),
    };

    warn_if_empty(context, &args.dir, pruned.backups.len());
    warn_of_revision_drops(&pruned.falls);
    for path in &pruned.also_removed {
        context.warn(&format!("note: {removed} {}", path.display()));
    }
    for path in &pruned.unverified {
        let path = escape(&path.display().to_string());
        say(&format!(
            "warning: the backup series that includes {path} could not be verified without the decryption key, so the retained backups may be damaged"
        ));
    }

    // A directory that is never pruned fills its disk, so a backup that cannot be read fails the
    // run. Backups that an object store has archived are an exception, as long as another one is
    // readable.
    let backups = pruned.backups.iter().map(|decision| &decision.backup);
    let is_any_readable = backups.clone().any(|backup| backup.problem.is_none());
    let exit_if_unreadable = |backup: &Backup| {
        if backup.withheld && is_any_readable { Exit::Success } else { Exit::Failure }
    };
    Ok(Answer::new(text, say_problems(context, backups, exit_if_unreadable)))
}

/// Warns, even with `--quiet`, about each pair of backups between which the revision went
/// backwards.
pub fn warn_of_revision_drops(falls: &[prune::Fall]) {
    for prune::Fall { before, from, after, to, .. } in falls {
        let (before, after) = (before.display(), after.display());
        say(&escape(&format!(
            "warning: the revision went backwards from {from} to {to} in {after}: the cluster was emptied or restored, a member is lagging, or a clock is wrong. {before} is kept until you remove it"
        )));
    }
}

/// Warns if a URL has no backups, because an object store reports no error for a mistyped prefix.
fn warn_if_empty(context: &Context, dir: &Path, backup_count: usize) {
    if backup_count == 0 && is_url(dir) {
        context.warn(&format!(
            "warning: no backups were found under {}: check the prefix",
            dir.display()
        ));
    }
}

/// Reports how many files in a backup directory are not backups, and names the first few.
pub fn report_non_backup_files(context: &Context, companions: &[Companion]) {
    const MAX_NAMED: usize = 5;
    if companions.is_empty() {
        return;
    }
    let named = companions
        .iter()
        .take(MAX_NAMED)
        .map(|file| format!("{} ({})", file.path.display(), file.reason));
    let named: Vec<String> = named
        .chain(
            (companions.len() > MAX_NAMED)
                .then(|| "… (`etcdsnap list -w json` lists all of them)".to_owned()),
        )
        .collect();
    let count =
        counted(companions.len() as u64, "file that is not a backup", "files that are not backups");
    context.warn(&format!("note: skipped {count}: {}", escape(&named.join(", "))));
}

/// Returns the columns FILE, TIME and CLUSTER for a backup in `dir`.
fn cells(dir: &Path, backup: &Backup) -> [String; 3] {
    let name = backup.path.strip_prefix(dir).unwrap_or(&backup.path).to_string_lossy();
    let deltas = backup
        .deltas
        .filter(|count| *count > 0)
        .map(|count| format!(" + {}", counted(count as u64, "delta", "deltas")));
    [
        escape(&name)
            + &deltas.unwrap_or_default()
            + if backup.node_files { " + certificates" } else { "" },
        backup.time.whole().to_string(),
        or_dash(backup.cluster_id),
    ]
}

/// Prints why backups cannot be read, and returns the worst exit code.
fn say_problems<'b>(
    context: &Context,
    backups: impl Iterator<Item = &'b Backup>,
    exit_if_unreadable: impl Fn(&Backup) -> Exit,
) -> Exit {
    backups.fold(Exit::Success, |worst_exit, backup| {
        if let Some(problem) = &backup.problem {
            context.warn(&with_hint(format!("warning: {problem}"), backup.fault, None));
        }
        let read_exit =
            backup.problem.as_ref().map_or(Exit::Success, |_| exit_if_unreadable(backup));
        worst_exit.max(if backup.damaged { Exit::Damage } else { read_exit })
    })
}
