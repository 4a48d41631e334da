//! `kube history`: how objects changed.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::Answered,
    jobs::kube_history::{Compared, Head, Options, Verb, Version, history},
    jobs::trace::{self, ObjectChange, Shelf},
};

use super::{Context, fields, objects};
use crate::{
    args::{
        Format, When,
        kube::{History, Input},
    },
    commands::{
        changes::missing_versions,
        diff::Signs,
        past::{self, Row, Rows, number},
        traced,
    },
    exit::{Answer, Exit},
    output::{self, LongText, Piece, Table, short_interval, visible},
};

const HEADERS: [&str; 6] = ["REVISION", "WRITTEN", "CHANGE", "OBJECT", "CLIENT", "FIELDS"];
/// Maximum number of field names in a table row.
const MAX_FIELD_NAMES: usize = 3;
/// By default, a creation with more fields than this is folded into one line.
const MAX_CREATED_FIELDS: usize = 10;
const NOT_COMPARED: &str = "not compared: the previous version is unreadable";

/// Prints the versions of objects.
pub fn run(context: &Context, args: &History) -> Result<Answer> {
    let mut options = Options::default();
    options.arguments.clone_from(&args.asked);
    options.namespace = (!args.all_namespaces).then(|| args.namespace.clone());
    options.shown = fields::display_options(args.shown);
    let format = args.output.unwrap_or(context.global.format);
    let Input { path, objects: object_args, .. } = &args.input;
    let moments = (When { rev: object_args.rev, at: object_args.at }, args.period);
    if let Some(shelf) = traced::shelf(context, path, &object_args.reading, moments, args.past)? {
        return history_in_backups(context, args, format, &shelf, options);
    }

    (options.objects, options.since) =
        objects::past_period_options(context, &args.input, args.period, args.past)?;
    options.past = args.past;
    options.omit_created_fields = format == Format::Simple;
    let signs = Signs::of(format);
    let is_folded = !output::is_verbose() && !options.shown.all_fields;
    let status_updates = AtomicU64::new(0);
    let render = |version: Version| match format {
        Format::Simple if is_folded && changes_only_status(&version) => {
            status_updates.fetch_add(1, Ordering::Relaxed);
            Row::Listed(Piece::text(""))
        }
        Format::Json => Row::json(&version, version.has_revision()),
        Format::Simple => Row::Listed(Piece::text(simple(&version, is_folded, &signs))),
        Format::Table => Row::Listed(Piece::Row(cells(&version))),
        Format::Fields => Row::Listed(Piece::text(pairs(&version))),
    };
    let begin = |head: &Head| {
        status_updates.store(0, Ordering::Relaxed);
        Rows::new(match format {
            Format::Json => LongText::list(head, "versions"),
            Format::Table => LongText::table(
                Table::new(&HEADERS).left_aligned().with_essential_columns(&["CHANGE", "OBJECT"]),
            ),
            _ => LongText::lines(),
        })
    };
    let found = history(&args.input.path, &options, &context.ui, render, begin)?;
    let tail = match format {
        Format::Json => output::json_about(&serde_json::Map::new(), [&found.state])?,
        _ => String::new(),
    };
    let Answered { answer: found, state, .. } = objects::with_notes_printed(context, found);

    past::say_conflicts(context, found.versions.head.wal);
    if options.since.is_none() {
        past::say_compaction(context, &state, found.versions.head.compact_revision, args.past);
    }
    let scope = context.in_covered_history();
    for name in &found.missing {
        let hint = if args.all_namespaces { "" } else { "; -A looks in all namespaces" };
        let name = visible(name.as_bytes());
        context.warn(&format!("warning: no version of {name} found{scope}{hint}"));
    }
    objects::suggest_kube_deleted(
        context,
        &args.input,
        &found.missing,
        options.namespace.as_deref(),
    );
    for (reason, versions) in &found.unreadable {
        let versions = counted(*versions, "version", "versions");
        let reason = visible(reason.as_bytes());
        context.warn(&format!("warning: {versions} cannot be read: {reason}"));
    }
    objects::suggest_encryption_config(context, &args.input, found.unreadable.len());
    if found.found == 0 && found.missing.is_empty() {
        let namespace = visible(args.namespace.as_bytes());
        context.warn(&match args.all_namespaces {
            true => format!("note: no changes found{scope}"),
            false => {
                format!("note: no changes found in namespace {namespace}{scope}; use -A to search all namespaces")
            }
        });
    }
    if found.found == 0 {
        objects::no_match(context, &args.input, &options.objects, &state)
            .suggest_objects(&args.asked, options.namespace.as_deref());
    } else {
        objects::say_wal_comparison(context, found.versions.head.compared_with_wal);
        if format != Format::Json && output::is_verbose() {
            context.warn("note: times are estimates. FROM..TO is the range of possible times, and ? means unknown");
        }
    }
    if found.left_out > 0 {
        let updates = counted(found.left_out, "update is", "updates are");
        context.warn(&format!("note: {updates} omitted because only hidden fields changed; use --all-fields to show these fields"));
    }
    if let count @ 1.. = status_updates.into_inner() {
        let updates = counted(count, "update of the status is", "updates of the status are");
        context.warn(&format!("note: {updates} omitted; use --verbose to show them"));
    }
    fields::say_hidden_fields(context, args.shown);

    let is_complete = found.missing.is_empty() && found.unreadable.is_empty();
    let exit = Exit::success_if(is_complete);
    Ok(Answer::long(found.versions.sink.finish(tail)?, exit))
}

