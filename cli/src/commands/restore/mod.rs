//! `restore`: creates data dirs for a new cluster.

pub(super) mod nodes;

use std::{ffi::OsString, os::unix::ffi::OsStrExt as _, path::PathBuf};

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    Cause, Error,
    finding::{Code, Finding, Severity, counted},
    jobs::restore::{DataDir, Options, Restored, restore},
    mvcc::{LeaseOrphans, Orphan, Prefixes},
    restore::{self as plan, Contents, Target},
    shell,
    staging::Owner,
};
use serde::Serialize;

use super::{
    Context,
    written::{DRY_RUN, Fact, Summary, applied, left_out},
};
use crate::{
    args::{self, Format, OrphanLeases},
    exit::{Answer, say, say_whole},
    input,
    output::{self, Table, Tone, command_line, escape, finding_line, wrapped},
};

pub(super) const UNRAISED: &str = "warning: the revision is not bumped, so kubelets and controllers that watched the old cluster can miss changes. \
Restart them all, or restore to another directory with --bump-revision 1000000000 --mark-compacted";

const NOT_APPLIED: &str = "note: this restore does not affect a running etcd. To replace a running member's data, run restore with --apply on that member's node";

/// Creates the data dirs, and prints the commands that start their members.
pub fn run(context: &Context, args: &args::Restore) -> Result<Answer> {
    let options = options(context, args, &args.reading())?;
    if args.manifest.is_some() || !args.plan_from.is_empty() {
        return nodes::run(context, args, options);
    }
    let restored = restore(&args.path, &options, &context.ui).inspect_err(list_orphans)?;
    warn_of_missing_checksum(context, &restored);
    let mut next = unraised(restored.is_unraised_kubernetes);
    if !restored.dry_run {
        next += &finding_line("", NOT_APPLIED);
    }
    next += &start(&restored.restored);
    answer(context, &restored, &restored, summary(&restored, next))
}

fn warn_of_missing_checksum(context: &Context, restored: &Restored) {
    for finding in restored.findings.iter().filter(|finding| finding.code == Code::NoTrailer) {
        let cause = &finding.message;
        context.warn(&format!(
            "warning: {cause}. etcdutl refuses such a file without --skip-hash-check"
        ));
    }
}

/// The verdict and the first facts of `restore`.
fn summary(restored: &Restored, next: String) -> Summary<'static> {
    let word = if restored.dry_run { "WOULD BE RESTORED" } else { "RESTORED" };
    let place = match restored.restored.len() {
        1 => "a new data dir".to_owned(),
        count => format!("{count} new data dirs"),
    };
    let keys = counted(restored.keys, "key", "keys");
    let mut facts = vec![("revision", restored.revision.to_string())];
    facts.extend(applied(restored.state.entries_applied(), restored.committed));
    let verdict = output::verdict_line(word, Tone::Good, &format!("{keys} into {place}"));
    Summary { verdict, facts, next, ..Summary::default() }
}

/// Warns if the revision is not raised. Kubelets and controllers keep watching across a restore, and ignore objects
/// whose revisions are lower than those that they have seen.
pub(super) fn unraised(is_unraised: bool) -> String {
    if is_unraised { finding_line("", UNRAISED) } else { String::new() }
}

/// Converts the arguments, and finds the revision of a time.
pub(super) fn options(
    context: &Context,
    args: &args::Restore,
    reading: &args::Reading,
) -> Result<Options> {
    let mut options = Options::default();
    options.reading = input::options(context, reading)?;
    options.plan = plan(args)?;
    if let found @ 1.. = input::revision(
        context,
        &args.path,
        &mut options.reading,
        (args.parts.rev.unwrap_or_default(), args.parts.at),
    )? {
        options.plan.contents.revision = Some(found);
    }
    options.skip_hash_check = args.skip_hash_check;
    options.dry_run = args.dry_run;
    Ok(options)
}

