//! Checks the links of all Markdown in the repository, and the length of the README.
//!
//! Guards against a renamed page or heading, and against a README that grows until nobody reads it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::support::{
    files::names,
    markdown::{Page, Part, repository},
    peers::Needs,
    suite::Suite,
};

/// The table of guides does not count, because it must have a row for each guide.
const MAX_README_LINES: usize = 165;
const REFERENCE: &str = "cli/docs/reference";

pub fn trials(suite: &mut Suite) {
    suite.add("book::no_link_is_dead", Needs::default(), |_| links());
    suite.add("book::the_readme_and_the_index_list_every_page", Needs::default(), |_| contents());
    suite.add("book::the_readme_is_short", Needs::default(), |_| readme_length());
}

/// Returns the path of each page in the repository.
fn all() -> Result<Vec<PathBuf>> {
    let (mut pages, mut open) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(dir) = open.pop() {
        for name in names(&repository().join(&dir))? {
            let path = dir.join(&name);
            let is_foreign = name == "target"
                || name.starts_with('.') && ![".ci", ".github"].contains(&name.as_str());
            if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            } else if !is_foreign && repository().join(&path).symlink_metadata()?.is_dir() {
                open.push(path);
            }
        }
    }
    Ok(pages)
}

fn is_korean(page: &Path) -> bool {
    page.to_string_lossy().contains(".ko.")
}

fn links() -> Result<()> {
    let mut dead = Vec::new();
    for page in all()? {
        for (line, part) in Page::read(&page)?.parts {
            let Part::Link(link) = part else { continue };
            let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
            let own = repository().join(&page);
            let target = if file.is_empty() { own } else { own.with_file_name(file) };
            let is_alive = link.starts_with("https://")
                || target.exists()
                    && (anchor.is_empty() || Page::read(&target)?.has_anchor(anchor));
            if !is_alive {
                dead.push(format!("{}:{line}: {link}", page.display()));
            }
        }
    }
    ensure!(dead.is_empty(), "these links are dead:\n{}", dead.join("\n"));
    Ok(())
}

/// The README links to each guide and to the index of the reference, which links to its other pages.
fn contents() -> Result<()> {
    for page in all()?.iter().filter(|page| page.starts_with("cli/docs")) {
        let (list, link) = match page.strip_prefix(REFERENCE) {
            Ok(name) if name != Path::new("README.md") => (format!("{REFERENCE}/README.md"), name),
            _ if is_korean(page) => ("README.ko.md".to_owned(), page.as_path()),
            _ => ("README.md".to_owned(), page.as_path()),
        };
        let text = fs::read_to_string(repository().join(&list))?;
        ensure!(
            text.contains(&format!("]({})", link.display())),
            "{list} lacks {}",
            link.display()
        );
    }
    Ok(())
}

fn readme_length() -> Result<()> {
    let text = fs::read_to_string(repository().join("README.md"))?;
    let lines = text.lines().filter(|line| !line.starts_with('|')).count();
    ensure!(lines <= MAX_README_LINES, "the README has {lines} of {MAX_README_LINES} lines");
    Ok(())
}
