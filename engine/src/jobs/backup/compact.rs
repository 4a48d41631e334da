//! Rewrites a database with only its live pages, and optionally compacts its history.

use std::{fs::File, path::Path};

use serde::Serialize;

use crate::{
    base::finding::Finding,
    base::large_file::ReadBack,
    base::progress::Progress,
    base::staging::{Filesystem, Space, Stage, Staged, Target},
    error::{Error, Hint},
    formats::bolt::Db,
    input::datadir::{Kind, dir_with_wal_of},
    input::member::{self, Committed},
    jobs::{
        Input, Output, Planned, Removed, StateRead, at,
        writing::{
            OutputKind, Replacement, findings, refuse_dry_stream, scratch, sources, target,
            verified, write_file_or_object, write_while_verifying,
        },
    },
    keyspace::mvcc::{Cut, KeySpace},
    keyspace::rewrite::Rewrite,
    keyspace::schema::Store,
    keyspace::snapshot::{self, Digest, Form, Verification},
};

/// How to compact the database and write the file.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// The revision to compact the history to, as a server would; `None` keeps all records.
    pub revision: Option<i64>,
    /// Whether to read the whole output back from the disk and compare it. Otherwise only its start
    /// and end are read back, unless an existing file is replaced.
    pub read_back: bool,
    /// Whether to verify the input without writing anything.
    pub dry_run: bool,
}

/// The file that was written, or would be written.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Compacted {
    /// The output file.
    #[serde(flatten)]
    pub output: Output,
    /// What the file is: a db if the input is a db file, and otherwise a snapshot.
    pub kind: Kind,
    /// Length in bytes.
    pub bytes: u64,
    /// SHA-256 of the database; `None` for a db and for a dry run.
    #[serde(rename = "sha256", skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    /// Size of the input's database in bytes.
    pub source_bytes: u64,
    /// The store's latest revision.
    pub revision: i64,
    /// Revision up to which the file's history is compacted; −1 if it was never compacted.
    pub compact_revision: i64,
    /// What was removed.
    pub removed: Removed,
    /// The output file's size, and the space that it needs.
    #[serde(flatten)]
    pub planned: Planned,
    /// How much of the state is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
    /// Findings in the input that do not prevent a server from using it.
    #[serde(skip)]
    pub findings: Vec<Finding>,
    /// Which state was read. JSON has its findings as `inputFindings`, if there are any.
    #[serde(flatten, serialize_with = "StateRead::serialize_findings")]
    pub state: StateRead,
}

