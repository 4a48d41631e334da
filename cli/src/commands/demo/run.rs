//! Creates the directory of the demo, and chooses which of its parts to run.

use std::{env, fs, os::unix::fs::DirBuilderExt as _, path::Path};

use anyhow::{Context as _, Result};

use super::{recovery, tour};
use crate::{args::Format, context::Context, exit::Answer, output::escape};

/// Runs the demo in the new directory `keep`, or in a temporary one.
pub fn run(context: &Context, keep: Option<&Path>) -> Result<Answer> {
    // The notes of the commands would appear before the transcript that they belong to.
    context.ui.mute_notes();
    let temporary;
    let (work_dir, closing_line) = if let Some(dir) = keep {
        let name = escape(&dir.display().to_string());
        let created = fs::DirBuilder::new().mode(0o700).create(dir);
        created.with_context(|| format!("{name}: create a new directory"))?;
        (dir, format!("The files are kept in {name}."))
    } else {
        let created = tempfile::Builder::new().prefix("etcdsnap-demo-").tempdir();
        temporary = created.context("make a temporary directory")?;
        (temporary.path(), "To try this yourself, add --keep DIR.".to_owned())
    };

    let mut text = String::new();
    let shows_tour = context.global.format != Format::Simple;
    if shows_tour || keep.is_some() {
        unpack(tour::FILES, work_dir)?;
        let tour = tour::run(context, work_dir)?;
        if shows_tour {
            text = tour + "\n";
        }
    }

    unpack(recovery::FILES, work_dir)?;
    // The commands then print the same short paths wherever the directory is.
    env::set_current_dir(work_dir).with_context(|| format!("enter {}", work_dir.display()))?;
    text += &recovery::run(context)?;
    Ok(Answer::success(format!("{text}{closing_line}\n")))
}

fn unpack(files: &[u8], work_dir: &Path) -> Result<()> {
    let unpacked =
        zstd::Decoder::new(files).and_then(|tar| tar::Archive::new(tar).unpack(work_dir));
    unpacked.with_context(|| format!("unpack the demo to {}", work_dir.display()))
}
