//! Compares a db with the data that an older db and the entries between them give.
//!
//! The older db is the *base* of the replay. A *stale* page is one that has missed a write, so it
//! looks intact but has old contents.

use std::{cmp::Reverse, collections::BTreeSet};

use super::{
    guesses::{
        GuessedEntry, RequestOutcomeGuesses, RequestOutcomeSearch, SignsOfSuccess, SimilarityToDb,
    },
    paired::pair_sorted,
    records::compare_bucket_with_replay,
};
use crate::{
    base::finding::{comma_list_up_to, counted, joined_with_and},
    base::progress::Progress,
    formats::bolt::{self, Bucket},
    formats::pb::wire::KeyValueRef,
    input::replay::{
        Error, InMemoryReplay, RequestWithAmbiguousOutcome, State,
        matching::writes::has_matching_write,
    },
    keyspace::mvcc::{self, KeyIndex, KeySpace, Record, is_readable_by_clients},
    keyspace::schema::{RecordKey, Revision, Store, auth, bucket},
};

const MAX_LISTED_KEYS: usize = 20;
/// A retry is a replay with other outcomes for the requests on which servers disagree.
const RETRIES_FOR_LARGE_INPUTS: u64 = 16;
const RETRIES_FOR_SMALL_INPUTS: u64 = 256;
/// Between these limits, the replays together read this many bytes.
const RETRY_BUDGET_BYTES: u64 = 64 << 20;

/// The db that the replay should reproduce.
pub(super) struct CheckedDb<'n> {
    pub store: &'n Store<'n>,
    /// The revision of its file. Later ones come from its log, and inherit its damage.
    pub last_revision_in_file: i64,
    /// The last entry in its file. Later ones were applied as after a crash.
    pub consistent_index_on_disk: u64,
    /// Whether both dbs have the leases of exactly their entries.
    pub are_leases_comparable: bool,
}

/// How a db differs from the replay.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplayMismatch {
    pub differing_keys: BTreeSet<Vec<u8>>,
    /// Names of leases, users and roles.
    pub leases_users_and_roles: Vec<String>,
    db_revision: i64,
    replayed_revision: i64,
    /// The auth revisions are only reported beside another difference, which they may have caused:
    /// etcd rejects a write whose auth revision is lower than its own.
    db_auth_revision: Option<u64>,
    replayed_auth_revision: u64,
    /// The first revision at which the db has a record that the replay never had. A lost write
    /// leaves none.
    pub first_unreproduced_revision: Option<i64>,
    /// The same, but also for the records that come from the WAL of that db.
    first_revision_differing_from_db: Option<i64>,
    /// Whether the db has something so old that the older db should have it too. That one may be
    /// the damaged one.
    pub base_may_lack_records: bool,
    /// Whether the db lacks something that a stale page may have brought back in the older db.
    pub base_may_be_stale: bool,
    /// The first entry on which servers disagree, if the db does not show that it was accepted.
    pub first_ambiguous_index: Option<u64>,
}

impl ReplayMismatch {
    /// Runs `replay` and compares its result with `checked_db`. Returns `None` if they match for
    /// some outcomes of the ambiguous requests.
    ///
    /// A replay that does not keep its values in memory is repeated with them if it fails on a
    /// value.
    pub fn find(
        replay: InMemoryReplay<'_>,
        checked_db: &CheckedDb<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let result = Self::search_outcomes(replay, checked_db, progress);

        let may_need_omitted_values = !replay.keeps_values_in_memory
            && matches!(result, Err(Error::KeySpace(mvcc::Error::Value { .. })));
        if may_need_omitted_values {
            let replay_with_values = InMemoryReplay { keeps_values_in_memory: true, ..replay };
            return Self::search_outcomes(replay_with_values, checked_db, progress);
        }
        result
    }

