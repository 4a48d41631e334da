//! Options and messages that the `kube` commands share.

use anyhow::Result;
use etcdsnap_engine::jobs::{Closed, kube::Options};

use super::Context;
use crate::{args::kube::Input, input, output::escape};

/// Converts the arguments to the engine's options.
pub fn options(context: &Context, args: &Input) -> Result<Options> {
    let mut options = Options::default();
    options.reading = input::options(context, &args.objects.reading)?;
    let revision = (args.objects.rev, args.objects.at);
    options.revision = input::revision(context, &args.path, &args.objects.reading, revision)?;
    options.encryption_config = args.objects.encryption_config.clone();
    Ok(options)
}

/// Warns about objects that could not be read, and gives the reasons.
pub fn say_closed(context: &Context, args: &Input, closed: &[Closed]) {
    for Closed { resource, reason, objects, .. } in closed {
        let (resource, reason) = (escape(resource), escape(reason));
        context.warn(&format!("warning: {resource}: {objects} not looked at: {reason}"));
    }
    offer_key(context, args, closed.len());
}

/// Suggests an encryption configuration if `unreadable` objects could not be read without one.
pub fn offer_key(context: &Context, args: &Input, unreadable: usize) {
    if unreadable > 0 && args.objects.encryption_config.is_none() {
        context.warn("note: --encryption-config opens what an API server encrypted");
    }
}

/// Formats the first `most` of `words`, and the number of the others.
pub fn some(words: &[String], most: usize) -> String {
    let shown: Vec<_> = words.iter().take(most).map(|word| escape(word)).collect();
    let shown = shown.join(", ");
    match words.len().saturating_sub(most) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
