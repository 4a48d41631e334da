//! Lists the keys that differ between two inputs, or between two revisions of one input.

use std::path::{Path, PathBuf};

use serde::{Serialize, Serializer};

use super::at::{At, RevisionChoice, select_as};
use crate::{
    base::progress::Progress,
    error::{Cause, Error, Hint},
    formats::bolt::Passes,
    input::member::{self, Committed, InputKind, Moment, WalLikelihood},
    jobs::{
        Input, KeyName, Long, Record, Sink, StateRead, ask,
        reading::{ask::add_path_and_hint, json, sink::sink_error},
    },
    keyspace::mvcc::{self, KeySpace},
    keyspace::schema::Store,
};

/// Selects what to compare.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How data dirs are read. The options about the WAL do not apply to a file that is compared
    /// with a data dir.
    pub reading: member::Options,
    /// Revision of the first input; `None` for the latest.
    pub from: Option<i64>,
    /// Revision of the second input, or the second revision of a single one; `None` for the latest.
    pub to: Option<i64>,
    /// Include only keys with this prefix.
    pub prefix: Vec<u8>,
    /// Whether to include the values of both sides.
    pub values: bool,
    /// The moment of each side that has no revision; `None` for the moment in `reading`. A
    /// continuous archive is opened at this moment in any case.
    pub moments: [Option<Moment>; 2],
    /// How [`Options::select`] has decided to read each side.
    selected: [Option<member::Options>; 2],
}

impl Options {
    /// Sets the `moments` of both sides for inputs of any kind, as
    /// [`at::select`](super::at::select) does. Set `reading` first. Returns how each time became a
    /// revision.
    ///
    /// With [`Moment::Before`] for the first side and [`Moment::At`] for the second, no change
    /// between the two times is missed. If no revision is certainly early enough, the side has the
    /// oldest one.
    ///
    /// # Errors
    /// As [`at::at`](super::at::at).
    pub fn select(
        &mut self,
        before: &Path,
        after: Option<&Path>,
        moments: [Option<Moment>; 2],
        progress: &dyn Progress,
    ) -> Result<[Option<At>; 2], Error> {
        let readings = self.readings(before, after)?;
        let select_side = |side: usize, path| {
            let select = |moment| {
                select_as(path, &readings[side], (moment, RevisionChoice::Earliest), progress)
            };
            moments[side].map(select).transpose()
        };
        let selections = [select_side(0, before)?, select_side(1, after.unwrap_or(before))?];

        [self.from, self.to] =
            selections.each_ref().map(|side| side.as_ref().map(|it| it.revision));
        let resolved_times = selections.each_ref().map(|side| side.as_ref()?.at);
        self.selected = selections.map(|side| side.map(|it| it.reading));
        Ok(resolved_times)
    }

    /// Returns a copy of these options, with a revision for each side that has only a moment.
    pub(crate) fn at_moments(
        &self,
        before: &Path,
        after: Option<&Path>,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let mut options = self.clone();
        let readings = self.readings(before, after)?;
        let sides = [(before, &mut options.from), (after.unwrap_or(before), &mut options.to)];
        for (side, (path, revision)) in sides.into_iter().enumerate() {
            let is_chosen = self.selected[side].is_some() || revision.is_some_and(|it| it != 0);
            if let Some(moment) = self.moments[side].or(self.reading.moment).filter(|_| !is_chosen)
            {
                let selected =
                    select_as(path, &readings[side], (moment, RevisionChoice::Certain), progress)?;
                *revision = Some(selected.revision);
                options.selected[side] = Some(selected.reading);
            }
        }
        Ok(options)
    }

    /// Returns the options for reading each side. If one input is more likely to have a WAL than
    /// the other, only that one gets the options about the WAL.
    fn readings(&self, before: &Path, after: Option<&Path>) -> Result<[member::Options; 2], Error> {
        let Some(after) = after else { return Ok([self.reading.clone(), self.reading.clone()]) };
        let [before_rank, after_rank] =
            [before, after].map(|path| WalLikelihood::of(path, &self.reading));
        if self.reading.wal_dir.is_some()
            && before_rank == after_rank
            && before_rank != WalLikelihood::File
        {
            let message = "cannot use a separate WAL dir in this comparison because the WAL could belong to either data dir";
            return Err(Cause::Option(message.into()).into());
        }
        Ok([before_rank < after_rank, after_rank < before_rank].map(|is_outranked| {
            if is_outranked { self.reading.file_access_only() } else { self.reading.clone() }
        }))
    }
}

/// Both sides and the numbers of differences. The differences themselves go to the sink, in key
/// order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Head {
    /// The first input, or the earlier revision.
    pub before: Side,
    /// The second input, or the later revision.
    pub after: Side,
    /// Number of keys that only the second side has.
    pub added: u64,
    /// Number of keys that differ.
    pub changed: u64,
    /// Number of keys that only the first side has.
    pub removed: u64,
    /// Number of keys that are equal, including their revisions, versions and leases.
    pub equal: u64,
}

