//! Package etcdserverpb: transactions (`api/etcdserverpb/rpc.proto`), without recursion.
//!
//! A transaction can contain other transactions. Servers up to 3.6 decode any depth, 3.7 decodes
//! [`MAX_MESSAGE_DEPTH`]. Here all of them are in a single list, each before the ones that it
//! contains. So decoding, encoding, copying, comparing and dropping a deeply nested transaction
//! cannot overflow the stack.

use prost::{
    DecodeError, Message,
    bytes::{Buf, BufMut},
    encoding::{
        DecodeContext, WireType, check_wire_type, decode_varint, encode_key, encode_varint,
        encoded_len_varint, key_len, skip_field,
    },
};

use super::{
    kvpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest},
    wire::{SpanKind, spans},
};

/// Maximum nesting depth of messages that 3.7 decodes, including the outermost message.
pub const MAX_MESSAGE_DEPTH: usize = 10_000;

// The field numbers of `TxnRequest`.
const TXN_COMPARE: u32 = 1;
const TXN_SUCCESS: u32 = 2;
const TXN_FAILURE: u32 = 3;

// The field numbers of `RequestOp`.
const OP_RANGE: u32 = 1;
const OP_PUT: u32 = 2;
const OP_DELETE_RANGE: u32 = 3;
const OP_TXN: u32 = 4;

/// Identifies a transaction in a [`TxnRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TxnId(usize);

impl TxnId {
    /// The transaction that contains all others.
    pub const OUTERMOST: Self = Self(0);

    /// Returns the position of the transaction in the list of its request.
    pub fn index(self) -> usize {
        self.0
    }
}

/// A request in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// A read.
    Range(RangeRequest),
    /// A put.
    Put(PutRequest),
    /// A deletion.
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    Txn(TxnId),
}

/// An operation of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestOp {
    /// The request.
    pub request: Option<Request>,
}

impl From<Request> for RequestOp {
    fn from(request: Request) -> Self {
        Self { request: Some(request) }
    }
}

/// A single transaction, without the nested ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// The conditions.
    pub compare: Vec<Compare>,
    /// Operations to run if all conditions hold.
    pub success: Vec<RequestOp>,
    /// Operations to run otherwise.
    pub failure: Vec<RequestOp>,
}

impl Txn {
    /// Returns the operations of the success branch or of the failure branch.
    pub fn branch(&self, success: bool) -> &[RequestOp] {
        if success { &self.success } else { &self.failure }
    }

    /// Returns the operations of both branches.
    pub fn ops(&self) -> impl Iterator<Item = &RequestOp> {
        self.success.iter().chain(&self.failure)
    }

    /// Returns the ids of the transactions that are directly nested in either branch.
    fn nested(&self) -> impl Iterator<Item = TxnId> {
        self.ops().filter_map(|op| match op.request {
            Some(Request::Txn(id)) => Some(id),
            _ => None,
        })
    }
}

/// A transaction with all transactions nested in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnRequest {
    /// Never empty. A nested transaction comes after the one that contains it.
    txns: Vec<Txn>,
}

impl Default for TxnRequest {
    fn default() -> Self {
        Self { txns: vec![Txn::default()] }
    }
}

impl From<Txn> for TxnRequest {
    fn from(outermost: Txn) -> Self {
        Self { txns: vec![outermost] }
    }
}

impl TxnRequest {
    /// Returns the transaction that contains all others.
    pub fn outermost(&self) -> &Txn {
        // The list is never empty.
        static EMPTY: Txn = Txn { compare: Vec::new(), success: Vec::new(), failure: Vec::new() };
        self.txns.first().unwrap_or(&EMPTY)
    }

    /// Returns the transaction `id` that is nested in `parent`, or `None` if the id belongs to
    /// another request.
    pub fn nested(&self, parent: TxnId, id: TxnId) -> Option<&Txn> {
        // Ids must increase, so following them always ends, even if they are invalid.
        if id > parent { self.txns.get(id.0) } else { None }
    }

    /// Returns the number of transactions, including the outermost one.
    pub fn count(&self) -> usize {
        self.txns.len()
    }

    /// Appends `inner` to a branch of `parent` and returns its id.
    pub fn nest(&mut self, parent: TxnId, success: bool, inner: Txn) -> TxnId {
        let id = TxnId(self.txns.len());
        if let Some(parent) = self.txns.get_mut(parent.0) {
            let branch = if success { &mut parent.success } else { &mut parent.failure };
            branch.push(Request::Txn(id).into());
        }
        self.txns.push(inner);
        id
    }

