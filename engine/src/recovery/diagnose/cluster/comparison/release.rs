//! Checks a member's files against the release of etcd that is to start on them.

use serde::Serialize;

use super::examined::{Examined, worsen_verdict};
use crate::{
    base::finding::joined_with_and,
    base::finding::{self, Code, Finding, Place},
    input::member::Opened,
    input::replay::Base,
    keyspace::schema::servers::{Line, Obstacle, Release},
    recovery::diagnose::{ServerStart, Verdict},
};

/// A release of etcd that does not start on a data dir.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Refusal {
    /// The release, such as `3.5`, or a range of patch releases, such as `3.7.0 to 3.7.3`.
    pub version: String,
    /// What stops it.
    pub why: String,
}

struct ReleaseCompatibility {
    release: Line,
    /// `None` if this release starts on the data dir.
    obstacle: Option<Obstacle>,
}

impl ReleaseCompatibility {
    /// Names the releases for which this result holds.
    fn versions(&self) -> String {
        let patch_releases = self.obstacle.as_ref().and_then(Obstacle::stopped_patch_releases);
        patch_releases.map_or_else(|| self.release.to_string(), str::to_owned)
    }
}

impl Examined {
    /// Checks whether the `requested_release` of etcd can start on this data dir. If it cannot or
    /// may not, adds a finding, makes the verdict at best `Recoverable`, and marks a stopped member
    /// as unable to start. `None` stands for the release that last wrote the files. If that is
    /// newer than any tested release, it gets a note and is not itself checked.
    pub(crate) fn check_release_compatibility(&mut self, requested_release: Option<Release>) {
        if let Some(untested_version) = self.opened.as_ref().and_then(Opened::newer_release) {
            let message = format!(
                "this data was written by etcd {untested_version}, which etcdsnap has not been \
                 tested with"
            );
            self.add_finding(Finding::note(Code::UntestedRelease, Place::File, message));
            let defaults_to_that_untested_release = requested_release.is_none();
            if defaults_to_that_untested_release {
                return;
            }
        }

        let Some(incompatibility) = self.find_incompatibility(requested_release) else { return };
        let Some(diagnosis) = self.facts.diagnosis_mut() else { return };
        worsen_verdict(diagnosis, Verdict::Recoverable);
        self.add_finding(incompatibility);

        if !self.facts.running {
            self.facts.mark_unable_to_start();
        }
    }

    fn add_finding(&mut self, new_finding: Finding) {
        if let Some(diagnosis) = self.facts.diagnosis_mut() {
            diagnosis.findings.push(new_finding);
            finding::sort(&mut diagnosis.findings);
        }
    }

    /// Predicts what happens when the `requested_release` of etcd is started on this data dir,
    /// which has these `findings`. By default, the release is the one that last wrote the files.
    /// Returns `None` for a snapshot file, an unreadable input, a running member, or an unknown
    /// release.
    pub(crate) fn predict_server_start(
        &self,
        requested_release: Option<Release>,
        findings: &[Finding],
    ) -> Option<ServerStart> {
        let opened = self.opened.as_ref()?;
        if self.facts.is_backup_file || self.facts.running {
            return None;
        }

        if let Some(release) = requested_release {
            return Some(ServerStart::on_data_dir(opened, findings, release));
        }
        if let Some(untested_version) = opened.newer_release() {
            return Some(ServerStart::untested(untested_version));
        }

        // A new member's WAL may be too short to show its release, but its cluster is never newer.
        let by_files = self.release_that_wrote_files().map(|release| release.to_string());
        let versions = [by_files, self.etcd_version()].into_iter().flatten();
        let server = versions.filter_map(|version| Line::of_version(&version)).max()?;
        Some(ServerStart::on_data_dir(opened, findings, Release::in_line_of(server)))
    }

    /// Returns a finding if the `requested_release` of etcd will not start on this data dir, or may
    /// not perform a repair that it needs. By default, the release is the one that last wrote the
    /// files. `None` means that there is nothing to report: the release starts or is already
    /// running, or this input is not a data dir that could start anyway.
    fn find_incompatibility(&self, requested_release: Option<Release>) -> Option<Finding> {
        let writing_release = self.release_that_wrote_files()?;
        let is_target_already_running = requested_release.is_none() && self.facts.running;
        if is_target_already_running {
            return None;
        }
        let target_release = requested_release.map_or(writing_release, |it| it.line);

        let compatibilities = self.release_compatibilities(requested_release);
        let Some(target) = compatibilities.iter().find(|result| result.release == target_release)
        else {
            if target_release == writing_release {
                return None;
            }
            let message = format!(
                "cannot determine whether etcd {target_release} will start with these files: they \
                 require a repair that only etcd {writing_release} is known to perform"
            );
            return Some(Finding::warning(Code::RefusingRelease, Place::File, message));
        };

        let obstacle = target.obstacle.as_ref()?;
        let alternatives = describe_compatible_releases(&compatibilities, writing_release);
        let versions = target.versions();
        let message =
            format!("etcd {versions} will not start with these files: {obstacle}{alternatives}");

        let lacks_wal_segment = matches!(obstacle, Obstacle::NoSegment(_));
        if lacks_wal_segment && target_release == writing_release {
            Some(Finding::damage(Code::WalPurged, Place::File, message))
        } else {
            Some(Finding::warning(Code::RefusingRelease, Place::File, message))
        }
    }

