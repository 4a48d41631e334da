//! The five commands that judge, on a terminal of 80 columns. Guards against an answer that scrolls
//! away, begins with a false verdict, or became short by hiding a loss or a command.

use std::{fs, path::Path};

use rayon::prelude::*;
use serde_json::Value;

use super::{
    pinned::inputs,
    recover::{run, shown},
};
use crate::{
    backup::parts::sh,
    inspect::facts::{case, testdata},
    manual::terminal::on_terminal,
    support::sweep::amount,
};

const COLUMNS: usize = 80;
const PAGE_BYTES: usize = 4096;
const META_PAGES: usize = 2;

struct Screen {
    title: String,
    text: String,
    exit_code: i32,
    /// One value for each input of `verify`, and none after an error.
    json: Vec<Value>,
}

impl Screen {
    fn of(dir: &Path, name: &str, line: &str) -> Self {
        let text = on_terminal(dir, line, &[("NO_COLOR", "1")]);
        let ran = run(dir, &format!("{line} -w json"));
        let json = serde_json::Deserializer::from_slice(&ran.stdout).into_iter();
        Self {
            title: format!("{name}: {line}"),
            text,
            exit_code: ran.status.code().unwrap(),
            json: json.map(Result::unwrap).collect(),
        }
    }

    fn rows(&self) -> usize {
        self.text.lines().map(|line| line.chars().count().div_ceil(COLUMNS).max(1)).sum()
    }

    /// The text as a shell or a reader joins its lines.
    fn words(&self) -> String {
        Vec::from_iter(self.text.split_whitespace().filter(|word| *word != "\\")).join(" ")
    }

    fn has_procedure_for_several_nodes(&self) -> bool {
        self.json.iter().any(|answer| answer["quorum"]["voters"].as_u64() > Some(1))
            && self.text.contains("\n  2. ")
    }

    fn assert_true_verdict(&self) {
        let first_line = self.text.lines().next().unwrap();
        let mut words = first_line.split([' ', ':', ',']);
        let sounds_good = words.any(|word| ["OK", "HEALTHY"].contains(&word));
        assert!(self.exit_code == 0 || !sounds_good, "{}\n{}", self.title, self.text);

        let is_notice =
            ["note:", "warning:", "damage:"].iter().any(|it| first_line.starts_with(it));
        assert!(!is_notice, "{}\n{}", self.title, self.text);
    }

    /// Returns the number of losses.
    fn assert_losses_mentioned(&self) -> usize {
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let mut losses = Vec::new();
        for answer in &self.json {
            let recovery = &answer["recovery"];
            losses.extend(list(&recovery["leftOut"]).map(|it| text(&it["heldBy"])));
            let findings = ["holes", "omissions"].iter().flat_map(|name| list(&recovery[name]));
            losses.extend(findings.map(|it| format!("[{}]", text(&it["code"]))));

            if answer["sound"] == false {
                losses.push(text(&answer["path"]));
            }
            if let Some(count @ 1..) = answer["keys"]["doubtful"].as_u64() {
                losses.push(format!("unverified: {count} key"));
            }
            if list(&answer["report"]["pages"]["lost"]).next().is_some() && answer["whole"] == false
            {
                losses.push("lost".to_owned());
            }
        }

        // A long list ends with the number of the others.
        let words = self.words();
        let is_counted = |loss: &str| !loss.starts_with(['[', 'u']) && words.contains(" more");
        for loss in &losses {
            assert!(
                words.contains(loss) || is_counted(loss),
                "{loss}: {}\n{}",
                self.title,
                self.text
            );
        }
        losses.len()
    }

