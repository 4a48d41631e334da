//! `list` and `prune`: show and thin out a directory of backups.

use anyhow::Result;
use etcdsnap_engine::{
    jobs::{
        list::{self, Backup},
        prune,
    },
    shelf::Policy,
};

use super::Context;
use crate::{
    args::{Format, List, Prune, Reading},
    exit::{Answer, Exit, with_hint},
    input,
    output::{self, Table, escape, or_dash},
};

/// Lists the backups, the oldest first.
pub fn list(context: &Context, args: &List) -> Result<Answer> {
    let mut options = list::Options::default();
    (options.reading, options.state) =
        (input::options(context, &Reading::default())?, args.state.clone());
    let backups = list::list(&args.dir, &options, &context.ui)?;
    let mut table =
        Table::new(&["FILE", "TIME", "CLUSTER", "REVISION", "KEYS", "SIZE", "VERIFIED"]);
    for one in &backups {
        let verified = one.verified.map(|time| time.whole());
        let verified = if one.damaged { "DAMAGED".to_owned() } else { or_dash(verified) };
        let numbers = [or_dash(one.revision), or_dash(one.keys), output::bytes(one.bytes)];
        table.row([&cells(one)[..], &numbers, &[verified]].concat());
    }
    let text = match context.global.format {
        Format::Json => output::json(&serde_json::json!({ "backups": backups }))?,
        _ => table.render(),
    };
    Ok(Answer::new(text, say_problems(context, backups.iter(), Exit::Sound)))
}

/// Removes backups, and says why the others stay.
pub fn prune(context: &Context, args: &Prune) -> Result<Answer> {
    let mut options = prune::Options::default();
    (options.reading, options.dry_run) =
        (input::options(context, &Reading::default())?, args.dry_run);
    options.policy = Policy {
        last: args.keep_last.unwrap_or_default(),
        hourly: args.keep_hourly.unwrap_or_default(),
        daily: args.keep_daily.unwrap_or_default(),
        weekly: args.keep_weekly.unwrap_or_default(),
        monthly: args.keep_monthly.unwrap_or_default(),
        yearly: args.keep_yearly.unwrap_or_default(),
        within: args.keep_within.unwrap_or_default(),
    };
    let pruned = prune::prune(&args.dir, &options, &context.ui)?;
    let removed = if pruned.dry_run { "would remove" } else { "removed" };
    let mut table = Table::new(&["FILE", "ACTION", "TIME", "CLUSTER"]).left();
    for one in &pruned.backups {
        let kept = format!("kept: {}", one.reasons.join(", "));
        let [file, time, cluster] = cells(&one.backup);
        table.row(vec![file, if one.removed { removed.to_owned() } else { kept }, time, cluster]);
    }
    let count = pruned.backups.iter().filter(|one| one.removed).count();
    let text = match context.global.format {
        Format::Json => output::json(&pruned)?,
        _ => format!("{}{removed}: {count} of {}\n", table.render(), pruned.backups.len()),
    };
    // A shelf that is never pruned fills its disk, so a timer must notice backups that cannot be read.
    Ok(Answer::new(
        text,
        say_problems(context, pruned.backups.iter().map(|one| &one.backup), Exit::CouldNot),
    ))
}

fn cells(backup: &Backup) -> [String; 3] {
    let name = backup.path.file_name().unwrap_or_default().to_string_lossy();
    [escape(&name), backup.time.whole().to_string(), or_dash(backup.cluster_id)]
}

/// Prints why backups cannot be read, and returns the worst exit code.
fn say_problems<'b>(
    context: &Context,
    backups: impl Iterator<Item = &'b Backup>,
    unreadable: Exit,
) -> Exit {
    backups.fold(Exit::Sound, |exit, backup| {
        backup
            .problem
            .iter()
            .for_each(|why| context.warn(&with_hint(format!("warning: {why}"), None)));
        let own = backup.problem.as_ref().map_or(Exit::Sound, |_| unreadable);
        exit.max(if backup.damaged { Exit::Damage } else { own })
    })
}
