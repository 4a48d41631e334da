//! `--max-age` and `--rehearse`: checks a backup series by its newest intact backup.
//!
//! A *series* consists of the backups that one backup job has taken, so the engine calls it a
//! `Job`.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use etcdsnap_engine::jobs::{hashkv::HashKv, verify_many::Job};
use etcdsnap_engine::{snapshot::Digest, time::Time};
use serde::Serialize;

#[cfg(feature = "live")]
use crate::live::{Server, TestRestoreOutcome};
use crate::{
    args::{self, Format},
    context::Context,
    exit::{Exit, say_error},
    output::{self, Tone, escape},
};

/// Runs the checks of a series that the flags ask for.
pub struct SeriesChecker<'c> {
    context: &'c Context,
    max_age: Option<Duration>,
    /// The etcd binary that `--rehearse` starts on the restored data.
    test_server: Option<Server>,
}

/// The results for one series. A result is `None` if its check was not run.
#[derive(Serialize)]
pub struct SeriesReport {
    #[serde(rename = "job")]
    series: Job,
    #[serde(rename = "fresh", skip_serializing_if = "Option::is_none")]
    is_fresh: Option<bool>,
    #[serde(rename = "rehearsal", skip_serializing_if = "Option::is_none")]
    test_restore: Option<TestRestore>,
}

/// The result of restoring a backup and starting etcd on it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TestRestore {
    /// Whether the test passed, or `None` if the server was not started.
    passed: Option<bool>,
    /// When the test began.
    time: Time,
    etcdsnap_version: &'static str,
    etcd_version: String,
    /// The checksum of the backup, or `None` if the test was not run or the backup is not one file.
    file_sha256: Option<Digest>,
    #[serde(flatten)]
    expected_hash_if_run: Option<HashKv>,
    /// The time from the opening of the backup to the first write.
    #[serde(rename = "seconds")]
    seconds_to_first_write: Option<f64>,
    /// The reason why the test failed or could not be run.
    reason: Option<String>,
}

/// The result of one check of a series, as a line of the answer.
struct VerdictLine {
    /// The name for `-w fields`, which must stay as it was released.
    field_name: &'static str,
    title: &'static str,
    tone: Tone,
    detail: String,
}

impl<'c> SeriesChecker<'c> {
    pub fn new(context: &'c Context, args: &args::Verify) -> Result<Self> {
        let test_server = args.rehearse.as_deref().map(Server::find).transpose()?;
        Ok(Self { context, max_age: args.max_age, test_server })
    }

    /// Checks the age of the newest backup of `series`, and tests a restore if it has an intact
    /// backup.
    pub fn check(&self, series: Job) -> SeriesReport {
        let is_fresh = self.max_age.map(|max_age| series.is_within(max_age));

        let test_restore = match &self.test_server {
            Some(server) if series.has_sound => Some(self.run_test_restore(server, &series)),
            _ => None,
        };
        SeriesReport { series, is_fresh, test_restore }
    }

    /// Restores the newest backup, and starts `server` on it. If the test cannot be set up, this
    /// prints the error and reports the test as not run.
    fn run_test_restore(&self, server: &Server, series: &Job) -> TestRestore {
        let not_run = TestRestore {
            passed: None,
            time: Time::from(SystemTime::now()).whole(),
            etcdsnap_version: env!("CARGO_PKG_VERSION"),
            etcd_version: server.version.clone(),
            file_sha256: None,
            expected_hash_if_run: None,
            seconds_to_first_write: None,
            reason: None,
        };

        match server.test_restore(&series.newest, &series.reading, &self.context.ui) {
            Ok(TestRestoreOutcome { expected_hash, file_digest, time_to_first_write }) => {
                TestRestore {
                    passed: Some(time_to_first_write.is_ok()),
                    file_sha256: file_digest,
                    expected_hash_if_run: Some(expected_hash),
                    seconds_to_first_write: time_to_first_write
                        .as_ref()
                        .ok()
                        .map(Duration::as_secs_f64),
                    reason: time_to_first_write.err().map(|error| format!("{error:#}")),
                    ..not_run
                }
            }
            Err(setup_error) => {
                say_error(&setup_error);
                TestRestore { reason: Some(format!("{setup_error:#}")), ..not_run }
            }
        }
    }
}

impl SeriesReport {
    pub fn is_stale(&self) -> bool {
        self.is_fresh == Some(false)
    }

    pub fn has_failed_test_restore(&self) -> bool {
        self.test_restore.as_ref().is_some_and(|test| test.passed != Some(true))
    }

