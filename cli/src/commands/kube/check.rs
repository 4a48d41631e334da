//! `kube check`: the objects that an API server cannot read, and their repair.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt as _,
};

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    internal::shell,
    jobs::{
        kube::{Flawed, Flaws},
        kube_check::{Checked, check},
    },
};
use serde::Serialize;
use serde_json::json;

use super::{Context, objects};
use crate::{
    args::{
        Format,
        kube::{Input, Survey},
    },
    commands::deletion::opening,
    exit::{Answer, Exit, say},
    output::{self, Table, visible},
};

/// Maximum number of objects that another command names for each severity.
const NAMED: usize = 10;
/// Maximum number of keys to name for objects that the encryption configuration does not open.
const NAMED_KEYS: usize = 3;
const CORRECT_CONFIGURATION: &str = "correct the encryption configuration so that the value can be read. The value itself may be intact";

/// Checks every object.
pub fn run(context: &Context, args: &Survey) -> Result<Answer> {
    let options = objects::surveyed(context, args)?;
    let answered = objects::told(context, check(&args.input.path, &options, &context.ui)?);
    let (found, flaws) = (&answered.answer, &answered.answer.flaws);
    objects::say_closed(context, &args.input, &found.closed);
    if found.decrypts_nothing {
        say(
            "warning: the encryption configuration decrypts no object, so it is probably the wrong file. Pass the file that the API server used when this data was written",
        );
    }
    let repairs = |one| repairs(context, &args.input, one);
    let repairs = Vec::from_iter(flaws.broken.iter().map(repairs));
    let text = match objects::format(context, args.form) {
        Format::Simple => simple(found, &repairs) + &summary(found),
        Format::Table => table(flaws) + &summary(found),
        Format::Fields => rows(flaws).map(|row| output::fields(&row) + "\n").collect(),
        Format::Json => {
            let repairs = repairs.iter().flatten().collect();
            output::json(&WithRepairs { answered: &answered, repairs })?
        }
    };
    let is_whole = found.closed.is_empty() && answered.state.kube.strays == 0;
    let is_sound = is_whole && flaws.broken.is_empty();
    Ok(Answer::new(text, if is_sound { Exit::Success } else { Exit::Damage }))
}

/// Names the objects with flaws that another command has met.
pub fn say_flaws(context: &Context, args: &Input, flaws: &Flaws) {
    for (listed, more, what) in [
        (&flaws.warnings, flaws.more_warnings, ""),
        (&flaws.broken, flaws.more_broken, "an API server cannot read "),
    ] {
        for one in listed.iter().take(NAMED) {
            context.warn(&format!("warning: {what}{} at {}: {}", name(one), key(one), reason(one)));
        }
        let more = more + listed.len().saturating_sub(NAMED) as u64;
        if more > 0 {
            context.warn(&format!("warning: and {}", counted(more, "more object", "more objects")));
        }
    }
    if !flaws.broken.is_empty() {
        objects::offer(context, args, "for a repair", "check", &[]);
    }
}

#[derive(Serialize)]
struct WithRepairs<'r, A> {
    #[serde(flatten)]
    answered: A,
    repairs: Vec<&'r Repair>,
}

/// One way to make an object's list work again.
#[derive(Serialize)]
struct Repair {
    key: String,
    why: String,
    command: Option<String>,
    #[serde(skip)]
    deletes_object: bool,
}

/// The ways to repair an object, the one that loses least first.
fn repairs(context: &Context, args: &Input, one: &Flawed) -> Vec<Repair> {
    let mut ways = Vec::new();
    if one.needs_configuration {
        ways.push((CORRECT_CONFIGURATION.to_owned(), None));
    }
    if let Some(version) = &one.missing_version {
        let why = format!("add version {version} back to the CustomResourceDefinition");
        let is_named = output::is_argument(one.resource.as_bytes());
        ways.push((why, is_named.then(|| add_version(&one.resource, version))));
    }
    let stored = OsStr::from_bytes(&one.key.0);
    let with_key = |why: String, command: String| {
        if output::is_argument(&one.key.0) {
            (why, Some(command))
        } else {
            (format!("{why} ({})", output::NO_COMMAND), None)
        }
    };
    if let Some(revision) = one.sound_revision {
        let why = format!("restore the value from revision {revision}");
        ways.push(with_key(why, put_back(context, args, stored, revision)));
    }
    let why = "delete the object from etcd and recreate it from its manifest or a backup. Kubernetes will delete its dependent objects";
    ways.push(with_key(why.to_owned(), delete(stored)));
    let key = || stored.to_string_lossy().into_owned();
    let deletion = ways.len() - 1;
    let repair = |(position, (why, command))| Repair {
        key: key(),
        why,
        command,
        deletes_object: position == deletion,
    };
    ways.into_iter().enumerate().map(repair).collect()
}

/// The version is not served, and its schema keeps every field.
fn add_version(definition: &str, name: &str) -> String {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version = json!({"name": name, "served": false, "storage": false, "schema": {"openAPIV3Schema": schema}});
    let patch = json!([{"op": "add", "path": "/spec/versions/-", "value": version}]).to_string();
    let definition = format!("crd/{definition}");
    shell::line(["kubectl", "patch", &definition, "--type", "json", "-p", &patch].map(OsStr::new))
}

