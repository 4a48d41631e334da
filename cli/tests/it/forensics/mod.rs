//! Damaged files, the WAL, and reports.

pub mod attribution;
pub mod coverage;
pub mod damaged_member;
pub mod guesses;
pub mod looks;
pub mod past;
pub mod redacting;
pub mod report_checks;
pub mod reporting;
pub mod salvage;
pub mod salvage_ends;
pub mod salvaged_answers;
pub mod secrets;
pub mod wal;
pub mod wal_outcomes;
pub mod what_happened;
