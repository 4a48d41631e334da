//! Searches for the deletion of a key that a command cannot find, and prints the command that
//! undoes it.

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
    exit::say_unwrapped,
    output::{NO_COMMAND, interval, is_argument, is_operand, shown_key, visible},
};

/// The keys that a command did not find, and the input in which to search for their deletion. The
/// search only adds advice, so its errors are ignored.
pub struct MissingKeys<'l> {
    pub context: &'l Context,
    pub path: &'l Path,
    pub which: &'l Which,
    pub reading: &'l Options,
}

impl MissingKeys<'_> {
    /// Reports the deletion of the keys after a command has returned none of them. Returns whether
    /// the keys are known to have existed.
    pub fn after_empty_answer(&self, state: &StateRead) -> bool {
        if state.report.is_some() {
            return self.find_and_report();
        }
        if state.is_continuous() {
            self.context.warn("note: `etcdsnap history` and `etcdsnap log` can show when a key was deleted, provided that the continuous archive covers the time of the deletion");
        }
        false
    }

    /// Reports the deletion of the keys if `error` says that the requested revision is compacted. A
    /// key that was written again afterwards is not reported.
    pub fn after_error(&self, error: &Error) {
        if matches!(error.cause(), Cause::KeySpace(mvcc::Error::Compacted { .. })) {
            self.find().filter(|found| !found.is_put_again).inspect(|found| self.report(found));
        }
    }

    /// Prints how to undo the deletion of a key whose `history` ends with it, or searches the WAL
    /// if the history has no put. Returns whether a deletion was found.
    pub fn after_history(&self, state: &StateRead, history: &History) -> bool {
        match history.changes.as_slice() {
            // If the user selected a time, the revision may belong to an earlier timeline of the
            // archive.
            [.., Change { record: None, revision, .. }]
                if state.is_continuous()
                    && *revision > history.compact_revision
                    && matches!(self.reading.moment, None | Some(Moment::Revision(_))) =>
            {
                let mut before = self.put_back_options(self.which);
                before.revision = revision - 1;
                self.print_undo_command(&before, &["--rev", &before.revision.to_string()]);
                true
            }
            [] | [Change { record: None, .. }] if state.report.is_some() => self.find_and_report(),
            _ => false,
        }
    }

    /// Reports the deletion, if there is one. Returns whether the keys are known to have existed.
    fn find_and_report(&self) -> bool {
        let found = self.find().inspect(|found| self.report(found));
        found.is_some_and(|found| found.is_proven || found.has_values)
    }

    /// Searches the WAL for the deletion. With `--quiet`, nothing would be printed, so it does not
    /// search.
    fn find(&self) -> Option<Deletion> {
        let Self { context, path, which, reading } = *self;
        if context.global.quiet {
            return None;
        }
        // The whole WAL is searched. Only in a continuous archive does the search end at the
        // selected point in time.
        let mut reading = reading.clone();
        reading.moment = reading.moment.filter(|_| is_continuous(path, &reading.unpacking));
        deletion(path, which, &reading, &context.ui).ok()?
    }

    /// Describes a deletion, and prints the command that undoes it if the WAL still has the values.
    fn report(&self, found: &Deletion) {
        let first_index = found.run.as_ref().map_or(found.index, |run| run.first_index);
        self.context.warn(&describe(found));
        if !found.has_values {
            self.context.warn("note: the WAL no longer contains the old values; `etcdsnap put-back` can restore them from an older backup");
            return;
        }
        if let Some(run) = &found.run {
            for (count, reason) in [
                (run.keys_without_value, "whose value is no longer in the WAL"),
                (
                    run.earlier_keys,
                    "deleted before the last put below this prefix; `etcdsnap log DATA-DIR PREFIX --past` lists all deletions",
                ),
            ] {
                if count > 0 {
                    let keys = counted(count, "key", "keys");
                    self.context.warn(&format!("note: the undo leaves out {keys} {reason}"));
                }
            }
        }

        // Select the state just before the first deleting entry.
        let mut before = self.put_back_options(&found.keys);
        let to = first_index.saturating_sub(1);
        (before.reading.to, before.reading.from_wal) = (Some(to), !found.is_replayable);
        let to = to.to_string();
        let moment_flags =
            ["--to", &to].into_iter().chain((!found.is_replayable).then_some("--from-wal"));
        self.print_undo_command(&before, &Vec::from_iter(moment_flags));
    }

    /// Returns the options with which `put-back` would read `which` from the same input.
    fn put_back_options(&self, which: &Which) -> put_back::Options {
        let mut options = put_back::Options::default();
        // A clone of `self.reading` would reuse the state that is still open.
        options.reading = Options::new(self.reading.access);
        options.reading.accept_loss = true;
        options.reading.unpacking = self.reading.unpacking.clone();
        options.reading.wal_dir.clone_from(&self.reading.wal_dir);
        options.which = which.clone();
        options
    }

    /// Prints the command that restores the deleted keys. `before` and `moment_flags` must both
    /// select the state before the deletion.
    fn print_undo_command(&self, before: &put_back::Options, moment_flags: &[&str]) {
        // `put-back` refuses a damaged input.
        if self.context.global.quiet || !self.context.in_readable_part().is_empty() {
            return;
        }

        // `put-back` refuses Kubernetes objects, so kubectl has to recreate them.
        let line = match take(self.path, before, &self.context.ui) {
            Ok(taken) if taken.answer.objects().next().is_some() => {
                self.kubectl_command(&taken.answer)
            }
            Ok(taken) if taken.answer.is_all_uncertain() => {
                return self.context.warn("note: the files do not prove that etcd accepted these values. `etcdsnap history --past` shows them, and `etcdsnap put-back` can restore the keys from an older backup");
            }
            // A restore has removed the key, and no revision precedes its bump.
            Err(_) if is_continuous(self.path, &self.reading.unpacking) => return,
            _ => self.put_back_command(&before.which, moment_flags),
        };
        match line {
            Some(line) => say_unwrapped(&format!("undo: {}", visible(line.as_bytes()))),
            None => self.context.warn(&format!("note: {NO_COMMAND}")),
        }
    }

    /// Returns a pipeline that recreates the objects of `taken`, or `None` if a command line cannot
    /// name them.
    fn kubectl_command(&self, taken: &Taken) -> Option<String> {
        let mut line = vec![shell::operand(self.path).into_owned()];
        line.extend(kube_arguments(taken, false)?);
        line.extend(input_flags(self.context, self.reading.wal_dir.as_deref()));
        Some(format!("etcdsnap kube deleted {} | kubectl create -f -", shell::line(line)))
    }

    /// Returns the `put-back` command for `which`, or `None` if a shell cannot pass the key safely.
    fn put_back_command(&self, which: &Which, moment_flags: &[&str]) -> Option<String> {
        let (Which::Key(key) | Which::Prefix(key)) = which;
        if !is_argument(key) {
            return None;
        }

        let mut line: Vec<OsString> =
            vec!["etcdsnap".into(), "put-back".into(), shell::operand(self.path).into_owned()];
        line.extend(["--prefix".into(), OsStr::from_bytes(key).to_owned()]);
        line.extend(matches!(which, Which::Key(_)).then(|| "--exact".into()));
        line.extend(
            moment_flags
                .iter()
                .map(OsString::from)
                .chain(input_flags(self.context, self.reading.wal_dir.as_deref())),
        );
        Some(format!("{} --endpoints URL", shell::line(line)))
    }
}

