//! The danger: `recover` exits with 0, and its state lacks a write that an input shows.
//!
//! These tests run `recover` on files from the recordings in `testdata/lives`, and need no server. A recording is called a
//! life, the state after one of its writes a moment, and a random test case a draw. `harness/judge.rs` has the rules.
//!
//! ```sh
//! ETCDSNAP_TESTS=extended cargo test --config .ci/optimised.toml --workspace --all-features --test draws -- --include-ignored --nocapture
//! ```
//!
//! | variable | effect |
//! | --- | --- |
//! | `ETCDSNAP_DRAWS=N` | Runs N draws. |
//! | `ETCDSNAP_DRAW_SEED=S` | Runs only the draw with seed S. With `ETCDSNAP_DRAWS`, S is the first seed. |
//! | `ETCDSNAP_DRAW_KEEP=DIR` | Saves the inputs of each draw in a new folder in `DIR`. `packed::` ignores it. |
//! | `ETCDSNAP_DRAW_ONLY='kubernetes Stale'` | Runs a draw of mixed inputs only if its description has all these words. |
//! | `ETCDSNAP_LONG=1` | Runs thousands of draws. |

mod all_copies_damaged;
#[path = "../it/answers.rs"]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]
mod answers;
#[expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]
mod harness;
mod nights;
mod outvoted;
mod packed;
mod replayed_compaction;
mod restored_twice;
mod stale_index;

use etcdsnap_engine::testkit::sweep;

use etcdsnap_engine::{
    jobs::{PlainWords, recover},
    progress::Silent,
};

use self::harness::life::{Input, Life};

// A unit test of the engine shares `harness`, but picks no input by its name.
impl Life {
    /// The input at `path`, or the only one in that directory.
    fn input(&self, path: &str) -> &Input {
        let input = self.inputs.iter().find(|input| input.path.starts_with(path));
        input.unwrap_or_else(|| panic!("{} has no input {path}", self.name))
    }
}

#[test]
#[ignore = "slow: runs in the gate"]
fn draws_from_recorded_lives_exit_with_0_only_if_nothing_is_lost() {
    let tally = harness::run(harness::Checks { choice: true }, &|paths, options| {
        recover::find(paths, options, &Silent, &PlainWords)
    });
    println!("{tally}");
    assert!(tally.passes(), "some draws failed; the lines above name them");
    if tally.answers.is_empty() {
        return;
    }

    // The answers of the fixed draws may only change on purpose.
    let mut described = Vec::new();
    for (seed, (exit, json)) in &tally.answers {
        answers::keep(&format!("draw {seed}"), json);
        let answer = serde_json::from_str(json).unwrap();
        described.push(format!("draw {seed}\n  exit {exit}\n{}", answers::describe(&answer)));
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/draws/answers.txt");
    answers::assert_pinned(path.as_ref(), &described);
}
