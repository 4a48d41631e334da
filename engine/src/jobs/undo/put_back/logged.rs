//! Takes keys from a WAL whose beginning is purged. A write counts only if the files prove its
//! outcome.

use std::collections::BTreeMap;

use super::{Options, Taken};
use crate::{
    base::progress::Progress,
    error::{Cause, Error, Hint},
    formats::pb::kvpb::PutRequest,
    input::member,
    input::replay::{BootError, Commit, kv::Interval},
    input::wal_changes::{Branch, EffectOnKeys, Outcome, Request, WalChanges, Write, WriteKind},
    jobs::Input,
};

/// The last put of each key, or `None` if the key's state is uncertain.
type LastPuts<'a> = BTreeMap<&'a [u8], Option<PutRequest>>;

/// Returns the keys that the WAL itself has written. Returns `None` unless the caller asked for the
/// WAL alone, and it cannot rebuild the db because it is purged or begins with a restore.
pub(super) fn take_from_wal(
    input: &Input,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Taken>, Error> {
    let is_purged = matches!(
        input.wal_replay_failure().and_then(|why| why.boot()),
        Some(BootError::NoBase { .. } | BootError::Gap(_))
    );
    let is_restored = input.wal().is_some_and(|wal| wal.restored.is_some());
    let is_wanted = options.reading.from_wal && options.revision == 0 && (is_purged || is_restored);
    let Some(files) = input.raft_files().filter(|_| is_wanted) else { return Ok(None) };

    let log = files.as_log();
    let to = options.reading.to.or(log.last_index()).unwrap_or_default();
    let entries = log.unbroken_to(if options.reading.commit == Commit::Known {
        to.min(log.hard_state.commit())
    } else {
        to
    });
    if entries.is_empty() {
        return Err(Error::new(Cause::Option(format!("the WAL has no entry {to}").into()))
            .at(&input.located().path)
            .hint(Hint::OtherEnd));
    }

    // No key is taken from the db, but its records prove the outcomes of requests.
    let db_options =
        member::Options { from_wal: false, to: None, ..options.reading.without_salvage() };
    let with_db = Input::open(&input.located().path, &db_options, progress)?;
    let wal = WalChanges::read_without_assumption(&with_db, progress)?;

    let mut keys = LastPuts::new();
    for request in entries.iter().filter_map(|logged| wal.at(logged.segment, logged.offset)) {
        for write in &request.writes {
            if write.kind != WriteKind::Put || options.which.has(write.key) {
                apply(&mut keys, write, effect_of(&request, write, options));
            }
        }
    }

    let uncertain =
        keys.iter().filter(|(_, put)| put.is_none()).map(|(key, _)| key.to_vec()).collect();
    let puts = keys.into_values().flatten().collect();
    with_db.check()?;
    Ok(Some(Taken { puts, uncertain, ..Taken::default() }))
}

/// Returns the effect of a write on its keys. An unknown effect counts as a change if the write has
/// no condition, and it is either a deletion that was applied or the caller accepts unproven
/// writes.
fn effect_of(request: &Request<'_>, write: &Write<'_>, options: &Options) -> EffectOnKeys {
    let is_on_failure = write.branch == Some(Branch::Failure)
        || write.nested.is_some_and(|nested| nested.branch == Branch::Failure);
    let is_unconditional = !request.is_conditional && !is_on_failure;
    // If etcd has executed a deletion, the keys are absent afterwards, whether they existed or not.
    let was_executed = request.outcome == Outcome::Applied && write.kind != WriteKind::Put;
    match write.effect {
        EffectOnKeys::Unknown if is_unconditional && (was_executed || options.include_unproven) => {
            EffectOnKeys::Changed
        }
        effect => effect,
    }
}

/// Applies a write to `keys`. If its effect is unknown, the keys that it touches become uncertain.
fn apply<'a>(keys: &mut LastPuts<'a>, write: &Write<'a>, effect: EffectOnKeys) {
    match (write.kind, effect) {
        // The server is asked later whether a lease still exists.
        (_, EffectOnKeys::Unchanged) | (WriteKind::RevokeLease, _) => {}
        (WriteKind::Put, _) => {
            let content = write.value.zip(write.lease).filter(|_| effect == EffectOnKeys::Changed);
            let put = content.map(|(value, lease)| PutRequest {
                key: write.key.to_vec(),
                value: value.to_vec(),
                lease,
                ..PutRequest::default()
            });
            keys.insert(write.key, put);
        }
        (WriteKind::Delete | WriteKind::DeleteRange, _) => {
            let interval = Interval::new(write.key, write.range_end);
            let from_start = keys.range(write.key..).map(|(key, _)| *key);
            for key in Vec::from_iter(from_start.take_while(|key| interval.contains(key))) {
                match effect {
                    EffectOnKeys::Changed => keys.remove(key),
                    _ => keys.insert(key, None),
                };
            }
        }
    }
}
