//! `doctor` and `recover`.

pub mod accounted;
pub mod advice;
mod auth_revision;
pub mod backup_folders;
pub mod backup_names;
pub mod beside;
pub mod bridged;
mod completeness;
pub mod doctor;
pub mod health;
pub mod histories;
pub mod inventory;
pub mod joining;
pub mod mending;
pub mod node_steps;
pub mod odd_dirs;
pub mod one_screen;
pub mod other_products;
mod pinned;
pub mod recover;
pub mod restored_logs;
pub mod screen;
pub mod split_members;
pub mod strays;
pub mod two_ways;
pub mod unsound_inputs;
pub mod voters;
