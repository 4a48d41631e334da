//! What `save` and `convert` say about the certificate and configuration bundle.

use anyhow::Result;
use etcdsnap_engine::{FlattenedError, jobs::save::Saved};

use crate::output::escape;

/// Fails the run if the snapshot has not got its node files.
pub(super) fn require_certificate_bundle_saved(saved: &Saved) -> Result<()> {
    let Some(kept) = &saved.node_files else { return Ok(()) };
    let Some(problem) = &kept.problem else { return Ok(()) };
    let message = if saved.output.dry_run {
        format!("the certificates and configuration cannot be saved: {problem}")
    } else {
        format!(
            "{} was saved without the certificates and configuration, and nothing was pruned: {problem}",
            saved.output.path.display()
        )
    };
    Err(FlattenedError::new(message, kept.fault).into())
}

/// Lists the files, and the digest of their tar.
pub(super) fn render_certificate_bundle(saved: &Saved) -> String {
    let Some(kept) = saved.node_files.as_ref().filter(|kept| kept.problem.is_none()) else {
        return String::new();
    };
    let mut text = format!(
        "certificate and configuration bundle: {}\n",
        escape(&kept.path.display().to_string())
    );
    text.extend(kept.files.iter().map(|path| format!("  {}\n", escape(path))));
    text.extend(kept.sha256.map(|digest| format!("bundle checksum: {digest}\n")));
    text
}
