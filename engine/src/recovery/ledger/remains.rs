//! The line of a damaged db, from the leaves that can still be read.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    leaves::{index_in, is_overwritten},
    line::{LedgerLine, NAMED},
    proof::Proof,
    stored::Stored,
};
use crate::{
    base::limits::Limits,
    formats::bolt::{
        page_set::PageSet,
        salvage::{Pages, scan},
    },
    formats::pb::wire::KeyValueRef,
    keyspace::mvcc::{Error, Record, is_readable},
    keyspace::schema::{MetaRecords, Store, bucket},
    keyspace::snapshot::Image,
};

/// Damage changes the keys of a few records. More show another history.
const FEW: usize = 4;

/// The records on all leaves of a file, whether its tree reaches them or not.
#[derive(Default)]
pub struct Remains<'a> {
    /// The highest revision that can be read, or `None` without any record.
    pub highest: Option<i64>,
    /// The revisions after the state's, with their keys. A revision counts if its record or its neighbour confirms it.
    later: Option<(i64, i64)>,
    keys: BTreeSet<&'a [u8]>,
    /// The newest revision at which the state has an equal record.
    shared: i64,
    /// The revisions at which the state has another key.
    foreign: BTreeSet<i64>,
    /// The first records that the state has with other content: this file's bytes, and the state's record.
    disputed: BTreeMap<&'a [u8], (&'a [u8], KeyValueRef<'a>)>,
    /// What the tree says, if its ends and its small buckets can be read.
    tree: Option<Stored<'a>>,
    /// Raft index and term of its last entry, if they can be read.
    position: Option<(u64, Option<u64>)>,
    /// Whether no later commit can be hidden by a lost meta page.
    has_metas: bool,
    /// The highest raft index in any root. It may be from before a restore.
    rooted: Option<u64>,
}

impl<'a> Remains<'a> {
    pub fn read(proof: &Proof<'_, 'a>, bytes: &'a [u8]) -> Result<Self, Error> {
        let (pages, state) = (Pages::open(bytes), proof.state);
        let db = Image::split(bytes).db(Limits::default()).ok();
        let has_metas = db.filter(|db| db.metas().slots.iter().all(Result::is_ok));
        let meta = db.and_then(|db| MetaRecords::read(&Store::new(db)).ok());
        let mut found = Self {
            position: meta.as_ref().and_then(|(meta, _)| Some((meta.consistent_index?, meta.term))),
            has_metas: has_metas.is_some(),
            highest: meta.map(|(meta, _)| meta.compact_revision()).filter(|mark| *mark > 0),
            tree: has_metas.and_then(|db| Stored::read(db).ok()),
            ..Self::default()
        };
        for leaf in scan(&pages, &PageSet::new(pages.count()), proof.progress)? {
            proof.progress.go_on()?;
            let mut before: Option<i64> = None;
            for item in leaf.open(&pages).items() {
                let Ok(key) = Record::key_of(&item) else {
                    found.rooted = found.rooted.max(index_in(&item));
                    continue;
                };
                let main = key.revision.main;
                found.highest = found.highest.max(Some(main));
                let follows = before.replace(main).is_none_or(|before| main - before <= 1);
                let kv = KeyValueRef::decode(item.value).ok();
                let Some(kv) =
                    kv.filter(|kv| kv.mod_revision == main || (key.tombstone && follows))
                else {
                    continue;
                };
                if main > state.revision {
                    let (first, last) = found.later.unwrap_or((main, main));
                    found.later = Some((first.min(main), last.max(main)));
                    found.keys.extend(Some(kv.key).filter(|key| is_readable(key)));
                } else if let Some(own) = state.item(item.key)? {
                    if item.value != own.value && is_overwritten(&pages, item.value, own.value) {
                        continue;
                    }
                    let own = Record::decode(&own)?.kv;
                    found.foreign.extend((own.key != kv.key).then_some(main));
                    if (own.key, own.lease) == (kv.key, kv.lease)
                        && state.space.form().value(own.value).is(kv.value)
                    {
                        found.shared = found.shared.max(main);
                    } else if found.disputed.len() < NAMED && !key.tombstone {
                        found.disputed.insert(item.key, (item.value, own));
                    }
                }
            }
        }
        Ok(found)
    }

    /// `is_covered` is whether the state has all that the server can have written to this file.
    pub fn line(&self, proof: &Proof<'_, '_>, is_covered: bool) -> Result<LedgerLine, Error> {
        if self.later.is_some() {
            let line = LedgerLine::left_out(
                "it is damaged and newer than the state, and may have had more",
            );
            return Ok(LedgerLine { revisions: self.later, ..line.with_keys(&self.keys) });
        }
        if self.foreign.len() > FEW {
            let why = "it is damaged, and has other keys than the state at the same revisions";
            return Ok(LedgerLine { has_other_keys: true, ..LedgerLine::unknown(why) });
        }
        let mut unsettled = BTreeSet::new();
        for (key, (other, own)) in self.disputed.iter().filter(|_| !proof.is_from_log) {
            if !proof.outvotes(&(bucket::KEY, key.to_vec()), Some(other))? && !proof.has_logged(own)
            {
                unsettled.insert(own.key);
            }
        }
        let is_earlier = |tree: &Stored<'_>| {
            (Some(tree.revision), tree.revision) == (self.highest, self.shared)
                && tree.revision < proof.state.revision
                && tree.may_precede((tree.index, tree.revision), proof.state)
        };
        // etcd 3.4 changes its leases without a new index.
        let has_subjects = self.tree.as_ref().map_or(proof.state.term.is_some(), |tree| {
            tree.revision == proof.state.revision
                && tree.subjects.differing(&proof.state.subjects).is_empty()
        });
        // A free root page with a higher index shows that the active root is stale, unless a restore has reset the index.
        let is_stale = self.rooted > Some(proof.state.index) && proof.state.least_start() == 1;
        let is_level = self.has_metas
            && !is_stale
            && has_subjects
            && self.shared > 0
            && self.foreign.is_empty()
            && self.position == Some((proof.state.index, proof.state.term));
        Ok(if !unsettled.is_empty() {
            LedgerLine::unknown(
                "it is damaged, but nothing shows that the state's other values are the right ones",
            )
            .with_keys(&unsettled)
        } else if is_covered {
            LedgerLine::contained(
                "the state has every entry of its member's log, and none of its pages has a later revision",
            )
        } else if is_level {
            LedgerLine::contained(
                "it is damaged, but it ends with the same entry as the state, and has no other records",
            )
        } else if self.tree.as_ref().is_some_and(is_earlier) {
            LedgerLine::contained(
                "it is damaged, but its last record is intact, and the state goes on from there",
            )
        } else {
            LedgerLine::unread("it is damaged, and nothing shows which write was its last")
        })
    }

    /// Whether it has the state's records beyond `revision`, and no others. Then its member numbered them as the state does.
    pub fn confirms(&self, revision: i64) -> bool {
        self.shared > revision
            && self.foreign.is_empty()
            && self.disputed.len() <= FEW
            && self.later.is_none()
    }

    /// Raft index of its last entry, if that can be read.
    pub fn index(&self) -> Option<u64> {
        let own = self.position.map(|(index, _)| index);
        own.filter(|_| self.has_metas).or(own.max(self.rooted))
    }
}
