//! Writes, reads and verifies the encrypted tar beside a backup.

use std::{
    io::Write as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use serde::Serialize;

use super::{
    Keys, NodeFiles,
    files::{MAX_BYTES, refusal},
    packed,
};
use crate::{
    base::finding::{Code, Finding, Place, Severity, counted},
    base::os::SystemFault,
    base::progress::Progress,
    error::{Error, ErrorKind, Hint},
    input::archive::{self, Unpacking, is_url},
    input::{container::ReadAt, datadir::Kind, shelf::node_files_path_of},
    jobs::{
        Input, Output,
        backup::{
            save::{Options, SaveJob, Saved},
            verify::NODE_FILES_CHECK,
        },
        reading::{input::archive_error_at, json},
        writing::{OutputKind, check_new_object, file_target, write_small},
    },
    keyspace::snapshot::{Digest, Verification},
};

const UNENCRYPTED: &str = "the certificates and configuration grant full access to the cluster and must be encrypted: specify a recipient or a passphrase";
const STREAMED: &str = "the certificate and configuration bundle cannot be stored when the backup is written to a stream: save to a file, a directory or a bucket";

/// The node files that were saved with a snapshot, or would be.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Kept {
    /// The path or URL of the tar.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// SHA-256 of the tar as it is stored; `None` if it was not written.
    pub sha256: Option<Digest>,
    /// The paths of its files and links on the node.
    pub files: Vec<String>,
    /// Why there is no tar. The snapshot is whole, but the caller must fail, and prune nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The problem of the machine behind `problem`, if any.
    #[serde(skip)]
    pub fault: Option<SystemFault>,
}

/// If `options` ask for node files, refuses an output that is a stream or is not encrypted.
pub(in crate::jobs) fn check_destination(output: &Output, options: &Options) -> Result<(), Error> {
    match options.node_files {
        Some(_) if options.packing.recipients.is_none() => Err(refusal(&output.path, UNENCRYPTED)),
        Some(_) if is_stream(output) => Err(refusal(&output.path, STREAMED)),
        _ => Ok(()),
    }
}

fn is_stream(output: &Output) -> bool {
    output.file.is_none() && !is_url(&output.path)
}

/// Saves the files of the node at `root` beside the snapshot of `input`, unless they do not match
/// its store. Adds warnings to `findings`.
pub(in crate::jobs) fn save_bundle(
    root: &Path,
    job: &SaveJob<'_>,
    input: &Input,
    findings: &mut Vec<Finding>,
) -> Kept {
    let path = node_files_path_of(&job.destination.output.path);
    let mut collect = || {
        let files = NodeFiles::collect(root)?;
        let found = files.findings(Some(input), job.progress)?;
        if let Some(mismatch) = found.iter().find(|it| it.severity == Severity::Damage) {
            return Err(refusal(&path, &mismatch.message));
        }
        findings.extend(found);
        Ok(files)
    };
    store_bundle(collect(), &path, job)
}

/// Whether the output of a job gets node files: those of this node, or those of the encrypted
/// `input`.
pub(in crate::jobs) fn are_written(input: &Input, options: &Options) -> bool {
    let input_has_them = || has_node_files(&input.located().path, &options.reading.unpacking);
    options.node_files.is_some()
        || (is_reencrypting(input, options) && input_has_them().unwrap_or(false))
}

/// Whether both the input and the output are encrypted.
fn is_reencrypting(input: &Input, options: &Options) -> bool {
    let is_decrypted = input.unpacked().is_some_and(|it| it.archive.kind() == Kind::Encrypted);
    is_decrypted && options.packing.recipients.is_some()
}

/// If `saved` is an encrypted copy of the encrypted backup at `path`, gives it the node files of
/// that backup, for its own recipients. Otherwise they would be lost with the old key.
pub(in crate::jobs) fn reencrypt(path: &Path, input: &Input, job: &SaveJob<'_>, saved: &mut Saved) {
    let reading = &job.options.reading;
    if !is_reencrypting(input, job.options) {
        return;
    }
    let files = match has_node_files(path, &reading.unpacking) {
        Ok(false) => return,
        Ok(true) if is_stream(&saved.output) => {
            saved.findings.push(Finding::warning(Code::NodeFiles, Place::File, STREAMED));
            return;
        }
        found => {
            found.and_then(|_| NodeFiles::beside(path, None, &reading.unpacking, job.progress))
        }
    };
    let out = node_files_path_of(&saved.output.path);
    saved.node_files = Some(store_bundle(files.map(|(files, _)| files), &out, job));
}

