//! Infers the results of requests from the db, where the WAL lacks its beginning.
//!
//! This is constraint propagation. `model` has a range for the revision between any two entries,
//! and a set of possible states for a key between any two requests that name it. The db (`history`)
//! fixes some of these. Each request then removes the states that it cannot have led from or to
//! (`transition`), and `solve` repeats that in both directions until nothing changes. Only
//! impossible cases are ever removed, so a single remaining case is a proof. `admission` decides
//! which requests a server can have refused, and `conclude` reads off the results.
//!
//! There is one assumption, which `assume` explains. The following terms are used throughout:
//!
//! - A *step* is an entry, or the possible expiry of a key whose lease is older than the run.
//! - A *path* through a request chooses one branch in each transaction that it reaches.
//! - A *touch* is a key that a step reads or may write, with its states before and after the step.
//! - A request is *admitted* if neither an alarm nor a missing permission makes the server refuse
//!   it.
//! - An *anchor* is a record of the db, together with the puts that can have written it.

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
