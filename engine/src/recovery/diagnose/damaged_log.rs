//! Finds the changed values of a db with the entries before the damage of its log.

use super::{AgainstError, compare::is_same_but_value};
use crate::{
    base::progress::Progress,
    input::member::{Opened, Options, WalComparison},
    input::replay::Report,
    keyspace::mvcc::{self, KeySpace, Record},
    keyspace::schema::{RecordKey, Store},
};

/// A record of the db that the log wrote differently.
pub(super) struct Changed {
    pub at: RecordKey,
    pub key: Vec<u8>,
    /// The right record, if only the value differs. Repairing a key here and not after the damage would split its history.
    pub right: Option<Vec<u8>>,
}

/// The records that differ. Empty also if the log cannot show that, as without its beginning.
pub(super) fn changed_records(
    opened: &Opened,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Vec<Changed>, AgainstError> {
    // The damage may be such that no entry can be applied. The diagnosis has reported it.
    let made = last_intact(opened).and_then(|to| opened.log_alone(to, options, progress).ok());
    progress.go_on().map_err(mvcc::Error::from)?;
    let is_certain = |it: &Report| it.divergent.is_empty() && it.undecided.is_none();
    let Some(made) = made.filter(|it| it.report().is_some_and(is_certain)) else {
        return Ok(Vec::new());
    };
    let changed = differing(opened, &made);
    made.check()?;
    opened.wal_comparison.get_or_init(|| WalComparison::Oldest);
    Ok(changed?)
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
fn differing(opened: &Opened, made: &Opened) -> Result<Vec<Changed>, mvcc::Error> {
    let ours = KeySpace::open(&Store::new(opened.database()?))?;
    let theirs = KeySpace::open(&Store::new(made.database()?))?;
    let (Some(own), Some(logged)) = (ours.bucket(), theirs.bucket()) else { return Ok(Vec::new()) };
    let (mut changed, mut confirmed, mut unmatched) = (Vec::new(), 0, 0_usize);
    for item in logged.items() {
        let item = item?;
        let Some(stored) = own.item(item.key)? else { continue };
        let mut is_same_write = ours.form().is_same(stored.value, (theirs.form(), item.value));
        if !is_same_write {
            let Record { key: at, kv } = Record::decode(&item)?;
            is_same_write = Record::decode(&stored).is_ok_and(|it| is_same_but_value(&it.kv, &kv));
            let right = is_same_write.then(|| item.value.to_vec());
            changed.push(Changed { at, key: kv.key.to_vec(), right });
        }
        // Another write at this revision may mean that the server numbered its writes differently from here on. As many
        // matching writes after it rule that out.
        unmatched = if is_same_write { unmatched.saturating_sub(1) } else { unmatched + 1 };
        if unmatched == 0 {
            confirmed = changed.len();
        }
    }
    changed.truncate(confirmed);
    Ok(changed)
}
