//! Attacks the proofs of a salvage. Each test builds a file in which a proof holds, and files that look alike but in
//! which a key is not as it was.

use std::ops::RangeInclusive;

use etcdsnap_engine::{
    bolt::{Db, check::check},
    limits::Limits,
    progress::Silent,
    salvage::{Carver, Fates, Options, State, Tier},
    schema::{RecordKey, Revision},
    testkit::salvage::is_continued_by,
};

use crate::{
    broken::live,
    salvage::{doubts, saved},
};

const PAGE: usize = 4096;

/// A stored key and its value.
type Record = (Vec<u8>, Vec<u8>);

fn revision(main: u8, sub: i64, tombstone: bool) -> Vec<u8> {
    RecordKey { revision: Revision { main: main.into(), sub }, tombstone }.encode()
}

/// Three of these fill a leaf. Keys are numbers.
fn put(main: u8, sub: i64, key: u8) -> Record {
    let head = [0x0a, 1, key, 0x10, main, 0x18, main, 0x20, 1, 0x2a, 0x80, 9];
    (revision(main, sub, false), [&head[..], &[b'v'; 9 * 128]].concat())
}

fn delete(main: u8, sub: i64, key: u8) -> Record {
    (revision(main, sub, true), vec![0x0a, 1, key])
}

/// Each revision creates the key with its own number.
fn puts(mains: RangeInclusive<u8>) -> Vec<Record> {
    mains.map(|main| put(main, 0, main)).collect()
}

fn header(id: usize, flags: u8, count: usize) -> Vec<u8> {
    [(id as u64).to_le_bytes(), [flags, 0, count as u8, 0, 0, 0, 0, 0]].concat()
}

fn words(fields: [usize; 4]) -> Vec<u8> {
    fields.map(|field| (field as u32).to_le_bytes()).concat()
}

fn leaf(id: usize, flags: usize, records: &[Record]) -> Vec<u8> {
    let (mut page, mut data) = (header(id, 2, records.len()), Vec::new());
    for (at, (key, value)) in records.iter().enumerate() {
        page.extend(words([flags, (records.len() - at) * 16 + data.len(), key.len(), value.len()]));
        data.extend([key.as_slice(), value].concat());
    }
    [page, data].concat()
}

/// A db that grows by one page at a time.
#[derive(Clone)]
struct File {
    bytes: Vec<u8>,
    txid: u64,
    /// The finished and the scheduled compaction.
    marks: [u8; 2],
}

impl File {
    /// Creates a db whose `leaves` are the pages from 2 on. The `free` leaves, the branch and the root follow.
    fn of(leaves: &[Vec<Record>], free: &[Vec<Record>], marks: [u8; 2]) -> (Self, usize) {
        let mut file = Self { bytes: vec![0; 2 * PAGE], txid: 2, marks };
        let pages: Vec<_> = leaves.iter().chain(free).map(|records| file.leaf(records)).collect();
        let branch = file.branch(&pages[..leaves.len()]);
        file.commit(branch);
        file.commit(branch);
        (file, branch)
    }

    fn add(&mut self, page: impl FnOnce(usize) -> Vec<u8>) -> usize {
        let id = self.bytes.len() / PAGE;
        self.bytes.resize((id + 1) * PAGE, 0);
        *self = self.with(id, &page(id));
        id
    }

    fn leaf(&mut self, records: &[Record]) -> usize {
        self.add(|id| leaf(id, 0, records))
    }

    fn branch(&mut self, leaves: &[usize]) -> usize {
        let (mut table, mut keys) = (Vec::new(), Vec::<u8>::new());
        for (at, id) in leaves.iter().enumerate() {
            let page = &self.bytes[id * PAGE..];
            // The element of a leaf begins with flags.
            let element = &page[if page[8] == 2 { 20 } else { 16 }..];
            let key = &page[16 + usize::from(element[0])..][..element[4].into()];
            table.extend(words([(leaves.len() - at) * 16 + keys.len(), key.len(), *id, 0]));
            keys.extend(key);
        }
        self.add(|id| [header(id, 1, leaves.len()), table, keys].concat())
    }

