//! Saves a snapshot that a running member sends. The caller talks to the member; this job verifies
//! and writes.
//!
//! Create a [`Receiver`], and a [`Transfer`] for each attempt.

mod direct_copy;

use std::{io::Write as _, path::Path};

use serde::Serialize;

pub use self::direct_copy::{DIRECT_COPY_WINDOW_BYTES, DirectCopy, is_copied_directly};
pub use super::agreement::{Disagreement, Reading};
use super::{
    convert::copy_bytes,
    save::{Options, SaveJob, Saved, WrittenSnapshot},
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::ids::{ClusterId, MemberId},
    base::large_file::CACHED_WRITE_BYTES,
    base::progress::Progress,
    base::sha256::Sha256Hasher,
    base::source::{Source, begin_writeback},
    base::staging::{IoError, Stage},
    base::time::Time,
    error::{Cause, Error},
    input::archive::Spool,
    input::container::KnownSha256,
    input::shelf::Suspect,
    jobs::{
        Input,
        reading::input::archive_error_at,
        writing::{
            LowerRevision, Output, Planned, Standing, manifest_facts::SnapshotProvenance, scratch,
            verified,
        },
    },
    keyspace::schema::{Store, members},
    keyspace::snapshot::{self, TRAILER},
};

/// The file is written in pieces of this size, and writeback starts at once for each. One long sync
/// at the end would delay the WAL of a member on the same disk, and a sync on the way would stall
/// the stream.
const PIECE_BYTES: usize = 1 << 20;

/// What a running member says about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sender {
    /// The address at which it answered.
    pub endpoint: String,
    /// Its cluster.
    pub cluster_id: ClusterId,
    /// Its id.
    pub member_id: MemberId,
    /// Its version of etcd.
    pub etcd_version: String,
    /// Its leader, or `None` if it has none.
    pub leader: Option<MemberId>,
    /// The revision of the leader before the snapshot was requested, or `None` if the leader did
    /// not answer.
    pub leader_revision: Option<i64>,
    /// Whether it is a learner.
    pub is_learner: bool,
    /// The alarms and other errors that it reports.
    pub errors: Vec<String>,
    /// Raft index of the last entry that it has applied.
    #[serde(skip)]
    pub applied_index: u64,
    /// Size of its db in bytes.
    #[serde(skip)]
    pub db_bytes: u64,
}

impl Sender {
    /// Returns a key that orders the members of a cluster. The member with the greatest key is the
    /// best source of a snapshot.
    pub fn health(&self) -> impl Ord + use<> {
        let is_leader = self.leader == Some(self.member_id);
        (!self.is_corrupt(), self.leader.is_some(), !self.is_learner, is_leader, self.applied_index)
    }

    /// Whether this member reports a CORRUPT alarm about itself.
    fn is_corrupt(&self) -> bool {
        // Every member reports the alarms of all members.
        let own_id = format!("memberID:{} ", self.member_id.0);
        self.errors.iter().any(|error| error.contains(&own_id) && error.contains("CORRUPT"))
    }

    /// Returns why this member's data may be wrong, according to its own alarms and the revisions
    /// of its peers.
    fn reported_damage(&self, peers: &PeerFacts) -> Option<Suspect> {
        let is_outvoted = peers.disagreement.as_ref().is_some_and(Disagreement::is_outvoted);
        self.is_corrupt().then_some(Suspect::Corrupt).or(is_outvoted.then_some(Suspect::Diverged))
    }

    /// Returns a warning for each reason why this member's snapshot at `revision` may lack
    /// acknowledged writes.
    fn lag_warnings(&self, revision: i64, peers: &PeerFacts) -> Vec<Finding> {
        let disagreement = peers.disagreement.as_ref();
        let lag = match (self.leader, self.leader_revision) {
            // The revisions of members that have diverged say nothing about lag.
            (Some(leader), _) if disagreement.is_some_and(|found| found.includes(leader)) => None,
            (None, _) => Some("has no leader, so other members may have newer writes".to_owned()),
            // A learner does not say where its leader is.
            (_, None) if self.is_learner => None,
            (_, None) if peers.is_behind_proxy => None,
            (Some(leader), None) => {
                Some(format!("may be behind: its leader {leader} did not respond"))
            }
            (_, Some(leader_revision)) => (leader_revision > revision).then(|| {
                let lag = counted(leader_revision.abs_diff(revision), "revision", "revisions");
                format!("lags {lag} behind its leader, which was at revision {leader_revision}")
            }),
        };

        let learner = self
            .is_learner
            .then(|| "is a learner and may be behind, because the cluster commits writes without waiting for learners".to_owned());
        let warning = |what| {
            Finding::warning(
                Code::SenderBehind,
                Place::File,
                format!("member {} {what}", self.member_id),
            )
        };
        lag.into_iter().chain(learner).map(warning).collect()
    }
}

