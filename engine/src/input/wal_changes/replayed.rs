//! Proves the results of requests by applying them to an empty store. This needs every entry since
//! the first.

use hashbrown::HashMap;
use rayon::prelude::*;

use super::{
    Branch, EffectOnKeys, Outcome, RemovedKey, WriteKind,
    committed::Entries,
    parse::{Kind, Operation, ParsedRequest, Target},
    proofs::{Proofs, RequestProof, WriteDetails, WriteProof},
    stored::StoredState,
};
use crate::{
    base::limits::Limits,
    base::parallel,
    base::progress::{Interrupted, Progress},
    formats::pb::{entry::Decoded, wire::KeyValueRef},
    formats::wal::RequestOrigin,
    formats::{bolt::Db, wal::Log},
    input::replay::{
        self, Executed, FromStart, Line, Refusal, empty_db,
        kv::{Interval, NewRecord},
    },
    keyspace::schema::{MetaRecords, Store},
};

/// Number of entries that are decoded in parallel. Their values are copied meanwhile, and each can
/// have 1.5 MB.
const BATCH: usize = 32;

/// How far a replay got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replayed {
    /// It proved nothing, because the WAL does not begin with an empty store or the db contradicts
    /// the replay.
    Nothing,
    /// It stopped within the first run, at a request on which servers disagree.
    Partly,
    /// It proved every entry of the first run.
    FirstRun,
}

/// Replays the first run of `entries` on an empty store, and adds the results to `proofs`. The
/// replay is checked against the revision of the db when it reaches the db's last entry.
pub(super) fn prove<'a>(
    log: &Log<'a>,
    entries: &Entries<'a>,
    stored: Option<&StoredState<'a>>,
    proofs: &mut Proofs<'a>,
    progress: &dyn Progress,
) -> Result<Replayed, Interrupted> {
    let Some(run) = entries.runs.first() else { return Ok(Replayed::Nothing) };
    if entries.index(run.positions[0]) != 1 || log.restored().is_some() {
        return Ok(Replayed::Nothing);
    }

    let bytes = empty_db().unwrap_or_default();
    let Ok(db) = Db::from_bytes(&bytes, Limits::default()) else { return Ok(Replayed::Nothing) };
    let report = stored.and_then(|stored| stored.report);
    let line = report.map_or_else(|| Line::detect(&MetaRecords::default(), log), |it| it.line);
    let with_values = run
        .positions
        .par_iter()
        .any(|position| reads_values(&ParsedRequest::of(&entries.all[*position].entry)));
    let Ok(mut server) = FromStart::new(&Store::new(db), log, line, with_values) else {
        return Ok(Replayed::Nothing);
    };

    let db_state = stored.and_then(|stored| Some((stored.index, stored.revisions?.current)));
    let (mut values, mut replayed) = (LatestValues::default(), Replayed::FirstRun);
    // The first position that depends on the rules of a running server, until the db confirms the
    // replay.
    let mut first_undecided = None;
    let (mut active_alarms, mut are_rules_in_doubt) = (0_usize, false);
    'run: for batch in run.positions.chunks(BATCH) {
        progress.go_on()?;
        let decode = |position: &usize| {
            let entry = entries.all[*position].entry;
            (entry, Decoded::from_entry(&entry))
        };
        let decoded = parallel::map(batch, decode);
        for (position, (entry, decoded)) in batch.iter().zip(&decoded) {
            let records_before = server.keys().new_records().len();
            let Ok(Some(executed)) = server.apply(entry, decoded) else {
                replayed = Replayed::Partly;
                break 'run;
            };

            let revision = server.keys().revision();
            if server.is_undecided() {
                first_undecided.get_or_insert(*position);
            }
            match db_state.filter(|(index, _)| *index == entry.index) {
                Some((_, db_revision)) if db_revision == revision => first_undecided = None,
                Some(_) if first_undecided.is_some() => {
                    are_rules_in_doubt = true;
                    break 'run;
                }
                Some(_) => {
                    // The db did not begin empty, or it has lost writes.
                    proofs.forget_from(0);
                    return Ok(Replayed::Nothing);
                }
                None => {}
            }

            let records = server.keys().new_records().get(records_before..).unwrap_or_default();
            let parsed = ParsedRequest::of(entry);
            match parsed.kind {
                Kind::RaiseAlarm => active_alarms += 1,
                Kind::DisarmAlarm => active_alarms = active_alarms.saturating_sub(1),
                // A server that starts during an alarm checks permissions, and the running ones up
                // to 3.5 do not.
                Kind::NeverRefused if active_alarms > 0 => {
                    are_rules_in_doubt |=
                        RequestOrigin::of(0, entry.data).is_some_and(|it| it.publishes);
                }
                _ => {}
            }
            let request = RequestProof {
                outcome: outcome(parsed.kind, &executed),
                branch: executed.succeeded.map(Branch::of),
                revision: (!records.is_empty()).then_some(revision),
            };
            proofs.add(*position, request, values.prove_writes(&parsed, &executed, records));
        }
    }

    if are_rules_in_doubt && let Some(first_undecided) = first_undecided {
        proofs.forget_from(first_undecided);
        return Ok(Replayed::Partly);
    }
    Ok(replayed)
}