    fn commit(&mut self, keys: usize) {
        let settings = [
            (b"consistent_index".to_vec(), self.txid.to_be_bytes().to_vec()),
            (b"finishedCompactRev".to_vec(), revision(self.marks[0], 0, false)),
            (b"scheduledCompactRev".to_vec(), revision(self.marks[1], 0, false)),
        ];
        let inline = [vec![0; 16], leaf(0, 0, &settings)].concat();
        let buckets = [(b"key".to_vec(), words([keys, 0, 0, 0])), (b"meta".to_vec(), inline)];
        let root = self.add(|id| leaf(id, 1, &buckets)) as u64;
        let mut meta = words([0xed0c_daed, 2, PAGE, 0]);
        meta.extend([root, 0, u64::MAX, root + 1, self.txid].map(u64::to_le_bytes).concat());
        let fnv = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        meta.extend(meta.iter().fold(0xcbf2_9ce4_8422_2325, fnv).to_le_bytes());
        let slot = (self.txid % 2) as usize;
        *self = self.with(slot, &[header(slot, 4, 0), meta].concat());
        self.txid += 1;
    }

    /// Returns a copy in which a page has another content.
    fn with(&self, id: usize, page: &[u8]) -> Self {
        let mut file = self.clone();
        file.bytes[id * PAGE..][..PAGE].fill(0);
        file.bytes[id * PAGE..][..page.len()].copy_from_slice(page);
        file
    }

    fn without(&self, id: usize) -> Self {
        self.with(id, &[0x55; PAGE])
    }

    fn without_sector(&self, id: usize, sector: usize) -> Self {
        let mut file = self.clone();
        file.bytes[id * PAGE + sector * 512..][..512].fill(0);
        file
    }

    /// Returns the keys that a salvage saves without a mark, and those with one.
    fn salvaged(&self) -> (Vec<u8>, Vec<u8>) {
        self.salvaged_with(Options::default())
    }

    fn salvaged_with(&self, options: Options) -> (Vec<u8>, Vec<u8>) {
        let (out, report) = saved(&self.bytes, options).unwrap();
        let doubts = doubts(&out, &report);
        live(&out)
            .into_keys()
            .map(|key| key[0])
            .partition(|key| !doubts.keys().any(|it| it[0] == *key))
    }

    fn sure(&self) -> Vec<u8> {
        self.salvaged().0
    }

    fn doubts(&self, key: u8) -> bool {
        self.salvaged().1.contains(&key)
    }

    /// Returns what `carve` says about the record at revision `main`.
    fn fate(&self, main: i64) -> (State, Tier) {
        let fates = |key| Fates::read(&self.bytes, [key], Limits::default(), &Silent).unwrap();
        let (carver, mut fate) = (Carver::new(&self.bytes, Limits::default(), &Silent), None);
        let carved = carver.unwrap().run(&Silent, &mut |record| {
            fate = (record.revision.revision.main == main)
                .then(|| fates(record.key.clone()).of(record));
            fate.is_none()
        });
        carved.unwrap();
        fate.unwrap()
    }
}

#[test]
fn a_lost_branch_loses_no_key_unless_a_leaf_is_lost_too() {
    let leaves = [puts(2..=4), puts(5..=7), vec![delete(7, 1, 2)], puts(8..=10)];
    let (file, branch) = File::of(&leaves, &[puts(8..=9)], [1, 1]);
    assert_eq!(file.without(branch).salvaged(), ((3..=10).collect(), vec![]));
    // The main revisions have no gap without this leaf.
    assert!(file.without(branch).without(4).doubts(2));
}

