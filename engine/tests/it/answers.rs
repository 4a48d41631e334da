//! Pins the decisions in many answers, in a form that a reviewer can read. Sentences are left out,
//! because their wording may change.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::Value;

use super::sweep::sample_or;

/// The finding that depends on the second in which the test has copied each file.
const FILE_TIMES: &str = "written-last";

/// The fields that are pinned wherever they occur, in the order of the output.
const FIELDS: &str = "path paths heldBy part status verdict doubt rule base logs recoverFrom dbFrom \
    kind revision bumpRevision keys entriesApplied entriesUncommitted entries writes firstRevision \
    damaged removed findings warnings holes repairs";

/// The objects and lists of objects that get lines of their own.
const SECTIONS: &str =
    "members differences lacking recovery salvage choices taken ledger leftOut backups companions";

/// The lists of advised commands.
const STEPS: [&str; 3] = ["next", "nextShort", "settle"];

/// Lists the verdict, the findings, the chosen inputs, the status of each file and the advised
/// commands.
pub fn describe(answer: &Value) -> String {
    describe_object("answer", answer, "  ")
}

fn describe_object(label: &str, object: &Value, indent: &str) -> String {
    let fields = FIELDS.split(' ').filter_map(|name| describe_field(name, &object[name]));
    let fields = String::from_iter(fields);
    let mut text =
        if fields.is_empty() { String::new() } else { format!("{indent}{label}:{fields}\n") };

    let inner_indent = format!("{indent}  ");
    for section in SECTIONS.split(' ') {
        for item in items(&object[section]) {
            text += &describe_object(section, item, &inner_indent);
        }
    }

    for list in STEPS {
        let commands = items(&object[list]).iter().filter_map(|step| step["command"].as_str());
        for command in commands.filter(|command| !command.is_empty()) {
            text += &format!("{inner_indent}{list}: {}\n", command.replace('\n', "\\n"));
        }
    }
    text
}

fn describe_field(name: &str, value: &Value) -> Option<String> {
    let words = items(value).iter().filter_map(|item| match item.get("code").unwrap_or(item) {
        Value::String(text) => (text != FILE_TIMES).then(|| text.escape_debug().to_string()),
        Value::Number(number) if number.as_u64() != Some(0) => Some(number.to_string()),
        Value::Bool(true) => Some("true".to_owned()),
        _ => None,
    });
    let mut words = Vec::from_iter(words);
    words.dedup();
    (!words.is_empty()).then(|| format!(" {name}={}", words.join(",")))
}

fn items(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(items) => items,
        single => std::slice::from_ref(single),
    }
}

/// Compares `answers` with those in the file at `path`. Each begins with a line that names it. The
/// README's command and the gate pass only a sample.
pub fn assert_pinned(path: &Path, answers: &[String]) {
    let is_sample = sample_or(true, false);
    if !is_sample && std::env::var_os("ETCDSNAP_BLESS").is_some() {
        fs::write(path, answers.join("\n")).unwrap();
    }

    let file = fs::read_to_string(path).unwrap();
    let pinned =
        BTreeMap::from_iter(file.split("\n\n").map(|answer| (answer.lines().next(), answer)));
    let mut changes = String::new();
    for answer in answers {
        let expected = pinned.get(&answer.lines().next()).map_or("nothing", |text| text.trim_end());
        if expected != answer.trim_end() {
            changes += &format!("expected: {expected}\nfound: {answer}\n");
        }
    }

    assert!(changes.is_empty(), "{changes}ETCDSNAP_TESTS=extended ETCDSNAP_BLESS=1 accepts this");
    assert!(is_sample || pinned.len() == answers.len(), "some pinned answers were not checked");
}

/// Writes the whole `text` of an answer into the directory that `ETCDSNAP_ANSWERS` names.
pub fn keep(title: &str, text: &str) {
    if let Some(dir) = std::env::var_os("ETCDSNAP_ANSWERS") {
        let name = String::from_iter(title.replace(['/', ' '], "_").chars().take(200));
        fs::create_dir_all(&dir).unwrap();
        fs::write(Path::new(&dir).join(name), text).unwrap();
    }
}
