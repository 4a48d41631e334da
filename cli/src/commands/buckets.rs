//! `buckets`: lists the buckets and their pages.

use anyhow::Result;
use etcdsnap_engine::jobs::pages::{Bucket, buckets};

use super::{
    Context,
    pages::{exit_of, name, say_damage},
};
use crate::{
    args::{File, Format, Reading},
    exit::Answer,
    input,
    output::{self, Table, shown_key},
};

const HEADERS: [&str; 10] = [
    "NAME", "ROOT", "DEPTH", "ELEMENTS", "BRANCHES", "LEAVES", "OVERFLOW", "BYTES", "USED",
    "DAMAGED",
];

/// Lists the buckets. The simple format has only the names of the top-level buckets.
pub fn run(context: &Context, args: &File) -> Result<Answer> {
    let reading = input::options(context, &Reading::default())?;
    let answer =
        context.with_input_notes_printed(buckets(&args.path, &reading, &context.ui)?).answer;
    say_damage(context, &answer.file);
    let listed = answer.buckets.iter();
    let text = match context.global.format {
        Format::Json => output::json(&answer)?,
        Format::Simple => listed
            .filter(|bucket| bucket.level == 1)
            .map(|bucket| shown_key(&bucket.name.0, false) + "\n")
            .collect(),
        Format::Table => {
            let mut table = Table::new(&HEADERS);
            listed.for_each(|bucket| table.row(cells(bucket)));
            table.render()
        }
        Format::Fields => listed.map(fields).collect(),
    };
    Ok(Answer::new(text, exit_of(&answer.file)))
}

/// Returns the table row of a bucket, in the order of [`HEADERS`].
fn cells(bucket: &Bucket) -> Vec<String> {
    let root = bucket.root.map_or_else(|| "inline".to_owned(), |root| root.to_string());
    let numbers = [
        bucket.depth,
        bucket.elements,
        bucket.branch_pages,
        bucket.leaf_pages,
        bucket.branch_overflow + bucket.leaf_overflow,
        bucket.branch_bytes + bucket.leaf_bytes,
        bucket.branch_bytes_used + bucket.leaf_bytes_used,
        bucket.damaged_pages,
    ];
    [name(&bucket.path()), root]
        .into_iter()
        .chain(numbers.map(|number| number.to_string()))
        .collect()
}

fn fields(bucket: &Bucket) -> String {
    let numbers = [
        ("Root", bucket.root.map_or(0, |root| root.0)),
        ("Sequence", bucket.sequence),
        ("Depth", bucket.depth),
        ("Elements", bucket.elements),
        ("Pages", bucket.pages()),
        ("Bytes", bucket.branch_bytes + bucket.leaf_bytes),
        ("BytesUsed", bucket.branch_bytes_used + bucket.leaf_bytes_used),
    ];
    let name = output::fields(&[("Name", format!("\"{}\"", shown_key(&bucket.name.0, false)))]);
    name + &output::fields(&numbers.map(|(name, number)| (name, number.to_string()))) + "\n"
}
