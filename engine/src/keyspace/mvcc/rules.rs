//! Verifies the history of all keys.
//!
//! Above the compaction mark, nothing may be missing: transactions are numbered without gaps, so
//! are the changes within each transaction, and the records of each key must form valid
//! generations. At and below the mark, a compaction has removed records, so only their order is
//! checked. A *generation* is the life of a key from its creation to its deletion. Source: etcd
//! `kvstore_txn.go`, `key_index.go`.

use std::{collections::HashSet, fs::File};

use super::{
    Error, KeyIndex, KeySpace, ObsoleteRecords, Record, Scan,
    index::{MAX_SLOTS_IN_MEMORY, Observer, RecordRef, Stopped, observe_spilled},
    is_readable_by_clients,
    record::place,
    record_summary::RecordSummary,
};
use crate::{
    base::finding::{self, Code, Finding, Place, Severity},
    base::progress::Progress,
    formats::bolt::{Bucket, Item, PageId},
    keyspace::schema::{RecordError, RecordKey, Revision},
};

/// The result of verifying a key space.
#[derive(Clone, Debug, Default)]
pub struct Judgement {
    /// The findings, unsorted.
    pub findings: Vec<Finding>,
    /// The number of records.
    pub records: u64,
    /// The number of records at or below the compaction mark.
    pub records_below: u64,
    /// Whether there is a record at the revision of the compaction mark.
    pub record_at_mark: bool,
    /// The number of live keys.
    pub live_keys: u64,
}

/// Up to this size in bytes, a database is verified without a scratch file, because the index of
/// all its records uses less memory than the rest of the work.
pub(crate) const MAX_IN_MEMORY_BYTES: u64 = 96 << 20;

/// The findings are not trimmed before there are this many, however low their limit is.
const MIN_FINDINGS_TO_TRIM: usize = 64;

/// Verifies every record of `space`. `leases` contains the ids of all existing leases. `scan` must
/// be [`Scan::InOrder`] unless the page tree is known to be sound. With a `scratch` file, memory
/// use does not grow with the number of keys; the file is overwritten and takes 28 bytes per
/// record. If it cannot be written, the verification works without it.
///
/// # Errors
/// If a page is damaged or the work was interrupted. Damaged records are findings.
pub fn judge(
    space: &KeySpace<'_>,
    leases: &HashSet<i64>,
    max_findings: usize,
    scan: Scan,
    scratch: Option<&File>,
    progress: &dyn Progress,
) -> Result<Judgement, Error> {
    judge_with(
        space,
        leases,
        max_findings,
        scan,
        ScanStorage { scratch, obsolete_record_collector: None },
        progress,
    )
}

/// Where the scan of a verification may store what it learns.
#[derive(Clone, Copy, Default)]
pub(crate) struct ScanStorage<'s> {
    /// The scratch file that [`judge`] describes.
    pub scratch: Option<&'s File>,
    /// Receives the records that a revision bump drops, which saves the restore a second scan.
    pub obsolete_record_collector: Option<&'s ObsoleteRecords>,
}

/// Like [`judge`], but it can also collect the obsolete records in `storage`.
pub(crate) fn judge_with(
    space: &KeySpace<'_>,
    leases: &HashSet<i64>,
    max_findings: usize,
    scan: Scan,
    storage: ScanStorage<'_>,
    progress: &dyn Progress,
) -> Result<Judgement, Error> {
    let ScanStorage { scratch, obsolete_record_collector: obsolete } = storage;
    let new_rules = || Rules { obsolete, ..Rules::new(space.compact_revision(), max_findings) };
    let report_lease = |rules: &mut Rules, record: &Record<'_>| {
        check_lease(record, leases).into_iter().for_each(|finding| rules.report(finding));
    };

    if let (Some(scratch), Some(bucket)) = (scratch, space.bucket())
        && bucket.db().bytes_in_file() > MAX_IN_MEMORY_BYTES
    {
        match observe_spilled(
            bucket,
            scan,
            (scratch, MAX_SLOTS_IN_MEMORY),
            progress,
            new_rules,
            RecordRef::is_leased,
            |rules, _, record| report_lease(rules, record),
        ) {
            Ok((live_keys, rules)) => return Ok(rules.finish(live_keys)),
            Err(Stopped::KeySpace(error)) => return Err(error),
            Err(Stopped::Scratch) => {}
        }
    }

    // Without a usable scratch file, the whole index is kept in memory.
    let (index, mut rules) =
        KeyIndex::build_observed(space.bucket(), i64::MAX, scan, progress, new_rules)?;
    index.for_each_leased(|record| report_lease(&mut rules, record))?;
    Ok(rules.finish(index.live_keys()))
}

