//! Measures how exactly the clock knows when revisions were written, with the members of real Kubernetes clusters in
//! `testdata`. Prints a line for each member, and no times.

use std::time::Duration;

use etcdsnap_benches::unpacked;
use etcdsnap_engine::{
    clock::Clock,
    member::{Options, open},
    mvcc::KeySpace,
    progress::Silent,
    schema::Store,
};

/// The members of clusters with a controller manager.
const MEMBERS: [&str; 2] = ["kube-36", "kube-37-secretbox"];

fn main() {
    for name in MEMBERS {
        let dir = unpacked(name).expect("the member can be unpacked");
        let opened = open(&dir.path().join("data"), &Options::default(), &Silent);
        let opened = opened.expect("the member opens");
        let clock = Clock::read(&opened, &Silent).expect("the records can be read");
        let db = opened.database().expect("the db opens");
        let space = KeySpace::open(&Store::new(db)).expect("the key space opens");
        let revisions = space.compact_revision().max(1) + 1..=space.current_revision();
        let all = revisions.clone().count();
        let bounds = revisions.map(|revision| clock.written(revision));
        let mut widths: Vec<Duration> = bounds
            .filter_map(|written| written.not_after.zip(written.not_before))
            .map(|(to, from)| to.time.since(from.time))
            .collect();
        widths.sort_unstable();
        let at = |share: usize| widths.get(widths.len() * share / 100).copied().unwrap_or_default();
        println!(
            "{name}: {} of {all} revisions with two ends; width of the interval: median {:.1?}, 90% at most {:.1?}",
            widths.len(),
            at(50),
            at(90),
        );
    }
}
