//! `diff`: lists added, changed and removed keys.

use std::os::unix::ffi::OsStrExt as _;

use anyhow::Result;
use etcdsnap_engine::{
    jobs::{
        Record,
        diff::{Difference, Head, diff},
        keys::Which,
    },
    mvcc::Change,
};

use super::{Context, no_match::NoMatch};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit},
    input,
    output::{self, LongText, Piece, Table, Tone, coloured, shown_key},
};

const HEADERS: [&str; 5] = ["CHANGE", "KEY", "MOD REVISION", "VERSION", "VALUE BYTES"];

/// The `+`, `~` and `-` of a diff. They are formatted once, because each test for a terminal is a
/// system call.
pub struct Signs {
    pub added: String,
    pub changed: String,
    pub removed: String,
}

impl Signs {
    /// Returns the signs for `format`. They have colours on a terminal, except in tables and
    /// fields.
    pub fn of(format: Format) -> Self {
        let sign =
            |text, tone| coloured(text, if format == Format::Simple { tone } else { Tone::Plain });
        Self {
            added: sign("+", Tone::Good),
            changed: sign("~", Tone::Uneasy),
            removed: sign("-", Tone::Bad),
        }
    }
}

/// Compares the inputs and prints the differences. As with `diff`, the exit code is 1 if there are
/// any.
pub fn run(context: &Context, args: &args::Diff) -> Result<Answer> {
    let mut options = input::sides(context, &args.sides)?;
    options.values = args.values;
    options.prefix = args.prefix.as_bytes().to_vec();

    let format = context.global.format;
    let signs = Signs::of(format);
    let render = |difference: Difference| match format {
        Format::Json => Piece::json(&difference),
        Format::Simple => Piece::text(line(&difference, args, &signs)),
        Format::Table => Piece::Row(cells(&difference, args)),
        Format::Fields => Piece::text(fields(&difference, args)),
    };
    let begin = |head: &Head| match format {
        Format::Json => LongText::list(head, "differences"),
        Format::Simple => LongText::lines(),
        Format::Table => {
            LongText::table(Table::new(&HEADERS).left_aligned().with_essential_columns(&["KEY"]))
        }
        Format::Fields => LongText::after(counts(head)),
    };
    let compared = diff(
        &args.sides.before,
        args.sides.after.as_deref(),
        &options,
        &context.ui,
        render,
        begin,
    )?;

    context.say_states(&compared.states);
    let head = &compared.answer.head;
    if head.is_empty()
        && head.equal == 0
        && !options.prefix.is_empty()
        && let Some(state) = compared.states.first()
    {
        context.warn(
            "note: nothing was compared because no keys with this prefix were found on either side",
        );
        let (path, revision) = (&args.sides.before, head.before.revision);
        NoMatch { context, path, reading: &options.reading, revision, state }
            .suggest_keys(&Which::Prefix(options.prefix.clone()));
    }

    let tail = match format {
        Format::Simple => format!(
            "{} added, {} changed, {} removed, {} equal\n",
            head.added, head.changed, head.removed, head.equal
        ),
        Format::Json => output::json_about(&(), &compared.states)?,
        _ => String::new(),
    };
    let exit = Exit::success_if(head.is_empty());
    Ok(Answer::long(compared.answer.sink.finish(&tail, true)?, exit))
}

fn counts(head: &Head) -> String {
    output::fields(&[
        ("Added", head.added.to_string()),
        ("Changed", head.changed.to_string()),
        ("Removed", head.removed.to_string()),
        ("Equal", head.equal.to_string()),
    ])
}

/// Formats a number of both sides, such as `5 → 9`. Shows it once if it is unchanged, or if the key
/// exists on one side only.
fn both_sides(difference: &Difference, number: impl Fn(&Record) -> String) -> String {
    match (difference.before.as_ref().map(&number), difference.after.as_ref().map(&number)) {
        (Some(before), Some(after)) if before == after => before,
        (Some(before), Some(after)) => format!("{before} → {after}"),
        (Some(only), None) | (None, Some(only)) => only,
        (None, None) => String::new(),
    }
}

fn cells(difference: &Difference, args: &args::Diff) -> Vec<String> {
    vec![
        difference.change.as_str().to_owned(),
        shown_key(&difference.key.0, args.hex),
        both_sides(difference, |record| record.mod_revision.to_string()),
        both_sides(difference, |record| record.version.to_string()),
        both_sides(difference, |record| record.value_bytes.to_string()),
    ]
}

/// Formats a difference as one line, followed by the old and new values if they were requested.
fn line(difference: &Difference, args: &args::Diff, signs: &Signs) -> String {
    let sign = match difference.change {
        Change::Added => &signs.added,
        Change::Changed => &signs.changed,
        Change::Removed => &signs.removed,
    };
    let has_same_value = difference.change == Change::Changed && !difference.value_changed;
    let mut text = format!(
        "{sign} {}  revision {}, version {}, {} bytes{}{}\n",
        shown_key(&difference.key.0, args.hex),
        both_sides(difference, |record| record.mod_revision.to_string()),
        both_sides(difference, |record| record.version.to_string()),
        both_sides(difference, |record| record.value_bytes.to_string()),
        if has_same_value { ", same value" } else { "" },
        if difference.uncommitted { " (possibly uncommitted)" } else { "" }
    );

    for (sign, record) in [(&signs.removed, &difference.before), (&signs.added, &difference.after)]
    {
        if let Some(value) = record.as_ref().and_then(|record| record.value.as_ref()) {
            text += &format!("    {sign} {}\n", shown_key(value, args.hex));
        }
    }
    text
}

fn fields(difference: &Difference, args: &args::Diff) -> String {
    let quoted = |bytes: &[u8]| format!("\"{}\"", shown_key(bytes, args.hex));
    let change = difference.change.as_str().to_owned();
    let mut text = "\n".to_owned();
    text += &output::fields(&[("Change", change), ("Key", quoted(&difference.key.0))]);
    for (record, names) in [
        (
            &difference.before,
            ["BeforeModRevision", "BeforeVersion", "BeforeValueBytes", "BeforeValue"],
        ),
        (&difference.after, ["AfterModRevision", "AfterVersion", "AfterValueBytes", "AfterValue"]),
    ] {
        let Some(record) = record else { continue };
        let [revision, version, bytes, value] = names;
        text += &output::fields(&[
            (revision, record.mod_revision.to_string()),
            (version, record.version.to_string()),
            (bytes, record.value_bytes.to_string()),
        ]);
        if let Some(bytes) = &record.value {
            text += &output::fields(&[(value, quoted(bytes))]);
        }
    }
    text
}
