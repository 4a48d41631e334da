//! Reads a few facts from the db of a member that may be running.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use super::Options;
use crate::{
    base::{limits::Limits, source::Source},
    keyspace::{schema::Store, snapshot::Image},
};

/// Runs `query` on the db at `path`, without its WAL. etcd may be writing to the db, so the query
/// is repeated if the file has changed meanwhile. Returns `None` if it fails, or if no attempt is
/// undisturbed.
pub(crate) fn query_db<T, E>(
    path: &Path,
    reading: &Options,
    query: impl Fn(&Store<'_>) -> Result<T, E>,
) -> Option<T> {
    const ATTEMPTS: usize = 10;
    // A slow query never fits between two commits, so there is no point in repeating it.
    const RETRY_PERIOD: Duration = Duration::from_secs(2);

    let deadline = Instant::now() + RETRY_PERIOD;
    let attempts =
        (0..ATTEMPTS).take_while(|attempt| *attempt == 0 || Instant::now() < deadline).map(|_| {
            let source = Source::open(path, reading.access).ok()?;
            let db = Image::of_member(source.bytes()).db(Limits::default()).ok();
            let answer = db.and_then(|db| query(&Store::new(db)).ok());
            source.check().ok().map(|()| answer)
        });
    attempts.flatten().next()?
}
