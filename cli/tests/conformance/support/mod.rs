//! What the tests of all subjects share: real servers, their clients and data, and the program under test.

pub mod admin;
pub mod advice;
pub mod api_server;
pub mod authority;
pub mod boot;
#[path = "../../../../engine/tests/it/broken.rs"]
#[expect(clippy::unwrap_used, reason = "it breaks files known to be sound")]
pub mod broken;
pub mod clients;
pub mod cluster_death;
pub mod dataset;
pub mod declared;
#[path = "../../../../engine/tests/it/defaults.rs"]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
pub mod defaults;
pub mod facts;
pub mod files;
pub mod fixtures;
pub mod fleet;
pub mod gateway;
#[path = "../../../../engine/tests/it/holes.rs"]
pub mod holes;
#[path = "../../it/support/host_guard.rs"]
pub mod host_guard;
pub mod judge;
pub mod kill_under_load;
#[path = "../../../../engine/tests/it/kubectl.rs"]
pub mod kubectl;
pub mod ledger;
pub mod levels;
pub mod limited;
pub mod load;
pub mod logged;
pub mod machine;
pub mod markdown;
pub mod meddler;
pub mod oracles;
pub mod ours;
pub mod peers;
pub mod proxy;
pub mod recorder;
pub mod records;
pub mod restore_flags;
pub mod run;
pub mod scores;
pub mod server;
pub mod serving;
pub mod steward;
pub mod store_servers;
pub mod story;
pub mod suite;
pub mod tracer;
pub mod workdir;
pub mod writer;

pub use etcdsnap_engine::testkit::sweep;

use self::suite::Suite;

pub fn trials(suite: &mut Suite) {
    declared::trials(suite);
    oracles::trials(suite);
    fixtures::trials(suite);
}
