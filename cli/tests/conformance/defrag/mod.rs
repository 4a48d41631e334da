//! `defrag`, the only command outside a node that changes a member's db.

mod faults;
mod members;
mod starting;
mod stopped;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    members::trials(suite);
    faults::trials(suite);
    starting::trials(suite);
}
