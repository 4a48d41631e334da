//! Checks where a snapshot goes, chooses how it is written, and describes the result.

use std::{io::ErrorKind, path::Path};

use super::{Options, Saved, WrittenSnapshot, is_shelf, writer::SnapshotWriter};
#[cfg(feature = "kube")]
use crate::jobs::backup::node_files;
use crate::{
    base::{
        ids::{ClusterId, MemberId},
        large_file::ReadBack,
        progress::{Progress, Step},
        staging::{FileStamp, Filesystem, IoError, Stage},
    },
    error::Error,
    input::{
        archive::{is_local, is_url},
        datadir::{Kind, locate},
        shelf::{GeneratedName, Suspect},
    },
    jobs::{
        Input, StateRead,
        backup::{convert::compress_plain_snapshot, empty::empty_store_warning},
        writing::{Replacement, SnapshotDestination, findings, manifest_facts::SnapshotProvenance},
    },
    keyspace::snapshot::Verification,
};

/// The checked output and options of a snapshot.
pub(crate) struct SaveJob<'o> {
    pub destination: SnapshotDestination<'o>,
    /// The compression level, or `None` for a plain snapshot.
    pub zstd_level: Option<i32>,
    /// The filesystem of an output file, with the free space that it had before the job.
    pub output_filesystem: Option<Filesystem>,
    /// The file that had the output's name before the job.
    pub file_at_start: Option<FileStamp>,
    /// Whether the output is a directory, in which the snapshot must still get a name.
    pub is_output_dir: bool,
    /// Why the snapshot may be a bad backup. Its generated name says so.
    pub suspect: Option<Suspect>,
    pub options: &'o Options,
    pub progress: &'o dyn Progress,
}

/// A snapshot that is complete. If it is a file, it does not have its name yet.
pub(crate) struct Unpublished<'i> {
    saved: Saved,
    stage: Option<Stage>,
    sources: BundleSources<'i>,
}

/// The inputs on which the node files beside a snapshot depend.
#[derive(Clone, Copy)]
struct BundleSources<'i> {
    /// The data of the snapshot.
    input: &'i Input,
    /// The backup that is being copied, and its path.
    original: Option<(&'i Path, &'i Input)>,
}

impl<'i> Unpublished<'i> {
    /// Notes that the snapshot is a copy of `original`, which is a path and its opened input. If
    /// both are encrypted, the copy gets the node files of the original.
    pub fn copy_of(mut self, original: (&'i Path, &'i Input)) -> Self {
        self.sources.original = Some(original);
        self
    }
}

/// Describes an input for its manifest. This reads all records, so it is only called after they
/// were verified.
pub(crate) type ReadProvenance<'f> = &'f dyn Fn() -> Result<SnapshotProvenance, Error>;

impl<'o> SaveJob<'o> {
    /// Checks `out`, which is a file, a stream or an object, and the options. No input is read yet.
    pub fn new(
        input_paths: &[&Path],
        out: &Path,
        options: &'o Options,
        progress: &'o dyn Progress,
    ) -> Result<Self, Error> {
        let zstd_level = options.packing.level_for(out)?;
        let destination = SnapshotDestination::validate_and_prepare(
            input_paths,
            out,
            &options.reading.unpacking,
            options.dry_run,
            progress,
        )?;
        Self::for_destination(destination, zstd_level, options, progress)
    }

    /// Creates the job for a `destination` that is already checked. If the snapshot is encrypted,
    /// temporary files stay in memory from here on.
    pub(super) fn for_destination(
        mut destination: SnapshotDestination<'o>,
        zstd_level: Option<i32>,
        options: &'o Options,
        progress: &'o dyn Progress,
    ) -> Result<Self, Error> {
        let must_keep_plaintext_off_disk = options.packing.recipients.is_some();
        if must_keep_plaintext_off_disk {
            options.reading.unpacking.temp_file_policy.keep_in_memory();
        }

        #[cfg(feature = "kube")]
        node_files::check_destination(&destination.output, options)?;

        if options.read_back {
            destination.read_back = ReadBack::All;
        }

        Ok(Self {
            output_filesystem: destination.filesystem(),
            file_at_start: destination.output.file.as_deref().and_then(FileStamp::of),
            destination,
            zstd_level,
            is_output_dir: false,
            suspect: None,
            options,
            progress,
        })
    }