#[test]
fn a_lost_leaf_is_not_taken_for_a_branch() {
    let last = vec![put(5, 0, 5), put(11, 0, 11), delete(11, 1, 2)];
    // Its range once had more than a page of records.
    let free = [puts(5..=7), puts(8..=10), puts(10..=11)];
    for marks in [[10, 10], [1, 10]] {
        let (file, _) = File::of(&[puts(2..=4), last.clone(), puts(12..=13)], &free, marks);
        assert!(file.without(3).doubts(2), "{marks:?}");
    }
    // Its older versions have more than a page together.
    let last = [puts(5..=7), vec![delete(8, 0, 2)]].concat();
    let (file, _) = File::of(&[puts(2..=4), last], &[puts(5..=7), puts(5..=7)], [1, 1]);
    assert!(file.without(3).doubts(2));
    // An unfinished commit wrote more than a page after it.
    let last = vec![put(5, 0, 5), delete(5, 1, 2)];
    let free = [puts(5..=5), puts(6..=8), puts(9..=11)];
    assert!(File::of(&[puts(2..=4), last], &free, [1, 1]).0.without(3).doubts(2));
}

#[test]
fn a_branch_that_was_never_written_proves_nothing() {
    let leaves = [puts(2..=4), puts(5..=7), puts(8..=9)];
    let (mut file, _) = File::of(&leaves, &[puts(8..=8)], [1, 1]);
    let new = [file.leaf(&puts(8..=10)), file.leaf(&[delete(11, 0, 2)])];
    let branch = file.branch(&[2, 3, new[0], new[1]]);
    file.commit(branch);
    assert_eq!(file.without(branch).sure(), [3, 4, 5, 6, 7, 8, 9, 10]);
    let unwritten = |file: &File, id| file.with(id, &leaf(id, 0, &puts(2..=3)));
    let one = unwritten(&file, new[1]);
    assert!(one.with(branch, &[]).doubts(2));
    assert!(unwritten(&one, new[0]).without(branch).doubts(2));
}

#[test]
fn an_unfinished_commit_neither_changes_nor_deletes_a_key_for_certain() {
    let unfinished = vec![put(8, 0, 8), put(9, 0, 3), delete(10, 0, 2)];
    let leaves = [puts(2..=4), puts(5..=7), puts(8..=8)];
    let (mut file, branch) = File::of(&leaves, std::slice::from_ref(&unfinished), [1, 1]);
    // A second attempt wrote the same leaf after the end of the database.
    file.leaf(&unfinished);
    assert_eq!(file.fate(9), (State::Uncommitted, Tier::Certain));
    let file = file.without(branch);
    assert_eq!(file.salvaged(), (vec![4, 5, 6, 7, 8], vec![3]));
    assert_eq!(file.fate(2), (State::Unknown, Tier::Unknown));
    assert_eq!(file.fate(3), (State::Unknown, Tier::Unknown));
    assert_eq!(file.fate(4), (State::Live, Tier::Certain));
}

#[test]
fn a_compaction_in_progress_does_not_bring_a_key_back() {
    // It has removed the put of key 3, and its deletion at revision 6.
    let leaves = [vec![put(2, 0, 2), put(4, 0, 4)], vec![put(4, 1, 5), put(7, 0, 7)]];
    assert!(File::of(&leaves, &[puts(2..=4)], [1, 7]).0.without(2).doubts(3));
}

