//! Parses the guide in crashed-node.md into sections, blocks and commands.

use anyhow::{Context, Result, bail, ensure};

use crate::support::markdown::{Page, Part};

/// The chapter to follow.
pub const GUIDE: &str = "cli/docs/crashed-node.md";
/// Its first section.
pub const NIGHT: &str = "The night a control plane dies";

/// The commands of the guide, in order.
#[derive(Clone, Debug, Default)]
pub struct Handbook {
    pub sections: Vec<Section>,
}

#[derive(Clone, Debug)]
pub struct Section {
    pub title: String,
    pub blocks: Vec<Block>,
}

/// A code block.
#[derive(Clone, Debug)]
pub struct Block {
    /// Number of the first line in crashed-node.md, counted from 1.
    pub line: usize,
    /// The commands. A command may extend over several lines that end with a backslash.
    pub commands: Vec<String>,
}

impl Handbook {
    /// Reads the guide from this repository.
    pub fn read() -> Result<Self> {
        let mut sections = Vec::new();
        for (line, part) in Page::read(GUIDE)?.parts {
            match part {
                Part::Heading(title) => sections.push(Section { title, blocks: Vec::new() }),
                Part::Block { language, body } => {
                    ensure!(language == "sh", "line {line}: a block of {language:?} in the guide");
                    let section = sections.last_mut().context("a block before every heading")?;
                    section.blocks.push(Block { line, commands: commands(&body)? });
                }
                Part::Code { .. } | Part::Link(_) => {}
            }
        }
        Ok(Handbook { sections })
    }

    /// Returns every command of the guide with the line of its block.
    pub fn commands(&self) -> impl Iterator<Item = (usize, &str)> {
        self.sections
            .iter()
            .flat_map(|section| &section.blocks)
            .flat_map(|block| block.commands.iter().map(|command| (block.line, command.as_str())))
    }

    pub fn section(&self, title: &str) -> Result<&Section> {
        let found = self.sections.iter().find(|section| section.title == title);
        found.with_context(|| format!("{GUIDE} has no section {title:?}"))
    }
}

/// Joins lines that end with a backslash.
pub fn commands(body: &str) -> Result<Vec<String>> {
    let mut commands = Vec::new();
    let mut open = String::new();
    for line in body.lines().filter(|line| !line.is_empty()) {
        open.push_str(line);
        if line.ends_with('\\') {
            open.push('\n');
        } else {
            commands.push(std::mem::take(&mut open));
        }
    }
    ensure!(open.is_empty(), "the last line of a block goes on: {open}");
    ensure!(!commands.is_empty(), "an empty block");
    Ok(commands)
}

/// Returns the programs that a shell runs for `command`: the first word of each part.
pub fn programs(command: &str) -> Result<Vec<String>> {
    let mut programs = Vec::new();
    let mut word = String::new();
    let (mut first, mut quote, mut before) = (true, None, ' ');
    for letter in command.chars().chain([' ']) {
        match quote {
            Some(open) if letter == open => quote = None,
            Some(_) => {}
            None if letter == '#' && before.is_whitespace() => break,
            None if letter == '\'' || letter == '"' => quote = Some(letter),
            None if "`$(){}<".contains(letter) => {
                bail!("{letter:?} is not among the signs that the guide may use: {command}")
            }
            None if "|&;".contains(letter) || letter.is_whitespace() => {
                if first && !word.is_empty() {
                    programs.push(std::mem::take(&mut word));
                    first = false;
                }
                first |= "|&;".contains(letter);
            }
            None if first => word.push(letter),
            None => {}
        }
        before = letter;
    }
    ensure!(quote.is_none(), "a quote is not closed: {command}");
    Ok(programs)
}
