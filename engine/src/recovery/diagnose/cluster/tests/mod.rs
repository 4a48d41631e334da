//! Tests that need the private parts of the comparison, the choice and the advice together.

#[cfg(feature = "zstd")]
mod answers;
mod raft_model;
#[cfg(feature = "zstd")]
mod sabotaged;
mod simulated_raft;
