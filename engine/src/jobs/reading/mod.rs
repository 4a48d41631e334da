//! What all jobs share: the opened input, a question about it, and the forms of an answer.

pub(super) mod ask;
pub(super) mod change;
pub(super) mod input;
pub(super) mod json;
pub(super) mod meant;
pub(super) mod sink;
pub(super) mod timesketch;
pub(super) mod wording;
