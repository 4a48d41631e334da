//! Searching values.

pub mod searching;