/// The snapshot that was saved, and where it came from.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Received {
    /// The snapshot. Its findings say if the member may lack writes.
    #[serde(flatten)]
    pub saved: Saved,
    /// The member.
    #[serde(flatten)]
    pub sender: Sender,
    /// The name of the member, if the snapshot lists it.
    pub member_name: Option<String>,
    /// Whether the pages were copied from the member's db file instead of its stream.
    pub direct_copy: bool,
}

/// What a dry run would save.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Expected {
    /// Where the snapshot would go.
    #[serde(flatten)]
    pub output: Output,
    /// Its size before compression, and the space that it needs.
    #[serde(flatten)]
    pub planned: Planned,
    /// The member.
    #[serde(flatten)]
    pub sender: Sender,
    /// Whether the db would be copied from the member's data dir.
    #[serde(rename = "directCopy")]
    pub direct_copy: bool,
}

/// Receives the snapshot of a running member into an output that was checked beforehand.
pub struct Receiver<'r>(SaveJob<'r>);

impl<'r> Receiver<'r> {
    /// Checks `out`, before anything is asked of a member. It may be a
    /// [shelf](super::save::is_shelf).
    ///
    /// # Errors
    /// If `out` cannot be written.
    pub fn new(
        out: &Path,
        options: &'r Options,
        progress: &'r dyn Progress,
    ) -> Result<Self, Error> {
        if options.reading.no_wal || options.reading.requires_wal() {
            return Err(Cause::Option("WAL options do not apply to a running member".into()).into());
        }
        SaveJob::for_file_or_directory(&[], out, options, progress).map(Self)
    }

    /// Checks that the snapshot of `sender` fits, as far as its size is known.
    ///
    /// # Errors
    /// If there is too little space.
    pub fn expect(&self, sender: Sender, direct_copy: bool) -> Result<Expected, Error> {
        let planned = self.require_space(&sender)?;
        Ok(Expected { output: self.0.destination.output.clone(), planned, sender, direct_copy })
    }

    fn require_space(&self, sender: &Sender) -> Result<Planned, Error> {
        let SaveJob { destination, output_filesystem, zstd_level, options, .. } = &self.0;
        let planned = destination.space_requirement(
            output_filesystem.as_ref(),
            sender.db_bytes.saturating_add(TRAILER as u64),
        );
        if zstd_level.is_none() && !options.compact {
            planned.check()?;
        }
        Ok(planned)
    }

    /// Begins an attempt. If it is dropped before it has finished, it leaves nothing behind.
    ///
    /// # Errors
    /// If there is too little space, or no file can be created.
    pub fn begin(&self, sender: Sender) -> Result<Transfer<'_>, Error> {
        self.require_space(&sender)?;
        let job = &self.0;
        let is_plain = job.zstd_level.is_none() && !job.options.compact && !job.options.read_back;
        let file = match job.destination.file_target().filter(|_| is_plain) {
            Some(target) => ReceiveFile::Output(Stage::of(target)?, Vec::new()),
            None => {
                let spool = job.options.reading.unpacking.spool();
                let spool =
                    spool.and_then(|mut spool| spool.reserve(sender.db_bytes).map(|()| spool));
                ReceiveFile::Temporary(
                    spool.map_err(archive_error_at(&job.destination.output.path))?,
                )
            }
        };

        job.progress.begin("receive", sender.db_bytes);
        let time = job.options.packing.creation_time_or_now();
        Ok(Transfer {
            job,
            time,
            sender,
            peers: PeerFacts::default(),
            file,
            hasher: Sha256Hasher::default(),
            head: Vec::new(),
            tail: Vec::new(),
            bytes: 0,
            is_direct_copy: false,
        })
    }
}

/// The file into which a snapshot is received.
enum ReceiveFile {
    /// The output itself, under a temporary name, and the buffer of bytes that are not written yet.
    Output(Stage, Vec<u8>),
    /// A temporary file, from which the output is written afterwards.
    Temporary(Spool),
}