/// Whether records are missing between two adjacent ones, which a compaction to the revision
/// `compact` cannot have removed.
pub(super) fn has_gap(previous: Revision, next: Revision, compact: i64) -> bool {
    // After a compacted record, the next one must begin the revision after the mark.
    let from =
        if previous.main <= compact { Revision { main: compact, sub: i64::MAX } } else { previous };
    let follows = (next.main == from.main && Some(next.sub) == from.sub.checked_add(1))
        || (Some(next.main) == from.main.checked_add(1) && next.sub == 0);
    next.main > compact && !follows
}

/// Checks the first record of a key in the file. Above the compaction mark, it must create the key.
fn check_first_record(record: &Record<'_>, compact: i64) -> Option<Finding> {
    let Revision { main, sub } = record.key.revision;
    let place = Place::Revision { main, sub };
    let key = record.kv.key.escape_ascii();
    if main <= compact {
        return None;
    }

    if record.key.tombstone {
        let message = format!(
            "key {key} is deleted at {main}/{sub} but has no earlier record: records are missing"
        );
        return Some(Finding::damage(Code::Generation, place, message));
    }
    if record.kv.version != 1 || record.kv.create_revision != main {
        let message = format!(
            "key {key} first appears at {main}/{sub} with version {} and create revision {}, but its creation is not recorded: records are missing",
            record.kv.version, record.kv.create_revision
        );
        return Some(Finding::damage(Code::Generation, place, message));
    }
    None
}

/// Returns a warning if a live `record` is attached to a lease that is not among `leases`.
fn check_lease(record: &Record<'_>, leases: &HashSet<i64>) -> Option<Finding> {
    if record.kv.lease == 0 || leases.contains(&record.kv.lease) {
        return None;
    }
    let Revision { main, sub } = record.key.revision;
    let message = format!(
        "live key {} is attached to lease {:x}, which does not exist",
        record.kv.key.escape_ascii(),
        record.kv.lease
    );
    // A server logs an error and keeps the key forever; see `LeaseOrphans::Keep`.
    Some(Finding::warning(Code::LeaseMissing, Place::Revision { main, sub }, message))
}

/// The observer that checks the records of one part or shard, and collects the findings.
struct Rules<'o> {
    obsolete: Option<&'o ObsoleteRecords>,
    /// The compaction mark, or −1.
    compact: i64,
    max_findings: usize,
    /// The first record that this instance has seen.
    first_seen: Option<Revision>,
    /// The first record above the compaction mark.
    first: Option<Revision>,
    last: Option<Revision>,
    records: u64,
    records_below: u64,
    record_at_mark: bool,
    /// The number of undecodable elements. The record after one cannot be compared with the record
    /// before it.
    undecodable: u64,
    /// The last leaf with an undecodable element, and the place of its first one.
    broken_leaf: Option<(PageId, Place)>,
    /// The first element without a readable revision since the last record. It explains a gap
    /// there.
    unplaced: Option<Place>,
    /// The value of `unplaced` at the first record.
    unplaced_before_first: Option<Place>,
    findings: Vec<Finding>,
    /// The number of findings that exceeded `max_findings`.
    dropped: u64,
    /// The worst severity among them.
    worst_dropped: Option<Severity>,
}

