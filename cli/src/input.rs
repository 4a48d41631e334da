//! Converts the arguments about inputs to the engine's options.

use std::path::Path;

use anyhow::Result;
use etcdsnap_engine::{
    archive::Unpacking,
    jobs::{self, at::At as Found},
    member::Options,
    source::{Access, FaultGuard},
    time::Time,
};

use crate::{
    args::{At, Global, Reading},
    context::Context,
    output::interval,
    secret,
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
pub fn unpacking(global: &Global) -> Result<Unpacking> {
    let mut unpacking = Unpacking::default();
    global.identity.iter().try_for_each(|file| unpacking.identities.add_file(file))?;
    unpacking.identities.ask_passphrase(secret::passphrase);
    (unpacking.entry, unpacking.most_bytes) = (global.entry.clone(), global.max_unpacked);
    #[cfg(feature = "stores")]
    unpacking.stores.replace(std::sync::Arc::new(crate::stores::Buckets::default()));
    Ok(unpacking)
}

/// Returns the options for an input.
pub fn options(context: &Context, reading: &Reading) -> Result<Options> {
    let mut options = reading.options(access(context)?);
    options.unpacking = context.unpacking.clone();
    Ok(options)
}

/// Returns the revision that a command uses: `revision`, or the latest one at the time `at`, which it prints.
pub fn revision(
    context: &Context,
    path: &Path,
    reading: &Reading,
    (revision, at): (i64, At),
) -> Result<i64> {
    let Some(time) = at.at else { return Ok(revision) };
    let found = jobs::at::at(path, &options(context, reading)?, time, &context.ui)?.answer;
    Ok(chosen(context, &found, time))
}

/// Prints which revision stands for `time`, and returns it.
pub fn chosen(context: &Context, found: &Found, time: Time) -> i64 {
    describe(found, time).iter().for_each(|line| context.warn(line));
    found.revision
}

/// Describes the chosen revision and the next one with their times, and which later revisions may also have existed
/// at `time`.
fn describe(found: &Found, time: Time) -> Vec<String> {
    let Found { revision, written, certain, next, .. } = found;
    let mut lines = vec![format!("at {time}: revision {revision}, written {}", interval(written))];
    lines.push(match next {
        Some((next, written)) => format!("next revision: {next}, written {}", interval(written)),
        None => "it is the latest revision".to_owned(),
    });
    let uncertain = match certain {
        Some(certain) if certain == revision => None,
        Some(certain) => Some((certain + 1, format!("; revision {certain} was not"))),
        None => {
            lines.push(format!(
                "uncertain: revision {revision} and all earlier ones may have been written later"
            ));
            None
        }
    };
    if let Some((first, but)) = uncertain {
        let which = match *revision - first {
            0 => format!("revision {revision}"),
            _ => format!("revisions {first} to {revision}"),
        };
        lines.push(format!("uncertain: {which} may have been written later{but}"));
    }
    lines
}
