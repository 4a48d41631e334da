//! Output that `find`, `history` and `kube history` share for a directory of backups.
//!
//! A *trace* holds the versions of one key in those backups. A *gap* is a backup that could not be
//! read, and that therefore says nothing about any key.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
    path::Path,
    time::Duration,
};

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    internal::shell,
    jobs::trace::{Backup, Onset, Options, Shelf, Trace, Traced, Version},
    member::Moment,
};
use serde::Serialize;

use super::{Context, shelf::report_non_backup_files};
use crate::{
    args::{Format, Period, Reading, When},
    exit::{say, with_hint},
    input,
    output::{self, Table, or_dash, visible},
};

/// Lists the backups at `path` that lie in the requested period. Returns `None` if `path` is a
/// single input, and not a directory of backups.
pub fn shelf(
    context: &Context,
    path: &Path,
    reading: &Reading,
    (when, period): (When, Period),
    past: bool,
) -> Result<Option<Shelf>> {
    let mut options = Options::default();
    options.reading = input::options(context, reading)?;
    if !Shelf::is_possible(path, &options.reading) {
        return Ok(None);
    }

    let (since, end) = input::period(context, period, when.at)?;
    input::say_assumed_zone(context, end);
    let before = end.before.map(|it| it.time.minus(Duration::from_secs(1)));
    (options.since, options.until, options.past) =
        (since, end.at.map(|it| it.time).or(before), past);
    options.reading.moment = (when.rev != 0).then_some(Moment::Revision(when.rev));
    Ok(Shelf::at(path, &options, &context.ui)?)
}

/// Says which backups were compared, and names each gap, even with `--quiet`. Returns whether there
/// is a gap.
pub fn say_backups<T>(context: &Context, traced: &Traced<T>) -> bool {
    report_non_backup_files(context, &traced.companions);
    for backup in &traced.backups {
        let name = backup_name(backup);
        if let Some(cause) = &backup.gap_cause {
            let reason = visible(cause.message.as_bytes());
            say(&with_hint(
                format!("warning: gap: {name} was not read: {reason}"),
                cause.fault,
                None,
            ));
        } else if backup.goes_back {
            context.warn(&format!(
                "warning: {name} has a lower revision than the previous backup: the cluster was restored, or the file timestamps are wrong"
            ));
        }
        if backup.has_new_members {
            context.warn(&format!(
                "note: {name} has different members than the earlier backups. etcdsnap assumes that it comes from the same cluster after a recovery"
            ));
        }
    }

    let read_count = traced.backups.iter().filter(|it| it.gap.is_none()).count();
    let backups = counted(read_count as u64, "backup", "backups");
    context.warn(&match traced.final_states_only {
        true => format!("note: compared {backups} with each other, using only the latest revision of each. Changes that were undone or overwritten between two backups are not shown. Pass --past to include the old revisions in each backup"),
        false => format!("note: compared {backups} with each other, including their old revisions. Changes that were compacted between two backups are not shown"),
    });
    if let Some(clusters @ 2..) = traced.backups.iter().filter_map(|it| it.cluster).max() {
        context.warn(&format!("note: the backups come from {clusters} clusters that have no member in common, so each cluster is tracked separately"));
    }
    read_count < traced.backups.len()
}

/// The parts of the output that differ between the commands. `T` is the content of a version.
pub struct Words<'w, T> {
    /// The name of the event in which a key is gone.
    pub gone: &'static str,
    /// Returns the lines that describe one version.
    pub details: &'w dyn Fn(&T) -> Vec<String>,
    /// Returns whether a version is in the key space of its backup, from where it can be put back.
    pub is_restorable: fn(&T) -> bool,
    /// Whether a key that is gone may still exist, with another value. Only a deletion then gets an
    /// undo command, because a search is often for a password that was replaced on purpose.
    pub may_exist: bool,
    /// The value of `--encryption-config`, which the undo command repeats.
    pub encryption_config: Option<&'w Path>,
    /// The value of `--etcd-prefix`, which the undo command repeats.
    pub etcd_prefix: Option<&'w str>,
}

