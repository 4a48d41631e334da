//! `hashkv`: computes etcd's HashKV.

use anyhow::Result;
use etcdsnap_engine::jobs::hashkv;

use super::Context;
use crate::{
    args::{Format, HashKv},
    exit::Answer,
    input,
    output::{self, Table},
};

/// Prints the hash. Fails if the page tree is damaged.
pub fn run(context: &Context, args: &HashKv) -> Result<Answer> {
    let path = &args.input.path;
    let mut options = hashkv::Options::default();
    options.reading = input::options(context, &args.input.reading)?;
    options.revision =
        input::select_revision(context, path, &mut options.reading, (args.rev, args.at))?;
    let answered = context.with_input_notes_printed(hashkv::hashkv(path, &options, &context.ui)?);
    let hash = &answered.answer;
    let (value, revision) = (hash.hash.to_string(), hash.hash_revision.to_string());
    let compact = hash.compact_revision.to_string();
    let text = match context.global.format {
        Format::Simple => format!("{value}, {revision}, {compact}\n"),
        Format::Table => {
            let mut table = Table::new(&["HASH", "HASH REVISION", "COMPACT REVISION"]);
            table.row(vec![value, revision, compact]);
            table.render()
        }
        Format::Fields => output::fields(&[
            ("Hash", value),
            ("Hash revision", revision),
            ("Compact revision", compact),
        ]),
        Format::Json => output::json(&answered)?,
    };
    Ok(Answer::success(text))
}
