//! Released names for the decisions of a [`Cut`].
#![expect(deprecated, reason = "deprecated items use each other")]

use std::borrow::Cow;

use super::{Cut, Decision, Error};
use crate::formats::bolt::Item;

/// Whether a record is kept.
#[deprecated(note = "use `Decision`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate<'a> {
    /// The record is dropped.
    Goes,
    /// The record is kept, with this value.
    Stays(Cow<'a, [u8]>),
}

impl<'a> Cut<'a> {
    /// Decides whether `item`, an element of bucket `key`, is kept.
    ///
    /// # Errors
    /// If it is not a valid record.
    #[deprecated(note = "use `decide`")]
    pub fn fate(&self, item: &Item<'a>) -> Result<Fate<'a>, Error> {
        Ok(match self.decide(item)? {
            Decision::Drop => Fate::Goes,
            Decision::Keep(value) => Fate::Stays(value),
        })
    }
}
