//! Finds the newest sound backup of each backup [`Job`], such as a cron job, and says whether it is
//! recent.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::Serialize;

use super::{moments::moments, verify::Verified};
use crate::{
    base::{finding::Code, progress::Silent, time::Time},
    input::{
        datadir::locate,
        member,
        shelf::{FullOrDeltaSnapshotName, GeneratedName, Suspect},
    },
    jobs::{Input, ask_without_decompressing, reading::json, writing::Standing},
};

/// How far the clock of the writer may be ahead.
pub(super) const MAX_CLOCK_SKEW: Duration = Duration::from_secs(60);

/// A backup job, such as a cron job. It is the series of backups in one folder whose names have one
/// pattern, or a continuous archive.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Job {
    /// The folder and the pattern.
    #[serde(serialize_with = "json::path")]
    pub name: PathBuf,
    /// Its newest sound backup, or its last input if none is sound. A backup that is dated in the
    /// future counts as the oldest.
    #[serde(skip)]
    pub newest: PathBuf,
    /// The options that read that backup with its deltas.
    #[serde(skip)]
    pub reading: member::Options,
    /// Whether any of its backups was found sound.
    pub has_sound: bool,
    /// Why that backup may not have the state of its cluster.
    #[serde(skip)]
    pub suspect: Option<Suspect>,
    /// When that backup was taken, or `None` if nothing shows it. The state of a [`Suspect`] backup
    /// has no known time.
    pub time: Option<Time>,
    /// The source of `time`: `manifest`, `archive`, `name` or `file`. Copying a file can change its
    /// time.
    pub time_from: Option<&'static str>,
    /// How long ago that was, or `None` if it is unknown or in the future.
    pub age_seconds: Option<u64>,
}

impl Job {
    /// Returns whether the job has a sound backup that is known to be at most `max_age` old.
    pub fn is_within(&self, max_age: Duration) -> bool {
        self.age_seconds.is_some_and(|age| age <= max_age.as_secs())
    }
}

/// Collects the jobs while their backups are verified.
#[derive(Default)]
pub(super) struct Jobs(BTreeMap<PathBuf, Job>);

impl Jobs {
    /// Records the backup at `path` for the job `name`, unless the job already has a better one.
    /// `verified` is `None` if the backup could not be verified.
    pub fn add(
        &mut self,
        name: &Path,
        path: &Path,
        verified: Option<&Verified>,
        reading: &member::Options,
        now: Time,
    ) {
        let sound = verified.filter(|it| it.sound && !it.has(Code::Redacted));
        let suspect = Suspect::of(path).or_else(|| suspect_by_alarm(sound?, reading));
        let (time, time_from) =
            sound.filter(|_| suspect.is_none()).and_then(|it| backup_time(it, reading)).unzip();
        let past = time.filter(|time| *time <= now.plus(MAX_CLOCK_SKEW));
        let age_seconds = past.map(|time| now.since(time.min(now)).as_secs());
        let job = Job {
            name: name.to_owned(),
            newest: path.to_owned(),
            reading: reading.clone(),
            has_sound: sound.is_some(),
            suspect,
            time,
            time_from,
            age_seconds,
        };

        let rank = |job: &Job| (job.has_sound, job.age_seconds.is_some(), job.time);
        if self.0.get(name).is_none_or(|known| rank(known) <= rank(&job)) {
            self.0.insert(name.to_owned(), job);
        }
    }

    pub fn into_vec(self) -> Vec<Job> {
        self.0.into_values().collect()
    }
}

/// Finds a CORRUPT alarm in a backup that is not marked as [`Suspect`], such as one that etcdctl
/// has saved.
fn suspect_by_alarm(verified: &Verified, reading: &member::Options) -> Option<Suspect> {
    if !verified.has(Code::Alarm) {
        return None;
    }
    let input = Input::open(&verified.path, reading, &Silent).ok()?;
    Standing::of(&input, input.raft_identity(reading).map(|it| it.member)).ok()?.suspect()
}

/// Returns when a sound backup was taken, and the source of that time for [`Job::time_from`].
fn backup_time(verified: &Verified, reading: &member::Options) -> Option<(Time, &'static str)> {
    let path = &verified.path;
    if verified.checks.iter().any(|check| check.name == "moments") {
        return Some((moments(path, reading, &Silent).ok()?.spans.last()?.to, "archive"));
    }
    if let Some(answered) =
        ask_without_decompressing(path, reading, &Silent, |_, facts, _| Ok(Some(facts.created)))
            .ok()?
    {
        return Some((answered.answer, "manifest"));
    }

    let delta = reading.job.preselected_delta_chain.as_ref().and_then(|chain| chain.deltas.last());
    let chain_name = FullOrDeltaSnapshotName::parse(delta.map_or(path, |delta| &delta.path));
    let time_in_name = chain_name
        .map(|chain_name| Time::from_seconds(chain_name.created))
        .or_else(|| Some(GeneratedName::of(path)?.time));
    time_in_name.map(|time| (time, "name")).or_else(|| {
        let file = if path.is_dir() { locate(path).ok()?.db } else { path.clone() };
        Some((reading.unpacking.file_metadata(&file).ok()??.modified, "file"))
    })
}
