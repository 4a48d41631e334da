//! `doctor`: diagnoses data dirs and recommends the next command.

mod render;

use std::path::Path;

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    Error,
    jobs::{
        Words,
        doctor::{Options, Server, Task, doctor_with, release_of},
    },
};

pub use self::render::{cause, render, steps};
use super::Context;
use crate::{
    args::{self, Reading},
    exit::{Answer, Exit, engine_sentence},
    input, task,
};

/// Diagnoses the given paths and prints the next steps.
pub fn run(context: &Context, args: &args::Doctor) -> Result<Answer> {
    let mut options = options(context, &args.evidence)?;
    options.find_logs(&args.evidence.paths, args.manifest.as_slice());
    options.release = match (args.for_etcd, &args.manifest) {
        (None, Some(manifest)) => Some(release_of(manifest).map_err(|error| {
            anyhow!("{}; pass what `etcd --version` prints as --for-etcd", engine_sentence(&error))
        })?),
        (named, _) => named,
    };
    let words = ForRelease(Told(context), options.release);
    let judged = doctor_with(&args.evidence.paths, &options, &context.ui, &words)?;
    let text = render(context.global.format, &judged, args.evidence.verbose)?;
    Ok(Answer::new(text, if judged.sound { Exit::Sound } else { Exit::Damage }))
}

/// Converts the arguments to the engine's options.
pub fn options(context: &Context, args: &args::Evidence) -> Result<Options> {
    let mut options = Options::default();
    options.reading = input::options(context, &Reading::default())?;
    options.wal_dirs.clone_from(&args.wal_dir);
    (options.restored_with_bump, options.quota_bytes) =
        (args.restored_with_bump, args.quota_backend_bytes);
    Ok(options)
}

/// Puts errors and tasks into the words of this program.
pub struct Told<'c>(pub &'c Context);

impl Words for Told<'_> {
    fn sentence(&self, error: &Error) -> String {
        engine_sentence(error)
    }

    fn command(&self, task: &Task) -> String {
        task::command(task, &self.0.global.opening())
    }

    fn refused(&self, _: &Path, error: &Error) {
        self.0.warn(&format!("error: {}", engine_sentence(error)));
    }
}

/// Passes the release that the user named on to the next commands.
struct ForRelease<'c>(Told<'c>, Option<Server>);

impl Words for ForRelease<'_> {
    fn sentence(&self, error: &Error) -> String {
        self.0.sentence(error)
    }

    fn command(&self, task: &Task) -> String {
        let command = self.0.command(task);
        match (task, self.1) {
            (Task::Doctor { .. } | Task::Recover { snapshot: None, .. }, Some(release)) => {
                let (line, _patch) = release.version().rsplit_once('.').unwrap_or_default();
                format!("{command} --for-etcd {line}")
            }
            _ => command,
        }
    }

    fn refused(&self, path: &Path, error: &Error) {
        self.0.refused(path, error);
    }
}
