//! Predicts what a release of etcd does when it is started on an input's files as they are.
//!
//! Only behaviour that real servers have shown is predicted. For any other damage the outcome is
//! unknown.

use serde::Serialize;

use super::{
    in_the_way::has_renamed_dir,
    machine::missing_permission,
    unusable_db::{is_intact_db_ignored, uses_db_from_leader},
};
use crate::{
    base::finding::{Code, Finding, Place, Purpose, Severity},
    formats::bolt,
    formats::wal::LogEnd,
    input::member::{DbState, Opened},
    input::replay::BootError,
    keyspace::schema::{
        MetaRecords,
        servers::{Line, Obstacle, Release},
    },
};

/// What happens when etcd is started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum StartOutcome {
    /// It starts, and nothing in the files shows that its data is wrong or incomplete.
    Starts,
    /// It exits or crashes.
    Fails,
    /// It would serve wrong data.
    WrongData,
    /// The files do not show whether it starts with the right data.
    Unknown,
    /// The release is older than the data, and etcd does not support this downgrade.
    Unsupported,
}

/// A prediction of what one release of etcd does when it is started on a data dir.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ServerStart {
    /// The release, such as `3.6.18`, or a range of patch releases, such as `3.7.0 to 3.7.3`.
    pub version: String,
    /// What happens.
    pub outcome: StartOutcome,
    /// The cause of any outcome other than [`StartOutcome::Starts`].
    pub why: Option<String>,
    /// Set if the files are intact, but etcd only starts if it allows at least this many learners.
    #[serde(rename = "maxLearners", skip_serializing_if = "Option::is_none")]
    pub max_learners: Option<usize>,
    /// Whether this release rejects the list of members in the db.
    #[serde(skip)]
    pub(crate) has_wrong_member_list: bool,
}

/// A cause that keeps a server from starting with the right data.
struct StartProblem {
    outcome: StartOutcome,
    why: String,
}

fn start_fails(why: impl ToString) -> Option<StartProblem> {
    Some(StartProblem { outcome: StartOutcome::Fails, why: why.to_string() })
}

fn outcome_unknown(why: impl ToString) -> Option<StartProblem> {
    Some(StartProblem { outcome: StartOutcome::Unknown, why: why.to_string() })
}

impl ServerStart {
    /// Predicts the start of `release` on a member's files. `findings` must be those of all checks
    /// of these files.
    pub(crate) fn on_data_dir(opened: &Opened, findings: &[Finding], release: Release) -> Self {
        let etcd_release = release.line;
        let obstacle = opened.start_obstacle(release);
        let problem = find_db_open_problem(opened, etcd_release);
        if problem.is_none()
            && let Some(obstacle) = &obstacle
            && let Some(patch_releases) = obstacle.stopped_patch_releases()
        {
            return Self::for_version(patch_releases.to_owned(), start_fails(obstacle));
        }

        let problem = problem
            .or_else(|| obstacle.as_ref().and_then(start_fails))
            .or_else(|| find_unsupported_downgrade(opened.meta_on_disk()?, etcd_release))
            .or_else(|| find_wal_problem(opened, etcd_release))
            .or_else(|| find_db_wal_mismatch(opened, etcd_release))
            .or_else(|| find_problem_in_findings(findings))
            .or_else(|| outcome_unknown(missing_permission(opened)?.describe_for_dir_owner()));

        // Only the node's settings show whether the limit was raised from its default of 1.
        const DEFAULT_MAX_LEARNERS: usize = 1;
        let learners = opened.learners_on_disk();
        if problem.is_none() && etcd_release >= Line::V3_6 && learners > DEFAULT_MAX_LEARNERS {
            let why = format!(
                "the db lists {learners} learners, so etcd only starts with \
                 --max-learners={learners} or higher"
            );
            return Self {
                max_learners: Some(learners),
                ..Self::new(etcd_release, outcome_unknown(why))
            };
        }

        let has_wrong_member_list = obstacle.as_ref().is_some_and(is_member_list_problem);
        Self { has_wrong_member_list, ..Self::new(etcd_release, problem) }
    }

    /// Predicts the start of `etcd_release` on a data dir that is restored from a file with these
    /// settings and `findings`.
    pub(crate) fn after_restore(
        meta: &MetaRecords,
        findings: &[Finding],
        etcd_release: Line,
    ) -> Self {
        let problem = match etcd_release.starts_on_restored(meta) {
            Err(obstacle) => start_fails(obstacle),
            Ok(()) if findings.iter().any(|finding| finding.hinders(Purpose::Serving)) => {
                outcome_unknown("the file is damaged")
            }
            Ok(()) => find_unsupported_downgrade(meta, etcd_release),
        };
        Self::new(etcd_release, problem)
    }

