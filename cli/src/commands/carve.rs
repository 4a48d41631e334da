//! `carve`: lists records that are in the file but not in its database.

use anyhow::Result;
use etcdsnap_engine::jobs::carve::{Carved, Options, carve};

use super::Context;
use crate::{
    args::{self, Format, Reading},
    exit::{Answer, Exit},
    input,
    output::{LongText, Piece, for_terminal},
};

/// Prints one record per line, in file order.
pub fn run(context: &Context, args: &args::Carve) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &Reading::default())?;
    options.prefix = args.prefix.bytes()?;
    options.limit = args.limit;
    options.no_values = args.no_values || context.global.format != Format::Json;
    let render = |record: Carved| match context.global.format {
        Format::Json => Piece::json(&record),
        Format::Simple | Format::Table | Format::Fields => Piece::text(line(&record)),
    };
    let answered = carve(&args.path, &options, &context.ui, render, LongText::lines)?;
    let answer = context.told(answered).answer;
    if answer.head == 0 {
        context.warn(match options.prefix.is_empty() {
true => "note: no records were found in unused space",
false => "note: no records with this prefix were found in unused space. Omit the prefix to search all keys, or use `etcdsnap log` for deletions that are not yet compacted",
});
    }
    Ok(Answer::long(answer.sink.finish("", false)?, Exit::Sound))
}

fn line(record: &Carved) -> String {
    let Carved { revision, sub, page, offset, source, confidence, state, tier, .. } = record;
    let what = match record.deletion {
        true => "deleted".to_owned(),
        false => format!("{} bytes", record.value_bytes),
    };
    let whole = if record.complete { "complete" } else { "truncated" };
    let key = for_terminal(&record.key.0);
    format!(
        "{revision}/{sub}  {key}  {what}  page {page} offset {offset:#x}  {source}, {whole}, confidence {confidence}  state {state} ({tier})\n"
    )
}
