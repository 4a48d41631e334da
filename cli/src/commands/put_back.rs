//! `put-back`: writes keys from an input into a running etcd.

use std::{ffi::OsString, os::unix::ffi::OsStrExt as _};

use anyhow::{Result, bail, ensure};
use etcdsnap_engine::{
    internal::shell,
    jobs::{
        StateRead,
        keys::Which,
        put_back::{Done, Options, Outcome, QuotaDoubt, Taken, Target, is_dump, take},
    },
};
use serde::Serialize;

use super::{Context, deletion};
use crate::{
    args::{self, Format},
    exit::{Answer, Exit, say, say_error},
    input,
    output::{self, DRY_RUN, Table, shown_key},
    suggest::Next,
};

/// The outcome for each key, and the totals. This is the answer of `-w json`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary<'s> {
    dry_run: bool,
    revision: Option<i64>,
    created: usize,
    replaced: usize,
    kept: usize,
    skipped: usize,
    keys: &'s [Done],
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_warning: Option<String>,
}

/// Writes the keys to `target` and lists them, even if an error interrupts the work. The exit code
/// is 1 if a key was skipped.
pub fn run(context: &Context, args: &args::PutBack, target: &dyn Target) -> Result<Answer> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.reading)?;
    let is_dump = is_dump(&args.path, &context.unpacking, &context.ui);
    ensure!(
        !is_dump || (args.rev.is_none() && args.at.at.is_none() && args.at.before.is_none()),
        "a JSON dump has only one revision: omit --rev, --at and --before"
    );
    options.allow_empty_values = args.allow_empty_values;
    options.include_unproven = args.include_unproven;
    options.revision = input::select_revision(
        context,
        &args.path,
        &mut options.reading,
        (args.rev.unwrap_or_default(), args.at),
    )?;
    options.which =
        if args.exact { Which::Key } else { Which::Prefix }(args.prefix.as_bytes().to_vec());
    (options.overwrite, options.detach_leases, options.dry_run) =
        (args.overwrite, args.detach_leases, args.dry_run);
    options.bypass_api_server = args.bypass_api_server;
    options.quota_bytes = args.quota_backend_bytes;

    let missing_keys = deletion::MissingKeys {
        context,
        path: &args.path,
        which: &options.which,
        reading: &options.reading,
    };
    let answered = context.with_input_notes_printed(
        take(&args.path, &options, &context.ui)
            .inspect_err(|error| missing_keys.after_error(error))?,
    );
    let taken = &answered.answer;
    if taken.is_empty() {
        ensure!(!is_dump, "{}: the dump contains no such key. Check --prefix", args.path.display());
        missing_keys.after_empty_answer(&answered.state);
        bail!(
            "{}: no such key was found. Check --prefix, or choose a point in time before the deletion with --before, --rev or --to",
            args.path.display()
        );
    }
    if !args.bypass_api_server {
        refuse_objects(context, args, taken, is_dump)?;
    }
    if taken.revision.is_none() && !is_dump {
        say(
            "warning: the beginning of the WAL is missing. Keys last written before the first remaining entry are omitted",
        );
    }

    let (mut keys, mut quota_warning) = (Vec::new(), None);
    let warn = &mut |doubt: QuotaDoubt| {
        let advice = match doubt {
            QuotaDoubt::SizeUnknown => {
                "if authentication is enabled, the user may need the root role"
            }
            _ => {
                "specify the server's quota with --quota-backend-bytes. If the db exceeds the quota, etcd rejects writes from all clients"
            }
        };
        say(&format!("warning: {doubt}; {advice}"));
        quota_warning = Some(doubt.to_string());
    };
    let result = taken
        .put_back_with_warning(target, &options, &context.ui, warn, &mut |done| keys.push(done));

    let count = |outcome| keys.iter().filter(|done| outcome_and_reason(done).0 == outcome).count();
    let [created, replaced, kept, skipped] = ["created", "replaced", "kept", "skipped"].map(count);
    if result.is_ok() && !is_dump && keys.iter().all(|done| done.outcome == Outcome::Equal) {
        context.warn("note: the server already contains all of these keys; choose an earlier point in time with --before, --rev or --to");
    }
    let exit = match result {
        Ok(()) if skipped > 0 => Exit::Damage,
        Ok(()) => Exit::Success,
        Err(error) if keys.is_empty() => return Err(error.into()),
        Err(error) => {
            say_error(
                &error
                    .with_message_prefix(
                        "not all keys were put back. It is safe to run this command again",
                    )
                    .into(),
            );
            Exit::Failure
        }
    };

    let summary = Summary {
        dry_run: args.dry_run,
        revision: taken.revision,
        created,
        replaced,
        kept,
        skipped,
        keys: &keys,
        quota_warning,
    };
    Ok(Answer::new(render(context.global.format, &summary, &answered.state)?, exit))
}

