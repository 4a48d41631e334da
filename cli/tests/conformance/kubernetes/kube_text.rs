//! Compares our output with kubectl's, for a real API server and for random objects.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use etcdsnap_engine::jobs::kube::get;
use etcdsnap_engine::progress::Silent;
use etcdsnap_engine::time::Time;
use etcdsnap_engine::{
    internal::kube::view::{Resource, Resources},
    testkit::kube::view::{Format, Printer, TableOptions},
};
use fastrand::Rng;
use serde_json::{Map, Value, json};

use crate::support::{
    api_server::Cluster,
    dataset,
    fixtures::Fixture,
    kubectl::{options, words},
    peers::{Line, Needs, exact_kube},
    server::tied,
    suite::{Suite, flag, is_long},
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]).and_fixtures().and_exact_kube();
    suite.add("kube_text::answers_equal_kubectl", needs(), answers_equal_kubectl);
    suite.add(
        "kube_text::templates_print_the_same_as_in_kubectl",
        needs().and_exact_kube(),
        |_| templates(),
    );
    suite.add("kube_text::odd_objects_are_shown_as_by_kubectl", needs(), |_| odd_objects());
}

fn data(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../testdata/kube", name].iter().collect()
}

/// Runs the kubectl commands in `testdata/kube/kubectl.txt`, and the same with `etcdsnap` after the servers have stopped.
/// `ETCDSNAP_BLESS` rewrites the file.
fn answers_equal_kubectl(dir: &Path) -> Result<()> {
    let fixture = Fixture::unpack("kube-36", dir)?;
    let cluster = Cluster::start(&fixture.root)?;
    let text = fs::read_to_string(data("kubectl.txt"))?;
    let asked = text.lines().filter_map(|line| line.strip_prefix("$ ")?.split_once(" kubectl "));
    let mut answers = Vec::new();
    for (_, command) in asked {
        let words = words(command);
        let answer = cluster.kubectl(&words.iter().map(String::as_str).collect::<Vec<_>>())?;
        answers.push((Time::from(SystemTime::now()), command, answer));
    }
    cluster.stop()?;
    if flag("ETCDSNAP_BLESS") {
        let head = text.split("\n$ ").next().unwrap_or_default();
        let answers = answers
            .iter()
            .map(|(time, command, answer)| format!("\n$ {time:.0} kubectl {command}\n{answer}"));
        fs::write(data("kubectl.txt"), head.to_owned() + &answers.collect::<String>())?;
    }
    let mut differences = String::new();
    for (now, command, answer) in answers {
        let mut options = options(now, command);
        options.objects.encryption_config = Some(fixture.root.join("encryption.json"));
        let got = get(&fixture.root.join("data"), &options, &Silent, Vec::new)?;
        let ours = String::from_utf8(got.answer.text.concat())?;
        if ours != answer {
            differences += &format!("kubectl {command}\n{answer}\n--- ours\n{ours}\n");
        }
    }
    ensure!(differences.is_empty(), "{differences}");
    Ok(())
}

/// Runs kubectl's printer with the templates in `testdata/kube/templates.json`. Null stands for an error.
/// `ETCDSNAP_BLESS` rewrites the file.
fn templates() -> Result<()> {
    let path = data("templates.json");
    let text = fs::read_to_string(&path)?;
    let mut file: Value = serde_json::from_str(&text)?;
    let mut oracle = Oracle::start()?;
    for format in ["jsonpath", "custom-columns"] {
        let objects = match format {
            "jsonpath" => json!([file["object"]]),
            _ => file["object"]["items"].clone(),
        };
        let answers = file[format].as_object_mut().context("templates and answers")?;
        for (template, answer) in answers {
            let single = format == "jsonpath";
            let asked = json!({"format": format, "template": template, "objects": objects, "single": single});
            let given = oracle.ask(&asked)?;
            *answer = if given["error"].is_null() { given["text"].clone() } else { Value::Null };
        }
    }
    let now = serde_json::to_string_pretty(&file)? + "\n";
    if flag("ETCDSNAP_BLESS") {
        fs::write(path, &now)?;
    } else {
        ensure!(now == text, "kubectl answers otherwise now:\n{now}");
    }
    Ok(())
}