impl<'w, T> Words<'w, T> {
    /// Returns the defaults, which suit versions that are whole values.
    pub fn of(details: &'w dyn Fn(&T) -> Vec<String>) -> Self {
        Self {
            gone: "gone",
            details,
            is_restorable: |_| true,
            may_exist: false,
            encryption_config: None,
            etcd_prefix: None,
        }
    }
}

/// An event of one key, and the backup that shows it.
struct Row<'r> {
    event: &'static str,
    backup: &'r Backup,
    details: Vec<String>,
}

/// Formats the events of each key, followed by the command that undoes its last deletion or change.
pub fn render<T: Serialize>(
    context: &Context,
    format: Format,
    traced: &Traced<T>,
    words: &Words<'_, T>,
) -> Result<String> {
    let mut versions = traced.traces.iter().filter_map(|trace| restorable_version(trace, words));
    if words.encryption_config.is_none() && versions.any(|it| it.is_encrypted) {
        context.warn("note: to restore an encrypted object, replace FILE in the undo command with the API server's encryption configuration");
    }

    let undos =
        traced.traces.iter().map(|trace| undo_command(context, &traced.backups, trace, words));
    if format == Format::Json {
        let mut json = serde_json::to_value(traced)?;
        undos.enumerate().for_each(|(index, undo)| json["traces"][index]["undo"] = undo.into());
        return output::json(&json);
    }

    let has_several_clusters = traced.backups.iter().any(|it| it.cluster > Some(1));
    let mut table = Table::new(&["KEY", "TIME", "EVENT", "BACKUP", "DETAILS"])
        .left_aligned()
        .with_essential_columns(&["EVENT", "BACKUP"]);
    let mut text = String::new();
    for (trace, undo) in traced.traces.iter().zip(undos) {
        let key = if has_several_clusters {
            format!("{} (cluster {})", key(trace), trace.cluster)
        } else {
            key(trace)
        };
        text.extend((format == Format::Simple).then(|| format!("{key}\n")));
        for Row { event, backup, details } in rows(&traced.backups, trace, words) {
            let (time, name) = (or_dash(backup.time.map(|time| time.whole())), backup_name(backup));
            if format == Format::Simple {
                text += &format!("  {time:20}  {event:11}  {name}\n");
                text.extend(details.iter().map(|line| format!("      {line}\n")));
                continue;
            }
            let cells = vec![key.clone(), time, event.to_owned(), name, details.join("; ")];
            if format == Format::Table {
                table.row(cells);
            } else {
                let pairs = ["Key", "Time", "Event", "Backup", "Details"].into_iter().zip(cells);
                text += &(output::fields(&Vec::from_iter(pairs)) + "\n");
            }
        }
        text.extend(undo.map(|undo| match format {
            Format::Fields => output::fields(&[("Undo", undo)]) + "\n",
            _ => output::command_line("  undo: ", &undo),
        }));
    }
    Ok(if format == Format::Table { table.render() + &text } else { text })
}

/// Formats the key of `trace` so that it is safe for a terminal.
pub fn key<T>(trace: &Trace<T>) -> String {
    if trace.key.0.is_empty() { "(bytes without a key)".to_owned() } else { visible(&trace.key.0) }
}

fn backup_name(backup: &Backup) -> String {
    visible(backup.path.as_os_str().as_bytes())
}

