//! Stores the times in a value as a note in the outline of a compressed snapshot, in which values
//! are replaced by their positions. The note spares the clock a second pass over the file.

use std::time::Duration;

use prost::encoding::{decode_varint, encode_varint};

use super::{
    object::Timestamps,
    records::{Times, read_times},
};
use crate::base::time::Time;

/// Appends the times in the `value` of `key` to `out`, as varints. A missing time is 0, and is left
/// out at the end. Any other is its nanoseconds plus 1, followed by its seconds.
pub(crate) fn note(key: &[u8], value: &[u8], out: &mut Vec<u8>) {
    let (Timestamps { created, changed }, node) = read_times(key, value);
    let fields = [created, changed, node.map(|(_, renewed)| renewed)];

    let count = fields.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
    for time in fields.into_iter().take(count) {
        let nanos = time.map(|time| time.since(time.whole()).subsec_nanos());
        encode_varint(nanos.map_or(0, |nanos| u64::from(nanos) + 1), out);
        time.inspect(|time| encode_varint(time.seconds().cast_unsigned(), out));
    }
}

/// Reads what [`note`] has written for `key`.
pub(super) fn read_note<'k>(key: &'k [u8], mut note: &[u8]) -> Times<'k> {
    let [created, changed, renewed] = std::array::from_fn(|_| {
        note.first()?;
        let nanos = Duration::from_nanos(decode_varint(&mut note).ok()?.checked_sub(1)?);
        Some(Time::from_seconds(decode_varint(&mut note).ok()?.cast_signed()).plus(nanos))
    });
    (Timestamps { created, changed }, key.rsplit(|byte| *byte == b'/').next().zip(renewed))
}
