//! Collects the facts about each input, and compares the inputs with each other.
//!
//! `examined` reads the `facts` of one path. `survey` compares the logs: whether the paths belong together, who votes, which log is the
//! most up-to-date, and which entries a later term overruled. `contents` compares the states that must be equal, `divergence` decides which
//! of them are wrong, and `cross_check` replays the logs from each db to the next.

pub(super) mod contents;
pub(super) mod cross_check;
pub(super) mod divergence;
pub(super) mod examined;
pub(super) mod facts;
mod foreign_base;
pub(super) mod given;
pub(super) mod history;
pub(super) mod inputs;
pub(super) mod launch;
pub(super) mod pair;
pub(super) mod release;
mod route;
mod snapshot_pair;
mod snapshot_source;
pub(super) mod states;
pub(super) mod survey;
