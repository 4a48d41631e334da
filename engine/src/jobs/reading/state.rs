//! Describes the state that a job has read, and the findings about its input.

use std::path::PathBuf;

use serde::{Serializer, ser::SerializeMap as _};

use super::{history_coverage::HistoryCoverage, wal_findings::wal_findings};
use crate::{
    base::finding::{Code, Consequence, Exemption, Finding, Integrity, Place, Severity},
    input::datadir::dir_with_wal_of,
    input::member::{Lacking, Losses, Options, Rebuilt},
    input::replay::{self, Base},
    jobs::Input,
    recovery::diagnose::truncated_wal_warning,
};

/// What a finding of a [`StateRead`] is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Topic {
    /// Damage in the compressed file that held the state.
    Archive,
    /// Which files or deltas were read, left out or lost, a wrong checksum, and missing records.
    Data,
    /// Doubts that arose when the requested time was converted to a revision.
    Time,
    /// WAL entries that are lost or were not applied.
    Wal,
}

/// Describes which state of an input was read.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StateRead {
    /// The path that was given. For a member's db that was read with its WAL, the data dir.
    pub path: PathBuf,
    /// Whether a server had the files open.
    pub running: bool,
    /// Result of applying the WAL; `None` if no WAL was applied.
    pub report: Option<replay::Report>,
    /// Set if the db file could not be used, and the state comes from other files.
    pub rebuilt: Option<Rebuilt>,
    /// Set if the input is damaged, and [`Options::salvage`] has let the job read what is left of
    /// it.
    pub losses: Option<Losses>,
    /// Which entries and revisions the answer covers. Set if the job was asked for past changes or
    /// for a salvage, unless the input is a continuous archive.
    pub coverage: Option<HistoryCoverage>,
    /// Entries that the state lacks because the WAL is damaged before its end.
    pub lacking: Option<Lacking>,
    /// Whether the sizes of the WAL's files show that its end may be missing, as in an incomplete
    /// copy.
    pub may_be_cut: bool,
    /// If the state comes from a log that a restore created, without the restored data: the number
    /// of later requests that delete keys or have conditions, which may have changed nothing.
    pub without_restored: Option<u64>,
    /// Whether a member's db was read without its WAL.
    pub db_alone: bool,
    /// Ordered by topic.
    findings: Vec<(Topic, Finding)>,
    /// Findings that count for the integrity, and that the answer describes in its own fields.
    unlisted: Vec<Finding>,
    /// Set by a recovery, which judges the findings of all its inputs together.
    pub(crate) integrity_of_recovery: Option<Integrity>,
    pub(crate) applied_entry_count: Option<u64>,
    is_continuous: bool,
    /// Which Kubernetes objects were read. Only the jobs about such objects fill it in.
    #[cfg(feature = "kube")]
    pub kube: super::coverage::Coverage,
}

impl StateRead {
    /// Describes the state that `input` was opened with. `reading` must be its options.
    pub(crate) fn of(input: &Input, reading: &Options) -> Self {
        // Only the original of a copy knows the files that were read.
        let original = input.original_with_later_revisions().map(|it| Input::from(it.clone()));
        let mut state = Self::of_files(original.as_ref().unwrap_or(input), reading);

        let remarks = input.remarks().iter().chain(input.known_checksum_damage());
        let remarks = remarks.cloned().map(|remark| {
            let is_about_other_keys = input.is_answer_outside_gap()
                && remark.has_consequence(Consequence::OtherPointInTime);
            let remark = remark.exempt(Exemption::OnlyThisDataRequested);
            if !is_about_other_keys {
                return remark;
            }
            let message = format!(
                "none of the requested keys is affected, but for others {}",
                remark.message
            );
            Finding::note(remark.code, remark.place, message).exempt(Exemption::NoWriteInGap)
        });
        state.add_findings(Topic::Data, remarks);
        state.note_moment(reading);
        state
    }

    /// Records the warnings from converting the time in `reading` to a revision, in place of any
    /// earlier ones.
    pub(crate) fn note_moment(&mut self, reading: &Options) {
        self.findings.retain(|(topic, _)| *topic != Topic::Time);
        self.add_findings(Topic::Time, reading.job.time_to_revision_warnings.iter().cloned());
    }

    /// Like [`StateRead::of`], for a job that only reads. A job that writes verifies its input
    /// instead, and reports the findings of that verification.
    pub(crate) fn of_query(input: &Input, reading: &Options) -> Self {
        let mut state = Self::of(input, reading);
        state.add_findings(Topic::Data, input.missing_data());
        state
    }

    /// Like [`StateRead::of`], for a job that writes a copy of its verified input. The copy has two
    /// valid meta pages and no v2 store, so only this state can tell what it lacks.
    pub(crate) fn of_copied(input: &Input, reading: &Options) -> Self {
        let mut state = Self::of(input, reading);
        state.add_findings(Topic::Data, input.lost_commit());
        state.count(input.read_v2_summary().finding());
        state
    }

    /// Describes an input that was not opened as a db.
    pub(crate) fn of_path(path: PathBuf) -> Self {
        Self { path, ..Self::default() }
    }

