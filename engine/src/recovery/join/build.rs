//! Creates the db of a plan in memory. The intact leaves of the family's base copy stay in place,
//! so only branches and repaired leaves are new.

use std::{collections::BTreeMap, io::Cursor};

use super::{
    copy::{OLDEST_SUPPORTED_RELEASE, ReadableCopy},
    family::BASE_DB_POSITION,
    plan::{DbRebuildPlan, MergedDbsAndWals},
    slot::{HistoryItem, ItemContent},
    tables::NonKeyBucketGroup,
};
use crate::{
    base::{limits::Limits, progress::Progress, source::Source},
    forensics::salvage::SalvagedContents,
    formats::bolt::{
        Db, PageId, TxId, layout,
        patch::Patched,
        salvage,
        write::{BucketOptions, BucketWriter, Options, PageSize, WriteError, Writer},
    },
    formats::pb::{entry::Decoded, raftpb::ConfState},
    input::member,
    input::replay::{self, Line, State},
    keyspace::rewrite::Records,
    keyspace::schema::{RecordKey, Revision, Store, bucket, meta},
};

const META_PAGE_COUNT: u64 = 2;
const FIRST_TXID: TxId = TxId(2);

/// Builds the db at the start of the plan's replay. It is an overlay on the file of the base copy,
/// with new meta pages, and with all other new pages after the last reusable leaf.
pub(super) fn build_db_at_replay_start(
    merged: &MergedDbsAndWals<'_, '_>,
    plan: &DbRebuildPlan<'_>,
) -> Result<Source, member::Error> {
    let base = merged.inputs.copies[BASE_DB_POSITION].copy;
    let base_page_bytes = base.db.pages.page_size();
    let page_size =
        PageSize::new(u32::try_from(base_page_bytes).unwrap_or_default()).unwrap_or_default();
    let page_bytes = u64::from(page_size.bytes());
    let keeps_page_size = page_bytes == base_page_bytes as u64;
    let reusable_leaf_pages =
        if keeps_page_size { base.db.newest_tree_leaves.as_slice() } else { &[] };
    let first_new_page = first_page_after_leaves(&base.db, reusable_leaf_pages);

    let options = Options { page_size, ..Options::default() };
    let mut writer = Writer::starting_at_page(Cursor::default(), options, PageId(first_new_page));
    for (name, records) in buckets_without_key_records(plan) {
        let mut bucket_writer = writer.bucket(&name, BucketOptions::default())?;
        for (key, value) in &records {
            bucket_writer.put(key, value)?;
        }
        if name == bucket::KEY.as_bytes() {
            let key_records = Vec::from_iter(merged.selected_records(plan));
            let leaves = reusable_leaf_pages
                .iter()
                .filter_map(|page| intact_leaf(&base.db, *page, first_new_page));
            write_records_reusing_leaves(&mut bucket_writer, &key_records, leaves)?;
        }
        bucket_writer.close()?;
    }
    let written = writer.finish()?;

    let [first_meta, second_meta] = written.metas(FIRST_TXID)?;
    let new_pages = written.get_ref().get_ref().as_slice();
    let new_pages_offset = first_new_page * page_bytes;
    let writes = [(new_pages_offset, new_pages), (0, &first_meta), (page_bytes, &second_meta)];

    let base_file = if reusable_leaf_pages.is_empty() {
        Source::from_bytes(Vec::new())
    } else {
        base.files.db.try_clone().map_err(member::Error::Apply)?
    };
    let kept_bytes = new_pages_offset.min(base_file.len() as u64);
    base_file.overlaid(kept_bytes, &writes).map_err(member::Error::Apply)
}

/// Returns the first page after all `leaves`, or after the meta pages if there are none.
fn first_page_after_leaves(db: &SalvagedContents<'_>, leaves: &[PageId]) -> u64 {
    let last_leaf = leaves.iter().max().and_then(|page| db.pages.leaf(*page, db.pages.count()));
    last_leaf.map_or(META_PAGE_COUNT, |leaf| leaf.page.0 + db.pages.pages_of(leaf.bytes().len()))
}

