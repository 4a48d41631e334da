//! Taking, checking and keeping backups.

pub mod edited;
pub mod nightly;
pub mod node_files;
pub mod packed;
pub mod parts;
pub mod passphrases;
