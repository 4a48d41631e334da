//! Selects part of a key space: a past revision, a compacted history, or only some keys. Decides
//! for each record whether it stays.
//!
//! Whenever records are dropped, the history is marked as compacted, as a server does it. So a
//! client that watches from an older revision gets an error instead of silently missing the dropped
//! records.

use std::{borrow::Cow, collections::BTreeMap, marker::PhantomData};

use prost::Message as _;
use serde::{Serialize, Serializer};

use super::{
    Error, KeyIndex, KeyName, KeySpace, ObsoleteRecords, Record,
    index::{ConfirmedIndex, RecordRef},
};
use crate::{
    base::progress::Progress,
    formats::{bolt::Item, pb::mvccpb::KeyValue},
    keyspace::schema::{Revision, Store, small},
};

/// Selects keys by their prefixes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefixes {
    /// If this is not empty, a key must start with one of these prefixes.
    pub keep: Vec<Vec<u8>>,
    /// A key must not start with any of these prefixes.
    pub drop: Vec<Vec<u8>>,
}

impl Prefixes {
    /// Returns whether there are no prefixes, so that all keys are selected.
    pub fn is_empty(&self) -> bool {
        self.keep.is_empty() && self.drop.is_empty()
    }

    /// Returns whether `key` is selected.
    pub fn chooses(&self, key: &[u8]) -> bool {
        let is_prefix = |prefix: &Vec<u8>| key.starts_with(prefix);
        (self.keep.is_empty() || self.keep.iter().any(is_prefix))
            && !self.drop.iter().any(is_prefix)
    }

    /// Returns the prefixes that matched no key, probably because of a typing mistake. `seen` has a
    /// flag for each prefix, first for those to keep and then for those to drop.
    fn unmatched(&self, seen: &[bool]) -> Vec<Vec<u8>> {
        let prefixes = self.keep.iter().chain(&self.drop);
        prefixes.zip(seen).filter(|(_, seen)| !**seen).map(|(prefix, _)| prefix.clone()).collect()
    }
}

/// What happens to keys whose lease no longer exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LeaseOrphans {
    /// They are kept unchanged. A server logs an error for each of them and never deletes it.
    Keep,
    /// They are dropped, as they would have been when their lease ended.
    DropKeys,
    /// They are kept, but their newest record is written without the lease.
    Detach,
}

/// The part of a key space to select.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The revision to show, or `None` for the newest.
    pub revision: Option<i64>,
    /// The keys to keep.
    pub keys: Prefixes,
    /// What happens to keys whose lease does not exist.
    pub orphans: LeaseOrphans,
}

impl Part {
    /// Selects all keys at the newest revision.
    pub(crate) fn all_keys_at_newest_revision() -> Self {
        Self { revision: None, keys: Prefixes::default(), orphans: LeaseOrphans::Keep }
    }
}

/// A key that is attached to a lease that does not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Orphan {
    /// Its name.
    #[serde(flatten, serialize_with = "key_name")]
    pub key: Vec<u8>,
    /// The lease. In JSON in hex, as etcdctl shows it.
    #[serde(serialize_with = "hex")]
    pub lease: i64,
}

fn key_name<S: Serializer>(key: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    KeyName::from(key).serialize(serializer)
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn hex<S: Serializer>(id: &i64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{id:x}"))
}

/// A selected part of a key space, which decides for each record whether a rewrite keeps it.
#[derive(Debug)]
pub struct Cut<'a> {
    revision: i64,
    /// The revision to which the history will be compacted.
    compaction: Option<i64>,
    /// Whether the caller raises the revision, and compacts to the raised one.
    is_raised: bool,
    keys: Prefixes,
    orphans: LeaseOrphans,
    /// The records that are obsolete at `compaction` or at `revision`, if that is needed.
    obsolete: Option<ObsoleteRecords>,
    /// Whether the cut keeps exactly the records that are not obsolete, and changes none of them.
    drops_only_obsolete: bool,
    /// The positions in `obsolete` belong to one file.
    file: PhantomData<&'a [u8]>,
    leases: LeaseUse,
    summary: CutSummary,
}

/// The effect of a cut on keys and leases. Records are only counted when they are written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CutSummary {
    /// Number of live keys that are kept, or `None` if they were not counted.
    pub keys_kept: Option<u64>,
    /// Number of live keys that are dropped.
    pub keys_dropped: u64,
    /// Number of leases that are dropped because all of their keys are dropped.
    pub leases_dropped: u64,
    /// Selected keys whose lease does not exist, in key order.
    pub orphans: Vec<Orphan>,
    /// Prefixes that match no key.
    pub idle_prefixes: Vec<Vec<u8>>,
    /// Prefixes to keep for which no key is left.
    pub barren_prefixes: Vec<Vec<u8>>,
}

