//! Reading keys, numbers and times, beside servers and their tools.

pub mod after_restart;
pub mod clock;
pub mod divergent;
pub mod foreign;
pub mod inside;
pub mod kv;
pub mod locked;
pub mod numbers;
pub mod patch_releases;
pub mod promoted;
mod server_flags;
pub mod threads;
pub mod torn;
pub mod unchanged;
pub mod uncommitted;
pub mod v2data;
pub mod versions;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    numbers::trials(suite);
    foreign::trials(suite);
    clock::trials(suite);
    unchanged::trials(suite);
    kv::trials(suite);
    locked::trials(suite);
    server_flags::trials(suite);
    threads::trials(suite);
    inside::trials(suite);
    after_restart::trials(suite);
    divergent::trials(suite);
    torn::trials(suite);
    uncommitted::trials(suite);
    promoted::trials(suite);
    patch_releases::trials(suite);
    versions::trials(suite);
    v2data::trials(suite);
}