    pub fn exit_code(&self) -> Exit {
        let test_could_not_run =
            self.test_restore.as_ref().is_some_and(|test| test.passed.is_none());
        if test_could_not_run {
            Exit::Failure
        } else if self.has_failed_test_restore() || self.is_stale() {
            Exit::Damage
        } else {
            Exit::Success
        }
    }

    /// Formats the lines that follow the reports of all inputs. JSON has the verdicts in the report
    /// of the newest backup.
    pub fn render(&self, format: Format) -> String {
        let verdicts = [self.age_verdict(), self.test_restore_verdict()];
        verdicts.iter().flatten().map(|verdict| verdict.render(format)).collect()
    }

    /// Returns the title of a failed verdict. A failed test restore takes precedence over the age.
    pub fn failure(&self) -> Option<&'static str> {
        let verdicts = [self.test_restore_verdict(), self.age_verdict()].into_iter().flatten();
        verdicts.filter(|verdict| verdict.tone == Tone::Bad).map(|verdict| verdict.title).next()
    }

    fn age_verdict(&self) -> Option<VerdictLine> {
        let is_fresh = self.is_fresh?;
        let title = if is_fresh { "fresh" } else { "STALE" };
        let tone = if is_fresh { Tone::Good } else { Tone::Bad };
        Some(VerdictLine { field_name: title, title, tone, detail: describe_age(&self.series) })
    }

    /// Returns the verdict on the test restore, or `None` if none was attempted.
    fn test_restore_verdict(&self) -> Option<VerdictLine> {
        let test = self.test_restore.as_ref()?;
        let subject = format!("{} with etcd {}", self.series.newest.display(), test.etcd_version);

        let Some(HashKv { hash, hash_revision, .. }) = test.expected_hash_if_run else {
            return Some(VerdictLine {
                field_name: "NOT REHEARSED",
                title: "TEST RESTORE NOT RUN",
                tone: Tone::Bad,
                detail: subject,
            });
        };

        let Some(seconds) = test.seconds_to_first_write else {
            return Some(VerdictLine {
                field_name: "REHEARSAL FAILED",
                title: "TEST RESTORE FAILED",
                tone: Tone::Bad,
                detail: format!("{subject}: {}", test.reason.as_ref()?),
            });
        };

        let detail = format!(
            "{subject}: revision {hash_revision}, HashKV {hash}, first write after {seconds:.1} s"
        );
        Some(VerdictLine {
            field_name: "rehearsed",
            title: "test restore passed",
            tone: Tone::Good,
            detail,
        })
    }
}

impl VerdictLine {
    fn render(&self, format: Format) -> String {
        let detail = escape(&self.detail);
        match format {
            Format::Json => String::new(),
            Format::Fields => output::fields(&[(self.field_name, detail)]),
            Format::Simple | Format::Table => output::verdict_line(self.title, self.tone, &detail),
        }
    }
}

/// Says how old the newest intact backup of `series` is, or why that is unknown.
fn describe_age(series: &Job) -> String {
    if !series.has_sound {
        return format!("{}: no intact backup was found", series.name.display());
    }

    let newest = series.newest.display();
    let Some(exact_time) = series.time else {
        return match series.suspect {
            Some(problem) => format!(
                "{newest} is {}, and its backup series contains no intact backup from a healthy member",
                problem.as_str()
            ),
            None => format!("{newest}: the time of this backup is unknown"),
        };
    };

    let time = exact_time.whole();
    let time_source =
        if series.time_from == Some("file") { " (the file's modification time)" } else { "" };
    let Some(age_seconds) = series.age_seconds else {
        return format!("{newest} is dated in the future, {time}{time_source}: check the clocks");
    };

    let hours = age_seconds / 3600;
    let minutes = age_seconds / 60 % 60;
    format!(
        "{newest} is the newest backup in its series, taken at {time}{time_source}, {hours} h {minutes} min ago"
    )
}

/// Stands in for the etcd binary in a build that cannot talk to a server. It is never created.
#[cfg(not(feature = "live"))]
struct Server {
    version: String,
}

#[cfg(not(feature = "live"))]
struct TestRestoreOutcome {
    expected_hash: HashKv,
    file_digest: Option<Digest>,
    time_to_first_write: Result<Duration>,
}

#[cfg(not(feature = "live"))]
impl Server {
    const UNSUPPORTED: &str = "--rehearse requires a build with the `live` feature";

    fn find(_: &std::path::Path) -> Result<Self> {
        anyhow::bail!(Self::UNSUPPORTED)
    }

    fn test_restore(
        &self,
        _: &std::path::Path,
        _: &etcdsnap_engine::member::Options,
        _: &dyn etcdsnap_engine::progress::Progress,
    ) -> Result<TestRestoreOutcome> {
        anyhow::bail!(Self::UNSUPPORTED)
    }
}