    /// Returns the nesting level of each transaction: 1 for the outermost, and 0 for one that
    /// cannot be reached from it.
    fn levels(&self) -> Vec<usize> {
        let mut levels = vec![0_usize; self.txns.len()];
        if let Some(outermost) = levels.first_mut() {
            *outermost = 1;
        }
        for (index, txn) in self.txns.iter().enumerate() {
            let level = levels.get(index).copied().unwrap_or_default();
            for id in txn.nested().filter(|id| level > 0 && id.0 > index) {
                if let Some(nested_level) = levels.get_mut(id.0) {
                    *nested_level = level.saturating_add(1);
                }
            }
        }
        levels
    }

    /// Returns all transactions, each after the ones that it contains.
    pub fn innermost_first(&self) -> impl Iterator<Item = (TxnId, &Txn)> {
        self.txns.iter().enumerate().rev().map(|(index, txn)| (TxnId(index), txn))
    }

    /// Returns all transactions with their nesting levels, each before the ones that it contains.
    /// The outermost has level 1.
    pub fn iter(&self) -> impl Iterator<Item = (usize, TxnId, &Txn)> {
        let txns = self.levels().into_iter().zip(&self.txns).enumerate();
        txns.filter(|(_, (level, _))| *level > 0)
            .map(|(index, (level, txn))| (level, TxnId(index), txn))
    }

    /// Returns the nesting depth of protobuf messages, counted from the request that contains the
    /// transaction. It is 2 for a transaction without conditions and operations.
    pub fn message_depth(&self) -> usize {
        let depth = |(level, _, txn): (usize, TxnId, &Txn)| {
            // Each level takes two messages: the transaction, and the operation or request around
            // it.
            let txn_depth = level.saturating_mul(2);
            let has_requests = txn.ops().any(|op| op.request.is_some());
            let has_children = !txn.compare.is_empty() || txn.ops().next().is_some();
            txn_depth.saturating_add(if has_requests { 2 } else { usize::from(has_children) })
        };
        self.iter().map(depth).max().unwrap_or_default()
    }

    /// Returns whether messages are nested more than `max_depth` levels deep, counted as in
    /// [`TxnRequest::message_depth`].
    pub fn is_deeper_than(&self, max_depth: usize) -> bool {
        // Most transactions contain no others; for these, skip the exact computation.
        self.count().saturating_mul(2).saturating_add(2) > max_depth
            && self.message_depth() > max_depth
    }

    /// Decodes field `tag` of the transaction at `parent` from `bytes`, with everything nested in
    /// it.
    fn decode_tree(&mut self, parent: usize, tag: u32, bytes: &[u8]) -> Result<(), DecodeError> {
        let mut undecoded_txns = Vec::new();
        self.decode_field(parent, tag, bytes, &mut undecoded_txns)?;

        while let Some((txn_index, bytes)) = undecoded_txns.pop() {
            for span in spans(bytes) {
                let span = span.map_err(|error| decode_error(error.to_string()))?;
                if let TXN_COMPARE..=TXN_FAILURE = span.field {
                    let body = message_body(bytes, &span)?;
                    self.decode_field(txn_index, span.field, body, &mut undecoded_txns)?;
                }
            }
        }
        Ok(())
    }

    /// Decodes one `compare`, `success` or `failure` field of a protobuf `TxnRequest`, and adds it
    /// to the transaction at `txn_index`. A nested transaction only gets an empty slot and is
    /// queued in `undecoded_txns`, because recursion could overflow the stack.
    fn decode_field<'b>(
        &mut self,
        txn_index: usize,
        tag: u32,
        bytes: &'b [u8],
        undecoded_txns: &mut Vec<(usize, &'b [u8])>,
    ) -> Result<(), DecodeError> {
        let mut op = RequestOp::default();
        if tag != TXN_COMPARE {
            // The request is a `oneof`, so the last known field wins.
            for span in spans(bytes) {
                let span = span.map_err(|error| decode_error(error.to_string()))?;
                let OP_RANGE..=OP_TXN = span.field else { continue };
                let body = message_body(bytes, &span)?;
                op.request = Some(match span.field {
                    OP_RANGE => Request::Range(RangeRequest::decode(body)?),
                    OP_PUT => Request::Put(PutRequest::decode(body)?),
                    OP_DELETE_RANGE => Request::DeleteRange(DeleteRangeRequest::decode(body)?),
                    _ => {
                        let nested_index = self.txns.len();
                        self.txns.push(Txn::default());
                        undecoded_txns.push((nested_index, body));
                        Request::Txn(TxnId(nested_index))
                    }
                });
            }
        }
        let compare = if tag == TXN_COMPARE { Some(Compare::decode(bytes)?) } else { None };

        let Some(txn) = self.txns.get_mut(txn_index) else { return Ok(()) };
        match tag {
            TXN_COMPARE => txn.compare.extend(compare),
            TXN_SUCCESS => txn.success.push(op),
            _ => txn.failure.push(op),
        }
        Ok(())
    }

