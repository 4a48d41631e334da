//! The deliberate breaks of the last release, from `testdata/released/breaks.txt`. Guards against a break that users cannot find in
//! the change log.

use std::fs;

use super::record::{LAST, testdata};

/// The records that a break may change. Stored files and tokens are not among them.
const INTERFACES: [&str; 9] = [
    "commands.txt",
    "fields.txt",
    "grpc.txt",
    "metrics.txt",
    "node-fields.txt",
    "playbook-variables.txt",
    "runs.txt",
    "served-fields.txt",
    "variables.txt",
];

/// A recorded line that no longer holds.
struct Break {
    /// Words of the upgrade step in the change log.
    step: String,
    was: String,
    /// The lines that hold in its place, if any.
    now: Vec<String>,
}

fn parse(text: &str) -> Vec<Break> {
    let (mut breaks, mut step) = (Vec::<Break>::new(), None);
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match (line.split_once(": "), step, breaks.last_mut()) {
            (Some(("step", words)), ..) if !words.trim().is_empty() => step = Some(words),
            (Some(("was", was)), Some(step), _) => {
                breaks.push(Break { step: step.to_owned(), was: was.to_owned(), now: Vec::new() });
            }
            (Some(("now", now)), Some(step), Some(last)) if last.step == step => {
                last.now.push(now.to_owned());
            }
            _ => panic!("breaks.txt: expected `step: `, then `was: `, then `now: `, found {line}"),
        }
    }
    breaks
}

fn listed() -> Vec<Break> {
    parse(&fs::read_to_string(testdata().join("released/breaks.txt")).unwrap())
}

fn apply(breaks: &[Break], recorded: Vec<String>) -> Vec<String> {
    let replace = |line: String| match breaks.iter().find(|it| it.was == line) {
        Some(broken) => broken.now.clone(),
        None => vec![line],
    };
    recorded.into_iter().flat_map(replace).collect()
}

/// Returns the lines of a record of the last release, as they must hold after the deliberate breaks.
pub fn promised(record: &str) -> Vec<String> {
    assert!(INTERFACES.contains(&record), "{record} is not the record of an interface");
    apply(&listed(), LAST.lines(record))
}

/// Describes each of the `breaks` that names no `recorded` line, or no step in the newest section of `change_log`.
fn faults(breaks: &[Break], recorded: &[String], change_log: &str) -> Vec<String> {
    let unwrapped = |text: &str| Vec::from_iter(text.split_whitespace()).join(" ");
    let mut sections = change_log.split("\n## ");
    let newest = sections.find(|it| it.starts_with(|first: char| first.is_ascii_digit())).unwrap();
    let (newest, mut faults) = (unwrapped(newest), Vec::new());
    for (number, Break { step, was, .. }) in breaks.iter().enumerate() {
        if !recorded.contains(was) {
            faults.push(format!("not recorded: {was}"));
        }
        if breaks[..number].iter().any(|earlier| earlier.was == *was) {
            faults.push(format!("listed twice: {was}"));
        }
        if !newest.contains(&unwrapped(step)) {
            faults.push(format!("not in the change log: {step}"));
        }
    }
    faults
}

#[test]
fn every_deliberate_break_has_its_upgrade_step() {
    let recorded = INTERFACES.map(|record| LAST.lines(record)).concat();
    assert_eq!(faults(&listed(), &recorded, include_str!("../../../CHANGELOG.md")), [""; 0]);
}

#[test]
fn a_break_replaces_only_its_own_line() {
    let breaks = parse("# why\nstep: Pass --new\nwas: a: 1\nnow: a: 2\nnow: a: 3\nwas: b: 1\n");
    let recorded = ["a: 1", "a: 11", "b: 1"].map(str::to_owned).to_vec();
    assert_eq!(apply(&breaks, recorded), ["a: 2", "a: 3", "a: 11"]);
}

#[test]
fn a_break_needs_a_recorded_line_and_a_step_of_the_next_release() {
    let change_log = "# Changes\n## Releases\n## 0.2\n- Pass\n  --new.\n## 0.1\n- Pass --old.\n";
    let of = |text| faults(&parse(text), &["a".to_owned()], change_log);
    assert_eq!(of("step: Pass --new\nwas: a"), [""; 0]);
    assert_eq!(of("step: Pass --new\nwas: b"), ["not recorded: b"]);
    assert_eq!(of("step: Pass --new\nwas: a\nwas: a"), ["listed twice: a"]);
    assert_eq!(of("step: Pass --old\nwas: a"), ["not in the change log: Pass --old"]);
}
