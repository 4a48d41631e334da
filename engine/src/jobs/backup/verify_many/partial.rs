//! Verifies some chunks of a compressed snapshot, and remembers where the next run continues.

use std::{
    hash::{BuildHasher as _, RandomState},
    io,
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use super::Options;
use crate::{
    base::progress::Progress,
    error::{Error, ErrorKind},
    input::container::Container,
    input::shelf::Note,
    jobs::{
        Answered, ask_without_decompressing,
        backup::{
            empty::empty_store_warning,
            verify::{Verified, check_node_files, verify},
        },
    },
    keyspace::snapshot::Verification,
};

/// Which chunks of one backup a run checks.
struct ChunkBudget {
    /// The chunk to start at, or `None` for a random one.
    first_chunk: Option<usize>,
    share_of_chunks: f64,
    started: Instant,
    time_limit: Option<Duration>,
}

impl ChunkBudget {
    fn has_time_left(&self) -> bool {
        self.time_limit.is_none_or(|limit| self.started.elapsed() < limit)
    }
}

/// How far a run came in one backup.
struct ChunkCursor {
    next_chunk: usize,
    has_passed_end: bool,
}

impl ChunkCursor {
    const AFTER_FULL_VERIFICATION: Self = Self { next_chunk: 0, has_passed_end: true };
}

/// Verifies a part of the backup at `path` if the options limit the work and its format allows
/// that, and otherwise all of it. Records the result in `checkpoint`.
pub(super) fn verify_fully_or_partly(
    path: &Path,
    options: &Options,
    time_limit: Option<Duration>,
    checkpoint: Option<&mut Note>,
    progress: &dyn Progress,
) -> Result<Answered<Verified>, Error> {
    let is_limited = options.subset.is_some() || time_limit.is_some();
    let is_known_damaged = checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.damaged);

    // A part of a backup that is known to be damaged would be called intact.
    let mut cursor = ChunkCursor::AFTER_FULL_VERIFICATION;
    let partial_result = if is_limited && !is_known_damaged {
        let budget = ChunkBudget {
            first_chunk: checkpoint.as_ref().map(|checkpoint| checkpoint.next_chunk),
            share_of_chunks: options.subset.unwrap_or(1.0),
            started: Instant::now(),
            time_limit,
        };
        verify_partly(path, options, &budget, &mut cursor, progress).transpose()
    } else {
        None
    };
    let result = partial_result.unwrap_or_else(|| verify(path, &options.each, progress));

    if let Some(checkpoint) = checkpoint {
        update_checkpoint(checkpoint, &result, &cursor);
    }
    result
}

/// Records `result` and the position for the next run. An error that says nothing about the
/// backup's content changes nothing.
fn update_checkpoint(
    checkpoint: &mut Note,
    result: &Result<Answered<Verified>, Error>,
    cursor: &ChunkCursor,
) {
    let is_damaged = match result {
        Ok(answered) => !answered.answer.sound,
        Err(error) if matches!(error.kind(), ErrorKind::Damage | ErrorKind::NotEtcd) => true,
        Err(_) => return,
    };

    checkpoint.next_chunk = cursor.next_chunk;
    checkpoint.damaged = is_damaged;
    if is_damaged {
        checkpoint.verified = None;
    } else if cursor.has_passed_end {
        checkpoint.verified = Some(SystemTime::now().into());
    }
}

/// Checks the chunks that `budget` allows, and the node files. Returns `None` unless the input is a
/// compressed snapshot with intact metadata.
fn verify_partly(
    path: &Path,
    options: &Options,
    budget: &ChunkBudget,
    cursor: &mut ChunkCursor,
    progress: &dyn Progress,
) -> Result<Option<Answered<Verified>>, Error> {
    let reading = &options.each.reading;

    let answered =
        ask_without_decompressing(path, reading, progress, |container, metadata, file_kind| {
            let Some(mut verification) = check_some_chunks(container, budget, cursor, progress)?
            else {
                return Ok(None);
            };
            verification.add_findings_outside_checks(empty_store_warning(metadata.revision));
            Ok(Some((verification, file_kind)))
        })?;
    let Some(Answered { answer: (mut verification, file_kind), committed, state }) = answered
    else {
        return Ok(None);
    };

    check_node_files(path, Some(file_kind), None, reading, &mut verification, progress)?;
    Ok(Some(Answered { answer: Verified::new(path, verification), committed, state }))
}

/// Checks consecutive chunks, wrapping around at the end, until `budget` is used up. Checks at
/// least one, and returns `None` if there are none.
fn check_some_chunks(
    container: &Container,
    budget: &ChunkBudget,
    cursor: &mut ChunkCursor,
    progress: &dyn Progress,
) -> io::Result<Option<Verification>> {
    let chunk_count = container.chunks();
    if chunk_count == 0 {
        return Ok(None);
    }

    let random_chunk = || RandomState::new().hash_one(0) as usize;
    let first_chunk = budget.first_chunk.unwrap_or_else(random_chunk) % chunk_count;
    let share = budget.share_of_chunks;
    let wanted_count = ((chunk_count as f64 * share).ceil() as usize).clamp(1, chunk_count);
    progress.begin("verify", (container.plain_bytes() as f64 * share) as u64);

    let mut checked_count = 0;
    let chunk_numbers = (0..wanted_count)
        .take_while(|offset| *offset == 0 || budget.has_time_left())
        .inspect(|_| checked_count += 1)
        .map(|offset| (first_chunk + offset) % chunk_count);
    // The chunks are decompressed too, and their bytes are discarded.
    let checked = container.check_chunks(chunk_numbers, Some(&|_, _| Ok(())), progress)?;

    cursor.next_chunk = (first_chunk + checked_count) % chunk_count;
    cursor.has_passed_end = first_chunk + checked_count >= chunk_count;

    let detail = format!(
        "checked only the checksums of the index, the metadata and {checked_count} of {chunk_count} chunks (from chunk {first_chunk} onward)"
    );
    let mut verification = Verification::default();
    verification.add("archive", detail, checked.findings);
    Ok(Some(verification))
}
