//! Compares a db with the state that an older db and the entries between them give.

use std::collections::BTreeSet;

use super::{
    guesses::{Guesses, Search},
    records,
};
use crate::{
    base::finding::{counted, listed},
    base::progress::Progress,
    formats::bolt::{self, Bucket},
    formats::pb::{requestpb::KeyWrite, wire::KeyValueRef},
    input::replay::{Ambiguous, Error, Rerun, State, kv::Interval},
    keyspace::mvcc::{self, KeyIndex, KeySpace, Record, is_readable},
    keyspace::schema::{RecordKey, Revision, Store},
};

/// Maximum number of keys to name.
const NAMED: usize = 20;
/// How many replays may try other outcomes for requests on which servers disagree: for large inputs, and for small ones.
const ATTEMPTS: (u64, u64) = (16, 256);
/// Between these limits, the replays together read this many bytes.
const SEARCH_BYTES: u64 = 64 << 20;

/// The db to check.
pub(super) struct Newer<'n> {
    pub store: &'n Store<'n>,
    /// The revision of its file. Later ones come from its log, and inherit its damage.
    pub stored_to: i64,
    /// The last entry in its file. Later ones were applied as after a crash.
    pub stored_index: u64,
    /// Whether both dbs have the leases of exactly their entries.
    pub knows_leases: bool,
}

/// How a db differs from the replay.
#[derive(Clone, Debug, Default)]
pub(super) struct Mismatch {
    pub keys: BTreeSet<Vec<u8>>,
    /// Names of leases, users and roles.
    pub others: Vec<String>,
    /// The revision of the db, and that of the replay.
    pub revisions: (i64, i64),
    /// The first revision at which the db has a record that the replay never had. A lost write leaves none.
    pub foreign: Option<i64>,
    /// Like `foreign`, but also for the records that come from the log of that db.
    wrong_at: Option<i64>,
    /// Whether the db has something so old that the older db should have it too. That one may be the damaged one.
    pub has_older: bool,
    /// Whether the db lacks something that a stale page may have brought back in the older db.
    pub lacks_older: bool,
    /// The first entry on which servers disagree, if the db does not show that it was accepted.
    pub ambiguous: Option<u64>,
}

impl Mismatch {
    /// Returns `None` if some server gets the newer db from this replay.
    pub fn of(
        rerun: Rerun<'_>,
        newer: &Newer<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        match Self::search(rerun, newer, progress) {
            Err(Error::KeySpace(mvcc::Error::Value { .. })) if !rerun.with_values => {
                Self::search(Rerun { with_values: true, ..rerun }, newer, progress)
            }
            found => found,
        }
    }

