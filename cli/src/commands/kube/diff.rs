//! `kube diff`: objects that were created, changed and deleted.

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::kube_diff::{Became, Counts, Difference, Head, Options, diff},
    jobs::kube_history::Compared,
    kube::changes::Author,
};

use super::{Context, fields, objects};
use crate::{
    args::{Format, kube::Diff},
    commands::diff::Signs,
    exit::{Answer, Exit},
    input,
    output::{self, LongText, Piece, Table, visible},
};

const HEADERS: [&str; 5] = ["CHANGE", "OBJECT", "REVISION", "CLIENTS", "FIELDS"];
/// Maximum number of clients and field names in text output. JSON has all of them.
const MAX_LISTED: usize = 3;

/// Compares objects and prints the differences.
pub fn run(context: &Context, args: &Diff) -> Result<Answer> {
    let mut options = Options::default();
    options.inputs = input::sides(context, &args.sides)?;
    options.prefix.clone_from(&args.etcd_prefix);
    options.namespace.clone_from(&args.within.namespace);
    options.encryption_config.clone_from(&args.encryption_config);
    options.shown = fields::display_options(args.shown);

    let format = args.output.unwrap_or(context.global.format);
    let signs = Signs::of(format);
    let render = |difference: Difference| match format {
        Format::Json => Piece::json(&difference),
        Format::Simple => Piece::text(simple(&difference, &signs)),
        Format::Table => Piece::Row(cells(&difference)),
        Format::Fields => Piece::text(pairs(&difference)),
    };
    let begin = |head: &Head| match format {
        Format::Json => LongText::list(head, "objects"),
        Format::Table => {
            LongText::table(Table::new(&HEADERS).left_aligned().with_essential_columns(&["OBJECT"]))
        }
        _ => LongText::lines(),
    };
    let found = diff(
        &args.sides.before,
        args.sides.after.as_deref(),
        &options,
        &context.ui,
        render,
        begin,
    )?;

    context.say_states(&found.states);
    found.states.iter().for_each(|state| objects::say_coverage(context, state));
    let counts = &found.counts;
    say_left_out(context, args, counts);
    if !counts.is_empty() {
        objects::say_wal_comparison(context, Compared::Nothing);
    }

    let tail = match format {
        Format::Json => output::json_about(counts, &found.states)?,
        Format::Simple => format!(
            "{} created, {} changed, {} deleted\n",
            counts.created, counts.changed, counts.deleted
        ),
        _ => String::new(),
    };
    let exit = Exit::success_if(counts.is_empty());
    Ok(Answer::long(found.objects.sink.finish(&tail, true)?, exit))
}

/// Reports the objects and fields that were not compared or are not shown.
fn say_left_out(context: &Context, args: &Diff, counts: &Counts) {
    if counts.unreadable > 0 {
        let objects = counted(counts.unreadable, "object", "objects");
        context.warn(&format!("warning: {objects} could not be compared field by field"));
        if args.encryption_config.is_none() {
            context
                .warn("note: use --encryption-config to read objects encrypted by the API server");
        }
    }
    if counts.events > 0 {
        let events = counted(counts.events, "Event", "Events");
        context.warn(&format!("note: {events} left out; --all-fields shows them"));
    }
    if counts.only_fields_not_shown > 0 {
        let objects = counted(counts.only_fields_not_shown, "object differs", "objects differ");
        context.warn(&format!(
            "note: {objects} only in hidden fields; use --all-fields to show these fields"
        ));
    }
    fields::say_hidden_fields(context, args.shown);
}

fn change(difference: &Difference) -> &'static str {
    match difference.change {
        Became::Created => "created",
        Became::Changed => "changed",
        Became::Deleted => "deleted",
    }
}

/// Formats both revisions as `5 → 9`, or the only one.
fn revisions(difference: &Difference) -> String {
    match (difference.revision_before, difference.revision_after) {
        (Some(before), Some(after)) => format!("{before} → {after}"),
        (before, after) => {
            before.or(after).map(|revision| revision.to_string()).unwrap_or_default()
        }
    }
}

fn clients(difference: &Difference) -> String {
    let client = |author: &Author| match author.time.as_str() {
        "" => fields::client(author),
        time => format!("{} at {}", fields::client(author), visible(time.as_bytes())),
    };
    let clients: Vec<String> = difference.authors.iter().rev().map(client).collect();
    objects::short_list(&clients, MAX_LISTED)
}

/// Formats a difference as a heading, followed by its changed fields.
fn simple(difference: &Difference, signs: &Signs) -> String {
    let sign = match difference.change {
        Became::Created => &signs.added,
        Became::Changed => &signs.changed,
        Became::Deleted => &signs.removed,
    };
    let clients = clients(difference);
    let mut text = format!(
        "{sign} {}  revision {}{}{}\n",
        visible(difference.object.to_string().as_bytes()),
        revisions(difference),
        if clients.is_empty() { clients } else { format!(", by {clients}") },
        if difference.uncommitted { " (possibly uncommitted)" } else { "" }
    );
    let indent = "    ";
    text += &fields::lines(
        difference.fields.as_deref().unwrap_or_default(),
        difference.more_fields,
        indent,
        signs,
    );
    if let Some(reason) = &difference.unreadable {
        text += &format!("{indent}cannot be read: {}\n", visible(reason.as_bytes()));
    }
    text
}

fn cells(difference: &Difference) -> Vec<String> {
    let paths = difference.fields.iter().flatten().map(|field| field.path.clone());
    let mark = if difference.uncommitted { " ?" } else { "" };
    vec![
        change(difference).to_owned() + mark,
        difference.object.to_string(),
        revisions(difference),
        clients(difference),
        objects::short_list(&paths.collect::<Vec<_>>(), MAX_LISTED),
    ]
}

/// Formats a difference for `-w fields`.
fn pairs(difference: &Difference) -> String {
    let mut pairs = vec![
        ("Change", change(difference).to_owned()),
        ("Object", visible(difference.object.to_string().as_bytes())),
        ("Revision", revisions(difference)),
        ("Clients", clients(difference)),
    ];
    if difference.uncommitted {
        pairs.push(("Uncommitted", "true".to_owned()));
    }
    output::fields(&pairs) + &fields::pairs(difference.fields.as_deref().unwrap_or_default()) + "\n"
}