#[test]
fn an_older_leaf_in_the_place_of_a_newer_one_is_noticed() {
    let middle = [vec![delete(4, 1, 3)], puts(5..=6), vec![delete(7, 0, 2)]].concat();
    let last = vec![put(8, 0, 8), delete(9, 0, 4)];
    let (file, _) = File::of(&[puts(2..=4), middle.clone(), last.clone()], &[], [1, 1]);
    assert_eq!(file.with(3, &leaf(60, 0, &middle)).salvaged(), (vec![8], vec![5, 6]));
    assert!(file.with(3, &leaf(3, 0, &middle[..3])).doubts(2), "a lost write");
    // The ids 3 and 2 differ in one bit.
    assert!(file.with(3, &leaf(2, 0, &middle[..3])).doubts(2));
    assert!(file.with(3, &leaf(60, 0, &middle[1..])).doubts(3));
    assert!(file.with(4, &leaf(60, 0, &last[..1])).doubts(4));
    // A compaction joined the leaf with the rest of its last transaction.
    let joined = [puts(5..=7), vec![delete(7, 1, 2)]].concat();
    let leaves = [puts(2..=4), joined.clone(), puts(8..=9)];
    assert!(File::of(&leaves, &[], [6, 6]).0.with(3, &leaf(60, 0, &joined[..3])).doubts(2));
    assert_eq!(
        File::of(&leaves, &[], [1, 1]).0.with(3, &leaf(60, 0, &joined)).sure(),
        [3, 4, 8, 9]
    );
}

#[test]
fn records_without_a_table_are_saved_but_prove_nothing() {
    // The first value contains what looks like a deletion, and like a put outside the range of the leaf.
    let (mut middle, small) = (puts(5..=7), vec![0x0a, 1, 99, 0x10, 9, 0x18, 9, 0x20, 1, 0]);
    let forged = [delete(5, 1, 2), (revision(9, 1, false), small)].map(|it| [it.0, it.1].concat());
    middle[0].1[600..][..forged.concat().len()].copy_from_slice(&forged.concat());
    let (file, _) = File::of(&[puts(2..=4), middle, puts(8..=10)], &[], [1, 1]);
    let file = file.without_sector(3, 0);
    assert_eq!(file.salvaged(), (vec![8, 9, 10], vec![2, 3, 4, 6, 7]));
    assert_eq!(file.without_sector(3, 6).salvaged().1, [2, 3, 4, 6]);
}

#[test]
fn a_sector_of_zeros_is_noticed_in_an_otherwise_sound_file() {
    let long = [&[0x0a, 0x80, 5][..], &[99; 5 * 128]].concat();
    let created = [&long[..], &[0x10, 5, 0x18, 5, 0x20, 1]].concat();
    let first = vec![put(4, 0, 4), (revision(5, 0, false), created)];
    let (file, _) =
        File::of(&[first, vec![(revision(6, 0, true), long)], puts(7..=7)], &[], [4, 4]);
    assert_eq!(file.without_sector(2, 1).salvaged(), (vec![7], vec![4]));
    // The deletion now has another key.
    assert!(file.without_sector(3, 1).doubts(99));
}

#[test]
fn a_carved_record_is_only_deleted_if_its_key_cannot_be_on_a_lost_page() {
    let leaves = [puts(4..=5), vec![put(7, 0, 3)], puts(8..=9)];
    let (file, _) = File::of(&leaves, &[puts(2..=4), puts(8..=8)], [8, 8]);
    assert_eq!(file.fate(2), (State::Deleted, Tier::Certain));
    assert_eq!(file.fate(3), (State::Superseded, Tier::Certain));
    assert_eq!(file.without(3).fate(3), (State::Compacted, Tier::Certain));
    assert_eq!(file.without(2).fate(4), (State::Live, Tier::Inferred));
    assert_eq!(file.without(4).fate(3), (State::Superseded, Tier::Inferred));
    assert_eq!(file.without(4).fate(8), (State::Unknown, Tier::Unknown));
    let leaves = [vec![delete(3, 0, 2)], vec![put(4, 0, 2)], puts(5..=6)];
    let (created_again, _) = File::of(&leaves, &[puts(2..=2)], [3, 3]);
    assert_eq!(created_again.without(3).fate(2), (State::Unknown, Tier::Unknown));
}

