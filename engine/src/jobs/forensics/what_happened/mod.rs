//! Lists what stands out in the history of data dirs, backups and continuous archives.
//!
//! ```no_run
//! use etcdsnap_engine::{jobs::what_happened, progress::Silent};
//!
//! let options = what_happened::Options::default();
//! let answer = what_happened::what_happened(&["/var/lib/etcd".into()], &options, &Silent)?;
//! for event in answer.events.iter().filter(|event| event.stands_out) {
//!     println!("{event}");
//! }
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
//!
//! The history is read twice. In the first pass, each of the `detectors` proposes candidates: some
//! keys, and a range of requests. In the second pass, `tally` counts what happened to these keys
//! in that range. So a heuristic only decides what is listed, and never what is stated.
//!
//! Start reading at `one_input`. `cli/docs/reference/events.md` has the rules.

mod answer;
mod backups;
mod candidate;
mod damage;
mod describe;
mod details;
mod detectors;
mod entries;
mod event;
mod file_times;
mod groups;
mod history;
mod keys;
mod one_input;
mod records;
mod several_inputs;
mod tally;

pub use answer::{Answer, Covered, Options, Scope, WalEnd};
pub use details::{Details, View};
pub use event::{AccessChange, Changes, Event, EventKind, Member, MembershipChange, Part, Span};
pub use keys::Keys;
pub use several_inputs::what_happened;
pub(crate) use several_inputs::{InputHistory, what_happened_given};
