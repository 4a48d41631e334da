//! Compares the files before and after their damage, to tell what survives somewhere.
//!
//! All data has survived if all of these hold:
//!
//! - In at least one db, the meta pages and the small buckets are intact.
//! - Each record of that db is intact in some db, or intact WAL entries rebuild it from an intact record of the same key or
//!   from the creation of the key.
//! - Each later entry is intact in some WAL.
//! - If the last put of a deleted key has survived, so has the deletion, or two intact neighbours prove that the put was removed.

use std::collections::{BTreeMap, BTreeSet};

use etcdsnap_engine::{
    bolt::{Db, Item},
    pb::wire::KeyValueRef,
    schema::{RecordKey, bucket, meta},
};

use crate::harness::{
    draw::{Drawn, PAGE_BYTES, is_segment},
    life::{Kind, Life, Moment},
    shown::{Shown, intact_entries},
};

/// A main revision, and the key that it changed.
type Record = (i64, String);

#[derive(Default)]
pub struct Survivors {
    /// The newest moment of the undamaged inputs, if they have one history.
    pub newest: Option<usize>,
    /// The moments of the intact entries and of the intact commits.
    pub shown: BTreeSet<usize>,
    entries: BTreeSet<u64>,
    records: BTreeSet<Record>,
    /// The revisions of which any page has a record, also a free one.
    traces: BTreeSet<i64>,
    /// The revisions of intact neighbours in a tree. They show that no live record lies between them.
    neighbours: Vec<(i64, i64)>,
    /// For each db whose buckets other than `key` are intact: its raft index, and the records that it had.
    dbs: Vec<(u64, Vec<Record>)>,
}

impl Survivors {
    pub fn of(life: &Life, drawn: &[Drawn<'_>]) -> Self {
        let (mut left, mut tips) = (Self::default(), Vec::new());
        for one in drawn {
            let (input, sound) = (one.input, Shown::of(life, &Drawn::sound(one.input)));
            for (path, before) in input.files.iter().filter(|_| input.kind != Kind::Archive) {
                let unpacked = (input.kind == Kind::Compressed)
                    .then(|| zstd::decode_all(&before[..]).unwrap());
                let files =
                    unpacked.as_ref().map_or((before, &one.files[path]), |plain| (plain, plain));
                if is_segment(path) {
                    for (term, index, is_request) in intact_entries(files.0, files.1) {
                        left.entries.insert(index);
                        left.shown.extend(
                            life.by_entry.get(&(input.log, term, index)).filter(|_| is_request),
                        );
                    }
                } else if (input.kind != Kind::Dir || path.ends_with("db"))
                    && left.add_db(files.0, files.1)
                {
                    left.shown.extend(sound.db.as_ref().map(|(moment, _)| *moment));
                }
            }
            left.shown.extend(sound.tips.iter().filter(|_| input.kind == Kind::Archive));
            tips.extend(sound.tips);
        }
        let history = drawn[0].input.history;
        left.dbs.extend((history == 0).then_some((0, Vec::new())));
        left.newest =
            tips.iter().copied().find(|tip| tips.iter().all(|other| life.contains(*tip, *other)));
        left.newest.take_if(|it| {
            drawn.iter().any(|one| one.input.history != history) || life.moments[*it].revision <= 1
        });
        left
    }

    /// Returns whether its meta pages and its small buckets are intact.
    fn add_db(&mut self, before: &[u8], after: &[u8]) -> bool {
        let db = Db::from_bytes(before, Default::default()).unwrap();
        let is_same = |start: usize, len: usize| before[start..][..len] == after[start..][..len];
        // A record needs the header and the element table of its leaf too.
        let is_intact = |item: &Item<'_>| {
            let page = item.page.0 as usize * PAGE_BYTES;
            let count = usize::from(u16::from_le_bytes([before[page + 10], before[page + 11]]));
            let start = item.key.as_ptr().addr() - before.as_ptr().addr();
            is_same(page, 16 + 16 * count) && is_same(start, item.key.len() + item.value.len())
        };
        let (mut records, mut has_small, mut index) = (Vec::new(), true, 0);
        let revisions =
            after.windows(17).filter(|it| it[8] == b'_').filter_map(|it| RecordKey::parse(it).ok());
        self.traces.extend(revisions.map(|it| it.revision.main));
        let mut previous = Some(0);
        for named in db.root().items().map(Result::unwrap) {
            has_small &= is_intact(&named);
            for item in db.root().bucket(named.key).unwrap().unwrap().items().map(Result::unwrap) {
                if named.key == bucket::KEY.as_bytes() {
                    let name =
                        KeyValueRef::decode(item.value).unwrap().key.escape_ascii().to_string();
                    let key = (RecordKey::parse(item.key).unwrap().revision.main, name);
                    let own = is_intact(&item).then_some(key.0);
                    self.neighbours.extend(std::mem::replace(&mut previous, own).zip(own));
                    records.push(key.clone());
                    self.records.extend(is_intact(&item).then_some(key));
                    continue;
                }
                has_small &= is_intact(&item);
                if item.key == meta::CONSISTENT_INDEX.as_bytes() {
                    index = u64::from_be_bytes(item.value.try_into().unwrap());
                }
            }
        }
        self.dbs.extend(has_small.then_some((index, records)));
        has_small && is_same(0, 2 * PAGE_BYTES)
    }

