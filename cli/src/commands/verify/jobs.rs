//! `--max-age` and `--rehearse`: judges a job by its newest sound backup.

use std::time::Duration;

use anyhow::Result;
use etcdsnap_engine::jobs::{hashkv::HashKv, verify_many::Job};
use etcdsnap_engine::shelf::Suspect;
use serde::Serialize;

#[cfg(feature = "live")]
use crate::live::Server;
use crate::{
    args::{self, Format},
    context::Context,
    exit::{Exit, say_error},
    output::{self, Tone, escape},
};

/// What is asked of each job.
pub struct Judge<'j> {
    context: &'j Context,
    max_age: Option<Duration>,
    server: Option<Server>,
}

/// A job and its verdicts.
#[derive(Serialize)]
pub struct Judged {
    job: Job,
    #[serde(skip_serializing_if = "Option::is_none")]
    fresh: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rehearsal: Option<Rehearsed>,
    #[serde(skip)]
    pub exit: Exit,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Rehearsed {
    /// `None` if the server was not started.
    passed: Option<bool>,
    etcd_version: String,
    #[serde(flatten)]
    expected: Option<HashKv>,
    /// From the opening of the backup to the first write.
    seconds: Option<f64>,
    reason: Option<String>,
}

impl<'j> Judge<'j> {
    pub fn new(context: &'j Context, args: &args::Verify) -> Result<Self> {
        let server = args.rehearse.as_deref().map(Server::find).transpose()?;
        Ok(Self { context, max_age: args.max_age, server })
    }

    pub fn judge(&self, job: Job) -> Judged {
        let fresh = self.max_age.map(|max_age| job.is_within(max_age));
        let rehearsal = self
            .server
            .as_ref()
            .filter(|_| job.has_sound)
            .map(|server| self.rehearse(server, &job));
        let exit = match (rehearsal.as_ref().map(|it| it.passed), fresh) {
            (Some(None), _) => Exit::CouldNot,
            (Some(Some(false)), _) | (_, Some(false)) => Exit::Damage,
            _ => Exit::Sound,
        };
        Judged { job, fresh, rehearsal, exit }
    }

    fn rehearse(&self, server: &Server, job: &Job) -> Rehearsed {
        let (expected, served) = match server.rehearse(&job.newest, &job.reading, &self.context.ui)
        {
            Ok((expected, served)) => (Some(expected), served),
            Err(error) => {
                say_error(&error);
                (None, Err(error))
            }
        };
        Rehearsed {
            passed: expected.map(|_| served.is_ok()),
            etcd_version: server.version.clone(),
            expected,
            seconds: served.as_ref().ok().map(Duration::as_secs_f64),
            reason: served.err().map(|error| format!("{error:#}")),
        }
    }
}

impl Judged {
    pub fn is_stale(&self) -> bool {
        self.fresh == Some(false)
    }

    pub fn has_failed(&self) -> bool {
        self.rehearsal.as_ref().is_some_and(|it| it.passed != Some(true))
    }

    /// The lines that follow the reports of all inputs. JSON has the verdicts in the report of the job's newest backup.
    pub fn render(&self, format: Format) -> String {
        let line = |(word, is_good, text): (&'static str, bool, String)| match format {
            Format::Json => String::new(),
            Format::Fields => output::fields(&[(word, escape(&text))]),
            _ => {
                let tone = if is_good { Tone::Good } else { Tone::Bad };
                output::verdict_line(for_people(word), tone, &escape(&text))
            }
        };
        let age =
            self.fresh.map(|fresh| (if fresh { "fresh" } else { "STALE" }, fresh, self.age()));
        age.into_iter().chain(self.boot()).map(line).collect()
    }

    fn age(&self) -> String {
        let (name, newest) = (self.job.name.display(), self.job.newest.display());
        let by =
            if self.job.time_from == Some("file") { " (the file's modification time)" } else { "" };
        match (self.job.time.map(|time| time.whole()), self.job.age_seconds) {
            _ if !self.job.has_sound => format!("{name}: no intact backup was found"),
            (None, _) => match Suspect::of(&self.job.newest) {
                Some(suspect) => {
                    format!(
                        "{newest} is {}, and its backup series contains no intact backup from a healthy member",
                        suspect.as_str()
                    )
                }
                None => format!("{newest}: the time of this backup is unknown"),
            },
            (Some(time), None) => {
                format!("{newest} is dated in the future, {time}{by}: check the clocks")
            }
            (Some(time), Some(age)) => {
                format!(
                    "{newest} is the newest backup in its series, taken at {time}{by}, {} h {} min ago",
                    age / 3600,
                    age / 60 % 60
                )
            }
        }
    }

    fn boot(&self) -> Option<(&'static str, bool, String)> {
        let Rehearsed { etcd_version, expected, seconds, reason, .. } = self.rehearsal.as_ref()?;
        let about = format!("{} with etcd {etcd_version}", self.job.newest.display());
        Some(match (expected, seconds) {
            (Some(HashKv { hash, hash_revision, .. }), Some(seconds)) => (
                "rehearsed",
                true,
                format!(
                    "{about}: revision {hash_revision}, HashKV {hash}, first write after {seconds:.1} s"
                ),
            ),
            (Some(_), None) => {
                ("REHEARSAL FAILED", false, format!("{about}: {}", reason.as_ref()?))
            }
            (None, _) => ("NOT REHEARSED", false, about),
        })
    }
}

/// The verdict for the released name of a field.
fn for_people(field: &str) -> &str {
    match field {
        "rehearsed" => "test restore passed",
        "REHEARSAL FAILED" => "TEST RESTORE FAILED",
        "NOT REHEARSED" => "TEST RESTORE NOT RUN",
        field => field,
    }
}

/// A build that cannot talk to a server.
#[cfg(not(feature = "live"))]
struct Server {
    version: String,
}

#[cfg(not(feature = "live"))]
impl Server {
    const LACKING: &str = "--rehearse requires a build with the `live` feature";

    fn find(_: &std::path::Path) -> Result<Self> {
        anyhow::bail!(Self::LACKING)
    }

    fn rehearse(
        &self,
        _: &std::path::Path,
        _: &etcdsnap_engine::member::Options,
        _: &dyn etcdsnap_engine::progress::Progress,
    ) -> Result<(HashKv, Result<Duration>)> {
        anyhow::bail!(Self::LACKING)
    }
}