/// Whether `version` is an ordinary update that changes nothing but the status of its object.
fn changes_only_status(version: &Version) -> bool {
    let fields = version.fields.as_deref().unwrap_or_default();
    version.verb == Verb::Update
        && (version.missing_versions, version.more_fields) == (0, 0)
        && !fields.is_empty()
        && fields.iter().all(|field| field.path.split(['.', '[']).next() == Some("status"))
}

/// Prints how the objects changed between the backups in a directory.
fn history_in_backups(
    context: &Context,
    args: &History,
    format: Format,
    shelf: &Shelf,
    mut options: Options,
) -> Result<Answer> {
    let object_args = &args.input.objects;
    options.objects.encryption_config.clone_from(&object_args.encryption_config);
    options.objects.prefix.clone_from(&object_args.etcd_prefix);
    let (found, missing) = trace::objects(shelf, &options, &context.ui)?;

    let signs = Signs::of(format);
    let details = |change: &ObjectChange| details(change, &signs);
    let words = traced::Words {
        encryption_config: object_args.encryption_config.as_deref(),
        etcd_prefix: object_args.etcd_prefix.as_deref(),
        ..traced::Words::of(&details)
    };
    let text = traced::render(context, format, &found, &words)?;

    let has_gap = traced::say_backups(context, &found);
    let hint = if args.all_namespaces { "" } else { "; -A looks in all namespaces" };
    for name in &missing {
        let name = visible(name.as_bytes());
        context.warn(&format!("warning: none of the backups that were read contains {name}{hint}"));
    }
    if found.traces.is_empty() && missing.is_empty() {
        context.warn(&format!("note: no changes found{hint}"));
    }
    if !found.traces.is_empty() {
        objects::say_wal_comparison(context, Compared::Nothing);
    }
    let versions = found.traces.iter().flat_map(|trace| &trace.versions);
    let unreadable = versions.filter(|it| it.content.unreadable.is_some()).count();
    objects::suggest_encryption_config(context, &args.input, unreadable);
    fields::say_hidden_fields(context, args.shown);

    let is_complete = !has_gap && missing.is_empty() && unreadable == 0;
    Ok(Answer::new(text, Exit::success_if(is_complete)))
}

/// Returns the lines that describe one change between backups: its revision, its clients and its
/// fields.
fn details(change: &ObjectChange, signs: &Signs) -> Vec<String> {
    let clients = Vec::from_iter(change.authors.iter().map(fields::client)).join(", ");
    let by = if clients.is_empty() { "" } else { ", by " };
    let mut lines = vec![format!("revision {}{by}{clients}", change.revision)];
    let changed =
        fields::lines(change.fields.as_deref().unwrap_or_default(), change.more_fields, "", signs);
    lines.extend(changed.lines().map(str::to_owned));
    lines.extend(
        change
            .unreadable
            .iter()
            .map(|reason| format!("cannot be read: {}", visible(reason.as_bytes()))),
    );
    lines.extend(change.previous_unreadable.as_ref().map(|_| NOT_COMPARED.to_owned()));
    lines
}

fn verb(version: &Version) -> &'static str {
    match version.verb {
        Verb::Create => "created",
        Verb::Update => "changed",
        Verb::Delete => "deleted",
        Verb::Expire => "expired",
        _ => "deleted or expired",
    }
}

fn object(version: &Version) -> String {
    visible(version.object.to_string().as_bytes())
}

/// Names the WAL entry of a version that has no revision.
fn wal_entry(version: &Version) -> Option<String> {
    version.raft_index.filter(|_| !version.has_revision()).map(|index| format!("entry {index}"))
}

/// Returns the remarks that say how certain a version is, each in parentheses.
fn marks(version: &Version) -> String {
    let guessed = if version.version_guessed { " (version guessed)" } else { "" };
    let assumed = if version.assumed { " (assumed)" } else { "" };
    past::marks(version.from_wal.as_ref()) + guessed + assumed
}

