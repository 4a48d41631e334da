//! Opens the db and the WAL in a member's data dir.

use std::sync::Arc;

use super::{
    Error, Opened, Options,
    apply_wal::{DbAndWal, apply_wal},
    db_file::{DbWithoutBuckets, open_db_file, refuse_other_program},
    replaced_values::correct_records_before_replay,
};
use crate::{
    base::{progress::Progress, source::Source},
    input::{archive::PackedMember, datadir::Located},
    keyspace::snapshot::Image,
};

/// Opens a member's db and applies its WAL, unless [`Options::no_wal`] is set. The db may only be
/// missing if the WAL is read.
pub(super) fn open_member(
    located: Located,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let member_files = match &located.member {
        Some((_kind, member_dir)) if !options.no_wal => {
            Some(options.unpacking.member_files(member_dir, options.wal_dir.as_deref())?)
        }
        _ => None,
    };
    let db_file = open_db_if_present(&located, options)?;

    let Some(member_files) = member_files else {
        let db_file = db_file.ok_or_else(|| Error::NoDb { path: located.db.clone() })?;
        return Ok(Opened::without_wal(located, db_file));
    };

    let db_file = db_file
        .map(|file| correct_records_before_replay(file, &options.job.record_corrections_from_wal))
        .transpose()?;
    let input = DbAndWal {
        located,
        db_file,
        still_compressed_db: None,
        member_files,
        db_may_be_unrelated: false,
        caller_checks_records: false,
    };
    apply_wal(input, options, progress)
}

/// Opens a member in a tar or zip file.
pub(super) fn open_packed_member(
    member: Arc<PackedMember>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let opened = open_member(member.located(), options, progress);
    let opened = match (opened, member.damage()) {
        (Err(Error::NoDb { .. }), Some(damage)) => {
            let why = format!("the db is missing, because {}", damage.message);
            return Err(Error::Unusable { path: member.located().path, why });
        }
        (opened, _) => opened?,
    };
    Ok(opened.unpacked_from(member.unpacked()))
}

/// Opens the member's db file, or returns `None` if it does not exist. The db of another program is
/// an error.
fn open_db_if_present(located: &Located, options: &Options) -> Result<Option<Source>, Error> {
    if !options.unpacking.file_exists(&located.db)? {
        return Ok(None);
    }

    let db_file = open_db_file(&located.db, options)?;
    let image = Image::of_member(db_file.bytes());
    refuse_other_program(&located.db, image, DbWithoutBuckets::Accept, options)?;
    Ok(Some(db_file))
}
