//! Writes the result of a backup or a verification for the textfile collector of Prometheus' node
//! exporter.

use std::{
    path::Path,
    time::{Instant, SystemTime},
};

use super::save::Saved;
use crate::{
    base::edited,
    base::{progress::Progress, staging::Target, time::Time},
    error::{Cause, Error},
    jobs::writing::{OutputKind, file_target, write_small},
};

/// The permissions of the file. The exporter usually runs as another user.
const FILE_MODE: u32 = 0o644;
/// Name and help of the metrics about the last snapshot that was saved. A failure keeps their
/// values.
const SNAPSHOT_GAUGES: [(&str, &str); 4] = [
    ("last_success_timestamp_seconds", "Time when the last snapshot was saved."),
    ("size_bytes", "Stored size of the last snapshot."),
    ("revision", "Revision of the last snapshot."),
    ("keys", "Number of live keys in the last snapshot."),
];

/// What a verification found.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Counts {
    /// Backups without damage.
    pub sound: usize,
    /// Backups that are damaged or ruined.
    pub damaged: usize,
    /// Backups that could not be read.
    pub unverified: usize,
    /// Jobs without a recent intact backup, if their age was checked.
    pub stale_jobs: Option<usize>,
    /// Backups that a server did not serve, if that was tried.
    pub failed_rehearsals: Option<usize>,
}

/// The metrics file of a backup or a verification that is in progress.
#[derive(Debug)]
pub struct Metrics {
    target: Target,
    started: Instant,
    falls: Option<usize>,
    uncounted: Option<usize>,
    before_restore: Option<usize>,
    pub(crate) labels: Labels,
}

impl Metrics {
    /// Checks `file` and starts the clock. `sources` are the paths of the input, and `out` is that
    /// of the snapshot.
    ///
    /// # Errors
    /// If the file cannot be written, or is the snapshot or a part of the input.
    pub fn begin(
        file: &Path,
        sources: &[&Path],
        out: &Path,
        progress: &dyn Progress,
    ) -> Result<Self, Error> {
        let target = file_target(sources, file, OutputKind::Metrics, progress)?;
        let real_path = |target: &Target| {
            let file = target.file()?;
            Some(crate::base::staging::parent(file).canonicalize().ok()?.join(file.file_name()?))
        };
        if Target::find(out).is_ok_and(|out| real_path(&out) == real_path(&target)) {
            let message = "the metrics would replace the snapshot: choose a different metrics file";
            return Err(Error::new(Cause::Option(message.into())).at(file));
        }
        Ok(Self {
            target,
            started: Instant::now(),
            falls: None,
            uncounted: None,
            before_restore: None,
            labels: Labels::default(),
        })
    }

    /// Adds a label to every series. The exporter drops a series that two files have, so each
    /// backup on a node needs its own labels.
    ///
    /// # Errors
    /// If Prometheus does not allow the name, the name was given before, or the value is empty.
    pub fn label(&mut self, name: &str, value: &str) -> Result<(), Error> {
        self.labels.add(name, value)
    }

    /// Records what a backup found in its folder: how often the revision `falls` from one backup to
    /// a later one, and how many backups count towards no retention rule. `None` means unknown.
    pub fn folder(&mut self, falls: Option<usize>, uncounted: Option<usize>) {
        (self.falls, self.uncounted) = (falls, uncounted);
    }

    /// Records how many backups in the folder are from before a restore. `None` means unknown.
    pub fn before_restore(&mut self, backups: Option<usize>) {
        self.before_restore = backups;
    }

