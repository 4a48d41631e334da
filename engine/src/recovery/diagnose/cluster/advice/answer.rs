//! The answer as data, to be printed or serialised.

use serde::{Serialize, Serializer};

use super::step::Step;
use crate::{
    base::finding::{self, Finding},
    input::{clock::Bounds, member::Rebuilt},
    keyspace::mvcc::KeyName,
    recovery::diagnose::{
        ServerStart, Verdict,
        cluster::{
            choice::best_state::{Choice, Recovery},
            comparison::release::Refusal,
        },
    },
};

/// The diagnosis of all paths together, with the verdict, the findings and the next steps.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Answer {
    /// The verdict on the chosen state. If none is chosen, this shows the minimum loss. Several
    /// paths without a majority are never `healthy`.
    pub verdict: Verdict,
    /// Whether the verdict is `recoverable-with-loss` only because a loss cannot be ruled out. No
    /// write is known to be lost.
    pub doubt: bool,
    /// The commands that resolve doubts about whether the chosen state has every write. They are
    /// independent of each other.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub settle: Vec<Step>,
    /// A short explanation of the verdict.
    pub summary: String,
    /// What the first of the steps does, in a few words.
    pub next_step: Option<String>,
    /// Whether `next_step` is a single action, and the first command does all of it.
    #[serde(skip)]
    pub is_next_step_one_command: bool,
    /// The best state that the paths give, or `None` if there is none to recover.
    pub recovery: Option<Recovery>,
    /// A newer state of which parts are missing. A recovery only writes it on request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub salvage: Option<Recovery>,
    /// The states to choose from, and what each would lose, if there is no `recovery` because the
    /// paths contradict each other.
    pub choices: Vec<Choice>,
    /// The path to recover from, or `None` if no choice would be right.
    pub recover_from: Option<String>,
    /// The path whose db replaces the lost db of the chosen path.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub db_from: Option<String>,
    /// The reason why `recover_from` was chosen.
    pub reason: Option<String>,
    /// Information about the voters, or `None` if they are unknown.
    pub quorum: Option<QuorumAnswer>,
    /// Findings about all paths together, followed by those about the chosen or only path.
    #[serde(serialize_with = "finding::alone")]
    pub findings: Vec<Finding>,
    /// The steps to take, in order.
    pub next: Vec<Step>,
    /// A shorter version of `next`, with the calling program's own commands wherever they do the
    /// job. These commands act on the node that runs them.
    pub next_short: Vec<Step>,
    /// A short procedure for data dirs whose nodes are unknown. A command only acts on an etcd
    /// whose settings the user fills in. A step has an empty command if an earlier step prints that
    /// command.
    #[serde(skip)]
    pub next_for_copy: Vec<Step>,
    /// The title of a section of the guide to read before any step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guide_section: Option<&'static str>,
    /// All paths, in the given order.
    pub members: Vec<MemberAnswer>,
    /// The paths of the voters and learners that are not running, if another member is.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub down: Vec<String>,
    /// Number of entries of the chosen path that its own files do not prove to be committed.
    pub entries_uncommitted: u64,
    /// The newest revision of the chosen path that is known to be committed.
    pub revision_committed: Option<i64>,
    /// Differences between contents that should be equal.
    pub differences: Vec<DifferenceAnswer>,
    /// Data that one path has and another one lacks.
    pub lacking: Vec<LackingAnswer>,
    /// Whether nothing is damaged or lost, everything agrees, and all paths could be read.
    #[serde(skip)]
    pub sound: bool,
}

/// Describes the voters of the cluster, and whether those among the paths form a quorum.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct QuorumAnswer {
    /// Number of voters.
    pub voters: usize,
    /// Number of voters with a dir among the paths.
    pub here: usize,
    /// Number of voters whose dir has all their data, and can be started once any damaged files are
    /// moved away.
    pub intact: usize,
    /// How many of these have damaged files, which must be moved away or which a server repairs.
    pub damaged: usize,
    /// Number of voters in a majority.
    pub needed: usize,
    /// Whether the intact voters can elect a leader.
    pub majority: bool,
    /// Whether the paths contain every acknowledged write.
    pub complete: bool,
    /// Ids of the voters.
    pub voter_ids: Vec<String>,
    /// Ids of the voters without a dir among the paths.
    pub missing_ids: Vec<String>,
    /// Ids of the learners.
    pub learner_ids: Vec<String>,
    /// The last raft index at which all logs agree.
    pub agreed_index: Option<u64>,
    /// The last raft index in the logs of a majority.
    pub majority_index: Option<u64>,
    /// Raft index of a membership change that is not known to be committed.
    pub pending_change: Option<u64>,
}

impl QuorumAnswer {
    /// Returns a sentence that compares the number of `intact` voters, which have all their data,
    /// with the number `needed` for quorum. `damaged` counts those of them that have damaged files
    /// nevertheless.
    pub fn in_words(&self) -> Option<String> {
        let Self { voters, intact, damaged, needed, .. } = *self;
        let are_voters_known = voters > 0;
        are_voters_known
            .then(|| describe_voter_counts(VoterCounts { voters, intact, damaged, needed }))
    }
}

/// The numbers of voters for a message. The fields have the same meaning as in [`QuorumAnswer`].
#[derive(Clone, Copy)]
pub(super) struct VoterCounts {
    pub voters: usize,
    pub intact: usize,
    pub damaged: usize,
    pub needed: usize,
}

