//! `kube deleted`: objects that were deleted, and their YAML.

use std::io;

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    internal::kube::view::{Layout, yaml_document},
    jobs::{
        Sink,
        kube::Head,
        kube_deleted::{Deleted, FoundIn, Missing, Options, Summary, deleted},
    },
    member::Committed,
};
use serde::Serialize;

use super::{Context, objects, restoring};
use crate::{
    args::{
        Format,
        kube::{self, Form},
    },
    exit::{Answer, Exit},
    output::{self, LongText, Piece, Spool, escape, interval, short_interval, visible},
};

/// Lists deleted objects.
pub fn run(context: &Context, args: &kube::Deleted) -> Result<Answer> {
    let mut options = Options::default();
    (options.objects, options.since) = objects::period_options(context, &args.input, args.period)?;
    options.arguments.clone_from(&args.asked);
    options.namespace.clone_from(&args.namespace);
    (options.clean, options.objects.show_secrets) = (args.clean, args.show_secrets);
    options.past = args.past;

    let form = args.output.unwrap_or(if args.clean { Form::Yaml } else { Form::Table });
    let is_json = context.global.format == Format::Json;
    let render = |deleted: Deleted| match form {
        Form::Table if is_json => Some(Piece::json(&deleted)),
        Form::Table => Some(Piece::Row(row(&deleted))),
        Form::Yaml => Some(Piece::text(document(&deleted))),
        Form::Json | Form::Jsonl => deleted.object.map(|object| Piece::json(object.json())),
        Form::Name => {
            let (kind, name) = (escape(&deleted.kind), escape(&deleted.name));
            Some(Piece::text(format!("{kind}/{name}\n")))
        }
    };
    let begin = |head: &Head| match form {
        Form::Table if is_json => Text::Long(LongText::list(&JsonHead::of(head), "deleted")),
        Form::Table => Text::table(),
        Form::Yaml | Form::Jsonl | Form::Name => Text::Long(LongText::lines()),
        Form::Json => Text::Long(LongText::list(&List::default(), "items")),
    };
    let answered = deleted(&args.input.path, &options, &context.ui, render, begin)?;
    let answered = objects::with_notes_printed(context, answered);

    let (summary, text) = (answered.answer.head, answered.answer.sink);
    if matches!(form, Form::Yaml | Form::Json | Form::Jsonl) {
        objects::say_hidden(context, &summary.secrets_left_out);
    }
    let exit = report_omissions(context, args, &summary);
    let tail = JsonTail { summary, committed: answered.committed };
    let tail = if form == Form::Table && is_json {
        output::json_about(&tail, [&answered.state])?
    } else {
        String::new()
    };
    Ok(Answer::long(text.finish(&tail)?, exit))
}

/// The first fields of the answer in JSON.
#[derive(Serialize)]
struct JsonHead {
    /// Unknown if only the WAL could be read.
    revision: Option<i64>,
}

impl JsonHead {
    fn of(head: &Head) -> Self {
        Self { revision: (head.revision > 0).then_some(head.revision) }
    }
}

/// The last fields of the answer in JSON.
#[derive(Serialize)]
struct JsonTail {
    #[serde(flatten)]
    summary: Summary,
    #[serde(flatten)]
    committed: Committed,
}

/// The first fields of a `List` object for kubectl.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct List {
    api_version: &'static str,
    kind: &'static str,
}

impl Default for List {
    fn default() -> Self {
        Self { api_version: "v1", kind: "List" }
    }
}

/// Describes where an object was found, and any doubts about it.
fn place(deleted: &Deleted) -> String {
    let place = match deleted.found_in {
        Some(FoundIn::History) => "history",
        Some(FoundIn::Wal) => "WAL",
        Some(FoundIn::FreePages) => "free pages",
        _ => "nowhere (only the name remains)",
    };
    let outdated = deleted.outdated.then_some("an older version");
    let exists_again = deleted.exists_again.then_some("exists again");
    let unverified = deleted.unverified.then_some("deletion unverified");
    let remarks =
        [deleted.reason.as_deref(), outdated, unverified, exists_again].into_iter().flatten();
    [place].into_iter().chain(remarks).collect::<Vec<_>>().join(", ")
}

fn row(deleted: &Deleted) -> Vec<String> {
    let name = format!("{}/{}", deleted.kind, deleted.name);
    vec![deleted.namespace.clone(), name, short_interval(&deleted.deleted), place(deleted)]
}

/// Formats a YAML document that begins with a comment on when the object was deleted and where it
/// was found. For an object that cannot be read, returns only the comment.
fn document(deleted: &Deleted) -> String {
    let Deleted { kind, name, namespace, .. } = deleted;
    let namespace = match namespace.as_str() {
        "" => String::new(),
        namespace => format!(" in namespace {namespace}"),
    };
    let when = interval(&deleted.deleted);
    let comment = format!("{kind}/{name}{namespace}: deleted {when}; found in: {}", place(deleted));
    let object = deleted.object.as_ref().map(|object| yaml_document(object.json().clone()));
    // A line feed in a name must not end the comment.
    let comment = visible(comment.as_bytes());
    format!("---\n# {comment}\n{}", object.unwrap_or_default())
}

