//! Leads from a key that a command cannot find to its deletion, and to the command that undoes it.

use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
    path::Path,
};

use etcdsnap_engine::{
    Cause, Error,
    finding::counted,
    internal::{member::is_continuous, shell},
    jobs::{
        Change, StateRead,
        deletion::{Deletion, deletion},
        history::History,
        keys::Which,
        put_back::{self, Taken, take},
    },
    member::{Moment, Options},
    mvcc,
};

use super::Context;
use crate::{
    exit::say_whole,
    output::{NO_COMMAND, interval, is_argument, is_operand, shown_key, visible},
};

/// Keys that an input may have lost. The search only adds advice, so its errors are ignored.
pub struct Lost<'l> {
    pub context: &'l Context,
    pub path: &'l Path,
    pub which: &'l Which,
    pub reading: &'l Options,
}

impl Lost<'_> {
    /// For an answer without the keys. Returns whether it has found that they existed.
    pub fn after_nothing(&self, state: &StateRead) -> bool {
        if state.report.is_some() {
            return self.search();
        }
        if state.is_continuous() {
            self.context.warn("note: `etcdsnap history` and `etcdsnap log` can show when a key was deleted, provided that the continuous archive covers the time of the deletion");
        }
        false
    }

    /// For a revision that is compacted. A key that was written again is not lost.
    pub fn after_error(&self, error: &Error) {
        if matches!(error.cause(), Cause::KeySpace(mvcc::Error::Compacted { .. })) {
            self.find().filter(|found| !found.is_put_again).inspect(|found| self.say(found));
        }
    }

    /// For the `history` of a key. Returns whether it has found its deletion.
    pub fn after_history(&self, state: &StateRead, history: &History) -> bool {
        match history.changes.as_slice() {
            // With a time, the revision may be one of an earlier history.
            [.., Change { record: None, revision, .. }]
                if state.is_continuous()
                    && *revision > history.compact_revision
                    && matches!(self.reading.moment, None | Some(Moment::Revision(_))) =>
            {
                let mut before = self.taking(self.which);
                before.revision = revision - 1;
                self.say_command(&before, &["--rev", &before.revision.to_string()]);
                true
            }
            [] | [Change { record: None, .. }] if state.report.is_some() => self.search(),
            _ => false,
        }
    }

    fn search(&self) -> bool {
        let found = self.find().inspect(|found| self.say(found));
        found.is_some_and(|found| found.is_proven || found.has_values)
    }

    fn find(&self) -> Option<Deletion> {
        let Self { context, path, which, reading } = *self;
        if context.global.quiet {
            return None;
        }
        // The whole WAL is searched. Only a continuous archive ends at the moment.
        let mut reading = reading.clone();
        reading.moment = reading.moment.filter(|_| is_continuous(path, &reading.unpacking));
        deletion(path, which, &reading, &context.ui).ok()?
    }

    fn say(&self, found: &Deletion) {
        let first_index = found.run.as_ref().map_or(found.index, |run| run.first_index);
        self.context.warn(&describe(found));
        if !found.has_values {
            self.context.warn("note: the WAL no longer contains the old values; `etcdsnap put-back` can restore them from an older backup");
            return;
        }
        if let Some(run) = &found.run {
            for (count, which) in [
                (run.keys_without_value, "whose value is no longer in the WAL"),
                (
                    run.earlier_keys,
                    "deleted before the last put below this prefix; `etcdsnap log DATA-DIR PREFIX --past` lists all deletions",
                ),
            ] {
                if count > 0 {
                    let keys = counted(count, "key", "keys");
                    self.context.warn(&format!("note: the undo leaves out {keys} {which}"));
                }
            }
        }

        let mut before = self.taking(&found.keys);
        let to = first_index.saturating_sub(1);
        (before.reading.to, before.reading.from_wal) = (Some(to), !found.is_replayable);
        let to = to.to_string();
        let moment =
            ["--to", &to].into_iter().chain((!found.is_replayable).then_some("--from-wal"));
        self.say_command(&before, &Vec::from_iter(moment));
    }

    fn taking(&self, which: &Which) -> put_back::Options {
        let mut options = put_back::Options::default();
        // A clone would answer from the state that is still open.
        options.reading = Options::new(self.reading.access);
        options.reading.unpacking = self.reading.unpacking.clone();
        options.reading.wal_dir.clone_from(&self.reading.wal_dir);
        options.which = which.clone();
        options
    }

    /// `before` and the flags of `moment` both select the keys before their deletion.
    fn say_command(&self, before: &put_back::Options, moment: &[&str]) {
        // `put-back` refuses a damaged input.
        if self.context.global.quiet || !self.context.in_readable_part().is_empty() {
            return;
        }
        // `put-back` refuses Kubernetes objects.
        let line = match take(self.path, before, &self.context.ui) {
            Ok(taken) if taken.answer.objects().next().is_some() => self.for_objects(&taken.answer),
            Ok(taken) if taken.answer.is_all_uncertain() => {
                return self.context.warn("note: the files do not prove that etcd accepted these values. `etcdsnap history --past` shows them, and `etcdsnap put-back` can restore the keys from an older backup");
            }
            _ => self.for_keys(&before.which, moment),
        };
        match line {
            Some(line) => say_whole(&format!("undo: {}", visible(line.as_bytes()))),
            None => self.context.warn(&format!("note: {NO_COMMAND}")),
        }
    }

    fn for_objects(&self, taken: &Taken) -> Option<String> {
        let mut line = vec![shell::operand(self.path).into_owned()];
        line.extend(object_words(taken, false)?);
        line.extend(opening(self.context, self.reading.wal_dir.as_deref()));
        Some(format!("etcdsnap kube deleted {} | kubectl create -f -", shell::line(line)))
    }

    fn for_keys(&self, which: &Which, moment: &[&str]) -> Option<String> {
        let (Which::Key(key) | Which::Prefix(key)) = which;
        if !is_argument(key) {
            return None;
        }
        let mut line: Vec<OsString> =
            vec!["etcdsnap".into(), "put-back".into(), shell::operand(self.path).into_owned()];
        line.extend(["--prefix".into(), OsStr::from_bytes(key).to_owned()]);
        line.extend(matches!(which, Which::Key(_)).then(|| "--exact".into()));
        line.extend(
            moment
                .iter()
                .map(OsString::from)
                .chain(opening(self.context, self.reading.wal_dir.as_deref())),
        );
        Some(format!("{} --endpoints URL", shell::line(line)))
    }
}