/// Writes the tar at `path`, or describes why there is none.
fn store_bundle(files: Result<NodeFiles, Error>, path: &Path, job: &SaveJob<'_>) -> Kept {
    let stored = files.and_then(|files| {
        Ok(Kept {
            path: path.to_owned(),
            sha256: (!job.options.dry_run).then(|| files.write(path, job)).transpose()?,
            files: files.paths().map(|path| path.display().to_string()).collect(),
            problem: None,
            fault: None,
        })
    });
    stored.unwrap_or_else(|error| Kept {
        path: path.to_owned(),
        problem: Some(format!("{error:?}")),
        fault: SystemFault::of(&error),
        ..Kept::default()
    })
}

/// Whether `backup` has node files.
pub(in crate::jobs) fn has_node_files(backup: &Path, unpacking: &Unpacking) -> Result<bool, Error> {
    let path = node_files_path_of(backup);
    if !is_url(backup) {
        return Ok(path.symlink_metadata().is_ok());
    }
    match unpacking.file_metadata(&path) {
        // A store gives this answer about a missing object to those who may not list.
        Err(error) if error.is_denied() => Ok(false),
        found => Ok(found.map_err(archive_error_at(&path))?.is_some()),
    }
}

/// Verifies the tar at `path`, and compares it with the store of `input`.
pub(in crate::jobs) fn check(
    path: &Path,
    input: Option<&Input>,
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<Verification, Error> {
    let mut checks = Verification::default();
    if !packed::IS_BUILT {
        checks.add_skipped_check(NODE_FILES_CHECK, "not read: this build cannot open tar files");
        return Ok(checks);
    }
    let stored = read_bundle(path, unpacking, progress)?;
    let digest = Digest::of(&stored);
    let files = match open_bundle(path, stored, unpacking) {
        Ok(files) => files,
        Err(error) if input.is_none() && error.next() == Some(Hint::Identity) => return Err(error),
        Err(error) if matches!(error.archive(), Some(archive::Error::OutOfMemory(_))) => {
            return Err(error);
        }
        // Somebody has decrypted only the backup.
        Err(error) if matches!(error.archive(), Some(archive::Error::NoIdentity)) => {
            let finding = Finding::warning(
                Code::NodeFiles,
                Place::File,
                "the certificate and configuration bundle was not checked because no identity was specified for decryption",
            );
            checks.add_skipped_check(NODE_FILES_CHECK, "not read");
            checks.add_findings_outside_checks([finding]);
            return Ok(checks);
        }
        Err(error) => {
            let finding = Finding::damage(Code::NodeFiles, Place::File, format!("{error:?}"));
            checks.add(NODE_FILES_CHECK, "cannot be used".to_owned(), vec![finding]);
            return Ok(checks);
        }
    };

    let count = counted(files.paths().count() as u64, "file", "files");
    let compared = if input.is_some() { "compared" } else { "not compared" };
    let detail = format!("{count}, {compared} with the data; sha256 {digest}");
    checks.add(NODE_FILES_CHECK, detail, files.findings(input, progress)?);
    Ok(checks)
}

impl NodeFiles {
    /// Reads the node files beside `backup`, and returns them with the SHA-256 of their tar.
    /// `required` is that digest in hex.
    ///
    /// # Errors
    /// If the tar is missing, damaged, incomplete or unsafe, or has another digest.
    pub fn beside(
        backup: &Path,
        required: Option<&str>,
        unpacking: &Unpacking,
        progress: &dyn Progress,
    ) -> Result<(Self, Digest), Error> {
        let path = &node_files_path_of(backup);
        if !has_node_files(backup, unpacking)? {
            return Err(refusal(
                path,
                "the certificate and configuration bundle is missing or not accessible: specify a backup file that was saved with a bundle, \
                 not a directory, and keep both files together",
            ));
        }
        let stored = read_bundle(path, unpacking, progress)?;
        let digest = Digest::of(&stored);
        if required.is_some_and(|it| !it.eq_ignore_ascii_case(&digest.to_string())) {
            return Err(refusal(
                path,
                format!(
                    "the certificate and configuration bundle has SHA-256 checksum {digest}, not the required one. Either you specified the wrong checksum, or the bundle has been replaced"
                ),
            ));
        }
        Ok((open_bundle(path, stored, unpacking)?, digest))
    }

    /// Packs and encrypts the files, and writes them to the file or object `path`. Returns the
    /// SHA-256 of the stored bytes.
    fn write(&self, path: &Path, job: &SaveJob<'_>) -> Result<Digest, Error> {
        let Options { packing, reading, .. } = job.options;
        let recipients = packing.recipients.as_ref().ok_or_else(|| refusal(path, UNENCRYPTED))?;
        let mut stored = Vec::new();
        recipients
            .encrypt(&mut stored, |out| {
                out.write_all(&packed::pack(self, packing.creation_time_or_now())?)
            })
            .map_err(archive_error_at(path))?;
        match check_new_object(path, &reading.unpacking)? {
            Some(stores) => {
                let mut upload = stores.create(path).map_err(archive_error_at(path))?;
                upload
                    .write_all(&stored)
                    .and_then(|()| upload.finish())
                    .map_err(archive_error_at(path))?;
            }
            None => write_small(
                &file_target(&[], path, OutputKind::CertificateBundle, job.progress)?,
                OutputKind::CertificateBundle,
                &stored,
                0o600,
            )?,
        }
        Ok(Digest::of(&stored))
    }

    /// Reports a mismatch with the store of `input`, the lack of a usable etcd manifest, and
    /// expired certificates.
    fn findings(
        &self,
        input: Option<&Input>,
        progress: &dyn Progress,
    ) -> Result<Vec<Finding>, Error> {
        let mut findings = match Keys::in_files(self).zip(input) {
            Some((keys, input)) => keys.compare(input, None, progress)?,
            None => Vec::new(),
        };
        if let Err(why) = self.etcd_manifest() {
            let message = format!(
                "the certificate and configuration bundle is not enough to rebuild this node: {why}. Back up etcd's settings and \
                 certificates separately"
            );
            findings.push(Finding::warning(Code::NodeFiles, Place::File, message));
        }
        let expired = self.expired(SystemTime::now().into());
        if !expired.is_empty() {
            let message = format!("node certificates have expired: {}", expired.join(", "));
            findings.push(Finding::warning(Code::NodeCertificate, Place::File, message));
        }
        Ok(findings)
    }
}

/// Reads the encrypted bytes of the bundle at `path`, up to twice the size limit of node files.
fn read_bundle(
    path: &Path,
    unpacking: &Unpacking,
    progress: &dyn Progress,
) -> Result<Vec<u8>, Error> {
    let file = unpacking.bytes(path, progress).map_err(archive_error_at(path))?;
    file.read(0..2 * MAX_BYTES).map_err(archive_error_at(path))
}

/// Decrypts, unpacks and validates the bundle `stored`, which was read from `path`.
fn open_bundle(path: &Path, stored: Vec<u8>, unpacking: &Unpacking) -> Result<NodeFiles, Error> {
    let stored: Arc<dyn ReadAt> = Arc::new(stored);
    let unusable = |why: String| {
        refusal(
            path,
            format!(
                "the certificate and configuration bundle cannot be used: {why}. Use the bundle from another backup"
            ),
        )
    };
    let decrypted = unpacking.decrypt(&stored).and_then(|plain| Ok(plain.read(0..plain.size())?));
    let compressed =
        decrypted.map_err(archive_error_at(path)).map_err(|error| match error.kind() {
            ErrorKind::Cannot | ErrorKind::Interrupted => error,
            _ => unusable("the encrypted file is truncated or damaged".to_owned()),
        })?;
    let files = packed::unpack(&compressed).map_err(archive_error_at(path))?;
    files.and_then(|files| files.validate().map(|()| files)).map_err(unusable)
}