    /// Like [`Self::new`], but `out` may be a directory or a prefix, with a slash at its end.
    pub fn for_file_or_directory(
        input_paths: &[&Path],
        out: &Path,
        options: &'o Options,
        progress: &'o dyn Progress,
    ) -> Result<Self, Error> {
        // A snapshot without an input path comes from a running member.
        let is_member = |path: &&Path| locate(path).is_ok_and(|found| found.member.is_some());
        if input_paths.first().is_none_or(is_member) {
            options.reading.unpacking.temp_file_policy.note_member_backup();
        }

        if !is_shelf(out) {
            return Self::new(input_paths, out, options, progress);
        }

        if is_local(out) {
            require_existing_directory(out)?;
        }

        // The real name depends on the input, but a bad output should fail before that is read.
        let example_path = out.join(example_backup_name(options).to_string());
        let mut job = Self::new(input_paths, &example_path, options, progress)?;

        job.is_output_dir = true;
        job.destination.output.path = out.to_owned();
        Ok(job)
    }

    /// Describes the snapshot of `input` for [`Self::replace`]. `member` is its sender, if that is
    /// known.
    pub fn replacement<'r>(
        &'r self,
        input: &'r Input,
        member: Option<MemberId>,
    ) -> Replacement<'r> {
        let mut replacement = Replacement::of(input, member, &self.options.reading);
        replacement.file_at_start = self.file_at_start;
        replacement.recipients = self.options.packing.recipients.as_ref();
        #[cfg(feature = "kube")]
        {
            replacement.has_bundle = node_files::are_written(input, self.options);
        }
        replacement
    }

    /// Calls `write`, and publishes its snapshot. The backup that has the output's name is kept if
    /// it is better.
    pub fn replace<'i>(
        &self,
        mut replacement: Replacement<'_>,
        write: impl FnOnce() -> Result<Unpublished<'i>, Error>,
    ) -> Result<Saved, Error> {
        let mut output = self.destination.output.clone();
        replacement.check(&output, self.progress)?;
        let Unpublished { mut saved, stage, sources } = write()?;
        replacement.publish(stage, &mut output, self.progress, || {
            self.save_node_files(sources, &mut saved);
        })?;
        Ok(Saved { output, ..saved })
    }

    /// Publishes a snapshot, but fails if its name is taken.
    pub fn publish_new(&self, snapshot: Unpublished<'_>) -> Result<Saved, Error> {
        let Unpublished { mut saved, stage, sources } = snapshot;
        if let Some(stage) = stage {
            self.progress.step(Step::Rename, stage.target());
            stage.commit_new()?;
        }
        self.save_node_files(sources, &mut saved);
        Ok(saved)
    }

    /// Verifies `input` and writes its snapshot, in the way that suits the destination. A dry run
    /// only measures the snapshot.
    pub fn verify_and_write<'i>(
        &self,
        input: &'i Input,
        read_provenance: ReadProvenance<'_>,
    ) -> Result<Unpublished<'i>, Error> {
        self.refuse_upload_of_decrypted(input)?;
        let Self { destination, options, progress, .. } = self;

        // Only the repaired page explains why records are missing, so it must stay as it is.
        let uncompacted = (options.compact && input.is_repaired(*progress))
            .then(|| Options { compact: false, ..Options::clone(options) });
        let options = uncompacted.as_ref().unwrap_or(options);
        let writer =
            SnapshotWriter { input, db: input.db()?, destination, options, progress: *progress };

        // This reads the WAL, so it must precede the writer's check that the input is unchanged.
        // The input keeps the result.
        input.read_v2_summary();

        let (written, verification) = if options.dry_run {
            writer.verify_and_measure()?
        } else if let Some(zstd_level) = self.zstd_level {
            match compress_plain_snapshot(self, input, read_provenance)? {
                Some(compressed) => compressed,
                None => writer.write_compressed(zstd_level, read_provenance)?,
            }
        } else if let Some(target) = destination.file_target() {
            writer.write_uncompressed_file(target)?
        } else {
            writer.write_uncompressed_stream()?
        };

        self.finish(input, written, verification)
    }

    /// Refuses to upload an encrypted input without encryption. A forgotten recipient must not put
    /// its content into a bucket.
    pub fn refuse_upload_of_decrypted(&self, input: &Input) -> Result<(), Error> {
        let out = &self.destination.output.path;
        let is_decrypted = input.unpacked().is_some_and(|it| it.archive.kind() == Kind::Encrypted);
        if !is_decrypted || !is_url(out) || self.options.packing.recipients.is_some() {
            return Ok(());
        }
        let message = "the input is encrypted, but the object would not be. Specify a recipient or a passphrase, or decrypt the input to a local file and upload that file";
        Err(Error::refusal(message).at(out))
    }

    /// Describes the snapshot that was written.
    pub fn finish<'i>(
        &self,
        input: &'i Input,
        written: WrittenSnapshot,
        verification: Verification,
    ) -> Result<Unpublished<'i>, Error> {
        let required_space =
            self.destination.space_requirement(self.output_filesystem.as_ref(), written.bytes);
        let revision = input.revisions()?.current;

        if self.options.dry_run {
            // The size after compression is not known.
            let is_output_size_known = self.zstd_level.is_none();
            if is_output_size_known {
                required_space.check()?;
            }
            input.check()?;
        }

        let state = StateRead::of_copied(input, &self.options.reading);
        let packing = &self.options.packing;
        let mut saved = Saved {
            output: self.destination.output.clone(),
            bytes: written.bytes,
            packed: self.zstd_level.map(|level| packing.packed(level, written.snapshot_bytes)),
            digest: written.db_digest,
            file_digest: written.file_digest,
            revision,
            suspect: self.suspect,
            keys: verification.live_keys.unwrap_or_default(),
            wal_applied: state.report.is_some(),
            entries_replayed: state.entries_applied().unwrap_or_default(),
            committed: input.committed(),
            v2: input.read_v2_summary(),
            planned: required_space,
            findings: findings(input, verification),
            state,
            #[cfg(feature = "kube")]
            node_files: None,
        };
        saved.findings.extend(empty_store_warning(revision));

        #[cfg(feature = "kube")]
        if self.options.node_files.is_none() {
            saved.findings.extend(node_files::missing_encryption_keys_note(input, self.progress));
        }

        let sources = BundleSources { input, original: None };
        Ok(Unpublished { saved, stage: written.stage, sources })
    }

    /// Saves the files of this node if the options ask for them, or else those of the original.
    #[cfg(feature = "kube")]
    fn save_node_files(&self, sources: BundleSources<'_>, saved: &mut Saved) {
        if let Some(node_root) = &self.options.node_files {
            saved.node_files =
                Some(node_files::save_bundle(node_root, self, sources.input, &mut saved.findings));
        } else if let Some((path, original)) = sources.original {
            node_files::reencrypt(path, original, self, saved);
        }
    }

    /// A build without Kubernetes support does not look for these files.
    #[cfg(not(feature = "kube"))]
    fn save_node_files(&self, _: BundleSources<'_>, _: &mut Saved) {}
}

/// Returns a name of the form that the snapshot will get, for the checks that run before the input
/// is read.
fn example_backup_name(options: &Options) -> GeneratedName {
    GeneratedName {
        time: options.packing.creation_time_or_now(),
        cluster: ClusterId(0),
        revision: 0,
        suspect: None,
        is_repaired: false,
        is_encrypted: options.packing.recipients.is_some(),
    }
}

/// Fails unless `dir` is a directory. It is not created, because that could hide a missing mount.
fn require_existing_directory(dir: &Path) -> Result<(), Error> {
    match dir.metadata() {
        Ok(metadata) if metadata.is_dir() => Ok(()),
        Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Err(IoError::at("open", dir)(error).into())
        }
        _ => {
            let message = "the directory does not exist: create or mount it, or remove the \
                trailing slash to write a file";
            Err(Error::refusal(message).at(dir))
        }
    }
}
