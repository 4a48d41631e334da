//! Compares the buckets besides the key space with those of a replay or of another member.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use prost::Message as _;

use super::paired::{Paired, pair_sorted};
use crate::{
    base::finding::{Code, Finding, Place, counted, join_first_of_total},
    base::ids::StableHasher,
    base::progress::Progress,
    formats::bolt::{self, Bucket, Item},
    formats::pb::{authpb::User, leasepb::Lease},
    input::replay::Report,
    input::replay::{Records, lease::MIN_TTL},
    keyspace::mvcc::{self, KeyIndex, KeySpace},
    keyspace::schema::{Store, bucket, small::comparable_ttl},
};

const MAX_LISTED_RECORDS: usize = 20;

/// Reports the records that only WAL entries write, and that differ between a db and the one that
/// the `rebuild` has made from its WAL. Ignores what depends on a server's salt or flags.
pub(super) fn compare_with_rebuilt_buckets(
    from_db: &Store<'_>,
    from_wal: &Store<'_>,
    rebuild: &Report,
) -> Result<Vec<Finding>, bolt::Error> {
    let mut findings = Vec::new();

    for bucket_name in bucket::names(|known| !known.is_written_locally) {
        if bucket_name == bucket::MEMBERS_REMOVED && rebuild.may_lack_learner() {
            continue;
        }
        let db_bucket = from_db.bucket(bucket_name)?;
        let wal_bucket = from_wal.bucket(bucket_name)?;

        let mut changed = DifferingRecords::new(bucket_name);
        let mut unmatched = DifferingRecords::new(bucket_name);
        for pair in pair_by_key(db_bucket.as_ref(), wal_bucket.as_ref()) {
            match pair? {
                (Some(Item { key, value: db_value, .. }), Some(Item { value: wal_value, .. })) => {
                    let is_password_hash_comparable =
                        bucket_name == bucket::AUTH_USERS && !rebuild.resalted.contains(key);
                    if db_value != wal_value
                        && (is_password_hash_comparable
                            || replicated_parts_differ(bucket_name, db_value, wal_value)
                            || (bucket_name == bucket::LEASE
                                && is_shorter_than_requested(db_value, wal_value)))
                    {
                        changed.add(key);
                    }
                }
                (Some(alone), None) | (None, Some(alone)) => unmatched.add(alone.key),
                (None, None) => {}
            }
        }

        if changed.count > 0 {
            findings.push(changed.changed_values_finding());
        }
        if unmatched.count > 0 {
            findings.push(match db_bucket {
                Some(_) => unmatched.unmatched_keys_finding(),
                None => unmatched.missing_bucket_finding(),
            });
        }
    }
    Ok(findings)
}

/// Names the records besides the key space that differ between two members after the same entry, as
/// `BUCKET/KEY`. Members can have different hashes of the same password.
pub(super) fn differing_non_key_records<'a>(
    left: &Store<'a>,
    right: &Store<'a>,
) -> Result<Vec<Vec<u8>>, bolt::Error> {
    let mut record_names = Vec::new();

    for bucket_name in bucket::names(|known| !known.is_written_locally) {
        let left_bucket = left.bucket(bucket_name)?;
        let right_bucket = right.bucket(bucket_name)?;
        for pair in pair_by_key(left_bucket.as_ref(), right_bucket.as_ref()) {
            let differing = match pair? {
                (Some(a), Some(b)) if !replicated_parts_differ(bucket_name, a.value, b.value) => {
                    None
                }
                (a, b) => a.or(b),
            };
            if let Some(item) = differing {
                record_names.push([bucket_name.as_bytes(), b"/", item.key].concat());
            }
        }
    }
    Ok(record_names)
}

/// A record that differs between the checked db and the result of a replay.
pub(super) struct RecordDifference {
    pub printable_key: String,
    /// Whether neither the replay nor the db that it started from has the record.
    pub is_only_in_checked_db: bool,
}

