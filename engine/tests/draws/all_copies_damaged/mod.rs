//! The dangers: every copy is damaged, and `recover` loses what survives somewhere, or exits with 0 for a state that never was.
//!
//! A draw overwrites 1 to 20 pages or sectors of every db and WAL, and runs `recover --salvage`. With exit 0, the result must be
//! a recorded state with the writes of every intact WAL entry and db commit. If all data has survived, the result must match
//! the clients' record in 99 of 100 draws.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod damage;
mod survivors;

use std::{collections::BTreeMap, env, fs::File, path::Path, sync::Mutex};

use etcdsnap_engine::{
    jobs::{PlainWords, doctor::Options, recover},
    progress::Silent,
    source::{Access, FaultGuard},
};
use survivors::Survivors;

use crate::harness::{
    draw::is_segment, life::Life, outcome::Outcome, run::each_seed, state::differences,
};

const SURVIVES: &str = "all survives";
const MISSED: &str = "all survives, but the state differs";
const WRONG: &str = "wrong with exit 0";

#[test]
#[ignore = "slow: runs in the gate"]
fn damaged_copies_give_what_survives_and_exit_with_0_only_if_that_is_right() {
    let mut options = Options::default();
    options.reading.access = FaultGuard::install().map_or(Access::Read, Access::Map);
    options.salvage = true;
    let (lives, tally) = (Life::small(), Mutex::new(BTreeMap::<&str, usize>::new()));
    each_seed((300, 5000), &|seed| {
        for result in judge(seed, &lives, &options) {
            *tally.lock().unwrap().entry(result).or_default() += 1;
        }
    });
    let tally = tally.into_inner().unwrap();
    println!("tally: {tally:#?}");
    let count = |name| tally.get(name).copied().unwrap_or(0);
    assert_eq!(count(WRONG), 0, "the lines above name the draws");
    assert!(count(MISSED) <= count(SURVIVES).div_ceil(100), "the lines above name the draws");
    assert!(
        count("draws") < 100 || count(SURVIVES) * 10 > count("draws"),
        "too little survives to test anything"
    );
}

fn judge(seed: u64, lives: &[Life], options: &Options) -> Vec<&'static str> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let life = rng.choice(lives).unwrap();
    let drawn = damage::draw(life, &mut rng);
    let temporary = tempfile::tempdir().unwrap();
    let kept = env::var_os("ETCDSNAP_DRAW_KEEP")
        .map(|it| Path::new(&it).join(format!("all-copies-damaged-{seed}")));
    let root = kept.as_deref().unwrap_or(temporary.path());
    let paths = Vec::from_iter(drawn.iter().map(|one| one.write(root)));
    // The search for entries behind damage would spend most of a draw on the zeros of a full segment.
    for (name, bytes) in drawn
        .iter()
        .flat_map(|one| &*one.files)
        .filter(|(name, _)| is_segment(name) && !seed.is_multiple_of(20))
    {
        File::options()
            .write(true)
            .open(root.join(name))
            .unwrap()
            .set_len(bytes.len().next_multiple_of(4096) as u64 + 8192)
            .unwrap();
    }
    let outcome = Outcome(recover::find(&paths, options, &Silent, &PlainWords));
    let (left, state) = (Survivors::of(life, &drawn), outcome.state());
    let moments = state.as_ref().map_or(Vec::new(), |state| life.with_state(state));
    let has_shown = |moment: &usize| left.shown.iter().all(|shown| life.contains(*moment, *shown));
    let mut newest = left.newest.filter(|newest| left.lead_to(life, *newest));
    let nearly = newest.take_if(|newest| left.lack_a_deletion(life, *newest));
    let results = [
        ("draws", true),
        (["exit 0", "exit 1", "no state"][outcome.exit()], true),
        ("all but a deletion survives", nearly.is_some()),
        (
            "all but a deletion survives, and the state differs",
            nearly.is_some_and(|it| !moments.contains(&it)),
        ),
        (SURVIVES, newest.is_some()),
        ("all survives, with exit 0", newest.is_some() && outcome.exit() == 0),
        (MISSED, newest.is_some_and(|newest| !moments.contains(&newest))),
        (WRONG, outcome.exit() == 0 && !moments.iter().any(has_shown)),
        ("not written", outcome.exit() == 1 && state.is_err()),
    ];
    let results =
        Vec::from_iter(results.into_iter().filter(|(_, holds)| *holds).map(|(name, _)| name));
    if kept.is_some() || results.contains(&MISSED) || results.contains(&WRONG) {
        let wanted = &life.moments[left.newest.unwrap_or(0)].state;
        let wrong = state.as_ref().map(|state| Vec::from_iter(differences(state, wanted).take(6)));
        let inputs = Vec::from_iter(drawn.iter().map(|one| one.words())).join(", ");
        let (got, want) = (life.words(&moments), life.words(left.newest.as_slice()));
        println!(
            "{} seed {seed} {} [{inputs}] got {got}, want {want}, {wrong:?} <= {}",
            results.last().unwrap(),
            life.name,
            outcome.words()
        );
    }
    results
}
