//! Matches the writes in a log with the records of a db.
//!
//! A log does not say which requests succeeded, so each module has its own threshold for evidence.
//! All of them take the writes from `InternalRaftRequest::operations`, and compare them with the
//! functions in [`writes`].
//!
//! | file | question | answer if in doubt |
//! | --- | --- | --- |
//! | `kin` | do log and db have one history? | yes |
//! | `differences` | does a record differ from what the log wrote? | a note, not damage |
//! | `outcomes` | does the db lack a write that its own records allowed? | no |
//! | `origins` | which entry created a revision? | none |

mod admission;
mod asked;
mod contents;
pub mod differences;
pub mod kin;
pub mod origins;
pub mod outcomes;
mod ranges;
pub mod writes;
mod zeroed;
