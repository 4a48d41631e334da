//! Finds the differences between two members of a cluster.

use super::paired::pair_sorted;
use crate::{
    base::progress::Progress,
    formats::bolt::{self, Bucket, Item},
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, KeySpace, Record, ValueEncoding, View},
    keyspace::schema::Revision,
};

const MAX_LISTED_KEYS: usize = 20;

/// The differences between two members, up to the last revision that both have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The first revision with different records, or `None` if the histories are equal as far as
    /// both have them.
    pub first_revision: Option<i64>,
    /// Set if the keys already differ at the last compaction. They are known to differ from this
    /// revision on, and may have begun to differ earlier.
    pub compacted_start: Option<i64>,
    /// The revision up to which they were compared.
    pub compared_to: i64,
    /// The revision at which `keys` differ: `compared_to`, or that of the last compaction if only
    /// records from before it differ that later ones supersede.
    pub keys_at: i64,
    /// The first keys whose record differs, in order.
    pub keys: Vec<Vec<u8>>,
    /// The total number of keys that differ.
    pub count: u64,
    /// Whether any of these keys differs in more than its value.
    pub other_revisions: bool,
}

impl Difference {
    /// The oldest revision at which both sides are known to differ.
    pub fn oldest_revision(&self) -> Option<i64> {
        self.compacted_start.or(self.first_revision)
    }

    /// Returns the words for the start of the difference, such as "revision 22 or earlier".
    pub fn describe_start(&self) -> Option<String> {
        let bound = if self.compacted_start.is_some() { " or earlier" } else { "" };
        Some(format!("revision {}{bound}", self.oldest_revision()?))
    }

    /// Whether damage to one value explains the difference. Two histories usually differ in more.
    pub fn may_be_damage(&self) -> bool {
        self.count <= 1 && !self.other_revisions
    }
}

/// Compares two members at the newest revision that both have. If a compaction has removed it from
/// one of them, compares the keys that did not change since.
///
/// # Errors
/// If a page or record is damaged.
pub fn compare(
    left: &KeySpace<'_>,
    right: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<Option<Difference>, Error> {
    let common_revision = left.current_revision().min(right.current_revision());
    let compact_revision = left.compact_revision().max(right.compact_revision());
    if have_same_records(left, right, common_revision)? {
        return Ok(None);
    }

    let first_revision = if compact_revision < common_revision {
        first_differing_revision(left, right, compact_revision, common_revision)?
    } else {
        None
    };

    let mut keys_revision = common_revision;
    let is_common_revision_compacted = compact_revision > common_revision;
    let mut differing = if is_common_revision_compacted {
        compare_unchanged_keys(left, right, progress)?
    } else {
        compare_keys_at(left, right, common_revision, progress)?
    };
    // A compaction keeps the newest record of each key, and HashKV covers it. Later records may
    // hide it at `common_revision`.
    let mut compacted_start = differing.oldest_revision.filter(|_| compact_revision > 0);
    if (1..common_revision).contains(&compact_revision) {
        let at_compaction = compare_keys_at(left, right, compact_revision, progress)?;
        compacted_start = at_compaction.oldest_revision;
        if differing.count == 0 {
            (keys_revision, differing) = (compact_revision, at_compaction);
        }
    }

    if first_revision.is_none() && differing.count == 0 {
        return Ok(None);
    }
    Ok(Some(Difference {
        first_revision,
        compacted_start,
        compared_to: common_revision,
        keys_at: keys_revision,
        keys: differing.first_keys,
        count: differing.count,
        other_revisions: differing.metadata_differs,
    }))
}

/// Whether both have the same records up to `last_revision`. This is the fast path: the members of
/// a healthy cluster usually have the same bytes, and checking that needs no index.
fn have_same_records(
    left: &KeySpace<'_>,
    right: &KeySpace<'_>,
    last_revision: i64,
) -> Result<bool, Error> {
    let end_key = Revision { main: last_revision.saturating_add(1), sub: 0 }.encode();
    let is_past_end = |item: &Result<Item<'_>, bolt::Error>| {
        item.as_ref().is_ok_and(|item| item.key >= end_key.as_slice())
    };
    let left_items = items_from(left.bucket(), &[]).take_while(|item| !is_past_end(item));
    let right_items = items_from(right.bucket(), &[]).take_while(|item| !is_past_end(item));

    for pair in pair_sorted(left_items, right_items, |a, b| a.key.cmp(b.key)) {
        let (Some(left_item), Some(right_item)) = pair? else { return Ok(false) };
        if !have_same_value(left, &left_item, right, &right_item) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn have_same_value(
    left: &KeySpace<'_>,
    left_item: &Item<'_>,
    right: &KeySpace<'_>,
    right_item: &Item<'_>,
) -> bool {
    left.value_encoding()
        .are_records_equal(left_item.value, (right.value_encoding(), right_item.value))
}

/// Counts the keys whose records differ between two members, and keeps the first of them.
struct DifferingKeys {
    left_value_encoding: ValueEncoding,
    right_value_encoding: ValueEncoding,
    first_keys: Vec<Vec<u8>>,
    count: u64,
    metadata_differs: bool,
    /// The oldest revision from which on one of the keys is known to differ.
    oldest_revision: Option<i64>,
}

impl DifferingKeys {
    fn new(left: &KeySpace<'_>, right: &KeySpace<'_>) -> Self {
        Self {
            left_value_encoding: left.value_encoding(),
            right_value_encoding: right.value_encoding(),
            first_keys: Vec::new(),
            count: 0,
            metadata_differs: false,
            oldest_revision: None,
        }
    }

    /// Counts `key` if its two records differ. `None` means that this side does not have the key.
    fn add_if_different(
        &mut self,
        key: &[u8],
        left: Option<Record<'_>>,
        right: Option<Record<'_>>,
    ) {
        let left_content =
            left.map(|record| self.left_value_encoding.decode_for_comparison(record.kv));
        let right_content =
            right.map(|record| self.right_value_encoding.decode_for_comparison(record.kv));
        if left_content == right_content {
            return;
        }

        self.count += 1;
        self.metadata_differs |= match (left, right) {
            (Some(left), Some(right)) => !are_equal_except_value(&left.kv, &right.kv),
            (None, _) | (_, None) => true,
        };
        if self.first_keys.len() < MAX_LISTED_KEYS {
            self.first_keys.push(key.to_vec());
        }
    }
}

pub(super) fn are_equal_except_value(left: &KeyValueRef<'_>, right: &KeyValueRef<'_>) -> bool {
    left.key == right.key
        && left.create_revision == right.create_revision
        && left.mod_revision == right.mod_revision
        && left.version == right.version
        && left.lease == right.lease
}

/// Finds the first revision after `after_revision`, and up to `last_revision`, at which a record
/// differs or exists on one side only.
fn first_differing_revision(
    left: &KeySpace<'_>,
    right: &KeySpace<'_>,
    after_revision: i64,
    last_revision: i64,
) -> Result<Option<i64>, Error> {
    let first_key = Revision { main: after_revision.max(0).saturating_add(1), sub: 0 }.encode();
    let left_items = up_to_revision(items_from(left.bucket(), &first_key), last_revision);
    let right_items = up_to_revision(items_from(right.bucket(), &first_key), last_revision);

    for pair in pair_sorted(left_items, right_items, |a, b| a.item.key.cmp(b.item.key)) {
        match pair? {
            (Some(a), Some(b)) if have_same_value(left, &a.item, right, &b.item) => {}
            (a, b) => return Ok(a.or(b).map(|differing| differing.revision)),
        }
    }
    Ok(None)
}

struct ItemAtRevision<'a> {
    revision: i64,
    item: Item<'a>,
}

/// Parses the revision of each item, and ends at the first one after `last_revision`. A key that is
/// no revision is an error.
fn up_to_revision<'a>(
    items: impl Iterator<Item = Result<Item<'a>, bolt::Error>>,
    last_revision: i64,
) -> impl Iterator<Item = Result<ItemAtRevision<'a>, Error>> {
    let parsed = items.map(|item| -> Result<ItemAtRevision<'a>, Error> {
        let item = item?;
        Ok(ItemAtRevision { revision: Record::key_of(&item)?.revision.main, item })
    });
    parsed.take_while(move |next| next.as_ref().map_or(true, |next| next.revision <= last_revision))
}

