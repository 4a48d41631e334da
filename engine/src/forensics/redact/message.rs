//! Redacts protobuf messages.

use std::ops::Range;

use super::record::{Op, Ops};
use crate::formats::pb::wire::{SpanKind, spans};

/// How to treat a field of a message.
#[derive(Clone, Copy)]
pub(super) enum Field {
    /// A number, which stays.
    Number,
    /// A key that a client wrote.
    Key,
    /// The name of a user or role.
    Name,
    /// Content that must not be copied.
    Secret,
    /// A nested message.
    Message(&'static [(u32, Field)]),
}

/// `mvccpb.KeyValue`.
pub(super) const KEY_VALUE: &[(u32, Field)] = &[
    (1, Field::Key),
    (2, Field::Number),
    (3, Field::Number),
    (4, Field::Number),
    (5, Field::Secret),
    (6, Field::Number),
];
/// `leasepb.Lease`.
pub(super) const LEASE: &[(u32, Field)] =
    &[(1, Field::Number), (2, Field::Number), (3, Field::Number)];
/// `etcdserverpb.AlarmMember`.
pub(super) const ALARM: &[(u32, Field)] = &[(1, Field::Number), (2, Field::Number)];
/// `authpb.User`.
pub(super) const USER: &[(u32, Field)] = &[
    (1, Field::Name),
    (2, Field::Secret),
    (3, Field::Name),
    (4, Field::Message(&[(1, Field::Number)])),
];
/// `authpb.Role`.
pub(super) const ROLE: &[(u32, Field)] = &[
    (1, Field::Name),
    (2, Field::Message(&[(1, Field::Number), (2, Field::Key), (3, Field::Key)])),
];

/// Number of bytes to keep of the first field that cannot be parsed: enough for its tag and a
/// length.
const BROKEN_FIELD_BYTES: usize = 6;

/// Adds the operations for the message `bytes`, which begins at the offset `base` of its page.
/// `is_decodable` says whether it can be decoded; if not, only the bytes between its values stay.
/// Parsing stops at a group, because etcd never writes one.
pub(super) fn add_message_ops(
    bytes: &[u8],
    base: usize,
    schema: &[(u32, Field)],
    is_decodable: bool,
    ops: &mut Ops,
) {
    let mut handled_to = 0;
    for span in spans(bytes) {
        let span = match span {
            Ok(span) if span.kind != SpanKind::Group => span,
            _ => {
                let kept_end = bytes.len().min(handled_to + BROKEN_FIELD_BYTES);
                ops.push(Op::Keep, shifted(handled_to..kept_end, base));
                ops.push(Op::Filler, shifted(kept_end..bytes.len(), base));
                return;
            }
        };

        let field = schema.iter().find(|(number, _)| *number == span.field);
        let field = field.map(|(_, field)| *field).filter(|_| is_decodable);
        let op = match (span.kind, field) {
            (SpanKind::Varint, Some(Field::Number)) => Op::Keep,
            (SpanKind::Varint, _) => Op::ZeroVarint,
            (SpanKind::Fixed | SpanKind::Group, _) => Op::Zero,
            (SpanKind::Bytes, Some(Field::Key)) => Op::Key,
            (SpanKind::Bytes, Some(Field::Name)) => Op::Name,
            (SpanKind::Bytes, Some(Field::Message(schema))) => {
                ops.push(Op::Keep, shifted(handled_to..span.value.start, base));
                handled_to = span.value.end;
                let inner = bytes.get(span.value.clone()).unwrap_or_default();
                add_message_ops(inner, base + span.value.start, schema, is_decodable, ops);
                continue;
            }
            (SpanKind::Bytes, _) => Op::Filler,
        };
        if op != Op::Keep {
            ops.push(Op::Keep, shifted(handled_to..span.value.start, base));
            ops.push(op, shifted(span.value.clone(), base));
            handled_to = span.value.end;
        }
    }
    ops.push(Op::Keep, shifted(handled_to..bytes.len(), base));
}

fn shifted(range: Range<usize>, by: usize) -> Range<usize> {
    range.start + by..range.end + by
}
