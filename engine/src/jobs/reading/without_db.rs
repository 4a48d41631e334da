//! Lets a job answer from the WAL of a member whose db is missing, empty or damaged.

use crate::{
    base::finding::{Code, Finding, Place},
    base::source::Source,
    error::{Cause, Error, ErrorKind},
    formats::bolt,
    input::member::{self, DbState},
    input::replay::empty_db,
    jobs::Input,
};

/// Whether a damaged db can be the cause of `error`. Without its meta pages, a db looks like any
/// other file.
pub(in crate::jobs) fn may_blame_db(error: &Error) -> bool {
    let is_no_db = matches!(
        error.cause(),
        Cause::NotDatabase { .. }
            | Cause::Bolt(bolt::Error::NotBolt { .. } | bolt::Error::TooSmall { .. })
    );
    is_no_db || (error.kind() == ErrorKind::Damage && !error.is_due_to_changed_files())
}

/// Reports what is wrong with the db of `input`, if it has caused the `error` of a job and the WAL
/// has entries. The message ends with the `consequence` for the answer.
pub(in crate::jobs) fn unusable_db(
    input: &Input,
    error: &Error,
    consequence: &str,
) -> Option<Finding> {
    let has_entries = input.wal().is_some_and(|wal| wal.last_index.is_some());
    if !may_blame_db(error) || !has_entries {
        return None;
    }

    let (code, state) = match input.db_state()? {
        DbState::Missing => (Code::DbMissing, "is missing"),
        DbState::Blank => (Code::DbBlank, "is empty"),
        DbState::Unreadable => (Code::DbUnreadable, "cannot be opened"),
        // The db is intact, but does not fit the WAL.
        DbState::Sound if input.wal_replay_failure().is_some_and(|why| why.boot().is_some()) => {
            return None;
        }
        DbState::Sound | DbState::Damaged => (Code::DbDamaged, "is damaged"),
    };
    Some(Finding::damage(code, Place::File, format!("the db {state}, so {consequence}")))
}

/// Creates an input without keys, which takes the place of the db of `input`.
pub(in crate::jobs) fn empty_input(input: &Input) -> Result<Input, Error> {
    let bytes = empty_db().map_err(member::Error::from)?;
    Ok(Input::from_source(&input.located().path, Source::from_bytes(bytes)))
}