    /// Returns the etcd releases that would refuse this data dir, each with its reason, to warn
    /// before an upgrade or downgrade. Only releases within one minor version of the one that wrote
    /// the files are considered. The list is empty if that one is unknown or untested.
    pub(crate) fn adjacent_refusals(&self) -> Vec<Refusal> {
        let is_untested = self.opened.as_ref().and_then(Opened::newer_release).is_some();
        if is_untested {
            return Vec::new();
        }
        let Some(writing_release) = self.release_that_wrote_files() else { return Vec::new() };

        let mut refusals = Vec::new();
        for result in self.release_compatibilities(None) {
            if let Some(obstacle) = &result.obstacle
                && is_within_one_release(result.release, writing_release)
            {
                refusals.push(Refusal { version: result.versions(), why: obstacle.to_string() });
            }
        }

        refusals
    }

    /// Infers the etcd minor release that last wrote this data dir: the oldest that accepts the
    /// db's storage version and is not older than the WAL suggests. Returns `None` for a snapshot
    /// file, a data dir on which etcd cannot start, or a WAL that was not replayed.
    fn release_that_wrote_files(&self) -> Option<Line> {
        let is_startable_data_dir = self.facts.can_server_start() && self.facts.is_data_dir();
        if !is_startable_data_dir {
            return None;
        }
        let release_by_wal = self.opened.as_ref()?.wal_replay()?.line;

        // Entries keep the form that their leader gave them, but no release stores a later version
        // than its own.
        for ReleaseCompatibility { release, obstacle } in self.release_compatibilities(None) {
            let accepts_storage_version = !matches!(obstacle, Some(Obstacle::StorageVersion(_)));
            if accepts_storage_version && release >= release_by_wal {
                return Some(release);
            }
        }

        Some(release_by_wal)
    }

    /// Returns, for each etcd minor release, whether it starts on this data dir or what prevents
    /// that. The list is empty unless the files can be used unchanged: the WAL continues the
    /// member's own db, and no file must be moved away first. Only the patch release of the
    /// `requested` line can be known.
    fn release_compatibilities(&self, requested: Option<Release>) -> Vec<ReleaseCompatibility> {
        let Some(opened) = &self.opened else { return Vec::new() };
        let wal_continues_db = opened.wal_replay().is_some_and(|replay| replay.base == Base::Db);
        let starts_without_moving_files =
            self.facts.files_to_move_before_start.as_ref().is_some_and(|files| files.is_empty());
        if !wal_continues_db || !starts_without_moving_files {
            return Vec::new();
        }

        let mut compatibilities = Vec::new();
        for (server, start_result) in opened.starts() {
            let requested = requested.filter(|release| release.line == server);
            let release = requested.unwrap_or(Release::in_line_of(server));
            compatibilities.push(ReleaseCompatibility {
                release: server,
                obstacle: start_result.err().or_else(|| opened.start_obstacle(release)),
            });
        }

        compatibilities
    }
}

/// Returns whether two etcd minor releases are equal or adjacent. etcd is upgraded and downgraded
/// one minor release at a time.
fn is_within_one_release(a: Line, b: Line) -> bool {
    (a as u8).abs_diff(b as u8) <= 1
}

/// Returns a sentence to append to a message, which names the releases within one minor version of
/// `writing_release` that start on the files. It is empty if there are none.
fn describe_compatible_releases(
    compatibilities: &[ReleaseCompatibility],
    writing_release: Line,
) -> String {
    let compatible_versions: Vec<String> = compatibilities
        .iter()
        .filter(|result| result.obstacle.is_none())
        .filter(|result| is_within_one_release(result.release, writing_release))
        .map(|result| result.release.to_string())
        .collect();
    if compatible_versions.is_empty() {
        return String::new();
    }

    format!(". The files are compatible with etcd {}", joined_with_and(&compatible_versions))
}
