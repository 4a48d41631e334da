//! Saves the state of a member as an etcd snapshot.

mod job;
mod writer;

use std::path::Path;

use serde::Serialize;

pub(crate) use self::{
    job::{ReadProvenance, SaveJob, Unpublished},
    writer::WrittenSnapshot,
};
#[cfg(feature = "kube")]
pub use super::node_files::Kept;
use crate::{
    base::{finding::Finding, progress::Progress},
    error::Error,
    input::member::{self, Committed},
    input::shelf::{GeneratedName, Suspect},
    input::v2store::Summary,
    jobs::{
        Input, Output, Planned, StateRead, at,
        writing::{
            LowerRevision, Packed, Packing, SharedWriter, SnapshotDestination, Standing,
            manifest_facts::SnapshotProvenance, sources,
        },
    },
    keyspace::snapshot::Digest,
};

/// How to write the snapshot.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// Whether to write only live pages. The records stay the same.
    pub compact: bool,
    /// Whether to compress and encrypt the snapshot.
    pub packing: Packing,
    /// Whether to read the whole output back from the disk and compare it. Otherwise only its start
    /// and end are read back, unless an existing file is replaced.
    pub read_back: bool,
    /// Whether to verify the input without writing anything.
    pub dry_run: bool,
    /// The root of a kubeadm node, usually `/`. Its certificates and configuration, the *node
    /// files*, go into a tar beside the snapshot. This needs encryption.
    #[cfg(feature = "kube")]
    pub node_files: Option<std::path::PathBuf>,
}

/// The snapshot that was written, or would be written.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Saved {
    /// Where the snapshot was written.
    #[serde(flatten)]
    pub output: Output,
    /// Length of the output in bytes. A dry run does not compress, so it has the length of the
    /// plain snapshot.
    pub bytes: u64,
    /// How the snapshot was compressed; `None` for a plain one.
    #[serde(flatten)]
    pub packed: Option<Packed>,
    /// SHA-256 of the database, which is the snapshot's trailer; `None` for a dry run.
    #[serde(rename = "sha256", skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
    /// SHA-256 of the output as it is stored, which `sha256sum` prints; `None` for a dry run.
    #[serde(rename = "fileSha256", skip_serializing_if = "Option::is_none")]
    pub file_digest: Option<Digest>,
    /// The store's latest revision.
    pub revision: i64,
    /// Why this snapshot does not count as a backup. The caller should fail its run. A missing
    /// leader is only a reason if the snapshot got its name in a folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspect: Option<Suspect>,
    /// Number of live keys.
    pub keys: u64,
    /// Whether a WAL was applied.
    pub wal_applied: bool,
    /// Number of WAL entries that were applied.
    pub entries_replayed: u64,
    /// How much of the state is known to be committed.
    #[serde(flatten)]
    pub committed: Committed,
    /// The member's v2 store, which a snapshot does not contain. In JSON, the number of its keys.
    #[serde(rename = "v2Keys", serialize_with = "crate::jobs::reading::json::v2_keys")]
    pub v2: Summary,
    /// The output file's size, and the space that it needs.
    #[serde(flatten)]
    pub planned: Planned,
    /// Findings in the input that do not prevent a server from using it.
    #[serde(skip)]
    pub findings: Vec<Finding>,
    /// Which state was read. JSON has its findings as `inputFindings`, if there are any.
    #[serde(flatten, serialize_with = "StateRead::serialize_findings")]
    pub state: StateRead,
    /// The node files, if the options ask for them, or if they were copied with an encrypted input.
    /// The snapshot stays if they fail, so look at their `problem`.
    #[cfg(feature = "kube")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_files: Option<Kept>,
}

