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
    /// Corrects the facts if `release` does not start on the files. `None` is the release that wrote them last.
    pub(crate) fn hold_against(&mut self, release: Option<Server>) {
        let newer = self.opened.as_ref().and_then(Opened::newer_release);
        if let (Some(version), Ok(judged)) = (&newer, &mut self.facts.judged) {
            let message = format!(
                "this data was written by etcd {version}, which etcdsnap has not been tested with"
            );
            judged.findings.push(Finding::note(Code::UntestedRelease, Place::File, message));
            finding::sort(&mut judged.findings);
        }
        if newer.is_some() && release.is_none() {
            return;
        }
        let Some(refusal) = self.refusal(release) else { return };
        let Ok(judged) = &mut self.facts.judged else { return };
        judged.verdict = judged.verdict.max(Verdict::Recoverable);
        judged.findings.push(refusal);
        finding::sort(&mut judged.findings);
        if !self.facts.running {
            self.facts.starts = None;
        }
    }

    /// What `release` does on the files of a stopped member, which have these `findings`. `None` is the release that wrote
    /// them last.
    pub(crate) fn start(
        &self,
        release: Option<Server>,
        findings: &[Finding],
    ) -> Option<ServerStart> {
        let opened = self.opened.as_ref().filter(|_| !self.facts.is_file && !self.facts.running)?;
        if let (None, Some(version)) = (release, opened.newer_release()) {
            return Some(ServerStart::untested(version));
        }
        let own = || {
            let line = self.written_by().map(|line| line.to_string()).or_else(|| self.version());
            Server::of_version(&line?)
        };
        Some(ServerStart::on_data_dir(opened, findings, release.or_else(own)?))
    }

    fn refusal(&self, release: Option<Server>) -> Option<Finding> {
        let warning =
            |message: String| Finding::warning(Code::RefusingRelease, Place::File, message);
        let own = self.written_by().filter(|_| release.is_some() || !self.facts.running)?;
        let wanted = release.map_or(own, Line::from);
        let starts = self.starts();
        let Some((_, start)) = starts.iter().find(|(line, _)| *line == wanted) else {
            return (wanted != own).then(|| {
                warning(format!("cannot determine whether etcd {wanted} will start with these files: they require a repair that only etcd {own} is \
                    known to perform"))
            });
        };
        let obstacle = start.as_ref().err()?;
        let others = starts.iter().filter(|(line, start)| start.is_ok() && is_near(*line, own));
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

    /// Which of the releases before and after the one that wrote the files do not start on them.
    pub(crate) fn refusing_neighbours(&self) -> Vec<Refusal> {
        let is_newer = self.opened.as_ref().and_then(Opened::newer_release).is_some();
        let Some(own) = self.written_by().filter(|_| !is_newer) else { return Vec::new() };
        let near = self.starts().into_iter().filter(|(line, _)| is_near(*line, own));
        near.filter_map(|(line, start)| {
            Some(Refusal { version: line.to_string(), why: start.err()?.to_string() })
        })
        .collect()
    }

    /// The release that wrote last, if this is a data dir that no damage keeps from starting.
    fn written_by(&self) -> Option<Line> {
        self.facts.starts.as_ref().filter(|_| !self.facts.is_file)?;
        let by_log = self.opened.as_ref()?.report()?.line;
        // Entries keep the form that their leader gave them, but no release stores a later version than its own.
        let mut possible = self
            .starts()
            .into_iter()
            .filter(|(_, start)| !matches!(start, Err(Obstacle::StorageVersion(_))));
        Some(possible.find(|(line, _)| *line >= by_log).map_or(by_log, |(line, _)| line))
    }

    /// What each release does. Empty if a server would not start from this db and these snapfiles.
    fn starts(&self) -> Vec<(Line, Result<(), Obstacle>)> {
        let is_as_it_is = |opened: &&Opened| {
            opened.report().is_some_and(|report| report.base == Base::Db)
                && self.facts.starts.as_ref().is_some_and(Vec::is_empty)
        };
        let starts = self.opened.iter().filter(is_as_it_is).flat_map(Opened::starts);
        starts.map(|(server, start)| (server.into(), start)).collect()
    }
}

/// etcd is upgraded and downgraded one release at a time.
fn is_near(one: Line, other: Line) -> bool {
    (one as u8).abs_diff(other as u8) <= 1
}
