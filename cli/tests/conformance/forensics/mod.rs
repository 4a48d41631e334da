//! What `salvage`, `carve` and `redact` make of real files, and what the commands say about real incidents.

pub mod carved;
pub mod incidents;
pub mod precision;
pub mod redacted;
pub mod remains;
pub mod salvaged;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    redacted::trials(suite);
    salvaged::trials(suite);
    carved::trials(suite);
    precision::trials(suite);
    incidents::trials(suite);
}
