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
    options.objects = objects::surveyed(context, &args.survey)?;
    (options.limit, options.writers) = (args.limit, true);
    let answered = objects::told(context, top(&args.survey.input.path, &options, &context.ui)?);
    say_salvaged_sizes(context, &answered.state);
    if answered.answer.lacks_namespaces {
        context.warn("note: there are too many namespaces, so some objects are counted but not attributed to a namespace");
    }
    Ok(Answer::success(match objects::format(context, args.survey.form) {
        Format::Json => output::json(&answered)?,
        _ => text(&answered.answer, &answered.state),
    }))
}

fn text(top: &Top, state: &StateRead) -> String {
    let is_data_dir = state.report.is_some() && state.path.is_dir();
    let (size, revision) = (output::size(top.bytes.total), top.revision);
    let total =
        format!("{size} at revision {revision}, {}", last_compaction(state, top.compact_revision));
    let mut text = output::wrapped("", &total)
        + &usage(&top.bytes, &top.records, &top.prediction, is_data_dir);
    let resources = top.resources.iter().map(|one| (escape(&one.resource), &one.sums));
    text += "\nSpace by resource:\n     TOTAL    HISTORY   OBJECTS  RESOURCE\n";
    text += &sums(resources, &top.other_resources, "more resources");
    if top.other_keys.bytes > 0 {
        text += &line("(other keys)", &top.other_keys);
    }
    let namespaces = top.namespaces.iter().map(|one| match one.namespace.as_str() {
        "" => ("(no namespace)".to_owned(), &one.sums),
        namespace => (escape(namespace), &one.sums),
    });
    text += "\nSpace by namespace:\n     TOTAL    HISTORY   OBJECTS  NAMESPACE\n";
    text += &sums(namespaces, &top.other_namespaces, "more namespaces");
    text += "\nLargest objects (MANAGED is the size of managedFields in the newest version):\n";
    text += "     TOTAL  VERSIONS     NEWEST    MANAGED  OBJECT\n";
    top.objects.iter().for_each(|one| text += &object(one));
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

fn sums<'s>(
    listed: impl Iterator<Item = (String, &'s Sums)>,
    others: &Others,
    what: &str,
) -> String {
    let mut text: String = listed.map(|(name, sums)| line(&name, sums)).collect();
    if others.count > 0 {
        text += &line(&format!("({} {what})", others.count), &others.sums);
    }
    text
}

fn line(name: &str, sums: &Sums) -> String {
    let (all, history) =
        (output::size(sums.bytes), output::size(sums.superseded_bytes + sums.deleted_bytes));
    format!("{all:>10} {history:>10} {:>9}  {name}\n", sums.keys)
}

fn object(of: &Object) -> String {
    let name = match (of.resource.as_str(), of.namespace.as_str()) {
        ("", _) => shown_key(&of.key.0, false),
        (resource, "") => escape(&format!("{resource}/{}", of.name)),
        (resource, namespace) => escape(&format!("{resource}/{} -n {namespace}", of.name)),
    };
    let managed = of.managed_fields_bytes.map_or_else(|| "?".to_owned(), output::size);
    let (all, newest) = (output::size(of.bytes), output::size(of.value_bytes));
    format!("{all:>10} {:>9} {newest:>10} {managed:>10}  {name}\n", of.records)
}
