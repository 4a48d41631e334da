//! Keeps a continuous archive of a running member. The caller talks to the member, while this job
//! reads its WAL and writes the archive.
//!
//! The module uses these terms:
//!
//! - A *base* is a snapshot in the archive, and a *piece* is a file with the WAL entries that
//!   follow.
//! - A *run* is a sequence of pieces without a gap, together with its bases. A *history*, or
//!   timeline, consists of the runs between two restores of the cluster.
//! - A *turn* is the period during which an archiver holds the lock of the archive.
//! - A member is *current* if a linearizable read shows that it has applied every acknowledged
//!   write.
//! - A *mark* records which entry the member had applied at a certain time.
//! - A *step* is a jump of the wall clock. *Running time* is measured from the start of the
//!   archiver, and never steps.
//!
//! `turns` takes the `lock`, and gives it up. During a turn, `watch` collects marks. `follow` reads
//! their entries, `ship` makes pieces of them, and `tidy` makes the `bases`, merges pieces, and
//! lets files `expire`. `stale` ends the job if the member has moved to another WAL. `plan` decides
//! without acting, and all writes go through `dest`. Only `threads` sleeps, and only `clock` reads
//! the time.
//!
//! Start at [`archive`].

mod about;
mod bases;
mod claim;
mod clock;
mod dest;
mod events;
mod expire;
mod follow;
mod gauges;
mod kin;
mod lock;
mod outbox;
mod plan;
mod replay;
mod rival;
mod shared;
mod ship;
mod stale;
mod threads;
mod tidy;
mod turns;
mod watch;

use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use self::{dest::Dest, gauges::Gauges, shared::Archiver};
pub use self::{
    events::{Event, Incident, Removal},
    gauges::Monitor,
};
use crate::{
    base::{ids::ClusterId, progress::Progress},
    error::{Cause, Error, Hint},
    formats::pb::rpcpb::{HashKvResponse, StatusResponse},
    input::{archive::Recipients, datadir, member},
    jobs::refuse_moment,
};

/// The running member. Several threads call it, and each call must have a timeout, because it
/// cannot be cancelled. An error has the kind [`io::ErrorKind::PermissionDenied`] if the member does
/// not accept the credentials.
pub trait Member: Sync {
    /// Calls `Maintenance.Status`.
    fn status(&self) -> io::Result<StatusResponse>;
    /// Reads any key linearizably. That proves that the member has applied every write that was
    /// acknowledged before.
    fn read_linearizably(&self) -> io::Result<()>;
    /// Calls `Maintenance.HashKV` for the latest revision.
    fn hash_kv(&self) -> io::Result<HashKvResponse>;
    /// Writes the bytes of `Maintenance.Snapshot` to `out`.
    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()>;
}

/// Configures an archiver.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The directory of the WAL, the object stores, and the keys that read the archive.
    pub reading: member::Options,
    /// Who can decrypt the archive. Use public keys: a passphrase would be stretched anew for each
    /// block.
    pub recipients: Option<Recipients>,
    /// How often new entries are stored.
    pub interval: Duration,
    /// How often a base is made. A million entries, or 512 MiB of them, bring one sooner.
    pub base_every: Duration,
    /// How long every point in time can be restored, counted in the time that an archiver has run;
    /// `None` removes nothing.
    pub keep: Option<Duration>,
    /// A file for the textfile collector of Prometheus' node exporter.
    pub metrics: Option<PathBuf>,
    /// The labels of each series of the metrics.
    pub labels: Vec<(String, String)>,
    /// A monitor that receives the same metrics, and the health of the archiver.
    pub monitor: Option<Monitor>,
    /// Whether to wait while another archiver writes, and to take over when it lets go. Otherwise,
    /// the job fails.
    pub standby: bool,
    /// A cluster that may continue the archive although it shares nothing with it.
    pub accepted_cluster: Option<ClusterId>,
    /// The histories whose ends may expire even if the next history lacks their keys.
    pub released_histories: Vec<u64>,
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
            monitor: None,
            standby: false,
            accepted_cluster: None,
            released_histories: Vec::new(),
        }
    }
}

/// Archives the member with the data dir `path` to `dest`, until `progress` asks it to stop. It
/// then stores the rest.
///
/// # Errors
/// If `path` is not the data dir of `member`, a new archive cannot begin, `dest` has another
/// writer, cannot exclude one or belongs to another cluster, or the rest cannot be stored. Also if
/// the member has been current for ten seconds with another WAL than the one at this path, as when
/// a mount still shows a data dir that was replaced, or if it is denied the access that its first
/// piece or base needs. Other failures are events.
pub fn archive(
    path: &Path,
    dest: &Path,
    member: &dyn Member,
    options: &Options,
    progress: &dyn Progress,
    tell: &(dyn Fn(Event<'_>) + Sync),
) -> Result<(), Error> {
    refuse_moment(&options.reading)?;
    if member::is_continuous(path, &options.reading.unpacking) {
        return Err(refusal(
            path,
            "this path is a continuous archive: specify the data dir as the first argument",
        ));
    }
    let no_member = || refusal(path, "this path is a file: specify the running member's data dir");
    let (_, member_dir) = datadir::locate(path)?.member.ok_or_else(no_member)?;
    let wal_dir = &options.reading.wal_dir.clone().unwrap_or_else(|| member_dir.join("wal"));
    let identity = datadir::raft_identity(wal_dir)
        .ok_or_else(|| Error::new(Cause::NoSegments).at(wal_dir).hint(Hint::WalDir))?;

    let (sources, unpacking) = ([path, wal_dir], &options.reading.unpacking);
    unpacking.temp_file_policy.note_member_backup();
    if options.recipients.is_some() {
        unpacking.temp_file_policy.keep_in_memory();
    }
    let gauges = Gauges::new(options, &sources, dest)?;

    let status = member.status();
    if let Ok(status) = &status {
        watch::AppliedEntry::of(status)?.require_owner(identity, wal_dir)?;
    }
    // An unreachable member is only an error for a new archive, so that wrong settings are noticed.
    // Later, the member may be starting, or dead with entries that the archive lacks.
    if let Err(error) = status.and_then(|_| member.read_linearizably())
        && !options.standby
        && !member::is_continuous(dest, unpacking)
    {
        return Err(member_error(error));
    }

    let clock = &clock::SystemClock(Instant::now());
    let (dest, shared) = (Dest::open(dest, &sources, unpacking, clock)?, Default::default());
    threads::run(
        &Archiver { wal_dir, dest, member, clock, options, progress, tell, shared },
        &gauges,
    )
}

/// Returns an error that says why the archiver cannot use `path`.
fn refusal(path: &Path, why: impl Into<std::borrow::Cow<'static, str>>) -> Error {
    Error::new(Cause::Option(why.into())).at(path)
}

/// Converts the failure of a request to the member.
fn member_error(error: io::Error) -> Error {
    Cause::Server(error).into()
}

#[cfg(test)]
mod tests;
