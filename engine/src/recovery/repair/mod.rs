//! Repairs a member's db if its raft log proves the correct content. Writes a new data dir for the
//! same member and cluster, and leaves the old one unchanged.
//!
//! Start at [`membership`], which corrects bucket `members` from raft's configuration.

pub mod membership;
