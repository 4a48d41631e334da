//! All changes, in revision order.

use std::path::Path;

use crate::{
    base::progress::Progress,
    error::{Cause, Error},
    input::{clock::Clock, member},
    jobs::{Answered, Change, Long, Sink, ask, reading::sink::full},
    keyspace::mvcc::{
        has_prefix,
        log::{Span, changes},
    },
};

/// Selects the changes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read.
    pub reading: member::Options,
    /// The range of revisions.
    pub span: Span,
    /// Include only keys with this prefix.
    pub prefix: Vec<u8>,
    /// Whether to omit values.
    pub no_values: bool,
}

/// Facts that are known before the first change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// Revision of the last compaction; −1 if the history was never compacted.
    pub compact_revision: i64,
}

/// Lists the changes in revision order. Calls `begin` to create a sink, and `render`, from several threads at once, to
/// convert each change for it.
///
/// # Errors
/// If the input cannot be read, a page or record is damaged, a revision is compacted or in the future, or the sink
/// fails.
pub fn log<T: Send, S: Sink<T>>(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
    render: impl Fn(Change) -> T + Sync,
    begin: impl Fn() -> S,
) -> Result<Answered<Long<Head, S>>, Error> {
    if let (Some(from), Some(to)) = (options.span.from, options.span.to)
        && from > to
    {
        let message = format!("invalid range: revision {from} is after revision {to}");
        return Err(Cause::Option(message.into()).into());
    }
    let Span { from, to } = options.span;
    let reading = options
        .reading
        .at_revision(to.unwrap_or_default())
        .with_changes(from.unwrap_or_default(), &options.prefix);
    ask(path, &reading, progress, |input| {
        let space = input.key_space(progress)?;
        let head = Head { compact_revision: space.compact_revision() };
        let clock = Clock::read(input, progress)?;
        let (committed, mut sink) = (input.committed(), begin());
        changes(
            &space,
            &options.span,
            progress,
            |records| {
                let mut made = Vec::new();
                for record in records {
                    let record = record?;
                    if has_prefix(record.kv.key, &options.prefix) {
                        let shown = (true, !options.no_values);
                        let change = Change::of(&record, shown, committed, &clock);
                        made.push(render(Change { committed: Some(committed), ..change }));
                    }
                }
                Ok(made)
            },
            |made| made.into_iter().try_for_each(|made| sink.push(made)).map_err(full),
        )?;
        Ok(Long { head, sink })
    })
}
