//! Keeps outputs away from the input, which may be evidence and must stay unchanged.

use std::path::Path;

use crate::error::{Cause, Error};

/// Refuses a `target` that is one of `sources` or lies inside one.
///
/// # Errors
/// If `target` is one of `sources` or lies inside one.
pub fn apart(sources: &[&Path], target: &Path) -> Result<(), Error> {
    sources.iter().try_for_each(|source| apart_from(source, target))
}

fn apart_from(source: &Path, target: &Path) -> Result<(), Error> {
    let Ok(source_at) = source.canonicalize() else { return Ok(()) };
    // The target and some of its parent directories may not exist yet.
    let above = target.ancestors().find_map(|above| {
        let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
        Some((above.canonicalize().ok()?, target.strip_prefix(above).unwrap_or(target)))
    });
    let Some((above, rest)) = above else { return Ok(()) };
    let target_at = if rest.as_os_str().is_empty() { above } else { above.join(rest) };
    let read = member_of(&source_at).unwrap_or(&source_at);
    if !target_at.starts_with(read) {
        return Ok(());
    }
    let message = format!(
        "{} is inside the input, {}, which etcdsnap never modifies",
        target.display(),
        if read == source_at { source.display() } else { read.display() }
    );
    Err(Cause::Option(message.into()).into())
}

/// Returns the member dir if `path` is its db. All files of a member dir belong to the input, even if only the db was
/// named.
fn member_of(path: &Path) -> Option<&Path> {
    path.parent()?.parent().filter(|_| path.ends_with("member/snap/db"))
}
