//! Predicts what a release of etcd does when it is started on an input's files as they are.
//!
//! Only behaviour that real servers have shown is predicted. For any other damage the outcome is unknown.

use serde::Serialize;

use super::{file_checks::is_db_left_out, in_the_way::is_renamed, machine::missing_permission};
use crate::{
    base::finding::{Code, Finding, Place, Purpose, Severity},
    formats::bolt,
    formats::wal::LogEnd,
    input::member::{DbState, Opened},
    input::replay::{Base, BootError},
    keyspace::schema::{
        MetaRecords,
        servers::{Obstacle, Server},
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

/// What one release of etcd does when it is started on a data dir.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ServerStart {
    /// The release, such as `3.6.16`.
    pub version: String,
    /// What happens.
    pub outcome: StartOutcome,
    /// The cause of any outcome other than [`StartOutcome::Starts`].
    pub why: Option<String>,
    /// Set if the files are intact, but etcd only starts if it allows at least this many learners.
    #[serde(rename = "maxLearners", skip_serializing_if = "Option::is_none")]
    pub max_learners: Option<usize>,
    #[serde(skip)]
    pub(crate) has_wrong_member_list: bool,
}

/// A cause that keeps a server from starting with the right data.
struct Hindrance {
    outcome: StartOutcome,
    why: String,
}

fn fails(why: impl ToString) -> Option<Hindrance> {
    Some(Hindrance { outcome: StartOutcome::Fails, why: why.to_string() })
}

fn unknown(why: impl ToString) -> Option<Hindrance> {
    Some(Hindrance { outcome: StartOutcome::Unknown, why: why.to_string() })
}

impl ServerStart {
    /// Predicts the start of `server` on a member's files. `findings` must be those of all checks of these files.
    pub(crate) fn on_data_dir(opened: &Opened, findings: &[Finding], server: Server) -> Self {
        let meta = opened.meta_on_disk();
        let hindrance = unopenable_db(opened, server)
            .or_else(|| refusal(opened, server))
            .or_else(|| meta.and_then(|meta| downgrade(meta, server)))
            .or_else(|| raft_files(opened, server))
            .or_else(|| damage(findings))
            .or_else(|| unknown(missing_permission(opened)?.describe_for_owner()));

        // Only the node's settings show whether the limit was raised from its default of 1.
        let learners = opened.learners_on_disk();
        if hindrance.is_none() && server >= Server::V3_6 && learners > 1 {
            let why = format!(
                "the db lists {learners} learners, so etcd only starts with --max-learners={learners} or higher"
            );
            return Self { max_learners: Some(learners), ..Self::new(server, unknown(why)) };
        }

        let has_wrong_member_list = matches!(
            opened.obstacle(server),
            Some(Obstacle::UnlistedMember(_) | Obstacle::LostPromotion(_) | Obstacle::FormerVoters)
        );
        Self { has_wrong_member_list, ..Self::new(server, hindrance) }
    }

    /// Predicts the start of `server` on a data dir that is restored from a file with these settings and `findings`.
    pub(crate) fn after_restore(meta: &MetaRecords, findings: &[Finding], server: Server) -> Self {
        let hindrance = match server.starts_on_restored(meta) {
            Err(obstacle) => fails(obstacle),
            Ok(()) if findings.iter().any(|it| it.hinders(Purpose::Serving)) => {
                unknown("the file is damaged")
            }
            Ok(()) => downgrade(meta, server),
        };
        Self::new(server, hindrance)
    }

    /// The answer for a release that is newer than the tested ones.
    pub(crate) fn untested(version: String) -> Self {
        let why = format!("etcdsnap has not been tested with etcd {version}");
        Self::of_version(version, unknown(why))
    }

    /// Corrects a start that the comparison with other members has shown to be unsafe.
    pub(crate) fn unless(&mut self, outcome: StartOutcome, why: &str) {
        if self.is_safe() {
            self.outcome = outcome;
            self.why = Some(why.to_owned());
            self.max_learners = None;
        }
    }

    /// Whether etcd starts with the right data, given the settings that it needs.
    pub(crate) fn is_safe(&self) -> bool {
        self.outcome == StartOutcome::Starts || self.max_learners.is_some()
    }

    fn new(server: Server, hindrance: Option<Hindrance>) -> Self {
        Self::of_version(server.version().to_owned(), hindrance)
    }

    fn of_version(version: String, hindrance: Option<Hindrance>) -> Self {
        Self {
            version,
            outcome: hindrance.as_ref().map_or(StartOutcome::Starts, |it| it.outcome),
            why: hindrance.map(|it| it.why),
            max_learners: None,
            has_wrong_member_list: false,
        }
    }
}

/// Finds damage on which bbolt gives up when it opens the db.
fn unopenable_db(opened: &Opened, server: Server) -> Option<Hindrance> {
    let db = &opened.files()?.db;
    match opened.db_state()? {
        DbState::Missing if db.is_symlink() => fails("the db is a broken symlink"),
        DbState::Blank if opened.size_of(db) != Some(0) => fails("the db is all zeros"),
        DbState::Unreadable => match opened.db_error() {
            Some(bolt::Error::BigEndian { .. }) => unknown("the db is from a big-endian machine"),
            _ => fails("the db cannot be opened"),
        },
        DbState::Damaged if stops_page_walk(opened, server) => fails("the db has damaged pages"),
        DbState::Sound | DbState::Missing | DbState::Blank | DbState::Damaged => None,
    }
}

/// Without a stored freelist, bbolt visits every page of the tree when it opens a file, and panics on a page of the wrong type.
/// The bbolt of etcd 3.4 does not compare page ids, and accepts a page with further flags.
fn stops_page_walk(opened: &Opened, server: Server) -> bool {
    let is_fatal = |finding: &Finding| match finding.code {
        Code::PageType | Code::PageId => server > Server::V3_4,
        Code::MissingTail => matches!(finding.place, Place::Page(_)),
        _ => false,
    };
    opened.walked_page_findings().iter().any(is_fatal)
}

/// Finds the versions, members or requests for which `server` refuses the files.
fn refusal(opened: &Opened, server: Server) -> Option<Hindrance> {
    opened.obstacle(server).and_then(fails)
}

fn downgrade(meta: &MetaRecords, server: Server) -> Option<Hindrance> {
    let why = server.unsupported_downgrade(meta)?;
    Some(Hindrance { outcome: StartOutcome::Unsupported, why })
}

/// Finds what is wrong with the WAL and the raft snapshots, or with how they fit the db.
fn raft_files(opened: &Opened, server: Server) -> Option<Hindrance> {
    let Some(wal) = opened.wal() else { return unknown("the WAL was not read") };
    if wal.segments == 0 {
        return unknown("there is no WAL, so etcd would start as a new member");
    }
    if is_renamed(opened) {
        return unknown("the files do not have the names that etcd expects");
    }
    if let Some(LogEnd::Damaged(_, damage)) = &wal.end {
        let why = "the WAL is damaged";
        return if damage.is_refused() { fails(why) } else { unknown(why) };
    }
    if wal.oversized.is_some() && server == Server::V3_4 {
        return fails("the WAL contains a record of 10 MiB or more");
    }
    let is_received = opened.report().is_some_and(|it| matches!(it.base, Base::Received(_)));
    let db_state = opened.db_state()?;
    if db_state == DbState::Damaged || (is_received && db_state != DbState::Sound) {
        return unknown(format!("the db is {}", db_state.as_str()));
    }
    let contained = opened.meta_on_disk().and_then(|meta| meta.consistent_index);
    if !is_received && opened.start_index(server) > contained.unwrap_or_default() {
        return fails(match db_state {
            DbState::Sound => "the db is older than the newest raft snapshot".to_owned(),
            _ => format!(
                "the db is {}, but etcd requires a db to start from the raft snapshot",
                db_state.as_str()
            ),
        });
    }
    if let Some(why) = opened.not_replayed() {
        return unknown(match why.boot() {
            Some(BootError::LogBehind { .. }) => "the end of the WAL is missing",
            _ => "the WAL cannot be applied to the db",
        });
    }
    if is_db_left_out(opened) {
        return unknown("the db was not compared with the WAL");
    }
    None
}

/// Finds any other sign that the server's data would be wrong or incomplete.
fn damage(findings: &[Finding]) -> Option<Hindrance> {
    let serious = || findings.iter().filter(|finding| finding.severity != Severity::Note);
    // A finding with a narrower place is about a compaction mark or a sub revision, which need not change any answer.
    let is_wrong_value = |finding: &Finding| {
        finding.severity == Severity::Damage
            && (finding.code != Code::ValueChanged || finding.place == Place::File)
            && matches!(finding.code, Code::ValueChanged | Code::WriteNotInDb | Code::RevisionsLost)
    };
    if serious().any(is_wrong_value) {
        let why = "the db differs from the writes recorded in the WAL".to_owned();
        return Some(Hindrance { outcome: StartOutcome::WrongData, why });
    }
    serious().find_map(|finding| match finding.code {
        // A server creates the db again from a complete WAL, and rewrites the header of a meta page.
        Code::DbMissing | Code::DbBlank | Code::MetaHeader => None,
        Code::TornWal | Code::UnsyncedWal | Code::NextSegmentMissing => {
            unknown("the end of the WAL may be missing")
        }
        Code::WalDamaged => unknown("the WAL is damaged"),
        Code::LogDiffers => unknown("the db differs from the data rebuilt from the WAL"),
        Code::StrayData => unknown("other files in the data dir may contain later writes"),
        Code::RefusedTxn => unknown("etcd would apply a transaction that it previously refused"),
        Code::Removed => unknown("the member was removed from its cluster"),
        Code::Corrupt => unknown("the CORRUPT alarm is active"),
        Code::DiskFull => unknown("etcd needs free space for its next WAL segment"),
        Code::DbLocked => unknown("another process has locked the db"),
        Code::V2Unreadable => unknown("a raft snapshot cannot be decoded"),
        _ if finding.severity == Severity::Damage => unknown("the files are damaged"),
        _ => None,
    })
}
