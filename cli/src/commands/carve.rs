//! `carve`: lists records that are in the file but not in its database.

use anyhow::Result;
use etcdsnap_engine::jobs::carve::{Carved, Options, carve};

use super::Context;
use crate::{
    args::{self, Format, Reading},
    exit::{Answer, Exit},
    input,
    output::{self, Listing, LongText, Piece, visible},
};

/// Prints one record per line, in file order.
pub fn run(context: &Context, args: &args::Carve) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &Reading::default())?;
    options.prefix = args.prefix.bytes()?;
    options.limit = args.limit;
    options.no_values = args.no_values || context.global.format != Format::Json;
    options.show_secrets = args.show_secrets;

    let listing = Listing::on_terminal().filter(|_| context.global.format != Format::Json);
    let render = |record: Carved| match (context.global.format, listing) {
        (Format::Json, _) => Piece::json(&record),
        (_, Some(listing)) => Piece::text(terminal_row(listing, &record)),
        (_, None) => Piece::text(line(&record)),
    };
    let header = pad_columns(["REVISION", "VALUE", "STATE", "CONFIDENCE", "PAGE"]);
    let begin = || LongText::after(listing.map(|it| it.row(&header, "KEY")).unwrap_or_default());
    let answered = carve(&args.path, &options, &context.ui, render, begin)?;
    let answer = context.with_input_notes_printed(answered).answer;

    // The head of this job's answer is the number of records.
    if answer.head == 0 {
        context.warn(match options.prefix.is_empty() {
            true => "note: no records were found in unused space",
            false => "note: no records with this prefix were found in unused space. Omit the prefix to search all keys, or use `etcdsnap log` for deletions that are not yet compacted",
        });
    }
    Ok(Answer::long(answer.sink.finish("", false)?, Exit::Success))
}

fn value_summary(record: &Carved) -> String {
    if record.deletion { "tombstone".to_owned() } else { format!("{} bytes", record.value_bytes) }
}

/// Formats a record for a pipe, with all details on one line.
fn line(record: &Carved) -> String {
    let Carved { revision, sub, page, offset, source, confidence, state, tier, .. } = record;
    let content = value_summary(record);
    let completeness = if record.complete { "complete" } else { "truncated" };
    let key = visible(&record.key.0);
    format!(
        "{revision}/{sub}  {key}  {content}  page {page} offset {offset:#x}  {source}, {completeness}, confidence {confidence}  state {state} ({tier})\n"
    )
}

/// Pads the columns before the key.
fn pad_columns([revision, content, state, confidence, page]: [&str; 5]) -> String {
    format!("{revision:<10}  {content:>12}  {state:<10}  {confidence:<10}  {page:>6}")
}

/// Formats a record for a terminal. `--verbose` adds a line with its source and offset.
fn terminal_row(listing: Listing, record: &Carved) -> String {
    let Carved { revision, sub, page, offset, source, confidence, state, tier, .. } = record;
    let state = if record.deletion { String::new() } else { state.to_string() };
    let cells = pad_columns([
        &format!("{revision}/{sub}"),
        &value_summary(record),
        &state,
        confidence,
        &page.to_string(),
    ]);

    let truncated = if record.complete { "" } else { " (truncated)" };
    let mut text = listing.row(&cells, &format!("{}{truncated} ({tier})", visible(&record.key.0)));
    if output::is_verbose() {
        text += &listing.continued(&format!("{source}, offset {offset:#x}"));
    }
    text
}
