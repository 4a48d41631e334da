//! The interface as a whole: help, exit codes, explanations, and the rules of the source.

pub mod benching;
pub mod dependencies;
pub mod explain;
pub mod explain_errors;
pub mod help;
pub mod host_guard;
pub mod layering;
pub mod mistakes;
pub mod mistyped;
pub mod shell;
pub mod spelling;
pub mod terminal;
pub mod words;
