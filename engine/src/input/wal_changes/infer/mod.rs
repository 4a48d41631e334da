//! Infers the results of requests from the db, where the WAL lacks its beginning.
//!
//! `model` has a range for the revision between any two entries, and a set of possible states for a key between any two
//! requests that name it. The db (`history`) fixes some of these. Each request then removes what it cannot have led from or
//! to (`transition`), and `solve` repeats that in both directions until nothing changes. Only impossible cases are ever
//! removed, so a single remaining case is a proof. `admission` decides which requests a server can have refused, and
//! `conclude` reads off the results.
//!
//! There is one assumption, which `assume` explains.

mod admission;
mod anchors;
mod assume;
mod conclude;
mod history;
mod key_state;
mod model;
mod paths;
mod permissions;
mod runs;
mod solve;
#[cfg(test)]
mod tests;
mod transition;

pub(super) use assume::Assumption;
pub(super) use runs::prove;