    /// Returns the encoded length of each transaction in bytes.
    fn encoded_lengths(&self) -> Vec<usize> {
        let mut lengths = vec![0_usize; self.txns.len()];
        // Nested transactions come later in the list, so going backwards their lengths are already
        // known.
        for (index, txn) in self.txns.iter().enumerate().rev() {
            let compares =
                txn.compare.iter().map(|compare| field_len(TXN_COMPARE, compare.encoded_len()));
            // The keys of both branches have the same length.
            let ops = txn.ops().map(|op| field_len(TXN_SUCCESS, op_len(op, index, &lengths)));
            let len = compares.chain(ops).sum();
            if let Some(slot) = lengths.get_mut(index) {
                *slot = len;
            }
        }
        lengths
    }
}

#[expect(
    deprecated,
    reason = "prost offers no other way to report an error in hand-written decoding"
)]
fn decode_error(message: impl Into<std::borrow::Cow<'static, str>>) -> DecodeError {
    DecodeError::new(message)
}

/// Returns the content of a field that must be a message.
fn message_body<'b>(bytes: &'b [u8], span: &super::wire::Span) -> Result<&'b [u8], DecodeError> {
    match (span.kind, bytes.get(span.value.clone())) {
        (SpanKind::Bytes, Some(body)) => Ok(body),
        _ => Err(decode_error("a transaction field has an unexpected wire type")),
    }
}

/// Returns the encoded length of a length-delimited field, including its key and its length prefix.
fn field_len(tag: u32, body_len: usize) -> usize {
    key_len(tag) + encoded_len_varint(body_len as u64) + body_len
}

/// Returns the encoded length of `op`, which belongs to the transaction at `txn_index`. A nested
/// transaction with an invalid id is encoded as an empty one.
fn op_len(op: &RequestOp, txn_index: usize, lengths: &[usize]) -> usize {
    match &op.request {
        None => 0,
        Some(Request::Range(range)) => field_len(OP_RANGE, range.encoded_len()),
        Some(Request::Put(put)) => field_len(OP_PUT, put.encoded_len()),
        Some(Request::DeleteRange(delete)) => field_len(OP_DELETE_RANGE, delete.encoded_len()),
        Some(Request::Txn(id)) if id.0 > txn_index => {
            field_len(OP_TXN, lengths.get(id.0).copied().unwrap_or_default())
        }
        Some(Request::Txn(_)) => field_len(OP_TXN, 0),
    }
}

/// Writes the key and the length prefix of a length-delimited field.
fn encode_field_header(tag: u32, len: usize, buf: &mut impl BufMut) {
    encode_key(tag, WireType::LengthDelimited, buf);
    encode_varint(len as u64, buf);
}