    /// Returns an unknown outcome, for a release that is newer than the tested ones.
    pub(crate) fn untested(version: String) -> Self {
        let why = format!("etcdsnap has not been tested with etcd {version}");
        Self::for_version(version, outcome_unknown(why))
    }

    /// Replaces the prediction of a correct start by `outcome`, because the comparison with other
    /// members has shown it to be unsafe. Any other prediction stays.
    pub(crate) fn mark_unsafe(&mut self, outcome: StartOutcome, why: &str) {
        if self.can_start_with_correct_data() {
            self.outcome = outcome;
            self.why = Some(why.to_owned());
            self.max_learners = None;
        }
    }

    /// Whether etcd starts with the right data, given the settings that it needs.
    pub(crate) fn can_start_with_correct_data(&self) -> bool {
        self.outcome == StartOutcome::Starts || self.max_learners.is_some()
    }

    fn new(etcd_release: Line, problem: Option<StartProblem>) -> Self {
        Self::for_version(etcd_release.version().to_owned(), problem)
    }

    fn for_version(version: String, problem: Option<StartProblem>) -> Self {
        Self {
            version,
            outcome: problem.as_ref().map_or(StartOutcome::Starts, |problem| problem.outcome),
            why: problem.map(|problem| problem.why),
            max_learners: None,
            has_wrong_member_list: false,
        }
    }
}

/// Finds damage on which bbolt gives up when it opens the db.
fn find_db_open_problem(opened: &Opened, etcd_release: Line) -> Option<StartProblem> {
    let db_path = &opened.member_files()?.db;
    match opened.db_state()? {
        DbState::Missing if db_path.is_symlink() => start_fails("the db is a broken symlink"),
        DbState::Blank if opened.size_of(db_path) != Some(0) => start_fails("the db is all zeros"),
        DbState::Unreadable => match opened.db_error() {
            Some(bolt::Error::BigEndian { .. }) => {
                outcome_unknown("the db is from a big-endian machine")
            }
            _ => start_fails("the db cannot be opened"),
        },
        DbState::Damaged if would_bbolt_panic_on_open(opened, etcd_release) => {
            start_fails("the db has damaged pages")
        }
        DbState::Sound | DbState::Missing | DbState::Blank | DbState::Damaged => None,
    }
}

/// Whether the damage in the db makes bbolt panic before etcd can start.
///
/// Without a stored freelist, bbolt visits every page of the tree when it opens a file, and panics
/// on a page of the wrong type. The bbolt of etcd 3.4 does not compare page ids, and accepts a page
/// with further flags.
fn would_bbolt_panic_on_open(opened: &Opened, etcd_release: Line) -> bool {
    let validates_page_headers = etcd_release > Line::V3_4;
    let is_fatal = |finding: &Finding| match finding.code {
        Code::PageType | Code::PageId => validates_page_headers,
        Code::MissingTail => matches!(finding.place, Place::Page(_)),
        _ => false,
    };
    opened.startup_page_findings().iter().any(is_fatal)
}

fn is_member_list_problem(start_failure: &Obstacle) -> bool {
    matches!(
        start_failure,
        Obstacle::UnlistedMember(_) | Obstacle::LostPromotion(_) | Obstacle::FormerVoters
    )
}

fn find_unsupported_downgrade(meta: &MetaRecords, etcd_release: Line) -> Option<StartProblem> {
    let why = etcd_release.unsupported_downgrade(meta)?;
    Some(StartProblem { outcome: StartOutcome::Unsupported, why })
}

/// Finds a problem that the WAL has by itself, regardless of how it fits the db.
fn find_wal_problem(opened: &Opened, etcd_release: Line) -> Option<StartProblem> {
    let Some(wal) = opened.wal() else { return outcome_unknown("the WAL was not read") };
    if wal.segments == 0 {
        return outcome_unknown("there is no WAL, so etcd would start as a new member");
    }
    if wal.summary.as_ref().is_some_and(|it| it.is_v2() && it.v2_writes > 0) {
        let why = "there is no db, and the WAL only has requests of the v2 API, as from etcd 2";
        return Some(StartProblem { outcome: StartOutcome::Unsupported, why: why.to_owned() });
    }
    if was_first_start_interrupted(opened) {
        return outcome_unknown(
            "the first start was interrupted before the members were committed. If etcd does not \
             serve, move the data dir away and start it again",
        );
    }
    if has_renamed_dir(opened) {
        return outcome_unknown("the files do not have the names that etcd expects");
    }

    if let Some(LogEnd::Damaged(_, damage)) = &wal.end {
        let why = "the WAL is damaged";
        return if damage.is_always_fatal() { start_fails(why) } else { outcome_unknown(why) };
    }
    if wal.oversized.is_some() && etcd_release == Line::V3_4 {
        return start_fails("the WAL contains a record of 10 MiB or more");
    }
    None
}