/// Verifies the input at `path` and writes its snapshot to `out`, a file, a stream or an object;
/// `-` is standard output. A file or object appears only when it is complete. If `out` ends with a
/// slash, the snapshot is compressed, and gets a name in that folder with its time, cluster and
/// revision.
///
/// # Errors
/// If the input is damaged, cannot be read or changes meanwhile, or if `out` cannot be written.
/// [`verify`](super::verify::verify) lists what is damaged.
pub fn save(
    path: &Path,
    out: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Saved, Error> {
    let input_paths = sources(path, &options.reading);
    let job = SaveJob::for_file_or_directory(&input_paths, out, options, progress)?;
    open_and_save(path, &job)
}

/// Like [`save`], into a writer of the caller.
pub(in crate::jobs) fn save_to_writer(
    path: &Path,
    out: &dyn SharedWriter,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Saved, Error> {
    let destination = SnapshotDestination::of_writer(out, options.dry_run);
    let zstd_level = options.packing.level_for(&destination.output.path)?;
    let job = SaveJob::for_destination(destination, zstd_level, options, progress)?;
    open_and_save(path, &job)
}

/// Opens the input at `path`, selects the requested point in time, and saves that state as `job`
/// says.
fn open_and_save(path: &Path, job: &SaveJob<'_>) -> Result<Saved, Error> {
    let (reading, _) = at::resolve(path, &job.options.reading, 0, at::Reach::Db, job.progress)?;
    let reading = &reading.with_adjacent_wal();

    Input::open_and_run_once(path, reading, job.progress, |input| {
        input.require_complete_and_consistent(reading, job.progress)?;
        input.require_acceptable_copy(reading)?;
        let selected = input.at_moment(reading, job.progress)?;

        let mut saved = if job.is_output_dir {
            save_under_generated_name((path, input), &selected, job)?
        } else {
            save_to_destination((path, input), &selected, job)?
        };
        saved.state.note_moment(reading);
        Ok(saved)
    })
}

/// Saves `input`, which was selected from `original`, under the name that the caller gave. An
/// existing backup of that name is kept if it is better.
fn save_to_destination(
    original: (&Path, &Input),
    input: &Input,
    job: &SaveJob<'_>,
) -> Result<Saved, Error> {
    let SaveJob { options, progress, .. } = *job;
    let creation_time = options.packing.created;
    let read_provenance =
        || SnapshotProvenance::of(input, &options.reading, creation_time, progress);

    let mut replacement = job.replacement(input, None);
    if replacement.lower_revision == LowerRevision::Unexpected {
        replacement.lower_revision = LowerRevision::MayBeLag;
    }
    let suspect = replacement.standing.as_ref().and_then(Standing::suspect);
    let saved = job.replace(replacement, || {
        Ok(job.verify_and_write(input, &read_provenance)?.copy_of(original))
    })?;
    Ok(Saved { suspect, ..saved })
}

/// Saves `input` in the output directory, under a name that is made of its time, cluster id and
/// revision.
fn save_under_generated_name(
    original @ (input_path, _): (&Path, &Input),
    input: &Input,
    job: &SaveJob<'_>,
) -> Result<Saved, Error> {
    let SaveJob { options, progress, .. } = *job;

    // A copy of a compressed snapshot keeps its time.
    let is_wal_applied = input.wal_replay().is_some();
    let source_manifest = match input.manifest() {
        Some(manifest) if !is_wal_applied => Some(&manifest.facts),
        _ => None,
    };
    let created = source_manifest
        .map_or_else(|| options.packing.creation_time_or_now(), |metadata| metadata.created);

    let identity = input.raft_identity(&options.reading);
    let cluster_id = source_manifest
        .and_then(|metadata| metadata.cluster_id)
        .or(identity.map(|identity| identity.cluster))
        .ok_or_else(|| unknown_cluster_id_error(&job.destination.output.path))?;
    let member_id = source_manifest
        .and_then(|metadata| metadata.member_id)
        .or(identity.map(|identity| identity.member));

    let standing = Standing::of(input, member_id).ok();
    let suspect = standing.and_then(|it| it.suspect()).or(Suspect::of(input_path));
    // Copies of backups from the same second must not replace each other.
    let name_time = match source_manifest {
        Some(_) => GeneratedName::date_of(input_path, created),
        None => created,
    };
    let file_name = job.generate_file_name(input, name_time, cluster_id, suspect)?;

    let write = |named_job: &SaveJob<'_>, created| {
        let written = named_job.verify_and_write(input, &|| {
            SnapshotProvenance::of(input, &options.reading, Some(created), progress)
        });
        written.map(|snapshot| snapshot.copy_of(original))
    };
    let must_keep_creation_time = source_manifest.is_some();
    if must_keep_creation_time {
        let named_job = job.with_file_name(file_name)?;
        named_job.replace(named_job.replacement(input, member_id), || write(&named_job, created))
    } else {
        job.write_under_unused_name(file_name, write)
    }
}

fn unknown_cluster_id_error(output_dir: &Path) -> Error {
    let message = "the input does not contain its cluster id, so the snapshot cannot be named automatically: specify a file name instead of a directory";
    Error::refusal(message).at(output_dir)
}

/// Returns whether `out` ends with a slash. It then names a folder or a prefix, in which a snapshot
/// gets a generated name.
pub fn is_shelf(out: &Path) -> bool {
    out.as_os_str().as_encoded_bytes().ends_with(b"/")
}
