//! `doctor`: diagnoses data dirs and recommends the next command.

mod render;

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    Error,
    jobs::{
        Words,
        doctor::{self, Options, Server, Task, doctor_with, release_of},
    },
    shell,
};

pub use self::render::{cause, render, steps};
use super::{Context, deletion::opening};
use crate::{
    args::{self, Format, Reading},
    exit::{Answer, Exit, engine_sentence},
    input,
    output::for_terminal,
    task,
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
    let mut text = render(context.global.format, &judged, args.evidence.verbose)?;
    if judged.sound && context.global.format == Format::Simple {
        text.extend(objects_check(context, &judged, &options));
    }
    Ok(Answer::new(text, if judged.sound { Exit::Sound } else { Exit::Damage }))
}

/// Sound files can hold an object that breaks the API server.
fn objects_check(context: &Context, judged: &doctor::Answer, options: &Options) -> Option<String> {
    let path = judged.recover_from.as_ref()?;
    let place = judged.members.iter().position(|one| one.kubernetes && one.path == *path)?;
    let wal_dir =
        options.wal_dirs.get(place).filter(|_| options.wal_dirs.len() == judged.members.len());
    let words = [shell::operand(Path::new(path)).into_owned()].into_iter();
    let words = shell::line(words.chain(opening(context, wal_dir.map(PathBuf::as_path))));
    Some(format!(
        "if the API server fails: etcdsnap kube check {}\n",
        for_terminal(words.as_bytes())
    ))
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
