//! Saves the state of a member as an etcd snapshot.

use std::{fs::File, path::Path};

use serde::Serialize;

#[cfg(feature = "kube")]
use super::node_files;
pub use super::replaced::KeptBackup;
use super::{
    empty::empty_store_warning, naming::is_corrupt, replaced::refuse_replacing_kept_backup,
};
use crate::{
    base::ids::ClusterId,
    base::{finding::Finding, large_file::ReadBack, progress::Progress, staging::Filesystem},
    error::{Cause, Error},
    formats::bolt::Db,
    input::container::{Contents, Known},
    input::member::{self, Committed},
    input::v2store::Summary,
    input::{
        archive::is_local,
        shelf::{Name, Suspect},
    },
    jobs::{
        Input, Output, Planned, StateRead,
        reading::input::of_archive,
        writing::{
            Outlet, Packed, Packing, SharedWriter, findings, manifest_facts::Origin, scratch,
            sources, verified, write_while_verifying,
        },
    },
    keyspace::rewrite::Rewrite,
    keyspace::snapshot::{self, Digest, Form, Verification},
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
    /// Whether to read the whole output back from the disk and compare it. Otherwise only its start and end are read
    /// back, unless an existing file is replaced.
    pub read_back: bool,
    /// Whether to verify the input without writing anything.
    pub dry_run: bool,
    /// The root of a kubeadm node, usually `/`, whose [files](node_files) go into a tar beside the snapshot. This needs encryption.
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
    /// Length of the output in bytes. A dry run does not compress, so it has the length of the plain snapshot.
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
    /// Why this backup in a folder counts for no rule of pruning. The caller should fail its run. `None` for a file that the caller named.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspect: Option<Suspect>,
    /// The file that had the output's name, if it was kept because the revision has dropped. The caller should warn of this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_backup: Option<KeptBackup>,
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
    /// The node files, if the options ask for them. The snapshot stays if they fail, so look at their `problem`.
    #[cfg(feature = "kube")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_files: Option<node_files::Kept>,
}

/// Verifies the input at `path` and writes its snapshot to `out`, a file, a stream or an object; `-` is standard
/// output. A file or object appears only when it is complete. If `out` ends with a slash, the snapshot is compressed, and gets
/// a name in that folder with its time, cluster and revision.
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
    let order = Order::for_file_or_shelf(&sources(path, &options.reading), out, options, progress)?;
    save_input(path, &order)
}

/// Like [`save`], into a writer of the caller.
pub(in crate::jobs) fn save_to_writer(
    path: &Path,
    out: &dyn SharedWriter,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Saved, Error> {
    let outlet = Outlet::of_writer(out, options.dry_run);
    let level = options.packing.level_for(&outlet.output.path)?;
    save_input(path, &Order::for_outlet(outlet, level, options, progress)?)
}

fn save_input(path: &Path, order: &Order<'_>) -> Result<Saved, Error> {
    let Order { options, progress, .. } = *order;
    let out = &order.outlet.output.path;
    Input::work_on(path, &options.reading, progress, |input| {
        input.require_sound(&options.reading, progress)?;
        let input = &input.at_moment(&options.reading, progress)?;
        let origin = |created| Origin::of(input, &options.reading, created, progress);
        if !order.is_shelf {
            let member = input.raft_identity(&options.reading).map(|raft| raft.member);
            let write = || order.save(input, &|| origin(options.packing.created));
            return order.keeping_better_backup(input, member, write);
        }
        // A copy of a compressed snapshot keeps its time.
        let stated = input.manifest().filter(|_| input.report().is_none()).map(|it| &it.facts);
        let time = stated.map_or_else(|| options.packing.time(), |facts| facts.created);
        let (cluster, member) =
            input.raft_identity(&options.reading).map(|raft| (raft.cluster, raft.member)).unzip();
        let cluster = stated.and_then(|facts| facts.cluster_id).or(cluster).ok_or_else(|| {
   let message = "the input does not contain its cluster id, so the snapshot cannot be named automatically: specify a file name instead of a directory";
   Error::new(Cause::Option(message.into())).at(out)
 })?;
        let member = stated.and_then(|facts| facts.member_id).or(member);
        let suspect = is_corrupt(input, member).then_some(Suspect::Corrupt).or(Suspect::of(path));
        let name = order.name(input, (time, cluster), suspect)?;
        let write = |order: &Order<'_>, time| order.save(input, &|| origin(Some(time)));
        match stated {
            Some(_) => write(&order.named(name)?, time),
            None => order.with_free_name(name, write),
        }
    })
}

/// Whether `out` names a folder or a prefix, in which a snapshot gets a name of its own.
pub fn is_shelf(out: &Path) -> bool {
    out.as_os_str().as_encoded_bytes().ends_with(b"/")
}

/// The checked output and options of a snapshot.
pub(crate) struct Order<'o> {
    pub outlet: Outlet<'o>,
    /// The zstd level; `None` for a plain snapshot.
    pub level: Option<i32>,
    /// The filesystem of the output, with the space that it had before the job.
    pub on: Option<Filesystem>,
    /// Whether the output is a folder, in which [`Order::named`] must still choose a name.
    pub is_shelf: bool,
    /// The mark in the name that it chose.
    pub suspect: Option<Suspect>,
    pub options: &'o Options,
    pub progress: &'o dyn Progress,
}

