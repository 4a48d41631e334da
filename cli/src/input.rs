//! Converts the arguments about inputs to the engine's options.

use std::{path::Path, sync::Once};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    Error,
    archive::Unpacking,
    jobs::{
        self,
        at::{At as ChosenRevision, Selected},
    },
    member::{Moment, Options},
    progress::Progress,
    source::{Access, FaultGuard},
    time::Time,
};

use crate::{
    args::{At, Global, InputAt, Period, Reading, Sides, When},
    context::Context,
    exit::say,
    output::{escape, interval},
    passphrase,
    ui::Ui,
};

/// Returns how to read the files of an input.
pub fn access(context: &Context) -> Result<Access> {
    use anyhow::Context as _;
    Ok(if context.global.no_mmap {
        Access::Read
    } else {
        Access::Map(
            FaultGuard::install().context(
                "cannot set up memory mapping (pass --no-mmap to read files without it)",
            )?,
        )
    })
}

/// Reads the identities, and provides the passphrase and the object stores.
#[cfg_attr(
    not(feature = "stores"),
    expect(unused_variables, reason = "only stores wait for a signal")
)]
pub fn unpacking(global: &Global, ui: &Ui) -> Result<Unpacking> {
    let mut unpacking = Unpacking::default();
    global.identity.iter().try_for_each(|file| unpacking.identities.add_file(file))?;
    unpacking.identities.ask_passphrase(passphrase::of_existing_files);
    unpacking.choose_entry(global.entry.clone());
    unpacking.limit(global.max_unpacked);
    match (global.no_plaintext_temp, global.allow_plaintext_temp) {
        (true, _) => unpacking.ask_before_disk(|_| false),
        (false, true) => unpacking.ask_before_disk(|_| true),
        (false, false) => unpacking.warn_before_disk(warn_about_plaintext),
    }
    #[cfg(feature = "stores")]
    {
        unpacking.stores = Some(stores(global, ui.transfer_stop_flag()));
    }
    Ok(unpacking)
}

/// Provides the object stores. Their requests end once `has_stopped` is set.
#[cfg(feature = "stores")]
pub fn stores(
    global: &Global,
    has_stopped: std::sync::Arc<std::sync::atomic::AtomicBool>,
) -> std::sync::Arc<dyn etcdsnap_engine::archive::Stores> {
    let warn = if global.quiet { |_: &str| {} } else { say_escaped };
    std::sync::Arc::new(crate::stores::Buckets::new(crate::stores::User { has_stopped, warn }))
}

/// Warns that plaintext is written to `directory`. The warning appears once, even with `--quiet`.
fn warn_about_plaintext(directory: &Path) {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        say_escaped(&format!(
            "warning: the backup does not fit into memory, so it is written to a temporary file in {} in clear text. Set TMPDIR to use another directory, or pass --no-plaintext-temp to forbid this",
            directory.display()
        ));
    });
}

fn say_escaped(line: &str) {
    say(&escape(line));
}

/// Returns the options for an input.
pub fn options(context: &Context, reading: &Reading) -> Result<Options> {
    let mut options = reading.options(access(context)?);
    options.unpacking = context.unpacking.clone();
    options.salvage = context.salvage;
    options.skip_hash_check = context.skip_hash_check;
    Ok(options)
}

/// Returns the options for a job that selects the revision itself, from the moment in its options.
pub fn at_moment(context: &Context, args: &InputAt) -> Result<Options> {
    say_assumed_zone(context, args.when.at);
    let mut options = options(context, &args.input.reading)?;
    options.moment = args.when.moment();
    Ok(options)
}

/// Returns the revision that `--rev`, `--at` or `--before` selects, or 0 for the latest, and
/// changes `reading` to read that state. For a time, also prints which revision was chosen.
pub fn select_revision(
    context: &Context,
    path: &Path,
    reading: &mut Options,
    moment: (i64, At),
) -> Result<i64> {
    past_revision(context, path, reading, moment, false)
}

/// Like [`select_revision`]. With `past`, a time may lie before the last compaction.
pub fn past_revision(
    context: &Context,
    path: &Path,
    reading: &mut Options,
    moment: (i64, At),
    past: bool,
) -> Result<i64> {
    let select = if past { jobs::at::select_past } else { jobs::at::select };
    selected_revision(context, path, reading, moment, select)
}

/// Like [`past_revision`], for the end of a list of changes.
pub fn last_revision(
    context: &Context,
    path: &Path,
    reading: &mut Options,
    moment: (i64, At),
    past: bool,
) -> Result<i64> {
    let select = if past { jobs::at::select_until } else { jobs::at::select };
    selected_revision(context, path, reading, moment, select)
}