/// Reports what is missing from the answer, and returns the exit code.
fn report_omissions(context: &Context, args: &kube::Deleted, summary: &Summary) -> Exit {
    let since = args.period.since.map(|it| format!(" since {}", it.time)).unwrap_or_default();
    let since = since + context.in_covered_history();
    for missing in &summary.missing {
        if let Some(warning) = empty_namespace_warning(args, missing, &since) {
            context.warn(&warning);
            continue;
        }
        let name = visible(missing.name.as_bytes());
        context.warn(&match missing.exists {
            true if !context.in_readable_part().is_empty() => {
                format!("warning: no deletion of {name} was found{}", context.in_readable_part())
            }
            true => format!("warning: {name} is not deleted; use `kube get --clean` to print it"),
            false => format!("warning: {name}: no deleted object with this name was found{since}"),
        });
    }
    for (reason, objects) in &summary.unreadable {
        let (objects, reason) =
            (counted(*objects, "object", "objects"), visible(reason.as_bytes()));
        context.warn(&format!("warning: {objects} cannot be read: {reason}"));
    }
    objects::suggest_encryption_config(context, &args.input, summary.unreadable.len());

    let mut notes = Vec::new();
    let left_out = summary.existing_left_out
        + summary.remade_left_out
        + summary.caveats.finished_left_out.len() as u64;
    if summary.objects + left_out == 0 && summary.missing.is_empty() {
        notes.push(format!("no deleted objects were found{since}"));
    }
    if summary.lost > 0 {
        let lost = counted(summary.lost, "object", "objects");
        notes
            .push(format!("the contents of {lost} could not be recovered; only the name is known"));
    }
    if args.clean && summary.existing > 0 {
        let objects = counted(summary.existing, "object has", "objects have");
        notes.push(format!("{objects} been recreated, so applying this output with `kubectl apply` would modify the new object"));
    }
    if summary.existing_left_out > 0 {
        let objects = counted(summary.existing_left_out, "object is", "objects are");
        notes.push(format!("{objects} omitted because a new object with the same name exists; specify TYPE/NAME to include an omitted object"));
    }
    if summary.has_definitions {
        notes.push(restoring::SECOND_PASS.to_owned());
    }
    if summary.events_left_out {
        notes.push("deleted Events are omitted; specify the type `events` to show them".to_owned());
    }
    if let Some(revision) = summary.left_out_to {
        notes.push(format!(
            "there are too many deleted objects to list, so deletions up to revision {revision} are omitted"
        ));
    }
    notes.iter().for_each(|note| context.warn(&format!("note: {note}")));

    if args.clean || args.namespace.is_some() {
        summary
            .terminations
            .iter()
            .for_each(|termination| restoring::say_termination(context, termination, args.clean));
    }
    restoring::say_caveats(context, summary.remade_left_out, &summary.caveats);
    restoring::say_claims(context, &summary.claims);

    let lacks_objects = summary.lost > 0
        || summary.left_out_to.is_some()
        || summary.terminations.iter().any(restoring::may_lack_objects);
    let is_partial = args.clean && lacks_objects;
    let is_complete = !is_partial && summary.missing.is_empty() && summary.unreadable.is_empty();
    Exit::success_if(is_complete)
}

/// Returns the warning that a namespace has no deleted objects. If the user named no object, the
/// engine reports this as a `missing` namespace. Returns `None` if the user named objects, or no
/// namespace.
fn empty_namespace_warning(args: &kube::Deleted, missing: &Missing, since: &str) -> Option<String> {
    let types = match args.asked.as_slice() {
        [] => "objects",
        [all] if all == "all" => "objects",
        [types] if !types.contains('/') => types,
        _ => return None,
    };
    let (types, namespace) = (escape(types), escape(args.namespace.as_ref()?));
    let empty = if missing.exists {
        ""
    } else {
        "; no existing objects were found in that namespace either"
    };
    Some(format!("warning: no deleted {types} were found in namespace {namespace}{since}{empty}"))
}

/// The sink that collects the output.
enum Text {
    /// Columns as kubectl prints them.
    Table(Layout),
    /// Any other format.
    Long(LongText),
}

impl Text {
    fn table() -> Self {
        let mut layout = Layout::default();
        layout.line("NAMESPACE\tNAME\tDELETED\tFOUND IN");
        Self::Table(layout)
    }

    fn finish(self, tail: &str) -> io::Result<Spool> {
        match self {
            Self::Table(layout) => {
                let mut text = Vec::new();
                layout.write(&mut text)?;
                let mut spool = Spool::default();
                spool.push(&text)?;
                Ok(spool)
            }
            Self::Long(text) => text.finish(tail, true),
        }
    }
}

impl Sink<Option<Piece>> for Text {
    fn push(&mut self, piece: Option<Piece>) -> io::Result<()> {
        match (self, piece) {
            (Self::Table(layout), Some(Piece::Row(cells))) => {
                let cells = cells.iter().map(|cell| visible(cell.as_bytes()));
                layout.line(&cells.collect::<Vec<_>>().join("\t"));
                Ok(())
            }
            (Self::Long(text), Some(piece)) => text.push(piece),
            _ => Ok(()),
        }
    }
}
