//! Runs the commands of the README and the book, and checks their output, translations, help and man pages.
//!
//! Guards against documentation that has stopped being true. A new page or block is run without being listed here.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::{
    manual::reader::{Reader, needs_api_server},
    support::{
        files::names,
        markdown::{Page, Part, ensure_shown, repository},
        peers::{Line, Needs},
        run::works_on_node,
        suite::Suite,
        workdir::Desk,
    },
};

/// The beginnings of the commands that are not run, because the test itself runs inside cargo.
const NOT_RUN: [&str; 2] = ["cargo ", "export PATH="];
/// Words of the commands that are not run, because they need a bucket.
const NEEDS_BUCKET: [&str; 2] = ["s3://", "\"$BACKUP\""];
/// The page whose tables consist of commands.
pub const OTHER_TOOLS: &str = "cli/docs/other-tools.md";
/// The pages whose commands only run in the nodes of `testdata/lab`.
const DRILLED: [&str; 4] = [
    "cli/docs/containers.md",
    "cli/docs/crashed-node.md",
    "cli/docs/lost-machine.md",
    "cli/docs/node.md",
];

pub fn trials(suite: &mut Suite) {
    suite.add("book::every_block_is_run_or_named_as_not_run", Needs::default(), |_| {
        english()?.iter().try_for_each(|page| examples(page).map(drop))
    });
    suite.add("book::a_drill_types_every_command_for_a_node", Needs::default(), |_| drilled());
    suite.add("book::korean_pages_have_the_same_commands", Needs::default(), |_| translations());
    suite.add("book::every_command_has_a_man_page_and_a_valid_example", Needs::default(), help);
    // The first test reports the errors that are ignored here.
    for page in english().unwrap_or_default() {
        let all = examples(&page).unwrap_or_default();
        let plain: Vec<_> = all.iter().filter(|one| !one.needs_kubectl()).cloned().collect();
        let needs = Needs::lines(&[Line::V37]).and_bbolt().and_fixtures();
        let needs = needs.and_tools(match page.as_str() {
            "cli/docs/inside.md" => &["openssl", "zstd", "duckdb"],
            "cli/docs/kubernetes.md" => &["openssl", "zstd", "helm"],
            _ => &["openssl", "age", "age-keygen", "zstd"],
        });
        let name = format!("book::commands_of_{}_work", page.replace(['/', '.', '-'], "_"));
        if plain.len() < all.len() {
            let needs = needs.clone().and_kube();
            suite.add(format!("{name}_with_kubectl"), needs, move |dir| follow(&all, dir));
        }
        if !plain.is_empty() {
            suite.add(name, needs, move |dir| follow(&plain, dir));
        }
    }
}

fn pages() -> Result<Vec<String>> {
    let mut pages = vec!["README.md".to_owned(), "README.ko.md".to_owned()];
    pages.extend(pages_below("cli/docs")?);
    Ok(pages)
}

fn pages_below(dir: &str) -> Result<Vec<String>> {
    let mut pages = Vec::new();
    for name in names(&repository().join(dir))? {
        let path = format!("{dir}/{name}");
        if repository().join(&path).is_dir() {
            pages.extend(pages_below(&path)?);
        } else {
            pages.push(path);
        }
    }
    Ok(pages)
}

fn english() -> Result<Vec<String>> {
    Ok(pages()?.into_iter().filter(|page| !page.ends_with(".ko.md")).collect())
}

/// Commands that belong together, and lines that they must print.
#[derive(Clone)]
struct Example {
    line: usize,
    commands: Vec<String>,
    output: String,
}

impl Example {
    fn needs_kubectl(&self) -> bool {
        self.commands.iter().any(|command| needs_api_server(command))
    }
}

/// Returns what to run for a page.
fn examples(page: &str) -> Result<Vec<Example>> {
    let is_exempt = |text: &str| {
        NOT_RUN.iter().any(|start| text.starts_with(start))
            || NEEDS_BUCKET.iter().any(|word| text.contains(word))
    };
    let mut examples: Vec<Example> = Vec::new();
    for (line, part) in Page::read(page)?.parts {
        let mut commands = match part {
            Part::Block { language, body } => match language.as_str() {
                // [`drilled`] and `undo/chapter.rs` fail unless they run all of these.
                "sh" | "text" if DRILLED.contains(&page) => continue,
                "sh" | "text" if page == crate::undo::CHAPTER => continue,
                "sh" => commands(&body)?,
                "text" => {
                    let last = examples.last_mut();
                    last.with_context(|| format!("{page}:{line}: output without a command"))?
                        .output += &body;
                    continue;
                }
                // `drop_in.rs` runs this block.
                "bash" if page == OTHER_TOOLS => continue,
                // A drill records the transcript.
                "console" if page == "cli/docs/crashed-node.md" => continue,
                // The engine's test `examples` runs this program.
                "rust" if page == "README.md" => continue,
                _ => bail!("{page}:{line}: no test runs this block"),
            },
            Part::Code { text, in_table } if in_table && page == OTHER_TOOLS => vec![text],
            // `layouts.rs` runs each row.
            Part::Code { in_table: true, .. } if page == "cli/docs/packed.md" => continue,
            // `troubles.rs` and `complaints.rs` run the commands of each message.
            Part::Code { .. } if page == "cli/docs/reference/etcd-messages.md" => continue,
            // With fewer words, it is only the name of a command.
            Part::Code { text, .. }
                if text.starts_with("etcdsnap ") && text.split(' ').count() > 2 =>
            {
                vec![text]
            }
            _ => continue,
        };
        commands.retain(|command| !is_exempt(command) && !works_on_node(command));
        if !commands.is_empty() {
            examples.push(Example { line, commands, output: String::new() });
        }
    }
    Ok(examples)
}

