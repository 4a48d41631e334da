//! Decodes records, and prefetches the following ones in the meantime.
//!
//! In the order of their keys, records are spread over the whole file, so the processor cannot
//! predict them.

use crate::{
    base::source::prefetch, formats::pb::wire::KeyValueRef, kubernetes::kube::view::Scout,
};

/// Number of records that are being prefetched at a time. Each of them advances by one step while
/// the caller formats another record.
const PIPELINE_DEPTH: usize = 4;
/// How many bytes one call of [`prefetch`] requests.
const PREFETCH_BYTES: usize = 128;

/// Decodes `records` in order, and yields `None` for one that is damaged. With `are_pods`, a
/// [`Scout`] also prefetches the parts of each value that a Pod's table row needs.
pub(super) fn decode_records<'v>(
    records: &[&'v [u8]],
    are_pods: bool,
) -> impl Iterator<Item = Option<KeyValueRef<'v>>> {
    let mut scouts: [Option<Scout<'_>>; PIPELINE_DEPTH] = Default::default();
    let mut decoded = [None; PIPELINE_DEPTH];
    let step = move |position: usize| {
        records.get(position + 1).inspect(|upcoming| {
            prefetch_all(upcoming.get(..2 * PREFETCH_BYTES).unwrap_or(upcoming))
        });
        scouts[position % PIPELINE_DEPTH] = None;
        scouts.iter_mut().flatten().for_each(|scout| scout.step(prefetch_all));
        let next = records.get(position).and_then(|record| KeyValueRef::decode(record).ok());
        scouts[position % PIPELINE_DEPTH] =
            next.filter(|_| are_pods).and_then(|kv| Scout::new(kv.value, prefetch_all));
        let oldest = std::mem::replace(&mut decoded[position % PIPELINE_DEPTH], next);
        (position >= PIPELINE_DEPTH).then_some(oldest)
    };
    (0..records.len() + PIPELINE_DEPTH).filter_map(step)
}

#[inline(always)]
fn prefetch_all(bytes: &[u8]) {
    // With a constant length, each call is two instructions.
    let (chunks, rest) = bytes.as_chunks::<PREFETCH_BYTES>();
    chunks.iter().for_each(|chunk| prefetch(chunk));
    prefetch(rest);
}