impl ReceiveFile {
    /// Appends `bytes`, which end at the offset `end`. Errors name the path `output`.
    fn append(&mut self, bytes: &[u8], end: u64, output: &Path) -> Result<(), Error> {
        match self {
            Self::Output(stage, piece) if piece.is_empty() && bytes.len() >= PIECE_BYTES => {
                write_piece(stage, bytes, end)?;
            }
            Self::Output(stage, piece) => {
                piece.extend_from_slice(bytes);
                if piece.len() >= PIECE_BYTES {
                    write_piece(stage, piece, end)?;
                    piece.clear();
                }
            }
            Self::Temporary(spool) => bytes
                .chunks(CACHED_WRITE_BYTES)
                .try_for_each(|chunk| spool.write_all(chunk))
                .map_err(archive_error_at(output))?,
        }
        Ok(())
    }
}

/// Writes a `piece` that ends at the offset `end`.
fn write_piece(stage: &Stage, piece: &[u8], end: u64) -> Result<(), IoError> {
    let mut chunks = piece.chunks(CACHED_WRITE_BYTES);
    let written = chunks.try_for_each(|chunk| stage.handle().write_all(chunk));
    written.map_err(IoError::at("write", stage.path()))?;
    begin_writeback(stage.handle(), end - piece.len() as u64, piece.len() as u64);
    Ok(())
}

/// What is known about the other members of the sender's cluster.
#[derive(Default)]
struct PeerFacts {
    disagreement: Option<Disagreement>,
    is_behind_proxy: bool,
}

/// One attempt to receive a snapshot.
pub struct Transfer<'t> {
    job: &'t SaveJob<'t>,
    sender: Sender,
    peers: PeerFacts,
    /// When the transfer began. The snapshot has the state of that time, however long it takes to
    /// arrive.
    time: Time,
    file: ReceiveFile,
    /// The hash of all received bytes except `tail`.
    hasher: Sha256Hasher,
    /// The first bytes, which contain the meta pages.
    head: Vec<u8>,
    /// The last 32 bytes, which are the digest if nothing follows.
    tail: Vec<u8>,
    bytes: u64,
    is_direct_copy: bool,
}

impl Transfer<'_> {
    /// Notes that other members have diverged from the sender. The snapshot is then saved with a
    /// warning, and is [`Suspect`] if they are a quorum.
    pub fn set_disagreement(&mut self, disagreement: Disagreement) {
        self.peers.disagreement = Some(disagreement);
    }

    /// Notes that a gRPC proxy hides the members, so the leader could not be asked.
    pub fn set_behind_proxy(&mut self) {
        self.peers.is_behind_proxy = true;
    }

    /// Takes the next bytes of the snapshot.
    ///
    /// # Errors
    /// If they cannot be written, or the work was interrupted.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.job.progress.go_on()?;
        self.bytes += bytes.len() as u64;
        self.file.append(bytes, self.bytes, &self.job.destination.output.path)?;
        self.head.extend(bytes.iter().take(direct_copy::HEAD_BYTES - self.head.len()));

        // The last bytes are held back from the hasher, because they may be the digest.
        let (body, end) = bytes.split_at(bytes.len().saturating_sub(TRAILER));
        self.tail.extend_from_slice(end);
        self.hasher.add(self.tail.drain(..self.tail.len().saturating_sub(TRAILER)).as_slice());
        self.hasher.add(body);
        self.job.progress.advance(bytes.len() as u64);
        Ok(())
    }

    /// Returns whether the bytes so far end with their digest. If not, the stream was cut or
    /// changed, and another attempt may succeed.
    pub fn is_complete(&self) -> bool {
        self.hasher.digest().0.as_slice() == self.tail
    }

    /// Verifies the snapshot and writes the output.
    ///
    /// # Errors
    /// If the snapshot is incomplete or damaged, or the output cannot be written.
    pub fn finish(self) -> Result<Received, Error> {
        let is_complete = self.is_complete();
        let Self { job, time, sender, peers, file, mut hasher, bytes, is_direct_copy, .. } = self;
        let (options, progress) = (job.options, job.progress);
        let (label, access) = (Path::new(&sender.endpoint), options.reading.access);
        if !is_complete {
            let message = "the received snapshot does not match its SHA-256 checksum";
            let findings = vec![Finding::damage(Code::Digest, Place::File, message)];
            return Err(Error::new(snapshot::Error::Damaged { findings })
                .at(label)
                .with_message_prefix("nothing was written"));
        }

        let (source, stage) = match file {
            ReceiveFile::Output(stage, piece) => {
                write_piece(&stage, &piece, bytes)?;
                let stage = stage.finish()?;
                (Source::open_file(stage.handle(), stage.path(), access)?.private(), Some(stage))
            }
            ReceiveFile::Temporary(spool) => (spool.source(label, access)?, None),
        };
        let input = Input::from_source(label, source);
        let (trailer, sha256) = hasher.append_own_digest();

        let mut replacement = job.replacement(&input, Some(sender.member_id));
        if let Some(standing) = &mut replacement.standing {
            standing.add_suspect(sender.reported_damage(&peers));
            replacement.lower_revision = judge_lower_revision(&sender, &peers, standing.revision);
        }
        let suspect = replacement.standing.as_ref().and_then(Standing::suspect);

        // The checksum was compared above, so the verification skips it.
        let image = input.image().skipping_checksum();
        let verify = || verified(&input, &image, scratch(None).as_ref(), progress);
        let read_provenance = |time| {
            Ok(SnapshotProvenance {
                cluster_id: Some(sender.cluster_id),
                member_id: Some(sender.member_id),
                etcd_version: Some(sender.etcd_version.clone()),
                suspect,
                ..SnapshotProvenance::of(&input, &options.reading, Some(time), progress)?
            })
        };
        let write = |job: &SaveJob<'_>, time: Time| {
            let read_provenance = || read_provenance(time);
            if options.compact {
                return job.verify_and_write(&input, &read_provenance);
            }
            let verification = verify()?;
            job.finish(
                &input,
                copy_bytes(job, &input, KnownSha256::Hashed(&hasher), &read_provenance)?,
                verification,
            )
        };
        let mut saved = if job.is_output_dir {
            let suspect = suspect.or(sender.leader.is_none().then_some(Suspect::NoLeader));
            let name = job.generate_file_name(&input, time, sender.cluster_id, suspect)?;
            job.write_under_unused_name(name, write)?
        } else {
            let saved = job.replace(replacement, || match stage {
                Some(stage) => {
                    let verification = verify()?;
                    let written = WrittenSnapshot::uncompressed(bytes, Some(trailer), Some(sha256));
                    job.finish(&input, written.in_stage(stage), verification)
                }
                None => write(job, time),
            })?;
            Saved { suspect, ..saved }
        };

        saved.findings.extend(peers.disagreement.as_ref().map(Disagreement::finding));
        saved.findings.extend(sender.lag_warnings(saved.revision, &peers));
        let listed = members::members(&Store::new(input.db()?))?.records;
        let member_name = listed
            .into_iter()
            .find(|member| member.id == sender.member_id)
            .map(|member| member.name);
        Ok(Received { saved, sender, member_name, direct_copy: is_direct_copy })
    }
}

