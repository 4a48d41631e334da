//! Finds the differences between two members of a cluster.

use crate::{
    base::progress::Progress,
    formats::bolt::{Bucket, Item},
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, KeySpace, Record, ValueForm, View},
    keyspace::schema::Revision,
};

/// Maximum number of keys to list.
const NAMED: usize = 20;

/// The differences between two members, up to the last revision that both have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The first revision with different records, or `None` if the histories are equal as far as both have them.
    pub first_revision: Option<i64>,
    /// The revision up to which they were compared.
    pub compared_to: i64,
    /// The revision at which `keys` differ: `compared_to`, or that of the last compaction if only records from before it
    /// differ that later ones supersede.
    pub keys_at: i64,
    /// The first keys whose record differs, in order.
    pub keys: Vec<Vec<u8>>,
    /// The total number of keys that differ.
    pub count: u64,
    /// Whether any of these keys differs in more than its value.
    pub other_revisions: bool,
}

impl Difference {
    /// Whether damage to one value explains the difference. Two histories usually differ in more.
    pub fn may_be_damage(&self) -> bool {
        self.count <= 1 && !self.other_revisions
    }
}

/// Compares two members at the newest revision that both have. If a compaction has removed it from one of them, compares
/// the keys that did not change since.
///
/// # Errors
/// If a page or record is damaged.
pub fn compare(
    a: &KeySpace<'_>,
    b: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Option<Difference>, Error> {
    let to = a.current_revision().min(b.current_revision());
    let from = a.compact_revision().max(b.compact_revision());
    if have_same_records(a, b, to)? {
        return Ok(None);
    }
    let first_revision = if from < to { first_difference(a, b, from, to)? } else { None };
    let mut keys_at = to;
    let mut keys = if from > to {
        unchanged_keys(a, b, progress)?
    } else {
        differing_keys(a, b, to, progress)?
    };
    // A compaction keeps the newest record of each key, and HashKV covers it. Later records may hide it from `to`.
    if keys.count == 0 && (1..to).contains(&from) {
        keys_at = from;
        keys = differing_keys(a, b, from, progress)?;
    }
    Ok((first_revision.is_some() || keys.count > 0).then_some(Difference {
        first_revision,
        compared_to: to,
        keys_at,
        keys: keys.first,
        count: keys.count,
        other_revisions: keys.other_revisions,
    }))
}

/// Whether both have the same bytes up to revision `to`, as the members of a sound cluster usually do. This needs no index.
fn have_same_records(a: &KeySpace<'_>, b: &KeySpace<'_>, to: i64) -> Result<bool, Error> {
    let end = Revision { main: to.saturating_add(1), sub: 0 }.encode();
    let (mut left, mut right) = (records(a.bucket(), &[]), records(b.bucket(), &[]));
    loop {
        let pair = [left.next().transpose()?, right.next().transpose()?];
        match pair.map(|item| item.filter(|item| item.key < end.as_slice())) {
            [None, None] => return Ok(true),
            [Some(one), Some(other)]
                if one.key == other.key && a.form().is_same(one.value, (b.form(), other.value)) => {
            }
            _ => return Ok(false),
        }
    }
}

/// Keys whose records differ.
#[derive(Default)]
struct Keys {
    first: Vec<Vec<u8>>,
    count: u64,
    other_revisions: bool,
}

impl Keys {
    /// Compares the records of `key`.
    fn compare(
        &mut self,
        key: &[u8],
        (form, one): (ValueForm, Option<Record<'_>>),
        (other_form, other): (ValueForm, Option<Record<'_>>),
    ) {
        let (one, other) = (one.map(|record| record.kv), other.map(|record| record.kv));
        if one.map(|kv| form.comparable(kv)) == other.map(|kv| other_form.comparable(kv)) {
            return;
        }
        self.count += 1;
        self.other_revisions |=
            one.zip(other).is_none_or(|(one, other)| !is_same_but_value(&one, &other));
        if self.first.len() < NAMED {
            self.first.push(key.to_vec());
        }
    }
}

/// Whether two records of a key differ at most in their value.
pub(super) fn is_same_but_value(one: &KeyValueRef<'_>, other: &KeyValueRef<'_>) -> bool {
    (one.key, one.create_revision, one.mod_revision, one.version, one.lease)
        == (other.key, other.create_revision, other.mod_revision, other.version, other.lease)
}

/// The first revision after `from` and up to `to` with different records.
fn first_difference(
    a: &KeySpace<'_>,
    b: &KeySpace<'_>,
    from: i64,
    to: i64,
) -> Result<Option<i64>, Error> {
    let start = Revision { main: from.max(0).saturating_add(1), sub: 0 }.encode();
    let mut left = records(a.bucket(), &start);
    let mut right = records(b.bucket(), &start);
    loop {
        let next = |records: &mut dyn Iterator<
            Item = Result<Item<'_>, crate::formats::bolt::Error>,
        >| {
            let item = records.next().transpose()?;
            let main = item.map(|item| Record::key_of(&item)).transpose()?;
            let within = item.zip(main).filter(|(_, key)| key.revision.main <= to);
            Ok::<_, Error>(
                within
                    .map(|(item, key)| (key.revision.main, item.key.to_vec(), item.value.to_vec())),
            )
        };
        match (next(&mut left)?, next(&mut right)?) {
            (None, None) => return Ok(None),
            (Some((_, key, one)), Some((_, other_key, other)))
                if key == other_key && a.form().is_same(&one, (b.form(), &other)) => {}
            (one, other) => {
                let mains = [one, other].into_iter().flatten().map(|(main, ..)| main);
                return Ok(mains.min());
            }
        }
    }
}

/// The records of a bucket, starting at `start`.
fn records<'a>(
    bucket: Option<&Bucket<'a>>,
    start: &[u8],
) -> impl Iterator<Item = Result<Item<'a>, crate::formats::bolt::Error>> {
    let start = start.to_vec();
    bucket
        .map(Bucket::items)
        .into_iter()
        .flatten()
        .skip_while(move |item| item.as_ref().is_ok_and(|item| item.key < start.as_slice()))
}

/// Compares the keys that the newer member has not changed since the newest revision of the older one. These are in every
/// file, whatever was compacted since.
fn unchanged_keys(
    a: &KeySpace<'_>,
    b: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Keys, Error> {
    let (older, newer) = if a.current_revision() <= b.current_revision() { (a, b) } else { (b, a) };
    let then = View::at(older, None, progress)?;
    let now = View::at(newer, Some(newer.compact_revision()), progress)?;
    let mut found = Keys::default();
    for item in now.prefix(b"") {
        let (key, record) = item?;
        if record.kv.mod_revision <= older.current_revision() {
            found.compare(key, (newer.form(), Some(record)), (older.form(), then.get(key)?));
        }
    }
    Ok(found)
}

/// Keys whose value, lease or revision numbers differ at `revision`.
fn differing_keys(
    a: &KeySpace<'_>,
    b: &KeySpace<'_>,
    revision: i64,
    progress: &dyn Progress,
) -> Result<Keys, Error> {
    let forms = (a.form(), b.form());
    let a = View::at(a, Some(revision), progress)?;
    let b = View::at(b, Some(revision), progress)?;
    let mut found = Keys::default();
    let (mut left, mut right) = (a.keys(b"").iter().peekable(), b.keys(b"").iter().peekable());
    loop {
        let key = match (left.peek(), right.peek()) {
            (None, None) => break,
            (Some(key), None) | (None, Some(key)) => **key,
            (Some(one), Some(other)) => (**one).min(**other),
        };
        left.next_if(|next| **next == key);
        right.next_if(|next| **next == key);
        found.compare(key, (forms.0, a.get(key)?), (forms.1, b.get(key)?));
    }
    Ok(found)
}