/// Returns all buckets of `plan`, with an empty bucket `key` and with its compact revisions.
fn buckets_without_key_records(plan: &DbRebuildPlan<'_>) -> BTreeMap<Vec<u8>, Records> {
    let mut buckets = BTreeMap::from_iter([(bucket::KEY.into(), Records::new())]);
    buckets.extend(plan.non_key_buckets.iter().flat_map(|group| group.buckets.clone()));

    let finished_compaction = plan.records.compact_revision;
    // A watcher must get an error, rather than miss a change. etcd finishes a scheduled
    // compaction when it starts.
    let compaction_that_hides_gaps = if plan.records.has_full_history {
        finished_compaction
    } else {
        plan.wal_replay_start.revision
    };

    let meta_bucket = buckets.entry(bucket::META.into()).or_default();
    set_compact_revision(meta_bucket, meta::FINISHED_COMPACT, finished_compaction);
    set_compact_revision(meta_bucket, meta::SCHEDULED_COMPACT, compaction_that_hides_gaps);
    buckets
}

/// Stores `revision` under `key`, or removes the key if there was no compaction.
fn set_compact_revision(meta_bucket: &mut Records, key: &str, revision: i64) {
    if revision > 0 {
        meta_bucket.insert(key.into(), Revision { main: revision, sub: 0 }.encode().to_vec());
    } else {
        meta_bucket.remove(key.as_bytes());
    }
}

/// The leaf at `page`, if bbolt reads it as we do, and it ends before `page_limit`.
fn intact_leaf<'a>(
    db: &SalvagedContents<'a>,
    page: PageId,
    page_limit: u64,
) -> Option<salvage::Found<'a>> {
    let leaf = db.pages.leaf(page, page_limit)?;
    let header = db.pages.header(page)?;

    let has_correct_page_id = leaf.own_id;
    let header_matches_content = header.flags.0 == layout::FLAG_LEAF
        && usize::from(header.count) == leaf.count()
        && u64::from(header.overflow) + 1 == db.pages.pages_of(leaf.end());
    (has_correct_page_id && leaf.is_whole() && header_matches_content).then_some(leaf)
}

struct ReusableLeaf<'a> {
    first_key: RecordKey,
    leaf: salvage::Found<'a>,
}

impl<'a> ReusableLeaf<'a> {
    fn new(leaf: salvage::Found<'a>) -> Option<Self> {
        let (first_key, _) = leaf.ends()?;
        Some(Self { first_key: RecordKey::parse(first_key).ok()?, leaf })
    }
}

/// Writes `records` in order. Where the next ones are exactly the content of one of the `leaves`,
/// that page is linked instead of being written again.
fn write_records_reusing_leaves<'a>(
    writer: &mut BucketWriter<'_, Cursor<Vec<u8>>>,
    records: &[&HistoryItem<'a>],
    leaves: impl Iterator<Item = salvage::Found<'a>>,
) -> Result<(), WriteError> {
    let mut leaves = leaves.filter_map(ReusableLeaf::new).peekable();
    let mut unwritten = records;

    while let Some(item) = unwritten.first() {
        let key = RecordKey { revision: item.revision, tombstone: item.tombstone };
        while leaves.next_if(|leaf| leaf.first_key < key).is_some() {}

        if let Some(ReusableLeaf { leaf, .. }) = leaves.next_if(|leaf| leaf.first_key == key)
            && starts_with_records_of_leaf(unwritten, &leaf)
            && let Some(first_and_last_key) = leaf.ends()
        {
            writer.reuse_existing_leaf(leaf.page, first_and_last_key)?;
            unwritten = &unwritten[leaf.count()..];
        } else {
            writer.put(&key.encode(), &item.encoded_record())?;
            unwritten = &unwritten[1..];
        }
    }
    Ok(())
}