fn put_back(context: &Context, args: &Input, key: &OsStr, revision: i64) -> String {
    let mut line: Vec<OsString> = vec!["etcdsnap".into(), "put-back".into()];
    line.extend([shell::operand(&args.path).into_owned(), "--prefix".into(), key.to_owned()]);
    line.extend(opening(context, args.objects.reading.wal_dir.as_deref()));
    let line = shell::line(line);
    format!("{line} --exact --rev {revision} --overwrite --bypass-api-server --endpoints URL")
}

fn delete(key: &OsStr) -> String {
    match (key.as_bytes().starts_with(b"-"), shell::line([key])) {
        (true, key) => format!("etcdctl del --endpoints URL -- {key}"),
        (false, key) => format!("etcdctl del {key} --endpoints URL"),
    }
}

fn name(one: &Flawed) -> String {
    let slash = if one.namespace.is_empty() { "" } else { "/" };
    visible(format!("{} {}{slash}{}", one.resource, one.namespace, one.name).as_bytes())
}

fn key(one: &Flawed) -> String {
    visible(&one.key.0)
}

fn reason(one: &Flawed) -> String {
    let colon = if one.field.is_empty() { "" } else { ": " };
    visible(format!("{}{colon}{}", one.field, one.reason).as_bytes())
}

fn simple(checked: &Checked, repairs: &[Vec<Repair>]) -> String {
    let flaws = &checked.flaws;
    let head = |state, one: &Flawed| {
        let (name, reason, key) = (name(one), reason(one), key(one));
        format!("{state}: {name}: {reason}\n  key: {key} (revision {})\n", one.revision)
    };
    let mut text = String::from_iter(flaws.warnings.iter().map(|one| head("warning", one)));

    // One wrong file makes many objects unreadable, and correcting it repairs all of them.
    let locked = Vec::from_iter(flaws.broken.iter().filter(|one| one.needs_configuration));
    let merges_locked =
        !output::is_verbose() && (checked.decrypts_nothing || locked.len() > NAMED_KEYS);
    if merges_locked && !locked.is_empty() {
        text += &locked_by_reason(&locked);
    }

    for (one, ways) in flaws.broken.iter().zip(repairs) {
        if merges_locked && one.needs_configuration {
            continue;
        }
        text += &head("broken", one);
        for (at, way) in ways.iter().enumerate() {
            let lead = if at == 0 { "repair" } else { "or" };
            text += &format!("  {lead}: {}\n", visible(way.why.as_bytes()));
            if way.deletes_object && way.command.is_some() && !output::is_verbose() {
                text += "    add --verbose to see the command\n";
            } else if let Some(command) = &way.command {
                text += &output::command_line("    ", &visible(command.as_bytes()));
            }
        }
    }
    text
}

/// Describes the objects that the encryption configuration does not open, once for each reason.
fn locked_by_reason(locked: &[&Flawed]) -> String {
    let mut by_reason: BTreeMap<String, Vec<&Flawed>> = BTreeMap::new();
    for &one in locked {
        by_reason.entry(reason(one)).or_default().push(one);
    }

    let mut text = String::new();
    for (why, alike) in by_reason {
        let count = counted(alike.len() as u64, "object", "objects");
        text += &output::wrapped("broken: ", &format!("{count}: {why}"));
        text.extend(alike.iter().take(NAMED_KEYS).map(|one| format!("  key: {}\n", key(one))));
        if alike.len() > NAMED_KEYS {
            text += &format!("  and {} more\n", alike.len() - NAMED_KEYS);
        }
    }
    text += &output::wrapped("repair: ", CORRECT_CONFIGURATION);
    text + "Add --verbose to list each of these objects with its other repairs.\n"
}

fn summary(Checked { objects, revision, flaws, closed, .. }: &Checked) -> String {
    let mut text = format!(
        "{} checked at revision {revision}: {} broken, {} with a warning",
        counted(*objects, "object", "objects"),
        flaws.broken.len() as u64 + flaws.more_broken,
        flaws.warnings.len() as u64 + flaws.more_warnings,
    );
    let closed = closed.iter().map(|one| one.objects as u64).sum();
    let unlisted = flaws.more_broken + flaws.more_warnings;
    for (count, what) in [(unlisted, "of them not listed"), (closed, "encrypted and not checked")] {
        if count > 0 {
            text += &format!("; {count} {what}");
        }
    }
    text + "\n"
}

fn rows(flaws: &Flaws) -> impl Iterator<Item = [(&'static str, String); 4]> {
    let broken = flaws.broken.iter().map(|one| ("broken", one));
    broken.chain(flaws.warnings.iter().map(|one| ("warning", one))).map(|(state, one)| {
        [
            ("state", state.to_owned()),
            ("object", name(one)),
            ("key", key(one)),
            ("reason", reason(one)),
        ]
    })
}

fn table(flaws: &Flaws) -> String {
    let mut table = Table::new(&["STATE", "OBJECT", "KEY", "REASON"])
        .left_aligned()
        .with_essential_columns(&["OBJECT", "REASON"]);
    for row in rows(flaws) {
        table.row(row.map(|(_, cell)| cell).to_vec());
    }
    table.render()
}
