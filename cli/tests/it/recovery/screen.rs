//! How a diagnosis reads on a terminal. Guards against advice that scrolls off the screen, short advice that is unsafe, and steps
//! that hide a second action. No printed command is run here.

use std::{fs, path::Path};

use crate::{
    inspect::facts::{case, testdata, unpack},
    support::program::etcdsnap_command,
    support::sweep::{amount, sample_or, sampled},
};

const VERBS: &str = "Add Change Check Compact Compare Correct Defragment Delete Disarm Export Find Free Join List Move Power Promote Put \
    Recover Rejoin Remove Replace Restore Salvage Save Set Start Stop Take Turn";

/// Everything that a command prints on a terminal with 80 columns.
fn screen(dir: &Path, line: &str) -> String {
    let mut program = etcdsnap_command();
    let ran = program.args(line.split(' ')).current_dir(dir).env("COLUMNS", "80").output().unwrap();
    String::from_utf8([ran.stdout, ran.stderr].concat()).unwrap()
}

fn unwrapped(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}

/// Overwrites all pages after the meta pages with zeros.
fn zero_pages(db: &Path) {
    let mut bytes = fs::read(db).unwrap();
    bytes[2 * 4096..].fill(0);
    fs::write(db, bytes).unwrap();
}

/// Damages the db of `member`, checks that the diagnosis fits one screen, and returns it on one line.
fn diagnosis_of_damaged(dir: &Path, member: &str) -> String {
    zero_pages(&dir.join(member).join("member/snap/db"));
    let text = screen(dir, &format!("doctor {member}"));
    assert!(text.lines().count() <= 24, "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    let verbose = screen(dir, &format!("doctor {member} --verbose"));
    let whole_lines = verbose.replace("\n       ", " ");
    for warning in whole_lines.lines().filter(|line| line.trim_start().starts_with("warning: ")) {
        assert!(text.contains(warning.rsplit(' ').next().unwrap()), "{warning}: {text}");
    }
    assert_single_actions(&text);
    unwrapped(&text)
}

/// Checks that each numbered step starts with a verb and chains no second action. Returns the number of steps.
fn assert_single_actions(text: &str) -> usize {
    let mut count = 0;
    while let Some((_, rest)) = text.split_once(&format!("\n  {}. ", count + 1)) {
        count += 1;
        let verb = rest.split(' ').next().unwrap();
        assert!(VERBS.split(' ').any(|known| known == verb), "step {count}: {text}");
    }
    let steps = unwrapped(text.split_once("\nsteps:\n").unwrap_or_default().1);
    for verb in VERBS.to_lowercase().split(' ').chain(["follow", "keep", "run"]) {
        for link in [". First", ". Then", ", then", ", and"] {
            assert!(!steps.contains(&format!("{link} {verb} ")), "{link} {verb}: {text}");
        }
    }
    count
}

#[test]
fn a_damaged_voter_of_three_fits_one_screen_and_no_command_guesses_its_etcd() {
    let dir = case("quorum-committed-37");
    let text = diagnosis_of_damaged(dir.path(), "n1");
    for part in [
        "Only if the other members still run",
        "etcdsnap doctor --manifest FILE",
        "etcdsnap node rejoin --manifest FILE",
        "If quorum is lost for good",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let verbose = screen(dir.path(), "doctor n1 --verbose");
    for alternative in ["promote", "etcdsnap recover"] {
        assert!(verbose.contains(alternative) && !text.contains(alternative), "{verbose}");
    }
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn each_damaged_member_of_a_cluster_with_a_learner_fits_one_screen() {
    for name in ["cluster3-35", "cluster3-36"] {
        let dir = unpack(name);
        // n0 and n1 are the voters, n2 was removed, and n3 is the learner.
        for (member, argument) in
            [("n0", "OTHER"), ("n1", "OTHER"), ("n2", "--verbose"), ("n3", "--verbose")]
        {
            let text = diagnosis_of_damaged(dir.path(), member);
            assert!(text.contains(&format!("etcdsnap doctor {member} {argument}")), "{text}");
            assert!(
                text.contains("is lost for good") && !text.contains("etcdsnap recover"),
                "{text}"
            );
        }
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn each_step_for_the_stored_cases_starts_with_a_verb_and_has_one_action() {
    let names = |dir: &Path| {
        Vec::from_iter(
            fs::read_dir(dir)
                .unwrap()
                .map(|entry| entry.unwrap().file_name().into_string().unwrap()),
        )
    };
    let mut count = 0;
    let mut cases = names(&testdata().join("cases"));
    cases.retain(|name| testdata().join("cases").join(name).is_dir());
    cases.sort();
    let stride = amount(6, 1);
    for name in sampled(3, cases.into_iter().step_by(stride)) {
        let dir = case(&name);
        let mut members = names(dir.path());
        members.retain(|member| dir.path().join(member).join("member").is_dir());
        members.sort();
        let Some(first) = members.first() else { continue };
        for arguments in [first.clone(), members.join(" ") + " --verbose"] {
            count += assert_single_actions(&screen(dir.path(), &format!("doctor {arguments}")));
        }
    }
    assert!(count > sample_or(10, 50), "only {count} steps were checked");
}

#[test]
fn the_text_of_a_bbolt_panic_needs_verbose() {
    let dir = unpack("kube-36");
    zero_pages(&dir.path().join("data/member/snap/db"));
    for line in ["verify data", "verify data --no-wal", "doctor data"] {
        let text = unwrapped(&screen(dir.path(), line));
        assert!(text.contains("damaged") && !text.contains("assertion"), "{text}");
    }
    let verbose = unwrapped(&screen(dir.path(), "verify data --no-wal --verbose"));
    assert!(verbose.contains("bbolt reports: assertion failed"), "{verbose}");
}
