//! Finds the WAL entry from which a replay on an incomplete db gives unreliable revisions.
//!
//! A request that changed keys on the member can do nothing in the replay, because a key, lease or
//! user that it needs is lost. Every later change then gets a revision that is too low. If the
//! replay accepts a request that the member refused, the later revisions are too high.

use crate::{
    base::progress::Progress,
    error::Error,
    forensics::salvage::LostData,
    formats::bolt::Db,
    formats::wal::LoggedEntry,
    input::replay::matching::writes::can_have_written,
    keyspace::mvcc::Record,
    keyspace::schema::{Store, bucket},
};

/// A state in the course of a replay.
#[derive(Clone, Copy)]
pub(super) struct ReplayPosition {
    pub revision: i64,
    /// Raft index of the last entry that it contains.
    pub index: u64,
}

/// A replay on a db that may lack records.
pub(super) struct DoubtfulReplay {
    pub start: ReplayPosition,
    /// Whether the member may have had another revision at that entry.
    pub is_start_assumed: bool,
    pub lost: LostData,
}

/// Returns the state before the first of `entries` that depends on lost data, or that can write but
/// has no revision in `db`. Returns `None` if there is none. `replay` has applied them to `db`.
pub(super) fn last_reliable_position(
    db: Db<'_>,
    replay: &DoubtfulReplay,
    entries: &[LoggedEntry<'_>],
    progress: &dyn Progress,
) -> Result<Option<ReplayPosition>, Error> {
    let replay_start = replay.start;
    let mut replayed_records =
        first_records_after(db, replay_start.revision, progress)?.into_iter();
    let mut last_matched_revision = replay_start.revision;

    for logged in entries.iter().filter(|logged| logged.entry.index > replay_start.index) {
        let Some(request) = logged.request() else { continue };
        if !request.may_create_revision() {
            continue;
        }

        let matches_request =
            |record: &Record<'_>| can_have_written(&request, record.key.tombstone, &record.kv);
        let is_independent = !replay.is_start_assumed && !replay.lost.may_decide(&request);
        let Some(record) =
            replayed_records.next().filter(|it| is_independent && matches_request(it))
        else {
            let previous_index = logged.entry.index - 1;
            return Ok(Some(ReplayPosition {
                revision: last_matched_revision,
                index: previous_index,
            }));
        };
        last_matched_revision = record.key.revision.main;
    }
    Ok(None)
}

/// Returns the first record of each revision after `revision`, in order.
fn first_records_after<'a>(
    db: Db<'a>,
    revision: i64,
    progress: &dyn Progress,
) -> Result<Vec<Record<'a>>, Error> {
    let mut first_records = Vec::new();
    for item in Store::new(db).bucket(bucket::KEY)?.iter().flat_map(|records| records.items()) {
        progress.go_on()?;

        let record = Record::decode(&item?)?;
        if record.key.revision.main > revision && record.key.revision.sub == 0 {
            first_records.push(record);
        }
    }
    Ok(first_records)
}
