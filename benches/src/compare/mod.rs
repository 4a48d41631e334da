//! Compares the speed of the program with etcd's tools and servers, bbolt, zstd, openssl, sha256sum, cat and curl.
//!
//! Every job runs as a separate command, as users run it, because the other programs cannot be measured in any other
//! way. [`compare`] runs the contenders of each job in turn for several rounds. If a job fails or the caller cancels,
//! it returns the results so far.
//!
//! Start reading at [`compare`]. `jobs` and `serving` list the jobs and programs, `form` adapts them to the input,
//! `contender` runs one of them once, `command` measures time and memory, and `limits` measures the theoretical limits
//! of the machine. `saving` chooses where a snapshot goes, `live` measures the user's cluster, and `scaled` enlarges an
//! input. [`Changes`] compares the results of two runs.

mod answer;
mod cache;
mod changes;
mod command;
mod contender;
mod form;
mod hashes;
mod jobs;
mod limits;
mod live;
mod machine;
mod measured;
mod peers;
mod recorded;
mod report;
mod rounds;
mod saving;
mod scaled;
mod server;
mod serving;
mod stages;
mod synthetic;
mod tables;

pub use answer::{
    Answer, Failure, Figures, FileAnswer, JobAnswer, LimitAnswer, PeerAnswer, ScaledAnswer,
};
pub use cache::Cache;
pub use changes::Changes;
pub use command::{Variables, anonymous};
pub use jobs::NAMES;
pub use live::{Latency, LiveMember, Probe, Reads};
pub use machine::Machine;
pub use peers::on_path;
pub use report::Report;
pub use rounds::{Options, Subject, compare};
pub use saving::Saving;
pub use serving::names;
pub use stages::Stage;
pub use synthetic::Synthetic;
pub use tables::Block;
