//! Holds a member's files against the release of etcd that is to start on them.

use serde::Serialize;

use super::examined::Examined;
use crate::{
    base::finding::joined_with_and,
    base::finding::{self, Code, Finding, Place},
    input::member::Opened,
    input::replay::{Base, Line},
    keyspace::schema::servers::{Obstacle, Server},
    recovery::diagnose::{ServerStart, Verdict},
};

/// A release of etcd that does not start on a data dir.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Refusal {
    /// The release, such as `3.5`.
    pub version: String,
    /// What stops it.
    pub why: String,
}

impl Examined {
    /// Checks whether the etcd `release` can start on this data dir. If it cannot or may not, adds a finding, makes the
    /// verdict at best `Recoverable`, and marks a stopped member as unable to start. `None` stands for the release that
    /// last wrote the files. If that is newer than any tested release, it gets a note and is not itself checked.
    ///
    /// `facts.judged` is this dir's diagnosis, and `facts.starts` is `None` if no server can start on it.
    pub(crate) fn hold_against(&mut self, release: Option<Server>) {
        let untested_release = self.opened.as_ref().and_then(Opened::newer_release);
        if let (Some(version), Ok(judged)) = (&untested_release, &mut self.facts.judged) {
            let message = format!(
                "this data was written by etcd {version}, which etcdsnap has not been tested with"
            );
            judged.findings.push(Finding::note(Code::UntestedRelease, Place::File, message));
            finding::sort(&mut judged.findings);
        }
        if untested_release.is_some() && release.is_none() {
            return;
        }
        let Some(refusal) = self.incompatibility_finding(release) else { return };
        let Ok(judged) = &mut self.facts.judged else { return };
        judged.verdict = judged.verdict.max(Verdict::Recoverable);
        judged.findings.push(refusal);
        finding::sort(&mut judged.findings);
        if !self.facts.running {
            self.facts.starts = None;
        }
    }

    /// Predicts what happens when the etcd `release` is started on this data dir, which has these `findings`. By default,
    /// the release is the one that last wrote the files. Returns `None` for a snapshot file, an unreadable input, a running
    /// member, or an unknown release.
    pub(crate) fn start(
        &self,
        release: Option<Server>,
        findings: &[Finding],
    ) -> Option<ServerStart> {
        let opened = self.opened.as_ref().filter(|_| !self.facts.is_file && !self.facts.running)?;
        if let (None, Some(version)) = (release, opened.newer_release()) {
            return Some(ServerStart::untested(version));
        }
        let writing_release = || {
            let line = self.written_by().map(|line| line.to_string()).or_else(|| self.version());
            Server::of_version(&line?)
        };
        Some(ServerStart::on_data_dir(opened, findings, release.or_else(writing_release)?))
    }

    /// Returns a finding if the etcd `release` will not start on this data dir, or may not perform a repair that it needs.
    /// By default, the release is the one that last wrote the files. `None` means that there is nothing to report: the
    /// release starts or is already running, or this input is not a data dir that could start anyway.
    fn incompatibility_finding(&self, release: Option<Server>) -> Option<Finding> {
        let warning =
            |message: String| Finding::warning(Code::RefusingRelease, Place::File, message);
        let own = self.written_by().filter(|_| release.is_some() || !self.facts.running)?;
        let wanted = release.map_or(own, Line::from);
        let starts = self.start_results_by_release();
        let Some((_, start)) = starts.iter().find(|(line, _)| *line == wanted) else {
            return (wanted != own).then(|| {
                warning(format!("cannot determine whether etcd {wanted} will start with these files: they require a repair that only etcd {own} is \
                    known to perform"))
            });
        };
        let obstacle = start.as_ref().err()?;
        let others = starts
            .iter()
            .filter(|(line, start)| start.is_ok() && is_within_one_release(*line, own));
        let others = match Vec::from_iter(others.map(|(line, _)| line.to_string())).as_slice() {
            [] => String::new(),
            others => format!(". The files are compatible with etcd {}", joined_with_and(others)),
        };
        let message = format!("etcd {wanted} will not start with these files: {obstacle}{others}");
        Some(match obstacle {
            Obstacle::NoSegment(_) if wanted == own => {
                Finding::damage(Code::WalPurged, Place::File, message)
            }
            _ => warning(message),
        })
    }

    /// Returns the etcd releases that would refuse this data dir, each with its reason, to warn before an upgrade or
    /// downgrade. Only releases within one minor version of the one that wrote the files are considered. The list is empty
    /// if that one is unknown or untested.
    pub(crate) fn refusing_neighbours(&self) -> Vec<Refusal> {
        let is_untested = self.opened.as_ref().and_then(Opened::newer_release).is_some();
        let Some(writing_release) = self.written_by().filter(|_| !is_untested) else {
            return Vec::new();
        };
        let near = self
            .start_results_by_release()
            .into_iter()
            .filter(|(line, _)| is_within_one_release(*line, writing_release));
        near.filter_map(|(line, start)| {
            Some(Refusal { version: line.to_string(), why: start.err()?.to_string() })
        })
        .collect()
    }

    /// Infers the etcd minor release that last wrote this data dir: the oldest that accepts the db's storage version and is
    /// not older than the WAL suggests. Returns `None` for a snapshot file, a data dir on which etcd cannot start, or a WAL
    /// that was not replayed.
    ///
    /// A `Line` is a release line, such as 3.5.
    fn written_by(&self) -> Option<Line> {
        self.facts.starts.as_ref().filter(|_| !self.facts.is_file)?;
        let release_by_wal = self.opened.as_ref()?.report()?.line;
        // Entries keep the form that their leader gave them, but no release stores a later version than its own.
        let mut possible = self
            .start_results_by_release()
            .into_iter()
            .filter(|(_, start)| !matches!(start, Err(Obstacle::StorageVersion(_))));
        Some(
            possible
                .find(|(line, _)| *line >= release_by_wal)
                .map_or(release_by_wal, |(line, _)| line),
        )
    }

    /// Returns, for each etcd minor release, whether it starts on this data dir or what prevents that. The list is empty
    /// unless the files can be used unchanged: the WAL continues the member's own db, and no file must be moved away first.
    fn start_results_by_release(&self) -> Vec<(Line, Result<(), Obstacle>)> {
        let needs_no_repair = |opened: &&Opened| {
            opened.report().is_some_and(|report| report.base == Base::Db)
                && self.facts.starts.as_ref().is_some_and(Vec::is_empty)
        };
        let starts = self.opened.iter().filter(needs_no_repair).flat_map(Opened::starts);
        starts.map(|(server, start)| (server.into(), start)).collect()
    }
}

/// Returns whether two etcd minor releases are equal or adjacent. etcd is upgraded and downgraded one minor release at a
/// time.
fn is_within_one_release(one: Line, other: Line) -> bool {
    (one as u8).abs_diff(other as u8) <= 1
}
