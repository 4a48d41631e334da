//! The danger: `recover` exits with 0, and its state lacks a write that an input shows.
//!
//! `testdata/lives/README.md` has the rules, and the variables that select draws.

mod all_copies_damaged;
mod harness;
mod nights;
mod packed;

use etcdsnap_engine::{
    jobs::{PlainWords, recover},
    progress::Silent,
};

#[test]
fn draws_from_recorded_lives_exit_with_0_only_if_nothing_is_lost() {
    let tally = harness::run(harness::Checks { choice: true }, &|paths, options| {
        recover::find(paths, options, &Silent, &PlainWords)
    });
    println!("{tally}");
    assert!(tally.passes(), "some draws failed; the lines above name them");
}