impl Head {
    /// Returns whether both sides are equal.
    pub fn is_empty(&self) -> bool {
        [self.added, self.changed, self.removed] == [0; 3]
    }
}

/// A side of the comparison.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Side {
    /// The path that was given.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// The revision that was compared.
    pub revision: i64,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// How much of the state is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
}

/// A key that differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Difference {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// Whether the key was added, changed or removed.
    #[serde(serialize_with = "serialize_change")]
    pub change: mvcc::Change,
    /// Whether the values differ, and not only revisions, version or lease.
    pub value_changed: bool,
    /// The record of the first side.
    pub before: Option<Record>,
    /// The record of the second side.
    pub after: Option<Record>,
    /// Whether one of the records comes from an entry that is not known to be committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uncommitted: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn serialize_change<S: Serializer>(
    change: &mvcc::Change,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(change.as_str())
}

/// The answer, and which state of each input was read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Diff<S> {
    /// The head and the differences.
    pub answer: Long<Head, S>,
    /// The state of each input.
    pub states: Vec<StateRead>,
}

/// Compares `before` with `after`, or two revisions of `before`. Calls `begin` to create a sink,
/// and `render` to convert each difference for it.
///
/// By default each input is compared at its latest revision. Members of a running cluster are
/// rarely at the same one: to see whether their histories differ, set `from` and `to` to a revision
/// that both have.
///
/// ```no_run
/// use etcdsnap_engine::{jobs::diff, progress::Silent};
///
/// let (before, after) = ("yesterday.db".as_ref(), "/var/lib/etcd".as_ref());
/// let options = diff::Options::default();
/// let found = diff::diff(before, Some(after), &options, &Silent, |one| one, |_| Vec::new())?;
/// for difference in &found.answer.sink {
///     println!("{} {}", difference.change.as_str(), difference.key.0.escape_ascii());
/// }
/// # Ok::<(), etcdsnap_engine::Error>(())
/// ```
///
/// # Errors
/// If an input cannot be read, a page or record is damaged, a revision is compacted or in the
/// future, or the sink fails.
pub fn diff<T, S: Sink<T>>(
    before: &Path,
    after: Option<&Path>,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Difference) -> T,
    begin: impl Fn(&Head) -> S,
) -> Result<Diff<S>, Error> {
    let options = &options.at_moments(before, after, progress)?;
    let compare =
        |sides: [DiffInput<'_, '_>; 2]| compare(sides, options, progress, &render, &begin);
    let (answer, states) = ask_both(before, after, options, progress, compare)?;
    Ok(Diff { answer, states })
}

/// Opens both inputs, or one for two revisions of it, and answers `question` about them. `options`
/// must come from [`Options::at_moments`].
///
/// # Errors
/// If an input cannot be read, and the question's own errors.
pub(crate) fn ask_both<T>(
    before: &Path,
    after: Option<&Path>,
    options: &Options,
    progress: &dyn Progress,
    question: impl Fn([DiffInput<'_, '_>; 2]) -> Result<T, Error>,
) -> Result<(T, Vec<StateRead>), Error> {
    let [first, second] = options.readings(before, after)?;
    let side_options = |side: usize, reading, revision: Option<i64>| {
        let reading = options.selected[side].clone().unwrap_or_else(|| {
            member::Options { moment: options.moments[side], ..reading }
                .at_revision(revision.unwrap_or_default())
        });
        reading.following_moment()
    };
    let (first, second) =
        (side_options(0, first, options.from), side_options(1, second, options.to));

    // A single input is opened only once, unless it is a continuous archive. Two moments of an
    // archive may lie on either side of a compaction, so each is opened separately.
    if after.is_none()
        && first.to == second.to
        && !matches!(InputKind::of(before, &first), Ok(InputKind::ContinuousArchive))
    {
        if options.from.is_none() && options.to.is_none() {
            let message =
                "both sides of the comparison are the same: specify a revision or a second input";
            return Err(Cause::Option(message.into()).into());
        }
        let reading = first.with_job(|job| {
            job.time_to_revision_warnings.extend_from_slice(&second.job.time_to_revision_warnings);
        });
        let answered = ask(before, &reading, progress, |input| {
            let compare = || with_key_space(input, before, progress, |side| question([side, side]));
            (!input.is_continuous_archive()).then(compare).transpose()
        })?;
        if let Some(answer) = answered.answer {
            return Ok((answer, vec![answered.state]));
        }
    }

    let after = after.unwrap_or(before);
    let first = ask(before, &first, progress, |first| {
        ask(after, &second, progress, |second| {
            with_key_space(first, before, progress, |before_side| {
                with_key_space(second, after, progress, |after_side| {
                    question([before_side, after_side])
                })
            })
        })
    })?;
    let second = first.answer;
    Ok((second.answer, vec![second.state, first.state]))
}

