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
    commands::deletion::input_flags,
    exit::{Answer, Exit, say},
    output::{self, Table, visible},
};

/// Maximum number of objects that another command names for each severity.
const MAX_NAMED_OBJECTS: usize = 10;
/// Maximum number of keys to name for objects that the encryption configuration cannot decrypt.
const MAX_NAMED_KEYS: usize = 3;
const CORRECT_CONFIGURATION: &str = "correct the encryption configuration so that the value can be read. The value itself may be intact";

/// Checks every object.
pub fn run(context: &Context, args: &Survey) -> Result<Answer> {
    let options = objects::survey_options(context, args)?;
    let answered =
        objects::with_notes_printed(context, check(&args.input.path, &options, &context.ui)?);
    let (found, flaws) = (&answered.answer, &answered.answer.flaws);
    objects::warn_unreadable(context, &args.input, &found.closed);
    if found.decrypts_nothing {
        say(
            "warning: the encryption configuration decrypts no object, so it is probably the wrong file. Pass the file that the API server used when this data was written",
        );
    }

    let repairs_of = |object| possible_repairs(context, &args.input, object);
    let repairs = Vec::from_iter(flaws.broken.iter().map(repairs_of));
    let text = match objects::format(context, args.form) {
        Format::Simple => simple(found, &repairs) + &summary(found),
        Format::Table => table(flaws) + &summary(found),
        Format::Fields => rows(flaws).map(|row| output::fields(&row) + "\n").collect(),
        Format::Json => {
            let repairs = repairs.iter().flatten().collect();
            output::json(&WithRepairs { answered: &answered, repairs })?
        }
    };

    let has_checked_all = found.closed.is_empty() && answered.state.kube.strays == 0;
    let is_sound = has_checked_all && flaws.broken.is_empty();
    Ok(Answer::new(text, Exit::success_if(is_sound)))
}

/// Warns about the flawed objects that another command has found, and suggests `kube check` if any
/// of them is broken.
pub fn say_flaws(context: &Context, args: &Input, flaws: &Flaws) {
    for (listed, more, prefix) in [
        (&flaws.warnings, flaws.more_warnings, ""),
        (&flaws.broken, flaws.more_broken, "an API server cannot read "),
    ] {
        for object in listed.iter().take(MAX_NAMED_OBJECTS) {
            context.warn(&format!(
                "warning: {prefix}{} at {}: {}",
                name(object),
                key(object),
                reason(object)
            ));
        }
        let more = more + listed.len().saturating_sub(MAX_NAMED_OBJECTS) as u64;
        if more > 0 {
            context.warn(&format!("warning: and {}", counted(more, "more object", "more objects")));
        }
    }
    if !flaws.broken.is_empty() {
        objects::suggest_command(context, args, "for a repair", "check", &[]);
    }
}

#[derive(Serialize)]
struct WithRepairs<'r, A> {
    #[serde(flatten)]
    answered: A,
    repairs: Vec<&'r Repair>,
}

/// One way to repair a broken object, so that the API server can list its resource again.
#[derive(Serialize)]
struct Repair {
    key: String,
    why: String,
    command: Option<String>,
    #[serde(skip)]
    deletes_object: bool,
}

/// Returns the possible repairs of an object, beginning with the one that loses the least. The last
/// one always deletes the object.
fn possible_repairs(context: &Context, args: &Input, object: &Flawed) -> Vec<Repair> {
    let mut repairs = Vec::new();
    if object.needs_configuration {
        repairs.push((CORRECT_CONFIGURATION.to_owned(), None));
    }
    if let Some(version) = &object.missing_version {
        let why = format!("add version {version} back to the CustomResourceDefinition");
        let is_named = output::is_argument(object.resource.as_bytes());
        repairs.push((why, is_named.then(|| add_version_command(&object.resource, version))));
    }

    let raw_key = OsStr::from_bytes(&object.key.0);
    let if_key_is_safe = |why: String, command: String| {
        if output::is_argument(&object.key.0) {
            (why, Some(command))
        } else {
            (format!("{why} ({})", output::NO_COMMAND), None)
        }
    };
    if let Some(revision) = object.sound_revision {
        let why = format!("restore the value from revision {revision}");
        repairs.push(if_key_is_safe(why, put_back_command(context, args, raw_key, revision)));
    }
    let why = "delete the object from etcd and recreate it from its manifest or a backup. Kubernetes will delete its dependent objects";
    repairs.push(if_key_is_safe(why.to_owned(), delete_command(raw_key)));

    let key = || raw_key.to_string_lossy().into_owned();
    let deletion = repairs.len() - 1;
    let repair = |(position, (why, command))| Repair {
        key: key(),
        why,
        command,
        deletes_object: position == deletion,
    };
    repairs.into_iter().enumerate().map(repair).collect()
}

/// Returns the kubectl command that adds the version `name` to a CustomResourceDefinition. The
/// version is not served, and its schema keeps every field.
fn add_version_command(definition: &str, name: &str) -> String {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let version = json!({"name": name, "served": false, "storage": false, "schema": {"openAPIV3Schema": schema}});
    let patch = json!([{"op": "add", "path": "/spec/versions/-", "value": version}]).to_string();
    let definition = format!("crd/{definition}");
    shell::line(["kubectl", "patch", &definition, "--type", "json", "-p", &patch].map(OsStr::new))
}

