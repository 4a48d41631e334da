//! Lets `cargo run` and `cargo test --workspace --all-features` share one build. It has no code.
//!
//! Cargo compiles a crate again for each set of features. At the top of the workspace, it unites the features of all members, so
//! this member asks for those of the tests. Nothing depends on it: `cargo install`, `-p etcdsnap` and embedders do not get them.
//! `.ci/shared-build` checks both.

// Cargo would otherwise warn that these dependencies are unused.
use etcdsnap_engine as _;
use nix as _;
use serde as _;
use zeekstd as _;
