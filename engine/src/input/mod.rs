//! From a path to one state: finds the files, unpacks them and applies the log. Start at `member`.

#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod archive;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod clock;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod container;
pub mod datadir;
pub(crate) mod in_place;
pub mod member;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod replay;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod shelf;
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod v2store;