/// Decides what it means if the snapshot of `sender` at `revision` is older than the backup that it
/// replaces. That is refused if another member may have newer data. The leader's own revision may
/// well be lower, after a restore.
fn judge_lower_revision(sender: &Sender, peers: &PeerFacts, revision: i64) -> LowerRevision {
    let (doubt, better_source) =
        match peers.disagreement.as_ref().filter(|disagreement| !disagreement.has_quorum()) {
            Some(disagreement) => (Some(disagreement.finding().message), "another member"),
            None if peers.is_behind_proxy && sender.leader_revision.is_none() => {
                (Some("the proxy may have chosen a member that is behind".to_owned()), "the leader")
            }
            None => (sender.lag_warnings(revision, peers).pop().map(|it| it.message), "the leader"),
        };
    doubt.map_or(LowerRevision::MayBeLag, |doubt| {
        LowerRevision::Refused(format!(
            "{doubt}: take the snapshot from {better_source}, or choose another name"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_may_lack_writes_gets_a_warning_and_a_lower_rank() {
        let follower = Sender {
            endpoint: String::new(),
            cluster_id: ClusterId(9),
            member_id: MemberId(1),
            etcd_version: String::new(),
            leader: Some(MemberId(2)),
            leader_revision: Some(10),
            is_learner: false,
            errors: vec!["memberID:2 alarm:CORRUPT ".to_owned()],
            applied_index: 0,
            db_bytes: 0,
        };
        assert_eq!(follower.lag_warnings(10, &PeerFacts::default()), []);
        assert!(
            follower.lag_warnings(7, &PeerFacts::default())[0].message.contains("lags 3 revisions")
        );
        let learner = Sender { is_learner: true, applied_index: 1, ..follower.clone() };
        assert!(learner.lag_warnings(10, &PeerFacts::default())[0].message.contains("learner"));
        let corrupt_leader = Sender { member_id: MemberId(2), ..follower.clone() };
        assert!(corrupt_leader.health() < learner.health() && learner.health() < follower.health());
    }
}
