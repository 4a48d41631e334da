//! Tests the program with real data, as people and scripts use it. They need no other tools.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod backup;
mod faults;
mod forensics;
mod inspect;
mod kubernetes;
mod manual;
mod recovery;
mod released;
mod restore;
mod search;
mod support;
mod undo;
