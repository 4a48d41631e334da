//! Reading the data of one member or backup.

pub mod checksum;
pub mod clock;
pub mod crashed;
pub mod db_path;
pub mod disk_usage;
pub mod downgrade;
pub mod facts;
pub mod few_records;
pub mod inside;
pub mod lent;
pub mod listings;
pub mod main_commands;
pub mod missing_data;
pub mod on_disk;
pub mod v2_data;
