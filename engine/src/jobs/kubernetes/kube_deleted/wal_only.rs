//! Finds deleted objects in the WAL of a member whose db is missing, empty or damaged.

use std::{cell::Cell, collections::BTreeMap, path::Path};

use super::{Options, search::Sources};
use crate::{
    base::progress::Progress,
    error::Error,
    input::member,
    input::wal_changes::WalChanges,
    jobs::{
        Answered, ask,
        kubernetes::kube_store::{Layout, Store, with_store},
        reading::without_db::{empty_input, unusable_db},
    },
    kubernetes::kube::KeyContent,
};

/// The part of the finding about an unusable db that says what it means for this job.
const CONSEQUENCE: &str = "only the WAL was searched, so objects last written before the first WAL entry are missing or incomplete";

/// Asks `question` about an empty store and the WAL at `path`, after a job has failed with `error`.
/// Returns that error if the db is not its cause, or there is no WAL.
pub(super) fn ask_wal<T>(
    path: &Path,
    (options, reading): (&Options, &member::Options),
    error: Error,
    progress: &dyn Progress,
    question: impl Fn(&Store<'_>, Sources<'_>) -> Result<T, Error>,
) -> Result<Answered<T>, Error> {
    let is_open = Cell::new(false);
    let answered = ask(path, reading, progress, |input| {
        is_open.set(true);
        let Some(finding) = unusable_db(input, &error, CONSEQUENCE) else { return Ok(None) };
        let wal = WalChanges::read_and_cache_extent(input, progress)?;
        let (answer, _) = with_store(&empty_input(input)?, &options.objects, progress, |store| {
            with_sources(&wal, options, |sources| question(store, sources))
        })?;
        Ok(Some((answer, finding)))
    });
    if !is_open.get() {
        return Err(error);
    }

    let Answered { answer, committed, state } = answered?;
    let (answer, finding) = answer.ok_or(error)?;
    Answered { answer: (answer, Some(finding)), committed, state }.move_findings_to_state(reading)
}

/// Asks `question` about `wal` alone. The prefixes of the objects are derived from the keys that it
/// deletes.
pub(super) fn with_sources<T>(
    wal: &WalChanges<'_>,
    options: &Options,
    question: impl FnOnce(Sources<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    let deleted = wal.deleted_keys().iter();
    let values = BTreeMap::from_iter(deleted.map(|it| (it.key, it.value.unwrap_or_default())));
    let keys = Vec::from_iter(values.keys().copied());
    let layout = Layout::survey(&keys, options.objects.prefix.as_deref(), &|keys| {
        Ok(keys.iter().map(|key| KeyContent::of(key, values[key])).collect())
    })?;
    question(Sources { wal, layout: &layout, has_db: false })
}
