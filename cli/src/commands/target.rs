//! Resolves the output path for commands that write their output themselves.

use std::path::Path;

use anyhow::Result;
use etcdsnap_engine::{
    internal::writing::{self, OutputKind},
    jobs::Output,
    staging::Target,
};

use super::Context;

/// Resolves and checks the output path `out`. `sources` are the paths of the input.
pub fn target(
    context: &Context,
    sources: &[&Path],
    out: &Path,
    kind: OutputKind,
) -> Result<Target> {
    Ok(writing::target(sources, out, kind, &context.ui)?)
}

/// Resolves `out` like [`target`], but refuses a stream, for a command that reads its output back.
pub fn file_target(
    context: &Context,
    sources: &[&Path],
    out: &Path,
    kind: OutputKind,
) -> Result<Target> {
    Ok(writing::file_target(sources, out, kind, &context.ui)?)
}

/// Reports which existing file was replaced, or would be replaced.
pub fn name_replaced(context: &Context, target: &Target, dry_run: bool) {
    context.warn_if_file_replaced(&Output::new(target, dry_run));
}
