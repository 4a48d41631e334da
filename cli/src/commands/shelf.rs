//! `list` and `prune`: show and thin out a directory of backups.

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
    let listed = list::shelf(&args.dir, &options, &context.ui)?;
    let backups = &listed.backups;
    let mut table =
        Table::new(&["FILE", "TIME", "CLUSTER", "REVISION", "KEYS", "SIZE", "VERIFIED"])
            .with_essential_columns(&["SIZE", "VERIFIED"]);
    for one in backups {
        let verified = one.verified.map(|time| time.whole());
        let verified = if one.damaged { "DAMAGED".to_owned() } else { or_dash(verified) };
        let numbers = [or_dash(one.revision), or_dash(one.keys), output::size(one.bytes)];
        table.row([&cells(&args.dir, one)[..], &numbers, &[verified]].concat());
    }
    let text = match context.global.format {
        Format::Json => output::json(&listed)?,
        _ => table.render(),
    };
    report_non_backup_files(context, &listed.companions);
    say_if_none(context, &args.dir, backups.len());
    Ok(Answer::new(text, say_problems(context, backups.iter(), |_| Exit::Success)))
}

/// Removes backups, and says why the others stay.
pub fn prune(context: &Context, args: &Prune) -> Result<Answer> {
    let mut options = prune::Options::default();
    (options.reading, options.dry_run) =
        (input::options(context, &Reading::default())?, args.dry_run);
    options.by_file_time = args.by_file_time;
    options.policy = args.keep.policy();
    let pruned = prune::prune(&args.dir, &options, &context.ui)?;
    let removed = if pruned.dry_run { "would remove" } else { "removed" };
    let mut table = Table::new(&["FILE", "ACTION", "TIME", "CLUSTER"])
        .left_aligned()
        .with_essential_columns(&["ACTION"]);
    for one in &pruned.backups {
        let kept = format!("kept: {}", one.reasons.join(", "));
        let [file, time, cluster] = cells(&args.dir, &one.backup);
        table.row(vec![file, if one.removed { removed.to_owned() } else { kept }, time, cluster]);
    }
    let count = pruned.backups.iter().filter(|one| one.removed).count();
    let text = match context.global.format {
        Format::Json => output::json(&pruned)?,
        _ => format!("{}{removed}: {count} of {}\n", table.render(), pruned.backups.len()),
    };
    say_if_none(context, &args.dir, pruned.backups.len());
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
    // A shelf that is never pruned fills its disk, so a timer must notice backups that cannot be read. But a bucket may
    // archive some for good.
    let backups = pruned.backups.iter().map(|one| &one.backup);
    let reads_any = backups.clone().any(|one| one.problem.is_none());
    let unreadable =
        |one: &Backup| if one.withheld && reads_any { Exit::Success } else { Exit::Failure };
    Ok(Answer::new(text, say_problems(context, backups, unreadable)))
}

/// Names the backups around each fall of the revision, also with `--quiet`.
pub fn warn_of_revision_drops(falls: &[prune::Fall]) {
    for prune::Fall { before, from, after, to, .. } in falls {
        let (before, after) = (before.display(), after.display());
        say(&escape(&format!(
            "warning: the revision went backwards from {from} to {to} in {after}: the cluster was emptied or restored, a member is lagging, or a clock is wrong. {before} is kept until you remove it"
        )));
    }
}

/// A store has no error for a mistyped prefix.
fn say_if_none(context: &Context, dir: &Path, backups: usize) {
    if backups == 0 && is_url(dir) {
        context.warn(&format!(
            "warning: no backups were found under {}: check the prefix",
            dir.display()
        ));
    }
}

/// Counts the files of a shelf that are no backups, and names the first.
pub fn report_non_backup_files(context: &Context, companions: &[Companion]) {
    const NAMED: usize = 5;
    if companions.is_empty() {
        return;
    }
    let named =
        companions.iter().take(NAMED).map(|one| format!("{} ({})", one.path.display(), one.reason));
    let named: Vec<String> = named
        .chain(
            (companions.len() > NAMED)
                .then(|| "… (`etcdsnap list -w json` lists all of them)".to_owned()),
        )
        .collect();
    let count =
        counted(companions.len() as u64, "file that is not a backup", "files that are not backups");
    context.warn(&format!("note: skipped {count}: {}", escape(&named.join(", "))));
}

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
    unreadable: impl Fn(&Backup) -> Exit,
) -> Exit {
    backups.fold(Exit::Success, |exit, backup| {
        if let Some(why) = &backup.problem {
            context.warn(&with_hint(format!("warning: {why}"), backup.fault, None));
        }
        let own = backup.problem.as_ref().map_or(Exit::Success, |_| unreadable(backup));
        exit.max(if backup.damaged { Exit::Damage } else { own })
    })
}
