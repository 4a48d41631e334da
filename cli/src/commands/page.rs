//! `page`: shows one page of any type, even if it is damaged.

use anyhow::Result;
use etcdsnap_engine::{
    bolt::{PageId, map::PageUse},
    jobs::pages::{Element, PageContent, WithinBucket, page},
};

use super::{
    Context,
    pages::{name, say_damage},
};
use crate::{
    args::{self, Format, Reading},
    exit::{Answer, Exit},
    input,
    output::{self, Table, escape, shown_key},
};

/// Prints the page.
pub fn run(context: &Context, args: &args::Page) -> Result<Answer> {
    let path = &args.file.path;
    let reading = input::options(context, &Reading::default())?;
    let page = context
        .with_input_notes_printed(page(path, PageId(args.id), &reading, &context.ui)?)
        .answer;
    if page.file.by_headers {
        say_damage(context, &page.file);
    }
    let text = match context.global.format {
        Format::Json => output::json(&page)?,
        Format::Simple => simple(&page, args.hex),
        Format::Table => table(&page, args.hex),
        Format::Fields => fields(&page, args.hex),
    };
    Ok(Answer::new(text, Exit::success_if(page.is_sound())))
}

/// Formats an element as its index, its key, and a description of its child page, bucket or value.
fn element_cells(element: &Element, hex: bool) -> [String; 3] {
    let (mut key, value) =
        (shown_key(&element.key, hex), element.value.as_deref().unwrap_or_default());
    let content = if let Some(child) = element.child {
        format!("page {child}")
    } else if let Some(root) = element.bucket_root {
        if root == PageId(0) {
            "inline bucket".to_owned()
        } else {
            format!("bucket at page {root}")
        }
    } else if let Some(record) = &element.record {
        key = shown_key(&element.key, true);
        let operation = if record.at.tombstone { "delete" } else { "put" };
        let user_key = shown_key(&record.key, hex);
        format!("{} {operation} {user_key}, value {} bytes", record.at.revision, record.value_bytes)
    } else {
        const MAX_VALUE_BYTES: usize = 64;
        let short = value.get(..MAX_VALUE_BYTES).unwrap_or(value);
        let ellipsis = if value.len() > MAX_VALUE_BYTES { "…" } else { "" };
        format!("{} bytes: {}{ellipsis}", value.len(), shown_key(short, hex))
    };
    [element.index.to_string(), key, content]
}

/// Returns the properties of the page as pairs of name and value.
fn facts(page: &PageContent) -> Vec<(&'static str, String)> {
    let header = &page.header;
    let mut facts = vec![
        ("Page", page.id.to_string()),
        ("Offset", format!("{:#x}", page.offset)),
        ("Type", page.usage.map_or("unallocated", PageUse::word).to_owned()),
    ];
    if page.bucket != WithinBucket::None {
        facts.push(("Bucket", name(&page.bucket)));
    }
    facts.push(match page.usage {
        Some(PageUse::Overflow(_)) => {
            let owner = page.continues.map_or_else(|| "?".to_owned(), |owner| owner.to_string());
            ("Continues", format!("page {owner}"))
        }
        _ => (
            "Header",
            format!(
                "id {}, flags {:#x} ({}), count {}, overflow {}",
                header.id, header.flags.0, header.flags, header.count, header.overflow
            ),
        ),
    });

    if let Some(meta) = &page.meta {
        let freelist = meta.freelist.map_or_else(|| "not stored".to_owned(), |id| id.to_string());
        facts.extend([
            ("PageSize", meta.page_size.to_string()),
            ("Root", meta.root.to_string()),
            ("Freelist", freelist),
            ("HighWaterMark", meta.high_water_mark.to_string()),
            ("Transaction", meta.txid.to_string()),
            ("InUse", meta.active.to_string()),
        ]);
    }
    if let Some(ids) = &page.freelist {
        let ids: Vec<String> = ids.iter().map(PageId::to_string).collect();
        facts.push(("Free", ids.join(" ")));
    }
    facts.extend(page.problems.iter().map(|problem| ("Damage", escape(problem))));
    facts
}

fn simple(page: &PageContent, hex: bool) -> String {
    let facts = facts(page).into_iter().map(|(label, value)| format!("{label:<13} {value}\n"));
    let mut text: String = facts.collect();
    if !page.elements.is_empty() {
        text += if page.is_unused() { "\nold elements\n" } else { "\nelements\n" };
    }
    for element in &page.elements {
        let [index, key, value] = element_cells(element, hex);
        text += &format!("{index:>5}  {key}  {value}\n");
    }
    text + "\n" + &hex_dump(page)
}

fn table(page: &PageContent, hex: bool) -> String {
    let mut properties = Table::new(&["WHAT", "VALUE"]).left_aligned();
    for (label, value) in facts(page) {
        properties.row(vec![label.to_owned(), value]);
    }
    let mut elements = Table::new(&["INDEX", "KEY", "VALUE"]).left_aligned();
    page.elements.iter().for_each(|element| elements.row(element_cells(element, hex).to_vec()));
    properties.render() + &elements.render() + &hex_dump(page)
}

fn fields(page: &PageContent, hex: bool) -> String {
    let element = |element| {
        let [index, key, value] = element_cells(element, hex);
        let (key, value) = (format!("\"{key}\""), format!("\"{value}\""));
        output::fields(&[("Index", index), ("Key", key), ("Value", value)])
    };
    output::fields(&facts(page)) + &page.elements.iter().map(element).collect::<String>()
}

/// Formats a hex dump like `hexdump -C`: offset in the file, bytes and characters. Repeated lines
/// are printed once.
fn hex_dump(page: &PageContent) -> String {
    const BYTES_PER_LINE: usize = 16;
    let lines: Vec<&[u8]> = page.bytes.chunks(BYTES_PER_LINE).collect();
    let mut text = String::new();
    for (number, line) in lines.iter().enumerate() {
        let repeats = |distance| {
            number.checked_sub(distance).and_then(|index| lines.get(index)) == Some(line)
        };
        if repeats(1) {
            // One asterisk stands for the whole run of equal lines.
            text += if repeats(2) { "" } else { "*\n" };
            continue;
        }

        let offset = page.offset + (number * BYTES_PER_LINE) as u64;
        let hex: Vec<String> = line.iter().map(|byte| format!("{byte:02x}")).collect();
        let printable = |byte: &u8| match byte {
            b' '..=b'~' => char::from(*byte),
            _ => '.',
        };
        let characters: String = line.iter().map(printable).collect();
        text += &format!("{offset:08x}  {:<47}  |{characters}|\n", hex.join(" "));
    }
    text + &format!("{:08x}\n", page.offset + page.bytes.len() as u64)
}
