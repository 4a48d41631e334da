//! Checks the links and the length of all Markdown in the repository.
//!
//! Guards against a renamed page or heading, and against a manual that grows until nobody reads it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use crate::support::{
    files::names,
    markdown::{Page, Part, repository},
    peers::Needs,
    suite::Suite,
};

const MAX_WORDS_FOR_USERS: usize = 24_000;
const MAX_README_LINES: usize = 170;
const MAX_WORDS: usize = 55_000;
/// Lists that people search and do not read. Their words do not count.
const GENERATED: [&str; 2] = ["engine/docs/findings.md", "cli/docs/etcd-messages.md"];

pub fn trials(suite: &mut Suite) {
    suite.add("book::no_link_is_dead", Needs::default(), |_| links());
    suite.add("book::the_readme_lists_every_page", Needs::default(), |_| contents());
    suite.add("book::the_pages_keep_their_word_limits", Needs::default(), |_| lengths());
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

fn is_for_users(page: &Path) -> bool {
    ["README.md", "cli/docs", "cli/dist/deploy"].iter().any(|start| page.starts_with(start))
        && !is_korean(page)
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

fn contents() -> Result<()> {
    for page in all()?.iter().filter(|page| page.starts_with("cli/docs")) {
        let readme = if is_korean(page) { "README.ko.md" } else { "README.md" };
        let text = fs::read_to_string(repository().join(readme))?;
        ensure!(
            text.contains(&format!("]({})", page.display())),
            "{readme} lacks {}",
            page.display()
        );
    }
    Ok(())
}

/// Counts as `wc -w` does.
fn lengths() -> Result<()> {
    let lines = fs::read_to_string(repository().join("README.md"))?.lines().count();
    ensure!(lines <= MAX_README_LINES, "the README has {lines} of {MAX_README_LINES} lines");
    let (mut for_users, mut total) = (0, 0);
    for page in all()?.iter().filter(|page| !GENERATED.iter().any(|list| page.ends_with(list))) {
        let words = fs::read_to_string(repository().join(page))?.split_whitespace().count();
        total += words;
        if is_for_users(page) {
            for_users += words;
        }
    }
    ensure!(
        for_users <= MAX_WORDS_FOR_USERS && total <= MAX_WORDS,
        "the English pages for users have {for_users} of {MAX_WORDS_FOR_USERS} words, and all pages {total} of {MAX_WORDS}: \
         cut subjects and repetition, and do not compress sentences"
    );
    Ok(())
}