/// Describes an input for its manifest. This reads all records, so it is only called after they were verified.
pub(crate) type FindOrigin<'f> = &'f dyn Fn() -> Result<Origin, Error>;

impl<'o> Order<'o> {
    pub fn new(
        sources: &[&Path],
        out: &Path,
        options: &'o Options,
        progress: &'o dyn Progress,
    ) -> Result<Self, Error> {
        let level = options.packing.level_for(out)?;
        let outlet =
            Outlet::find(sources, out, &options.reading.unpacking, options.dry_run, progress)?;
        Self::for_outlet(outlet, level, options, progress)
    }

    fn for_outlet(
        mut outlet: Outlet<'o>,
        level: Option<i32>,
        options: &'o Options,
        progress: &'o dyn Progress,
    ) -> Result<Self, Error> {
        refuse_replacing_kept_backup(&outlet.output)?;
        if options.packing.recipients.is_some() {
            options.reading.unpacking.plaintext.keep_secret();
        }
        #[cfg(feature = "kube")]
        node_files::require_output(&outlet.output, options)?;
        if options.read_back {
            outlet.read_back = ReadBack::All;
        }
        Ok(Self {
            on: outlet.filesystem(),
            outlet,
            level,
            is_shelf: false,
            suspect: None,
            options,
            progress,
        })
    }

    /// Like [`Order::new`], but `out` may be a folder or a prefix, with a slash at its end.
    pub fn for_file_or_shelf(
        sources: &[&Path],
        out: &Path,
        options: &'o Options,
        progress: &'o dyn Progress,
    ) -> Result<Self, Error> {
        if !is_shelf(out) {
            return Self::new(sources, out, options, progress);
        }
        // Creating it could hide a mount that is missing.
        if is_local(out) && !out.is_dir() {
            let message = "the directory does not exist: create or mount it, or remove the trailing slash to write a file";
            return Err(Error::new(Cause::Option(message.into())).at(out));
        }
        let is_encrypted = options.packing.recipients.is_some();
        let any = Name {
            time: options.packing.time(),
            cluster: ClusterId(0),
            revision: 0,
            suspect: None,
            is_encrypted,
        };
        let mut order = Self::new(sources, &out.join(any.to_string()), options, progress)?;
        (order.is_shelf, order.outlet.output.path) = (true, out.to_owned());
        Ok(order)
    }

