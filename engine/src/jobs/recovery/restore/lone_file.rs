//! Decides how to restore a single file, which may lack the writes in a WAL beside it, or have a
//! changed value that no checksum reveals.

use std::path::Path;

use super::{InputCheck, InputChecks, Options};
use crate::{
    base::progress::Progress,
    error::{Error, Hint},
    input::datadir::dir_with_wal_of,
    input::member::{self, Base, DbState},
    jobs::{
        Input, StateRead, ask,
        writing::{scratch, verified},
    },
    keyspace::schema::record_id::is_write,
    recovery::restore::Plan,
};

/// Whether the path of a member's db stands for the db with its WAL. Like etcdutl, a restore only
/// accepts that path without the hash check.
///
/// Other nodes may be restoring a copy of the db alone, and members that start with different data
/// never converge. Without a token, the cluster id depends on the data and keeps them apart.
pub(super) fn may_apply_adjacent_wal(plan: &Plan, options: &Options) -> bool {
    options.skip_hash_check && (plan.derives_id || plan.members.len() == plan.cluster.members.len())
}

/// Whether `path` is a member's db that is restored with the intact part of its WAL. A copy of a
/// running member can have a gap in its last entries, and etcdutl would ignore that WAL altogether.
pub(super) fn accepts_damaged_wal(path: &Path, plan: &Plan, options: &Options) -> bool {
    options.reading.accept_loss
        && may_apply_adjacent_wal(plan, options)
        && dir_with_wal_of(path).is_some()
}

/// Fails if `input` is a single db file that is behind the WAL beside it, or that has no checksum.
/// Every input that is more than one file, such as a data dir or a series of backups, passes.
pub(super) fn refuse_unsafe_file(
    input: &Input,
    plan: &Plan,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let located = input.located();
    if located.member.is_some() || located.path != located.db || !input.is_single_db() {
        return Ok(());
    }

    // A file that is no database, or whose given WAL does not fit, has a more useful error.
    input.db()?;
    let is_wal_ignored = !options.reading.no_wal && !may_apply_adjacent_wal(plan, options);
    if is_wal_ignored && StateRead::of(input, &options.reading).db_alone {
        refuse_stale_db(&located.path, &options.reading, progress)?;
    }
    if !options.skip_hash_check {
        require_checksum(input, progress)?;
    }
    Ok(())
}

/// Fails if the WAL beside `db` has, or may have, later writes.
fn refuse_stale_db(
    db: &Path,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let member = ask(
        db,
        &reading.without_salvage().without_hash_check().accepting_loss(),
        progress,
        |member| {
            let is_db_intact = member.db_state().is_none_or(|state| state == DbState::Sound);
            Ok(is_db_intact.then(|| has_later_writes(member)))
        },
    )?;
    // If the db is damaged, the restore says so itself.
    let Some(has_later_writes) = member.answer else { return Ok(()) };
    if has_later_writes {
        let message = "nothing was written because the WAL beside this db has later writes";
        return Err(Error::refusal(message).at(db).hint(Hint::DataDirOrDbAlone));
    }

    // Later writes may be in a part of the WAL that was not applied.
    let Some(finding) = member.state.findings().into_iter().next() else { return Ok(()) };
    Err(Error::refusal(finding.message)
        .at(db)
        .with_message_prefix("nothing was written")
        .hint(Hint::DoctorOrDbAlone))
}

/// Whether `member` has writes that its db lacks, either in its WAL or in a db that it has received
/// from the leader.
fn has_later_writes(member: &Input) -> bool {
    let Some((replay, raft_files)) = member.wal_replay().zip(member.raft_files()) else {
        return false;
    };
    if matches!(replay.base, Base::Received(_)) {
        return true;
    }

    let db_index = member.meta_on_disk().and_then(|meta| meta.consistent_index).unwrap_or_default();
    let entries = raft_files.as_log().effective();
    let later_entries = entries.iter().filter(|logged| logged.entry.index > db_index);
    later_entries.filter_map(|logged| logged.request()).any(|request| is_write(&request))
}

/// Fails if only the structure of `input` can be checked. A snapshot that was truncated just before
/// its checksum looks like a db file, and scripts rely on etcdutl's refusal of both.
fn require_checksum(input: &Input, progress: &dyn Progress) -> Result<(), Error> {
    let skips_sha256 = false;
    if InputChecks::performed_on(input, skips_sha256).to_vec() != [InputCheck::Structure] {
        return Ok(());
    }

    // Skipping the check would not help a file with visible damage.
    verified(input, &input.image(), scratch(None).as_ref(), progress)?;
    let message = "nothing was written because the file has no SHA-256 checksum, so it is a copy of a db file or a truncated snapshot";
    Err(Error::refusal(message).at(&input.located().path).hint(Hint::RecoverOrSkipHashCheck))
}
