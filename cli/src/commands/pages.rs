//! `pages`: lists every page of the file.

use anyhow::Result;
use etcdsnap_engine::jobs::pages::{FilePages, Page, WithinBucket, pages};

use super::Context;
use crate::{
    args::{File, Format, Reading},
    exit::{Answer, Exit},
    input,
    output::{self, LongText, Piece, Table, escape, shown_key},
};

/// The header that `bbolt pages` prints.
const BBOLT_HEADER: &str = "ID       TYPE       ITEMS  OVRFLW\n======== ========== ====== ======\n";
const HEADERS: [&str; 6] = ["ID", "TYPE", "BUCKET", "ITEMS", "OVERFLOW", "HEADER SAYS"];

/// Lists the pages, and reports those that are damaged or missing.
pub fn run(context: &Context, args: &File) -> Result<Answer> {
    let reading = input::options(context, &Reading::default())?;
    let format = context.global.format;
    let render = |page: Page| match format {
        Format::Json => Piece::json(&page),
        Format::Table => Piece::Row(cells(&page)),
        Format::Simple => Piece::text(bbolt_line(&page)),
        Format::Fields => Piece::text(""),
    };
    let new_sink = |file: &FilePages| match format {
        Format::Json => LongText::list(file, "pages"),
        Format::Table => LongText::table(Table::new(&HEADERS)),
        Format::Simple => LongText::after(BBOLT_HEADER),
        Format::Fields => LongText::after(fields(file)),
    };

    let answered = pages(&args.path, &reading, &context.ui, render, new_sink)?;
    let answer = context.with_input_notes_printed(answered).answer;
    say_damage(context, &answer.head);
    if let Some(tail) = answer.head.missing_tail {
        context.warn(&format!(
            "damage: the file ends at {} bytes instead of {}, so {} pages are missing",
            tail.found, tail.expected, answer.head.missing
        ));
    }
    Ok(Answer::long(answer.sink.finish("", true)?, exit_of(&answer.head)))
}

/// Returns [`Exit::Damage`] if a page cannot be read, is missing, or is used twice.
pub fn exit_of(file: &FilePages) -> Exit {
    Exit::success_if(file.is_whole())
}

/// Reports pages that cannot be read. If the file has no readable tree, explains what the list
/// shows instead.
pub fn say_damage(context: &Context, file: &FilePages) {
    const MAX_LISTED: usize = 20;
    for problem in file.problems.iter().take(MAX_LISTED) {
        context.warn(&format!("damage: {}", escape(&problem.message)));
    }
    let more = file.problems.len().saturating_sub(MAX_LISTED) as u64 + file.more_problems;
    if more > 0 {
        context.warn(&format!("damage: {more} more; `etcdsnap check` lists them"));
    }

    if file.shared > 0 {
        context.warn(&format!(
            "damage: {} references to pages that are already in use; run `etcdsnap check` to list them",
            file.shared
        ));
    }
    if file.by_headers {
        context.warn(&format!(
            "warning: cannot traverse the page tree, so pages are identified by their headers. The page size is assumed to be {} bytes, because most page headers are consistent with that size",
            file.page_size
        ));
    }
}

/// Formats the path of the bucket that a page belongs to.
pub fn name(bucket: &WithinBucket) -> String {
    match bucket {
        WithinBucket::None | WithinBucket::Unknown => String::new(),
        WithinBucket::Later => "(a later bucket)".to_owned(),
        WithinBucket::Path { names, .. } if names.is_empty() => "(root)".to_owned(),
        WithinBucket::Path { names, is_cut } => {
            let names: Vec<String> = names.iter().map(|name| shown_key(&name.0, false)).collect();
            format!("{}{}", if *is_cut { "…/" } else { "" }, names.join("/"))
        }
    }
}

/// Formats a page like `bbolt pages`.
fn bbolt_line(page: &Page) -> String {
    let overflow = page.overflow.filter(|pages| *pages > 0);
    let (items, overflow) = (or_empty(page.items), or_empty(overflow));
    format!("{:<8} {:<10} {items:<6} {overflow:<6}\n", page.id.0, page.usage.word())
}

fn cells(page: &Page) -> Vec<String> {
    vec![
        page.id.to_string(),
        page.usage.word().to_owned(),
        name(&page.bucket),
        or_empty(page.items),
        or_empty(page.overflow),
        or_empty(page.flags),
    ]
}

fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

fn fields(file: &FilePages) -> String {
    let counts = file.counts;
    let numbers = [
        ("PageSize", file.page_size),
        ("Pages", file.total),
        ("Meta", counts.meta),
        ("Freelist", counts.freelist),
        ("Branch", counts.branch),
        ("Leaf", counts.leaf),
        ("Overflow", counts.overflow),
        ("Free", counts.free),
        ("Unreachable", counts.unreachable),
        ("Damaged", counts.damaged),
        ("Missing", file.missing),
    ];
    output::fields(&numbers.map(|(name, number)| (name, number.to_string())))
}
