//! Writes the defragmented copy of a member's db. The caller locks the db, and replaces it with the
//! copy.
//!
//! The copy has every bucket and record of the db file. No WAL is applied, because its last entries
//! may be uncommitted: only the member's cluster can decide which of them to apply.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::{
    base::finding::Finding,
    base::large_file::ReadBack,
    base::progress::Progress,
    base::source::Access,
    base::staging::{Filesystem, Space, Target},
    error::{Cause, Error, ErrorKind, Hint},
    input::{datadir, member},
    jobs::{
        Input, Planned,
        reading::json,
        writing::{scratch, verified, write_while_verifying},
    },
    keyspace::rewrite::Rewrite,
    keyspace::schema::{MetaRecords, Store},
    keyspace::snapshot::{self, Form},
};

/// How to write the copy.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Whether to map or to read the db.
    pub access: Access,
    /// Whether to verify the db and compute the size of the copy without writing it.
    pub dry_run: bool,
}

/// The copy that was written, or would be written.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Defragmented {
    /// Whether this was a dry run, which writes nothing.
    pub dry_run: bool,
    /// The member's db.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// Length of the copy in bytes.
    pub bytes: u64,
    /// Length of the member's db file in bytes.
    pub source_bytes: u64,
    /// The latest revision in both files.
    pub revision: i64,
    /// Raft index of the last entry in both files; `None` if the db does not record one.
    pub consistent_index: Option<u64>,
    /// Findings in the db that do not prevent a server from using it.
    #[serde(skip)]
    pub findings: Vec<Finding>,
}

/// Verifies the db of the data dir or member dir at `path`, and writes it without its free pages as
/// the new file `out`. That file appears only after it was synced, read back completely and
/// compared with the db.
///
/// # Errors
/// If `path` is no member, its db is damaged or changes meanwhile, or `out` exists or cannot be
/// written.
pub fn write_copy(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Defragmented, Error> {
    if datadir::locate(path)?.member.is_none() {
        return Err(
            Error::new(Cause::Option("neither a data dir nor a member dir".into())).at(path)
        );
    }
    if !options.dry_run && Target::find(out)?.replaces() {
        return Err(Error::new(Cause::Option("the file already exists".into())).at(out));
    }

    let reading = member::Options { no_wal: true, ..member::Options::new(options.access) };
    Input::open_and_run_once(path, &reading, progress, |input| {
        copy_db(input, out, options, progress)
    })
    .map_err(|error| match error.kind() {
        ErrorKind::Damage | ErrorKind::NotEtcd => error.hint(Hint::Doctor),
        ErrorKind::Interrupted | ErrorKind::Cannot => error,
    })
}

/// Verifies the db file of `input` while it writes the copy. A dry run only measures the copy, and
/// checks that it would fit.
fn copy_db(
    input: &Input,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Defragmented, Error> {
    let db = input.file_db()?;
    // The copy would destroy what is left of that commit, and only a WAL could repeat it.
    let has_wal = datadir::dir_with_wal_of(&input.located().db).is_some();
    if let Some(lost) = input.lost_commit().filter(|_| !has_wal) {
        return Err(Error::new(Cause::Loss(lost))
            .at(&input.located().db)
            .with_message_prefix("nothing was written"));
    }

    let rewrite = Rewrite::new(db);
    let scratch = if options.dry_run { None } else { scratch(Some(out)) };
    let verify = || verified(input, &input.image(), scratch.as_ref(), progress);
    let (bytes, verification) = if options.dry_run {
        let verification = verify()?;
        let bytes = rewrite.measure(progress)?.size_bytes;
        Planned::new(Vec::new(), Space::of([(&Filesystem::of(out), bytes)])).check()?;
        (bytes, verification)
    } else {
        let write = |progress: &dyn Progress| {
            snapshot::compact_file(&rewrite, Form::Db, out, ReadBack::All, progress)
        };
        let (staged, verification) = write_while_verifying(progress, write, verify)?;
        (input.publish(staged?, progress)?.bytes, verification)
    };

    let (meta, _) = MetaRecords::read(&Store::new(db))?;
    let revision = input.revisions()?.current;
    input.check()?;
    Ok(Defragmented {
        dry_run: options.dry_run,
        path: input.located().db.clone(),
        bytes,
        source_bytes: input.bytes().len() as u64,
        revision,
        consistent_index: meta.consistent_index,
        findings: verification.findings,
    })
}
