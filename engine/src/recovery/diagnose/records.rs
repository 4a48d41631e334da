//! Compares the buckets besides the key space with the state that the log produces.

use std::{
    borrow::Cow,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use prost::Message as _;

use crate::{
    base::collections::{CollectTree, set_of},
    base::finding::{Code, Finding, Place, counted, first_of},
    base::ids::StableHasher,
    base::progress::Progress,
    formats::bolt::{self, Bucket, Item},
    formats::pb::{authpb::User, leasepb::Lease},
    input::replay::Records,
    keyspace::mvcc::{self, KeyIndex, KeySpace},
    keyspace::schema::{Store, bucket},
};

/// The buckets that only log entries change. A server also writes `cluster`, `members` and `meta` when it starts.
const BUCKETS: [&str; 6] = [
    bucket::ALARM,
    bucket::AUTH,
    bucket::AUTH_ROLES,
    bucket::AUTH_USERS,
    bucket::LEASE,
    bucket::MEMBERS_REMOVED,
];

/// Maximum number of records to name in a finding.
const NAMED: usize = 20;

/// Finds records in `ours` that the log did not write. `theirs` is the state that the log produces; it has other password
/// hashes than `ours` for the users in `resalted`.
pub(super) fn against_log(
    ours: &Store<'_>,
    theirs: &Store<'_>,
    resalted: &BTreeSet<Vec<u8>>,
) -> Result<Vec<Finding>, bolt::Error> {
    let mut findings = Vec::new();
    for name in BUCKETS {
        let (mut changed, mut unmatched) = (Differing::default(), Differing::default());
        let (ours, theirs) = (ours.bucket(name)?, theirs.bucket(name)?);
        each_pair(ours.as_ref(), theirs.as_ref(), |one, other| match (one, other) {
            (Some(one), Some(other)) => {
                let is_equal = one.value == other.value
                    || comparable(name, one.value, resalted.contains(one.key))
                        == comparable(name, other.value, resalted.contains(other.key));
                if !is_equal {
                    changed.add(name, &one);
                }
            }
            (one, other) => one.or(other).iter().for_each(|item| unmatched.add(name, item)),
        })?;
        let place = Place::Record { bucket: name, key: Vec::new() };
        if changed.count > 0 {
            let message = format!(
                "{} in the db without a matching write in the WAL: {}. The WAL is complete back to entry 1",
                counted(changed.count, "record has a value", "records have values"),
                first_of(changed.count, &changed.keys)
            );
            findings.push(Finding::damage(Code::ValueChanged, place.clone(), message));
        }
        if unmatched.count > 0 && ours.is_none() {
            let message = format!(
                "the bucket is missing from the db, but according to the WAL it should contain {}: {}",
                counted(unmatched.count, "record", "records"),
                first_of(unmatched.count, &unmatched.keys)
            );
            findings.push(Finding::damage(Code::ValueChanged, place, message));
        } else if unmatched.count > 0 {
            let message = format!(
                "{} present in either the db or the data rebuilt from the WAL, but not both: {}",
                counted(unmatched.count, "record is", "records are"),
                first_of(unmatched.count, &unmatched.keys)
            );
            findings.push(Finding::damage(Code::LogDiffers, place, message));
        }
    }
    Ok(findings)
}

/// Names the records besides the key space that differ between two members after the same entry, as `BUCKET/KEY`. Members can
/// have different hashes of the same password.
pub(super) fn differing<'a>(
    one: &Store<'a>,
    other: &Store<'a>,
) -> Result<Vec<Vec<u8>>, bolt::Error> {
    let mut names = Vec::new();
    for name in BUCKETS {
        let (ours, theirs) = (one.bucket(name)?, other.bucket(name)?);
        each_pair(ours.as_ref(), theirs.as_ref(), |one, other| {
            let part = |item: Item<'a>| comparable(name, item.value, true);
            if one.map(part) != other.map(part)
                && let Some(item) = one.or(other)
            {
                names.push([name.as_bytes(), b"/", item.key].concat());
            }
        })?;
    }
    Ok(names)
}