    /// Describes the files of `input`, with the findings about its archive and its WAL.
    fn of_files(input: &Input, reading: &Options) -> Self {
        let mut state = Self {
            #[cfg(feature = "kube")]
            kube: super::coverage::Coverage::default(),
            path: input.located().path.clone(),
            running: input.is_running(),
            report: input.wal_replay().cloned(),
            rebuilt: input.rebuilt(),
            losses: input.losses().cloned(),
            coverage: None,
            lacking: input.wal_damage(),
            may_be_cut: truncated_wal_warning(input).is_some(),
            without_restored: count_dependent_requests(input),
            db_alone: input.member_files().is_none()
                && (input.is_from_member_dir() || dir_with_wal_of(&input.located().path).is_some()),
            findings: Vec::new(),
            unlisted: Vec::new(),
            integrity_of_recovery: None,
            applied_entry_count: input.applied_entry_count(),
            is_continuous: input.is_continuous_archive(),
        };
        let archive_damage = input.unpacked().into_iter().flat_map(|it| &it.checked.findings);
        state.add_findings(Topic::Archive, archive_damage.cloned());
        state.add_findings(Topic::Wal, wal_findings(input, reading));
        // A salvage is only asked to report damage, so it does that even if the WAL has all data.
        let replaced_db = state.rebuilt.as_ref().filter(|_| reading.salvage).map(|rebuilt| {
            Finding::damage(Code::DbDamaged, Place::File, rebuilt.to_string())
                .exempt(Exemption::ContentVerified)
        });
        state.count(replaced_db);
        state
    }

    /// Adds `new` after the existing findings of `topic`, which keeps the list ordered by topic.
    pub(crate) fn add_findings(&mut self, topic: Topic, new: impl IntoIterator<Item = Finding>) {
        let end = self.findings.partition_point(|(listed, _)| *listed <= topic);
        self.findings.splice(end..end, new.into_iter().map(|finding| (topic, finding)));
    }

    /// Lets `findings` count for the integrity, without listing them.
    pub(crate) fn count(&mut self, findings: impl IntoIterator<Item = Finding>) {
        self.unlisted.extend(findings);
    }

    /// Returns whether the data that was read is complete and intact.
    pub fn integrity(&self) -> Integrity {
        self.integrity_of_recovery.unwrap_or_else(|| Integrity::of(self.counted_findings()))
    }

    /// Returns the findings from which the integrity follows.
    pub(crate) fn counted_findings(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().map(|(_, finding)| finding).chain(&self.unlisted)
    }

    /// Replaces all findings by those of an answer that lists them itself.
    pub(crate) fn defer_to(&mut self, findings: &[Finding]) {
        self.findings.clear();
        let exempt = |finding: &Finding| finding.clone().exempt(Exemption::OnlyFilesChecked);
        self.unlisted = findings.iter().map(exempt).collect();
    }

    /// Whether the state comes from a continuous archive, which may lie in a tar or zip archive.
    pub fn is_continuous(&self) -> bool {
        self.is_continuous
    }

    /// Returns the reasons why the state may not be the one that the caller wants: records or WAL
    /// entries that are or may be lost, parts that were not applied, and a moment that is uncertain
    /// or was not reached.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = self.non_wal_findings();
        for finding in self.findings_about(Topic::Wal) {
            // A salvage describes the same damage itself.
            let is_duplicate = findings.iter().any(|listed| listed.code == finding.code);
            if !is_duplicate {
                findings.push(finding.clone());
            }
        }
        findings
    }

    /// Like [`StateRead::findings`], with the notes, and with the topic of each finding.
    pub fn all_findings(&self) -> &[(Topic, Finding)] {
        &self.findings
    }

    /// Returns the findings about one `topic`, including the notes.
    pub fn findings_about(&self, topic: Topic) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(move |(own, _)| *own == topic).map(|(_, finding)| finding)
    }

    /// Returns the findings about all topics but the WAL, without the notes.
    pub(crate) fn non_wal_findings(&self) -> Vec<Finding> {
        let findings = self.findings.iter().filter(|(topic, _)| *topic != Topic::Wal);
        let findings = findings.map(|(_, finding)| finding);
        findings.filter(|finding| finding.severity != Severity::Note).cloned().collect()
    }

    /// Writes the JSON fields that every answer has about its input. Empty ones are omitted.
    pub(crate) fn serialize_findings<S: Serializer>(
        &self,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let mut json = serializer.serialize_map(None)?;

        let integrity = self.integrity();
        if !integrity.is_intact() && self.integrity_of_recovery.is_none() {
            json.serialize_entry("integrity", &integrity)?;
        }
        let findings = self.findings();
        if !findings.is_empty() {
            json.serialize_entry("inputFindings", &findings)?;
        }
        if let Some(db_rebuild) = &self.rebuilt {
            json.serialize_entry("rebuilt", db_rebuild)?;
        }
        if let Some(losses) = &self.losses {
            // A list, because a comparison has two inputs.
            let losses_per_input = std::slice::from_ref(losses);
            json.serialize_entry("losses", losses_per_input)?;
        }
        if let Some(coverage) = &self.coverage {
            let coverage_per_input = std::slice::from_ref(coverage);
            json.serialize_entry("coverage", coverage_per_input)?;
        }

        json.end()
    }

    /// Returns how many entries of the WAL were applied, or `None` if no WAL was applied.
    pub fn entries_applied(&self) -> Option<u64> {
        self.report.as_ref().map(|report| report.applied).or(self.applied_entry_count)
    }
}

/// Counts the deletions and conditional transactions after a restore, which may depend on the
/// restored keys. Returns `None` unless the state lacks those keys.
fn count_dependent_requests(input: &Input) -> Option<u64> {
    let is_from_wal_alone = input.wal_replay()?.base == Base::Empty;
    if !is_from_wal_alone {
        return None;
    }

    let restore_index = input.wal()?.restored?;
    let wal = input.raft_files()?.as_log();
    Some(wal.dependent_after(restore_index))
}
