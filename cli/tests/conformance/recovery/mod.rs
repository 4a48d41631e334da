//! Clusters die, and `doctor` and `recover` bring them back.

pub mod advised;
pub mod alarms;
pub mod chronicle;
pub mod complaints;
pub mod completeness;
pub mod damage;
pub mod dead_clusters;
pub mod diverged;
pub mod failpoints;
pub mod generated;
pub mod histories;
pub mod hot_copies;
pub mod joined;
pub mod joining_wal;
pub mod lent;
pub mod memberships;
pub mod mended;
pub mod new_wal;
pub mod partial_logs;
pub mod permissions;
pub mod power_cut;
pub mod rebuilt;
pub mod settings;
pub mod starting;
pub mod statements;
pub mod troubles;
pub mod typed;
pub mod ward;
pub mod wiped;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    mended::trials(suite);
    dead_clusters::trials(suite);
    generated::trials(suite);
    power_cut::trials(suite);
    hot_copies::trials(suite);
    histories::trials(suite);
    memberships::trials(suite);
    rebuilt::trials(suite);
    partial_logs::trials(suite);
    lent::trials(suite);
    joined::trials(suite);
    joining_wal::trials(suite);
    new_wal::trials(suite);
    starting::trials(suite);
    troubles::trials(suite);
    complaints::trials(suite);
    advised::trials(suite);
    alarms::trials(suite);
    diverged::trials(suite);
    typed::trials(suite);
    wiped::trials(suite);
    permissions::trials(suite);
    settings::trials(suite);
    statements::trials(suite);
    completeness::trials(suite);
    damage::trials(suite);
    failpoints::trials(suite);
}