#[test]
fn only_a_later_state_of_the_same_history_replaces_a_db() {
    let state = |last: Vec<Record>| File::of(&[puts(2..=4), last], &[], [1, 1]);
    let replaces = |damaged: &File, rebuilt: &File| {
        let (out, report) = saved(&damaged.bytes, Options::default()).unwrap();
        let [out, rebuilt] = [&out, &rebuilt.bytes].map(|it| Db::from_bytes(it, Limits::default()));
        is_continued_by(&out.unwrap(), &report, &rebuilt.unwrap(), false, &Silent).unwrap()
    };
    let (mut file, branch) = state(puts(5..=6));
    let later = state(puts(5..=7)).0;
    assert!(replaces(&file.without(2), &later));
    assert!(replaces(&file.without_sector(3, 1), &later));
    assert!(!replaces(&file.without(2), &state(puts(5..=5)).0), "shorter");
    assert!(!replaces(&file.without(2), &state(vec![put(5, 0, 5), put(6, 0, 9)]).0), "another");
    assert!(!replaces(&file.without(2).without(3), &later), "nothing to compare");
    file.commit(branch);
    assert!(!replaces(&file.without(3), &later), "fewer entries");
}

#[test]
fn a_reference_that_skips_a_branch_is_damage_even_in_compacted_history() {
    let (mut file, _) =
        File::of(&[puts(2..=4), puts(5..=7), puts(8..=9), puts(10..=11)], &[], [11, 11]);
    let right = file.branch(&[4, 5]);
    let top = file.branch(&[2, right]);
    file.commit(top);
    file.commit(top);
    assert_eq!(file.fate(6).0, State::Live);
    let findings =
        check(&Db::from_bytes(&file.bytes, Limits::default()).unwrap(), &Silent).unwrap();
    assert_eq!(Vec::from_iter(findings.iter().map(|one| one.code.to_string())), ["leaf-depth"]);
}

#[test]
fn a_truncated_file_is_not_taken_for_the_earlier_commit_that_it_still_has() {
    for commits in [1, 2] {
        let (mut file, _) = File::of(&[puts(2..=4), puts(5..=7)], &[], [1, 1]);
        let (len, last) = (file.bytes.len(), file.leaf(&[delete(8, 0, 2)]));
        let branch = file.branch(&[2, 3, last]);
        (0..commits).for_each(|_| file.commit(branch));
        file.bytes.truncate(len);
        assert!(file.doubts(2), "{commits} commits");
    }
}

#[test]
fn a_lost_commit_may_have_added_pages() {
    let (mut file, _) = File::of(&[puts(2..=4), puts(5..=7)], &[], [1, 1]);
    let last = file.leaf(&[delete(8, 0, 2)]);
    let branch = file.branch(&[2, 3, last]);
    file.commit(branch);
    for root_or_meta in [branch + 1, 0] {
        assert!(file.without(root_or_meta).with(last, &[]).doubts(2), "page {root_or_meta}");
    }
}

#[test]
fn a_lost_page_above_the_leaves_was_a_branch() {
    let (mut file, _) =
        File::of(&[puts(2..=4), puts(5..=7), puts(8..=8), puts(9..=9)], &[], [1, 1]);
    let (left, right) = (file.branch(&[2, 3]), file.branch(&[4, 5]));
    let top = file.branch(&[left, right]);
    file.commit(top);
    file.commit(top);
    // Both records would fit into one leaf.
    assert_eq!(file.without(right).salvaged(), ((2..=9).collect(), vec![]));
    assert!(file.without(5).doubts(2));
}

