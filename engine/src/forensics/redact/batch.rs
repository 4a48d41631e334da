//! Renders consecutive pages in parallel, into a buffer that is used again.

use super::{
    page::{Replacements, render},
    survey::{Segment, Survey},
};
use crate::base::parallel;

/// A batch ends after this many bytes, so that it is still in the processor's cache when it is
/// hashed.
const BATCH_BYTES: usize = 2 << 20;
/// Number of segments that one task renders.
const TASK_SEGMENTS: usize = 32;

/// Replaces the content of `batch` with the copy of the next `segments`. It is empty after the last
/// one.
pub(super) fn render_batch(
    survey: &Survey<'_>,
    segments: &mut impl Iterator<Item = Segment>,
    replacements: Replacements<'_>,
    batch: &mut Vec<u8>,
) {
    let len_of = |segment: &Segment| survey.bytes(segment).len();
    let (mut batch_segments, mut len_bytes) = (Vec::new(), 0);
    while len_bytes < BATCH_BYTES
        && let Some(segment) = segments.next()
    {
        len_bytes += len_of(&segment);
        batch_segments.push(segment);
    }
    batch.resize(len_bytes, 0);

    let mut rest = batch.as_mut_slice();
    let tasks = batch_segments.chunks(TASK_SEGMENTS).map(|task| {
        let len_bytes: usize = task.iter().map(len_of).sum();
        (task, rest.split_off_mut(..len_bytes).unwrap_or_default())
    });
    parallel::map_owned(tasks, |(task, mut rest)| {
        for segment in task {
            let out = rest.split_off_mut(..len_of(segment)).unwrap_or_default();
            render(segment.view, segment.first, survey.bytes(segment), replacements, out);
        }
    });
}
