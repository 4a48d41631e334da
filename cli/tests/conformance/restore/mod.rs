//! Real servers start on what `restore` writes.

pub mod all_members;
pub mod bumped;
pub mod defaults;
pub mod env_files;
pub mod filtered;
pub mod manifests;
pub mod places;
pub mod planned;
pub mod point_in_time;
pub mod ready;
pub mod rescues;
pub mod restore_messages;
pub mod restoring;
pub mod rollbacks;
pub mod services;
pub mod sparse;
pub mod starts;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    restoring::trials(suite);
    bumped::trials(suite);
    defaults::trials(suite);
    rollbacks::trials(suite);
    ready::trials(suite);
    point_in_time::trials(suite);
    filtered::trials(suite);
    all_members::trials(suite);
    manifests::trials(suite);
    planned::trials(suite);
    places::trials(suite);
    restore_messages::trials(suite);
    sparse::trials(suite);
    starts::trials(suite);
    services::trials(suite);
    env_files::trials(suite);
    rescues::trials(suite);
}