#[test]
fn a_higher_consistent_index_or_a_log_shows_that_the_last_leaves_may_be_uncommitted() {
    let leaves = [puts(2..=4), puts(5..=7), puts(8..=10)];
    let (file, branch) = File::of(&leaves, &[puts(11..=12), puts(2..=2)], [1, 1]);
    let (file, spare) = (file.without(branch), branch - 1);
    let index = |index: u64| [(b"consistent_index".to_vec(), index.to_be_bytes().to_vec())];
    let root = |at| [(b"meta".to_vec(), [vec![0; 16], leaf(0, 0, &index(at))].concat())];
    for (at, is_doubted) in [(file.txid - 1, false), (file.txid, true)] {
        assert_eq!(file.with(spare, &leaf(spare, 0, &index(at))).doubts(11), is_doubted);
        assert_eq!(file.with(spare, &leaf(spare, 1, &root(at))).doubts(11), is_doubted);
    }
    let options = Options { log_follows: true, entries_after: 2, ..Options::default() };
    assert_eq!(file.salvaged_with(options), ((2..=10).collect(), vec![11, 12]));
}

#[test]
fn the_rest_of_a_freed_leaf_is_not_taken_for_a_lost_one() {
    let leaves = [puts(2..=4), puts(5..=7), puts(8..=10)];
    let (file, branch) = File::of(&leaves, &[puts(2..=2), puts(2..=2)], [1, 1]);
    let file = file.with(branch, &[]);
    let doubts = |page: &[u8]| file.with(5, page).doubts(2);
    let ending = |(key, value): Record| [vec![b'v'; 100], key, value].concat();
    assert!(!doubts(&[b'v'; 3000]));
    assert!(!doubts(&ending(put(3, 0, 3))));
    let record = ending(put(3, 0, 3));
    assert!(!doubts(&[vec![b'v'; PAGE - record.len()], record].concat()), "no room for padding");

    assert!(doubts(&[b'v'; PAGE]), "no padding");
    assert!(doubts(&[vec![0; 512], vec![b'v'; 2000]].concat()), "a lost sector");
    assert!(doubts(&ending(delete(11, 0, 2))), "the last leaf");
    assert!(doubts(&ending(delete(7, 1, 2))), "the end of a transaction");
}

#[test]
fn damage_beside_the_rest_of_a_leaf_or_with_other_bytes_than_zeros_leaves_it_unknown() {
    let rest = [b'v'; 3000];
    let (file, branch) = File::of(&[puts(2..=4), puts(5..=7), vec![delete(8, 0, 2)]], &[], [1, 1]);
    assert!(file.with(branch, &[]).with(branch - 1, &rest).doubts(2), "one write hit both pages");
    let leaves = [puts(2..=4), puts(5..=7), vec![delete(8, 0, 2)]];
    let (file, branch) = File::of(&leaves, &[puts(2..=2)], [1, 1]);
    assert!(file.without(branch).with(4, &rest).doubts(2), "two writes hit them");
    // A tree refers to this page, so it was not free.
    assert!(file.with(4, &rest).doubts(2));
}

#[test]
fn the_rest_of_a_leaf_hides_nothing_in_the_middle_of_the_history() {
    let leaves = [puts(2..=4), puts(5..=7), puts(8..=8), puts(9..=9)];
    let (mut file, _) = File::of(&leaves, &[puts(2..=2)], [1, 1]);
    let (left, right) = (file.branch(&[2, 3]), file.branch(&[4, 5]));
    let top = file.branch(&[left, right]);
    file.commit(top);
    file.commit(top);
    let file = file.with(6, &[b'v'; 3000]);
    assert_eq!(file.without(left).salvaged(), ((2..=9).collect(), vec![]));
    assert!(file.without(right).doubts(2));
}

#[test]
fn a_key_with_a_hole_is_not_called_deleted() {
    let long_key = [&[0x0a, 0x80, 5][..], &[b'k'; 5 * 128]].concat();
    let free = [vec![(revision(5, 0, true), long_key)]];
    let (file, _) = File::of(&[puts(2..=4), puts(6..=8)], &free, [7, 7]);
    assert_eq!(file.fate(5), (State::Deleted, Tier::Certain));
    assert_eq!(file.without_sector(4, 1).fate(5), (State::Unknown, Tier::Unknown));
}
