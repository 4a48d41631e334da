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
        doctor::{self, Options, Release, Task, doctor_with, release_of},
    },
};

pub use self::{
    choice::{choice_table, is_in_choice},
    render::render,
    steps::{settle, steps},
};
use super::{Context, deletion::input_flags};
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
        (requested, _) => requested,
    };
    options.manifest.clone_from(&args.manifest);

    let words = NodeWords { general: CliWords(context), args, release: options.release };
    let mut diagnosis = doctor_with(&args.evidence.paths, &options, &context.ui, &words)?;

    let acts_on_node = diagnosis.next_short.iter().any(|step| step.acts_on_node);
    if args.manifest.is_none() && !(acts_on_node && is_managed(args)) {
        use_steps_for_copies(&mut diagnosis, context);
    }

    let exit = Exit::success_if(diagnosis.sound);
    let kube_check_hint =
        kube_check_hint(context, &diagnosis, &options).filter(|_| diagnosis.sound);
    render(context.global.format, &diagnosis, exit, kube_check_hint)
}

/// Replaces the short steps with those for copied data dirs. Their nodes are unknown, so no command
/// may guess which etcd to act on. This only affects the simple format, so the JSON keeps all lists
/// unchanged.
pub fn use_steps_for_copies(diagnosis: &mut doctor::Answer, context: &Context) {
    if context.global.format == Format::Simple {
        // An empty data dir lists no other members, from which `node rejoin` could learn the
        // cluster.
        let is_empty = diagnosis.verdict == doctor::Verdict::Empty;
        diagnosis.next_short =
            if is_empty { &diagnosis.next } else { &diagnosis.next_for_copy }.clone();
    }
}

/// Returns whether one of the paths belongs to the member that the `node` commands manage on this
/// machine. For any other path, such as the volume of a container, they would act on a different
/// etcd.
fn is_managed(args: &args::Doctor) -> bool {
    let is_in_standard_dir = |path: &&PathBuf| {
        path.canonicalize().is_ok_and(|it| it.to_string_lossy().starts_with("/var/lib/etcd"))
    };
    args.evidence
        .paths
        .iter()
        .filter(is_in_standard_dir)
        .any(|path| node::find(None, None).is_ok_and(|it| it.is_own(path)))
}

/// Suggests `kube check` if the recommended input has Kubernetes objects, because even intact files
/// can contain an object that breaks the API server.
fn kube_check_hint(
    context: &Context,
    diagnosis: &doctor::Answer,
    options: &Options,
) -> Option<String> {
    let path = diagnosis.recover_from.as_ref()?;
    let member_index =
        diagnosis.members.iter().position(|member| member.kubernetes && member.path == *path)?;
    let wal_dir = options
        .wal_dirs
        .get(member_index)
        .filter(|_| options.wal_dirs.len() == diagnosis.members.len());

    let words = [shell::operand(Path::new(path)).into_owned()].into_iter();
    let words = shell::line(words.chain(input_flags(context, wal_dir.map(PathBuf::as_path))));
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

/// Formats the engine's errors and tasks with the flags and commands of this program.
pub struct CliWords<'c>(pub &'c Context);

impl Words for CliWords<'_> {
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

/// Like [`CliWords`], but adds the user's etcd release and manifest to the suggested commands.
struct NodeWords<'c> {
    general: CliWords<'c>,
    args: &'c args::Doctor,
    release: Option<Release>,
}

impl Words for NodeWords<'_> {
    fn sentence(&self, error: &Error) -> String {
        self.general.sentence(error)
    }

    fn command(&self, task: &Task) -> String {
        // A recovery writes the same data for every patch release.
        let release = match task {
            Task::Recover { manifest: Some(_), may_be_refused: false, .. } => {
                self.args.for_etcd.map(Release::without_patch)
            }
            Task::Recover { snapshot: None, .. } => self.release.map(Release::without_patch),
            Task::Doctor { .. } | Task::ListManualSteps => self.release,
            _ => None,
        };

        // The manifest gets an absolute path, because an earlier step may change the current
        // directory.
        let manifest = self.args.manifest.as_ref().filter(|file| file.is_file());
        let request = Request::of_process()
            .without(&["--for-etcd", "--manifest"])
            .with_some("--for-etcd", release.map(|it| it.to_string()));
        task::command(
            task,
            &request.with_some("--manifest", manifest.and_then(|it| std::path::absolute(it).ok())),
        )
    }

    fn refused(&self, path: &Path, error: &Error) {
        // The advice is the same for each running member, and the last error has it.
        if error.is_due_to_changed_files() {
            let path = visible(path.as_os_str().as_encoded_bytes());
            self.general.0.warn(&format!("error: {path} kept changing, and was not checked"));
        } else {
            self.general.refused(path, error);
        }
    }
}