impl Message for TxnRequest {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        let lengths = self.encoded_lengths();
        /// A transaction that is being encoded, and the index of its next operation. The success
        /// branch comes first.
        struct OpenTxn<'t> {
            index: usize,
            txn: &'t Txn,
            next_op: usize,
        }
        let encode_compares = |index: usize, txn: &Txn, buf: &mut _| {
            for compare in &txn.compare {
                prost::encoding::message::encode(TXN_COMPARE, compare, buf);
            }
            index
        };

        // An explicit stack takes the place of recursion.
        let outermost = self.outermost();
        let mut stack =
            vec![OpenTxn { index: encode_compares(0, outermost, buf), txn: outermost, next_op: 0 }];
        while let Some(OpenTxn { index, txn, next_op }) = stack.last_mut() {
            let (index, op_index) = (*index, *next_op);
            *next_op = op_index.saturating_add(1);
            let (tag, op) = match op_index.checked_sub(txn.success.len()) {
                None => (TXN_SUCCESS, txn.success.get(op_index)),
                Some(op_index) => (TXN_FAILURE, txn.failure.get(op_index)),
            };
            let Some(op) = op else {
                stack.pop();
                continue;
            };

            encode_field_header(tag, op_len(op, index, &lengths), buf);
            match &op.request {
                None => {}
                Some(Request::Range(range)) => {
                    prost::encoding::message::encode(OP_RANGE, range, buf)
                }
                Some(Request::Put(put)) => prost::encoding::message::encode(OP_PUT, put, buf),
                Some(Request::DeleteRange(delete)) => {
                    prost::encoding::message::encode(OP_DELETE_RANGE, delete, buf);
                }
                Some(Request::Txn(id)) => match self.nested(TxnId(index), *id) {
                    Some(txn) => {
                        encode_field_header(
                            OP_TXN,
                            lengths.get(id.0).copied().unwrap_or_default(),
                            buf,
                        );
                        stack.push(OpenTxn {
                            index: encode_compares(id.0, txn, buf),
                            txn,
                            next_op: 0,
                        });
                    }
                    None => encode_field_header(OP_TXN, 0, buf),
                },
            }
        }
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        if !(TXN_COMPARE..=TXN_FAILURE).contains(&tag) {
            return skip_field(wire_type, tag, buf, ctx);
        }

        check_wire_type(WireType::LengthDelimited, wire_type)?;
        let len = decode_varint(buf)?;
        match usize::try_from(len) {
            Ok(len) if len <= buf.remaining() => {
                // A buffer that is in one piece, such as a WAL entry, needs no copy.
                if let Some(bytes) = buf.chunk().get(..len) {
                    return self.decode_tree(0, tag, bytes).map(|()| buf.advance(len));
                }
                let bytes = buf.copy_to_bytes(len);
                self.decode_tree(0, tag, &bytes)
            }
            _ => Err(decode_error("buffer underflow")),
        }
    }

    fn encoded_len(&self) -> usize {
        self.encoded_lengths().first().copied().unwrap_or_default()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::pb::requestpb::InternalRaftRequest;

    fn put(key: &[u8]) -> RequestOp {
        Request::Put(PutRequest { key: key.to_vec(), ..PutRequest::default() }).into()
    }

    /// A put inside `levels` nested transactions.
    fn chain(levels: usize) -> TxnRequest {
        let mut request = TxnRequest::default();
        let mut at = TxnId::OUTERMOST;
        for level in 1..levels {
            at = request.nest(at, level % 2 == 0, Txn::default());
        }
        request.txns[at.0].success.push(put(b"k"));
        request
    }

    #[test]
    fn a_nested_transaction_is_read_as_servers_write_it() {
        // success [txn {compare [key a], failure [put b, range c]}, delete d].
        let bytes = b"\x12\x18\x22\x16\x0a\x03\x1a\x01a\x1a\x07\x12\x05\x0a\x01b\x18\x00\x1a\x06\x0a\x04\x0a\x01c\x10\x12\x05\x1a\x03\x0a\x01d";
        assert!(TxnRequest::decode(&bytes[..]).is_err(), "a message that ends inside a field");
        let bytes = b"\x12\x17\x22\x15\x0a\x03\x1a\x01a\x1a\x07\x12\x05\x0a\x01b\x18\x05\x1a\x05\x0a\x03\x0a\x01c\x12\x05\x1a\x03\x0a\x01d";
        let request = TxnRequest::decode(&bytes[..]).unwrap();
        let [Some(Request::Txn(id)), Some(Request::DeleteRange(delete))] =
            [0, 1].map(|at| request.outermost().success[at].request.clone())
        else {
            panic!("{request:?}");
        };
        assert_eq!(delete.key, b"d");
        let inner = request.nested(TxnId::OUTERMOST, id).unwrap();
        assert_eq!((inner.compare.len(), inner.success.len(), inner.failure.len()), (1, 0, 2));
        assert_eq!(request.encode_to_vec(), bytes);
    }

    #[test]
    fn any_depth_is_read_written_copied_and_dropped() {
        for levels in [1, 2, 48, 60, 1000, 100_000] {
            let txn = chain(levels);
            let request = InternalRaftRequest { txn: Some(txn.clone()), ..Default::default() };
            let bytes = request.encode_to_vec();
            let read = InternalRaftRequest::decode(&bytes[..]).unwrap();
            assert_eq!(read.txn, Some(txn), "{levels} levels");
            assert_eq!(read.encode_to_vec(), bytes);
        }
    }

    #[test]
    fn depth_is_counted_in_messages() {
        assert_eq!(TxnRequest::default().message_depth(), 2);
        assert_eq!((chain(1).message_depth(), chain(4_999).message_depth()), (4, 10_000));
        let mut empty = chain(2);
        empty.txns[1].success = vec![RequestOp::default()];
        assert_eq!(empty.message_depth(), 5);
    }

    #[test]
    fn fields_of_another_type_are_refused_at_any_depth() {
        let mut bytes = vec![0x08, 0x01];
        for _ in 0..200 {
            assert!(TxnRequest::decode(&bytes[..]).is_err());
            for tag in [0x22, 0x12] {
                let mut outer = vec![tag];
                encode_varint(bytes.len() as u64, &mut outer);
                outer.append(&mut bytes);
                bytes = outer;
            }
        }
    }

    #[test]
    fn ids_of_another_request_lead_nowhere() {
        let mut request = TxnRequest::default();
        for id in [TxnId::OUTERMOST, TxnId(7)] {
            request.txns[0].success.push(Request::Txn(id).into());
        }
        assert_eq!((request.message_depth(), request.iter().count()), (4, 1));
        assert_eq!(request.encode_to_vec(), b"\x12\x02\x22\0\x12\x02\x22\0");
        assert_eq!(request.encoded_len(), 8);
    }
}