    fn search(
        rerun: Rerun<'_>,
        newer: &Newer<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let space = KeySpace::open(newer.store)?;
        let log_bytes: u64 = rerun.entries.iter().map(|it| it.data.len() as u64).sum();
        let bytes = log_bytes + newer.store.db().bytes_in_file() + rerun.base.db().bytes_in_file();
        let (mut first, mut search, mut guesses) = (None, Search::default(), Guesses::default());
        for _ in 0..=(SEARCH_BYTES / bytes.max(1)).clamp(ATTEMPTS.0, ATTEMPTS.1) {
            let (mut open, mut ambiguous) = (Vec::new(), None);
            let mut accepts = |one: &Ambiguous<'_>| {
                let shown = was_accepted(&space, one);
                ambiguous = ambiguous.or((shown != Some(true)).then_some(one.index));
                if shown == Some(false) {
                    return false;
                }
                open.push((one.index, one.revision));
                match one.index > newer.stored_index {
                    true => guesses.accepts(one.index, false, one.after_crash),
                    false => guesses.accepts(one.index, shown.is_some(), one.while_running),
                }
            };
            let state = rerun.run(&mut accepts, progress)?;
            let revisions = (space.current_revision(), state.keys().revision());
            let mut found = Self { revisions, ambiguous, ..Self::default() };
            found.histories(rerun, &state, newer, progress)?;
            found.live_keys(rerun, &state, &space, progress)?;
            // Hashing the passwords of a replay takes long.
            if first.is_none() || found.keys.is_empty() {
                found.small_buckets(rerun, &state, newer)?;
            }
            let differences = found.keys.len() + found.others.len();
            if differences == 0 && revisions.0 == revisions.1 {
                return Ok(None);
            }
            let wrong_at = found.wrong_at.unwrap_or(i64::MAX);
            first.get_or_insert(found);
            let Some(next) = search.after(guesses, &open, wrong_at, differences) else { break };
            guesses = next;
        }
        Ok(first)
    }

    /// Compares leases, users and roles.
    fn small_buckets(
        &mut self,
        rerun: Rerun<'_>,
        state: &State<'_>,
        newer: &Newer<'_>,
    ) -> Result<(), bolt::Error> {
        let changed = state.small_buckets();
        for (name, is_unknown) in
            records::against_replay(newer.store, newer.knows_leases, rerun.base, &changed)?
        {
            self.others.push(name);
            self.has_older |= is_unknown;
            self.lacks_older = true;
        }
        Ok(())
    }

    /// Compares record by record.
    fn histories(
        &mut self,
        rerun: Rerun<'_>,
        state: &State<'_>,
        newer: &Newer<'_>,
        progress: &dyn Progress,
    ) -> Result<(), mvcc::Error> {
        let (base, space) = (KeySpace::open(rerun.base)?, KeySpace::open(newer.store)?);
        let written = state.keys().written().iter().map(|it| {
            Ok(Record { key: it.key, kv: KeyValueRef::decode(&it.value).unwrap_or_default() })
        });
        let (mut replayed, mut stored) = (all(&base).chain(written), all(&space));
        let (mut left, mut right) = (replayed.next().transpose()?, stored.next().transpose()?);
        while let Some(at) = left.iter().chain(&right).map(|it| it.key.revision).min() {
            progress.go_on()?;
            let [expected, found] =
                [left, right].map(|it| it.filter(|it| it.key.revision == at).map(|it| it.kv));
            let differs = match (expected, found) {
                (Some(expected), Some(found)) => {
                    let has_value = rerun.with_values && at.main > base.current_revision();
                    numbers(expected) != numbers(found)
                        || (has_value && !space.form().value(found.value).is(expected.value))
                }
                (Some(expected), None) => {
                    at.main > space.compact_revision()
                        || state.keys().get(expected.key)?.is_some_and(|it| {
                            it.mod_revision == at.main && it.version == expected.version
                        })
                }
                (None, _) => at.main > base.compact_revision(),
            };
            if differs {
                self.keys.extend(expected.or(found).map(|kv| kv.key.to_vec()));
                self.wrong_at = self.wrong_at.or(found.map(|_| at.main));
                self.foreign = self
                    .foreign
                    .or((found.is_some() && at.main <= newer.stored_to).then_some(at.main));
                self.lacks_older |= at.main <= base.compact_revision();
            }
            if expected.is_some() {
                left = replayed.next().transpose()?;
            }
            if found.is_some() {
                right = stored.next().transpose()?;
            }
        }
        Ok(())
    }

    /// Finds the keys that only the db has. If a page is back from before a compaction, no deletion follows its records.
    fn live_keys(
        &mut self,
        rerun: Rerun<'_>,
        state: &State<'_>,
        space: &KeySpace<'_>,
        progress: &dyn Progress,
    ) -> Result<(), mvcc::Error> {
        let index = KeyIndex::build(space.bucket(), i64::MAX, progress)?;
        if self.keys.is_empty() && index.readable_keys()? == state.keys().readable_keys()? {
            return Ok(());
        }
        let base = KeySpace::open(rerun.base)?;
        let mut differing = Vec::new();
        index.for_each_live(|record| {
            let is_equal = state
                .keys()
                .get(record.kv.key)
                .is_ok_and(|it| it.map(numbers) == Some(numbers(record.kv)));
            differing.extend((!is_equal && is_readable(record.kv.key)).then_some(*record));
        })?;
        for Record { key, kv } in differing {
            self.keys.insert(kv.key.to_vec());
            self.has_older |=
                kv.mod_revision <= base.current_revision() && record(&base, key)?.is_none();
        }
        Ok(())
    }

    /// Whether lost writes of pages explain it, and the rules of another release do not.
    pub fn is_loss(&self) -> bool {
        self.foreign.is_none() && self.ambiguous.is_none()
    }

    /// Names what differs.
    pub fn in_words(&self) -> String {
        let (own, replayed) = self.revisions;
        let keys = format!(
            "{} ({})",
            counted(self.keys.len() as u64, "key", "keys"),
            listed(self.keys.iter().map(|key| key.escape_ascii()), NAMED)
        );
        let parts = [
            (own != replayed).then(|| format!("the revision ({own} instead of {replayed})")),
            (!self.keys.is_empty()).then_some(keys),
            (!self.others.is_empty()).then(|| listed(&self.others, NAMED)),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(" and ")
    }
}