/// Prints what was restored: `json` as it is, or else as text with this `summary`.
pub(super) fn answer(
    context: &Context,
    restored: &Restored,
    json: &impl Serialize,
    summary: Summary<'_>,
) -> Result<Answer> {
    context.say_source(&[], &restored.state);
    if context.global.format != Format::Simple {
        left_out(&restored.v2).lines().for_each(|line| context.warn(line));
        untold(restored).for_each(|finding| context.warn(&output::finding(finding)));
        old_members(restored).lines().for_each(|line| context.warn(line));
        if restored.is_unraised_kubernetes {
            context.warn(UNRAISED);
        }
    }
    let fields = restored.restored.iter().map(|data_dir| fields(restored, data_dir));
    Ok(Answer::sound(match context.global.format {
        Format::Json => output::json(json)?,
        Format::Fields => fields.map(|fields| output::fields(&fields)).collect(),
        Format::Table => Table::of_fields(fields.flatten()).render(),
        Format::Simple => simple(restored, summary),
    }))
}

/// The findings about the new cluster. Those about the input are on standard error already.
fn untold(restored: &Restored) -> impl Iterator<Item = &Finding> {
    let mut told = restored.state.findings();
    // Standard error has at most a note about a truncated WAL.
    told.retain(|finding| !matches!(finding.code, Code::TornWal | Code::NextSegmentMissing));
    restored.findings.iter().filter(move |it| it.code != Code::NoTrailer && !told.contains(it))
}

/// Converts the arguments to the engine's options.
fn plan(args: &args::Restore) -> Result<plan::Options> {
    let membership = &args.membership;
    let name = membership.name();
    let default = || PathBuf::from(format!("{name}.etcd"));
    let target = match &args.all_members {
        Some(root) => Target::All { root: root.clone(), wal_root: args.wal_dir.clone() },
        None => Target::One {
            name: name.to_owned(),
            initial_advertise_peer_urls: membership.initial_advertise_peer_urls().to_owned(),
            data_dir: args.data_dir.clone().unwrap_or_else(default),
            wal_dir: args.wal_dir.clone(),
        },
    };
    let mut options = plan::Options::default();
    membership.initial_cluster().clone_into(&mut options.initial_cluster);
    membership.initial_cluster_token().clone_into(&mut options.initial_cluster_token);
    options.target = target;
    options.contents = contents(&args.parts)?;
    options.bump_revision = args.bump_revision;
    options.mark_compacted = args.mark_compacted;
    options.owner = args.owner;
    Ok(options)
}

/// Converts the flags that select parts of a state.
pub(super) fn contents(args: &args::Parts) -> Result<Contents> {
    let mut contents = Contents::default();
    contents.revision = args.rev;
    contents.orphans = args.orphan_leases.map(|orphans| match orphans {
        OrphanLeases::Keep => LeaseOrphans::Keep,
        OrphanLeases::DropKeys => LeaseOrphans::DropKeys,
        OrphanLeases::Detach => LeaseOrphans::Detach,
    });
    contents.keys = Prefixes {
        keep: prefixes("--keep-prefix", &args.keep_prefix)?,
        drop: prefixes("--drop-prefix", &args.drop_prefix)?,
    };
    contents.keep_history = args.keep_history;
    contents.compact = args.compact;
    contents.clear_alarms = args.clear_alarms;
    contents.cancel_downgrade = args.cancel_downgrade;
    contents.disable_auth = args.disable_auth;
    contents.for_etcd = args.for_etcd;
    Ok(contents)
}

/// Rejects an empty prefix, which would match every key. The cause is probably an unset shell variable.
fn prefixes(flag: &str, given: &[OsString]) -> Result<Vec<Vec<u8>>> {
    let bytes = given.iter().map(|prefix| match prefix.as_bytes() {
        [] => Err(anyhow!("{flag} is empty, which would match every key")),
        bytes => Ok(bytes.to_vec()),
    });
    bytes.collect()
}

/// Lists the keys for which the user must choose an option.
pub(super) fn list_orphans(error: &Error) {
    const LISTED: usize = 100;
    let Cause::Restore(plan::Error::Orphans { orphans }) = error.cause() else { return };
    for Orphan { key, lease } in orphans.iter().take(LISTED) {
        say_whole(&format!("{}  lease {lease:x}", output::for_terminal(key)));
    }
    if let Some(more @ 1..) = orphans.len().checked_sub(LISTED) {
        say(&format!("… and {more} more"));
    }
}