/// Fails if the keys hold Kubernetes objects, which should be submitted through the API server. If
/// possible, the error includes the `kubectl` pipeline that does so.
fn refuse_objects(
    context: &Context,
    args: &args::PutBack,
    taken: &Taken,
    is_dump: bool,
) -> Result<()> {
    let Err(refusal) = taken.require_no_objects() else { return Ok(()) };
    // `kubectl apply` would keep the fields that a bad change has added.
    let (verb, alternative) = match args.overwrite {
        true => ("replace", "`kubectl create` for deleted objects"),
        false => ("create", "`kubectl replace` for existing objects"),
    };
    let message = format!(
        "nothing was written: {}. Submit the objects through the API server, which validates them and allocates their addresses. Use {alternative}. To write directly to etcd anyway, pass --bypass-api-server",
        refusal.cause()
    );
    let Some(objects) = deletion::kube_arguments(taken, args.overwrite).filter(|_| !is_dump) else {
        anyhow::bail!(message)
    };

    let mut arguments: Vec<OsString> = vec![
        "etcdsnap".into(),
        "kube".into(),
        if taken.revision.is_some() { "get" } else { "deleted" }.into(),
    ];
    arguments.push(shell::operand(&args.path).into_owned());
    arguments.extend(objects);
    let moment_flags = [
        ("--rev", args.rev.map(|revision| revision.to_string())),
        ("--at", args.at.at.map(|at| at.time.to_string())),
        ("--before", args.at.before.map(|at| at.time.to_string())),
        ("--to", taken.revision.and(args.reading.until.to).map(|to| to.to_string())),
    ];
    arguments.extend(
        moment_flags
            .into_iter()
            .filter_map(|(flag, value)| Some([flag.into(), value?.into()]))
            .flatten(),
    );
    arguments.extend(deletion::input_flags(context, args.reading.wal_dir.as_deref()));
    Err(Next { message, command: format!("{} | kubectl {verb} -f -", shell::line(arguments)) }
        .into())
}

/// Returns a word for what happened to a key, and the reason, which may be empty.
fn outcome_and_reason(done: &Done) -> (&'static str, &'static str) {
    let detached = if done.detached { "without its lease" } else { "" };
    match done.outcome {
        Outcome::Created => ("created", detached),
        Outcome::Replaced => ("replaced", detached),
        Outcome::Equal => ("kept", "equal"),
        Outcome::Kept => {
            ("kept", "the server has another version of this key; pass --overwrite to replace it")
        }
        Outcome::LeaseEnded => (
            "skipped",
            "the key's lease no longer exists; pass --detach-leases to write the key without a lease",
        ),
        Outcome::LeaseRounded => (
            "skipped",
            "the lease ID looks rounded, as by jq 1.6; use the original dump, or pass --detach-leases to write the key without a lease",
        ),
        Outcome::TooLarge => ("skipped", "too large; raise the server's --max-request-bytes"),
        _ => (
            "skipped",
            "the WAL does not show whether the last write to this key succeeded; specify both a backup and --wal-dir to resolve this",
        ),
    }
}

fn render(format: Format, summary: &Summary<'_>, state: &StateRead) -> Result<String> {
    let Summary { created, replaced, kept, skipped, .. } = summary;
    let rows =
        summary.keys.iter().map(|done| (outcome_and_reason(done), shown_key(&done.key.0, false)));
    let totals = format!(
        "{created} created, {replaced} replaced, {kept} kept, {skipped} skipped\n{}",
        if summary.dry_run { DRY_RUN } else { "" }
    );
    Ok(match format {
        Format::Json => output::json_about(summary, [state])?,
        Format::Fields => {
            let counts = [
                ("Created", created),
                ("Replaced", replaced),
                ("Kept", kept),
                ("Skipped", skipped),
            ];
            let keys = rows.map(|((outcome, _), key)| {
                output::fields(&[("Key", format!("\"{key}\"")), ("Outcome", outcome.to_owned())])
            });
            String::from_iter(keys)
                + &output::fields(&counts.map(|(name, count)| (name, count.to_string())))
        }
        Format::Table => {
            let mut table = Table::new(&["OUTCOME", "KEY", "NOTE"])
                .left_aligned()
                .with_essential_columns(&["KEY", "NOTE"]);
            rows.for_each(|((outcome, reason), key)| {
                table.row(vec![outcome.to_owned(), key, reason.to_owned()])
            });
            table.render() + &totals
        }
        Format::Simple => {
            let lines = rows.map(|((outcome, reason), key)| match reason {
                "" => format!("{outcome} {key}\n"),
                reason => format!("{outcome} {key} ({reason})\n"),
            });
            String::from_iter(lines) + &totals
        }
    })
}
