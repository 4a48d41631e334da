//! Hostile inputs, limits, and outputs that cannot be written.

pub mod endless;
pub mod escapes;
pub mod foreign;
pub mod hostile;
pub mod hostile_logs;
pub mod inaccessible;
pub mod interruptions;
pub mod judged;
pub mod limits;
pub mod memory;
pub mod outputs;
pub mod places;
