//! Finds the parts of a stored pod that its row needs, so that they can be prefetched into the
//! processor's cache.
//!
//! A row needs a quarter of a pod. The place of each part is only known once the length of the
//! previous one has arrived. So a [`Scout`] takes one step at a time, and the caller formats
//! another pod while the bytes are loaded.

use super::usual::{MAGIC, next};

/// A field of this length ends beyond the bytes that were requested with its start.
const LONG_FIELD_BYTES: usize = 256;
/// The short fields at the end of a spec, such as tolerations, have about this length.
const END_OF_SPEC_BYTES: usize = 384;
/// At most this much of a status is requested.
const MAX_STATUS_BYTES: usize = 2048;

/// Walks over a pod. It only gives hints: a wrong one costs time, but changes no row.
#[derive(Debug, Default)]
pub(crate) struct Scout<'a> {
    /// The fields of the pod after the metadata, until the spec has been found.
    pod: &'a [u8],
    /// The remaining fields of the metadata and of the spec.
    messages: [&'a [u8]; 2],
}

impl<'a> Scout<'a> {
    /// Starts at a value whose first bytes have arrived. Passes the bytes that the next step reads
    /// to `prefetch`.
    pub(crate) fn new(value: &'a [u8], prefetch: impl Fn(&[u8])) -> Option<Self> {
        let mut envelope = value.strip_prefix(MAGIC)?;
        next(&mut envelope)?;
        let mut pod = next(&mut envelope)?.1.bytes?;
        let metadata = next(&mut pod)?.1.bytes?;
        prefetch(first_bytes(metadata, 3 * LONG_FIELD_BYTES));
        prefetch(first_bytes(pod, LONG_FIELD_BYTES + LONG_FIELD_BYTES / 2));
        Some(Self { pod, messages: [metadata, &[]] })
    }

    /// Skips the next long field of the metadata and of the spec, and requests what follows them.
    pub(crate) fn step(&mut self, prefetch: impl Fn(&[u8])) {
        let mut pod = std::mem::take(&mut self.pod);
        if let Some(spec) = next(&mut pod).and_then(|(_, spec)| spec.bytes) {
            prefetch(spec.rchunks(END_OF_SPEC_BYTES).next().unwrap_or_default());
            prefetch(first_bytes(pod, MAX_STATUS_BYTES));
            self.messages[1] = spec;
        }
        for message in &mut self.messages {
            let mut rest = *message;
            while rest.len() > END_OF_SPEC_BYTES
                && let Some((_, field)) = next(&mut rest)
            {
                if field.bytes.is_some_and(|bytes| bytes.len() >= LONG_FIELD_BYTES) {
                    prefetch(first_bytes(rest, 1));
                    break;
                }
            }
            *message = rest;
        }
    }
}

fn first_bytes(bytes: &[u8], length: usize) -> &[u8] {
    bytes.get(..length).unwrap_or(bytes)
}
