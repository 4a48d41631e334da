//! Finds the headings, code and links in the pages of the book.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// Returns the top directory of the repository.
pub fn repository() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

pub enum Part {
    Heading(String),
    Block {
        language: String,
        body: String,
    },
    /// Code within a line of text.
    Code {
        text: String,
        in_table: bool,
    },
    Link(String),
}

pub struct Page {
    /// Each part with the line in which its block or paragraph begins.
    pub parts: Vec<(usize, Part)>,
}

impl Page {
    /// Reads a page by its path in the repository.
    pub fn read(path: impl AsRef<Path>) -> Result<Self> {
        let name = path.as_ref().display();
        let text = fs::read_to_string(repository().join(&path)).context(name.to_string())?;
        let mut parts = Vec::new();
        let mut lines = (1..).zip(text.lines()).peekable();
        while let Some((at, line)) = lines.next() {
            if let Some(language) = line.strip_prefix("```") {
                let mut body = String::new();
                while let Some((_, line)) = lines.next_if(|(_, line)| *line != "```") {
                    body.extend([line, "\n"]);
                }
                lines.next().with_context(|| format!("{name}:{at}: the fence is not closed"))?;
                parts.push((at, Part::Block { language: language.to_owned(), body }));
            } else if line.starts_with('#') {
                parts.push((at, Part::Heading(line.trim_start_matches(['#', ' ']).to_owned())));
            } else if !line.is_empty() {
                let mut text = line.to_owned();
                while let Some((_, line)) = lines.next_if(|(_, line)| !line.is_empty()) {
                    text.extend([" ", line.trim()]);
                }
                let hides_block =
                    text.contains("```") || text.contains("~~~") || text.starts_with("    ");
                ensure!(!hides_block, "{name}:{at}: begin a block with ``` after an empty line");
                parts.extend(within(&text).into_iter().map(|part| (at, part)));
            }
        }
        Ok(Self { parts })
    }

    /// Returns the bodies of the blocks in a language.
    pub fn blocks(self, wanted: &str) -> Vec<String> {
        let bodies = self.parts.into_iter().filter_map(|(_, part)| match part {
            Part::Block { language, body } if language == wanted => Some(body),
            _ => None,
        });
        bodies.collect()
    }

    /// Returns whether a heading has this anchor, by GitHub's rules.
    pub fn has_anchor(&self, anchor: &str) -> bool {
        self.parts.iter().any(|(_, part)| {
            let Part::Heading(title) = part else { return false };
            let mut own = title.to_lowercase().replace(' ', "-");
            own.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
            own == anchor
        })
    }
}

fn within(paragraph: &str) -> Vec<Part> {
    let in_table = paragraph.starts_with('|');
    let code = paragraph.split('`').skip(1).step_by(2);
    let links = paragraph.split("](").skip(1).filter_map(|rest| rest.split_once(')'));
    code.map(|text| Part::Code { text: text.to_owned(), in_table })
        .chain(links.map(|(target, _)| Part::Link(target.to_owned())))
        .collect()
}

/// Fails unless `printed` has the lines that a page shows, in their order. `…` stands for any text.
pub fn ensure_shown(shown: &str, printed: &str) -> Result<()> {
    let mut lines = printed.lines();
    for wanted in shown.lines().filter(|line| !["", "…"].contains(line)) {
        ensure!(lines.any(|line| fits(wanted, line)), "no {wanted:?} at its place in\n{printed}");
    }
    Ok(())
}

fn fits(pattern: &str, line: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('…') else { return pattern == line };
    line.strip_prefix(start).is_some_and(|rest| {
        (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|end| fits(pattern, end))
    })
}
