//! Transactions as recursive messages, which [`kvpb`](super::kvpb) has released.
//!
//! They have the same encoding as those of [`txnpb`](super::txnpb), so encoding one and decoding the other converts
//! them. Unlike those, they cannot be decoded beyond prost's limit of 100 nested messages.
#![expect(deprecated, reason = "deprecated items use each other")]

use super::kvpb::{Compare, DeleteRangeRequest, PutRequest, RangeRequest};

/// A request in a transaction.
#[deprecated(note = "use `txnpb::Request`")]
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Request {
    /// A read.
    #[prost(message, tag = "1")]
    Range(RangeRequest),
    /// A put.
    #[prost(message, tag = "2")]
    Put(PutRequest),
    /// A deletion.
    #[prost(message, tag = "3")]
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    #[prost(message, tag = "4")]
    Txn(TxnRequest),
}

/// An operation of a transaction.
#[deprecated(note = "use `txnpb::RequestOp`")]
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RequestOp {
    /// The request.
    #[prost(oneof = "Request", tags = "1, 2, 3, 4")]
    pub request: Option<Request>,
}

/// A transaction.
#[deprecated(note = "use `txnpb::TxnRequest`, which has the same encoding")]
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TxnRequest {
    /// The conditions.
    #[prost(message, repeated, tag = "1")]
    pub compare: Vec<Compare>,
    /// Operations to run if all conditions hold.
    #[prost(message, repeated, tag = "2")]
    pub success: Vec<RequestOp>,
    /// Operations to run otherwise.
    #[prost(message, repeated, tag = "3")]
    pub failure: Vec<RequestOp>,
}