/// Joins lines that end with a backslash.
fn commands(body: &str) -> Result<Vec<String>> {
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

/// A drill names a line of the manual by some of its words, and types the first line that has them.
fn drilled() -> Result<()> {
    let lines = |page: &str| -> Result<Vec<String>> {
        let blocks = Page::read(page)?.blocks("sh").concat();
        Ok(blocks.lines().map(|line| without_comment(line).to_owned()).collect())
    };
    let lab = repository().join("testdata/lab");
    let mut drills = fs::read_to_string(lab.join("run"))?;
    for name in names(&lab.join("drills"))? {
        drills += &fs::read_to_string(lab.join("drills").join(name))?;
    }
    let mut typed = Vec::new();
    for page in DRILLED {
        let (all, name) =
            (lines(page)?, page.trim_start_matches("cli/docs/").trim_end_matches(".md"));
        for (line, part) in Page::read(page)?.parts {
            let Part::Block { language, body } = part else { continue };
            let start = body.split([':', '…']).next().unwrap_or_default().trim_end();
            let is_compared = drills.contains(&format!("shown {name} '{start}'"));
            ensure!(
                ["sh", "console"].contains(&language.as_str()) || is_compared,
                "{page}:{line}: no drill compares this output"
            );
        }
        for call in [format!("typed {name} '"), format!("manual {name} '")] {
            for words in drills.split(&call).skip(1).filter_map(|rest| rest.split('\'').next()) {
                let line = all.iter().find(|line| line.contains(words));
                typed.push(
                    line.with_context(|| format!("{page} has no command with {words:?}"))?.clone(),
                );
            }
        }
    }
    for page in english()? {
        for line in lines(&page)? {
            let is_for_node = DRILLED.contains(&page.as_str()) || works_on_node(&line);
            ensure!(!is_for_node || typed.contains(&line), "{page}: no drill types {line}");
        }
    }
    Ok(())
}

fn without_comment(line: &str) -> &str {
    line.split_once(" # ").map_or(line, |(command, _)| command.trim_end())
}

fn follow(examples: &[Example], dir: &Path) -> Result<()> {
    let mut reader = Reader::new(dir)?;
    for Example { line, commands, output } in examples {
        let printed = reader.paste(commands).with_context(|| format!("line {line}"))?;
        let is_measured = commands.iter().any(|command| command.starts_with("etcdsnap bench "));
        let output = if is_measured { &without_figures(output) } else { output };
        ensure_shown(output, &printed).with_context(|| format!("line {line}"))?;
    }
    Ok(())
}

/// Times differ in each run, and with them the units and the widths of a table.
fn without_figures(shown: &str) -> String {
    let stays = |word: &&str| {
        !word.contains(char::is_numeric)
            && !["kB", "MB", "GB"].contains(&word.trim_end_matches("/s"))
    };
    let line = |line: &str| {
        format!("…{}…\n", Vec::from_iter(line.split_whitespace().filter(stays)).join("…"))
    };
    shown.lines().filter(|line| *line != "…").map(line).collect()
}

fn translations() -> Result<()> {
    let outline = |page: &str| -> Result<Vec<String>> {
        let parts = Page::read(page)?.parts.into_iter().filter_map(|(_, part)| match part {
            Part::Heading(_) => Some("a heading".to_owned()),
            Part::Block { body, .. } => {
                Some(Vec::from_iter(body.lines().map(without_comment)).join("\n"))
            }
            Part::Code { text, .. } if text.contains(' ') => Some(text),
            _ => None,
        });
        Ok(parts.chain(["the end".to_owned()]).collect())
    };
    for page in pages()?.iter().filter(|page| page.ends_with(".ko.md")) {
        for (korean, english) in outline(page)?.iter().zip(outline(&page.replace(".ko.", "."))?) {
            ensure!(*korean == english, "{page} has\n{korean}\nin place of\n{english}");
        }
    }
    Ok(())
}

fn help(dir: &Path) -> Result<()> {
    let desk = Desk::new(dir);
    desk.ok("etcdsnap man .")?;
    let (mut open, mut seen) = (vec!["etcdsnap".to_owned()], 0);
    while let Some(command) = open.pop() {
        seen += 1;
        let help = desk.ok(&format!("{command} --help"))?;
        // Commands are listed, under one heading or several, between the usage and the arguments or options.
        let listed = help.lines().skip_while(|line| !line.starts_with("Usage:"));
        let listed = listed.take_while(|line| !["Arguments:", "Options:"].contains(line));
        let listed = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        open.extend(
            listed
                .filter(|name| !["", "help"].contains(name))
                .map(|name| format!("{command} {name}")),
        );

        let page = fs::read_to_string(dir.join(command.replace(' ', "-") + ".1"))
            .context(command.clone())?;
        let (_, examples) =
            page.split_once("Example:\n").with_context(|| format!("{command} has no example"))?;
        let examples =
            commands(&examples.replace(r"\*(Aq", "'").replace("\\-", "-").replace("\\\\", "\\"))?;
        let own: Vec<_> = examples.iter().filter(|line| line.starts_with("  etcdsnap ")).collect();
        ensure!(
            !own.is_empty() && help.contains("Example:\n  etcdsnap "),
            "{command} has no example"
        );
        for example in own {
            // The parser refuses unknown flags before it reaches `--help`.
            let words = example.split(['>', '|', '#']).next().unwrap_or_default();
            desk.ok(&format!("{words} --help"))?;
        }
    }
    ensure!(names(dir)?.len() == seen, "{seen} commands have the pages {:?}", names(dir)?);
    Ok(())
}
