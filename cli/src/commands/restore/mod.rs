//! `restore`: creates data dirs for a new cluster.

pub(super) mod nodes;

use std::{ffi::OsString, os::unix::ffi::OsStrExt as _, path::PathBuf};

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    Cause, Error,
    finding::Finding,
    finding::counted,
    jobs::restore::{DataDir, Options, Restored, restore},
    mvcc::{LeaseOrphans, Orphan, Prefixes},
    restore::{self as plan, Contents, Target},
    shell,
    staging::Owner,
};
use serde::Serialize;

use super::{
    Context,
    written::{DRY_RUN, applied, left_out},
};
use crate::{
    args::{self, Format, OrphanLeases},
    exit::{Answer, say, say_whole},
    input,
    output::{self, Table, escape, finding_line, wrapped},
};

pub(super) const UNRAISED: &str = "warning: the revision is not raised, so kubelets and controllers that watched the old cluster can miss changes: \
restart them all, or restore to another directory with --bump-revision 1000000000 --mark-compacted";

/// Creates the data dirs, and prints the commands that start their members.
pub fn run(context: &Context, args: &args::Restore) -> Result<Answer> {
    let options = options(context, args, &args.reading())?;
    if args.manifest.is_some() || !args.plan_from.is_empty() {
        return nodes::run(context, args, options);
    }
    let restored = restore(&args.path, &options, &context.ui).inspect_err(list_orphans)?;
    let warning = unraised(restored.is_unraised_kubernetes);
    answer(context, &restored, &restored, &(warning + &start(&restored.restored)))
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

/// Prints what was restored: `json` as it is, or else as text that closes with `end`.
pub(super) fn answer(
    context: &Context,
    restored: &Restored,
    json: &impl Serialize,
    end: &str,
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
        Format::Simple => simple(restored, end),
    }))
}

/// The findings about the new cluster. Those about the input are on standard error already.
fn untold(restored: &Restored) -> impl Iterator<Item = &Finding> {
    let told = restored.state.findings();
    restored.findings.iter().filter(move |finding| !told.contains(finding))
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

fn simple(restored: &Restored, end: &str) -> String {
    let Restored { cluster_id, revision, keys, db_bytes, dry_run, .. } = restored;
    let mut text = String::new();
    let verb = if *dry_run { "would restore" } else { "restored" };
    for DataDir { name, member_id, data_dir, .. } in &restored.restored {
        let (name, data_dir) = (escape(name), escape(&data_dir.display().to_string()));
        text += &wrapped(
            "",
            &format!(
                "{verb} member {name} ({member_id}) of cluster {cluster_id} to {data_dir} at revision {revision}"
            ),
        );
    }
    text += &wrapped("verified: ", &restored.verified);
    let size = output::bytes(*db_bytes);
    text += &format!("revision: {revision}\nkeys: {keys}\nsize: {size} ({db_bytes} bytes)\n");
    text += &format!("owner: {}\n", owner(restored));
    text += &applied(&restored.state, restored.committed);
    let removed = &restored.removed;
    let records = if removed.keys == 0 { " of the history" } else { ", history included" };
    // Old revisions and alarms are no loss of data.
    let lead = if removed.keys == 0 { "removed" } else { "left out" };
    for (count, one, several, more) in [
        (removed.records, "record", "records", records),
        (removed.keys, "key", "keys", ""),
        (removed.leases, "lease", "leases", ", of which no key is left"),
        (removed.alarms, "alarm", "alarms", ""),
    ] {
        if count > 0 {
            text += &format!("{lead}: {}{more}\n", counted(count, one, several));
        }
    }
    text += &left_out(&restored.v2);
    for finding in untold(restored) {
        let message = output::coded(&finding.message, finding.code);
        text += &finding_line("", &format!("{}: {message}", finding.severity));
    }
    text += &old_members(restored);
    if *dry_run {
        text += &output::planned(&restored.planned);
    }
    text += end;
    text + if *dry_run { DRY_RUN } else { "" }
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
    let one = "for one member, use --data-dir, --name and --initial-advertise-peer-urls instead of --all-members";
    format!(
        "to keep the members, restore with:\n  {}\n{}",
        output::for_terminal(flags.as_bytes()),
        wrapped("  ", one)
    )
}

/// Formats the commands that start the members.
pub(super) fn start(members: &[DataDir]) -> String {
    let them = if members.len() == 1 { "it" } else { "each" };
    let mut text = format!("start {them} with:\n");
    for member in members {
        text += &format!("  {}\n", shell::line(&member.start));
    }
    if members.iter().flat_map(|one| &one.start).any(|word| word.starts_with("/path/to/")) {
        text += "replace /path/to/... with the paths of the member's certificates\n";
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
