//! Executes the engine's actions on this machine. No other module changes a data dir, or talks to systemd and the kubelet.
//!
//! Start at [`Host`] and [`Run`]. `journal` lets a run go on after a crash, `files` moves the data, and `owning` gives it to etcd's user. `systemd` and `pods` stop and
//! start things, without a shell. `members` asks etcd, `membership` changes its members, and `waiting` tells a slow start from a failed one.

mod console;
mod files;
mod host;
mod journal;
mod members;
mod membership;
mod owning;
mod placing;
mod pods;
mod run;
mod systemd;
mod waiting;

pub use console::Console;
pub use files::{Staging, fingerprint};
pub use host::Host;
pub use journal::Journal;
pub use members::{Serving, host_of};
pub use placing::place_only;
pub use run::Run;
pub use waiting::{patiently, reason};
