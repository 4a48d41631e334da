//! From a path to one state: finds the files, unpacks them and applies the log. Start at `member`.

pub mod archive;
pub mod clock;
pub mod container;
pub(crate) mod continuous;
pub mod datadir;
pub(crate) mod in_place;
pub(crate) mod inventory;
pub mod member;
pub mod replay;
pub mod shelf;
pub mod v2store;
pub(crate) mod wal_changes;
