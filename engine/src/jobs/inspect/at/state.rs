//! Applies [`Options::moment`] for the jobs that read a whole db, and therefore take no revision.

use std::{path::Path, sync::Arc};

use super::{RevisionChoice, choose};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::progress::Progress,
    error::{Cause, Error},
    input::clock::Clock,
    input::member::{Moment, Opened, Options},
    jobs::{
        Input, ask,
        reading::input::archive_error_at,
        writing::{scratch, verified},
    },
    keyspace::mvcc::{Cut, Part},
    keyspace::rewrite::Rewrite,
    keyspace::schema::Store,
    keyspace::snapshot::{self, TRAILER},
};

impl Input {
    /// Returns this input without the revisions after the moment of `reading`, which must be the
    /// options that it was opened with. If there are such revisions, this writes a temporary copy
    /// of the db.
    pub(crate) fn at_moment(
        &self,
        reading: &Options,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let revision = match reading.moment {
            Some(Moment::Revision(revision)) => revision,
            Some(Moment::At(time)) if !self.is_continuous_archive() => {
                choose(self, time, RevisionChoice::Possible, progress)?.revision
            }
            Some(Moment::Before(time)) if !self.is_continuous_archive() => {
                choose(self, time, RevisionChoice::Certain, progress)?.revision
            }
            _ => 0,
        };
        if revision == 0 || revision == self.revisions()?.current {
            return Ok(Arc::clone(&self.opened).into());
        }

        let (db, path) = (self.db()?, &self.located().path);
        // The copy gets new pages and a new digest, which would hide damage.
        verified(self, &self.image(), scratch(None).as_ref(), progress)?;
        let part = Part { revision: Some(revision), ..Part::all_keys_at_newest_revision() };
        let cut = Cut::part(&Store::new(db), &self.key_space(progress)?, &part, progress)
            .map_err(|error| self.add_context_to_mvcc_error(error))?;
        let warning = partial_rollback_warning(
            revision,
            self.revisions()?.current,
            cut.summary().orphans.len(),
        );

        let mut spool = reading.unpacking.spool().map_err(archive_error_at(path))?;
        let written = snapshot::compact_stream(&Rewrite::with_cut(db, cut)?, &mut spool, progress)?;
        self.check()?;
        let mut source = spool.source(path, reading.access).map_err(archive_error_at(path))?;
        if !self.is_snapshot() {
            source = source.overlaid(written.bytes - TRAILER as u64, &[])?;
        }
        Ok(Opened::from_earlier_revision(&self.opened, source, warning).into())
    }
}

/// Warns that only the keys were rolled back to `revision`. `orphans` is the number of keys whose
/// lease does not exist at the `newest` revision.
fn partial_rollback_warning(revision: i64, newest: i64, orphans: usize) -> Finding {
    let mut message = format!(
        "the keys are from revision {revision}, but leases, users, alarms and the raft index are from revision {newest}, so no WAL can be applied to this data"
    );
    if orphans > 0 {
        let keys = counted(orphans as u64, "key has", "keys have");
        message += &format!("; {keys} a lease that no longer exists; such keys will not expire");
    }
    Finding::warning(Code::MomentNotReached, Place::File, message)
}

/// Returns the options for a job that reads data without revisions, such as leases and users. A db
/// has no history of these, so the WAL is applied only up to the entry that wrote the requested
/// revision, or a continuous archive is opened at the requested time.
pub(crate) fn options_for_unversioned(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Options, Error> {
    let Some(moment) = reading.moment else { return Ok(reading.clone()) };
    let reading = reading.following_moment();
    let refuse = |why: String| {
        let message =
            format!("a db keeps no history of leases, users, members or alarms, and {why}");
        Err(Error::new(Cause::Option(message.into())).at(path))
    };

    let last_index = ask(
        path,
        &reading.without_hash_check().accepting_loss(),
        progress,
        |input| {
            let revision = match moment {
            Moment::Revision(revision) => revision,
            _ if input.is_continuous_archive() => return Ok(None),
            _ => return refuse("only a continuous archive records the time of each change; for a WAL, specify a revision or a raft index".to_owned()),
        };
            let space = input.key_space(progress)?;
            let revision = space.readable(Some(revision))?;
            let clock = input.wal_replay().map(|_| Clock::read(input, progress)).transpose()?;
            match clock.and_then(|clock| clock.entry_that_created_revision(revision)) {
                Some(entry) => Ok(Some(entry.index)),
                None if revision == space.current_revision() => Ok(None),
                None => refuse(format!(
                    "no WAL contains the entry that wrote revision {revision}; specify a backup from that point in time or a continuous archive"
                )),
            }
        },
    )?;
    Ok(Options {
        to: last_index.answer.or(reading.to),
        ..reading.with_job(|job| job.open_input_cache = None)
    })
}

/// Refuses a `moment` that cannot be read from the newest state of a continuous archive: a
/// compacted revision, or any time, because a time may lie in another history. Other inputs always
/// pass.
pub(crate) fn require_within_newest(opened: &Opened, moment: Moment) -> Result<(), Error> {
    let has_revision = matches!((moment, opened.known_revisions()), (Moment::Revision(wanted), Some(revisions)) if revisions.compacted <= wanted);
    if has_revision || !opened.is_continuous_archive() {
        return Ok(());
    }
    let why = "when a continuous archive is combined with other inputs, only its newest data is used. To read older data, pass the continuous archive alone. If the archive ends before the point you need, also specify the member's WAL dir";
    Err(Error::new(Cause::Option(why.into()))
        .at(&opened.located().path)
        .with_message_prefix("nothing was written"))
}
