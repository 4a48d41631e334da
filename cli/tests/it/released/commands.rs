//! The released commands, flags and values.

use clap::CommandFactory as _;

use super::{
    breaks::promised,
    listing::listing,
    record::{LAST, Program, testdata},
};

// Neither the help nor an error shows hidden flags and aliases, so this test asks the program's own parser.
#[path = "../../../src/args/mod.rs"]
#[expect(dead_code, unused_imports, reason = "only the definition of the parser is used")]
mod args;

#[test]
fn every_released_command_flag_and_value_is_accepted() {
    let today = listing(args::Arguments::command());
    // A flag of one command may have become a flag of all commands.
    let is_global = |line: &str| {
        line.split_once(" -").is_some_and(|(_, flag)| today.contains(&format!("* -{flag}")))
    };
    // `--flag VALUE` can also be written `--flag=VALUE`.
    let is_accepted = |line: &String| {
        today.contains(line) || today.contains(&line.replace('=', " ")) || is_global(line)
    };
    LAST.record("commands.txt", |_| {
        assert!(env!("COMMIT").starts_with(LAST.0), "record the parser in the release's tree");
        today.iter().cloned().collect()
    });
    let gone = promised("commands.txt").into_iter().filter(|line| !is_accepted(line));
    LAST.assert_kept(&Vec::from_iter(gone.map(|line| format!("not accepted: {line}"))));
}

#[test]
#[ignore = "slow: runs in the gate"]
fn the_program_has_every_released_command() {
    let is_name = |word: &str| word.starts_with(|first: char| first.is_ascii_lowercase());
    let commands = promised("commands.txt").into_iter().filter(|line| line.split(' ').all(is_name));
    let is_gone = |line: &String| {
        let mut help = Program::today().command(&testdata());
        !help.arg("help").args(line.split(' ').skip(1)).output().unwrap().status.success()
    };
    let gone = commands.filter(is_gone).map(|line| format!("not accepted: {line}"));
    LAST.assert_kept(&Vec::from_iter(gone));
}
