//! `kube get`: objects as kubectl prints them.

use std::{
    io::{self, IsTerminal as _},
    time::SystemTime,
};

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::{
        Sink,
        kube::{GetOptions, get},
    },
    time::Time,
};

use super::{Context, check, objects, restoring};
use crate::{
    args::{Format, kube::Get},
    exit::{Answer, Exit},
    output::{Spool, visible},
};

/// Prints objects. The exit code says whether any requested object is missing, unreadable or
/// broken, or whether the namespace was terminating.
pub fn run(context: &Context, args: &Get) -> Result<Answer> {
    let mut options = GetOptions::new(Time::from(SystemTime::now()));
    options.objects = objects::options_at(context, &args.input, args.input.objects.at, args.past)?;
    options.past = args.past;
    options.objects.managed_fields = args.show_managed_fields;
    options.arguments.clone_from(&args.asked);
    options.namespace = (!args.all_namespaces).then(|| args.namespace.clone());
    options.selector.clone_from(&args.selector);
    options.field_selector.clone_from(&args.field_selector);
    options.sort_by.clone_from(&args.sort_by);
    options.output = match args.output.as_str() {
        "table" if context.global.format == Format::Json => "json".to_owned(),
        other => other.to_owned(),
    };
    (options.show_labels, options.no_headers) = (args.show_labels, args.no_headers);
    (options.clean, options.objects.show_secrets) = (args.clean, args.show_secrets);

    let escapes = io::stdout().is_terminal();
    options.escape_values = escapes;
    let begin = || Text { spool: Spool::default(), escapes };
    let answered =
        objects::with_notes_printed(context, get(&args.input.path, &options, &context.ui, begin)?);
    let result = answered.answer;

    for name in &result.missing {
        let (name, scope) = (visible(name.as_bytes()), context.in_readable_part());
        context.warn(&format!("warning: {name} not found{scope}"));
    }
    objects::suggest_kube_deleted(
        context,
        &args.input,
        &result.missing,
        options.namespace.as_deref(),
    );
    for (reason, objects) in &result.unreadable {
        let objects = counted(*objects, "object", "objects");
        let reason = visible(reason.as_bytes());
        context.warn(&format!("warning: {objects} not shown in full: {reason}"));
    }
    objects::suggest_encryption_config(context, &args.input, result.encrypted);
    result.restoring.iter().for_each(|notes| restoring::say_notes(context, notes));
    objects::say_hidden(context, &result.secrets_left_out);
    check::say_flaws(context, &args.input, &result.flaws);
    if result.skimmed {
        context.warn("note: because of the large number of Pods, only the fields shown in the table were read. Run `kube check` to detect damage in other fields");
    }

    let is_terminating = result.restoring.iter().any(|notes| notes.terminating_since.is_some());
    let is_complete = !is_terminating
        && result.flaws.broken.is_empty()
        && result.missing.is_empty()
        && result.unreadable.is_empty();
    let omits_objects = !result.secrets_left_out.is_empty()
        || result.restoring.as_ref().is_some_and(|it| !it.caveats.finished_left_out.is_empty());
    let found_nothing = result.shown == 0 && !omits_objects;
    if found_nothing && is_complete {
        context.warn(&match &options.namespace {
            Some(namespace) => {
                let namespace = visible(namespace.as_bytes());
                format!(
                    "note: nothing found in namespace {namespace}; use -A to search all namespaces"
                )
            }
            None => "note: nothing found".to_owned(),
        });
    }
    if found_nothing {
        objects::no_match(context, &args.input, &options.objects, &answered.state)
            .suggest_objects(&args.asked, options.namespace.as_deref());
    }
    Ok(Answer::long(result.text.spool, Exit::success_if(is_complete)))
}

/// The text output. Control characters are escaped if it goes to a terminal.
struct Text {
    spool: Spool,
    escapes: bool,
}

impl Sink<Vec<u8>> for Text {
    fn push(&mut self, text: Vec<u8>) -> io::Result<()> {
        if !self.escapes {
            return self.spool.push(&text);
        }
        let lines: Vec<_> = text.split(|byte| *byte == b'\n').map(visible).collect();
        self.spool.push(lines.join("\n").as_bytes())
    }
}
