//! `doctor`: diagnoses data dirs and recommends the next command.

mod render;

use std::path::Path;

use anyhow::Result;
use etcdsnap_engine::{
    Error,
    jobs::{
        Words,
        doctor::{Task, doctor},
    },
};

use super::Context;
use crate::{
    args::{self, Reading},
    exit::{Answer, Exit, engine_sentence},
    input, task,
};

/// Diagnoses the given paths and prints the next steps.
pub fn run(context: &Context, args: &args::Doctor) -> Result<Answer> {
    let reading = input::options(context, &Reading::default())?;
    let judged = doctor(&args.paths, &args.wal_dir, &reading, &context.ui, &Told(context))?;
    let text = render::render(context.global.format, &judged)?;
    Ok(Answer::new(text, if judged.sound { Exit::Sound } else { Exit::Damage }))
}

struct Told<'c>(&'c Context);

impl Words for Told<'_> {
    fn sentence(&self, error: &Error) -> String {
        engine_sentence(error)
    }

    fn command(&self, task: &Task) -> String {
        task::command(task)
    }

    fn refused(&self, _: &Path, error: &Error) {
        self.0.warn(&format!("error: {}", engine_sentence(error)));
    }
}