    /// Repeats `replay` with other outcomes for the ambiguous requests until it reproduces the db,
    /// and then returns `None`. If no attempt does, returns the mismatch of the first one.
    fn search_outcomes(
        replay: InMemoryReplay<'_>,
        checked_db: &CheckedDb<'_>,
        progress: &dyn Progress,
    ) -> Result<Option<Self>, Error> {
        let db_keys = KeySpace::open(checked_db.store)?;
        let mut search = RequestOutcomeSearch::default();
        let mut guesses = RequestOutcomeGuesses::default();
        let mut first_mismatch = None;

        for _ in 0..=max_retries(replay, checked_db) {
            let mut resolver = AmbiguousRequestResolver::new(
                &db_keys,
                checked_db.consistent_index_on_disk,
                &guesses,
            );
            let replayed = replay.run(&mut |entry| resolver.guess_success(entry), progress)?;
            let AmbiguousRequestResolver { guessed_entries, first_unconfirmed_index, .. } =
                resolver;

            let mut mismatch = Self {
                db_revision: db_keys.current_revision(),
                replayed_revision: replayed.keys().revision(),
                first_ambiguous_index: first_unconfirmed_index,
                ..Self::default()
            };
            mismatch.compare_histories(replay, &replayed, checked_db, progress)?;
            mismatch.find_live_keys_only_in_db(replay, &replayed, &db_keys, progress)?;

            // Hashing passwords is slow, so do it only if this attempt may be reported or may
            // match.
            let is_first_attempt = first_mismatch.is_none();
            let may_match_db = mismatch.differing_keys.is_empty();
            if is_first_attempt || may_match_db {
                mismatch.compare_leases_and_auth(replay, &replayed, checked_db)?;
            }
            if mismatch.is_empty() {
                return Ok(None);
            }

            let similarity = mismatch.similarity_to_db();
            first_mismatch.get_or_insert(mismatch);
            match search.next_guesses(guesses, &guessed_entries, similarity) {
                Some(next_guesses) => guesses = next_guesses,
                None => break,
            }
        }
        Ok(first_mismatch)
    }

    fn is_empty(&self) -> bool {
        self.differing_keys.is_empty()
            && self.leases_users_and_roles.is_empty()
            && self.db_revision == self.replayed_revision
    }

    fn similarity_to_db(&self) -> SimilarityToDb {
        SimilarityToDb {
            first_revision_differing_from_db: self
                .first_revision_differing_from_db
                .unwrap_or(i64::MAX),
            difference_count: Reverse(
                self.differing_keys.len() + self.leases_users_and_roles.len(),
            ),
        }
    }

    /// Records the leases, users and roles that differ between the db and the replay, and the auth
    /// revisions of both.
    fn compare_leases_and_auth(
        &mut self,
        replay: InMemoryReplay<'_>,
        replayed: &State<'_>,
        checked_db: &CheckedDb<'_>,
    ) -> Result<(), bolt::Error> {
        self.db_auth_revision = auth::revision(checked_db.store)?;
        self.replayed_auth_revision = replayed.auth().revision();
        let changed_buckets = replayed.changed_small_buckets();

        for (bucket_name, noun) in
            [(bucket::LEASE, "lease"), (bucket::AUTH_USERS, "user"), (bucket::AUTH_ROLES, "role")]
        {
            if bucket_name == bucket::LEASE && !checked_db.are_leases_comparable {
                continue;
            }
            let changed_records = changed_buckets
                .iter()
                .find(|(name, _)| *name == bucket_name)
                .map(|(_, records)| records);
            let differences = compare_bucket_with_replay(
                bucket_name,
                checked_db.store,
                replay.base,
                changed_records,
            )?;

            for difference in differences {
                self.leases_users_and_roles.push(format!("{noun} {}", difference.printable_key));
                self.base_may_lack_records |= difference.is_only_in_checked_db;
                // These records have no revision, so any of them may be an outdated version.
                self.base_may_be_stale = true;
            }
        }
        Ok(())
    }