/// Returns the note that says which WAL entries deleted which keys, and when.
fn describe(found: &Deletion) -> String {
    let last_index = found.index;
    let time = interval(&found.written);
    let keys = match (&found.keys, &found.run) {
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
    format!("note: entry {last_index} of the WAL {verb} {keys} {time}{values}")
}

/// Returns the arguments with which a `kube` command prints the objects of `taken` for kubectl, or
/// `None` if a command line cannot name them.
pub fn kube_arguments(taken: &Taken, overwrite: bool) -> Option<Vec<OsString>> {
    let objects = Vec::from_iter(taken.objects());
    let named = || objects.iter().filter_map(|(_, object)| object.as_ref());
    if !named().all(|object| {
        [object.group, object.resource, object.namespace, object.name].into_iter().all(is_operand)
    }) {
        return None;
    }

    let namespaces = BTreeSet::from_iter(named().map(|object| {
        if object.resource == "namespaces" { object.name } else { object.namespace }
    }));
    let types =
        BTreeSet::from_iter(named().map(|object| {
            [object.resource, object.group].join(".").trim_end_matches('.').to_owned()
        }));
    let types = Vec::from_iter(types).join(",");

    let selection =
        match (Vec::from_iter(namespaces).as_slice(), Vec::from_iter(named()).as_slice()) {
            ([namespace], _) if types == "namespaces" && !overwrite => {
                vec!["all", "-n", namespace]
            }
            ([""], [object]) => vec![&types, object.name],
            ([namespace], [object]) => vec![&types, object.name, "-n", namespace],
            ([namespace], _) if !namespace.is_empty() => vec![&types, "-n", namespace],
            _ if types.contains(',') || types.is_empty() => vec!["all", "-n", "NAMESPACE"],
            _ => vec![&types, "-A"],
        };
    let cluster = taken.prefix_among_clusters().into_iter().flat_map(|it| ["--etcd-prefix", it]);
    Some(selection.into_iter().chain(cluster).chain(["--clean"]).map(OsString::from).collect())
}

/// Returns the flags that another command needs to open the same input.
pub fn input_flags(context: &Context, wal_dir: Option<&Path>) -> Vec<OsString> {
    let identities = context.global.identity.iter().map(|file| ["--identity".into(), file.into()]);
    let entry = context.global.entry.iter().map(|name| ["--entry".into(), name.into()]);
    identities
        .chain(entry)
        .chain(wal_dir.map(|dir| ["--wal-dir".into(), dir.into()]))
        .flatten()
        .collect()
}