    /// Verifies `input` and writes its snapshot.
    pub fn save(&self, input: &Input, origin: FindOrigin<'_>) -> Result<Saved, Error> {
        let Self { outlet, options, progress, .. } = self;
        let saving = Saving { input, db: input.db()?, outlet, options, progress: *progress };
        // Read the log before the output is published, because that checks that it did not change.
        input.v2();
        let (written, verification) = match self.level {
            _ if options.dry_run => saving.plan()?,
            Some(level) => match super::convert::compress_unhashed(self, input, origin)? {
                Some(done) => done,
                None => saving.write_packed(level, origin)?,
            },
            None if outlet.output.file.is_some() => saving.write_file()?,
            None => saving.write_stream()?,
        };
        self.answer(input, &written, verification)
    }

    pub fn answer(
        &self,
        input: &Input,
        written: &Written,
        verification: Verification,
    ) -> Result<Saved, Error> {
        let planned = self.outlet.planned(self.on.as_ref(), written.bytes);
        let (revision, _) = input.revisions()?;
        if self.options.dry_run {
            // The size after compression is not known.
            self.level.map_or_else(|| planned.check(), |_| Ok(()))?;
            input.settle()?;
        }
        let state = StateRead::of(input);
        let mut saved = Saved {
            output: self.outlet.output.clone(),
            bytes: written.bytes,
            packed: self
                .level
                .map(|level| self.options.packing.packed(level, written.snapshot_bytes)),
            digest: written.digest,
            file_digest: written.file_digest,
            revision,
            suspect: self.suspect,
            kept_backup: None,
            keys: verification.live_keys.unwrap_or_default(),
            wal_applied: state.report.is_some(),
            entries_replayed: state.entries_applied().unwrap_or_default(),
            committed: input.committed(),
            v2: input.v2(),
            planned,
            findings: findings(input, verification),
            state,
            #[cfg(feature = "kube")]
            node_files: None,
        };
        saved.findings.extend(empty_store_warning(revision));
        #[cfg(feature = "kube")]
        let saved = self.with_node_files(input, saved);
        Ok(saved)
    }

    #[cfg(feature = "kube")]
    fn with_node_files(&self, input: &Input, mut saved: Saved) -> Saved {
        match &self.options.node_files {
            Some(root) => {
                saved.node_files = Some(node_files::keep(root, self, input, &mut saved.findings))
            }
            None => saved.findings.extend(node_files::lacking_keys(input, self.progress)),
        }
        saved
    }
}

/// Parameters of a running save.
struct Saving<'s> {
    input: &'s Input,
    db: Db<'s>,
    outlet: &'s Outlet<'s>,
    options: &'s Options,
    progress: &'s dyn Progress,
}

/// Size and digest of the snapshot.
pub(crate) struct Written {
    /// Length of the output in bytes.
    pub bytes: u64,
    /// The same before compression.
    pub snapshot_bytes: u64,
    pub digest: Option<Digest>,
    pub file_digest: Option<Digest>,
}

impl Written {
    pub fn plain(bytes: u64, digest: Option<Digest>, file_digest: Option<Digest>) -> Self {
        Self { bytes, snapshot_bytes: bytes, digest, file_digest }
    }
}