/// Verifies the input at `path` and rewrites it as `out`, a file or, for a snapshot, a stream. A
/// file appears only when it is complete.
///
/// # Errors
/// If the input is damaged, cannot be read or changes meanwhile, if the revision is compacted or in
/// the future, or if `out` cannot be written.
pub fn compact(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Compacted, Error> {
    let write = |out: &Path| compact_locally(path, out, options, progress);
    write_file_or_object((path, out), &options.reading.unpacking, progress, write, |compacted| {
        (&mut compacted.output, Some(&mut compacted.planned))
    })
}

/// Compacts the input at `path` into `out`, which is a local file or a stream.
fn compact_locally(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Compacted, Error> {
    let target = target(&sources(path, &options.reading), out, OutputKind::Backup, progress)?;
    refuse_dry_stream(&target, options.dry_run)?;
    // Open a FIFO before the input: its reader then sees the end of the stream even if the input is
    // refused.
    let stream = if options.dry_run { None } else { target.open(&|| progress.interrupted())? };
    let (reading, _) = at::resolve(path, &options.reading, 0, at::Reach::Db, progress)?;
    let options = &Options { reading, ..options.clone() };
    Input::open_and_run_once(path, &options.reading.with_adjacent_wal(), progress, |input| {
        // The state of a data dir is a backup, which needs a checksum to be restored.
        let is_data_dir = input.is_from_member_dir() && dir_with_wal_of(path).is_none();
        let form = if is_data_dir || input.is_snapshot() { Form::Snapshot } else { Form::Db };
        compact_input(input, (out, form), &target, stream, options, progress)
    })
}

/// Compacts the opened `input` into `target`, and describes the result. `stream` is the opened
/// target if that is a stream.
fn compact_input(
    input: &Input,
    (out, form): (&Path, Form),
    target: &Target,
    stream: Option<File>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Compacted, Error> {
    input.require_complete_and_consistent(&options.reading, progress)?;
    input.require_acceptable_copy(&options.reading)?;
    let input = &input.at_moment(&options.reading, progress)?;
    if form == Form::Db {
        let file = target.require_file();
        file.map_err(|error| Error::new(error).hint(Hint::SaveIntoStream))?;
    }

    let filesystem = target.file().map(Filesystem::of);
    let source_bytes = input.db()?.size_bytes();
    let mut output = Output::new(target, options.dry_run);
    let mut replacement = Replacement::of(input, None, &options.reading);
    replacement.check(&output, progress)?;
    let (written, verification, stage) =
        verify_and_write(input, form, target, stream, options, progress)?;
    replacement.publish(stage, &mut output, progress, || {})?;

    let files = vec![(out.to_path_buf(), written.bytes)];
    let planned = Planned::new(files, Space::of(filesystem.iter().map(|fs| (fs, written.bytes))));
    let revisions = input.revisions()?;
    if options.dry_run {
        planned.check()?;
        input.check()?;
    }
    Ok(Compacted {
        output,
        kind: if form == Form::Snapshot { Kind::Snapshot } else { Kind::Db },
        bytes: written.bytes,
        digest: written.digest,
        source_bytes,
        revision: revisions.current,
        compact_revision: options.revision.unwrap_or(revisions.compacted),
        removed: Removed { records: written.records_removed, ..Removed::default() },
        planned,
        committed: input.committed(),
        findings: findings(input, verification)
            .into_iter()
            .chain(input.read_v2_summary().finding())
            .collect(),
        state: StateRead::of_copied(input, &options.reading),
    })
}

/// Verifies `input` and, unless this is a dry run, writes `stream`, or the file that the caller
/// must publish.
fn verify_and_write(
    input: &Input,
    form: Form,
    target: &Target,
    stream: Option<File>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(snapshot::Compacted, Verification, Option<Stage>), Error> {
    let db = input.db()?;
    let scratch = if options.dry_run { None } else { scratch(target.file()) };
    let verify = || {
        let verification = verified(input, &input.image(), scratch.as_ref(), progress)?;
        refuse_history_gap(&verification, options).map(|()| verification)
    };
    // Compacting the history reads records right away, and what went into a stream cannot be taken
    // back, so the input must be verified first. Otherwise the file is written while the input is
    // being verified.
    let must_verify_first = options.revision.is_some() || options.dry_run || stream.is_some();
    let early_verification = must_verify_first.then(verify).transpose()?;

    let space = match KeySpace::open(&Store::new(db)) {
        Ok(space) => space,
        // The verification describes the damage in more detail.
        Err(error) if early_verification.is_none() => {
            return Err(verify().err().unwrap_or(error.into()));
        }
        Err(error) => return Err(error.into()),
    };
    let rewrite = prepare_rewrite(db, &space, options.revision, progress)?;
    let read_back = if options.read_back { ReadBack::All } else { ReadBack::Ends };
    let write = |progress: &dyn Progress| {
        snapshot::rewrite_to_file(&rewrite, form, target, read_back, progress)
    };
    let check_input = |staged: Staged<_>, verification| {
        let ((written, _), stage) = staged.into_parts();
        input.check().map(|()| (written, verification, Some(stage)))
    };

    match (early_verification, stream) {
        (Some(verification), Some(mut stream)) => {
            let written = snapshot::compact_stream(&rewrite, &mut stream, progress);
            let written = written.map_err(|error| Error::new(error).at(target.given()))?;
            input.check()?;
            Ok((written, verification, None))
        }
        (Some(verification), None) if options.dry_run => {
            Ok((measure(&rewrite, form, progress)?, verification, None))
        }
        (Some(verification), None) => check_input(write(progress)?, verification),
        (None, _) => {
            let (staged, verification) = write_while_verifying(progress, write, verify)?;
            check_input(staged?, verification)
        }
    }
}

/// Refuses a history with a gap from a repair, unless the history is compacted too. Only the
/// repaired page explains the gap, so in a rewritten db it would be damage.
fn refuse_history_gap(verification: &Verification, options: &Options) -> Result<(), Error> {
    if options.revision.is_some() || !verification.has_gap_from_repair() {
        return Ok(());
    }
    Err(Error::refusal(
        "nothing was written: a repair has removed records from the history, so compact the history to the latest revision too",
    ))
}

/// Prepares a rewrite of `db` that keeps all records, or that compacts the history to revision
/// `to`.
fn prepare_rewrite<'a>(
    db: Db<'a>,
    space: &KeySpace<'a>,
    to: Option<i64>,
    progress: &dyn Progress,
) -> Result<Rewrite<'a>, Error> {
    let Some(to) = to else { return Ok(Rewrite::new(db)) };
    let cut = Cut::compacted(space, to, progress);
    let cut = cut.map_err(|error| Error::new(error).with_message_prefix("compact the history"))?;
    Ok(Rewrite::with_cut(db, cut)?)
}

/// Computes the size of the file without writing it.
fn measure(
    rewrite: &Rewrite<'_>,
    form: Form,
    progress: &dyn Progress,
) -> Result<snapshot::Compacted, Error> {
    let measured = rewrite.measure(progress)?;
    let (bytes, records_removed) = (form.len(measured.size_bytes), measured.records_removed);
    Ok(snapshot::Compacted { bytes, digest: None, records_removed })
}
