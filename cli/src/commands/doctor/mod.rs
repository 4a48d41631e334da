//! `doctor`: diagnoses data dirs and recommends the next command.

mod render;

use std::path::Path;

use anyhow::Result;
use etcdsnap_engine::{
    Error,
    jobs::{
        Words,
        doctor::{Options, Task, doctor_with},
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
pub fn run(context: &Context, args: &args::Evidence) -> Result<Answer> {
    let judged = doctor_with(&args.paths, &options(context, args)?, &context.ui, &Told(context))?;
    let text = render(context.global.format, &judged, args.verbose)?;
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
