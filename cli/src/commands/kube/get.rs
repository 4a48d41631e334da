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

/// Prints objects.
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
    let begin = || Text { spool: Spool::default(), escapes };
    let answered = objects::told(context, get(&args.input.path, &options, &context.ui, begin)?);
    let got = answered.answer;
    for name in &got.missing {
        let (name, part) = (visible(name.as_bytes()), context.in_readable_part());
        context.warn(&format!("warning: {name} not found{part}"));
    }
    objects::offer_deleted(context, &args.input, &got.missing, options.namespace.as_deref());
    for (reason, objects) in &got.unreadable {
        let objects = counted(*objects, "object", "objects");
        let reason = visible(reason.as_bytes());
        context.warn(&format!("warning: {objects} not shown in full: {reason}"));
    }
    objects::offer_key(context, &args.input, got.encrypted);
    got.restoring.iter().for_each(|notes| restoring::say(context, notes));
    objects::say_hidden(context, &got.secrets_left_out);
    check::say_flaws(context, &args.input, &got.flaws);
    if got.skimmed {
        context.warn("note: because of the large number of Pods, only the fields shown in the table were read. Run `kube check` to detect damage in other fields");
    }
    let is_terminating = got.restoring.iter().any(|notes| notes.terminating_since.is_some());
    let is_whole = !is_terminating
        && got.flaws.broken.is_empty()
        && got.missing.is_empty()
        && got.unreadable.is_empty();
    let omits_objects = !got.secrets_left_out.is_empty()
        || got.restoring.as_ref().is_some_and(|it| !it.caveats.finished_left_out.is_empty());
    let found_nothing = got.shown == 0 && !omits_objects;
    if found_nothing && is_whole {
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
    Ok(Answer::long(got.text.spool, if is_whole { Exit::Success } else { Exit::Damage }))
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