/// Checks the pages of `input` and runs `job` on its key space. An error gets the path of this
/// input here, because the outer `ask` would add the path of the other one.
fn with_key_space<T>(
    input: &Input,
    path: &Path,
    progress: &dyn Progress,
    job: impl Fn(DiffInput<'_, '_>) -> Result<T, Error>,
) -> Result<T, Error> {
    input.require_db_records()?;
    let result = input.verify_pages_and_scan(Passes::Several, progress, |db| {
        let space = KeySpace::open(&Store::new(*db))
            .map_err(|error| input.add_context_to_mvcc_error(error))?;
        job(DiffInput { space: &space, path, committed: input.committed() })
    });
    result.map_err(|error| add_path_and_hint(input, error))?
}

/// The open key space of one side of the comparison.
#[derive(Clone, Copy)]
pub(crate) struct DiffInput<'c, 'a> {
    space: &'c KeySpace<'a>,
    path: &'c Path,
    pub(crate) committed: Committed,
}

/// Compares the keys of both inputs.
///
/// # Errors
/// If a page or record is damaged, or a revision is compacted or not reached.
pub(crate) fn keys<'a>(
    [before, after]: [DiffInput<'_, 'a>; 2],
    options: &Options,
    progress: &dyn Progress,
) -> Result<([Side; 2], mvcc::Diff<'a>), Error> {
    let compared = mvcc::Diff::between(
        mvcc::Side { space: before.space, revision: options.from },
        mvcc::Side { space: after.space, revision: options.to },
        &options.prefix,
        progress,
    );
    let compared = compared.map_err(|error| add_input_path(error, before, after))?;
    let side = |input: DiffInput<'_, '_>, revision| Side {
        path: input.path.to_path_buf(),
        revision,
        compact_revision: input.space.compact_revision(),
        committed: input.committed,
    };
    let (from, to) = compared.revisions();
    Ok(([side(before, from), side(after, to)], compared))
}

/// Compares both sides, and passes each difference to a new sink.
fn compare<T, S: Sink<T>>(
    sides: [DiffInput<'_, '_>; 2],
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Difference) -> T,
    begin: impl Fn(&Head) -> S,
) -> Result<Long<Head, S>, Error> {
    let (described_sides, compared) = keys(sides, options, progress)?;
    let ([before, after], counts) = (sides, compared.counts());
    let [first, second] = described_sides;
    let head = Head {
        before: first,
        after: second,
        added: counts.added,
        changed: counts.changed,
        removed: counts.removed,
        equal: counts.equal,
    };

    let mut sink = begin(&head);
    for difference in compared.differences() {
        let difference = difference.map_err(|error| add_input_path(error, before, after))?;
        let difference = Difference::from_mvcc(&difference, options.values, before, after);
        sink.push(render(difference)).map_err(sink_error)?;
    }
    Ok(Long { head, sink })
}

impl Difference {
    fn from_mvcc(
        compared: &mvcc::Difference<'_>,
        with_values: bool,
        before: DiffInput<'_, '_>,
        after: DiffInput<'_, '_>,
    ) -> Self {
        let convert = |record: &mvcc::Record<'_>| Record::from_db_record(record, with_values);
        let is_uncommitted = |side: DiffInput<'_, '_>, record: Option<&mvcc::Record<'_>>| {
            record.is_some_and(|record| side.committed.lacks(record.key.revision.main))
        };
        Self {
            key: compared.key.into(),
            change: compared.change,
            value_changed: compared.before.map(|record| record.kv.value)
                != compared.after.map(|record| record.kv.value),
            before: compared.before.as_ref().map(convert),
            after: compared.after.as_ref().map(convert),
            uncommitted: is_uncommitted(before, compared.before.as_ref())
                || is_uncommitted(after, compared.after.as_ref()),
        }
    }
}

/// Adds a path to an error of the comparison. An error about a revision gets the path of the input
/// whose revisions it quotes. Damage may be in either input, so it gets both paths.
pub(crate) fn add_input_path(
    error: mvcc::Error,
    before: DiffInput<'_, '_>,
    after: DiffInput<'_, '_>,
) -> Error {
    let comes_from = |space: &KeySpace<'_>| match &error {
        mvcc::Error::Compacted { compact_revision, current_revision, .. }
        | mvcc::Error::Future { compact_revision, current_revision, .. } => {
            *compact_revision == space.compact_revision()
                && *current_revision == space.current_revision()
        }
        _ => false,
    };
    let path = match (comes_from(before.space), comes_from(after.space)) {
        (true, _) => Some(before.path),
        (false, true) => Some(after.path),
        (false, false) => None,
    };

    let hint = (path.is_none() && error.is_damage()).then_some(Hint::VerifyAndSalvage);
    let error = Error::new(error);
    let error = match path {
        Some(path) => error.at(path),
        None if hint.is_some() => error.with_message_prefix(format!(
            "{} or {}",
            before.path.display(),
            after.path.display()
        )),
        None => error,
    };
    hint.into_iter().fold(error, Error::hint)
}
