//! The danger: the ledger only looks right because the rules propose the right state.

use crate::recovery::diagnose::cluster::choice::rules::sabotage;

#[path = "../../../../../tests/draws/harness/mod.rs"]
mod harness;

#[test]
#[ignore = "slow: runs in the gate"]
fn the_ledger_alone_prevents_a_wrong_exit_0_in_draws_that_take_the_oldest_input() {
    use etcdsnap_engine::{
        jobs::{PlainWords, recover},
        progress::Silent,
    };
    let tally = harness::run(harness::Checks::default(), &|paths, options| {
        sabotage::PROPOSES_ONLY_OLDEST_INPUT.set(true);
        let result = recover::find(paths, options, &Silent, &PlainWords);
        sabotage::PROPOSES_ONLY_OLDEST_INPUT.set(false);
        let answer = result.as_ref().map(|result| &result.answer);
        assert!(
            answer.iter().all(|answer| answer.choices.len() < 2 && answer.db_from.is_none()),
            "the rules were used"
        );
        result
    });
    println!("{tally}");
    assert!(tally.passes(), "some draws failed; the lines above name them");
}
