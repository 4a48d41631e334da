//! Keeps a continuous archive of a running member. The caller talks to the member; this job reads its WAL, and writes.
//!
//! Several threads share the work, so that a slow store or a large base delays nothing else. `watch` asks the member what it has
//! applied, and notes the time. `follow` reads those entries, and `ship` stores them. The caller's thread makes the `bases`, and
//! `tidy` merges and removes pieces. All writes go through `dest`, which holds the `claim`.
//!
//! Start at [`archive`].

mod bases;
mod claim;
mod dest;
mod follow;
mod gauges;
mod shared;
mod ship;
mod tidy;
mod watch;

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    sync::mpsc::sync_channel,
    time::Duration,
};

use self::{dest::Dest, shared::Archiver};
use crate::{
    base::progress::Progress,
    error::{Cause, Error, Hint},
    formats::pb::rpcpb::{HashKvResponse, StatusResponse},
    input::{archive::Recipients, datadir, member},
    jobs::{backup::metrics::Metrics, reading::input::of_archive},
};

/// How many answers of the member wait while the store fails: those of four hours. Later entries get wider times.
const WAITING: usize = 1 << 16;

/// The running member. Several threads call it, and each call must end by itself.
pub trait Member: Sync {
    /// Calls `Maintenance.Status`.
    fn status(&self) -> io::Result<StatusResponse>;
    /// Reads any key linearizably. That proves that the member has applied every write that was acknowledged before.
    fn read_linearizably(&self) -> io::Result<()>;
    /// Calls `Maintenance.HashKV` for the latest revision.
    fn hash_kv(&self) -> io::Result<HashKvResponse>;
    /// Writes the bytes of `Maintenance.Snapshot` to `out`.
    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()>;
}

/// How to archive.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The directory of the WAL, the object stores, and the keys that read the archive.
    pub reading: member::Options,
    /// Who can decrypt the archive. Use public keys: a passphrase would be stretched anew for each block.
    pub recipients: Option<Recipients>,
    /// How often new entries are stored.
    pub interval: Duration,
    /// How often a base is made. A million entries, or 512 MiB of them, bring one sooner.
    pub base_every: Duration,
    /// How far back every moment stays; `None` removes nothing.
    pub keep: Option<Duration>,
    /// A file for the textfile collector of Prometheus' node exporter.
    pub metrics: Option<PathBuf>,
    /// The labels of each series in it.
    pub labels: Vec<(String, String)>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            reading: member::Options::default(),
            recipients: None,
            interval: Duration::from_secs(1),
            base_every: Duration::from_secs(3600),
            keep: None,
            metrics: None,
            labels: Vec::new(),
        }
    }
}

/// What the archiver has to say while it runs.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<'e> {
    /// A step of the usual work.
    Note(&'e str),
    /// Moments are lost or doubtful.
    Alert(&'e str),
    /// The named work has failed, and will be tried again.
    Trouble(&'e str, &'e Error),
}

/// Archives the member with the data dir `path` to `dest`, until `progress` asks it to stop. It then stores the rest.
///
/// # Errors
/// If `path` is not the data dir of `member`, a new archive cannot begin, `dest` has another writer or cannot exclude one, or
/// the rest cannot be stored. Other failures are events.
pub fn archive(
    path: &Path,
    dest: &Path,
    member: &dyn Member,
    options: &Options,
    progress: &dyn Progress,
    tell: &(dyn Fn(Event<'_>) + Sync),
) -> Result<(), Error> {
    if member::is_continuous(path, &options.reading.unpacking) {
        return Err(refused(path, "this is the archive: give the data dir first"));
    }
    let no_member = || refused(path, "this is a file: give the data dir of the running member");
    let (_, member_dir) = datadir::locate(path)?.member.ok_or_else(no_member)?;
    let wal_dir = &options.reading.wal_dir.clone().unwrap_or_else(|| member_dir.join("wal"));
    let identity = datadir::raft_identity(wal_dir)
        .ok_or_else(|| Error::new(Cause::NoSegments).at(wal_dir).hint(Hint::WalDir))?;
    let (sources, unpacking) = ([path, wal_dir], &options.reading.unpacking);
    if options.recipients.is_some() {
        unpacking.plaintext.keep_secret();
    }
    let mut metrics = options
        .metrics
        .as_ref()
        .map(|file| Metrics::begin(file, &sources, dest, progress))
        .transpose()?;
    if let Some(metrics) = &mut metrics {
        options.labels.iter().try_for_each(|(name, value)| metrics.label(name, value))?;
    }
    let status = member.status();
    if let Ok(status) = &status {
        watch::Applied::of(status)?.require_owner(identity, wal_dir)?;
    }
    // Wrong flags must show at the first start. Later, the member may be starting, or dead with entries that the archive lacks.
    if let Err(error) = status.and_then(|_| member.read_linearizably())
        && !member::is_continuous(dest, unpacking)
    {
        return Err(unanswered(error));
    }
    let dest = Dest::claim(dest, &sources, unpacking, progress, tell)?;
    let (runs, mut stored) = (dest.runs()?, None);
    for run in runs.iter().rev() {
        dest.sweep(run);
        let contents = dest.contents(run)?;
        if let Some(piece) = run.last_piece(&contents, unpacking).map_err(of_archive(&run.path))? {
            let was_encrypted = contents.bases.last().is_some_and(|base| base.is_encrypted);
            if was_encrypted && options.recipients.is_none() {
                return Err(refused(
                    &dest.path,
                    "the archive is encrypted, and would go on in clear: give its recipient",
                ));
            }
            stored = Some((run.clone(), piece));
            break;
        }
    }
    let archiver =
        Archiver { wal_dir, dest, member, options, progress, tell, shared: Default::default() };
    let shipper = ship::Shipper::new(&archiver, stored, runs.last());
    let (sender, marks) = sync_channel(WAITING);
    std::thread::scope(|scope| {
        scope.spawn(|| archiver.ending_all(|| watch::run(&archiver, sender)));
        if let Some(metrics) = &metrics {
            scope.spawn(|| archiver.ending_all(|| gauges::run(&archiver, metrics)));
        }
        let shipping = scope.spawn(|| archiver.ending_all(|| shipper.run(marks)));
        archiver.ending_all(|| tidy::run(&archiver));
        shipping.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;
    let stored = archiver.shared().stored.take();
    if stored
        .is_none_or(|(run, _)| archiver.dest.contents(&run).is_ok_and(|it| it.bases.is_empty()))
    {
        archiver.alert(
            "no base snapshot was stored yet, so the member's present state cannot be restored",
        );
    }
    Ok(())
}

fn refused(path: &Path, why: impl Into<std::borrow::Cow<'static, str>>) -> Error {
    Error::new(Cause::Option(why.into())).at(path)
}

fn unanswered(error: io::Error) -> Error {
    Cause::Server(error).into()
}
