//! Reports on the *node files* that `save` and `convert` store next to a snapshot: a bundle of the
//! node's certificates and configuration.

use anyhow::Result;
use etcdsnap_engine::{FlattenedError, jobs::save::Saved};

use crate::output::escape;

/// Fails if the bundle should have been saved with the snapshot, but could not be.
pub(super) fn require_certificate_bundle_saved(saved: &Saved) -> Result<()> {
    let Some(bundle) = &saved.node_files else { return Ok(()) };
    let Some(problem) = &bundle.problem else { return Ok(()) };
    let message = if saved.output.dry_run {
        format!("the certificates and configuration cannot be saved: {problem}")
    } else {
        format!(
            "{} was saved without the certificates and configuration, and nothing was pruned: {problem}",
            saved.output.path.display()
        )
    };
    Err(FlattenedError::new(message, bundle.fault).into())
}

/// Formats the path, the files and the checksum of the bundle. The text is empty if there is none.
pub(super) fn render_certificate_bundle(saved: &Saved) -> String {
    let Some(bundle) = saved.node_files.as_ref().filter(|bundle| bundle.problem.is_none()) else {
        return String::new();
    };
    let mut text = format!(
        "certificate and configuration bundle: {}\n",
        escape(&bundle.path.display().to_string())
    );
    text.extend(bundle.files.iter().map(|path| format!("  {}\n", escape(path))));
    text.extend(bundle.sha256.map(|digest| format!("bundle checksum: {digest}\n")));
    text
}