/// Names the leases, users and roles in which `store` differs from `base` with the `changed` buckets. The flag is set if only `store`
/// has that record.
pub(super) fn against_replay(
    store: &Store<'_>,
    with_leases: bool,
    base: &Store<'_>,
    changed: &[(&'static str, Records)],
) -> Result<Vec<(String, bool)>, bolt::Error> {
    fn read<'a>(
        store: &Store<'a>,
        name: &'static str,
    ) -> Result<BTreeMap<&'a [u8], Cow<'a, [u8]>>, bolt::Error> {
        let bucket = store.bucket(name)?;
        bucket
            .iter()
            .flat_map(Bucket::items)
            .map(|item| item.map(|it| (it.key, comparable(name, it.value, true))))
            .collect()
    }
    let mut names = Vec::new();
    let leases = with_leases.then_some((bucket::LEASE, "lease"));
    for (name, word) in
        leases.into_iter().chain([(bucket::AUTH_USERS, "user"), (bucket::AUTH_ROLES, "role")])
    {
        let (stored, before) = (read(store, name)?, read(base, name)?);
        let replayed = changed.iter().find(|(own, _)| *own == name).map(|(_, records)| {
            records
                .iter()
                .map(|(key, value)| (key.as_slice(), comparable(name, value, true)))
                .collect_map()
        });
        let replayed = replayed.as_ref().unwrap_or(&before);
        // The shortest time to live depends on the flags of a server.
        let differs = |key: &&&[u8]| match (stored.get(**key), replayed.get(**key)) {
            (Some(_), Some(_)) if name == bucket::LEASE => false,
            (one, other) => one != other,
        };
        for key in set_of(stored.keys().chain(replayed.keys()).filter(differs)) {
            names.push((
                format!("{word} {}", shown(name, key)),
                !replayed.contains_key(key) && !before.contains_key(key),
            ));
        }
    }
    Ok(names)
}

fn shown(name: &str, key: &[u8]) -> String {
    match (name, <[u8; 8]>::try_from(key)) {
        (bucket::LEASE, Ok(id)) => format!("{:x}", u64::from_be_bytes(id)),
        _ => key.escape_ascii().to_string(),
    }
}

/// A hash of what clients see of `store`: its revision, live keys, leases, users and roles. Members that have applied the same
/// entries have the same hash, however far each has come with a compaction. The id of a recovered cluster depends on it,
/// so it must never change.
pub(crate) fn fingerprint(store: &Store<'_>, progress: &dyn Progress) -> Result<u64, mvcc::Error> {
    let space = KeySpace::open(store)?;
    let index = KeyIndex::build(space.bucket(), i64::MAX, progress)?;
    let keys = index.sum(|_, record| {
        let (kv, mut hasher) = (record.kv, StableHasher::default());
        let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
        let value = space.form().value(kv.value);
        let checksum = value.crc32c().ok_or_else(mvcc::abridged::without_sums)?;
        hasher.bytes(kv.key);
        hasher.length(numbers.len());
        hasher.fixed(numbers.map(i64::to_le_bytes).as_flattened());
        hasher.length(value.len_bytes());
        hasher.fixed(&checksum.to_le_bytes());
        Ok(hasher.finish())
    })? as u64;
    let mut hasher = StableHasher::default();
    hasher.fixed(&space.current_revision().to_le_bytes());
    hasher.number(keys);
    for name in [bucket::AUTH, bucket::AUTH_ROLES, bucket::AUTH_USERS, bucket::LEASE] {
        for item in store.bucket(name)?.iter().flat_map(Bucket::items) {
            let item = item?;
            hasher.text(name);
            hasher.bytes(item.key);
            hasher.bytes(&comparable(name, item.value, true));
        }
    }
    Ok(hasher.finish())
}

/// The records that differ in one bucket.
#[derive(Default)]
struct Differing {
    count: u64,
    /// The first keys.
    keys: Vec<String>,
}

impl Differing {
    fn add(&mut self, name: &str, item: &Item<'_>) {
        if self.keys.len() < NAMED {
            self.keys.push(shown(name, item.key));
        }
        self.count += 1;
    }
}

/// Calls `visit` for each key in either bucket, in key order.
fn each_pair<'a>(
    ours: Option<&Bucket<'a>>,
    theirs: Option<&Bucket<'a>>,
    mut visit: impl FnMut(Option<Item<'a>>, Option<Item<'a>>),
) -> Result<(), bolt::Error> {
    let mut ours = ours.map(Bucket::items).into_iter().flatten();
    let mut theirs = theirs.map(Bucket::items).into_iter().flatten();
    let (mut one, mut other) = (ours.next().transpose()?, theirs.next().transpose()?);
    loop {
        let order = match (&one, &other) {
            (None, None) => return Ok(()),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some(one), Some(other)) => one.key.cmp(other.key),
        };
        visit(one.filter(|_| order.is_le()), other.filter(|_| order.is_ge()));
        if order.is_le() {
            one = ours.next().transpose()?;
        }
        if order.is_ge() {
            other = theirs.next().transpose()?;
        }
    }
}

/// The part of a value that the log determines. It has the password hash of a user unless that is `resalted`. A value that
/// cannot be decoded is compared as a whole.
fn comparable<'a>(name: &str, value: &'a [u8], resalted: bool) -> Cow<'a, [u8]> {
    let part =
        match name {
            // Each member salts a password itself if it is in clear text in the log.
            bucket::AUTH_USERS if resalted => User::decode(value)
                .map(|user| User { password: Vec::new(), ..user }.encode_to_vec()),
            // Whether a member stores the remaining time depends on a flag of its server.
            bucket::LEASE => Lease::decode(value)
                .map(|lease| Lease { remaining_ttl: 0, ..lease }.encode_to_vec()),
            _ => return value.into(),
        };
    part.map_or(value.into(), Cow::from)
}