fn simple(restored: &Restored, summary: Summary<'_>) -> String {
    let Restored { removed, dry_run, .. } = restored;
    let facts = [summary.facts, facts(restored)].concat();
    let mut text = summary.verdict + &output::fact_lines(&facts) + &summary.details;
    // Alarms are no loss of data.
    let lead = if removed.keys == 0 { "removed" } else { "left out" };
    let records = if removed.keys == 0 { 0 } else { removed.records };
    for (count, one, several, more) in [
        (records, "record", "records", ", history included"),
        (removed.keys, "key", "keys", ""),
        (removed.leases, "lease", "leases", ", with no keys left"),
        (removed.alarms, "alarm", "alarms", ""),
    ] {
        if count > 0 {
            text += &format!("{lead}: {}{more}\n", counted(count, one, several));
        }
    }
    text += &left_out(&restored.v2);
    for finding in untold(restored).filter(|finding| is_shown(finding)) {
        let message = output::coded(&output::for_people(finding), finding.code);
        text += &finding_line("", &format!("{}: {message}", finding.severity));
    }
    text += &old_members(restored);
    if *dry_run {
        text += &output::planned(&restored.planned);
    }
    text + &summary.next + if *dry_run { DRY_RUN } else { "" }
}

/// Describes the new data dirs.
fn facts(restored: &Restored) -> Vec<Fact<'static>> {
    let mut facts = vec![("verified", restored.verified.clone())];
    if restored.removed.keys == 0 && restored.removed.records > 0 {
        let records = counted(restored.removed.records, "record", "records");
        facts.push(("history", format!("removed {records} containing other key versions")));
    }
    facts.extend(restored.restored.iter().map(|DataDir { name, member_id, data_dir, .. }| {
        ("data dir", escape(&format!("{} (member {name}, ID {member_id})", data_dir.display())))
    }));
    facts.extend([
        ("cluster", restored.cluster_id.to_string()),
        ("db size", output::bytes(restored.db_bytes)),
        ("owner", owner(restored)),
    ]);
    facts
}

/// Every restore renews the leases, and there is nothing to do about it, so that note needs `--verbose`.
pub(super) fn is_shown(finding: &Finding) -> bool {
    output::is_verbose() || finding.code != Code::Leases || finding.severity != Severity::Note
}

/// The owner of the files, in numbers: a lookup of the names can ask a directory server.
fn owner(restored: &Restored) -> String {
    let Owner { uid, gid } = restored.owner;
    format!("{uid}:{gid}{}", if uid == 0 { " (root)" } else { "" })
}

/// The flags that keep all members, if some were dropped.
fn old_members(restored: &Restored) -> String {
    let Some(old) = &restored.old_cluster else { return String::new() };
    let flags = shell::line([
        "--all-members",
        "ROOT",
        "--initial-cluster",
        old,
        "--initial-cluster-token",
        "NEW-TOKEN",
    ]);
    let one = "To restore only one member, pass --data-dir, --name and --initial-advertise-peer-urls instead of --all-members.";
    format!(
        "To keep the old members, restore with:\n{}{}",
        command_line("  ", &output::for_terminal(flags.as_bytes())),
        wrapped("", one)
    )
}

/// Formats the commands that start the members.
pub(super) fn start(members: &[DataDir]) -> String {
    let them = if members.len() == 1 { "it" } else { "each member" };
    let mut text = format!("Start {them} with:\n");
    for member in members {
        text += &command_line("  ", &shell::line(&member.start));
    }
    if members.iter().flat_map(|one| &one.start).any(|word| word.starts_with("/path/to/")) {
        text += &wrapped("", "Replace /path/to/... with the paths of the member's certificates.");
    }
    text
}

fn fields(restored: &Restored, data_dir: &DataDir) -> [(&'static str, String); 10] {
    let DataDir { name, member_id, data_dir, wal_dir, start, .. } = data_dir;
    [
        ("Data dir", escape(&data_dir.display().to_string())),
        ("WAL dir", escape(&wal_dir.display().to_string())),
        ("Name", escape(name)),
        ("Member id", member_id.to_string()),
        ("Cluster id", restored.cluster_id.to_string()),
        ("Revision", restored.revision.to_string()),
        ("Records left out", restored.removed.records.to_string()),
        ("Verified", restored.verified.clone()),
        ("Start", shell::line(start)),
        ("Owner", owner(restored)),
    ]
}