/// Compares one bucket of `checked_db` with the result of a replay on `replay_base`.
/// `replayed_records` is the whole bucket after the replay, or `None` if that left it unchanged.
pub(super) fn compare_bucket_with_replay(
    bucket_name: &'static str,
    checked_db: &Store<'_>,
    replay_base: &Store<'_>,
    replayed_records: Option<&Records>,
) -> Result<Vec<RecordDifference>, bolt::Error> {
    let stored = read_replicated_parts(checked_db, bucket_name)?;
    let before_replay = read_replicated_parts(replay_base, bucket_name)?;
    let changed = replayed_records.map(|records| {
        records
            .iter()
            .map(|(key, value)| (key.as_slice(), replicated_part(bucket_name, value)))
            .collect::<BTreeMap<_, _>>()
    });
    let after_replay = changed.as_ref().unwrap_or(&before_replay);

    let is_lease_bucket = bucket_name == bucket::LEASE;
    let differs = |key: &&[u8]| match (stored.get(*key), after_replay.get(*key)) {
        // The shortest time to live depends on the flags of a server.
        (Some(_), Some(_)) if is_lease_bucket => false,
        (stored_value, replayed_value) => stored_value != replayed_value,
    };
    let differing_keys =
        BTreeSet::from_iter(stored.keys().chain(after_replay.keys()).copied().filter(differs));

    let differences = differing_keys.into_iter().map(|key| RecordDifference {
        printable_key: format_key(bucket_name, key),
        is_only_in_checked_db: !after_replay.contains_key(key) && !before_replay.contains_key(key),
    });
    Ok(differences.collect())
}

/// Reads all records of a bucket, each with the part of its value that is the same on all members.
fn read_replicated_parts<'a>(
    store: &Store<'a>,
    bucket_name: &'static str,
) -> Result<BTreeMap<&'a [u8], Cow<'a, [u8]>>, bolt::Error> {
    let mut records = BTreeMap::new();
    for item in store.bucket(bucket_name)?.iter().flat_map(Bucket::items) {
        let item = item?;
        records.insert(item.key, replicated_part(bucket_name, item.value));
    }
    Ok(records)
}

/// Formats a lease id in hexadecimal, and any other key as escaped text.
fn format_key(bucket_name: &str, key: &[u8]) -> String {
    match (bucket_name, <[u8; 8]>::try_from(key)) {
        (bucket::LEASE, Ok(id)) => format!("{:x}", u64::from_be_bytes(id)),
        _ => key.escape_ascii().to_string(),
    }
}

/// A hash of what clients see of `store`: its revision, live keys, leases, users and roles. Members
/// that have applied the same entries have the same hash, however far each has come with a
/// compaction. The id of a recovered cluster depends on it, so it must never change.
pub(crate) fn fingerprint(store: &Store<'_>, progress: &dyn Progress) -> Result<u64, mvcc::Error> {
    let key_space = KeySpace::open(store)?;
    let mut hasher = StableHasher::default();
    hasher.fixed(&key_space.current_revision().to_le_bytes());
    hasher.number(sum_of_live_key_hashes(&key_space, progress)?);

    for bucket_name in [bucket::AUTH, bucket::AUTH_ROLES, bucket::AUTH_USERS, bucket::LEASE] {
        for item in store.bucket(bucket_name)?.iter().flat_map(Bucket::items) {
            let item = item?;
            hasher.text(bucket_name);
            hasher.bytes(item.key);
            hasher.bytes(&replicated_part(bucket_name, item.value));
        }
    }
    Ok(hasher.finish())
}

