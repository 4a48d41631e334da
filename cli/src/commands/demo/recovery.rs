//! Recovers a damaged member with an old backup, and compares the result with the writes that its
//! clients recorded.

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

/// An archive of `damaged`, `old.db` and `clients.txt`, which `testdata/demo/make-accident`
/// describes.
pub const FILES: &[u8] = include_bytes!("accident.tar.zst");
const MAX_COLUMNS: usize = 100;

/// The value of each key, and the revision of its last write.
type Keys = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

/// Recovers the unpacked [`FILES`] in the current directory, and returns the transcript. Fails if
/// the result differs from the clients' record.
pub fn run(context: &Context) -> Result<String> {
    let record = fs::read_to_string("clients.txt").context("read clients.txt")?;
    let (writes, expected) = (record.lines().count(), expected_keys(&record)?);
    let mut text = wrapped(&format!(
        "A real etcd was killed after acknowledging {writes} writes. Its db is damaged and its backup is old."
    ));
    text += &run_command(context, "doctor damaged old.db", &["cause"])?;
    text += &run_command(
        context,
        "recover damaged old.db --data-dir recovered",
        &["from", "WAL", "verified"],
    )?;

    text += &format!(
        "\nAccording to the clients' own record (clients.txt), there should be {} keys:\n",
        expected.len()
    );
    let (backup, recovered) = (read_keys("old.db")?, read_keys("recovered")?);
    text += &format!("  old.db     {}\n", comparison(&expected, &backup));
    text += &format!("  recovered  {}\n", comparison(&expected, &recovered));
    ensure!(
        recovered == expected,
        "the recovered data does not match the writes recorded by the clients: {}",
        comparison(&expected, &recovered)
    );
    Ok(text + "No acknowledged write is lost.\n")
}

/// Runs a command line, and returns it with its output. The simple format keeps only an [`excerpt`]
/// with these `labels`.
fn run_command(context: &Context, line: &str, labels: &[&str]) -> Result<String> {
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

    // A label may be surrounded by colour codes, so it is not compared for equality.
    let has_label = |line: &str, label: &str| {
        line.split_once(": ").is_some_and(|(own_label, _)| own_label.contains(label))
    };
    let details =
        labels.iter().filter_map(|label| lines.iter().find(|line| has_label(line, label)));
    String::from_iter(lines.first().into_iter().chain(details).map(|line| wrapped(line))) + "...\n"
}

/// Wraps a line at the width of the terminal, or at [`MAX_COLUMNS`] if that is less.
fn wrapped(line: &str) -> String {
    // In an indented `label: value` line, the continuation lines are aligned with the value.
    let labelled = line.split_once(": ").filter(|_| line.starts_with(' '));
    let text = labelled.map_or(line, |(_, value)| value).trim_start();
    let prefix = line.strip_suffix(text).unwrap_or_default();
    output::within(
        prefix,
        text,
        Some(output::columns().map_or(MAX_COLUMNS, |columns| columns.min(MAX_COLUMNS))),
    )
}

/// Applies the writes in the clients' `record` to an empty map. It does not use the engine, so the
/// check is independent.
fn expected_keys(record: &str) -> Result<Keys> {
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

fn read_keys(path: &str) -> Result<Keys> {
    let keys = Reader::open(path)?.keys("")?.answer;
    Ok(keys.into_iter().map(|kv| (kv.key, (kv.value, kv.mod_revision))).collect())
}

/// Says how many of the `expected` keys are correct or missing in `found`, and how many keys there
/// are outdated.
fn comparison(expected: &Keys, found: &Keys) -> String {
    let equal = expected.iter().filter(|(key, write)| found.get(*key) == Some(write)).count();
    let missing = expected.keys().filter(|key| !found.contains_key(*key)).count();
    format!("{equal} correct, {missing} missing, {} outdated", found.len() - equal)
}
