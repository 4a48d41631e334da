//! `doctor`: diagnoses data dirs and recommends the next command.

mod choice;
mod render;
mod steps;

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use etcdsnap_engine::{
    Error,
    internal::{node, shell},
    jobs::{
        Words,
        doctor::{self, Options, Server, Task, doctor_with, release_of},
    },
};

pub use self::{
    choice::{choice_table, is_in_choice},
    render::render,
    steps::{settle, steps},
};
use super::{Context, deletion::opening};
use crate::{
    args::{self, Format, Reading},
    exit::{Answer, Exit, engine_sentence},
    input,
    output::{command_line, visible},
    request::Request,
    task,
};

/// Diagnoses the given paths and prints the next steps.
pub fn run(context: &Context, args: &args::Doctor) -> Result<Answer> {
    let mut options = options(context, &args.evidence)?;
    options.find_logs(&args.evidence.paths, args.manifest.as_slice());
    options.release = match (args.for_etcd, &args.manifest) {
        (None, Some(manifest)) => Some(release_of(manifest).map_err(|error| {
            anyhow!(
                "{}. Pass --for-etcd with the version reported by `etcd --version`",
                engine_sentence(&error)
            )
        })?),
        (named, _) => named,
    };
    options.manifest.clone_from(&args.manifest);
    let words = ForNode { told: Told(context), args, release: options.release };
    let mut judged = doctor_with(&args.evidence.paths, &options, &context.ui, &words)?;

    let acts_on_node = judged.next_short.iter().any(|step| step.acts_on_node);
    if args.manifest.is_none() && !(acts_on_node && is_managed(args)) {
        use_steps_for_copies(&mut judged, context);
    }

    let exit = if judged.sound { Exit::Success } else { Exit::Damage };
    let objects_check = objects_check(context, &judged, &options).filter(|_| judged.sound);
    render(context.global.format, &judged, exit, objects_check)
}

/// Prints the steps for data dirs whose nodes are unknown, in which no command guesses its etcd.
/// The JSON has both other lists unchanged.
pub fn use_steps_for_copies(judged: &mut doctor::Answer, context: &Context) {
    if context.global.format == Format::Simple {
        // An empty data dir lists no other members, from which `node rejoin` could learn the cluster.
        let is_empty = judged.verdict == doctor::Verdict::Empty;
        judged.next_short = if is_empty { &judged.next } else { &judged.next_for_copy }.clone();
    }
}

/// Whether something shows that the node commands manage this member. For the volume of a container, they would act on another etcd.
fn is_managed(args: &args::Doctor) -> bool {
    let may_be_own = |path: &&PathBuf| {
        path.canonicalize().is_ok_and(|it| it.to_string_lossy().starts_with("/var/lib/etcd"))
    };
    args.evidence
        .paths
        .iter()
        .filter(may_be_own)
        .any(|path| node::find(None, None).is_ok_and(|it| it.is_own(path)))
}

/// Sound files can hold an object that breaks the API server.
fn objects_check(context: &Context, judged: &doctor::Answer, options: &Options) -> Option<String> {
    let path = judged.recover_from.as_ref()?;
    let place = judged.members.iter().position(|one| one.kubernetes && one.path == *path)?;
    let wal_dir =
        options.wal_dirs.get(place).filter(|_| options.wal_dirs.len() == judged.members.len());
    let words = [shell::operand(Path::new(path)).into_owned()].into_iter();
    let words = shell::line(words.chain(opening(context, wal_dir.map(PathBuf::as_path))));
    let command = format!("etcdsnap kube check {}", visible(words.as_bytes()));
    Some(command_line("If the API server fails, run: ", &command))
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
        task::command(task, &Request::of_process())
    }

    fn refused(&self, _: &Path, error: &Error) {
        self.0.warn(&format!("error: {}", engine_sentence(error)));
    }
}

/// Passes the release and the manifest that the user named on to the next commands.
struct ForNode<'c> {
    told: Told<'c>,
    args: &'c args::Doctor,
    release: Option<Server>,
}

impl Words for ForNode<'_> {
    fn sentence(&self, error: &Error) -> String {
        self.told.sentence(error)
    }

    fn command(&self, task: &Task) -> String {
        let release = match task {
            Task::Recover { manifest: Some(_), may_be_refused: false, .. } => self.args.for_etcd,
            Task::Doctor { .. } | Task::ListManualSteps | Task::Recover { snapshot: None, .. } => {
                self.release
            }
            _ => None,
        };
        let line = release.and_then(|it| it.version().rsplit_once('.')).map(|(line, _patch)| line);
        // An earlier step may leave the current directory.
        let manifest = self.args.manifest.as_ref().filter(|file| file.is_file());
        let typed = Request::of_process()
            .without(&["--for-etcd", "--manifest"])
            .with_some("--for-etcd", line);
        task::command(
            task,
            &typed.with_some("--manifest", manifest.and_then(|it| std::path::absolute(it).ok())),
        )
    }

    fn refused(&self, path: &Path, error: &Error) {
        self.told.refused(path, error);
    }
}
