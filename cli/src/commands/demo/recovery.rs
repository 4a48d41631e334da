//! Recovers a damaged member with an old backup, and compares the result with the record of its clients.

use std::{collections::BTreeMap, fs};

use anyhow::{Context as _, Result, bail, ensure};
use clap::Parser as _;
use etcdsnap_engine::Reader;

use crate::{
    args::{Arguments, Command, Format},
    commands::{doctor, recover},
    context::Context,
    output,
};

/// `damaged`, `old.db` and `clients.txt`, which `testdata/demo/make-accident` describes.
pub const FILES: &[u8] = include_bytes!("accident.tar.zst");
const WIDEST: usize = 100;

/// The value of each key, and the revision of its last write.
type Keys = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

/// Works on [`FILES`] in the current directory, and returns the story. Fails if the result differs from the record.
pub fn run(context: &Context) -> Result<String> {
    let record = fs::read_to_string("clients.txt").context("read clients.txt")?;
    let (writes, expected) = (record.lines().count(), replay(&record)?);
    let mut text = wrapped(&format!(
        "A real etcd was killed after acknowledging {writes} writes. Its db is damaged and its backup is old."
    ));
    text += &step(context, "doctor damaged old.db", &["cause"])?;
    text += &step(
        context,
        "recover damaged old.db --data-dir recovered",
        &["from", "WAL", "verified"],
    )?;
    text += &format!(
        "\nAccording to the clients' own record (clients.txt), there should be {} keys:\n",
        expected.len()
    );
    let (backup, recovered) = (stored("old.db")?, stored("recovered")?);
    text += &format!("  old.db     {}\n", comparison(&expected, &backup));
    text += &format!("  recovered  {}\n", comparison(&expected, &recovered));
    ensure!(
        recovered == expected,
        "the recovered data does not match the writes recorded by the clients: {}",
        comparison(&expected, &recovered)
    );
    Ok(text + "No acknowledged write is lost.\n")
}

/// Runs a command line. Returns it with its verdict, and the lines of its output that have these `labels`.
fn step(context: &Context, line: &str, labels: &[&str]) -> Result<String> {
    let line = format!("etcdsnap {line}");
    let answer = match Arguments::try_parse_from(line.split(' '))?.command {
        Command::Doctor(args) => doctor::run(context, &args)?,
        Command::Recover(args) => recover::run(context, &args)?,
        _ => bail!("the demo cannot run {line}"),
    };
    let printed = String::from_utf8_lossy(&answer.text);
    Ok(match context.global.format {
        Format::Simple => format!("\n$ {line}\n{}", excerpt(&printed, labels)),
        _ => format!("\n$ {line}\n{printed}"),
    })
}

/// Keeps the verdict and the first line with each of the `labels`, and marks that there were more.
fn excerpt(printed: &str, labels: &[&str]) -> String {
    let mut lines: Vec<String> = Vec::new();
    for line in printed.lines() {
        match lines.last_mut() {
            // The command has wrapped this line.
            Some(last) if line.starts_with("    ") => last.extend([" ", line.trim_start()]),
            _ => lines.push(line.to_owned()),
        }
    }
    // A label may be coloured.
    let has =
        |line: &str, label: &str| line.split_once(": ").is_some_and(|(own, _)| own.contains(label));
    let details = labels.iter().filter_map(|label| lines.iter().find(|line| has(line, label)));
    String::from_iter(lines.first().into_iter().chain(details).map(|line| wrapped(line))) + "...\n"
}

fn wrapped(line: &str) -> String {
    // The value of an indented fact continues in its own column.
    let fact = line.split_once(": ").filter(|_| line.starts_with(' '));
    let text = fact.map_or(line, |(_, value)| value).trim_start();
    let first = line.strip_suffix(text).unwrap_or_default();
    output::within(first, text, Some(output::columns().map_or(WIDEST, |all| all.min(WIDEST))))
}

/// The keys that the writes of the record leave. It uses nothing of the engine.
fn replay(record: &str) -> Result<Keys> {
    let mut keys = Keys::new();
    for line in record.lines() {
        match Vec::from_iter(line.splitn(4, ' '))[..] {
            [revision, "put", key, value] => {
                keys.insert(key.into(), (value.into(), revision.parse()?))
            }
            [_, "del", key] => keys.remove(key.as_bytes()),
            _ => bail!("clients.txt: expected a put or a del, found {line:?}"),
        };
    }
    Ok(keys)
}

fn stored(path: &str) -> Result<Keys> {
    let keys = Reader::open(path)?.keys("")?.answer;
    Ok(keys.into_iter().map(|kv| (kv.key, (kv.value, kv.mod_revision))).collect())
}

fn comparison(expected: &Keys, found: &Keys) -> String {
    let equal = expected.iter().filter(|(key, write)| found.get(*key) == Some(write)).count();
    let missing = expected.keys().filter(|key| !found.contains_key(*key)).count();
    format!("{equal} correct, {missing} missing, {} outdated", found.len() - equal)
}
