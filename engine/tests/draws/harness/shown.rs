//! Which moments an input still shows after its damage.
//!
//! A file that is gone shows nothing, and a log shows its intact entries. A damaged db, backup or part of an archive counts
//! as it was: it is there and its damage can be seen, so nothing can prove that an older state contains it. So does a
//! part that is renamed, packed or unreadable.
//!
//! - An empty db in a data dir counts as gone.
//! - An entry is intact if its record and the one before it are, also after a damaged region, and also if a forced start
//!   has overridden it.
//! - A db without a SHA-256 that has a damaged meta page shows the state of its other meta page.
//! - A db whose stale page leads to a whole earlier state shows that state. In a data dir, its consistent index must be the
//!   earlier one too.

use std::{collections::BTreeSet, ops::Range, path::Path};

use etcdsnap_engine::pb::wire::{EntryRef, RecordRef};

use super::{
    draw::{Damage, Drawn, PAGE_BYTES, is_log},
    life::{Kind, Life},
    state::Stored,
};

const ENTRY_RECORD: i64 = 2;

#[derive(Default)]
pub struct Shown {
    /// The newest moment of each branch.
    pub tips: Vec<usize>,
    /// The moment of its db, and the content before any damage.
    pub db: Option<(usize, Stored)>,
    /// The content after a flipped bit, if the db has no checksum and can still be read.
    pub flipped: Option<Stored>,
    /// The same after a page got its earlier content.
    pub stale: Option<Stored>,
    /// Whether its db has no damage.
    pub has_sound_db: bool,
    /// The writes of which its WAL has an intact entry, also those that a forced start overrode.
    pub logged: BTreeSet<usize>,
}

impl Shown {
    pub fn of(life: &Life, drawn: &Drawn<'_>) -> Self {
        let (input, mut shown) = (drawn.input, Self::default());
        let mut moments = BTreeSet::new();
        for path in drawn.files.keys() {
            if input.kind == Kind::Archive {
                moments.extend(input.parts.get(path.strip_prefix(&input.path).unwrap()));
            } else if is_log(path) {
                let entries = intact_entries(&input.files[path], &drawn.files[path]);
                let moment = |(term, index, is_request)| {
                    life.by_entry.get(&(input.log, term, index)).filter(|_| is_request)
                };
                shown.logged.extend(entries.into_iter().filter_map(moment));
            } else if input.kind != Kind::Dir || path.ends_with("db") {
                shown.read_db(life, drawn, path);
            }
        }
        moments.extend(shown.logged.iter().chain(shown.db.as_ref().map(|(moment, _)| moment)));
        let mut covered = vec![false; life.moments.len()];
        for moment in moments.into_iter().rev().copied() {
            if !covered[moment] {
                shown.tips.push(moment);
                life.lineage(moment).for_each(|n| covered[n] = true);
            }
        }
        shown
    }

    fn read_db(&mut self, life: &Life, drawn: &Drawn<'_>, path: &Path) {
        let (input, damage) = (drawn.input, drawn.damage_of(path));
        let (before, after) = (&input.files[path], &drawn.files[path]);
        let mut stored = match input.kind {
            Kind::Compressed => Stored::read(&zstd::decode_all(&before[..]).unwrap()),
            _ => Stored::read(before),
        };
        // A lease that came and went leaves the same state twice. The db proves only the older moment.
        let moment_of = |db: &Stored| {
            let is_same = |n: &usize| {
                life.moments[*n].revision == db.revision && life.moments[*n].state == db.state
            };
            life.lineage(input.moment).filter(is_same).last()
        };
        match (input.kind, damage) {
            // Servers create an empty db, so it is as good as lost.
            (Kind::Dir, Some(Damage::Cut(0))) => return,
            // A crash can tear a meta page too, and then the other one holds.
            (
                Kind::Dir | Kind::Db,
                Some(Damage::Page(at) | Damage::Bit(at) | Damage::Stale(at)),
            ) if at < 2 * PAGE_BYTES => {
                stored = Stored::read(after).or(stored);
            }
            (Kind::Dir | Kind::Db, Some(Damage::Bit(_))) => self.flipped = Stored::read(after),
            (_, Some(Damage::Stale(_))) => {
                self.stale = Stored::read(after);
                // An earlier root page can lead to a whole earlier db, with its consistent index.
                let index = stored.as_ref().map_or(0, |it| it.index);
                // Without a log, the index shows no write.
                let whole = self.stale.take_if(|it| {
                    (it.index < index || input.kind == Kind::Db) && moment_of(it).is_some()
                });
                stored = whole.or(stored);
            }
            _ => {}
        }
        let stored = stored.expect("the recorded dbs are sound");
        let Some(moment) = moment_of(&stored) else {
            // The older meta page of a restored db may be from before the bump.
            assert!(damage.is_some(), "{}: {path:?} has no recorded state", life.name);
            return;
        };
        (self.db, self.has_sound_db) = (Some((moment, stored)), damage.is_none());
    }
}

/// The term and the index of each entry that a checksum still confirms, which needs the record before it too, and whether it
/// is a request.
pub fn intact_entries(before: &[u8], after: &[u8]) -> Vec<(u64, u64, bool)> {
    let is_intact = |range: Range<usize>| {
        let range = range.start..range.end.min(before.len());
        after.get(range.clone()) == before.get(range)
    };
    // The last record may have ended with zeros, which were trimmed.
    let padded = [before, &[0; 64]].concat();
    let (mut entries, mut previous, mut start) = (Vec::new(), 0, 0);
    while start < before.len() {
        let length = u32::from_le_bytes(*padded[start..].first_chunk().unwrap()) as usize;
        let end = start + 8 + length.next_multiple_of(8);
        // The last record of a `.broken` file is torn.
        let Some(record) = padded[start + 8..].get(..length) else { break };
        let record = RecordRef::decode(record).unwrap();
        if record.r#type == ENTRY_RECORD && is_intact(previous..end) {
            let entry = EntryRef::decode(record.data.unwrap()).unwrap();
            // A forced start puts membership changes at the term and index of other members' writes.
            entries.push((
                entry.term,
                entry.index,
                entry.r#type.unwrap_or(0) == 0 && !entry.data.is_empty(),
            ));
        }
        (previous, start) = (start, end);
    }
    entries
}
