//! `--metrics`, which never keeps a command from its work.

use std::path::{Path, PathBuf};

use anyhow::Result;
use etcdsnap_engine::jobs::metrics::Metrics;

use super::Context;
use crate::{exit::say, output::escape};

/// Checks the file and its labels. A missing folder only gives a warning; the alert for a job that never ran then fires.
pub fn prepare_metrics_file(
    context: &Context,
    file: Option<&PathBuf>,
    labels: &[(String, String)],
    sources: &[&Path],
    out: &Path,
) -> Result<Option<Metrics>> {
    let Some(file) = file else { return Ok(None) };
    let folder = file
        .parent()
        .filter(|it| !it.as_os_str().is_empty() && !etcdsnap_engine::archive::is_url(file));
    if let Some(folder) = folder.filter(|folder| !folder.exists()) {
        say(&format!(
            "warning: no metrics are written because the directory {} does not exist; create it first",
            escape(&folder.display().to_string())
        ));
        return Ok(None);
    }
    let mut metrics = Metrics::begin(file, sources, out, &context.ui)?;
    labels.iter().try_for_each(|(name, value)| metrics.label(name, value))?;
    Ok(Some(metrics))
}