/// Prints random objects of each kind in `testdata/kube/odd.json`, even if an API server would reject them.
fn odd_objects() -> Result<()> {
    let text = fs::read_to_string(data("odd.json"))?;
    let patterns: Map<String, Value> = serde_json::from_str(&text)?;
    let mut random = Rng::with_seed(dataset::seed());
    let mut oracle = Oracle::start()?;
    let resources = Resources::default();
    for (kind, pattern) in patterns.iter().filter(|(kind, _)| kind.contains(' ')) {
        let (version, kind) = kind.split_once(' ').context("a version and a kind")?;
        let group = version.split_once('/').map_or("", |(group, _)| group);
        let resource = resources.iter().find(|one| one.kind == kind && one.group == group);
        let resource = resource.with_context(|| format!("{kind} is no resource"))?;
        for _ in 0..if is_long() { 500 } else { 20 } {
            let count = random.usize(1..5);
            let objects: Vec<Value> =
                (0..count).map(|_| odd(&patterns, pattern, [version, kind], &mut random)).collect();
            for format in ["table", "wide", "yaml", "json"] {
                let asked = json!({"format": format, "objects": objects});
                let mut answer = oracle.ask(&asked)?;
                // If a second ends in the meantime, the rows of one table have ages of different seconds.
                let second = |nanos: &Value| nanos.as_i64().map(|nanos| nanos / 1_000_000_000);
                while second(&answer["before"]) != second(&answer["after"]) {
                    answer = oracle.ask(&asked)?;
                }
                let ours = |at: &str| {
                    let now = Time::from_nanos(answer[at].as_i64().unwrap_or_default());
                    shown(resource, &objects, format, now)
                };
                let wanted = answer["text"].as_str().context("a text")?;
                ensure!(answer["error"].is_null(), "{answer}");
                // The displayed age may have changed between the two runs.
                let is_equal = ours("before")? == wanted || ours("after")? == wanted;
                ensure!(is_equal, "{asked}\n{wanted}\n--- ours\n{}", ours("after")?);
            }
        }
    }
    Ok(())
}

/// Formats objects like `kubectl get -o`.
fn shown(resource: &Resource, objects: &[Value], format: &str, now: Time) -> Result<String> {
    let table = TableOptions { wide: false, kind: false, labels: false, headers: true, now };
    let format = Format::parse(format, table)?;
    let form = format.form(resource);
    let mut printer = Printer::new(Vec::new(), &format, false);
    printer.begin(&form)?;
    for object in objects {
        printer.print(form.piece(object.clone())?)?;
    }
    Ok(String::from_utf8(printer.finish()?.0)?)
}

/// Creates a random object of a kind.
fn odd(
    patterns: &Map<String, Value>,
    pattern: &Value,
    [version, kind]: [&str; 2],
    random: &mut Rng,
) -> Value {
    let mut object = value(patterns, pattern, false, random);
    object["metadata"] = value(patterns, &patterns["METADATA"], false, random);
    object["apiVersion"] = version.into();
    object["kind"] = kind.into();
    object
}

/// Creates a random value from a pattern: `a|b` chooses one of the alternatives, a quote before it makes numbers
/// texts, and a name in capitals refers to another pattern. Most fields are present; those with a `!` always are.
fn value(
    patterns: &Map<String, Value>,
    pattern: &Value,
    is_needed: bool,
    random: &mut Rng,
) -> Value {
    match pattern {
        Value::Object(fields) => {
            let mut object = Map::new();
            for (name, pattern) in fields {
                let is_needed = name.starts_with('!');
                if is_needed || random.u8(0..4) > 0 {
                    let value = value(patterns, pattern, is_needed, random);
                    object.insert(name.trim_start_matches('!').to_owned(), value);
                }
            }
            object.into()
        }
        Value::Array(items) => {
            let count = random.usize(usize::from(is_needed)..5);
            let mut item = || value(patterns, &items[random.usize(..items.len())], false, random);
            (0..count).map(|_| item()).collect()
        }
        other => {
            let text = other.as_str().unwrap_or_default();
            if let Some(pattern) = patterns.get(text) {
                return value(patterns, pattern, is_needed, random);
            }
            let choices: Vec<&str> = text.trim_start_matches('\'').split('|').collect();
            let choice = choices[random.usize(..choices.len())];
            match choice {
                "STAMP" => stamp(random, 0).into(),
                "MICRO" => stamp(random, 6).into(),
                _ if text.starts_with('\'') => choice.into(),
                _ => serde_json::from_str(choice).unwrap_or_else(|_| choice.into()),
            }
        }
    }
}

/// Creates a random time between thirteen years ago and the near future.
fn stamp(random: &mut Rng, digits: usize) -> String {
    let past = 10_f64.powf(random.f64() * 8.6);
    let now = Time::from(SystemTime::now());
    let time = match random.u8(0..20) {
        0 => now.plus(Duration::from_secs_f64(past)),
        _ => now.minus(Duration::from_secs_f64(past)),
    };
    format!("{time:.digits$}")
}

/// The tool that prints objects with kubectl's code.
struct Oracle {
    child: Child,
    answers: BufReader<ChildStdout>,
}

impl Oracle {
    fn start() -> Result<Self> {
        let mut child =
            tied(&exact_kube()?).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let answers = child.stdout.take().context("its standard output")?;
        Ok(Self { child, answers: BufReader::new(answers) })
    }

    fn ask(&mut self, question: &Value) -> Result<Value> {
        let input = self.child.stdin.as_mut().context("its standard input")?;
        writeln!(input, "{question}")?;
        let mut answer = String::new();
        self.answers.read_line(&mut answer)?;
        serde_json::from_str(&answer).with_context(|| format!("no answer to {question}"))
    }
}

impl Drop for Oracle {
    fn drop(&mut self) {
        // The process ends when its input is closed.
        drop(self.child.stdin.take());
        let _ = self.child.wait();
    }
}