/// Returns the items of `bucket` from `first_key` on. A missing bucket is empty.
fn items_from<'a>(
    bucket: Option<&Bucket<'a>>,
    first_key: &[u8],
) -> impl Iterator<Item = Result<Item<'a>, bolt::Error>> {
    let items = bucket.map(Bucket::items).into_iter().flatten();
    items.skip_while(move |item| item.as_ref().is_ok_and(|item| item.key < first_key))
}

/// Compares the keys that the newer member has not changed since the newest revision of the older
/// one. These are in every file, whatever was compacted since.
fn compare_unchanged_keys(
    left: &KeySpace<'_>,
    right: &KeySpace<'_>,
    progress: &dyn Progress,
) -> Result<DifferingKeys, Error> {
    let is_left_older = left.current_revision() <= right.current_revision();
    let older = if is_left_older { left } else { right };
    let newer = if is_left_older { right } else { left };
    let common_revision = older.current_revision();
    let older_view = View::latest(older, progress)?;
    let earliest_readable_revision = newer.compact_revision();
    let newer_view = View::at(newer, Some(earliest_readable_revision), progress)?;

    let mut differing = DifferingKeys::new(newer, older);
    for item in newer_view.all_records() {
        let (key, record) = item?;
        if record.kv.mod_revision <= common_revision {
            differing.add_if_different(key, Some(record), older_view.get(key)?);
        }
    }
    Ok(differing)
}

/// Finds the keys whose value, lease or revision numbers differ at `revision`.
fn compare_keys_at(
    left: &KeySpace<'_>,
    right: &KeySpace<'_>,
    revision: i64,
    progress: &dyn Progress,
) -> Result<DifferingKeys, Error> {
    let left_view = View::at(left, Some(revision), progress)?;
    let right_view = View::at(right, Some(revision), progress)?;
    let left_keys = left_view.all_keys().iter().copied().map(Ok::<_, Error>);
    let right_keys = right_view.all_keys().iter().copied().map(Ok);

    let mut differing = DifferingKeys::new(left, right);
    for pair in pair_sorted(left_keys, right_keys, |a, b| a.cmp(b)) {
        let (left_key, right_key) = pair?;
        let Some(key) = left_key.or(right_key) else { continue };
        let (count, records) = (differing.count, (left_view.get(key)?, right_view.get(key)?));
        differing.add_if_different(key, records.0, records.1);
        if differing.count > count {
            // The side that lacks the key may have deleted it at any time.
            let since =
                records.0.zip(records.1).map(|(a, b)| a.kv.mod_revision.max(b.kv.mod_revision));
            let since = since.unwrap_or(revision).min(revision);
            differing.oldest_revision =
                Some(differing.oldest_revision.map_or(since, |it| it.min(since)));
        }
    }
    Ok(differing)
}
