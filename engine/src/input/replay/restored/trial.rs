//! Applies a restored log under one guess, and notes which of its revisions the guess explains.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    hash::{Hash as _, Hasher as _},
};

use siphasher::sip::SipHasher13;

use super::image::keeps_alarms;
use crate::{
    base::{crc32c::crc32c, progress::Progress},
    formats::bolt::Db,
    formats::pb::{
        entry::Decoded,
        kvpb::{Compare, CompareResult, TargetUnion},
        requestpb::InternalRaftRequest,
        txnpb::{Request, TxnRequest},
        wire::KeyValueRef,
    },
    formats::wal::Log,
    input::replay::{BootError, Error, Line, State, kv::KeyValues},
    keyspace::mvcc::KeySpace,
    keyspace::schema::{MetaRecords, Store},
};

/// A start above every revision that a client can name. No compare with a new revision succeeds
/// under it.
const FAR: i64 = 1 << 61;
/// How many of the first suggested starts get a trial, and how many of the most frequent ones. The
/// first compare that succeeded on a new revision suggests the right start, because nothing before
/// it depends on the start.
const FIRST_STARTS: usize = 16;
const FREQUENT_STARTS: usize = 4;
/// How many of a key's last revisions a compare is taken to mean. All but the last stand for a
/// client that is out of date.
const RECENT_REVISIONS: usize = 3;

/// The revision at which a restored cluster may have begun.
#[derive(Clone, Copy, Debug)]
pub(super) struct StartGuess {
    pub revision: i64,
    /// The revision of the backup.
    pub backup_revision: i64,
    /// The revisions to which etcdutl and this engine add a bump.
    pub bump_bases: [i64; 2],
    /// Whether this start results from the bump that the caller gave.
    pub is_given: bool,
}

impl StartGuess {
    /// Whether this is the artificial start [`FAR`], whose trial suggests the real candidates.
    pub fn is_far(&self) -> bool {
        self.revision == FAR
    }
}

/// The result of applying the log to one backup from one start.
#[derive(Debug)]
pub(super) struct Trial {
    /// Index of the backup.
    pub backup: usize,
    pub start: StartGuess,
    /// The revisions that clients named and that existed, each with a hash of its key.
    pub explained: BTreeSet<(u32, i64)>,
    /// How many different revisions after the start are named in compares and explained. Each is a
    /// *pin*, because it only fits this start.
    pub pins: usize,
    /// How many compares name a revision that their key never had, or that another backup may have.
    pub doubts: usize,
    /// Whether a request depends on the start in a way that pins nothing.
    pub is_inexact: bool,
    /// A hash of what each entry changed.
    pub effects_hash: u64,
    /// Other starts that would explain a revision, in the order of the log.
    suggested: Vec<i64>,
}

/// The requests of a restored log, which are decoded once for all trials.
pub(super) struct TrialRunner<'l, 'a> {
    log: &'l Log<'a>,
    requests: Vec<(u64, Decoded)>,
    keeps_alarms: bool,
}

impl<'l, 'a> TrialRunner<'l, 'a> {
    pub fn new(log: &'l Log<'a>) -> Result<Self, Error> {
        let entries =
            log.entries_behind(log.restored().unwrap_or_default()).map_err(BootError::from)?;
        let decoded = entries.iter().filter_map(|logged| {
            Some((logged.entry.index, Decoded::Request(Box::new(logged.request()?))))
        });
        Ok(Self { log, requests: decoded.collect(), keeps_alarms: keeps_alarms(log) })
    }

    /// Tries every start that the log suggests for this backup, and those that `bump` gives.
    pub fn try_backup(
        &self,
        backup: usize,
        db: &Db<'_>,
        bump: Option<u64>,
        progress: &dyn Progress,
    ) -> Result<Vec<Trial>, Error> {
        let store = Store::new(*db);
        let space = KeySpace::open(&store)?;
        let (backup_revision, compacted) = (space.current_revision(), space.compact_revision());
        let bump_bases = [space.last_record(), space.last_record().max(compacted)];
        let given = match bump.map(|bump| i64::try_from(bump).unwrap_or(FAR)) {
            None => Vec::new(),
            Some(0) => vec![backup_revision],
            Some(bump) => bump_bases.map(|base| base.saturating_add(bump)).to_vec(),
        };

        let line = Line::detect(&MetaRecords::read(&store)?.0, self.log);
        let mut keys = KeyValues::open(&space, progress)?;
        // The trial with the far start runs first, and suggests the other starts.
        let (mut trials, mut starts) = (Vec::new(), BTreeSet::from_iter([FAR]));
        while let Some(revision) = starts.pop_first() {
            progress.go_on()?;
            let start = StartGuess {
                revision,
                backup_revision,
                bump_bases,
                is_given: given.contains(&revision),
            };
            let compacted = if revision == backup_revision { compacted } else { revision };
            let mut state = State::with_keys(&store, line, keys.reset(revision, compacted))?;
            if !self.keeps_alarms {
                state.clear_alarms();
            }

            let trial = self.run(backup, start, &mut state)?;
            if start.is_far() {
                starts.extend(
                    likely_starts(&trial.suggested)
                        .chain(given.iter().copied())
                        .chain([backup_revision]),
                );
                starts.retain(|start| (backup_revision..FAR).contains(start));
            }
            keys = state.into_keys();
            trials.push(trial);
        }
        Ok(trials)
    }

