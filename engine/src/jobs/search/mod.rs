//! Jobs that look for something: a text in one input, and keys, objects or a text in each backup of a shelf.

pub mod find;
pub mod trace;
