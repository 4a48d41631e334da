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
//! | `ETCDSNAP_LONG=1` | every byte, every pair of versions |
//! | `ETCDSNAP_COMMANDS='info;kube get'` | only these rows of the table of read faults |
//! | `ETCDSNAP_KEEP=1` | leave the files of failed tests where they are |
//!
//! Start reading at `suite.rs`, which runs the tests, and `dataset.rs`, which creates the data for most of them.

mod access;
mod admin;
mod advice;
mod all_members;
mod authority;
mod backups;
mod benched;
mod book;
mod boot;
#[path = "../../../engine/tests/it/broken.rs"]
#[expect(clippy::unwrap_used, reason = "it breaks files known to be sound")]
mod broken;
mod buckets;
mod bumped;
mod carved;
mod certificates;
mod chronicle;
mod clients;
mod clock;
mod compacted;
mod completion;
mod costly_files;
mod costs;
mod crash;
mod crashed;
mod damage;
mod dataset;
#[path = "../../../engine/tests/it/defaults.rs"]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod defaults;
mod deltas;
mod desk;
mod disk_model;
mod documented;
mod estate;
mod facts;
mod fault_tables;
mod faults;
mod files;
mod filtered;
mod fixtures;
mod fleet;
mod foreign;
mod gateway;
mod generated;
mod guide;
mod handbook;
mod histories;
#[path = "../../../engine/tests/it/holes.rs"]
mod holes;
mod hot_copies;
mod in_place;
mod inside;
mod judge;
mod killed;
mod kube_changes;
mod kube_namespace;
mod kube_objects;
mod kube_releases;
mod kube_stores;
mod kube_text;
#[path = "../../../engine/tests/it/kubectl.rs"]
mod kubectl;
mod kubernetes;
mod layouts;
mod ledger;
mod lent;
mod limited;
mod live;
mod live_flags;
mod load;
mod locked;
mod logged;
mod machine;
mod manifests;
mod markdown;
mod meddler;
mod memberships;
mod mended;
mod night;
mod nights;
mod numbers;
mod oracles;
mod ours;
mod outputs;
mod packings;
mod partial_logs;
mod peers;
mod places;
mod plaintext;
mod planned;
mod point_in_time;
mod power_cut;
mod power_loss;
mod promoted;
mod proxy;
mod read_faults;
mod reader;
mod reading_commands;
mod ready;
mod real_disks;
mod rebuilt;
mod recorder;
mod records;
mod recovery;
mod redacted;
mod remains;
mod restore_flags;
mod restoring;
mod run;
mod salvaged;
mod saving;
mod scores;
mod scratch;
mod security;
mod serve;
mod server;
mod services;
mod serving;
mod shelf;
mod sparse;
mod starts;
mod steward;
mod store_servers;
mod stores;
mod story;
mod suite;
mod threads;
mod told;
mod torn;
mod tracer;
mod unchanged;
mod uncommitted;
mod undeleted;
mod v2data;
mod versions;
mod walk;
mod wire;
mod writer;
mod writing_commands;
mod written;

fn main() {
    let arguments = libtest_mimic::Arguments::from_args();
    let mut suite = suite::Suite::default();
    oracles::trials(&mut suite);
    numbers::trials(&mut suite);
    saving::trials(&mut suite);
    restoring::trials(&mut suite);
    bumped::trials(&mut suite);
    ready::trials(&mut suite);
    point_in_time::trials(&mut suite);
    filtered::trials(&mut suite);
    foreign::trials(&mut suite);
    compacted::trials(&mut suite);
    all_members::trials(&mut suite);
    manifests::trials(&mut suite);
    planned::trials(&mut suite);
    places::trials(&mut suite);
    told::trials(&mut suite);
    sparse::trials(&mut suite);
    starts::trials(&mut suite);
    clock::trials(&mut suite);
    damage::trials(&mut suite);
    unchanged::trials(&mut suite);
    locked::trials(&mut suite);
    threads::trials(&mut suite);
    killed::trials(&mut suite);
    faults::trials(&mut suite);
    power_loss::trials(&mut suite);
    read_faults::trials(&mut suite);
    real_disks::trials(&mut suite);
    written::trials(&mut suite);
    inside::trials(&mut suite);
    redacted::trials(&mut suite);
    fixtures::trials(&mut suite);
    crashed::trials(&mut suite);
    torn::trials(&mut suite);
    uncommitted::trials(&mut suite);
    promoted::trials(&mut suite);
    mended::trials(&mut suite);
    nights::trials(&mut suite);
    generated::trials(&mut suite);
    services::trials(&mut suite);
    power_cut::trials(&mut suite);
    guide::trials(&mut suite);
    benched::trials(&mut suite);
    book::trials(&mut suite);
    completion::trials(&mut suite);
    costs::trials(&mut suite);
    security::trials(&mut suite);
    hot_copies::trials(&mut suite);
    histories::trials(&mut suite);
    memberships::trials(&mut suite);
    rebuilt::trials(&mut suite);
    partial_logs::trials(&mut suite);
    lent::trials(&mut suite);
    salvaged::trials(&mut suite);
    carved::trials(&mut suite);
    recovery::trials(&mut suite);
    versions::trials(&mut suite);
    v2data::trials(&mut suite);
    kube_text::trials(&mut suite);
    kube_changes::trials(&mut suite);
    undeleted::trials(&mut suite);
    scratch::trials(&mut suite);
    serve::trials(&mut suite);
    access::trials(&mut suite);
    wire::trials(&mut suite);
    kube_objects::trials(&mut suite);
    kube_namespace::trials(&mut suite);
    kube_releases::trials(&mut suite);
    kube_stores::trials(&mut suite);
    backups::trials(&mut suite);
    packings::trials(&mut suite);
    deltas::trials(&mut suite);
    layouts::trials(&mut suite);
    in_place::trials(&mut suite);
    shelf::trials(&mut suite);
    live::trials(&mut suite);
    live_flags::trials(&mut suite);
    certificates::trials(&mut suite);
    buckets::trials(&mut suite);
    plaintext::trials(&mut suite);
    documented::trials(&mut suite);
    stores::trials(&mut suite);
    if !arguments.list {
        eprintln!("conformance: ETCDSNAP_SEED={}", dataset::seed());
    }
    let conclusion = libtest_mimic::run(&arguments, suite.into_trials());
    dataset::clean_up();
    suite::record_times();
    conclusion.exit();
}
