//! Keeps outputs away from the input, which may be evidence and must stay unchanged.

use std::path::Path;

use crate::error::{Cause, Error};

/// Refuses a `target` that is one of `sources` or lies inside one.
///
/// # Errors
/// If `target` is one of `sources` or lies inside one.
pub fn require_outside_input(sources: &[&Path], target: &Path) -> Result<(), Error> {
    sources.iter().try_for_each(|source| require_outside(source, target))
}

/// Refuses a `target` that is `source` or lies inside it, after resolving the symbolic links in
/// both. A missing source refuses nothing.
fn require_outside(source: &Path, target: &Path) -> Result<(), Error> {
    let Ok(real_source) = source.canonicalize() else { return Ok(()) };
    // The target and some of its parent directories may not exist yet.
    let ancestor = target.ancestors().find_map(|ancestor| {
        let ancestor = if ancestor.as_os_str().is_empty() { Path::new(".") } else { ancestor };
        Some((ancestor.canonicalize().ok()?, target.strip_prefix(ancestor).unwrap_or(target)))
    });
    let Some((ancestor, rest)) = ancestor else { return Ok(()) };
    let real_target = if rest.as_os_str().is_empty() { ancestor } else { ancestor.join(rest) };

    let protected = member_dir_of(&real_source).unwrap_or(&real_source);
    if !real_target.starts_with(protected) {
        return Ok(());
    }
    let message = format!(
        "{} is inside the input, {}, which etcdsnap never modifies",
        target.display(),
        if protected == real_source { source.display() } else { protected.display() }
    );
    Err(Cause::Option(message.into()).into())
}

/// Returns the member dir if `path` is its db. All files of a member dir belong to the input, even
/// if only the db was named.
fn member_dir_of(path: &Path) -> Option<&Path> {
    path.parent()?.parent().filter(|_| path.ends_with("member/snap/db"))
}