/// Returns the command that overwrites `key` in etcd with its value at `revision`.
fn put_back_command(context: &Context, args: &Input, key: &OsStr, revision: i64) -> String {
    let mut line: Vec<OsString> = vec!["etcdsnap".into(), "put-back".into()];
    line.extend([shell::operand(&args.path).into_owned(), "--prefix".into(), key.to_owned()]);
    line.extend(input_flags(context, args.objects.reading.wal_dir.as_deref()));
    let line = shell::line(line);
    format!("{line} --exact --rev {revision} --overwrite --bypass-api-server --endpoints URL")
}

/// Returns the etcdctl command that deletes `key`. A key that begins with a dash must follow `--`.
fn delete_command(key: &OsStr) -> String {
    match (key.as_bytes().starts_with(b"-"), shell::line([key])) {
        (true, key) => format!("etcdctl del --endpoints URL -- {key}"),
        (false, key) => format!("etcdctl del {key} --endpoints URL"),
    }
}

fn name(object: &Flawed) -> String {
    let slash = if object.namespace.is_empty() { "" } else { "/" };
    visible(format!("{} {}{slash}{}", object.resource, object.namespace, object.name).as_bytes())
}

fn key(object: &Flawed) -> String {
    visible(&object.key.0)
}

fn reason(object: &Flawed) -> String {
    let colon = if object.field.is_empty() { "" } else { ": " };
    visible(format!("{}{colon}{}", object.field, object.reason).as_bytes())
}

/// Formats each flawed object. `repairs` has the repairs of each broken object, in the same order.
fn simple(checked: &Checked, repairs: &[Vec<Repair>]) -> String {
    let flaws = &checked.flaws;
    let heading = |state, object: &Flawed| {
        let (name, reason, key) = (name(object), reason(object), key(object));
        format!("{state}: {name}: {reason}\n  key: {key} (revision {})\n", object.revision)
    };
    let mut text =
        String::from_iter(flaws.warnings.iter().map(|object| heading("warning", object)));

    // One wrong configuration makes many objects unreadable, and correcting it repairs all of them.
    let undecryptable =
        Vec::from_iter(flaws.broken.iter().filter(|object| object.needs_configuration));
    let groups_undecryptable =
        !output::is_verbose() && (checked.decrypts_nothing || undecryptable.len() > MAX_NAMED_KEYS);
    if groups_undecryptable && !undecryptable.is_empty() {
        text += &group_by_reason(&undecryptable);
    }

    for (object, object_repairs) in flaws.broken.iter().zip(repairs) {
        if groups_undecryptable && object.needs_configuration {
            continue;
        }
        text += &heading("broken", object);
        for (index, repair) in object_repairs.iter().enumerate() {
            let label = if index == 0 { "repair" } else { "or" };
            text += &format!("  {label}: {}\n", visible(repair.why.as_bytes()));
            if repair.deletes_object && repair.command.is_some() && !output::is_verbose() {
                text += "    add --verbose to see the command\n";
            } else if let Some(command) = &repair.command {
                text += &output::command_line("    ", &visible(command.as_bytes()));
            }
        }
    }
    text
}

/// Describes the objects that the encryption configuration cannot decrypt, once for each reason.
fn group_by_reason(undecryptable: &[&Flawed]) -> String {
    let mut by_reason: BTreeMap<String, Vec<&Flawed>> = BTreeMap::new();
    for &object in undecryptable {
        by_reason.entry(reason(object)).or_default().push(object);
    }

    let mut text = String::new();
    for (why, group) in by_reason {
        let count = counted(group.len() as u64, "object", "objects");
        text += &output::wrapped("broken: ", &format!("{count}: {why}"));
        text.extend(
            group.iter().take(MAX_NAMED_KEYS).map(|object| format!("  key: {}\n", key(object))),
        );
        if group.len() > MAX_NAMED_KEYS {
            text += &format!("  and {} more\n", group.len() - MAX_NAMED_KEYS);
        }
    }
    text += &output::wrapped("repair: ", CORRECT_CONFIGURATION);
    text + "Add --verbose to list each of these objects with its other repairs.\n"
}

/// Formats the last line, which counts the checked, broken and unchecked objects.
fn summary(Checked { objects, revision, flaws, closed, .. }: &Checked) -> String {
    let mut text = format!(
        "{} checked at revision {revision}: {} broken, {} with a warning",
        counted(*objects, "object", "objects"),
        flaws.broken.len() as u64 + flaws.more_broken,
        flaws.warnings.len() as u64 + flaws.more_warnings,
    );
    let closed = closed.iter().map(|group| group.objects as u64).sum();
    let unlisted = flaws.more_broken + flaws.more_warnings;
    for (count, what) in [(unlisted, "of them not listed"), (closed, "encrypted and not checked")] {
        if count > 0 {
            text += &format!("; {count} {what}");
        }
    }
    text + "\n"
}

fn rows(flaws: &Flaws) -> impl Iterator<Item = [(&'static str, String); 4]> {
    let broken = flaws.broken.iter().map(|object| ("broken", object));
    broken.chain(flaws.warnings.iter().map(|object| ("warning", object))).map(|(state, object)| {
        [
            ("state", state.to_owned()),
            ("object", name(object)),
            ("key", key(object)),
            ("reason", reason(object)),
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