/// Hashes the name, metadata, value length and value checksum of each live key. The sum of these
/// hashes does not depend on the order in which the keys are visited.
fn sum_of_live_key_hashes(
    key_space: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<u64, mvcc::Error> {
    let index = KeyIndex::latest(key_space, progress)?;
    let sum = index.sum(|_, record| {
        let kv = record.kv;
        let metadata = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
        let value = key_space.value_encoding().decode(kv.value);
        let checksum = value.crc32c().ok_or_else(mvcc::abridged::missing_checksums_error)?;

        let mut hasher = StableHasher::default();
        hasher.bytes(kv.key);
        hasher.length(metadata.len());
        hasher.fixed(metadata.map(i64::to_le_bytes).as_flattened());
        hasher.length(value.len_bytes());
        hasher.fixed(&checksum.to_le_bytes());
        Ok(hasher.finish())
    })?;
    Ok(sum as u64)
}

/// Counts the differing records of one bucket, and keeps the keys of the first ones.
struct DifferingRecords {
    bucket_name: &'static str,
    count: u64,
    first_keys: Vec<String>,
}

impl DifferingRecords {
    fn new(bucket_name: &'static str) -> Self {
        Self { bucket_name, count: 0, first_keys: Vec::new() }
    }

    fn add(&mut self, key: &[u8]) {
        if self.first_keys.len() < MAX_LISTED_RECORDS {
            self.first_keys.push(format_key(self.bucket_name, key));
        }
        self.count += 1;
    }

    fn changed_values_finding(&self) -> Finding {
        let message = format!(
            "{} in the db without a matching write in the WAL: {}. The WAL is complete back to \
             entry 1",
            counted(self.count, "record has a value", "records have values"),
            join_first_of_total(self.count, &self.first_keys)
        );
        self.damage_in_bucket(Code::ValueChanged, message)
    }

    fn missing_bucket_finding(&self) -> Finding {
        let message = format!(
            "the bucket is missing from the db, but according to the WAL it should contain {}: {}",
            counted(self.count, "record", "records"),
            join_first_of_total(self.count, &self.first_keys)
        );
        self.damage_in_bucket(Code::ValueChanged, message)
    }

    fn unmatched_keys_finding(&self) -> Finding {
        let message = format!(
            "{} present in either the db or the data rebuilt from the WAL, but not both: {}",
            counted(self.count, "record is", "records are"),
            join_first_of_total(self.count, &self.first_keys)
        );
        self.damage_in_bucket(Code::LogDiffers, message)
    }

    fn damage_in_bucket(&self, code: Code, message: String) -> Finding {
        Finding::damage(code, Place::Record { bucket: self.bucket_name, key: Vec::new() }, message)
    }
}

/// The items of two buckets, in key order. A missing bucket is empty.
fn pair_by_key<'l, 'r>(
    left: Option<&Bucket<'l>>,
    right: Option<&Bucket<'r>>,
) -> impl Iterator<Item = Result<Paired<Item<'l>, Item<'r>>, bolt::Error>> {
    let left_items = left.map(Bucket::items).into_iter().flatten();
    let right_items = right.map(Bucket::items).into_iter().flatten();
    pair_sorted(left_items, right_items, |a, b| a.key.cmp(b.key))
}

fn replicated_parts_differ(bucket_name: &str, left: &[u8], right: &[u8]) -> bool {
    if bucket_name == bucket::LEASE
        && let (Ok(left), Ok(right)) = (Lease::decode(left), Lease::decode(right))
    {
        let comparable = |lease: Lease| (lease.id, comparable_ttl(&lease));
        return comparable(left) != comparable(right);
    }
    replicated_part(bucket_name, left) != replicated_part(bucket_name, right)
}

/// Whether a `stored` lease has less time to live than its client asked for, which no setting
/// explains. The request is unknown if the replay may have raised it.
fn is_shorter_than_requested(stored: &[u8], replayed: &[u8]) -> bool {
    let (Ok(stored), Ok(replayed)) = (Lease::decode(stored), Lease::decode(replayed)) else {
        return false;
    };
    replayed.ttl > MIN_TTL && stored.ttl < replayed.ttl
}

/// Returns the part of a value that is the same on all members with the same election timeout, or
/// the whole value if it cannot be decoded.
fn replicated_part<'a>(bucket_name: &str, value: &'a [u8]) -> Cow<'a, [u8]> {
    let without_password = |user| User { password: Vec::new(), ..user }.encode_to_vec();
    let without_remaining_ttl = |lease| Lease { remaining_ttl: 0, ..lease }.encode_to_vec();

    let stripped = match bucket_name {
        // Each member salts a password itself if it is in clear text in the WAL.
        bucket::AUTH_USERS => User::decode(value).map(without_password),
        // Whether a member stores the remaining time depends on a flag of its server.
        bucket::LEASE => Lease::decode(value).map(without_remaining_ttl),
        _ => return Cow::Borrowed(value),
    };
    stripped.map_or(Cow::Borrowed(value), Cow::Owned)
}
