//! Indexes an input, unless it lacks data that the caller has not chosen to leave out.

use std::{path::Path, sync::Arc};

use crate::{
    base::finding::Integrity,
    base::progress::Progress,
    error::{Cause, Error},
    input::member::{Committed, NeededContent, Options},
    jobs::{Input, StateRead, ask, reading::input::explain_open_error},
    keyspace::{
        mvcc::{self, Past, Versions},
        schema::{Store, bucket},
        snapshot,
    },
};

/// What all clones of a `Kv` share.
pub(super) struct IndexedInput {
    pub input: Input,
    pub index: Arc<Versions>,
    pub state: StateRead,
    pub committed: Committed,
    /// This can only be true if the options accept a loss, or ask for a WAL without its db.
    may_lack_records: bool,
}

impl IndexedInput {
    /// Opens and indexes the input at `path`. A wrong checksum or missing writes are an error,
    /// unless `reading` accepts a loss.
    pub fn open(path: &Path, reading: &Options, progress: &dyn Progress) -> Result<Self, Error> {
        // The checksum must be known before the state is described, so it is checked inside the
        // query, and not by `ask`.
        let open_options = reading
            .with_needed_content(NeededContent::Records)
            .without_hash_check()
            .accepting_loss();
        let answered = ask(path, &open_options, progress, |input| {
            let build_index = || input.complete_index(progress);
            let index = input.check_checksum_during(reading, progress, build_index)?;
            input.look_for_lost_revisions();
            let state = StateRead::of_query(input, reading);
            input.require_acceptable(&state, reading)?;

            Ok(Self {
                input: Input::from(Arc::clone(&input.opened)),
                index,
                may_lack_records: state.integrity() == Integrity::Incomplete
                    || state.without_restored.is_some(),
                state,
                committed: input.committed(),
            })
        });
        Ok(answered.map_err(with_first_finding)?.answer)
    }

    /// Returns what `copy` takes from the keys at `revision`, if the file is still unchanged.
    pub fn read<T>(
        &self,
        revision: i64,
        copy: impl FnOnce(Past<'_, '_>) -> Result<T, mvcc::Error>,
    ) -> Result<T, Error> {
        let copied = self.keys_at(revision).and_then(copy);

        // A changed file is also the likely cause of damage that was not there before.
        self.input
            .check_contents_unchanged()
            .map_err(|error| explain_open_error(&self.state.path, error))?;
        copied.map_err(|error| self.input.add_context_to_mvcc_error(error))
    }

    fn keys_at(&self, revision: i64) -> Result<Past<'_, '_>, mvcc::Error> {
        let store = Store::new(self.input.database()?);
        self.index.at(store.bucket(bucket::KEY)?, revision)
    }

    /// Fails if the input may lack records. Call this before you tell the caller that a key is
    /// absent, or that there are no more items.
    pub fn require_proof_of_absence(&self) -> Result<(), Error> {
        if !self.may_lack_records {
            return Ok(());
        }
        let message = "a matching record may be among those that are lost";
        Err(Error::new(Cause::Incomplete(message.to_owned())).at(&self.state.path))
    }
}

/// Puts the first finding into the message of an error about damage. That message otherwise only
/// counts the findings, because the program lists them itself.
fn with_first_finding(error: Error) -> Error {
    let Cause::Snapshot(snapshot::Error::Damaged { findings }) = error.cause() else {
        return error;
    };
    match findings.first().map(|finding| finding.message.clone()) {
        Some(message) => error.with_message_prefix(message),
        None => error,
    }
}