impl Saving<'_> {
    fn verify(&self, scratch: Option<&File>) -> Result<Verification, Error> {
        verified(self.input, &self.input.image(), scratch, self.progress)
    }

    fn plan(&self) -> Result<(Written, Verification), Error> {
        let verification = self.verify(None)?;
        let bytes = if self.options.compact {
            Form::Snapshot.len(Rewrite::new(self.db).measure(self.progress)?.size_bytes)
        } else {
            snapshot::length(&self.db)
        };
        Ok((Written::plain(bytes, None, None), verification))
    }

    /// Verifies the input before writing, because bytes written to a stream cannot be taken back.
    fn write_stream(&self) -> Result<(Written, Verification), Error> {
        let Self { input, db, outlet, options, progress } = *self;
        let verification = self.verify(scratch(None).as_ref())?;
        let (written, _) =
            outlet.write(input, snapshot::length(&db), progress, |out| match options.compact {
                true => {
                    snapshot::rewrite_to_stream(&Rewrite::new(db), out, progress).map(Written::from)
                }
                false => snapshot::copy(&db, None, out, progress).map(Written::from),
            })?;
        Ok((written, verification))
    }

    /// Verifies the input before writing, because the manifest and the index need a sound database.
    fn write_packed(
        &self,
        level: i32,
        origin: FindOrigin<'_>,
    ) -> Result<(Written, Verification), Error> {
        let Self { input, outlet, options, progress, .. } = *self;
        let verification = self.verify(scratch(None).as_ref())?;
        let origin = origin()?;
        let compacted = options.compact.then(|| self.compacted()).transpose()?;
        let (input, carried, hashed) = match &compacted {
            Some((compacted, digest)) => (compacted, *digest, None),
            None => {
                let hashed = verification.hashed.as_ref();
                (input, hashed.and(snapshot::carried_digest(&input.image(), &self.db)), hashed)
            }
        };
        let db = input.db()?;
        let (metas, pages) = snapshot::parts(&db)?;
        let contents = match carried {
            Some(_) => (Contents::File { bytes: input.bytes(), sha256: None }, hashed.into()),
            None => (Contents::Database { metas: &metas, pages }, Known::Nothing),
        };
        let stored = options.packing.write(level, (input, origin), contents, outlet, progress)?;
        let snapshot_bytes = snapshot::length(&db);
        Ok((
            Written {
                bytes: stored.bytes,
                snapshot_bytes,
                digest: stored.trailer.or(carried),
                file_digest: stored.file_digest,
            },
            verification,
        ))
    }

    /// Writes the live pages to a temporary snapshot, and returns it with its digest. The index needs the places of the records in it.
    fn compacted(&self) -> Result<(Input, Option<Digest>), Error> {
        let path = &self.input.located().path;
        let mut spool = self.options.reading.unpacking.spool().map_err(of_archive(path))?;
        let written = snapshot::compact_stream(&Rewrite::new(self.db), &mut spool, self.progress)?;
        self.input.settle()?;
        let source = spool.source(path, self.options.reading.access).map_err(of_archive(path))?;
        Ok((Input::of_source(path, source), written.digest))
    }

    /// Verifies the input while writing, because the file gets its name only after both have succeeded.
    fn write_file(&self) -> Result<(Written, Verification), Error> {
        let Outlet { output, read_back, .. } = self.outlet;
        let (out, db, read_back) = (&output.path, &self.db, *read_back);
        let scratch = scratch(output.file.as_deref());
        let verify = || self.verify(scratch.as_ref());
        if self.options.compact {
            let rewrite = Rewrite::new(*db);
            let write = |progress: &dyn Progress| {
                snapshot::rewrite_to_file(&rewrite, Form::Snapshot, out, read_back, progress)
            };
            let (staged, verification) = write_while_verifying(self.progress, write, verify)?;
            return Ok((self.input.publish(staged?, self.progress)?.into(), verification));
        }
        let image = self.input.image();
        let known = snapshot::carried_digest(&image, db).filter(|_| image.behind() == 0);
        let write =
            |progress: &dyn Progress| snapshot::copy_to_file(db, known, out, read_back, progress);
        let (staged, verification) = write_while_verifying(self.progress, write, verify)?;
        let (saved, file_digest) = self.input.publish(staged?, self.progress)?;
        // With a known digest, the output equals the input.
        Ok(((saved, file_digest.or(verification.file_digest)).into(), verification))
    }
}

impl From<(snapshot::Saved, Option<Digest>)> for Written {
    fn from((saved, file_digest): (snapshot::Saved, Option<Digest>)) -> Self {
        Self::plain(saved.bytes, Some(saved.digest), file_digest)
    }
}

impl From<(snapshot::Compacted, Option<Digest>)> for Written {
    fn from((compacted, file_digest): (snapshot::Compacted, Option<Digest>)) -> Self {
        Self::plain(compacted.bytes, compacted.digest, file_digest)
    }
}
