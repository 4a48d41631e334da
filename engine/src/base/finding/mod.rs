//! Findings: what is wrong with data that could still be read.
//!
//! A [`Finding`] has a [`Place`], a severity, a message, and a [`Code`] for its kind. The catalogue
//! explains each kind and says what to do ([`Code::entry`]); `docs/findings.md` is generated from
//! it. It also declares each [`Consequence`], from which [`Integrity`] decides whether a result is
//! complete and intact. This module knows no file format. Start reading at [`Finding`].

mod action;
mod area;
mod catalogue;
mod causes;
mod code;
mod consequence;
mod counted;
mod exemption;
mod integrity;
mod json;
mod place;
mod plain;
mod report;
mod severity;

pub use action::Action;
pub use area::Area;
pub use catalogue::{Code, Entry};
pub use causes::{Cause, causes};
pub use code::{Purpose, UnknownCode};
pub use consequence::Consequence;
pub use counted::counted;
pub(crate) use counted::{comma_list_up_to, describe_range, join_first_of_total, joined_with_and};
pub(crate) use exemption::Exemption;
pub use integrity::Integrity;
pub use json::{alone, by_cause};
pub use place::Place;
pub use report::{Finding, sort};
pub use severity::Severity;
