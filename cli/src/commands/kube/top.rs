//! `kube top`: which resources, namespaces and objects use the space.

use anyhow::Result;
use etcdsnap_engine::jobs::{
    StateRead,
    kube_top::{Object, Options, Others, Top, Writer, top},
    top::Sums,
};

use super::{Context, objects};
use crate::{
    args::{Format, kube},
    commands::top::{last_compaction, say_salvaged_sizes, usage},
    exit::Answer,
    output::{self, escape, shown_key},
};

/// Prints how much space resources, namespaces and objects use.
pub fn run(context: &Context, args: &kube::Top) -> Result<Answer> {
    let mut options = Options::default();
    options.objects = objects::survey_options(context, &args.survey)?;
    (options.limit, options.writers) = (args.limit, true);
    let answered =
        objects::with_notes_printed(context, top(&args.survey.input.path, &options, &context.ui)?);
    say_salvaged_sizes(context, &answered.state);
    if answered.answer.lacks_namespaces {
        context.warn("note: there are too many namespaces, so some objects are counted but not attributed to a namespace");
    }
    Ok(Answer::success(match objects::format(context, args.survey.form) {
        Format::Json => output::json(&answered)?,
        _ => text(&answered.answer, &answered.state),
    }))
}

/// Formats the totals, and the tables of resources, namespaces, objects and clients.
fn text(top: &Top, state: &StateRead) -> String {
    let is_data_dir = state.report.is_some() && state.path.is_dir();
    let (size, revision) = (output::size(top.bytes.total), top.revision);
    let total =
        format!("{size} at revision {revision}, {}", last_compaction(state, top.compact_revision));
    let mut text = output::wrapped("", &total)
        + &usage(&top.bytes, &top.records, &top.prediction, is_data_dir);

    let resources = top.resources.iter().map(|row| (escape(&row.resource), &row.sums));
    text += "\nSpace by resource:\n     TOTAL    HISTORY   OBJECTS  RESOURCE\n";
    text += &size_rows(resources, &top.other_resources, "more resources");
    if top.other_keys.bytes > 0 {
        text += &size_row("(other keys)", &top.other_keys);
    }

    let namespaces = top.namespaces.iter().map(|row| match row.namespace.as_str() {
        "" => ("(no namespace)".to_owned(), &row.sums),
        namespace => (escape(namespace), &row.sums),
    });
    text += "\nSpace by namespace:\n     TOTAL    HISTORY   OBJECTS  NAMESPACE\n";
    text += &size_rows(namespaces, &top.other_namespaces, "more namespaces");

    text += "\nLargest objects (MANAGED is the size of managedFields in the newest version):\n";
    text += "     TOTAL  VERSIONS     NEWEST    MANAGED  OBJECT\n";
    top.objects.iter().for_each(|object| text += &object_row(object));

    text += "\nWrites by client since the last compaction:\n   WRITTEN    WRITES  CLIENT\n";
    for Writer { manager, writes, bytes: written, resource, .. } in top.writers.iter().flatten() {
        let (manager, resource) = (escape(manager), escape(resource));
        text += &format!(
            "{:>10} {writes:>9}  {manager}, most often {resource}\n",
            output::size(*written)
        );
    }
    text
}

/// Formats a row for each listed resource or namespace, and one row that sums up the `others`.
fn size_rows<'s>(
    listed: impl Iterator<Item = (String, &'s Sums)>,
    others: &Others,
    others_label: &str,
) -> String {
    let mut text: String = listed.map(|(name, sums)| size_row(&name, sums)).collect();
    if others.count > 0 {
        text += &size_row(&format!("({} {others_label})", others.count), &others.sums);
    }
    text
}

fn size_row(name: &str, sums: &Sums) -> String {
    let (total, history) =
        (output::size(sums.bytes), output::size(sums.superseded_bytes + sums.deleted_bytes));
    format!("{total:>10} {history:>10} {:>9}  {name}\n", sums.keys)
}

fn object_row(object: &Object) -> String {
    let name = match (object.resource.as_str(), object.namespace.as_str()) {
        ("", _) => shown_key(&object.key.0, false),
        (resource, "") => escape(&format!("{resource}/{}", object.name)),
        (resource, namespace) => escape(&format!("{resource}/{} -n {namespace}", object.name)),
    };
    let managed = object.managed_fields_bytes.map_or_else(|| "?".to_owned(), output::size);
    let (total, newest) = (output::size(object.bytes), output::size(object.value_bytes));
    format!("{total:>10} {:>9} {newest:>10} {managed:>10}  {name}\n", object.records)
}