    /// Walks the records of the db beside those of the base and the replay, and collects the keys
    /// that differ. A record may be missing on one side if that side can have compacted it.
    fn compare_histories(
        &mut self,
        replay: InMemoryReplay<'_>,
        replayed: &State<'_>,
        checked_db: &CheckedDb<'_>,
        progress: &dyn Progress,
    ) -> Result<(), mvcc::Error> {
        let base_keys = KeySpace::open(replay.base)?;
        let db_keys = KeySpace::open(checked_db.store)?;
        let new_records = replayed.keys().new_records().iter().map(|written| {
            Ok(Record {
                key: written.key,
                kv: KeyValueRef::decode(&written.value).unwrap_or_default(),
            })
        });
        let expected_records = records_except_revision_bump(&base_keys).chain(new_records);
        let stored_records = records_except_revision_bump(&db_keys);

        let by_revision = |a: &Record<'_>, b: &Record<'_>| a.key.revision.cmp(&b.key.revision);
        for pair in pair_sorted(expected_records, stored_records, by_revision) {
            let (expected, stored) = pair?;
            let Some(Record { key: RecordKey { revision, .. }, kv }) = expected.or(stored) else {
                continue;
            };
            progress.go_on()?;
            let is_compacted_in_base = revision.main <= base_keys.compact_revision();

            let differs = match (expected.map(|record| record.kv), stored.map(|record| record.kv)) {
                (Some(expected), Some(stored)) => {
                    let is_value_replayed = replay.keeps_values_in_memory
                        && revision.main > base_keys.current_revision();
                    without_value(expected) != without_value(stored)
                        || (is_value_replayed
                            && !stored_value_equals(&db_keys, stored.value, expected.value))
                }
                (Some(expected), None) => {
                    let may_be_compacted = revision.main <= db_keys.compact_revision()
                        && !is_live_after_replay(replayed, expected, revision.main)?;
                    !may_be_compacted
                }
                (None, _) => !is_compacted_in_base,
            };
            if differs {
                self.differing_keys.insert(kv.key.to_vec());
                // A stale page can bring back a record that the compaction removed.
                self.base_may_be_stale |= is_compacted_in_base;
                if stored.is_some() {
                    self.note_unexpected_record(revision.main, checked_db);
                }
            }
        }
        Ok(())
    }

    /// Remembers the first `revision` at which the db has a record that the replay did not produce.
    fn note_unexpected_record(&mut self, revision: i64, checked_db: &CheckedDb<'_>) {
        self.first_revision_differing_from_db.get_or_insert(revision);
        if revision <= checked_db.last_revision_in_file {
            self.first_unreproduced_revision.get_or_insert(revision);
        }
    }

    /// Collects the live keys of the db that the replay lacks, or has with other metadata. A stale
    /// page from before a compaction can revive keys whose tombstones have been removed.
    fn find_live_keys_only_in_db(
        &mut self,
        replay: InMemoryReplay<'_>,
        replayed: &State<'_>,
        db_keys: &KeySpace<'_>,
        progress: &dyn Progress,
    ) -> Result<(), mvcc::Error> {
        let db_index = KeyIndex::latest(db_keys, progress)?;
        let has_db_all_replayed_keys = self.differing_keys.is_empty();
        let are_extra_keys_ruled_out = has_db_all_replayed_keys
            && db_index.client_visible_key_count()?
                == replayed.keys().client_visible_key_count()?;
        if are_extra_keys_ruled_out {
            return Ok(());
        }

        let base_keys = KeySpace::open(replay.base)?;
        let mut differing = Vec::new();
        db_index.for_each_live(|record| {
            let matches_replay = match replayed.keys().get(record.kv.key) {
                Ok(Some(expected)) => without_value(expected) == without_value(record.kv),
                Ok(None) | Err(_) => false,
            };
            if !matches_replay && is_readable_by_clients(record.kv.key) {
                differing.push(*record);
            }
        })?;

        for Record { key, kv } in differing {
            self.differing_keys.insert(kv.key.to_vec());
            let predates_replay = kv.mod_revision <= base_keys.current_revision();
            self.base_may_lack_records |=
                predates_replay && find_record(&base_keys, key)?.is_none();
        }
        Ok(())
    }

