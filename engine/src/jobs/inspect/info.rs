//! Describes a file or data dir.

mod gather;

use std::{
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use serde::{Serialize, Serializer, ser::Error as _};

use self::gather::gather;
use crate::{
    base::finding::{Consequence, Finding, Integrity},
    base::ids::{ClusterId, MemberId},
    base::progress::Progress,
    error::Error,
    input::clock::{Bounds, Start},
    input::container::Manifest,
    input::datadir::Kind,
    input::member::{NeededContent, Options},
    input::timelines::Restore,
    jobs::{Answered, Input, ask_about_few, reading::json},
    recovery::diagnose::StartOutcome,
};

/// A description of an input. Optional fields are `None` if the input does not contain the
/// information. This is serialized without [`Answered`], and therefore has its own fields about
/// committed entries.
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
    /// Whether each tested server version starts: on a data dir as it is, or on a data dir restored
    /// from a file.
    pub servers: Vec<Server>,
    /// Raft index of the first entry in the WAL.
    pub wal_first_index: Option<u64>,
    /// Raft index of the last entry in the WAL.
    pub wal_last_index: Option<u64>,
    /// The raft indexes that the WAL lacks between these two.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wal_gaps: Vec<RangeInclusive<u64>>,
    /// Commit index of the last hard state in the WAL.
    pub wal_commit: Option<u64>,
    /// Number of WAL entries that were applied to the db.
    pub entries_replayed: u64,
    /// Number of those entries that are not known to be committed.
    pub entries_uncommitted: u64,
    /// The latest revision that is known to be committed.
    pub revision_committed: Option<i64>,
    /// Start times of the members' servers, as far as requests or leases show them, in ascending
    /// order.
    pub starts: Vec<Start>,
    /// The restore that began the timeline. JSON omits it if nothing shows one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restore>,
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
    /// Returns whether the described state is undamaged. Damage to a db that the WAL has replaced
    /// does not count.
    pub fn is_sound(&self) -> bool {
        self.integrity().is_intact()
    }

    /// Returns whether the described state is complete and intact.
    pub fn integrity(&self) -> Integrity {
        // The WAL has replaced a damaged db. Otherwise fields are unknown, or the state says so.
        let of_state = |finding: &&Finding| {
            !finding.is_about_whole_db() || finding.has_consequence(Consequence::RecordsWrong)
        };
        Integrity::of_files(self.findings.iter().filter(of_state))
    }
}

/// The readable part of the description of an input that may be damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReadableInfo {
    /// The description. Its `unknown` fields have no meaningful value, and are `null` in JSON.
    pub info: Info,
    /// The JSON names of the fields that damage has made unreadable, such as `totalKey`.
    pub unknown: Vec<&'static str>,
}

impl ReadableInfo {
    /// Returns whether everything could be read, and is undamaged.
    pub fn is_sound(&self) -> bool {
        self.unknown.is_empty() && self.info.is_sound()
    }
}

impl Serialize for ReadableInfo {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.unknown.is_empty() {
            return self.info.serialize(serializer);
        }

        let mut json = serde_json::to_value(&self.info).map_err(S::Error::custom)?;
        for name in &self.unknown {
            json[*name] = serde_json::Value::Null;
        }
        json["unknown"] = self.unknown.clone().into();
        json.serialize(serializer)
    }
}

/// Describes an input. Damage that leaves every field readable is reported as findings.
///
/// # Errors
/// If the input cannot be read, is not a database, or if a page or record that is needed is
/// damaged. [`readable_info`] answers despite such damage.
pub fn info(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Info>, Error> {
    let question = |input: &Input| {
        let gathered = gather(input, reading, progress)?;
        gathered.first_damage.map_or(Ok(gathered.readable.info), Err)
    };
    let reading = super::at::options_for_unversioned(path, reading, progress)?;
    ask_about_few(
        path,
        &reading.with_needed_content(NeededContent::Records).without_hash_check().accepting_loss(),
        progress,
        question,
        |_| false,
    )
}

/// Describes as much of an input as its damage allows.
///
/// # Errors
/// If the input cannot be read, or has neither a database nor a WAL.
pub fn readable_info(
    path: &Path,
    reading: &Options,
    progress: &dyn Progress,
) -> Result<Answered<ReadableInfo>, Error> {
    let question = |input: &Input| Ok(gather(input, reading, progress)?.readable);
    let has_met_damage = |readable: &ReadableInfo| !readable.unknown.is_empty();
    let reading = super::at::options_for_unversioned(path, reading, progress)?;
    ask_about_few(
        path,
        &reading.with_needed_content(NeededContent::Records).without_hash_check().accepting_loss(),
        progress,
        question,
        has_met_damage,
    )
}
