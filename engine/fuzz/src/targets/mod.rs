//! What each target does with its input. `engine/tests/it/fuzzed.rs` includes this module, so it must not use the fuzzer.

pub mod archives;
pub mod bolt;
pub mod jobs;
pub mod kube;
pub mod peers;
pub mod raft;
pub mod recipe;
pub mod requests;
