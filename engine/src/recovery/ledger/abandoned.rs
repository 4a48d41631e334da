//! Finds the histories that a restore has left, among the parts that the caller did not name.
//!
//! Such a part is a doubt until the present history has a backup of its own: by then, somebody has chosen to live with the restore.

use super::{
    account::Ledger,
    logs::highest_named,
    parts::{DbAndLog, Error, Input},
    proof::Proof,
    records::Compared,
    stored::Stored,
    strays::Strays,
};
use crate::{
    base::time::Time,
    input::member::{FallCause, Opened, Stated},
    keyspace::mvcc::Record,
};

pub const ABANDONED: &str = "it is from before a restore, and the cluster has been backed up since";

impl Ledger {
    /// Whether a line from `from` on is open, and none suggests that the state is damaged.
    pub(super) fn may_be_abandoned(&self, from: usize) -> bool {
        let mut open = self.lines.iter().skip(from).filter(|line| line.is_open()).peekable();
        open.peek().is_some() && open.all(|line| !line.is_lost_since && !line.is_tied)
    }
}

impl Proof<'_, '_> {
    /// Whether the records allow that the state left the history of `old` by a restore: they have a common past, and `old` has nothing
    /// that was written since.
    pub fn has_parted_from(&self, old: &Stored<'_>) -> Result<bool, Error> {
        let (mut has_begun, mut shares_later, mut shares_last) = (false, false, false);
        for item in self.state.items() {
            let item = item?;
            if item.value.is_empty() {
                // A restore without a bump may have followed.
                (has_begun, shares_later) =
                    (Record::key_of(&item)?.revision.main >= self.state.least_start(), false);
                shares_last = false;
                continue;
            }
            let form = self.state.space.form();
            shares_last = old
                .item(item.key)?
                .is_some_and(|twin| form.is_same(item.value, (old.space.form(), twin.value)));
            shares_later |= has_begun && shares_last;
        }
        let found = Compared::of((old, old.revision), self.state, self.progress)?;
        Ok(found.records + found.creations > 0 && !shares_later && !shares_last)
    }
}

impl Strays<'_> {
    /// Whether a restore has left the history of this backup or copy.
    pub fn is_abandoned(&self, input: &Input<'_>) -> Result<bool, Error> {
        let part = DbAndLog::of(0, input, None)?;
        let is_replaced = match self.fall {
            Some(FallCause::Restore) => true,
            Some(FallCause::StepBack | FallCause::Unknown) => false,
            Some(FallCause::Order) | None => {
                self.has_later_backup(&part, input.opened.ok().and_then(last_written))
            }
        };
        Ok(is_replaced && part.db.map_or(Ok(true), |db| self.proof.has_parted_from(&db))?)
    }

    /// Whether the state contains a backup from after a restore that followed `part`, which was last written at `time`.
    fn has_later_backup(&self, part: &DbAndLog<'_>, time: Option<Time>) -> bool {
        let stated = |db: &Stored<'_>, time| Stated {
            time,
            revision: Some(db.revision),
            index: Some(db.index),
            members: db.members.clone(),
            ..Stated::default()
        };
        let old = match (&part.db, &part.log) {
            (Some(db), _) => stated(db, time),
            (None, Some(log)) => Stated {
                time,
                revision: Some(highest_named(log)),
                members: log.owner.into_iter().collect(),
                ..Stated::default()
            },
            (None, None) => return false,
        };
        let backups = self.proof.witnesses.iter().filter(|one| one.voice().is_none());
        backups
            .filter_map(|one| Some((one.db.as_ref()?, self.given.get(one.place)?.opened.ok()?)))
            .any(|(db, opened)| {
                let new = stated(db, last_written(opened));
                let is_above = old.revision > Some(0)
                    && Some(db.least_start()) > old.revision
                    && !old.is_surely_after(&new);
                new.follows_restore(&[&old])
                    && old.members.is_disjoint(&db.removed)
                    && (is_above || new.is_surely_after(&old))
            })
    }
}

/// When the log was last written, or else the db.
pub fn last_written(opened: &Opened) -> Option<Time> {
    let log = opened.files().and_then(|files| files.segments.last());
    let file = log.map_or(&opened.located().db, |(_, path)| path);
    // The files in a tar have only its time.
    file.ancestors()
        .find_map(|path| path.metadata().ok())
        .filter(|it| it.is_file())?
        .modified()
        .ok()
        .map(Time::from)
}
