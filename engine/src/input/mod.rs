//! Opens any supported input as a single db: finds the files, unpacks them and applies the WAL.
//! Start reading at `member`.

pub(crate) mod archive;
pub(crate) mod clock;
pub(crate) mod container;
pub(crate) mod continuous;
pub(crate) mod datadir;
pub(crate) mod in_place;
pub(crate) mod inventory;
pub(crate) mod member;
pub(crate) mod replay;
pub(crate) mod shelf;
pub(crate) mod timelines;
pub(crate) mod v2store;
pub(crate) mod wal_changes;
