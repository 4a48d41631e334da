//! Opens, checks and patches a db file for all kinds of input. The file itself never changes.

use std::path::Path;

use super::{Error, Options};
use crate::{
    base::limits::Limits,
    base::sha256::Sha256IntermediateStates,
    base::source::{self, Source},
    formats::bolt::patch::Patched,
    input::{archive::Unpacked, datadir::is_tar},
    keyspace::schema::{NotEtcd, Program, program},
    keyspace::snapshot::{Image, Trailer},
};

pub(super) fn open_db_file(path: &Path, options: &Options) -> Result<Source, Error> {
    let db_file = options.unpacking.source(path, options.access);
    db_file.map_err(|source| Error::Open { path: path.to_path_buf(), source })
}

/// Whether a db without buckets counts as etcd's. A server leaves such a db in its member dir if it
/// is killed before its first commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DbWithoutBuckets {
    Accept,
    Refuse,
}

/// Refuses a database of another program. Anything that cannot be opened is accepted here and
/// handled later.
pub(super) fn refuse_other_program(
    path: &Path,
    image: Image<'_>,
    without_buckets: DbWithoutBuckets,
    options: &Options,
) -> Result<(), Error> {
    let Ok(db) = image.db(Limits::default()) else { return Ok(()) };
    let is_tar_mistaken_for_db = is_tar(image.database());
    if is_tar_mistaken_for_db || options.any_program {
        return Ok(());
    }

    let not_etcd = match program(&db) {
        Program::Etcd => return Ok(()),
        Program::Unknown if without_buckets == DbWithoutBuckets::Accept => return Ok(()),
        Program::Unknown => NotEtcd::default(),
        Program::Other(other_program) => other_program,
    };
    Err(Error::NotEtcd { path: path.to_path_buf(), found: not_etcd })
}

/// Splits `bytes` into the db and its SHA-256 checksum. If unpacking has provided intermediate
/// SHA-256 states, the image gets them, so that it can be hashed in parallel.
pub(super) fn split_checksum<'a>(bytes: &'a [u8], unpacked: Option<&'a Unpacked>) -> Image<'a> {
    let midstates = unpacked
        .map_or(Sha256IntermediateStates::NONE, |unpacked| &unpacked.sha256_intermediate_states);
    Image::split(bytes).with_sha256_checkpoints(midstates)
}

/// Returns the db in `snapshot` without its SHA-256 checksum. If there is a checksum, it must
/// match, because a WAL is only applied to an intact database.
pub(super) fn verify_and_strip_checksum(
    path: &Path,
    snapshot: Source,
    unpacked: Option<&Unpacked>,
) -> Result<Source, Error> {
    let image = split_checksum(snapshot.bytes(), unpacked);
    if let Trailer::Present(stored_checksum) = image.trailer()
        && image.digest() != stored_checksum
    {
        return Err(Error::Digest { path: path.to_path_buf() });
    }

    let len_without_checksum = image.database().len() as u64;
    let no_writes = &[];
    snapshot.overlaid(len_without_checksum, no_writes).map_err(overlay_error)
}

/// Lays the pages of `patch` over `db_file` in memory.
pub(super) fn patch_in_memory(db_file: Source, patch: &Patched) -> Result<Source, Error> {
    db_file.overlaid(patch.offset, &patch.writes()).map_err(overlay_error)
}

/// Converts an error of [`Source::overlaid`], which may mean that the file changed before its copy
/// was made.
fn overlay_error(source: source::Error) -> Error {
    match &source {
        source::Error::Changed { path, .. } => Error::Moved { path: path.clone(), source },
        _ => Error::Apply(source),
    }
}

/// Replaces `error` by [`Error::Moved`] if `db_file` has changed, because `error` may only be a
/// consequence of that.
pub(super) fn prefer_file_changed_error(error: Error, db_file: Option<&Source>) -> Error {
    let Some(db_file) = db_file else { return error };
    if matches!(error, Error::Interrupted(_)) {
        return error;
    }

    match db_file.check() {
        Ok(()) => error,
        Err(source) => {
            let path = db_file.path().unwrap_or(Path::new("")).to_path_buf();
            Error::Moved { path, source }
        }
    }
}
