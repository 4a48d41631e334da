//! Runs what the manual says.

pub mod benched;
pub mod book;
pub mod completion;
pub mod documented;
pub mod drop_in;
pub mod pages;
pub mod reader;
pub mod security;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    benched::trials(suite);
    book::trials(suite);
    pages::trials(suite);
    completion::trials(suite);
    security::trials(suite);
    documented::trials(suite);
    drop_in::trials(suite);
}
