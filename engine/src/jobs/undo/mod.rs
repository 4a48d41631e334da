//! Jobs that undo a mistake: they keep a continuous archive, find a deletion, and put keys back.

pub mod archive;
pub mod deletion;
pub mod put_back;
