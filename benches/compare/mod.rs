//! Compares the speed of the program with etcdutl, bbolt and a running etcd.
//!
//! Every job runs as a separate command, as users run it, because the other programs cannot be measured in any other
//! way. [`compare`] runs the contenders of each job in turn for several rounds. If a job fails or the caller cancels,
//! it returns the results so far.
//!
//! Start reading at [`compare`]. `jobs` lists the jobs and programs, `contender` runs one of them once, `command`
//! measures time and memory, and `limits` measures the theoretical limits of the machine.

mod answer;
mod command;
mod contender;
mod jobs;
mod limits;
mod machine;
mod measured;
mod rounds;
mod server;
mod synthetic;
mod tables;

pub use answer::{Answer, Figures, FileAnswer, JobAnswer, LimitAnswer, PeerAnswer};
pub use command::anonymous;
pub use jobs::{NAMES, Peers, on_path};
pub use machine::Machine;
pub use rounds::{Options, Subject, compare};
pub use synthetic::Synthetic;
pub use tables::Block;