/// The number of kept and dropped keys for each existing lease.
type LeaseUse = BTreeMap<i64, (u64, u64)>;

/// Whether a record is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    /// The record is dropped.
    Drop,
    /// The record is kept, with this value.
    Keep(Cow<'a, [u8]>),
}

impl<'a> Cut<'a> {
    /// Keeps all of `space` and compacts its history to revision `to`.
    ///
    /// # Errors
    /// If `to` is already compacted or in the future, or if a page or record is damaged.
    pub fn compacted(
        space: &KeySpace<'a>,
        to: i64,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Ok(Self {
            compaction: Some(space.compactable(to)?),
            obsolete: Some(ConfirmedIndex::build(space.bucket(), to, progress)?.obsolete),
            ..Self::up_to(space.current_revision())
        })
    }

    /// Like [`Cut::keeping_live_records`] for all keys, but without a scan. A verification of
    /// `space` has filled `obsolete`, counted the `live_keys`, and found all their leases. Returns
    /// `None` if two keys had the same fingerprint.
    pub(crate) fn from_verification(
        space: &KeySpace<'a>,
        obsolete: ObsoleteRecords,
        live_keys: u64,
    ) -> Option<Self> {
        (!obsolete.has_collision()).then(|| Self {
            compaction: Some(space.current_revision()),
            is_raised: true,
            obsolete: Some(obsolete),
            drops_only_obsolete: true,
            summary: CutSummary { keys_kept: Some(live_keys), ..CutSummary::default() },
            ..Self::up_to(space.current_revision())
        })
    }

    /// Keeps all records up to `revision`.
    fn up_to(revision: i64) -> Self {
        Self {
            revision,
            compaction: None,
            is_raised: false,
            keys: Prefixes::default(),
            orphans: LeaseOrphans::Keep,
            obsolete: None,
            drops_only_obsolete: false,
            file: PhantomData,
            leases: LeaseUse::new(),
            summary: CutSummary::default(),
        }
    }

    /// Selects `part` of `space`, which must belong to `store`.
    ///
    /// # Errors
    /// If the revision is compacted or in the future, or if a page or record is damaged.
    pub fn part(
        store: &Store<'a>,
        space: &KeySpace<'a>,
        part: &Part,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::select(store, space, (part, false), progress)
    }

    /// Like [`Cut::part`], for a caller that bumps the revision. It keeps only the newest record of
    /// each live key, as a server's compaction to the bumped revision would.
    pub(crate) fn keeping_live_records(
        store: &Store<'a>,
        space: &KeySpace<'a>,
        part: &Part,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        Self::select(store, space, (part, true), progress)
    }

    /// Indexes `space` at the revision of `part`, and decides whether the cut needs a compaction.
    /// `is_raised` says that the caller bumps the revision.
    fn select(
        store: &Store<'a>,
        space: &KeySpace<'a>,
        (part, is_raised): (&Part, bool),
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let revision = space.readable(part.revision)?;
        let ConfirmedIndex { index, obsolete } =
            ConfirmedIndex::build(space.bucket(), revision, progress)?;
        // The record of the new bump supersedes that of an earlier one.
        if is_raised && let Some(earlier_bump) = index.bump_record() {
            obsolete.insert(earlier_bump);
        }

        let mut cut = Self {
            is_raised,
            keys: part.keys.clone(),
            orphans: part.orphans,
            ..Self::up_to(revision)
        };
        cut.summarize_live_keys(store, &index)?;

        let has_orphans = !cut.summary.orphans.is_empty();
        // Dropping keys requires a compaction; see the module.
        let drops = is_raised
            || !cut.keys.is_empty()
            || (has_orphans && cut.orphans == LeaseOrphans::DropKeys);
        cut.compaction = drops.then_some(revision);
        let detaches = has_orphans && cut.orphans == LeaseOrphans::Detach;
        cut.obsolete = (drops || detaches).then_some(obsolete);
        cut.drops_only_obsolete = is_raised
            && revision == space.current_revision()
            && cut.keys.is_empty()
            && (!has_orphans || cut.orphans == LeaseOrphans::Keep);
        Ok(cut)
    }