/// Implements [`select_revision`] and its variants, which differ in the job that does the `select`.
fn selected_revision(
    context: &Context,
    path: &Path,
    reading: &mut Options,
    (rev, at): (i64, At),
    select: impl Fn(&Path, &Options, Moment, &dyn Progress) -> Result<Selected, Error>,
) -> Result<i64> {
    let Some(moment) = (When { rev, at }).moment() else { return Ok(0) };
    // This comes first, because a wrong zone explains why no revision is found.
    say_assumed_zone(context, at);
    let selected = select(path, reading, moment, &context.ui)?;
    say_chosen_revision(context, at, selected.at, LEFT_OUT);
    *reading = selected.reading;
    Ok(selected.revision)
}

/// Returns the time of `--since`, and the end of the period, which is `--until` or else `at`.
pub fn period(context: &Context, period: Period, at: At) -> Result<(Option<Time>, At)> {
    say_assumed_zone(context, At { at: period.since, before: None });
    let (since, at) = (period.since.map(|it| it.time), At { at: period.until.or(at.at), ..at });
    if let Some((since, end)) = since.zip(at.at.or(at.before)) {
        ensure!(
            since <= end.time,
            "--since {since} is after the end time, {}: swap the two times",
            end.time
        );
    }
    Ok((since, at))
}

/// Returns the options for a comparison of two states, and prints which revisions stand for the
/// given times.
pub fn sides(context: &Context, sides: &Sides) -> Result<jobs::diff::Options> {
    let Sides { before, after, from, to, .. } = sides;
    ensure!(
        after.is_some() || from.is_some() || to.is_some(),
        "specify a second input, or two revisions with --from and --to"
    );

    let mut diff_options = jobs::diff::Options::default();
    diff_options.reading = options(context, &sides.reading.reading())?;
    // A change that may lie between the two times must be listed, so the first state is certainly
    // earlier.
    let from = from.map(|from| When { at: At { at: None, before: from.at.at }, ..from });
    let sides = [from, *to].map(Option::unwrap_or_default);
    sides.iter().for_each(|side| say_assumed_zone(context, side.at));
    let found = diff_options.select(
        before,
        after.as_deref(),
        sides.map(|side| side.moment()),
        &context.ui,
    )?;
    for (side, found) in sides.iter().zip(found) {
        say_chosen_revision(context, side.at, found, "uncertain, but compared");
    }
    Ok(diff_options)
}

/// Prints the time zone that was assumed.
pub fn say_assumed_zone(context: &Context, at: At) {
    at.at.or(at.before).and_then(|moment| moment.zone_note).inspect(|line| context.warn(line));
}

/// What a command does with the uncertain revisions after the chosen one.
pub const LEFT_OUT: &str = "left out";

/// Prints which revision stands for the time of `at`. Later revisions may also have been written
/// before that time, and `treatment` says what the command does with them, such as [`LEFT_OUT`].
pub fn say_chosen_revision(
    context: &Context,
    at: At,
    found: Option<ChosenRevision>,
    treatment: &str,
) {
    let (Some(moment), Some(found)) = (at.at.or(at.before), found) else { return };
    let preposition = if at.before.is_some() { "before" } else { "at" };
    describe_revision(&found, (preposition, treatment), moment.time)
        .iter()
        .for_each(|line| context.warn(line));
}

/// Describes the chosen revision and the next one with their times, and which revisions may be
/// earlier or later than `time`.
fn describe_revision(
    found: &ChosenRevision,
    (preposition, treatment): (&str, &str),
    time: Time,
) -> Vec<String> {
    let ChosenRevision { revision, written, certain, possible, next, .. } = *found;
    let mut lines =
        vec![format!("{preposition} {time}: revision {revision}, written {}", interval(&written))];
    lines.push(match next {
        Some((next, written)) => format!("next revision: {next}, written {}", interval(&written)),
        None => "this is the latest revision".to_owned(),
    });

    let revisions_after = |certain: i64| match possible - certain {
        1 => format!("revision {possible}"),
        _ => format!("revisions {} to {possible}", certain + 1),
    };
    lines.extend(match certain {
        Some(certain) if certain == possible => None,
        _ if revision < possible => {
            Some(format!("{treatment}: {} may also have been written before the requested time", revisions_after(revision)))
        }
        Some(certain) => Some(format!(
            "uncertain: {} may have been written after the requested time, but revision {certain} already existed at that time",
            revisions_after(certain)
        )),
        None => Some(format!(
            "uncertain: revision {revision} and all earlier ones may have been written after the requested time"
        )),
    });
    lines
}
