//! Opens an input for a job that only reads, and salvages it if it is damaged.
//!
//! The salvaged db is an unnamed temporary file. That of an encrypted input stays in memory, like its plaintext.

use std::{
    io::{BufWriter, Write as _},
    path::Path,
};

use super::{
    Apart, Connected, Filled, FromWal, MemberLog, Salvage, Surveyed, damage::Damage,
    history::History, losses::Account, tail::before_first_without_effect,
};
use crate::{
    base::{limits::Limits, progress::Progress, source::Source},
    error::{Cause, Error, ErrorKind},
    forensics::salvage::{self, Plan, Report, Survey},
    formats::bolt::Db,
    input::archive::Spool,
    input::member::{self, Opened, Options, SalvagedDb, Unpack},
    input::replay::{self, Base, empty_db},
    jobs::{
        Input,
        reading::input::{of_archive, refused},
    },
    keyspace::snapshot::{Depth, Image},
};

/// Opens `path` like [`member::open`], checks all of it, and replaces a damaged db with what can be read of it.
///
/// # Errors
/// As [`member::open`], and if neither a record nor a WAL is left, or a damaged db is to be read up to a raft index.
pub(in crate::jobs::reading) fn open(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let reading = Options {
        unpacking: options.unpacking.salvaging(),
        unpack: Unpack::Pages(None),
        depth: Depth::All,
        ..options.clone()
    };
    let opened = match member::open(path, &reading, progress) {
        // No WAL is applied to a snapshot whose checksum fails.
        Err(member::Error::Digest { .. }) if reading.wal_dir.is_some() => {
            member::open(path, &reading.for_file(), progress)
        }
        opened => opened,
    };
    let input = Input::from(opened.map_err(|error| refused(path, error))?);
    let salvaged = salvaged(&input, &reading, progress).map_err(|error| input.root_cause(error))?;
    input.settle()?;
    Ok(match salvaged {
        Some((file, db)) => input.into_opened().salvaged(file, db),
        None => input.into_opened(),
    })
}

