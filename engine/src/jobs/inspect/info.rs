//! Describes a file or data dir.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::{
    base::finding::{Code, Finding, Severity},
    base::ids::{ClusterId, MemberId},
    base::{limits::Limits, progress::Progress},
    error::Error,
    input::clock::{Bounds, Clock, Start},
    input::container::Manifest,
    input::datadir::{Kind, RaftIdentity},
    input::member::{DbOnDisk, DbState, Options, Unpack},
    jobs::{Answered, Input, ask_about_few, reading::json},
    keyspace::mvcc::{KeyIndex, KeySpace, Scan},
    keyspace::schema::{MetaRecords, Store, auth, members, meta::Downgrade, servers, small},
    keyspace::snapshot::{self, Trailer},
    recovery::diagnose::{self, ServerStart, StartOutcome},
};

/// A description of an input. Optional fields are `None` if the input does not contain the information. This is
/// serialized without [`Answered`], and therefore has its own fields about committed entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Info {
    /// Kind of the input.
    pub kind: Kind,
    /// The path that was given.
    #[serde(serialize_with = "json::path")]
    pub path: PathBuf,
    /// The manifest of a compressed snapshot. JSON omits it for other inputs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifest: Option<Manifest>,
    /// Page size in bytes.
    pub page_size: u32,
    /// Id of the last bbolt transaction.
    pub txid: u64,
    /// Main revision of the last record; 0 if there is none.
    pub revision: i64,
    /// Time at which that revision was written; unknown if the db is damaged.
    pub last_write: Bounds,
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
    /// Raft index of the last entry that the db contains.
    pub consistent_index: Option<u64>,
    /// Raft term of that entry.
    pub term: Option<u64>,
    /// Id of the cluster, according to the WAL or the manifest.
    pub cluster_id: Option<ClusterId>,
    /// Id of the member, according to the WAL or the manifest.
    pub member_id: Option<MemberId>,
    /// Storage version, which 3.6 and later write.
    pub storage_version: Option<String>,
    /// Cluster version.
    pub cluster_version: Option<String>,
    /// Target version of a downgrade in progress.
    pub downgrade: Option<String>,
    /// Whether each tested server version starts: on a data dir as it is, or on a data dir restored from a file.
    pub servers: Vec<Server>,
    /// Raft index of the first entry in the WAL.
    pub wal_first_index: Option<u64>,
    /// Raft index of the last entry in the WAL.
    pub wal_last_index: Option<u64>,
    /// Commit index of the last hard state in the WAL.
    pub wal_commit: Option<u64>,
    /// Number of WAL entries that were applied to the db.
    pub entries_replayed: u64,
    /// Number of those entries that are not known to be committed.
    pub entries_uncommitted: u64,
    /// The latest revision that is known to be committed.
    pub revision_committed: Option<i64>,
    /// Start times of the members' servers, as far as requests or leases show them, in ascending order.
    pub starts: Vec<Start>,
    /// The etcd release line whose rules were used to apply the WAL.
    pub written_by: Option<String>,
    /// Number of live keys.
    pub total_key: u64,
    /// High water mark × page size, in bytes.
    pub total_size: u64,
    /// File size in bytes; 0 if the db is missing.
    pub file_size: u64,
    /// Whether a snapshot's digest follows the database: `present`, `absent` or `odd`.
    pub trailer: &'static str,
    /// Number of members that the database lists.
    pub members: usize,
    /// Number of leases.
    pub leases: usize,
    /// Number of active alarms.
    pub alarms: usize,
    /// Whether authentication is on.
    pub auth_enabled: bool,
    /// Number of users.
    pub users: usize,
    /// Number of keys of the v2 API, which no db contains.
    pub v2_keys: u64,
    /// Names of the buckets. Bytes that are not UTF-8 are replaced.
    pub buckets: Vec<String>,
    /// Findings about the input, such as damage or a WAL that cannot be applied.
    #[serde(skip)]
    pub findings: Vec<Finding>,
}

/// Whether a server version starts on the input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Server {
    /// The server's version.
    pub version: &'static str,
    /// Whether the server starts with the right data. `outcome` says what happens otherwise.
    pub starts: bool,
    /// What happens when the server is started.
    pub outcome: StartOutcome,
    /// The cause of any outcome other than [`StartOutcome::Starts`].
    pub why: Option<String>,
}

impl Info {
    /// Returns whether the described state is undamaged. Damage to a db that the WAL has replaced does not count.
    pub fn is_sound(&self) -> bool {
        let replaced = [Code::DbMissing, Code::DbBlank, Code::DbUnreadable, Code::DbDamaged];
        self.findings
            .iter()
            .all(|finding| finding.severity != Severity::Damage || replaced.contains(&finding.code))
    }
}

