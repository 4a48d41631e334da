//! `serve`, beside real servers.

pub mod access;
pub mod answers;
pub mod local_users;
pub mod scratch;
pub mod wire;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    scratch::trials(suite);
    answers::trials(suite);
    access::trials(suite);
    local_users::trials(suite);
    wire::trials(suite);
}
