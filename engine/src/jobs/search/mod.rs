//! Jobs that search one input for a text, or a directory of backups for keys, objects or a text.

pub mod find;
pub mod trace;
