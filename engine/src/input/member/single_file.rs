//! Opens a db or a snapshot, which may be compressed, encrypted, or in a tar or zip file.

use std::path::Path;

use super::{
    Error, InputKind, Opened, Options,
    data_dir::open_packed_member,
    db_file::{DbWithoutBuckets, open_db_file, require_etcd_db, verify_and_strip_checksum},
    open::open_by_kind,
    other_wal::{apply_wal_from_other_dir, retry_failed_replay_as_after_restore},
};
use crate::{
    base::progress::Progress,
    input::archive::{self, Archive, Unpacked},
    input::datadir::Located,
    input::in_place::StillCompressedDb,
};

/// Opens a file, either alone or with a WAL that continues from it.
pub(super) fn open_file(
    located: Located,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let unpacked_input = unpack_if_packed(&located, options, progress)
        .map_err(|error| Error::from_archive_error(&located.db, error))?;
    let opened = match unpacked_input {
        Some(opened) => opened,
        None => Opened::without_wal(located.clone(), open_db_file(&located.db, options)?),
    };

    if let Some(member) = opened.packed_member().cloned() {
        drop(opened);
        return open_packed_member(member, options, progress);
    }
    let contains_series = opened.unpacked().is_some_and(|unpacked| unpacked.series.is_some());
    if contains_series {
        let kind = InputKind::detect_packed_multi_file_backup(&located.db, &options.unpacking)?;
        return open_by_kind(kind, &located.db, options, progress);
    }

    let wal_dir = options.wal_dir_to_apply();
    if wal_dir.is_none() && options.requires_wal() {
        return Err(Error::file_has_no_wal(&located.path));
    }
    // Without some of its pages, a database may look like that of another program.
    let can_identify_program = !opened.lost_data_in_unpacking();
    if can_identify_program {
        require_etcd_db(&located.db, opened.image(), DbWithoutBuckets::Refuse, options)?;
    }

    match wal_dir {
        Some(wal_dir) => apply_wal_to_backup(opened, wal_dir, options, progress),
        None => Ok(opened),
    }
}

fn apply_wal_to_backup(
    backup: Opened,
    wal_dir: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let file_before_replay = backup.file_before_replay();
    let Opened { located, source, unpacked, remarks, unapplied_files: unapplied, .. } = backup;
    let db_file = verify_and_strip_checksum(&located.db, source, unpacked.as_ref())?;

    let first_attempt = apply_wal_from_other_dir(located, db_file, wal_dir, options, progress)?;
    let replayed = retry_failed_replay_as_after_restore(first_attempt, options, progress)?;
    Ok(Opened { file_before_replay, unpacked, remarks, unapplied_files: unapplied, ..replayed })
}

fn unpack_if_packed(
    located: &Located,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Opened>, archive::Error> {
    let output_dir = options.needed_content.dir_to_unpack_into();
    let unpacking = &options.unpacking.spooling_stdin_to(&located.db, output_dir, progress)?;
    let Some(mut archive) = Archive::open(&located.db, unpacking, progress)? else {
        return Ok(None);
    };

    if let Some(wanted_parts) = options.needed_content.needs_if_db_can_stay_compressed() {
        if wanted_parts.reads_values {
            archive = archive.downloaded(unpacking, progress)?;
        }
        if let Some((pages_without_values, compressed_snapshot)) =
            StillCompressedDb::read(&archive, options.access, wanted_parts, output_dir, progress)?
        {
            let unpacked = Unpacked::left_compressed(archive, &compressed_snapshot.container);
            let opened =
                Opened::without_wal(located.clone(), pages_without_values).unpacked_from(unpacked);
            return Ok(Some(Opened {
                still_compressed_db: Some(compressed_snapshot.into()),
                ..opened
            }));
        }
    }

    let content = archive.unpack(unpacking, output_dir, options.access, progress)?;
    let Some((source, unpacked)) = content else { return Ok(None) };
    Ok(Some(Opened::without_wal(located.clone(), source).unpacked_from(unpacked)))
}
