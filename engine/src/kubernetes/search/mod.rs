//! Searches one key and its value for a pattern, in objects and in what is packed into them.
//! *Packing* is any encoding that hides a text: base64, gzip, DER, or JSON within a string. Each
//! level of packing is a *layer*.
//!
//! [`Pattern::may_match`] rules most values out by their stored bytes. [`search`] decodes the
//! others. Both find base64 with `encoded`, so they cannot disagree about it. This module knows
//! nothing about etcd.
//!
//! Start reading at [`search`].

mod encoded;
mod hit;
mod loose;
mod packed;
mod pasted;
mod pattern;
mod walk;

pub(crate) use hit::{Hit, Searched};
pub(crate) use pattern::Pattern;
pub(crate) use walk::{Access, search, search_remains};