/// Whether etcd created its db and WAL, but stopped before it committed any entry. At the next
/// start, etcd takes any WAL for that of a member that knows its cluster.
fn was_first_start_interrupted(opened: &Opened) -> bool {
    let Some(wal) = opened.raft_files().map(|files| files.as_log()) else { return false };
    let db_index = opened.meta_on_disk().and_then(|meta| meta.consistent_index);
    matches!(wal.end, LogEnd::Clean(_))
        && wal.hard_state.commit() == 0
        && wal.segments.first().is_some_and(|name| name.index == 0)
        && db_index.unwrap_or_default() == 0
        && opened.db_state() == Some(DbState::Sound)
}

/// Finds a reason why etcd may be unable to continue the db with its raft snapshot and WAL.
fn find_db_wal_mismatch(opened: &Opened, etcd_release: Line) -> Option<StartProblem> {
    let uses_leader_db = uses_db_from_leader(opened);
    let db_state = opened.db_state()?;
    if db_state == DbState::Damaged || (uses_leader_db && db_state != DbState::Sound) {
        return outcome_unknown(format!("the db is {}", db_state.as_str()));
    }

    let db_index = opened.meta_on_disk().and_then(|meta| meta.consistent_index).unwrap_or_default();
    if !uses_leader_db && opened.startup_raft_snapshot_index(etcd_release) > db_index {
        return start_fails(match db_state {
            DbState::Sound => "the db is older than the newest raft snapshot".to_owned(),
            _ => format!(
                "the db is {}, but etcd requires a db to start from the raft snapshot",
                db_state.as_str()
            ),
        });
    }

    if let Some(failure) = opened.wal_replay_failure() {
        return outcome_unknown(match failure.boot() {
            Some(BootError::LogBehind { .. }) => "the end of the WAL is missing",
            _ => "the WAL cannot be applied to the db",
        });
    }
    if is_intact_db_ignored(opened) {
        return outcome_unknown("the db was not compared with the WAL");
    }
    None
}

/// Finds any other sign that the server's data would be wrong or incomplete.
fn find_problem_in_findings(findings: &[Finding]) -> Option<StartProblem> {
    if findings.iter().any(shows_wrong_data) {
        let why = "the db differs from the writes recorded in the WAL".to_owned();
        return Some(StartProblem { outcome: StartOutcome::WrongData, why });
    }

    findings.iter().filter(|finding| finding.severity != Severity::Note).find_map(start_problem_for)
}

/// Whether `finding` reports changed values of keys. One with a narrower place than the file is
/// about etcd's own records, such as a compaction mark or a sub revision, which need not change any
/// answer.
fn is_about_changed_key_values(finding: &Finding) -> bool {
    let is_about_etcd_metadata = finding.place != Place::File;
    finding.code == Code::ValueChanged && !is_about_etcd_metadata
}

fn shows_wrong_data(finding: &Finding) -> bool {
    let affects_clients = is_about_changed_key_values(finding)
        || matches!(finding.code, Code::WriteNotInDb | Code::RevisionsLost);
    affects_clients && finding.severity == Severity::Damage
}

/// Returns the reason why `finding` makes the outcome of a start unknown, or `None` if etcd repairs
/// the problem itself or is not affected by it.
fn start_problem_for(finding: &Finding) -> Option<StartProblem> {
    let is_db_rebuilt = matches!(finding.code, Code::DbMissing | Code::DbBlank);
    let is_meta_rewritten = finding.code == Code::MetaHeader;
    if is_db_rebuilt || is_meta_rewritten {
        return None;
    }

    match finding.code {
        Code::TornWal | Code::UnsyncedWal | Code::NextSegmentMissing => {
            outcome_unknown("the end of the WAL may be missing")
        }
        Code::WalDamaged => outcome_unknown("the WAL is damaged"),
        Code::LogDiffers => outcome_unknown("the db differs from the data rebuilt from the WAL"),
        Code::StrayData => outcome_unknown("other files in the data dir may contain later writes"),
        Code::RefusedTxn => {
            outcome_unknown("etcd would apply a transaction that it previously refused")
        }
        Code::Removed => outcome_unknown("the member was removed from its cluster"),
        Code::Corrupt => outcome_unknown("the CORRUPT alarm is active"),
        Code::DiskFull => outcome_unknown("etcd needs free space for its next WAL segment"),
        Code::DbLocked => outcome_unknown("another process has locked the db"),
        Code::V2Unreadable => outcome_unknown("a raft snapshot cannot be decoded"),
        _ if finding.severity == Severity::Damage => outcome_unknown("the files are damaged"),
        _ => None,
    }
}
