//! `keys` and `get`: list the keys at a revision.

use std::{
    cell::RefCell, collections::BTreeSet, io::IsTerminal as _, os::unix::ffi::OsStrExt as _,
};

use anyhow::Result;
use etcdsnap_engine::{
    jobs::keys::{Head, KeyValue, Options, Which, keys as list_keys},
    member::Committed,
};
use serde::Serialize;

use super::{Context, deletion::MissingKeys, no_match::NoMatch, past::number};
use crate::{
    args::{Choosing, Format, Get, Input, Keys, Showing},
    exit::{Answer, Exit},
    input,
    output::{self, LongText, Piece, Table, shown_key},
};

const HEADERS: [&str; 6] =
    ["KEY", "CREATE REVISION", "MOD REVISION", "VERSION", "LEASE", "VALUE BYTES"];

/// The fields before the keys in etcdctl's JSON.
#[derive(Serialize)]
struct JsonHead {
    header: Header,
}

#[derive(Serialize)]
struct Header {
    /// Unknown if no record of the db can be read.
    revision: Option<i64>,
}

/// The fields after the keys, without those that are zero.
#[derive(Serialize)]
struct JsonTail {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    more: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<usize>,
    #[serde(flatten)]
    committed: Committed,
}

/// Which parts of each key to print.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Parts {
    Keys,
    Both,
    Values,
}

/// Lists keys.
pub fn keys(context: &Context, args: &Keys) -> Result<Answer> {
    let which = Which::Prefix(args.prefix.bytes()?);
    run(context, &args.input, &args.showing, args.choosing, (which, false), Parts::Keys)
}

/// Prints keys with their values.
pub fn get(context: &Context, args: &Get) -> Result<Answer> {
    let key = args.key.as_bytes().to_vec();
    let which = if args.prefix { Which::Prefix(key) } else { Which::Key(key) };
    let parts = if args.print_value_only { Parts::Values } else { Parts::Both };
    let parts = if args.choosing.keys_only { Parts::Keys } else { parts };
    run(context, &args.input, &args.showing, args.choosing, (which, args.past), parts)
}

/// Implements both `keys` and `get`. If no key matches, it searches for a deletion or suggests
/// other keys.
fn run(
    context: &Context,
    input: &Input,
    showing: &Showing,
    choosing: Choosing,
    (which, past): (Which, bool),
    parts: Parts,
) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &input.reading)?.keeping_open();
    (options.which, options.limit, options.past) = (which, choosing.limit, past);
    let revision = (showing.rev, showing.at);
    options.revision =
        input::past_revision(context, &input.path, &mut options.reading, revision, past)?;
    let (format, hex) = (context.global.format, showing.hex);
    options.count_only = choosing.count_only;
    options.keys_only = match format {
        Format::Json => choosing.keys_only,
        Format::Simple => parts == Parts::Keys,
        Format::Table => true,
        Format::Fields => false,
    };

    // Escape control characters for a terminal, but write the raw bytes to a pipe.
    let escapes = hex || std::io::stdout().is_terminal();
    let assumed_keys = RefCell::new(BTreeSet::new());
    let piece = |kv: KeyValue| match format {
        Format::Json => Piece::json(&kv),
        Format::Simple => Piece::text(lines(&kv, parts, escapes, hex)),
        Format::Fields => Piece::text(fields(&kv, hex)),
        Format::Table => Piece::Row(cells(&kv, hex)),
    };
    let render = |kv: KeyValue| {
        assumed_keys.borrow_mut().extend(kv.assumed.then(|| shown_key(&kv.key, hex)));
        piece(kv)
    };
    let begin = |head: &Head| match format {
        Format::Json => {
            let revision = (head.revision > 0).then_some(head.revision);
            LongText::list(&JsonHead { header: Header { revision } }, "kvs")
        }
        Format::Simple => LongText::lines(),
        Format::Fields => LongText::after(output::fields(&[("Revision", number(head.revision))])),
        Format::Table => LongText::table(Table::new(&HEADERS)),
    };

    let lost = MissingKeys {
        context,
        path: &input.path,
        which: &options.which,
        reading: &options.reading,
    };
    let answered = context.with_input_notes_printed(
        list_keys(&input.path, &options, &context.ui, render, begin)
            .inspect_err(|error| lost.after_error(error))?,
    );
    say_assumed_keys(context, &assumed_keys.take());
    if answered.answer.head.count == 0 {
        let (revision, state) = (options.revision, &answered.state);
        let is_explained = revision == 0 && lost.after_empty_answer(state);
        if !is_explained {
            NoMatch { context, path: &input.path, reading: &options.reading, revision, state }
                .say_no_keys(&options.which);
        }
    }

    let (Head { more, count, .. }, committed) = (answered.answer.head, answered.committed);
    let tail = match format {
        Format::Json => output::json_about(
            &JsonTail { more, count: (count > 0).then_some(count), committed },
            [&answered.state],
        )?,
        Format::Simple if choosing.count_only => format!("{count}\n"),
        Format::Fields => output::fields(&[("Count", count.to_string())]),
        Format::Simple | Format::Table => String::new(),
    };
    Ok(Answer::long(answered.answer.sink.finish(&tail, false)?, Exit::Success))
}

/// Formats the key and the value on one line each, as far as `parts` selects them.
fn lines(kv: &KeyValue, parts: Parts, escapes: bool, hex: bool) -> Vec<u8> {
    let mut text = Vec::new();
    let lines = [(Parts::Values, &kv.key), (Parts::Keys, &kv.value)];
    for (_, bytes) in lines.iter().filter(|(omitted_for, _)| *omitted_for != parts) {
        match escapes {
            true => text.extend(shown_key(bytes, hex).bytes()),
            false => text.extend(bytes.iter()),
        }
        text.push(b'\n');
    }
    text
}

fn fields(kv: &KeyValue, hex: bool) -> String {
    let quoted = |bytes: &[u8]| format!("\"{}\"", shown_key(bytes, hex));
    output::fields(&[
        ("Key", quoted(&kv.key)),
        ("CreateRevision", number(kv.create_revision)),
        ("ModRevision", number(kv.mod_revision)),
        ("Version", number(kv.version)),
        ("Value", quoted(&kv.value)),
        ("Lease", kv.lease.to_string()),
    ])
}

fn cells(kv: &KeyValue, hex: bool) -> Vec<String> {
    vec![
        shown_key(&kv.key, hex),
        number(kv.create_revision),
        number(kv.mod_revision),
        number(kv.version),
        format!("{:x}", kv.lease),
        kv.value_bytes.to_string(),
    ]
}

/// Warns about the keys whose values and revisions are assumed rather than proven.
fn say_assumed_keys(context: &Context, keys: &BTreeSet<String>) {
    const MAX_NAMED: usize = 20;
    if keys.is_empty() {
        return;
    }
    let named = Vec::from_iter(keys.iter().take(MAX_NAMED).map(String::as_str)).join(" ");
    let more = if keys.len() > MAX_NAMED { " …; -w json marks all of them" } else { "" };
    context.warn(&format!(
        "warning: the values and revisions of these keys are assumed: {named}{more}"
    ));
}
