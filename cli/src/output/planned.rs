//! Formats the files that a command creates, and the space that they need.

use std::path::Path;

use etcdsnap_engine::jobs::Planned;

use super::{escape, is_verbose, size};

/// Formats the files and the space, one per line.
pub fn render_planned_files(planned: &Planned) -> String {
    let mut text = String::new();
    for (path, length) in &planned.files {
        text += &format!("{:>10}  {}\n", size(*length), escaped_path(path));
    }
    text + &render_space(planned)
}

/// Like [`render_planned_files`], for an answer that has already named its outputs. Only
/// `--verbose` lists the files in them.
pub fn render_planned_space(planned: &Planned) -> String {
    if is_verbose() { render_planned_files(planned) } else { render_space(planned) }
}

/// Formats the needed and the available space, with one line for each filesystem.
fn render_space(planned: &Planned) -> String {
    let mut text = String::new();
    for space in &planned.space {
        let available = space.available.map_or_else(|| "an unknown amount".to_owned(), size);
        text += &format!(
            "space: {} needed, {available} free on the filesystem containing {}\n",
            size(space.needed),
            escaped_path(&space.path)
        );
    }
    text
}

fn escaped_path(path: &Path) -> String {
    escape(&path.display().to_string())
}

/// The last line of a dry run.
pub const DRY_RUN: &str = "nothing was written: repeat the command without --dry-run\n";