/// Returns the events of a key in the order of the backups, with an `unknown` event for each gap.
fn rows<'r, T>(backups: &'r [Backup], trace: &Trace<T>, words: &Words<'_, T>) -> Vec<Row<'r>> {
    let newest = backups.iter().rposition(|it| {
        it.time.is_some() && it.cluster.is_none_or(|cluster| cluster == trace.cluster)
    });
    // A key is only "still there" in the newest backup of its cluster, and only if no other cluster
    // begins after that backup, because that one may have replaced it.
    let last_cluster = |backups: &[Backup]| backups.iter().filter_map(|it| it.cluster).max();
    let newest = newest
        .filter(|index| backups.get(..=*index).and_then(last_cluster) == last_cluster(backups));

    let mut events = Vec::new();
    for (index, version) in trace.versions.iter().enumerate() {
        let event = match version.change {
            Onset::Appeared => "appeared",
            Onset::Changed => "changed",
            _ => "first seen",
        };
        events.push((version.first, event, (words.details)(&version.content)));
        if version.gone.is_some() || index + 1 == trace.versions.len() {
            let is_still_there = version.gone.is_none() && Some(version.last) == newest;
            events.push((
                version.last,
                if is_still_there { "still there" } else { "last seen" },
                Vec::new(),
            ));
        }
        events.extend(version.gone.map(|gone| (gone, words.gone, Vec::new())));
    }

    let gaps = (0..backups.len()).filter(|index| backups[*index].gap.is_some());
    events.extend(gaps.map(|index| (index, "unknown", Vec::new())));
    events.sort_by_key(|(index, ..)| *index);
    events
        .into_iter()
        .map(|(index, event, details)| Row { event, backup: &backups[index], details })
        .collect()
}

/// Returns the newest restorable version from before the last deletion or change.
fn restorable_version<'t, T>(trace: &'t Trace<T>, words: &Words<'_, T>) -> Option<&'t Version<T>> {
    let is_gone = trace.versions.last()?.gone.is_some();
    let mut earlier = trace.versions.iter().rev().skip(usize::from(!is_gone));
    earlier.find(|it| (words.is_restorable)(&it.content))
}

/// Returns whether a command line can name exactly the key or the object of `trace`.
fn can_be_named<T>(trace: &Trace<T>) -> bool {
    output::is_argument(&trace.key.0)
        && trace.object.iter().all(|object| {
            output::is_operand(&object.resource) && output::is_operand(&object.namespace)
        })
}

/// Returns the command that undoes the last deletion or change: a `kubectl` pipeline for a
/// Kubernetes object, and `put-back` for any other key.
fn undo_command<T>(
    context: &Context,
    backups: &[Backup],
    trace: &Trace<T>,
    words: &Words<'_, T>,
) -> Option<String> {
    if words.may_exist && !trace.is_deleted {
        return None;
    }
    let is_gone = trace.is_deleted || trace.versions.last()?.gone.is_some();
    let version = restorable_version(trace, words)?;
    if !can_be_named(trace) {
        context.warn(&format!("note: {}: {}", key(trace), output::NO_COMMAND));
        return None;
    }

    let path = shell::operand(&backups[version.last].path).into_owned();
    let flag = |name: &str, value: &OsStr| [OsString::from(name), value.to_owned()];
    let mut flags = context.global.input_flags();
    flags
        .extend(version.last_revision.iter().flat_map(|it| flag("--rev", it.to_string().as_ref())));
    let Some(object) = &trace.object else {
        let key = flag("--prefix", OsStr::from_bytes(&trace.key.0));
        let line = shell::line([path].into_iter().chain(key).chain(flags));
        let overwrite = if is_gone { "" } else { " --overwrite" };
        return Some(format!("etcdsnap put-back {line} --exact{overwrite} --endpoints URL"));
    };

    let mut line = vec![path, format!("{}/{}", object.resource, object.name).into()];
    let namespace = Some(&object.namespace).filter(|it| !it.is_empty());
    line.extend(namespace.iter().flat_map(|it| flag("-n", it.as_ref())));
    let encryption_config =
        words.encryption_config.or(version.is_encrypted.then_some(Path::new("FILE")));
    line.extend(
        encryption_config.iter().flat_map(|it| flag("--encryption-config", &shell::operand(it))),
    );
    line.extend(words.etcd_prefix.iter().flat_map(|it| flag("--etcd-prefix", it.as_ref())));
    // `apply` would keep the fields that a bad change has added.
    let verb = if is_gone { "create" } else { "replace" };
    Some(format!(
        "etcdsnap kube get {} --clean | kubectl {verb} -f -",
        shell::line(line.into_iter().chain(flags))
    ))
}
