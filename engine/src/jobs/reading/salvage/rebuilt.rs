//! Replaces a damaged db by the state of its WAL, if the WAL has every entry since the first.

use super::Salvage;
use crate::{
    error::Error,
    forensics::salvage::{Report, is_continued_by},
    formats::bolt::Db,
    input::member::{self, Opened, WalFacts},
};

/// Returns the state that the WAL creates alone, if it has everything that the db had. `saved` is what remains of the db,
/// as `report` describes it.
pub(super) fn rebuilt(
    salvage: &Salvage<'_>,
    saved: &[u8],
    report: &Report,
) -> Result<Option<Opened>, Error> {
    let Salvage { input, reading, limits, progress, .. } = *salvage;
    let alone = member::Options {
        from_wal: true,
        wal_dir: reading.wal_dir.clone(),
        commit: reading.commit,
        ..reading.for_file()
    };
    let opened = match member::open(&input.located().path, &alone, progress) {
        Ok(opened) => opened,
        Err(member::Error::Interrupted(interrupted)) => return Err(interrupted.into()),
        Err(
            error @ (member::Error::Open { .. }
            | member::Error::Wal(_)
            | member::Error::Moved { .. }),
        ) => return Err(error.into()),
        // The salvage goes on with what the db has.
        Err(_) => return Ok(None),
    };
    opened.check()?;
    let is_complete = opened.wal().is_some_and(WalFacts::is_complete)
        && opened.report().is_some_and(|log| log.broken.is_none() && log.unsynced == 0);
    let saved = Db::from_bytes(saved, limits)?;
    let is_own = reading.wal_dir.is_none();
    let replaces =
        is_complete && is_continued_by(&saved, report, &opened.database()?, is_own, progress)?;
    Ok(replaces.then_some(opened))
}