impl Rules<'_> {
    fn new(compact: i64, max_findings: usize) -> Self {
        Self {
            obsolete: None,
            compact,
            max_findings,
            first_seen: None,
            first: None,
            last: None,
            records: 0,
            records_below: 0,
            record_at_mark: false,
            undecodable: 0,
            broken_leaf: None,
            unplaced: None,
            unplaced_before_first: None,
            findings: Vec::new(),
            dropped: 0,
            worst_dropped: None,
        }
    }

    /// Returns the result for a key space with `live_keys` live keys.
    fn finish(mut self, live_keys: u64) -> Judgement {
        self.check_history_start();
        self.trim_findings();
        if let Some(worst) = self.worst_dropped {
            let message = format!("{} more findings in the key space are not listed", self.dropped);
            self.findings.push(Finding::new(worst, Code::MoreFindings, Place::File, message));
        }
        Judgement {
            findings: self.findings,
            records: self.records,
            records_below: self.records_below,
            record_at_mark: self.record_at_mark,
            live_keys,
        }
    }

    /// Adds a finding. The list is trimmed when it has twice the allowed length, so that it is
    /// rarely sorted.
    fn report(&mut self, finding: Finding) {
        self.findings.push(finding);
        if self.findings.len() >= self.max_findings.saturating_mul(2).max(MIN_FINDINGS_TO_TRIM) {
            self.trim_findings();
        }
    }

    /// Keeps only the first findings in sort order. The overall first findings are among the first
    /// of every instance, so the result does not depend on how the work was split or in which order
    /// findings were reported.
    fn trim_findings(&mut self) {
        if self.findings.len() <= self.max_findings {
            return;
        }

        finding::sort(&mut self.findings);
        let dropped = self.findings.get(self.max_findings..).unwrap_or_default();
        self.dropped += dropped.len() as u64;
        let worst = dropped.iter().map(|finding| finding.severity).min();
        self.worst_dropped = self.worst_dropped.into_iter().chain(worst).min();
        self.findings.truncate(self.max_findings);
    }

    fn damage(&mut self, code: Code, revision: Revision, message: String) {
        self.report(Finding::damage(
            code,
            Place::Revision { main: revision.main, sub: revision.sub },
            message,
        ));
    }

    /// Checks that no revision is missing before the first record above the compaction mark.
    fn check_history_start(&mut self) {
        let Some(first) = self.first else { return };
        // The first write of a store has revision 2, unless the store was compacted later.
        let expected = self.compact.saturating_add(1).max(2);
        if self.undecodable == 0 && first.main > expected {
            let message = format!(
                "the first record{} is {first}, expected {expected}/0: records are missing",
                self.mark_suffix()
            );
            self.damage(Code::RevisionGap, first, message);
        }
    }

    /// Returns the words that limit a message to the history after the last compaction, if there
    /// was one.
    fn mark_suffix(&self) -> String {
        if self.compact < 0 {
            String::new()
        } else {
            format!(" after the compacted revision {}", self.compact)
        }
    }

    /// Reports a gap between two adjacent records. The tree already guarantees their order.
    /// `unplaced` is an unreadable element between them, which would be the cause.
    fn check_gap(&mut self, previous: Revision, next: Revision, unplaced: Option<Place>) {
        if has_gap(previous, next, self.compact) {
            let message = format!(
                "revision {next} follows {previous}{}: records between them are missing",
                self.mark_suffix()
            );
            let place = Place::Revision { main: next.main, sub: next.sub };
            let finding = Finding::damage(Code::RevisionGap, place, message);
            self.report(Finding { follows: unplaced, ..finding });
        }
    }

    /// Notes the revision of the next record, even if that cannot be decoded, and checks for a gap
    /// before it.
    fn advance_to(&mut self, revision: Revision) {
        let unplaced = self.unplaced.take();
        match self.last {
            Some(last) => self.check_gap(last, revision, unplaced),
            None => {
                self.first_seen = Some(revision);
                self.unplaced_before_first = unplaced;
            }
        }

        if revision.main > self.compact && self.first.is_none() {
            self.first = Some(revision);
        }
        self.record_at_mark |= revision.main == self.compact;
        self.last = Some(revision);
    }

    /// Checks that the fields of one record agree with each other and with its revision.
    fn check_fields(&mut self, record: &Record<'_>) {
        let revision = record.key.revision;
        let kv = &record.kv;
        if revision.main < 1 {
            self.damage(
                Code::Revision,
                revision,
                format!(
                    "revision {revision} is invalid, because a store's first write is revision 2"
                ),
            );
        }

        if record.key.tombstone {
            let has_only_key = kv.create_revision == 0
                && kv.mod_revision == 0
                && kv.version == 0
                && kv.lease == 0
                && kv.value.is_empty();
            if !has_only_key {
                self.damage(
                    Code::Tombstone,
                    revision,
                    format!("the deletion record at {revision} contains unexpected data in addition to the key"),
                );
            }
            return;
        }

        if *kv == Default::default() {
            // `restore --bump-revision` writes a record with an empty value.
            let message = format!(
                "the record at revision {revision} is empty, because the revision was bumped by a restore"
            );
            self.report(Finding::note(
                Code::BumpedRevision,
                Place::Revision { main: revision.main, sub: revision.sub },
                message,
            ));
            return;
        }

        if kv.key.is_empty() {
            self.damage(Code::Record, revision, format!("record at {revision} has no key"));
        }
        if kv.mod_revision != revision.main {
            let message = format!(
                "the record at {revision} has a mismatched mod revision ({})",
                kv.mod_revision
            );
            self.damage(Code::ModRevision, revision, message);
        }
        if kv.create_revision < 1 || kv.create_revision > revision.main || kv.version < 1 {
            let message = format!(
                "the record at {revision} has an invalid combination of version {} and create revision {}",
                kv.version, kv.create_revision
            );
            self.damage(Code::Record, revision, message);
        } else if kv.version == 1 && kv.create_revision != kv.mod_revision {
            let message = format!(
                "record at {revision} has version 1 but was created at {}",
                kv.create_revision
            );
            self.damage(Code::Record, revision, message);
        }
    }
}