    /// Whether page writes that never reached the disk explain the mismatch, and the rules of
    /// another etcd release do not.
    pub fn is_explained_by_lost_writes(&self) -> bool {
        self.first_unreproduced_revision.is_none() && self.first_ambiguous_index.is_none()
    }

    /// Lists what differs, as a phrase such as `the revision (7 instead of 9) and 1 key (a)`.
    pub fn describe(&self) -> String {
        let Self { db_revision, replayed_revision, .. } = self;

        let mut parts = Vec::new();
        if let Some(stored) = self.db_auth_revision
            && stored != self.replayed_auth_revision
        {
            let replayed = self.replayed_auth_revision;
            parts.push(format!("the auth revision ({stored} instead of {replayed})"));
        }
        if db_revision != replayed_revision {
            parts.push(format!("the revision ({db_revision} instead of {replayed_revision})"));
        }
        if !self.differing_keys.is_empty() {
            parts.push(format!(
                "{} ({})",
                counted(self.differing_keys.len() as u64, "key", "keys"),
                comma_list_up_to(
                    self.differing_keys.iter().map(|key| key.escape_ascii()),
                    MAX_LISTED_KEYS
                )
            ));
        }
        if !self.leases_users_and_roles.is_empty() {
            parts.push(comma_list_up_to(&self.leases_users_and_roles, MAX_LISTED_KEYS));
        }
        joined_with_and(&parts)
    }
}

/// Returns the number of further replays that [`RETRY_BUDGET_BYTES`] allows for inputs of this
/// size.
fn max_retries(replay: InMemoryReplay<'_>, checked_db: &CheckedDb<'_>) -> u64 {
    let wal_bytes: u64 = replay.entries.iter().map(|entry| entry.data.len() as u64).sum();
    let bytes_per_replay =
        wal_bytes + checked_db.store.db().bytes_in_file() + replay.base.db().bytes_in_file();

    let affordable_retries = RETRY_BUDGET_BYTES / bytes_per_replay.max(1);
    affordable_retries.clamp(RETRIES_FOR_LARGE_INPUTS, RETRIES_FOR_SMALL_INPUTS)
}

/// Decides the requests on which servers disagree, for one replay.
struct AmbiguousRequestResolver<'d, 'a> {
    db_keys: &'d KeySpace<'a>,
    last_index_in_db_file: u64,
    guesses_to_follow: &'d RequestOutcomeGuesses,
    guessed_entries: Vec<GuessedEntry>,
    first_unconfirmed_index: Option<u64>,
}

impl<'d, 'a> AmbiguousRequestResolver<'d, 'a> {
    fn new(
        db_keys: &'d KeySpace<'a>,
        last_index_in_db_file: u64,
        guesses_to_follow: &'d RequestOutcomeGuesses,
    ) -> Self {
        Self {
            db_keys,
            last_index_in_db_file,
            guesses_to_follow,
            guessed_entries: Vec::new(),
            first_unconfirmed_index: None,
        }
    }

    /// Decides whether the server accepted the request in `entry`. It did not if the db's next
    /// record contradicts it. Otherwise this follows the guesses, and remembers the entry as
    /// guessed.
    fn guess_success(&mut self, entry: &RequestWithAmbiguousOutcome<'_>) -> bool {
        let record_match = match_with_next_db_record(self.db_keys, entry);
        if record_match != RecordMatch::Matches {
            self.first_unconfirmed_index.get_or_insert(entry.index);
        }
        if record_match == RecordMatch::Contradicts {
            return false;
        }

        let is_replayed_at_startup = entry.index > self.last_index_in_db_file;
        let signs = if is_replayed_at_startup {
            SignsOfSuccess {
                matches_db_record: false,
                succeeds_in_simulation: entry.succeeds_when_reapplied_after_crash,
            }
        } else {
            SignsOfSuccess {
                matches_db_record: record_match == RecordMatch::Matches,
                succeeds_in_simulation: entry.succeeds_when_first_applied,
            }
        };

        self.guessed_entries.push(GuessedEntry {
            index: entry.index,
            revision_before: entry.revision_before_request,
        });
        self.guesses_to_follow.assumes_request_succeeded(entry.index, signs)
    }
}

