//! Failing disks, kills and hostile inputs.

pub mod costly_files;
pub mod costs;
pub mod disk_model;
pub mod failed_calls;
pub mod fault_tables;
pub mod killed;
pub mod outputs;
pub mod power_loss;
pub mod read_faults;
pub mod reading_commands;
pub mod real_disks;
pub mod shares;
pub mod writing_commands;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    killed::trials(suite);
    failed_calls::trials(suite);
    power_loss::trials(suite);
    read_faults::trials(suite);
    real_disks::trials(suite);
    shares::trials(suite);
    costs::trials(suite);
}