    /// Writes the file. `saved` is `None` if the backup failed.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn finish(self, saved: Option<&Saved>) -> Result<(), Error> {
        self.finish_save(saved, saved.is_some())
    }

    /// Like [`Metrics::finish`], for a run that can still fail after it has saved a snapshot.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn finish_save(self, saved: Option<&Saved>, is_success: bool) -> Result<(), Error> {
        let now = Time::from(SystemTime::now()).seconds().to_string();

        let is_success = is_success && saved.is_none_or(|it| it.suspect.is_none());
        let values = match saved.filter(|it| it.suspect.is_none()) {
            Some(Saved { bytes, revision, keys, .. }) => {
                [now, bytes.to_string(), revision.to_string(), keys.to_string()].map(Some)
            }
            // Without a good snapshot, keep the values of the last successful run.
            None => {
                let old_text = edited::read_text(self.target.given()).unwrap_or_default();
                SNAPSHOT_GAUGES.map(|(name, _)| {
                    let name = self.labels.series(&format!("etcdsnap_save_{name}")) + " ";
                    old_text.lines().find_map(|line| line.strip_prefix(&name)).map(str::to_owned)
                })
            }
        };

        let run_gauges = self.run_gauges("Whether the last run saved a snapshot.", is_success);
        let snapshot_gauges = SNAPSHOT_GAUGES
            .into_iter()
            .zip(values)
            .filter_map(|(gauge, value)| Some((gauge, value?)));
        let folder_gauges = [
            (
                (
                    "revision_falls",
                    "Number of backups kept because a later backup has a lower revision.",
                ),
                self.falls,
            ),
            (
                (
                    "uncounted_backups",
                    "Number of retained backups that do not count towards any retention rule.",
                ),
                self.uncounted,
            ),
            (
                (
                    "backups_before_restore",
                    "Number of backups from before a restore, which this job never removes.",
                ),
                self.before_restore,
            ),
        ];
        let folder_gauges = folder_gauges
            .into_iter()
            .filter_map(|(gauge, count)| Some((gauge, count?.to_string())));
        write_small(
            &self.target,
            OutputKind::Metrics,
            self.labels
                .text("save", run_gauges.into_iter().chain(snapshot_gauges).chain(folder_gauges))
                .as_bytes(),
            FILE_MODE,
        )
    }

    /// Writes the file for a verification. `counts` is `None` if the run failed as a whole.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn finish_verify(self, counts: Option<Counts>, is_success: bool) -> Result<(), Error> {
        let count_gauges = counts.into_iter().flat_map(|counts| {
            [
                (("sound_backups", "Backups without damage."), Some(counts.sound)),
                (("damaged_backups", "Backups that are damaged."), Some(counts.damaged)),
                (
                    ("unverified_backups", "Backups that could not be read."),
                    Some(counts.unverified),
                ),
                (
                    ("stale_jobs", "Backup series without a recent intact backup."),
                    counts.stale_jobs,
                ),
                (
                    ("failed_rehearsals", "Backups whose test restore failed."),
                    counts.failed_rehearsals,
                ),
            ]
        });
        let count_gauges =
            count_gauges.filter_map(|(gauge, count)| Some((gauge, count?.to_string())));
        let run_gauges = self.run_gauges("Whether the last run found no problems.", is_success);
        self.write("verify", run_gauges.into_iter().chain(count_gauges))
    }

    /// Returns the gauges that every run has: whether it succeeded, when it ended, and how long it
    /// took.
    fn run_gauges(
        &self,
        success_help: &'static str,
        is_success: bool,
    ) -> [((&'static str, &'static str), String); 3] {
        [
            (("success", success_help), u8::from(is_success).to_string()),
            (
                ("last_run_timestamp_seconds", "When the last run ended."),
                Time::from(SystemTime::now()).seconds().to_string(),
            ),
            (
                ("duration_seconds", "Duration of the last run."),
                format!("{:.3}", self.started.elapsed().as_secs_f64()),
            ),
        ]
    }

    /// Replaces the file with the gauges of a `job`: the name and the help of each, and its value.
    pub(crate) fn write<'g>(
        &self,
        job: &str,
        gauges: impl Iterator<Item = ((&'g str, &'g str), String)>,
    ) -> Result<(), Error> {
        // An earlier call may have created the file.
        write_small(
            &Target::find(self.target.given())?,
            OutputKind::Metrics,
            self.labels.text(job, gauges).as_bytes(),
            FILE_MODE,
        )
    }
}

/// The names and the escaped values of the labels of every series.
#[derive(Clone, Debug, Default)]
pub(crate) struct Labels(Vec<(String, String)>);

impl Labels {
    /// Adds a label, with its value escaped. Fails if the name is invalid or taken, or the value is
    /// empty.
    pub fn add(&mut self, name: &str, value: &str) -> Result<(), Error> {
        let is_valid_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
            && name.starts_with(|first: char| !first.is_ascii_digit())
            && !name.starts_with("__");
        let why = match () {
            () if !is_valid_name => {
                "has an invalid name: use only letters, digits and underscores, and do not start with a digit or two underscores"
            }
            () if self.0.iter().any(|(other, _)| other == name) => "was passed twice",
            () if value.is_empty() => {
                "requires a value: Prometheus ignores labels with an empty value"
            }
            () => {
                let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
                self.0.push((name.to_owned(), value));
                return Ok(());
            }
        };
        Err(Cause::Option(format!("the label {name:?} {why}").into()).into())
    }

    /// Returns the metric `name` followed by the labels, which are sorted.
    fn series(&self, name: &str) -> String {
        let mut labels =
            Vec::from_iter(self.0.iter().map(|(name, value)| format!("{name}=\"{value}\"")));
        labels.sort();
        if labels.is_empty() { name.to_owned() } else { format!("{name}{{{}}}", labels.join(",")) }
    }

    /// Formats `gauges` in Prometheus' text format. Their names get the prefix `etcdsnap_{job}_`.
    pub fn text<'g>(
        &self,
        job: &str,
        gauges: impl Iterator<Item = ((&'g str, &'g str), String)>,
    ) -> String {
        let lines = gauges.map(|((name, help), value)| {
            let name = format!("etcdsnap_{job}_{name}");
            let series = self.series(&name);
            format!("# HELP {name} {help}\n# TYPE {name} gauge\n{series} {value}\n")
        });
        lines.collect()
    }
}
