//! Conformance tests: compare `etcdsnap` with real etcd, etcdctl, etcdutl and bbolt.
//!
//! They guard against a reader and a writer that only agree with each other. Real servers create the data during the
//! run, the real tools provide the expected answers, and real servers start with our output.
//!
//! If a test needs a program that is missing, it is reported as ignored, with the reason. `testdata/peers/build` builds
//! these programs. Environment:
//!
//! | variable | meaning |
//! |---|---|
//! | `ETCDSNAP_PEERS` | where the peers are, instead of `target/peers` |
//! | `ETCDSNAP_REQUIRE_PEERS=1` | a missing peer or fixture is a failure |
//! | `ETCDSNAP_NO_SERVERS=1` | ignore the tests that need a server, as `.ci/run quick` does |
//! | `ETCDSNAP_FIXTURES` | where the fixtures are, instead of `testdata/members` |
//! | `ETCDSNAP_PROGRAM` | another `etcdsnap` than the one just built, as from a package |
//! | `ETCDSNAP_SEED` | repeat a run's random choices |
//! | `ETCDSNAP_TESTS=gate`, `extended` or `release` | also run the slow tests of `levels.txt` up to that level |
//! | `ETCDSNAP_LONG=1` | every byte, every pair of versions |
//! | `ETCDSNAP_COMMANDS='info;kube get'` | only these rows of the table of read faults |
//! | `ETCDSNAP_KEEP=1` | leave the files of failed tests where they are |
//!
//! Start reading at `suite.rs`, which runs the tests, and `dataset.rs`, which creates the data for most of them.

mod backup;
mod defrag;
mod deploy;
mod faults;
mod forensics;
mod inspect;
mod kubernetes;
mod manual;
mod recovery;
mod restore;
mod search;
mod serve;
mod support;
mod undo;

use support::{dataset, suite};

fn main() {
    let arguments = libtest_mimic::Arguments::from_args();
    let mut suite = suite::Suite::default();
    support::trials(&mut suite);
    inspect::trials(&mut suite);
    backup::trials(&mut suite);
    undo::trials(&mut suite);
    restore::trials(&mut suite);
    recovery::trials(&mut suite);
    forensics::trials(&mut suite);
    kubernetes::trials(&mut suite);
    search::trials(&mut suite);
    serve::trials(&mut suite);
    defrag::trials(&mut suite);
    faults::trials(&mut suite);
    deploy::trials(&mut suite);
    manual::trials(&mut suite);
    if !arguments.list {
        eprintln!("conformance: ETCDSNAP_SEED={}", dataset::seed());
    }
    let conclusion = libtest_mimic::run(&arguments, suite.into_trials());
    dataset::clean_up();
    suite::record_times();
    conclusion.exit();
}
