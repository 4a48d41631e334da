//! Finds the changed values of a db with the entries before the damage of its log.

use super::{AgainstError, compare::is_same_but_value};
use crate::{
    base::progress::Progress,
    input::member::{Opened, Options},
    input::replay::Report,
    keyspace::mvcc::{self, KeySpace, Record},
    keyspace::schema::{RecordKey, Store},
};

/// A record as the log wrote it.
pub(super) struct RightRecord {
    pub at: RecordKey,
    pub key: Vec<u8>,
    pub record: Vec<u8>,
}

/// The records to which the db gives another value. Empty also if the log cannot show that, as without its beginning.
pub(super) fn right_records(
    opened: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Vec<RightRecord>, AgainstError> {
    // The damage may be such that no entry can be applied. The diagnosis has reported it.
    let made = last_intact(opened).and_then(|to| opened.log_alone(to, options, progress).ok());
    progress.go_on().map_err(mvcc::Error::from)?;
    let is_certain = |it: &Report| it.divergent.is_empty() && it.undecided.is_none();
    let Some(made) = made.filter(|it| it.report().is_some_and(is_certain)) else {
        return Ok(Vec::new());
    };
    let right = differing(opened, &made);
    made.check()?;
    Ok(right?)
}

/// The last committed entry of the db up to which the log has all since the first.
fn last_intact(opened: &Opened) -> Option<u64> {
    let (log, report) = (opened.raft_files()?.as_log(), opened.report()?);
    if !opened.wal()?.is_complete() || log.overridden_by_force(report.target.alone).is_some() {
        return None;
    }
    let entries = log.effective().into_iter().map(|logged| logged.entry.index);
    let (last, _) = entries.zip(1..).take_while(|(index, next)| index == next).last()?;
    Some(last.min(report.consistent_index).min(log.hard_state.commit?))
}

/// Compares only the records that both have, because a lost entry may have been a compaction.
fn differing(opened: &Opened, made: &Opened) -> Result<Vec<RightRecord>, mvcc::Error> {
    let ours = KeySpace::open(&Store::new(opened.database()?))?;
    let theirs = KeySpace::open(&Store::new(made.database()?))?;
    let mut right = Vec::new();
    let (Some(own), Some(logged)) = (ours.bucket(), theirs.bucket()) else { return Ok(right) };
    for item in logged.items() {
        let item = item?;
        let stored = own.item(item.key)?;
        if let Some(stored) =
            stored.filter(|it| !ours.form().is_same(it.value, (theirs.form(), item.value)))
        {
            let Record { key: at, kv } = Record::decode(&item)?;
            // Then the server may have numbered its writes differently, and no record can be trusted to match.
            if !Record::decode(&stored).is_ok_and(|it| is_same_but_value(&it.kv, &kv)) {
                return Ok(Vec::new());
            }
            right.push(RightRecord { at, key: kv.key.to_vec(), record: item.value.to_vec() });
        }
    }
    Ok(right)
}