/// Whether the next revision in a db can come from a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordMatch {
    Matches,
    Contradicts,
    Unknown,
}

/// Checks whether the request in `entry` can have written the db's first record at the revision
/// that it would have created.
fn match_with_next_db_record(
    db_keys: &KeySpace<'_>,
    entry: &RequestWithAmbiguousOutcome<'_>,
) -> RecordMatch {
    if entry.request.writes().next().is_none() {
        return RecordMatch::Unknown;
    }

    let revision_before_entry = entry.revision_before_request;
    let revision = Revision { main: revision_before_entry.saturating_add(1), sub: 0 };
    let next_record = [false, true]
        .into_iter()
        .find_map(|tombstone| find_record(db_keys, RecordKey { revision, tombstone }).ok()?);
    let Some(Record { key, kv }) = next_record else {
        let may_be_compacted = revision.main <= db_keys.compact_revision();
        return if may_be_compacted { RecordMatch::Unknown } else { RecordMatch::Contradicts };
    };

    let matches = has_matching_write(entry.request, key.tombstone, &kv, db_keys.value_encoding());
    if matches { RecordMatch::Matches } else { RecordMatch::Contradicts }
}

/// Whether a leaf of the key space has lost all its records. bbolt never keeps such a leaf beside
/// others.
pub(super) fn has_emptied_leaf(store: &Store<'_>) -> Result<bool, mvcc::Error> {
    let key_space = KeySpace::open(store)?;
    let Some(key_bucket) = key_space.bucket() else { return Ok(false) };

    let mut leaf_count = 0_usize;
    let mut has_empty_leaf = false;
    for leaf in key_bucket.leaves() {
        leaf_count += 1;
        has_empty_leaf |= leaf?.count() == 0;
    }
    let may_be_root_of_empty_bucket = leaf_count <= 1;
    Ok(has_empty_leaf && !may_be_root_of_empty_bucket)
}

/// Returns `None` for a log that cannot be applied. Other findings say why.
pub(super) fn none_if_wal_unusable<T>(result: Result<T, Error>) -> Result<Option<T>, mvcc::Error> {
    match result {
        Err(Error::Interrupted(interruption)) => Err(interruption.into()),
        Err(Error::KeySpace(error)) => Err(error),
        result => Ok(result.ok()),
    }
}

fn stored_value_equals(key_space: &KeySpace<'_>, stored: &[u8], expected: &[u8]) -> bool {
    let value_encoding = key_space.value_encoding();
    value_encoding.decode(stored).matches_bytes(expected)
}

fn without_value(kv: KeyValueRef<'_>) -> KeyValueRef<'_> {
    KeyValueRef { value: &[], ..kv }
}

/// Whether `record`, which was written at `revision`, is still the newest one of a live key.
fn is_live_after_replay(
    replayed: &State<'_>,
    record: KeyValueRef<'_>,
    revision: i64,
) -> Result<bool, mvcc::Error> {
    let live_record = replayed.keys().get(record.key)?;
    Ok(live_record
        .is_some_and(|live| live.mod_revision == revision && live.version == record.version))
}

/// Returns all records in the order of their revisions, except those with an empty key. A restore
/// writes such a record to raise the revision.
fn records_except_revision_bump<'a>(
    key_space: &KeySpace<'a>,
) -> impl Iterator<Item = Result<Record<'a>, mvcc::Error>> + use<'a> {
    let records = key_space
        .bucket()
        .map(Bucket::items)
        .into_iter()
        .flatten()
        .map(|item| Record::decode(&item?));
    records.filter(|record| {
        record.as_ref().map_or(true, |record| is_readable_by_clients(record.kv.key))
    })
}

fn find_record<'a>(
    key_space: &KeySpace<'a>,
    key: RecordKey,
) -> Result<Option<Record<'a>>, mvcc::Error> {
    let Some(key_bucket) = key_space.bucket() else { return Ok(None) };
    let Some(item) = key_bucket.item(&key.encode())? else { return Ok(None) };
    Record::decode(&item).map(Some)
}
