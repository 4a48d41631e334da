//! Opens the path of a member's `snap/db` with the WAL that lies beside it.
//!
//! After a crash, the db alone lacks acknowledged writes. Users still name it, because that is the
//! path that bbolt's tools take.

use std::{
    error::Error as _,
    iter,
    path::{Path, PathBuf},
};

use super::{Error, Opened, Options, open};
use crate::{
    base::finding::{Code, Finding, Place},
    base::progress::Progress,
    input::datadir::dir_with_wal_of,
};

impl Options {
    /// Returns a copy with which the path of a member's `snap/db` stands for the whole member. It
    /// is for jobs about a member's keys, whichever of its paths the caller has named.
    pub(crate) fn with_adjacent_wal(&self) -> Self {
        self.with_job(|job| job.applies_adjacent_wal = true)
    }

    /// Returns a copy for a job that describes the file at `path` alone, as etcdutl does. A WAL
    /// beside that file is ignored, unless another option needs it.
    pub(crate) fn without_adjacent_wal(&self, path: &Path) -> Self {
        let is_db_alone = !self.requires_wal() && dir_with_wal_of(path).is_some();
        Self { no_wal: self.no_wal || is_db_alone, ..self.clone() }
    }

    /// Returns the data dir or member dir to open instead of `path`, if `path` is a member's db and
    /// the job wants the WAL beside it.
    pub(super) fn dir_with_adjacent_wal(&self, path: &Path) -> Option<PathBuf> {
        let is_wanted = self.job.applies_adjacent_wal && !self.no_wal && self.wal_dir.is_none();
        if is_wanted { dir_with_wal_of(path) } else { None }
    }
}

/// Opens the member in `dir`. If its WAL cannot be applied, opens `db` alone, with a finding.
pub(super) fn open_db_with_wal(
    db: &Path,
    dir: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let options = &options.with_job(|job| job.applies_adjacent_wal = false);
    let member = open(dir, options, progress);
    if options.requires_wal() {
        return member;
    }

    let reason = match member {
        Ok(member) => {
            let Some(failure) = member.wal_replay_failure() else { return Ok(member) };
            // The files of a running server may only seem not to fit together.
            member.check()?;
            failure.to_string()
        }
        Err(error) if matches!(error, Error::Interrupted(_)) || error.is_due_to_changed_files() => {
            return Err(error);
        }
        Err(error) => message_with_cause(&error),
    };

    let mut db_alone = open(db, options, progress)?;
    let message = format!(
        "the WAL beside this db could not be applied, so the latest writes may be missing: {reason}"
    );
    db_alone.remarks.push(Finding::damage(Code::Replay, Place::File, message));
    Ok(db_alone)
}

/// Formats `error` together with its innermost cause.
fn message_with_cause(error: &Error) -> String {
    match iter::successors(error.source(), |cause| (*cause).source()).last() {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}