impl<'a> Observer<'a> for Rules<'_> {
    type Kept = RecordSummary;
    type Link = ();
    const OBSERVES_SUCCESSORS: bool = true;

    #[inline]
    fn keep(&mut self, item: &Item<'a>, record: &Record<'a>) -> RecordSummary {
        if (record.key.tombstone || !is_readable_by_clients(record.kv.key))
            && let Some(obsolete) = self.obsolete
        {
            obsolete.insert(RecordRef::new(item, record));
        }
        RecordSummary::of(record, self.compact)
    }

    fn on_superseded(
        &self,
        bucket: &Bucket<'a>,
        older: RecordRef,
        newer: RecordRef,
    ) -> Result<(), Error> {
        self.obsolete.map_or(Ok(()), |obsolete| obsolete.insert_superseded(bucket, older, newer))
    }

    fn is_valid_successor(previous: Option<RecordSummary>, next: RecordSummary) -> bool {
        next.follows(previous)
    }

    fn on_record(&mut self, record: &Record<'a>) {
        self.records += 1;
        let revision = record.key.revision;
        self.records_below += u64::from(revision.main <= self.compact);
        self.advance_to(revision);
        self.check_fields(record);
    }

    fn on_first_record(&mut self, record: &Record<'a>) {
        if let Some(finding) = check_first_record(record, self.compact) {
            self.report(finding);
        }
    }

    /// Checks that `next` continues the generation of `previous`, or begins a new one after a
    /// deletion.
    fn on_successor(&mut self, previous: &Record<'a>, next: &Record<'a>) {
        let at = next.key.revision;
        let key = next.kv.key.escape_ascii();
        if next.kv.key.is_empty() {
            return;
        }

        // At or below the mark, the start of a generation or the end of the previous one may have
        // been removed.
        let regenerated =
            at.main <= self.compact && next.kv.create_revision > previous.key.revision.main;
        let problem = match (previous.key.tombstone, next.key.tombstone) {
            (true, true) if at.main > self.compact => {
                Some(format!("key {key} is deleted at {at} but was already deleted at {}", previous.key.revision))
            }
            (_, true) => None,
            (true, false) => (!regenerated && (next.kv.version != 1 || next.kv.create_revision != at.main)).then(|| {
                format!(
                    "key {key} at {at} has version {} and create revision {}, but a newly created key was expected after the deletion at {}",
                    next.kv.version, next.kv.create_revision, previous.key.revision
                )
            }),
            (false, false) => {
                let same_creation = next.kv.create_revision == previous.kv.create_revision;
                let version_follows = if at.main > self.compact {
                    previous.kv.version.checked_add(1) == Some(next.kv.version)
                } else {
                    next.kv.version > previous.kv.version
                };
                (!(regenerated || same_creation && version_follows)).then(|| {
                    format!(
                        "key {key} at {at} has version {} and create revision {}, but its previous record has version {} and create revision {} (at {})",
                        next.kv.version,
                        next.kv.create_revision,
                        previous.kv.version,
                        previous.kv.create_revision,
                        previous.key.revision
                    )
                })
            }
        };

        if let Some(message) = problem {
            self.damage(Code::Generation, at, message);
        }
    }

    /// Reports the element and continues. Further undecodable elements of the same leaf count as
    /// consequences of its first one.
    fn on_undecodable(&mut self, item: &Item<'a>, error: RecordError) -> Result<(), Error> {
        self.undecodable += 1;
        let same_leaf = self.broken_leaf.take().filter(|(page, _)| *page == item.page);
        let follows = same_leaf.map(|(_, first)| first);
        let first = follows.clone().unwrap_or_else(|| place(item));
        self.broken_leaf = Some((item.page, first.clone()));

        match RecordKey::parse(item.key) {
            Ok(key) => self.advance_to(key.revision),
            Err(_) => {
                self.unplaced.get_or_insert(first);
            }
        }

        let finding = Finding::damage(Code::Undecodable, place(item), error.to_string());
        self.report(Finding { follows, ..finding });
        Ok(())
    }

    fn join(&mut self, next: Self) {
        // Neither instance has checked the boundary between the two.
        let unplaced = self.unplaced.take();
        if let Some(first) = next.first_seen {
            let before = unplaced.or(next.unplaced_before_first);
            match self.last {
                Some(last) => self.check_gap(last, first, before),
                None => self.unplaced_before_first = before,
            }
            self.unplaced = next.unplaced;
        } else {
            self.unplaced = unplaced.or(next.unplaced);
        }

        self.first_seen = self.first_seen.or(next.first_seen);
        self.first = self.first.or(next.first);
        self.last = next.last.or(self.last);
        self.records += next.records;
        self.records_below += next.records_below;
        self.record_at_mark |= next.record_at_mark;
        self.undecodable += next.undecodable;
        self.dropped += next.dropped;
        self.worst_dropped = self.worst_dropped.into_iter().chain(next.worst_dropped).min();
        next.findings.into_iter().for_each(|finding| self.report(finding));
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::HashMap, io::Cursor};

    use prost::Message as _;

    use super::*;
    use crate::{
        base::progress::Silent,
        formats::bolt::{
            Db, TxId,
            write::{BucketOptions, Options as WriteOptions, Writer},
        },
        formats::pb::{mvccpb::KeyValue, wire::KeyValueRef},
        keyspace::schema::{Store, bucket},
    };

    fn records() -> impl Iterator<Item = Record<'static>> {
        let numbers = [i64::MIN, -1, 0, 1, 2, 3, (1 << 31) - 2, 1 << 32, i64::MAX];
        let fields = (1..4).flat_map(move |main| {
            numbers
                .into_iter()
                .flat_map(move |create| numbers.map(|version| (main, create, version)))
        });
        fields.flat_map(|(main, create_revision, version)| {
            [false, true].map(|tombstone| Record {
                key: RecordKey { revision: Revision { main, sub: 0 }, tombstone },
                kv: KeyValueRef {
                    key: b"k",
                    create_revision,
                    mod_revision: main,
                    version,
                    ..KeyValueRef::default()
                },
            })
        })
    }

    /// A bucket with records that no server would write together.
    fn odd_history(seed: u64) -> Vec<u8> {
        let mut state = seed;
        let mut random = |below: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        };
        let mut writer = Writer::new(Cursor::new(Vec::new()), WriteOptions::default()).unwrap();
        let mut bucket = writer.bucket(bucket::KEY.as_bytes(), BucketOptions::default()).unwrap();
        let mut known: HashMap<u64, (i64, i64)> = HashMap::new();
        for main in 2..20_000_i64 {
            let id = random(700);
            let key = format!("k{id}").into_bytes();
            let odd = random(400) == 0;
            let tombstone = known.contains_key(&id) && random(6) == 0;
            let mut kv = KeyValue { key, ..KeyValue::default() };
            if tombstone {
                known.remove(&id);
            } else {
                let (create, version) = known.get(&id).map_or((main, 1), |(c, v)| (*c, v + 1));
                known.insert(id, (create, version));
                kv.create_revision = create;
                kv.mod_revision = main;
                kv.version = version + i64::from(odd);
                kv.lease = if random(9) == 0 { random(40) as i64 } else { 0 };
                kv.value = vec![7; 100];
            }
            let record = RecordKey { revision: Revision { main, sub: 0 }, tombstone };
            bucket.put(&record.encode(), &kv.encode_to_vec()).unwrap();
        }
        bucket.close().unwrap();
        writer.finish().unwrap().seal(TxId(2)).unwrap().0.into_inner()
    }

    /// Compares the verification through a file with the one that keeps the index in memory.
    #[test]
    #[ignore = "slow: runs in the gate"]
    fn a_scratch_file_changes_nothing_that_is_found() {
        let leases: HashSet<i64> = (1..20).collect();
        for seed in 1..4 {
            let bytes = odd_history(seed);
            let db = Db::from_bytes(&bytes, Default::default()).unwrap();
            let bucket = Store::new(db).bucket(bucket::KEY).unwrap().unwrap();
            let leased = |rules: &mut Rules, record: &Record<'_>| {
                check_lease(record, &leases).into_iter().for_each(|finding| rules.report(finding));
            };
            let sorted = |rules: Rules, live: u64| {
                let mut judged = rules.finish(live);
                finding::sort(&mut judged.findings);
                (judged.findings, judged.records, judged.live_keys)
            };
            for most in [100_000, 50] {
                let new = || Rules::new(-1, most);
                let scan = Scan::Parallel;
                let (index, mut rules) =
                    KeyIndex::build_observed(Some(&bucket), i64::MAX, scan, &Silent, new).unwrap();
                index.for_each_leased(|record| leased(&mut rules, record)).unwrap();
                let expected = sorted(rules, index.live_keys());
                assert!(expected.0.len() >= 50, "{} findings", expected.0.len());
                for (threads, at_once) in [(1, 1 << 19), (2, 100), (8, 1 << 12)] {
                    let pool = rayon::ThreadPoolBuilder::new().num_threads(threads);
                    let spilled = pool.build().unwrap().install(|| {
                        let scratch = (&tempfile::tempfile().unwrap(), at_once);
                        observe_spilled(
                            &bucket,
                            scan,
                            scratch,
                            &Silent,
                            new,
                            RecordRef::is_leased,
                            |rules, _, record| leased(rules, record),
                        )
                    });
                    let Ok((live, rules)) = spilled else { panic!("stopped") };
                    assert!(sorted(rules, live) == expected, "{threads} threads, {at_once}");
                }
            }
        }
    }

    #[test]
    fn a_scratch_file_that_cannot_be_written_is_told_from_damage() {
        let bytes = odd_history(9);
        let db = Db::from_bytes(&bytes, Default::default()).unwrap();
        let bucket = Store::new(db).bucket(bucket::KEY).unwrap().unwrap();
        let scratch = File::open("/dev/null").unwrap();
        let scratch = (&scratch, MAX_SLOTS_IN_MEMORY);
        let new = || Rules::new(-1, 10);
        let spilled = observe_spilled(
            &bucket,
            Scan::Parallel,
            scratch,
            &Silent,
            new,
            |_| false,
            |_, _, _| {},
        );
        assert!(matches!(spilled, Err(Stopped::Scratch)));
    }

    /// Compares the decisions from record summaries with the full rules.
    #[test]
    fn pairs_that_a_summary_accepts_have_no_findings_by_the_full_rules() {
        let mut compared = [0, 0];
        for compact in [-1, 1, 2] {
            for next in records() {
                if RecordSummary::of(&next, compact).follows(None) {
                    assert_eq!(
                        check_first_record(&next, compact),
                        None,
                        "{next:?} at mark {compact}"
                    );
                    compared[0] += 1;
                }
                for previous in records().filter(|p| p.key.revision < next.key.revision) {
                    let known = RecordSummary::of(&previous, compact);
                    if !RecordSummary::of(&next, compact).follows(Some(known)) {
                        continue;
                    }
                    let mut rules = Rules::new(compact, 10);
                    rules.on_successor(&previous, &next);
                    let found = &rules.findings;
                    assert!(
                        found.is_empty(),
                        "{previous:?}, {next:?} at mark {compact}: {found:?}"
                    );
                    compared[1] += 1;
                }
            }
        }
        assert!(compared[0] > 50 && compared[1] > 1000, "too few pairs: {compared:?}");
    }
}
