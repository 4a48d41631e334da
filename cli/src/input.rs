//! Converts the arguments about inputs to the engine's options.

use std::{path::Path, sync::Once};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    archive::Unpacking,
    jobs::{self, at::At as Found},
    member::{Options, is_continuous},
    source::{Access, FaultGuard},
    time::Time,
};

use crate::{
    args::{At, Global, Reading, Sides},
    context::Context,
    exit::say,
    output::{escape, interval},
    secret,
    ui::Ui,
};

/// Returns how to read the files of an input.
pub fn access(context: &Context) -> Result<Access> {
    use anyhow::Context as _;
    Ok(if context.global.no_mmap {
        Access::Read
    } else {
        Access::Map(FaultGuard::install().context("map files; --no-mmap avoids this")?)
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
    unpacking.identities.ask_passphrase(secret::passphrase);
    unpacking.choose_entry(global.entry.clone());
    unpacking.limit(global.max_unpacked);
    unpacking.ask_before_disk(if global.no_plaintext_temp { |_| false } else { announce });
    #[cfg(feature = "stores")]
    {
        let warn = if global.quiet { |_: &str| {} } else { say_escaped };
        let user = crate::stores::User { has_stopped: ui.stop_of_transfers(), warn };
        unpacking.stores = Some(std::sync::Arc::new(crate::stores::Buckets::new(user)));
    }
    Ok(unpacking)
}

/// Says once that plaintext goes to `directory`, also with `--quiet`, and agrees.
fn announce(directory: &Path) -> bool {
    static SAID: Once = Once::new();
    SAID.call_once(|| {
        say_escaped(&format!(
            "warning: the content of an encrypted backup goes to a temporary file in {} in clear; TMPDIR chooses another directory, and --no-plaintext-temp refuses instead",
            directory.display()
        ));
    });
    true
}

fn say_escaped(line: &str) {
    say(&escape(line));
}

/// Returns the options for an input.
pub fn options(context: &Context, reading: &Reading) -> Result<Options> {
    let mut options = reading.options(access(context)?);
    options.unpacking = context.unpacking.clone();
    Ok(options)
}

/// Returns the revision that a command uses: `revision`, or the one that `at` selects, which it prints. A continuous archive
/// is opened at that time instead, so `reading` gets it.
pub fn revision(
    context: &Context,
    path: &Path,
    reading: &mut Options,
    (revision, at): (i64, At),
) -> Result<i64> {
    reading.moment = at.moment();
    if reading.moment.is_some() && is_continuous(path, &reading.unpacking) {
        say_understood(context, at);
        return Ok(revision);
    }
    let find = |time, is_before| {
        let job = if is_before { jobs::at::before } else { jobs::at::at };
        Ok(job(path, reading, time, &context.ui)?.answer)
    };
    Ok(by_time(context, at, find)?.unwrap_or(revision))
}

/// Returns the options for two states.
pub fn sides(context: &Context, sides: &Sides) -> Result<jobs::diff::Options> {
    let Sides { before, after, from, to, .. } = sides;
    ensure!(
        after.is_some() || from.is_some() || to.is_some(),
        "give a second input, or two revisions with --from and --to"
    );
    let mut both = jobs::diff::Options::default();
    both.reading = options(context, &sides.reading.reading())?;
    both.moments = [*from, *to].map(|side| side?.1.moment());
    let find = |path, moment| revision(context, path, &mut both.reading.clone(), moment);
    both.from = from.map(|from| find(before, from)).transpose()?;
    both.to = to.map(|to| find(after.as_ref().unwrap_or(before), to)).transpose()?;
    Ok(both)
}

/// Prints the time zone that was assumed.
pub fn say_understood(context: &Context, at: At) {
    at.at.or(at.before).and_then(|moment| moment.understood).inspect(|line| context.warn(line));
}

/// If `at` has a time, prints how it was understood and which revision stands for it, and returns that revision. `find`
/// gets the time, and whether the revision must certainly be older.
pub fn by_time(
    context: &Context,
    at: At,
    find: impl FnOnce(Time, bool) -> Result<Found>,
) -> Result<Option<i64>> {
    let Some(moment) = at.at.or(at.before) else { return Ok(None) };
    // This comes first, because a wrong zone explains why no revision is found.
    say_understood(context, at);
    let found = find(moment.time, at.before.is_some())?;
    let word = if at.before.is_some() { "before" } else { "at" };
    describe(&found, word, moment.time).iter().for_each(|line| context.warn(line));
    Ok(Some(found.revision))
}

/// Describes the chosen revision and the next one with their times, and which revisions may be earlier or later than
/// `time`.
fn describe(found: &Found, word: &str, time: Time) -> Vec<String> {
    let Found { revision, written, certain, possible, next, .. } = *found;
    let mut lines =
        vec![format!("{word} {time}: revision {revision}, written {}", interval(&written))];
    lines.push(match next {
        Some((next, written)) => format!("next revision: {next}, written {}", interval(&written)),
        None => "it is the latest revision".to_owned(),
    });
    let after = |certain: i64| match possible - certain {
        1 => format!("revision {possible}"),
        _ => format!("revisions {} to {possible}", certain + 1),
    };
    lines.extend(match certain {
        Some(certain) if certain == possible => None,
        Some(certain) if certain == revision => {
            Some(format!("left out: {} may have been written earlier too", after(certain)))
        }
        Some(certain) => Some(format!(
            "uncertain: {} may have been written later; revision {certain} was not",
            after(certain)
        )),
        None => Some(format!(
            "uncertain: revision {revision} and all earlier ones may have been written later"
        )),
    });
    lines
}
