//! Searches keys and values for a pattern, also within objects, base64, gzip, JSON and
//! certificates.

mod past;
mod records;
mod report;
pub(super) mod strays;

use std::path::{Path, PathBuf};

use serde::Serialize;

pub(super) use records::Finder;
pub(super) use report::Report;

use crate::{
    base::{finding::Severity, progress::Progress},
    error::{Cause, Error},
    input::member,
    input::wal_changes::Outcome,
    jobs::reading::without_db::{empty_input, unusable_db},
    jobs::{Answered, Input, KeyName, Sink, StateRead, Topic, ask, at, kube_history::ObjectName},
};

/// What to search for, and where.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// A regular expression in the syntax of the crate `regex`. As in grep, each line is a pattern.
    pub pattern: String,
    /// Whether the pattern is plain text.
    pub fixed: bool,
    /// Whether upper and lower case are the same.
    pub ignore_case: bool,
    /// Search only keys with this prefix.
    pub prefix: Vec<u8>,
    /// Search only this Kubernetes namespace and the objects in it.
    pub namespace: Option<String>,
    /// The revision to search; 0 is the latest.
    pub revision: i64,
    /// Whether to search all other bytes of the files too: other revisions, the WAL and free pages.
    pub past: bool,
    /// Path of the API server's encryption configuration. Without it, encrypted objects stay
    /// unopened.
    pub encryption_config: Option<PathBuf>,
    /// Whether matches in Secrets have their text.
    pub show_secrets: bool,
    /// Whether to report only the first match of each key.
    pub first_only: bool,
}

/// A line of a key or a value that matches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Match {
    /// The key. For [`Place::OtherBytes`], it is that of a damaged record, or `None`.
    #[serde(flatten)]
    pub key: Option<KeyName>,
    /// The Kubernetes object, if the key names one.
    #[serde(flatten)]
    pub object: Option<ObjectName>,
    /// `key`, `value` or the path of a field, followed by each layer of packing:
    /// `data.release > base64 > gzip > json.manifest`.
    pub field: String,
    /// The line around the match, with control characters escaped; `None` if it may belong to a
    /// Secret.
    pub text: Option<String>,
    /// Where it is stored.
    #[serde(flatten)]
    pub location: Location,
}

/// Where a match is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Location {
    /// The kind of place.
    pub place: Place,
    /// The revision of the record. A request in the WAL has none.
    pub revision: Option<i64>,
    /// The index of the entry in the WAL.
    pub raft_index: Option<u64>,
    /// The outcome of that entry's request. It is also `None` for a WAL that is not the member's
    /// current one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outcome: Option<Outcome>,
    /// The file, unless the match is part of the key space.
    pub file: Option<String>,
    /// The offset in that file, after unpacking it.
    pub offset: Option<u64>,
}

/// The kind of place in which a match is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Place {
    /// The record that a client would read.
    Current,
    /// Another revision that a database still has.
    History,
    /// A request in the WAL, whether or not it succeeded.
    Wal,
    /// A record in space that the database no longer uses.
    FreePages,
    /// Bytes outside every record of a key, such as fragments of old data, users, members and the
    /// v2 store.
    OtherBytes,
}

/// Values that were not searched completely, for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Unopened {
    /// The reason.
    pub reason: String,
    /// How many values it concerns.
    pub values: u64,
    /// The key of the first one, if it has any.
    #[serde(flatten)]
    pub first: Option<KeyName>,
    /// The file or folder, if all of it was left out. It counts as one value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Whether an API server encrypted any of the values.
    #[serde(skip)]
    pub is_encrypted: bool,
}

/// The result of a search. Without a match, the text is only absent if
/// [`Found::has_searched_everything`].
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Found<S> {
    /// The sink with the matches: first those of the key space by key and revision, then those of
    /// each file.
    #[serde(skip)]
    pub sink: S,
    /// The revision that was searched; 0, and `null` in JSON, if the db of a member could not be
    /// used.
    #[serde(serialize_with = "crate::jobs::reading::change::zero_as_null")]
    pub revision: i64,
    /// Number of matches.
    pub count: u64,
    /// Number of matches without their text.
    pub hidden: u64,
    /// What was not searched.
    pub unopened: Vec<Unopened>,
    /// Whether a search of one namespace met no key of it.
    #[serde(skip)]
    pub lacks_namespace: bool,
}

impl<S> Found<S> {
    /// Returns whether every value was opened, and no part of the input is damaged or was left out.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// use etcdsnap_engine::{jobs::find, progress::Silent};
    ///
    /// let mut options = find::Options::default();
    /// options.pattern = "green".into();
    /// let found = find::find("backup.db".as_ref(), &options, &Silent, |one| one, Vec::new)?;
    /// assert!(found.answer.count == 0 && found.answer.has_searched_everything(&found.state));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn has_searched_everything(&self, state: &StateRead) -> bool {
        self.unopened.is_empty()
            && state.integrity().is_complete()
            && state.findings_about(Topic::Data).all(|finding| finding.severity == Severity::Note)
    }
}

/// Searches an input. Calls `begin` to create a sink, and `render` to convert each match for it.
///
/// With [`Options::past`], this also reads a member whose db is missing, empty or damaged. A
/// finding in the state of the answer says so.
///
/// # Errors
/// If the pattern is invalid, the input or the encryption configuration cannot be read, a page or
/// record is damaged, the revision is compacted or in the future, the sink fails, or the namespace
/// does not exist while the past is not searched.
pub fn find<T, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Match) -> T,
    begin: impl Fn() -> S,
) -> Result<Answered<Found<S>>, Error> {
    let (reading, revision) =
        at::resolve(path, &options.reading, options.revision, at::Reach::Db, progress)?;
    let options = &Options { reading, revision, ..options.clone() };
    let finder = Finder::new(options, progress)?;

    // Without `has_db`, only the bytes of the files are searched.
    let search = |input: &Input, has_db: bool| {
        let mut sink = begin();
        let mut push = |found| sink.push(render(found));
        let mut report = Report::new(options, &mut push);
        let strays = strays::list(input, options.past, progress)?;
        let revision = if has_db {
            let revision = finder.run(input, &strays, &mut report)?;
            if input.is_wal_only() { 0 } else { revision }
        } else {
            past::search(
                &finder,
                input,
                &empty_input(input)?.key_space(progress)?,
                &strays,
                &mut report,
            )?;
            0
        };

        let lacks_namespace = report.lacks_namespace;
        let (count, hidden, unopened) = (report.count, report.hidden, report.into_unopened());
        if let Some(name) = &options.namespace
            && lacks_namespace
            && !options.past
        {
            let message = format!(
                "there is no namespace {name:?}. If it was deleted, search past versions too"
            );
            return Err(Error::new(Cause::Option(message.into())).at(path));
        }
        Ok((Found { sink, revision, count, hidden, unopened, lacks_namespace }, None))
    };

    let reading = finder.reading(&options.reading).searching_wal_history_if(options.past);
    ask(path, &reading, progress, |input| match search(input, true) {
        Err(error) if options.past && options.revision == 0 => {
            let consequence =
                "the raw files were searched instead, so matches are not necessarily current";
            let finding = unusable_db(input, &error, consequence).ok_or(error)?;
            Ok((search(input, false)?.0, Some(finding)))
        }
        found => found,
    })?
    .move_findings_to_state(&reading)
}