    /// Whether the last put of a deleted key survives, but nothing that shows its deletion.
    pub fn lack_a_deletion(&self, life: &Life, moment: usize) -> bool {
        let (line, mut seen) =
            (Vec::from_iter(life.lineage(moment).map(|n| &life.moments[n])), BTreeSet::new());
        let log = line[0].entry.map(|it| it.0);
        let is_logged = |it: &Moment| {
            it.entry.is_some_and(|it| Some(it.0) == log && self.entries.contains(&it.2))
        };
        for (at, before) in line.iter().enumerate().skip(1) {
            let gone = before
                .state
                .iter()
                .filter(|(item, _)| !line[0].state.contains_key(*item) && seen.insert(*item));
            for (item, version) in gone {
                let Some(key) = item.strip_prefix("version ") else { continue };
                let put = line[at..]
                    .iter()
                    .take_while(|it| it.state.get(item) == Some(version))
                    .last()
                    .unwrap();
                let is_refuted = !self
                    .neighbours
                    .iter()
                    .all(|(from, to)| put.revision <= *from || *to <= put.revision);
                let is_deleted = is_logged(line[at - 1])
                    || self.records.contains(&(line[at - 1].revision, key.to_owned()));
                if (is_logged(put) || self.traces.contains(&put.revision))
                    && !is_refuted
                    && !is_deleted
                {
                    return true;
                }
            }
        }
        false
    }

    /// Whether there is a db of which each record, or the entry that wrote it, survives, and every entry from there to `moment`.
    pub fn lead_to(&self, life: &Life, moment: usize) -> bool {
        let (log, _, last) = life.moments[moment].entry.unwrap_or_default();
        // The oldest moment of a revision made it.
        let made = BTreeMap::from_iter(
            life.lineage(moment).map(|n| (life.moments[n].revision, &life.moments[n])),
        );
        // An entry has no version, so it only stands for a record together with the key's earlier ones.
        let survives = |(revision, key): &Record| {
            let version = |it: &Moment| it.state.get(&format!("version {key}")).cloned();
            let earlier = made.range(..=*revision).rev();
            for ((at, now), (_, before)) in earlier
                .clone()
                .zip(earlier.skip(1))
                .filter(|((_, now), (_, before))| version(now) != version(before))
            {
                if self.records.contains(&(*at, key.clone())) {
                    return true;
                }
                let is_logged =
                    now.entry.is_some_and(|it| it.0 == log && self.entries.contains(&it.2));
                if !is_logged || version(now).is_none() || version(before).is_none() {
                    return is_logged;
                }
            }
            self.records.contains(&(*revision, key.clone()))
        };
        self.dbs.iter().any(|(index, records)| {
            records.iter().all(survives) && (index + 1..=last).all(|it| self.entries.contains(&it))
        })
    }
}
