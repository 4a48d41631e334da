//! Opens a db or a snapshot, which may be compressed, encrypted, or in a tar or zip file.

use std::path::Path;

use super::{
    Error, InputKind, Opened, Options,
    data_dir::open_packed_member,
    db_file::{DbWithoutBuckets, open_db_file, refuse_other_program, verify_and_strip_checksum},
    open::open_by_kind,
    other_wal::{apply_wal_from_other_dir, retry_as_restored},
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

    // A tar or zip file may turn out to contain a member, or a backup of several files.
    if let Some(member) = opened.packed_member().cloned() {
        drop(opened);
        return open_packed_member(member, options, progress);
    }
    let contains_multi_file_backup =
        opened.unpacked().is_some_and(|unpacked| unpacked.multi_file_backup.is_some());
    if contains_multi_file_backup {
        let kind = InputKind::detect_packed_multi_file_backup(&located.db, &options.unpacking)?;
        return open_by_kind(kind, &located.db, options, progress);
    }

    let wal_dir = options.wal_dir_to_apply();
    if wal_dir.is_none() && options.requires_wal() {
        return Err(Error::file_has_no_wal(&located.path));
    }
    // Without some of its pages, a database may look like that of another program.
    let has_all_pages = !opened.lost_data_in_unpacking();
    if has_all_pages {
        refuse_other_program(&located.db, opened.image(), DbWithoutBuckets::Refuse, options)?;
    }

    match wal_dir {
        Some(wal_dir) => apply_wal_to_backup(opened, wal_dir, options, progress),
        None => Ok(opened),
    }
}

/// Verifies the checksum of `backup`, and applies the WAL in `wal_dir` to it. That WAL may also be
/// the one of a cluster that was restored from the backup.
fn apply_wal_to_backup(
    backup: Opened,
    wal_dir: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let meta_before_replay = backup.meta_before_replay();
    let Opened {
        paths: located,
        db_bytes: source,
        unpack_report: unpacked,
        remarks,
        ignored_data_files: unapplied,
        ..
    } = backup;
    let db_file = verify_and_strip_checksum(&located.db, source, unpacked.as_ref())?;

    let first_attempt = apply_wal_from_other_dir(located, db_file, wal_dir, options, progress)?;
    let replayed = retry_as_restored(first_attempt, options, progress)?;
    Ok(Opened {
        meta_before_replay,
        unpack_report: unpacked,
        remarks,
        ignored_data_files: unapplied,
        ..replayed
    })
}

/// Opens a compressed, encrypted, tar or zip file, or returns `None` if there is nothing to unpack.
/// If the job needs only parts of a compressed snapshot, its values stay compressed.
fn unpack_if_packed(
    located: &Located,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Option<Opened>, archive::Error> {
    let output_dir = options.job.needed_content.output_dir();
    let unpacking = &options.unpacking.spooling_stdin_to(&located.db, output_dir, progress)?;
    let Some(mut archive) = Archive::open(&located.db, unpacking, progress)? else {
        return Ok(None);
    };

    if let Some(wanted_parts) = options.job.needed_content.parts_to_scan() {
        if wanted_parts.reads_values {
            archive = archive.download_if_remote(unpacking, progress)?;
        }
        let scanned =
            StillCompressedDb::read(&archive, options.access, wanted_parts, output_dir, progress)?;
        if let Some((db_without_values, compressed_values)) = scanned {
            let unpacked = Unpacked::left_compressed(archive, &compressed_values.container);
            let mut opened =
                Opened::without_wal(located.clone(), db_without_values).unpacked_from(unpacked);
            opened.still_compressed_db = Some(compressed_values.into());
            return Ok(Some(opened));
        }
    }

    let content = archive.unpack(unpacking, output_dir, options.access, progress)?;
    let Some((source, unpacked)) = content else { return Ok(None) };
    Ok(Some(Opened::without_wal(located.clone(), source).unpacked_from(unpacked)))
}