/// Whether a leaf of the key space has lost all its records. bbolt never keeps such a leaf beside others.
pub(super) fn has_emptied_leaf(store: &Store<'_>) -> Result<bool, mvcc::Error> {
    let space = KeySpace::open(store)?;
    let leaves = space.bucket().map(Bucket::leaves).into_iter().flatten();
    let empty: Vec<bool> =
        leaves.map(|leaf| Ok(leaf?.count() == 0)).collect::<Result<_, bolt::Error>>()?;
    Ok(empty.len() > 1 && empty.contains(&true))
}

/// Returns `None` for a log that cannot be applied. Other findings say why.
pub(super) fn if_applied<T>(result: Result<T, Error>) -> Result<Option<T>, mvcc::Error> {
    match result {
        Err(Error::Interrupted(stop)) => Err(stop.into()),
        Err(Error::KeySpace(error)) => Err(error),
        result => Ok(result.ok()),
    }
}

fn numbers(kv: KeyValueRef<'_>) -> KeyValueRef<'_> {
    KeyValueRef { value: &[], ..kv }
}

/// The records in order, without that of a bump.
fn all<'a>(
    space: &KeySpace<'a>,
) -> impl Iterator<Item = Result<Record<'a>, mvcc::Error>> + use<'a> {
    let records =
        space.bucket().map(Bucket::items).into_iter().flatten().map(|item| Record::decode(&item?));
    records.filter(|record| record.as_ref().map_or(true, |it| is_readable(it.kv.key)))
}

fn record<'a>(space: &KeySpace<'a>, key: RecordKey) -> Result<Option<Record<'a>>, mvcc::Error> {
    let item = space.bucket().map(|bucket| bucket.item(&key.encode())).transpose()?.flatten();
    item.as_ref().map(Record::decode).transpose()
}

/// Whether the next revision in the db can come from this request. Returns `None` if the db does not show that.
fn was_accepted(space: &KeySpace<'_>, one: &Ambiguous<'_>) -> Option<bool> {
    one.request.writes().next()?;
    let revision = Revision { main: one.revision.saturating_add(1), sub: 0 };
    let next = [false, true]
        .into_iter()
        .find_map(|tombstone| record(space, RecordKey { revision, tombstone }).ok()?);
    let Some(Record { key, kv }) = next else {
        return (revision.main > space.compact_revision()).then_some(false);
    };
    Some(one.request.writes().any(|write| match write {
        KeyWrite::Put(put) => {
            !key.tombstone
                && put.key == kv.key
                && (put.ignore_value || space.form().value(kv.value).is(&put.value))
        }
        KeyWrite::Delete(it) => {
            key.tombstone && Interval::new(&it.key, &it.range_end).contains(kv.key)
        }
    }))
}
