//! Checks the compaction marks in bucket `meta`: whether they are plausible, and whether they agree
//! with the records.

use crate::{
    base::finding::{Code, Finding, Place},
    base::progress::{Interrupted, Progress},
    formats::bolt::{Db, PageId, page::Node},
    keyspace::mvcc::{self, KeyIndex, KeySpace, rules::Judgement},
    keyspace::schema::{
        MetaRecords, RecordKey, Store, bucket,
        meta::{CONSISTENT_INDEX, FINISHED_COMPACT, SCHEDULED_COMPACT},
    },
};

/// The first write of a store has revision 2. A server also accepts compactions at 0 and 1, where
/// there is no record.
const FIRST_WRITE: i64 = 2;

fn place(key: &str) -> Place {
    Place::Record { bucket: bucket::META, key: key.as_bytes().to_vec() }
}

/// Reports compaction marks and a consistent index that etcd never writes, and notes an unfinished
/// compaction.
pub(super) fn check_plausible(meta: &MetaRecords) -> Vec<Finding> {
    let mut findings = Vec::new();
    if meta.finished_compact > meta.scheduled_compact {
        let message = format!(
            "compaction finished at {} but was scheduled at {}",
            meta.finished_compact.map_or(-1, |mark| mark.main),
            meta.scheduled_compact.map_or(-1, |mark| mark.main)
        );
        findings.push(Finding::damage(Code::CompactionMarks, place(FINISHED_COMPACT), message));
    } else if meta.compaction_pending() {
        let message = format!(
            "a compaction at {} was started but not finished; etcd resumes the compaction at startup",
            meta.compact_revision()
        );
        findings.push(Finding::note(Code::CompactionPending, place(SCHEDULED_COMPACT), message));
    }

    for (key, mark) in
        [(SCHEDULED_COMPACT, meta.scheduled_compact), (FINISHED_COMPACT, meta.finished_compact)]
    {
        // Servers accept a first compaction at revision 0.
        if mark.is_some_and(|mark| mark.sub != 0 || mark.main < 0) {
            findings.push(Finding::damage(
                Code::CompactionMarks,
                place(key),
                format!("{key} is {}", mark.map(|mark| mark.to_string()).unwrap_or_default()),
            ));
        }
    }

    if meta.consistent_index == Some(0) {
        findings.push(Finding::warning(
            Code::ConsistentIndex,
            place(CONSISTENT_INDEX),
            "the consistent index is 0, which etcd never writes",
        ));
    }
    findings
}

/// Checks that there is a record at the mark of an unfinished compaction.
///
/// etcd 3.4.34, 3.5.16, 3.6 and later keep this record, because it is the newest of its key at the
/// mark. Older servers delete it if it is a deletion, in the last batch of the compaction. If that
/// batch is full, they commit it before they write the mark of the finished compaction
/// (etcd#17780). In that case, there are no superseded records at or below the mark.
///
/// # Errors
/// If a page or a record is damaged.
pub(super) fn check_record_at_mark(
    store: &Store<'_>,
    space: &KeySpace<'_>,
    judgement: &Judgement,
    progress: &dyn Progress,
) -> Result<Option<Finding>, mvcc::Error> {
    let (meta, _) = MetaRecords::read(store)?;
    let mark = space.compact_revision();
    if !meta.compaction_pending() || judgement.record_at_mark || mark < FIRST_WRITE {
        return Ok(None);
    }

    let missing = format!(
        "the compaction at revision {mark} is not finished, and no record has revision {mark}"
    );
    let beyond = match newest_on_any_page(store.db(), progress)? {
        Some(newest) if newest > space.last_record() => format!(
            ". Pages outside the tree contain records up to revision {newest}, but the tree ends at revision {}",
            space.last_record()
        ),
        _ => String::new(),
    };
    let copied = "the db may have been copied while a server was writing to it";

    // Only 3.6 and later write a storage version.
    let why = if meta.storage_version.is_some() {
        "etcd 3.6 and later keep the record at the compaction revision until a later compaction"
    } else {
        let live_at_mark = KeyIndex::build(space.bucket(), mark, progress)?.live_keys();
        if judgement.records_below == live_at_mark {
            let message = format!(
                "{missing}. This can happen when etcd before 3.4.34 and 3.5.16 stops between the last batch and the end of a compaction (etcd#17780), or when the db is copied while a server is writing to it{beyond}. Compare the number of keys with another member or backup"
            );
            return Ok(Some(Finding::warning(Code::MarkRecord, place(SCHEDULED_COMPACT), message)));
        }
        "etcd deletes the record at the compaction revision last, but older superseded records are still present"
    };
    let message = format!("{missing}: {why}, so records are lost{beyond}; {copied}");
    Ok(Some(Finding::damage(Code::MarkRecord, place(SCHEDULED_COMPACT), message)))
}

/// Returns the highest revision at the end of any leaf in the file, even if no tree reaches that
/// leaf.
fn newest_on_any_page(db: &Db<'_>, progress: &dyn Progress) -> Result<Option<i64>, Interrupted> {
    let mut newest = None;
    // Pages 0 and 1 are the meta pages.
    let mut id = 2;
    while id < db.pages_in_file() {
        progress.go_on()?;
        let page = db.page(PageId(id)).ok();
        id += page.as_ref().map_or(1, |page| page.physical());
        let Some(Ok(Node::Leaf(leaf))) = page.as_ref().map(|page| page.node()) else { continue };

        let last = leaf.count().checked_sub(1).and_then(|last| leaf.item(last).ok());
        let key = last.filter(|item| !item.is_bucket()).map(|item| RecordKey::parse(item.key));
        if let Some(Ok(key)) = key {
            newest = newest.max(Some(key.revision.main));
        }
    }
    Ok(newest)
}
