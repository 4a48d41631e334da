//! Jobs that undo a mistake: they keep a continuous archive, find a deletion, and put keys back.

#[cfg(feature = "archiver")]
pub mod archive;
#[cfg(feature = "forensics")]
pub mod deletion;
#[cfg(feature = "forensics")]
pub mod put_back;
