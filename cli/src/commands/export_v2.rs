//! `export-v2`: exports the keys of the v2 API, which neither a db nor a snapshot contains.

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::export_v2::{V2Entry, export_v2},
    member::LogEnd,
};

use super::Context;
use crate::{
    args::Input,
    exit::{Answer, Exit, say},
    input,
    output::{self, LongText, Piece, visible},
};

/// Prints all keys and directories. The output is always JSON: one object, with one key per line.
pub fn run(context: &Context, args: &Input) -> Result<Answer> {
    let reading = input::options(context, &args.reading)?;
    let render =
        |key: V2Entry| Piece::text(format!("\n{}", output::json(&key).unwrap_or_default()));
    let begin = |head: &_| LongText::list(head, "keys");
    let answered = context.with_input_notes_printed(export_v2(
        &args.path,
        &reading,
        &context.ui,
        render,
        begin,
    )?);

    let head = &answered.answer.head;
    if head.auth > 0 {
        let (path, auth) =
            (args.path.display(), counted(head.auth, "user or role", "users and roles"));
        context.warn(&format!("note: the export omits {auth} found in the v2 store of {path}"));
    }
    let exit = match &head.end {
        Some(LogEnd::Damaged(position, damage)) => {
            // If a WAL was applied, its state was already reported.
            if answered.state.report.is_none() {
                let line = format!("damage: {position}: {damage}; later changes are missing");
                say(&visible(line.as_bytes()));
            }
            Exit::Damage
        }
        Some(LogEnd::Clean(_) | LogEnd::Torn(_)) | None => Exit::Success,
    };

    let committed = output::json(&answered.committed)?;
    Ok(Answer::long(answered.answer.sink.finish(&committed, true)?, exit))
}
