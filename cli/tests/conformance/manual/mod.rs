//! Runs what the manual says.

pub mod benched;
pub mod book;
pub mod completion;
pub mod documented;
pub mod estate;
pub mod guide;
pub mod handbook;
pub mod reader;
pub mod security;
pub mod walk;

use crate::support::suite::Suite;

pub fn trials(suite: &mut Suite) {
    guide::trials(suite);
    benched::trials(suite);
    book::trials(suite);
    completion::trials(suite);
    security::trials(suite);
    documented::trials(suite);
}