/// Describes an input. Damage is reported as findings, next to everything that can still be read.
///
/// # Errors
/// If the input cannot be read, is not a database, or if a page or record that is needed is damaged.
pub fn info(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Info>, Error> {
    let question = |input: &Input| gather(input, reading, progress);
    let reading = super::at::exactly(path, reading, progress)?;
    ask_about_few(path, &reading.needing(Unpack::Records), progress, question, |_| false)
}

fn gather(input: &Input, reading: &Options, progress: &dyn Progress) -> Result<Info, Error> {
    // A member can be described even if its WAL cannot be used.
    let db = input.file_db()?;
    let store = Store::new(db);
    let space = KeySpace::open(&store)?;
    let mut findings = diagnose::shown_findings(input, &db)?;
    let (meta, _) = MetaRecords::read(&store)?;
    // Scan in parallel only if the tree is sound: in a damaged one, many branches may share a page, which would be read
    // many times.
    let pages = input.page_findings(&db, progress)?;
    let sound = pages.iter().all(|finding| finding.severity != Severity::Damage);
    let scan = if sound { Scan::Parallel } else { Scan::InOrder };
    let total_key = match input.report().and_then(|report| report.keys) {
        Some(keys) => keys,
        None => {
            KeyIndex::build_scanned(space.bucket(), i64::MAX, scan, progress)?.readable_keys()?
        }
    };
    let clock = if sound { Clock::read(input, progress)? } else { Clock::default() };
    findings.extend_from_slice(clock.findings());
    let raft = input.raft_identity(reading);
    let buckets = db
        .root()
        .items()
        .map(|item| item.map(|item| String::from_utf8_lossy(item.key).into_owned()))
        .collect::<Result<_, _>>()?;
    let committed = input.committed();
    let v2 = input.v2();
    let file = input.outline().map_or(db.meta(), |outline| &outline.meta);
    let has_checksum_on_disk =
        matches!(input.db_on_disk(), DbOnDisk::Continued(file) if file.sha256.is_some());
    Ok(Info {
        kind: input.kind(),
        path: input.located().path.clone(),
        manifest: input.manifest().cloned(),
        page_size: file.page_size,
        txid: file.txid.0,
        revision: space.last_record(),
        last_write: clock.written(space.last_record()),
        compact_revision: space.compact_revision(),
        consistent_index: meta.consistent_index,
        term: meta.term,
        cluster_id: raft.map(|RaftIdentity { cluster, .. }| cluster),
        member_id: raft.map(|RaftIdentity { member, .. }| member),
        servers: servers(input, &meta, reading, progress)?,
        downgrade: meta.downgrade.as_ref().and_then(Downgrade::target).map(str::to_owned),
        storage_version: meta.storage_version,
        cluster_version: meta.cluster_version,
        wal_first_index: input.wal().and_then(|wal| wal.first_index),
        wal_last_index: input.wal().and_then(|wal| wal.last_index),
        wal_commit: input.wal().and_then(|wal| wal.commit),
        entries_replayed: input.report().map_or(0, |report| report.applied),
        entries_uncommitted: committed.entries_uncommitted,
        revision_committed: committed.revision_committed,
        starts: clock.starts().to_vec(),
        written_by: input.report().map(|report| report.line.to_string()),
        total_key,
        total_size: file.size_bytes(),
        file_size: if input.db_state() == Some(DbState::Missing) { 0 } else { input.file_size() },
        trailer: match input.image().trailer() {
            Trailer::Present(_) => "present",
            // An outline has no digest of its own.
            Trailer::Absent if input.is_snapshot() => "present",
            Trailer::Absent if has_checksum_on_disk => "present",
            Trailer::Absent => "absent",
            Trailer::Odd { .. } => "odd",
        },
        members: members::members(&store)?.records.len(),
        leases: small::leases(&store)?.records.len(),
        alarms: small::alarms(&store)?.records.len(),
        auth_enabled: auth::enabled(&store)?,
        users: auth::users(&store)?.records.len(),
        v2_keys: v2.keys,
        buckets,
        findings,
    })
}

/// Predicts what each tested release does. That takes all checks of `verify`, because a server that starts on damaged files can
/// serve wrong data.
fn servers(
    input: &Input,
    meta: &MetaRecords,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Vec<Server>, Error> {
    let of_data = snapshot::verify(&input.image(), Limits::default(), progress)
        .map_err(|error| input.explain(error))?;
    let mut findings = diagnose::check_files(input, of_data, reading, progress)?.findings;
    if let Some(unpacked) = input.unpacked() {
        findings.extend_from_slice(&unpacked.checked.findings);
    }
    let is_data_dir = input.located().member.is_some();
    let each = servers::Server::ALL.map(|server| {
        let ServerStart { outcome, why, .. } = if is_data_dir {
            ServerStart::on_data_dir(input, &findings, server)
        } else {
            ServerStart::after_restore(meta, &findings, server)
        };
        Server { version: server.version(), starts: outcome == StartOutcome::Starts, outcome, why }
    });
    Ok(each.into())
}