/// Formats a version as a heading, followed by its changed fields. If the previous version is
/// unknown, it shows the content of the request or the fields that each client owns instead.
fn simple(version: &Version, is_folded: bool, signs: &Signs) -> String {
    let by = version.author.as_ref().map(|author| format!(" by {}", fields::client(author)));
    let mut text = format!(
        "{} {}: {} {}{}{}{}\n",
        short_interval(&version.written),
        wal_entry(version).unwrap_or_else(|| format!("revision {}", version.revision)),
        object(version),
        verb(version),
        by.unwrap_or_default(),
        if version.uncommitted { " (possibly uncommitted)" } else { "" },
        marks(version)
    );

    let indent = "    ";
    if let Some(missing) = missing_versions(version.missing_versions) {
        text += &format!("{indent}{missing}\n");
    }
    if !version.requested.is_empty() {
        text += &format!("{indent}The previous version is not known. The request contained:\n");
        return text + &fields::lines(&version.requested, version.more_fields, indent, signs);
    }

    // The fields of new objects are shown only if the user named the objects. Otherwise there would
    // be too many.
    let changed = version.fields.as_deref().unwrap_or_default();
    if version.verb == Verb::Create && is_folded && changed.len() > MAX_CREATED_FIELDS {
        let count = changed.len() as u64 + version.more_fields;
        text += &format!("{indent}with {count} fields; use --verbose to show them\n");
    } else if version.is_named || version.verb != Verb::Create {
        text += &fields::lines(changed, version.more_fields, indent, signs);
    }
    if version.verb == Verb::Update && version.fields.as_ref().is_some_and(Vec::is_empty) {
        text += &format!("{indent}only hidden fields changed\n");
    }
    if let Some(reason) = &version.unreadable {
        text += &format!("{indent}cannot be read: {}\n", visible(reason.as_bytes()));
    }
    if version.previous_unreadable.is_some() {
        text += &format!("{indent}{NOT_COMPARED}\n");
    }

    let is_explained = version.unreadable.is_some() || version.previous_unreadable.is_some();
    if version.fields.is_none() && version.owned.is_empty() && !is_explained {
        text += &format!(
            "{indent}The previous version is not known, so the changed fields are unknown.\n"
        );
    }
    if !version.owned.is_empty() {
        let why = match (version.missing_versions, &version.from_wal) {
            (0, None) => "The earlier versions are compacted. ",
            (0, Some(_)) => "The previous version is not known. ",
            _ => "",
        };
        text += &format!("{indent}{why}What each client last wrote:\n");
    }
    version.owned.iter().for_each(|owned| text += &fields::owned_fields(owned, indent));
    if !version.unowned.is_empty() {
        text += &fields::current_values("owned by no client", &version.unowned, indent);
    }
    text
}

/// Formats a version for `-w fields`.
fn pairs(version: &Version) -> String {
    let author = version.author.as_ref().map(fields::client).unwrap_or_default();
    let mut pairs = vec![
        ("Revision", number(version.revision)),
        ("Written", short_interval(&version.written)),
        ("Change", verb(version).to_owned()),
        ("Object", object(version)),
        ("Client", author),
    ];
    if version.uncommitted {
        pairs.push(("Uncommitted", "true".to_owned()));
    }
    pairs.extend(version.raft_index.map(|index| ("RaftIndex", index.to_string())));
    pairs.extend(version.from_wal.as_ref().map(|wal| ("Outcome", wal.outcome.to_string())));
    pairs.extend(version.from_wal.as_ref().and_then(past::branch).map(|it| ("Branch", it)));
    if version.missing_versions > 0 {
        pairs.push(("MissingVersions", version.missing_versions.to_string()));
    }
    let changed = version.fields.as_deref().unwrap_or(&version.requested);
    output::fields(&pairs) + &fields::pairs(changed) + "\n"
}

fn cells(version: &Version) -> Vec<String> {
    let paths = version.fields.iter().flatten().map(|field| field.path.clone());
    let mark = if version.uncommitted { " ?" } else { "" };
    vec![
        wal_entry(version).unwrap_or_else(|| version.revision.to_string()),
        short_interval(&version.written),
        verb(version).to_owned() + mark + &marks(version),
        object(version),
        version.author.as_ref().map(fields::client).unwrap_or_default(),
        missing_versions(version.missing_versions).unwrap_or_else(|| match version.fields {
            Some(_) => objects::short_list(&paths.collect::<Vec<_>>(), MAX_FIELD_NAMES),
            None => "(unknown)".to_owned(),
        }),
    ]
}
