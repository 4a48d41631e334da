//! Taking, packing, storing and verifying backups.

pub mod backups;
pub mod buckets;
pub mod certificates;
pub mod compacted;
pub mod damage;
pub mod deltas;
pub mod direct;
pub mod in_place;
pub mod layouts;
pub mod live;
pub mod live_flags;
pub mod one_pass;
pub mod one_pass_restore;
pub mod ordinary;
pub mod packings;
pub mod peer_port;
pub mod plaintext;
pub mod proven;
pub mod repaired;
pub mod replacing;
pub mod replacing_pairs;
pub mod retention;
pub mod saving;
pub mod shelf;
pub mod stores;
pub mod written;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    saving::trials(suite);
    ordinary::trials(suite);
    compacted::trials(suite);
    damage::trials(suite);
    written::trials(suite);
    backups::trials(suite);
    packings::trials(suite);
    deltas::trials(suite);
    layouts::trials(suite);
    in_place::trials(suite);
    one_pass::trials(suite);
    one_pass_restore::trials(suite);
    shelf::trials(suite);
    retention::trials(suite);
    replacing::trials(suite);
    replacing_pairs::trials(suite);
    repaired::trials(suite);
    live::trials(suite);
    direct::trials(suite);
    proven::trials(suite);
    live_flags::trials(suite);
    certificates::trials(suite);
    peer_port::trials(suite);
    buckets::trials(suite);
    plaintext::trials(suite);
    stores::trials(suite);
}
