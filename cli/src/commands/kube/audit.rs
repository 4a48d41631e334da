//! `kube audit`: changes of objects as events of an audit log.

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::{
        Answered,
        kube_audit::{Event, Options, audit},
    },
};

use super::{Context, objects};
use crate::{
    args::kube::Audit,
    commands::past,
    exit::{Answer, Exit},
    output::{LongText, Piece, visible},
};

/// Prints one event per line, in every format.
pub fn run(context: &Context, args: &Audit) -> Result<Answer> {
    let mut options = Options::default();
    (options.objects, options.since) =
        objects::past_period_options(context, &args.survey.input, args.period, args.past)?;
    options.past = args.past;
    options.objects.within.clone_from(&args.survey.within.namespace);
    options.secrets = args.show_secrets;

    let render = |event: Event| Piece::Text(event.to_line());
    let found =
        audit(&args.survey.input.path, &options, &context.ui, render, |_| LongText::lines())?;
    let Answered { answer: found, state, .. } = objects::with_notes_printed(context, found);

    for (reason, events) in &found.unreadable {
        let events = counted(*events, "event", "events");
        let reason = visible(reason.as_bytes());
        context.warn(&format!(
            "warning: cannot determine the client or the object uid for {events}: {reason}"
        ));
    }
    objects::suggest_encryption_config(context, &args.survey.input, found.unreadable.len());
    objects::say_wal_comparison(context, found.events.head.compared_with_wal);
    context.warn("note: times are estimates. Each event's annotations give the earliest and latest possible time");
    if found.expired > 0 {
        let objects = counted(found.expired, "object", "objects");
        context.warn(&format!("note: {objects} expired; expiry does not generate an audit event"));
    }
    if found.removed > 0 {
        let objects = counted(found.removed, "object was", "objects were");
        context.warn(&format!(
            "left out: {objects} removed, but the input does not show whether they were deleted or expired. To list the Events among these objects, run `etcdsnap kube history PATH events -A`"
        ));
    }
    if found.timeless > 0 {
        let changes = counted(found.timeless, "change", "changes");
        context.warn(&format!("left out: {changes} with unknown times"));
    }
    past::say_conflicts(context, found.events.head.wal);
    if options.since.is_none() {
        past::say_compaction(context, &state, found.events.head.compact_revision, args.past);
    }

    let exit = Exit::success_if(found.unreadable.is_empty());
    Ok(Answer::long(found.events.sink.finish("", false)?, exit))
}