/// Returns a sentence that says how many voters are intact, and how many a quorum needs.
pub(super) fn describe_voter_counts(counts: VoterCounts) -> String {
    let VoterCounts { voters, intact, damaged, needed } = counts;
    match (voters, intact) {
        (1, _) if damaged > 0 => {
            "the only voting member has all its data, but some of its files are damaged".to_owned()
        }
        (_, 1) if damaged > 0 => {
            format!(
                "1 of the {voters} voters has all its data, but some of its files are damaged \
                 (quorum is {needed})"
            )
        }
        _ if damaged > 0 => {
            format!(
                "{intact} of the {voters} voters have all their data, including {damaged} with \
                 damaged files (quorum is {needed})"
            )
        }
        (1, 0) => {
            "the only voting member is either missing from the inputs or not intact".to_owned()
        }
        (1, _) => "the only voting member is present and intact".to_owned(),
        (_, 0) => format!("none of the {voters} voters is present and intact (quorum is {needed})"),
        (_, 1) => format!("1 of the {voters} voters is present and intact (quorum is {needed})"),
        _ => format!("{intact} of the {voters} voters are present and intact (quorum is {needed})"),
    }
}

/// The diagnosis of one path, which is a data dir or a snapshot file.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct MemberAnswer {
    /// The path as it was given.
    pub path: String,
    /// The verdict on this path alone, or `None` if it could not be read. The JSON then says
    /// `unreadable`.
    #[serde(serialize_with = "verdict_or_unreadable")]
    pub verdict: Option<Verdict>,
    /// Why the path could not be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Id of the member.
    pub member_id: Option<String>,
    /// Id of its cluster.
    pub cluster_id: Option<String>,
    /// Its name.
    pub name: Option<String>,
    /// The release of etcd that its cluster ran, such as `3.6`.
    pub version: Option<String>,
    /// Whether Kubernetes objects were seen in it. The verdict does not say that an API server can
    /// read them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub kubernetes: bool,
    /// The adjacent etcd releases that refuse to start on these files. They are only listed if the
    /// caller named no release, and the member's own release starts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refused_by: Vec<Refusal>,
    /// What etcd does on these files as they are. `None` for a snapshot, for a running member, and
    /// if no file shows the release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<ServerStart>,
    /// Set if its db cannot be used, and its revision and keys come from other files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuilt: Option<Rebuilt>,
    /// Its role in the cluster.
    pub role: MemberRole,
    /// Whether it counts toward a quorum, as a voter whose log is trusted.
    pub counts: bool,
    /// The newest revision.
    pub revision: Option<i64>,
    /// When the newest revision was written.
    pub last_write: Option<Bounds>,
    /// Number of live keys.
    pub keys: Option<u64>,
    /// Raft index of the last entry of its log.
    pub last_index: Option<u64>,
    /// Term of that entry.
    pub last_term: Option<u64>,
    /// Raft index up to which its own files prove that entries are committed.
    pub known_index: Option<u64>,
    /// Number of entries in its state that are not known to be committed.
    pub entries_uncommitted: Option<u64>,
    /// The newest revision that is known to be committed.
    pub revision_committed: Option<i64>,
    /// How many entries of the chosen path it lacks.
    pub entries_behind: Option<u64>,
    /// How many revisions of the chosen path it lacks.
    pub revisions_behind: Option<i64>,
    /// Whether a server is using the files.
    pub running: bool,
    /// Findings about this path alone.
    #[serde(serialize_with = "finding::alone")]
    pub findings: Vec<Finding>,
}

impl MemberAnswer {
    /// Returns the name of `verdict` in the JSON.
    pub fn verdict_name(&self) -> &'static str {
        self.verdict.map_or(UNREADABLE, Verdict::as_str)
    }
}

const UNREADABLE: &str = "unreadable";

fn verdict_or_unreadable<S: Serializer>(
    verdict: &Option<Verdict>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(verdict.map_or(UNREADABLE, Verdict::as_str))
}

/// The role of a path's member in the cluster, according to the most up-to-date log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberRole {
    /// The data dir of a member that votes.
    Voter,
    /// The data dir of a member that does not vote.
    Learner,
    /// The data dir of a member that was removed.
    Former,
    /// A file, and not a data dir.
    Snapshot,
    /// No log shows the role.
    Unknown,
}

impl MemberRole {
    /// Returns a stable name for scripts.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Learner => "learner",
            Self::Former => "former",
            Self::Snapshot => "snapshot",
            Self::Unknown => "unknown",
        }
    }
}

impl Serialize for MemberRole {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Describes the keys in which two paths differ.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DifferenceAnswer {
    /// The path that differs. If a majority agrees, this is the wrong one.
    pub path: String,
    /// The path it was compared with.
    pub compared_with: String,
    /// The oldest revision at which the paths are known to differ. A compaction may hide an
    /// earlier one.
    pub first_revision: Option<i64>,
    /// The revision up to which the paths were compared.
    pub compared_to: i64,
    /// Number of keys that differ.
    pub keys_differing: u64,
    /// The first keys that differ.
    pub keys: Vec<KeyName>,
}

/// Describes data that one path has and another one lacks.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LackingAnswer {
    /// The path that lacks the data.
    pub path: String,
    /// The path that has the data.
    pub held_by: String,
    /// Why the data is missing: `overruled`, `not-recovered`, `another-history` or `older`.
    pub reason: &'static str,
    /// First and last raft index, if logs were compared.
    pub entries: Option<(u64, u64)>,
    /// First and last revision, if states were compared.
    pub revisions: Option<(i64, i64)>,
    /// Number of keys that the data writes or deletes.
    pub keys_written: u64,
    /// The first of these keys.
    pub keys: Vec<KeyName>,
}