fn describe(found: &Deletion) -> String {
    let last_index = found.index;
    let time = interval(&found.written);
    let what = match (&found.keys, &found.run) {
        (Which::Prefix(prefix), Some(run)) if run.first_index < last_index => {
            return format!(
                "note: WAL entries {} to {last_index} deleted {} below {}, the last of them {time}",
                run.first_index,
                counted(run.keys, "key", "keys"),
                shown_key(prefix, false)
            );
        }
        (Which::Prefix(prefix), _) => format!("keys below {}", shown_key(prefix, false)),
        (Which::Key(key), _) => shown_key(key, false),
    };
    let verb = if found.is_proven { "deleted" } else { "may have deleted" };
    let values = if found.has_values { "; the WAL still contains the values" } else { "" };
    format!("note: entry {last_index} of the WAL {verb} {what} {time}{values}")
}

/// The arguments with which a `kube` command prints the objects of `taken` for kubectl. Returns `None` if a command line
/// cannot name them.
pub fn object_words(taken: &Taken, overwrite: bool) -> Option<Vec<OsString>> {
    let objects = Vec::from_iter(taken.objects());
    let named = || objects.iter().filter_map(|(_, object)| object.as_ref());
    if !named()
        .all(|one| [one.group, one.resource, one.namespace, one.name].into_iter().all(is_operand))
    {
        return None;
    }
    let namespaces = BTreeSet::from_iter(
        named().map(|one| if one.resource == "namespaces" { one.name } else { one.namespace }),
    );
    let types = BTreeSet::from_iter(
        named().map(|one| [one.resource, one.group].join(".").trim_end_matches('.').to_owned()),
    );
    let types = Vec::from_iter(types).join(",");
    let chosen = match (Vec::from_iter(namespaces).as_slice(), Vec::from_iter(named()).as_slice()) {
        ([namespace], _) if types == "namespaces" && !overwrite => {
            vec!["all", "-n", namespace]
        }
        ([""], [one]) => vec![&types, one.name],
        ([namespace], [one]) => vec![&types, one.name, "-n", namespace],
        ([namespace], _) if !namespace.is_empty() => vec![&types, "-n", namespace],
        _ if types.contains(',') || types.is_empty() => vec!["all", "-n", "NAMESPACE"],
        _ => vec![&types, "-A"],
    };
    Some(chosen.into_iter().chain(["--clean"]).map(OsString::from).collect())
}

/// The flags with which another command opens the same input.
pub fn opening(context: &Context, wal_dir: Option<&Path>) -> Vec<OsString> {
    let identities = context.global.identity.iter().map(|file| ["--identity".into(), file.into()]);
    let entry = context.global.entry.iter().map(|name| ["--entry".into(), name.into()]);
    identities
        .chain(entry)
        .chain(wal_dir.map(|dir| ["--wal-dir".into(), dir.into()]))
        .flatten()
        .collect()
}
