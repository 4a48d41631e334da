//! Decodes records, and requests the following ones from memory in the meantime.
//!
//! In the order of their keys, records are spread over the whole file, so the processor cannot predict them.

use crate::{
    base::source::prefetch, formats::pb::wire::KeyValueRef, kubernetes::kube::view::Scout,
};

/// How many records are under way. Each takes one step while another one is formatted.
const STEPS: usize = 4;
/// How many bytes one call of [`prefetch`] requests.
const FETCHED: usize = 128;

/// Decodes `records` in order; `None` stands for one that is damaged. `are_pods` requests what the row of a pod needs.
pub(super) fn decoded<'v>(
    records: &[&'v [u8]],
    are_pods: bool,
) -> impl Iterator<Item = Option<KeyValueRef<'v>>> {
    let mut scouts: [Option<Scout<'_>>; STEPS] = Default::default();
    let mut decoded = [None; STEPS];
    let step = move |at: usize| {
        records.get(at + 1).inspect(|soon| request(soon.get(..2 * FETCHED).unwrap_or(soon)));
        scouts[at % STEPS] = None;
        scouts.iter_mut().flatten().for_each(|scout| scout.step(request));
        let next = records.get(at).and_then(|record| KeyValueRef::decode(record).ok());
        scouts[at % STEPS] = next.filter(|_| are_pods).and_then(|kv| Scout::new(kv.value, request));
        let oldest = std::mem::replace(&mut decoded[at % STEPS], next);
        (at >= STEPS).then_some(oldest)
    };
    (0..records.len() + STEPS).filter_map(step)
}

#[inline(always)]
fn request(bytes: &[u8]) {
    // With a constant length, each call is two instructions.
    let (chunks, rest) = bytes.as_chunks::<FETCHED>();
    chunks.iter().for_each(|chunk| prefetch(chunk));
    prefetch(rest);
}