    /// Fills in the summary, and counts the kept and dropped keys of each lease. Without prefixes,
    /// only the keys with a lease need to be read.
    fn summarize_live_keys(
        &mut self,
        store: &Store<'a>,
        index: &KeyIndex<'a>,
    ) -> Result<(), Error> {
        self.leases = small::leases(store)?
            .records
            .iter()
            .map(|lease| (lease.id, (0, 0)))
            .collect::<BTreeMap<_, _>>();
        let mut seen = vec![false; self.keys.keep.len() + self.keys.drop.len()];
        let mut kept = vec![false; self.keys.keep.len()];
        // The record that a bump leaves behind has no key.
        let live = index.client_visible_key_count()?;
        let (mut summary, mut leases) = (CutSummary::default(), std::mem::take(&mut self.leases));

        let needs_reading = |place: RecordRef| place.is_leased() || !self.keys.is_empty();
        index.for_each(needs_reading, &mut |record| {
            let (key, lease) = (record.kv.key, record.kv.lease);
            let prefixes = self.keys.keep.iter().chain(&self.keys.drop);
            for (seen, prefix) in seen.iter_mut().zip(prefixes) {
                *seen |= key.starts_with(prefix);
            }

            let chosen = self.keys.chooses(key);
            summary.keys_dropped += u64::from(!chosen && !key.is_empty());
            if chosen {
                for (kept, prefix) in kept.iter_mut().zip(&self.keys.keep) {
                    *kept |= key.starts_with(prefix);
                }
            }

            match leases.get_mut(&lease) {
                _ if lease == 0 => {}
                Some((kept_keys, dropped_keys)) => {
                    *(if chosen { kept_keys } else { dropped_keys }) += 1
                }
                None if chosen => summary.orphans.push(Orphan { key: key.to_vec(), lease }),
                None => {}
            }
        })?;

        summary.orphans.sort();
        summary.idle_prefixes = self.keys.unmatched(&seen);
        let barren = self.keys.keep.iter().zip(kept).filter(|(_, kept)| !kept);
        summary.barren_prefixes = barren.map(|(prefix, _)| prefix.clone()).collect();
        if self.orphans == LeaseOrphans::DropKeys {
            summary.keys_dropped += summary.orphans.len() as u64;
        }
        summary.keys_kept = Some(live.saturating_sub(summary.keys_dropped));

        self.leases = leases;
        summary.leases_dropped =
            self.leases.keys().filter(|id| !self.keeps_lease(**id)).count() as u64;
        self.summary = summary;
        Ok(())
    }

    /// Returns the selected revision. It becomes the revision of the new store.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the compaction mark to write, or `None` to leave the marks unchanged.
    pub fn compaction(&self) -> Option<Revision> {
        self.compaction.map(|main| Revision { main, sub: 0 })
    }

    /// Returns the effect on keys and leases.
    pub fn summary(&self) -> &CutSummary {
        &self.summary
    }

    /// Returns whether lease `id` is kept. A lease is dropped if it had keys and all of them are
    /// dropped.
    pub fn keeps_lease(&self, id: i64) -> bool {
        !matches!(self.leases.get(&id), Some((0, 1..)))
    }

    /// Decides whether `item`, an element of bucket `key`, is kept.
    ///
    /// # Errors
    /// If it is not a valid record.
    #[inline]
    pub fn decide(&self, item: &Item<'a>) -> Result<Decision<'a>, Error> {
        match self.obsolete.as_ref().filter(|_| self.drops_only_obsolete) {
            Some(obsolete) if obsolete.contains(item) => Ok(Decision::Drop),
            Some(_) => Ok(Decision::Keep(Cow::Borrowed(item.value))),
            None => self.decide_by_content(item),
        }
    }

    /// Decides from the revision, the key and the lease of the record, in that order.
    fn decide_by_content(&self, item: &Item<'a>) -> Result<Decision<'a>, Error> {
        let key = Record::key_of(item)?;
        let main = key.revision.main;
        let unchanged = Decision::Keep(Cow::Borrowed(item.value));
        if main > self.revision {
            return Ok(Decision::Drop);
        }
        let Some(obsolete) = &self.obsolete else { return Ok(unchanged) };

        let record = Record::decode(item)?;
        if !self.keys.chooses(record.kv.key) {
            return Ok(Decision::Drop);
        }

        let is_current = !obsolete.contains(item);
        if self.is_raised && !is_current {
            return Ok(Decision::Drop);
        }
        if self.compaction.is_some_and(|compaction| {
            // Like servers since 3.4.34 and 3.5.16, keep a deletion at the compacted revision
            // itself.
            main < compaction && !is_current || main == compaction && !is_current && !key.tombstone
        }) {
            return Ok(Decision::Drop);
        }

        let is_orphaned = |lease: i64| lease != 0 && !self.leases.contains_key(&lease);
        match self.orphans {
            LeaseOrphans::DropKeys if is_current && is_orphaned(record.kv.lease) => {
                Ok(Decision::Drop)
            }
            LeaseOrphans::Detach if is_current && is_orphaned(record.kv.lease) => {
                let kv = record.kv;
                let detached = KeyValue {
                    key: kv.key.to_vec(),
                    create_revision: kv.create_revision,
                    mod_revision: kv.mod_revision,
                    version: kv.version,
                    value: kv.value.to_vec(),
                    lease: 0,
                };
                Ok(Decision::Keep(Cow::Owned(detached.encode_to_vec())))
            }
            _ => Ok(unchanged),
        }
    }
}