/// Returns the damaged file of `input` and the db that replaces it, or `None` if the input is to be read as it is.
fn salvaged(
    input: &Input,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Option<(Source, SalvagedDb)>, Error> {
    let Some(damage) = Damage::find(input, reading, progress)? else { return Ok(None) };
    let path = &input.located().path;
    if reading.to.is_some() {
        let why = "cannot select data by raft index because the db is damaged: specify a revision instead";
        return Err(Error::new(Cause::Option(why.into())).at(path));
    }
    let is_member = input.located().member.is_some();
    let file = input.db_file(reading.access)?;
    let image = if is_member { Image::of_member(file.bytes()) } else { Image::split(file.bytes()) };
    let wal = input.files().zip(input.raft_files()).filter(|_| is_member);
    let wal = wal.map(|(files, raft)| MemberLog { files, raft, commit: reading.commit, to: None });
    let salvage = Salvage { input, image, wal, reading, limits: Limits::default(), progress };
    let mut account = Account::new(path, damage);
    let Surveyed { plan, log, .. } = salvage.survey(false)?;
    let state = match save(&salvage, plan) {
        Ok((_, report)) if is_replaced(input, &report) => return Ok(None),
        // A list of changes needs their exact revisions. Other jobs gain more from the newest values.
        Ok((saved, report)) if reading.changes.is_some() => {
            let state = with_wal(&salvage, saved.try_clone()?, &report, log, &mut account)?;
            without_unreliable_tail(&salvage, state, &saved, &mut account)?
        }
        Ok((saved, report)) => with_wal(&salvage, saved, &report, log, &mut account)?,
        Err(error) if matches!(error.cause(), Cause::Salvage(salvage::Error::Nothing { .. })) => {
            // The job's own refusal says what kind of file this is.
            let is_foreign = input.db().is_err_and(|error| error.kind() == ErrorKind::NotEtcd);
            let has_wal = input.wal().is_some_and(|wal| wal.segments > 0);
            if input.rebuilt().is_some() || (is_foreign && !has_wal) {
                return Ok(None);
            }
            if !has_wal {
                return Err(Cause::Incomplete(error.to_string()).into());
            }
            account.nothing_read();
            let empty = empty_db().map_err(member::Error::from)?;
            State { source: Source::from_bytes(empty), report: None }
        }
        Err(error) => return Err(error),
    };
    let db = account.finish(state.source, state.report, progress)?;
    Ok(Some((file, db)))
}

/// Whether `input` comes from an intact WAL alone, which reaches as far as the db that `report` describes.
fn is_replaced(input: &Input, report: &Report) -> bool {
    input.report().is_some_and(|replay| replay.base == Base::Empty && replay.broken.is_none())
        && input.known_revisions().is_some_and(|(revision, _)| revision >= report.revision)
}

/// A salvaged db, and the result of applying the WAL to it.
struct State {
    source: Source,
    report: Option<replay::Report>,
}

/// Writes the readable records, without the compaction mark that would hide them from a reader.
fn save(salvage: &Salvage<'_>, plan: Plan<'_>) -> Result<(Source, Report), Error> {
    temporary(salvage, |out| {
        let txid = plan.txid();
        let (unsealed, report) = plan.keeping_history().write(out, salvage.progress)?;
        unsealed.seal(txid)?;
        Ok(report)
    })
}

/// Lets `write` fill a temporary file, and opens that for reading.
fn temporary<T>(
    salvage: &Salvage<'_>,
    write: impl FnOnce(&mut BufWriter<Spool>) -> Result<T, salvage::Error>,
) -> Result<(Source, T), Error> {
    let (path, reading) = (&salvage.input.located().path, salvage.reading);
    let spool = reading.unpacking.spool().map_err(of_archive(path))?;
    let mut out = BufWriter::with_capacity(1 << 20, spool);
    let written = write(&mut out).map_err(|error| salvage.name(error))?;
    out.flush().map_err(of_archive(path))?;
    Ok((out.get_ref().source(path, reading.access).map_err(of_archive(path))?, written))
}

/// Adds to the `saved` db what the WAL has: its lost records, and the entries after it.
fn with_wal(
    salvage: &Salvage<'_>,
    saved: Source,
    report: &Report,
    log: Option<Result<Connected<'_>, Apart>>,
    account: &mut Account,
) -> Result<State, Error> {
    account.pages(report);
    match salvage.lost_records(saved.bytes(), report, log.as_ref())? {
        Some(FromWal::Rebuilt { db, replay }) => {
            account.rebuilt();
            return Ok(State { source: db, report: Some(*replay) });
        }
        Some(FromWal::Filled(filled)) => return with_history(salvage, &filled, &saved, account),
        None => account.records(report),
    }
    let Some(log) = log else {
        // The WAL of another directory is only applied to a file that can be compared with it.
        let applied = salvage.input.report().cloned();
        if salvage.reading.wal_dir.is_some() && applied.is_none() {
            account
                .not_applied("cannot verify that the WAL continues from where the damaged db ends");
        }
        return Ok(State { source: saved, report: applied });
    };
    let (source, replayed) = replayed(salvage, saved, log)?;
    match &replayed {
        Ok(replayed) if replayed.applied > 0 => {
            account.replayed(report.revision, replayed.consistent_index);
        }
        Ok(_) => {}
        Err(why) => account.not_applied(why),
    }
    Ok(State { source, report: replayed.ok() })
}

/// Combines the `filled` db with the old versions in the `saved` one.
fn with_history(
    salvage: &Salvage<'_>,
    filled: &Filled,
    saved: &Source,
    account: &mut Account,
) -> Result<State, Error> {
    let Salvage { limits, progress, .. } = *salvage;
    let filled_db = Db::from_bytes(filled.db.bytes(), limits)?;
    let history = History::of(filled_db, Db::from_bytes(saved.bytes(), limits)?, progress)?;
    let state = written(salvage, &history, None)?;
    filled.db.check()?;
    saved.check()?;
    account.filled(filled, &history.left_out);
    Ok(state)
}

/// Ends `state` before the first replayed entry after which its revisions may differ from the member's.
fn without_unreliable_tail(
    salvage: &Salvage<'_>,
    state: State,
    saved: &Source,
    account: &mut Account,
) -> Result<State, Error> {
    let Salvage { limits, progress, .. } = *salvage;
    let Some((start, wal)) = account.unreliable_replay().zip(salvage.wal) else { return Ok(state) };
    let mut entries = wal.raft.as_log().effective();
    if let Some(report) = &state.report {
        entries.retain(|logged| logged.entry.index <= report.applied_to());
    }
    let db = Db::from_bytes(state.source.bytes(), limits)?;
    let Some(end) = before_first_without_effect(db, start, &entries, progress)? else {
        return Ok(state);
    };
    let mut history = History::of(db, Db::from_bytes(saved.bytes(), limits)?, progress)?;
    history.end_at(end);
    let earlier = written(salvage, &history, Some(end.index))?;
    state.source.check()?;
    saved.check()?;
    account.ended_at(end);
    Ok(earlier)
}

/// Writes `history`, which has all entries of the WAL, or those up to the raft index `to`.
fn written(salvage: &Salvage<'_>, history: &History<'_>, to: Option<u64>) -> Result<State, Error> {
    let (source, ()) = temporary(salvage, |out| history.write(out))?;
    // No entry is left to apply. The report only tells the jobs that the WAL leads to this state.
    let survey =
        Survey::read(source.bytes(), salvage.progress).map_err(|error| salvage.name(error))?;
    let connect = |wal| MemberLog { to, ..wal }.connect(&survey, salvage.limits);
    let log = salvage.wal.map_or(Ok(Err(Apart::NoLog)), connect)?;
    drop(survey);
    let (source, replayed) = replayed(salvage, source, log)?;
    let mut report = replayed.ok();
    if let Some(report) = &mut report {
        // The caller has not asked for that end.
        report.target.to = None;
    }
    Ok(State { source, report })
}

/// Applies `log` to the db `source`. If that is not possible, returns the db as it is, and the reason.
fn replayed(
    salvage: &Salvage<'_>,
    source: Source,
    log: Result<Connected<'_>, Apart>,
) -> Result<(Source, Result<replay::Report, Apart>), Error> {
    let log = match log {
        Ok(log) => log,
        Err(why) => return Ok((source, Err(why))),
    };
    let db = Db::from_bytes(source.bytes(), salvage.limits)?;
    let replayed = match log.apply(&db, salvage.progress)? {
        Ok(replayed) => replayed,
        Err(error) => return Ok((source, Err(Apart::Refused(error.to_string())))),
    };
    let source = match &replayed.patched {
        Some(patched) => source.overlaid(patched.offset, &patched.writes())?,
        None => source,
    };
    Ok((source, Ok(replayed.report)))
}
