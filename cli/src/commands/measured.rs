//! Prepares the file of `--metrics`, to which a command writes the outcome of its run.

use std::path::{Path, PathBuf};

use anyhow::Result;
use etcdsnap_engine::internal::metrics::Metrics;

use super::Context;
use crate::{exit::say, output::escape};

/// Checks the metrics file and its labels. The file must be neither `out` nor part of `sources`.
///
/// A missing or inaccessible directory only causes a warning, so that the command still does its
/// work. The alert for a job that never ran then fires.
pub fn prepare_metrics_file(
    context: &Context,
    file: Option<&PathBuf>,
    labels: &[(String, String)],
    sources: &[&Path],
    out: &Path,
) -> Result<Option<Metrics>> {
    let Some(file) = file else { return Ok(None) };
    let local_dir = file.parent().filter(|dir| {
        !dir.as_os_str().is_empty() && !etcdsnap_engine::internal::archive::is_url(file)
    });
    if let Some(reason) = local_dir.and_then(why_directory_is_unavailable) {
        say(&escape(&format!("warning: no metrics are written because {reason}")));
        return Ok(None);
    }

    let mut metrics = Metrics::begin(file, sources, out, &context.ui)?;
    labels.iter().try_for_each(|(name, value)| metrics.label(name, value))?;
    Ok(Some(metrics))
}

fn why_directory_is_unavailable(dir: &Path) -> Option<String> {
    let name = dir.display();
    match dir.try_exists() {
        Ok(true) => None,
        Ok(false) => Some(format!("the directory {name} does not exist; create it first")),
        Err(error) => Some(format!(
            "the directory {name} cannot be accessed: {error}; make it accessible, or choose \
             another directory"
        )),
    }
}