    /// Applies all requests to `state`, and collects the evidence for and against `start`.
    fn run(&self, backup: usize, start: StartGuess, state: &mut State<'_>) -> Result<Trial, Error> {
        let mut evidence = RevisionEvidence::new(start);
        let mut effects_hash = SipHasher13::new();
        for (index, decoded) in &self.requests {
            if let Decoded::Request(request) = decoded {
                evidence.add_request(request, state.keys())?;
            }

            let before = state.keys().new_records().len();
            state.apply(*index, 0, decoded)?;
            for written in state.keys().new_records().iter().skip(before) {
                let kv = KeyValueRef::decode(&written.value).unwrap_or_default();
                (index, kv.key, kv.lease, written.key.tombstone, crc32c(kv.value))
                    .hash(&mut effects_hash);
                let revisions = evidence.puts_since_restore.entry(kv.key.to_vec()).or_default();
                revisions.extend((!written.key.tombstone).then_some(written.key.revision.main));
            }
        }

        let RevisionEvidence { explained, pins, doubts, is_inexact, suggested, .. } = evidence;
        let (pins, doubts, effects_hash) = (pins.len(), doubts.len(), effects_hash.finish());
        Ok(Trial { backup, start, explained, pins, doubts, is_inexact, effects_hash, suggested })
    }
}

/// Selects the first of the suggested starts, and the most frequent ones.
fn likely_starts(suggested: &[i64]) -> impl Iterator<Item = i64> {
    let (mut first, mut counts) = (Vec::new(), BTreeMap::<i64, usize>::new());
    for start in suggested {
        let count = counts.entry(*start).or_default();
        *count += 1;
        first.extend((*count == 1 && first.len() < FIRST_STARTS).then_some(*start));
    }

    let mut frequent: Vec<(i64, usize)> = counts.into_iter().collect();
    frequent.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    first.into_iter().chain(frequent.into_iter().take(FREQUENT_STARTS).map(|(start, _)| start))
}

/// The revisions that clients have named so far in one trial. See [`Trial`] for the fields.
struct RevisionEvidence {
    start: StartGuess,
    /// The keys that changed since the restore, with the revisions of their puts.
    puts_since_restore: HashMap<Vec<u8>, Vec<i64>>,
    explained: BTreeSet<(u32, i64)>,
    pins: BTreeSet<i64>,
    doubts: BTreeSet<(u32, i64)>,
    is_inexact: bool,
    suggested: Vec<i64>,
}

impl RevisionEvidence {
    fn new(start: StartGuess) -> Self {
        Self {
            start,
            puts_since_restore: HashMap::new(),
            explained: BTreeSet::new(),
            pins: BTreeSet::new(),
            doubts: BTreeSet::new(),
            is_inexact: false,
            suggested: Vec::new(),
        }
    }

    /// Notes the revisions in `request`, before it is applied to `keys`.
    fn add_request(
        &mut self,
        request: &InternalRaftRequest,
        keys: &KeyValues<'_>,
    ) -> Result<(), Error> {
        let compacted = request.compaction.as_ref().map(|compaction| compaction.revision);
        if let Some(revision) = compacted.filter(|revision| *revision > self.start.backup_revision)
        {
            self.suggest(revision, keys.revision());
            if self.start.revision < revision && revision <= keys.revision() {
                self.explained.insert((0, revision));
            }
        }

        for (_, _, txn) in request.txn.iter().flat_map(TxnRequest::iter) {
            let mut reads = txn.ops().map(|op| &op.request);
            self.is_inexact |=
                reads.any(|op| matches!(op, Some(Request::Range(read)) if read.revision != 0));
            txn.compare.iter().try_for_each(|compare| self.add_compare(compare, keys))?;
        }
        Ok(())
    }

    /// Notes whether the revision that `compare` names is one that its key has or had, and which
    /// starts would explain it.
    fn add_compare(&mut self, compare: &Compare, keys: &KeyValues<'_>) -> Result<(), Error> {
        let (named, is_create_revision) = match compare.target_union {
            Some(TargetUnion::ModRevision(named @ 1..)) => (named, false),
            Some(TargetUnion::CreateRevision(named @ 1..)) => (named, true),
            _ => return Ok(()),
        };
        let is_exact = matches!(
            CompareResult::try_from(compare.result),
            Ok(CompareResult::Equal | CompareResult::NotEqual)
        );
        if !is_exact || !compare.range_end.is_empty() {
            self.is_inexact |= named > self.start.backup_revision;
            return Ok(());
        }

        let current = keys.get(&compare.key)?;
        let current =
            current.map(|kv| if is_create_revision { kv.create_revision } else { kv.mod_revision });
        let puts = self.puts_since_restore.get(&compare.key);
        let key_and_revision = (crc32c(&compare.key), named);
        if current == Some(named) || puts.is_some_and(|puts| puts.binary_search(&named).is_ok()) {
            self.explained.insert(key_and_revision);
            self.pins.extend((named > self.start.revision).then_some(named));
        } else if puts.is_none() || named > self.start.revision {
            // After a key was written again, an older revision fails with every backup.
            self.doubts.insert(key_and_revision);
        }

        let candidates: Vec<i64> = match puts {
            Some(_) if is_create_revision => current.into_iter().collect(),
            puts => puts.into_iter().flatten().rev().take(RECENT_REVISIONS).copied().collect(),
        };
        candidates.into_iter().for_each(|revision| self.suggest(named, revision));
        Ok(())
    }

    /// Notes the start under which `revision` of this trial would be the one that a client has
    /// `named`.
    fn suggest(&mut self, named: i64, revision: i64) {
        let start = named.saturating_sub(revision.saturating_sub(self.start.revision));
        if self.start.is_far() && revision >= FAR && start >= self.start.backup_revision {
            self.suggested.push(start);
        }
    }
}
