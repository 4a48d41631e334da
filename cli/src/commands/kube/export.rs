//! `kube export`: every object as a YAML file.

use anyhow::Result;
use etcdsnap_engine::{
    finding::counted,
    jobs::kube::{export, export_namespace},
};

use super::{Context, objects, restoring};
use crate::{
    args::{Format, kube::Export},
    commands::written::DRY_RUN,
    exit::{Answer, Exit},
    output::{self, escape},
};

/// Writes the files. The exit code says whether any object may be missing from them.
pub fn run(context: &Context, args: &Export) -> Result<Answer> {
    let mut options = objects::options(context, &args.input)?;
    options.managed_fields = args.show_managed_fields;
    let (path, dir) = (&args.input.path, &args.dir);
    let (clean, dry_run) = (args.clean, args.dry_run);
    let exported = match &args.within.namespace {
        Some(name) => export_namespace(path, dir, &options, name, clean, dry_run, &context.ui)?,
        None => export(path, dir, &options, clean, dry_run, &context.ui)?,
    };
    exported.answer.restoring.iter().for_each(|notes| restoring::say_notes(context, notes));
    let answered = objects::with_notes_printed(context, exported);
    let unreadable = &answered.answer.unreadable;

    let is_terminating =
        answered.answer.restoring.iter().any(|notes| notes.terminating_since.is_some());
    // A stray object, whose key is not in the API server's format, may belong to any namespace.
    let is_complete = !is_terminating && unreadable.is_empty() && answered.state.kube.strays == 0;
    let exit = Exit::success_if(is_complete);
    if objects::format(context, args.form) == Format::Json {
        return Ok(Answer::new(output::json(&answered)?, exit));
    }

    for skipped in unreadable {
        let (file, reason) = (escape(&skipped.file.display().to_string()), escape(&skipped.reason));
        let verb = if args.dry_run { "cannot be" } else { "not" };
        context.warn(&format!("warning: {file} {verb} written: {reason}"));
    }
    objects::suggest_encryption_config(context, &args.input, unreadable.len());
    let objects = counted(answered.answer.objects, "object", "objects");
    let dir = escape(&args.dir.display().to_string());
    let text = match args.dry_run {
        true => format!("would write {objects} to {dir}\n{DRY_RUN}"),
        false => format!("{objects} written to {dir}\n"),
    };
    Ok(Answer::new(text, exit))
}
