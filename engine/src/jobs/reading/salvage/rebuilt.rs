//! Replaces a damaged db by the state of its WAL, if the WAL has every entry since the first.

use super::SalvageContext;
use crate::{
    error::Error,
    forensics::salvage::{Report, is_continued_by},
    formats::bolt::Db,
    input::member::{self, Opened, WalFacts},
};

/// Returns the state that the WAL creates alone, if it has everything that the db had.
/// `salvaged_db` is what remains of the db, as `salvage_report` describes it.
pub(super) fn rebuild_from_complete_wal(
    salvage: &SalvageContext<'_>,
    salvaged_db: &[u8],
    salvage_report: &Report,
) -> Result<Option<Opened>, Error> {
    let SalvageContext { input, reading, limits, progress, .. } = *salvage;
    let wal_only_options = member::Options {
        from_wal: true,
        wal_dir: reading.wal_dir.clone(),
        commit: reading.commit,
        ..reading.file_access_only()
    };

    let rebuilt = match member::open(&input.located().path, &wal_only_options, progress) {
        Ok(rebuilt) => rebuilt,
        Err(member::Error::Interrupted(interrupted)) => return Err(interrupted.into()),
        Err(
            error @ (member::Error::Open { .. }
            | member::Error::Wal(_)
            | member::Error::Moved { .. }),
        ) => return Err(error.into()),
        // The salvage goes on with what the db has.
        Err(_wal_is_insufficient) => return Ok(None),
    };
    rebuilt.check()?;

    let is_wal_complete = rebuilt.wal().is_some_and(WalFacts::can_rebuild_db)
        && rebuilt.wal_replay().is_some_and(|replay| {
            let omits_entries_after_zeroed_sector = replay.unsynced != 0;
            replay.broken.is_none() && !omits_entries_after_zeroed_sector
        });
    let salvaged_db = Db::from_bytes(salvaged_db, limits)?;
    if !is_wal_complete {
        return Ok(None);
    }

    let is_members_own_wal = reading.wal_dir.is_none();
    let has_all_salvaged_data = is_continued_by(
        &salvaged_db,
        salvage_report,
        &rebuilt.database()?,
        is_members_own_wal,
        progress,
    )?;
    Ok(has_all_salvaged_data.then_some(rebuilt))
}