    /// Returns whether any command is advised.
    fn assert_first_command_whole(&self) -> bool {
        let Some(answer) = self.json.first() else { return false };
        let Some(command) = answer["next"][0]["command"].as_str() else { return false };

        // For a data dir that may be a copy, one command of etcdsnap stands for the manual steps.
        let words = self.words();
        let command = command.replace(" -w json", "").replace(" --write-out json", "");
        let is_replaced = words.contains("--manifest FILE") || words.contains(" OTHER");
        let is_whole = words.replace(" --progress none", "").contains(&command);
        assert!(is_whole || is_replaced, "{command}: {}\n{}", self.title, self.text);
        true
    }
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Overwrites one page of the first input with zeros, if that is a data dir or a plain file.
fn damage_one_page(input: &Path, rng: &mut fastrand::Rng) {
    let db = if input.is_dir() { input.join("member/snap/db") } else { input.to_owned() };
    let Ok(mut bytes) = fs::read(&db) else { return };
    let pages = bytes.len() / PAGE_BYTES;
    if pages > META_PAGES {
        let start = rng.usize(META_PAGES..pages) * PAGE_BYTES;
        bytes[start..start + PAGE_BYTES].fill(0);
        fs::write(db, bytes).unwrap();
    }
}

fn screens_of_case(name: &str, seed: u64) -> Vec<Screen> {
    let dir = case(name);
    let names = inputs(dir.path());
    let Some(first) = names.first() else { return Vec::new() };
    let mut rng = fastrand::Rng::with_seed(seed);
    if rng.u8(..3) == 0 {
        damage_one_page(&dir.path().join(first), &mut rng);
    }

    let all = names.join(" ");
    let lines = [
        format!("doctor {all}"),
        format!("verify {all}"),
        format!("recover {all} --all-members new --dry-run"),
        format!("restore {first} --data-dir new --dry-run"),
        format!("salvage {first} --output new --dry-run"),
    ];
    lines.iter().map(|line| Screen::of(dir.path(), name, line)).collect()
}

#[test]
#[ignore = "slow: runs in the extended checks"]
fn nine_of_ten_answers_fit_one_screen_and_none_hides_a_loss() {
    let mut rng = fastrand::Rng::with_seed(119);
    let mut names = inputs(&testdata().join("cases"));
    rng.shuffle(&mut names);
    let drawn =
        Vec::from_iter(names.iter().take(amount(60, names.len())).map(|it| (it, rng.u64(..))));

    let screens: Vec<Screen> =
        drawn.par_iter().flat_map_iter(|(name, seed)| screens_of_case(name, *seed)).collect();

    let (mut losses, mut commands) = (0, 0);
    for screen in &screens {
        screen.assert_true_verdict();
        losses += screen.assert_losses_mentioned();
        commands += usize::from(screen.assert_first_command_whole());
    }
    let is_too_long = |it: &&Screen| it.rows() > 48 && !it.has_procedure_for_several_nodes();
    let too_long =
        screens.iter().filter(is_too_long).map(|it| format!("{}\n{}", it.title, it.text));
    assert_eq!(String::from_iter(too_long), "");
    assert!(losses > 30 && commands > 30, "only {losses} losses and {commands} commands");

    let fitting = screens.iter().filter(|screen| screen.rows() <= 24).count();
    let longest = screens.iter().map(Screen::rows).max().unwrap();
    println!("{fitting} of {} answers fit 24 rows, and the longest has {longest}", screens.len());
    assert!(fitting * 10 >= screens.len() * 9, "only {fitting} of {} fit", screens.len());
}

#[test]
fn one_damaged_backup_of_twelve_is_the_first_and_the_last_line() {
    let dir = case("explain-backup-errors");
    let dir = dir.path();
    fs::create_dir(dir.join("backups")).unwrap();
    for day in 1..=12 {
        shown(dir, &format!("save good.db backups/day-{day:02}.db.zst"), 0);
    }
    let intact = on_terminal(dir, "verify backups", &[("NO_COLOR", "1")]);
    assert!(intact.starts_with("OK: 12 backups are intact\n"), "{intact}");

    let damaged = dir.join("backups/day-03.db.zst");
    let mut bytes = fs::read(&damaged).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle..middle + 4].iter_mut().for_each(|byte| *byte = !*byte);
    fs::write(damaged, bytes).unwrap();

    let screen = Screen::of(dir, "twelve", "verify backups --max-age 26h");
    let lines = Vec::from_iter(screen.text.lines());
    assert_eq!((screen.exit_code, screen.json.len()), (1, 12));
    assert!(screen.rows() <= 24, "{}", screen.text);
    assert_eq!(lines[0], "DAMAGED: 1 of 12 backups");
    assert_eq!(
        lines[lines.len() - 1],
        "DAMAGED: 1 of 12 backups. Do not restore backups/day-03.db.zst"
    );
}

#[test]
fn a_long_answer_of_salvage_counts_its_losses() {
    let dir = case("restored-db-damaged");
    sh(dir.path(), "dd if=/dev/zero of=n2/member/snap/db bs=4096 seek=16 count=1 conv=notrunc");
    let line = "salvage n2 --output new --dry-run";

    let screen = Screen::of(dir.path(), "folded", line);

    assert!(screen.rows() <= 24, "{}", screen.text);
    assert!(screen.words().contains("lost: 1 page, 2 meta pages"), "{}", screen.text);
    assert!(screen.assert_losses_mentioned() > 0);
    let verbose = shown(dir.path(), &format!("{line} --verbose"), 1);
    assert!(verbose.contains("page 16 of bucket key"), "{verbose}");
}

#[test]
fn several_intact_members_keep_the_limit_of_a_purged_wal() {
    let dir = case("versions-in-purged-wal");
    sh(dir.path(), "cp -r m1 m2");
    let told = shown(dir.path(), "verify m1 m2", 0);
    assert!(told.contains("\ndb only partly compared with the WAL: m1, m2\n"), "{told}");

    let dir = case("changed-value-of-one-of-two");
    sh(dir.path(), "cp -r n1 copy");
    let told = shown(dir.path(), "verify n1 copy", 0);
    assert!(!told.contains("compared with the WAL"), "{told}");
}

#[test]
fn a_backup_and_a_salvage_are_compared_before_any_step() {
    let dir = case("damaged-tail-counts-as-nothing");
    for line in ["doctor cp1 last.db", "recover cp1 last.db --all-members new --dry-run"] {
        let screen = Screen::of(dir.path(), "choice", line);
        let answer = &screen.json[0];
        let (table, _) = screen.text.split_once("\nsteps:").unwrap_or((&screen.text, ""));
        let keeps = table.lines().find(|line| line.starts_with("keeps")).unwrap();

        let revision = &answer["recovery"]["revision"];
        assert!(keeps.contains(&format!("revision {revision},")), "{}", screen.text);
        assert_eq!(keeps.matches("revision ").count(), 2, "{}", screen.text);
        assert!(
            table.contains("\nloses ") && screen.words().contains("--salvage"),
            "{}",
            screen.text
        );
    }

    let answer = &Screen::of(dir.path(), "choice", "doctor cp1 last.db").json[0];
    assert!(answer["salvage"]["revision"].as_i64() > answer["recovery"]["revision"].as_i64());
    assert_eq!(answer["reason"], "it is consistent, whereas the newer data is incomplete");
}

#[test]
fn one_intact_voter_of_three_is_not_called_healthy() {
    let dir = case("quorum-committed-37");
    let screen = Screen::of(dir.path(), "survivor", "doctor n1");
    assert!(screen.text.starts_with("QUORUM UNKNOWN: "), "{}", screen.text);
    assert_eq!((screen.exit_code, &screen.json[0]["verdict"]), (0, &"healthy".into()));
}