/// Whether the first `records` are those of `leaf`. They are compared by address, so each must have
/// been read from that very page.
fn starts_with_records_of_leaf(records: &[&HistoryItem<'_>], leaf: &salvage::Found<'_>) -> bool {
    let borrowed_from_leaf =
        leaf.items().zip(records).filter(|(in_leaf, item)| match item.content {
            ItemContent::FromDb(encoded) => std::ptr::eq(encoded, in_leaf.value),
            ItemContent::FromWal(_) | ItemContent::NoRecord => false,
        });
    borrowed_from_leaf.count() == leaf.count()
}

pub(super) struct ReplayResult {
    pub patch: Patched,
    /// Whether a revocation deleted keys, although the bucket `key` should already reflect it.
    pub did_keys_outlive_their_lease: bool,
    pub committed_revision: i64,
    pub first_unknown_outcome: Option<replay::UnknownOutcome>,
}

/// Brings each bucket of `start_db` to the end of `plan`. The groups of buckets can be at different
/// raft indexes, so an entry is only applied if the group that it changes lacks it.
pub(super) fn replay_joined_wal(
    start_db: &Source,
    merged: &MergedDbsAndWals<'_, '_>,
    plan: &DbRebuildPlan<'_>,
    progress: &dyn Progress,
) -> Result<ReplayResult, replay::Error> {
    let db = Db::from_bytes(start_db.bytes(), Limits::default())?;
    let mut state = State::load(&Store::new(db), release_of_newest_copy(merged), progress)?;
    init_raft_config_from_members(&mut state);

    let start = plan.wal_replay_start;
    let oldest_applied_index = plan
        .non_key_buckets
        .iter()
        .map(|buckets| buckets.applied_index)
        .fold(start.index, u64::min);
    let commit_index =
        merged.inputs.copies_sharing_raft_log().map(ReadableCopy::commit_index).fold(0, u64::max);
    let db_terms =
        merged.bbolt_commits.up_to_index(plan.last_index).filter_map(|commit| commit.term);

    let mut last_term = db_terms.fold(0, u64::max);
    let mut did_keys_outlive_their_lease = false;
    let mut committed_revision = state.keys().revision();
    for entry in merged.wal.entries_between(oldest_applied_index, plan.last_index) {
        progress.go_on()?;
        let decoded = Decoded::from_entry(entry);
        let is_unapplied = entry.index > applied_index_for(plan, &decoded);
        if is_unapplied {
            state.apply(entry.index, entry.term, &decoded)?;
        }

        let revision = state.keys().revision();
        let is_already_in_key_bucket = entry.index <= start.index;
        let has_lease_revoke_deleted_keys = is_already_in_key_bucket && revision != start.revision;
        did_keys_outlive_their_lease |= has_lease_revoke_deleted_keys;
        if entry.index <= commit_index {
            committed_revision = revision;
        }
        last_term = last_term.max(entry.term);
    }

    // An empty entry only advances the consistent index.
    state.apply(plan.last_index, last_term, &Decoded::Empty)?;

    let first_unknown_outcome = state.first_patch_dependent();
    let patch = replay::patch(&db, state)?;
    Ok(ReplayResult {
        patch,
        did_keys_outlive_their_lease,
        committed_revision,
        first_unknown_outcome,
    })
}

fn release_of_newest_copy(merged: &MergedDbsAndWals<'_, '_>) -> Line {
    let copies = merged.inputs.copies_sharing_raft_log();
    let newest = copies.max_by_key(|copy| (copy.last_raft_index(), copy.etcd_release));
    newest.map_or(OLDEST_SUPPORTED_RELEASE, |copy| copy.etcd_release)
}

/// Derives raft's voters and learners from the members in the db.
fn init_raft_config_from_members(state: &mut State<'_>) {
    let mut conf_state = ConfState::default();
    for member in state.membership().members() {
        if member.is_learner {
            conf_state.learners.push(member.id.0);
        } else {
            conf_state.voters.push(member.id.0);
        }
    }

    state.membership_mut().begin_without_owner(&conf_state);
}

/// Returns the raft index that the buckets changed by `entry` have at the start of `plan`.
fn applied_index_for(plan: &DbRebuildPlan<'_>, entry: &Decoded) -> u64 {
    let group = NonKeyBucketGroup::changed_by(entry);
    let affected = plan.non_key_buckets.iter().find(|buckets| Some(buckets.group) == group);
    affected.map_or(plan.wal_replay_start.index, |buckets| buckets.applied_index)
}