/// Whether the result of a request depends on a stored value.
fn reads_values(parsed: &ParsedRequest<'_>) -> bool {
    let mut tests = parsed.comparisons.iter().map(|comparison| comparison.test);
    tests.any(|test| matches!(test, None | Some((Target::Value(_), _))))
        || parsed.operations.iter().any(|it| it.kind == WriteKind::Put && it.value.is_none())
}

/// Converts the replay's result for a request of this `kind` into an [`Outcome`].
fn outcome(kind: Kind, executed: &Executed) -> Outcome {
    match executed.outcome {
        _ if kind == Kind::V2 => Outcome::Unknown,
        // The number of learners is a setting that no file contains.
        replay::Outcome::Refused(Refusal::TooManyLearners) => Outcome::Unknown,
        replay::Outcome::Refused(_) => Outcome::Refused,
        _ if executed.succeeded == Some(false) => Outcome::ComparisonFailed,
        replay::Outcome::Applied | replay::Outcome::RemovedSelf => Outcome::Applied,
    }
}

/// The last value of each key, borrowed from the WAL. The replay itself only has copies.
#[derive(Default)]
struct LatestValues<'a>(HashMap<&'a [u8], &'a [u8]>);

impl<'a> LatestValues<'a> {
    /// Returns a proof for each operation of a request, by assigning the new `records` to the
    /// operations in order.
    fn prove_writes(
        &mut self,
        parsed: &ParsedRequest<'a>,
        executed: &Executed,
        mut records: &[NewRecord],
    ) -> Vec<WriteProof<'a>> {
        let mut has_write_run = executed.writes.iter();
        let proof = |operation: &Operation<'a>| {
            let has_run =
                operation.kind == WriteKind::RevokeLease || has_write_run.next() == Some(&true);
            match operation.kind {
                _ if !has_run => WriteProof::of(EffectOnKeys::Unchanged),
                WriteKind::Put => self.prove_put(operation, records.split_off_first()),
                _ => self.prove_delete(operation, &mut records),
            }
        };
        parsed.operations.iter().map(proof).collect()
    }

    /// Returns the proof of a put that wrote `record`, and remembers the value of its key.
    fn prove_put(&mut self, put: &Operation<'a>, record: Option<&NewRecord>) -> WriteProof<'a> {
        let Some((record, kv)) = record.and_then(|it| Some((it, decode(it)?))) else {
            return WriteProof::default();
        };
        let value = put.value.or_else(|| self.0.get(put.key).copied());
        self.0.insert(put.key, value.unwrap_or_default());
        let kept_details =
            || Box::new(WriteDetails { value, lease: Some(kv.lease), ..WriteDetails::default() });
        WriteProof {
            effect: EffectOnKeys::Changed,
            sub: u32::try_from(record.key.revision.sub).ok(),
            version: kv.version,
            create_revision: kv.create_revision,
            details: put.keeps_value_or_lease().then(kept_details),
        }
    }

    /// Returns the proof of a deletion or a revocation, and takes its tombstones from the front of
    /// `records`.
    fn prove_delete(
        &mut self,
        operation: &Operation<'a>,
        records: &mut &[NewRecord],
    ) -> WriteProof<'a> {
        let keys = match operation.kind {
            WriteKind::RevokeLease => Interval::ALL,
            _ => Interval::new(operation.key, operation.range_end),
        };
        let mut removed = Vec::new();
        while let Some((record, rest)) = records.split_first()
            && let Some(kv) =
                decode(record).filter(|kv| record.key.tombstone && keys.contains(kv.key))
        {
            if let Some((key, _)) = self.0.remove_entry(kv.key) {
                removed.push(RemovedKey { key, sub: Some(record.key.revision.sub) });
            }
            *records = rest;
        }

        let Some(first) = removed.first() else { return WriteProof::of(EffectOnKeys::Unchanged) };
        let mut proof = WriteProof::of(EffectOnKeys::Changed);
        if operation.kind == WriteKind::Delete {
            proof.sub = first.sub.and_then(|sub| u32::try_from(sub).ok());
        } else {
            let details = WriteDetails { removed, is_complete: true, ..WriteDetails::default() };
            proof.details = Some(Box::new(details));
        }
        proof
    }
}

fn decode(record: &NewRecord) -> Option<KeyValueRef<'_>> {
    KeyValueRef::decode(&record.value).ok()
}
