//! Reads, verifies, snapshots and restores etcd's bbolt files directly, without etcd and without a network.
//!
//! # Read keys
//!
//! A [`Reader`] opens a data dir with its WAL applied, a db file, or a backup. It never changes the
//! files. [`Reader::kv`] indexes them once, and returns a [`Kv`] for any number of reads.
//!
//! ```
//! # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
//! use etcdsnap_engine::Reader;
//!
//! let kv = Reader::open("backup.db")?.kv()?;
//!
//! let colour = kv.get("/app/colour")?.ok_or("no such key")?;
//! assert_eq!(colour.value, b"blue");
//!
//! for item in kv.at(3)?.prefix("/app/").take(10) {
//!     let item = item?;
//!     println!("{} was {}", item.key.escape_ascii(), item.value.escape_ascii());
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`Reader::open`] loads the whole db into memory, and [`Reader::open_mapped`] maps it.
//! [`Reader::open_with`] takes the keys for an encrypted backup. `Reader::objects` decodes
//! Kubernetes objects, and the field `encryption_config` of its options opens encrypted Secrets.
//!
//! # Save, verify and restore
//!
//! [`Reader::save_to`] writes a snapshot to any stream, and [`Reader::from_reader`] opens one.
//! Reading keys does not check a snapshot's SHA-256 checksum, but these three tasks do. A plain
//! snapshot that ends just before its checksum looks like a db file: `verify` and `restore` accept
//! it, and report [`NoTrailer`](finding::Code::NoTrailer) in their findings.
//!
//! ```
//! # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
//! use etcdsnap_engine::{Reader, jobs, progress::Silent, restore::Options as Plan};
//!
//! let mut upload = Vec::new();
//! let mut options = jobs::save::Options::default();
//! options.packing.level = Some(3); // Compresses with zstd.
//! Reader::open("backup.db")?.save_to(&mut upload, &options)?;
//!
//! let download = upload.as_slice();
//! let backup = Reader::from_reader(download, &Default::default(), &Silent)?;
//! let verified = backup.verify()?.answer;
//! assert!(verified.sound, "{:?}", verified.findings);
//!
//! let mut options = jobs::restore::Options::default();
//! options.plan = Plan::one_member("m1", "http://localhost:2380", "restored");
//! for member in backup.restore(&options)?.restored {
//!     println!("start it with: {}", member.start.join(" "));
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Other tasks
//!
//! [`jobs`] has one function for each task of the `etcdsnap` program, such as saving to a file that
//! appears only when it is complete. Start their options with `Default::default()`, and then set
//! the fields. An answer is plain data, which serialises to the JSON of the program. Beside it,
//! [`Answered`](jobs::Answered) says which state was read, and what that state may lack.
//!
//! [`recover`](jobs::recover) builds the best state that the members and backups of a dead cluster give together. By default,
//! each old voter gets a data dir, and the revision rises by a multiple of 1,000,000,000. `PlainWords` words the advice in the answer.
//!
//! ```no_run
//! use etcdsnap_engine::{jobs::{PlainWords, recover}, progress::Silent};
//!
//! let found = recover::find(&["cp1".into(), "cp2".into()], &Default::default(), &Silent, &PlainWords)?;
//! let is_whole = found.answer.recovery.as_ref().is_some_and(|recovery| recovery.is_whole());
//! let mut cluster = recover::Cluster::default();
//! cluster.root = Some("recovered".into());
//! let restored = found.data_dirs(&cluster, &Silent)?;
//! println!("revision {}, nothing is left out: {is_whole}", restored.revision);
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
//!
//! All work runs in the caller's rayon pool. The library never prints and never exits the process. Every job returns an [`Error`]
//! with an [`ErrorKind`]. `{error:?}` prints it with its causes, as returning it from `main` does; `{error}` leaves them out.
//!
//! The features `kube` and `zstd` are on by default. `age` and `ssh` add encrypted backups, `archives` those that other programs
//! packed, `search` the jobs `find` and `trace`, and `html` the report as a page.
//!
//! # Below the jobs
//!
//! | subject | modules |
//! | --- | --- |
//! | from a path to a state | [`member`], [`datadir`], [`archive`], [`shelf`], [`replay`], [`v2store`], [`clock`] |
//! | the records of a db | [`mvcc`], [`schema`], [`snapshot`], [`rewrite`], [`status_hash`] |
//! | new data dirs | [`diagnose`], [`restore`], [`repair`], [`start_command`] |
//! | damaged and shared files | [`salvage`], [`redact`] |
//! | etcd's API, and Kubernetes | [`serve`], `kube`, `manifest` |
//! | basics | [`finding`], [`progress`], [`source`], [`limits`], [`ids`], [`time`] |
//!
//! # File formats
//!
//! | module | format |
//! | --- | --- |
//! | [`bolt`] | bbolt's pages: reads, checks, writes and patches them |
//! | [`wal`], [`snapfile`] | raft's log and its `.snap` files |
//! | [`pb`] | etcd's protobuf messages |
//! | [`container`] | the compressed snapshot |
//!
//! The summary of each other module begins with "Helper". These are public because the program needs them.
//!
//! A program that follows the README, the examples or the programs on this page keeps working with the next release, unless the change
//! log gives an upgrade step. Any other item may change.

// A unit test shares the judge of `tests/draws`, which names the engine as an embedder does.
#[cfg(test)]
extern crate self as etcdsnap_engine;

#[cfg(test)]
#[path = "../tests/it/cpu_time.rs"]
mod cpu_time;
#[cfg(test)]
#[path = "../tests/it/sweep.rs"]
mod sweep;

mod base;
mod error;
mod forensics;
mod formats;
mod input;
pub mod jobs;
mod keyspace;
#[cfg(feature = "kube")]
mod kubernetes;
mod recovery;
pub mod serve;

pub use base::os::{FlattenedError, SystemFault};
pub use base::{
    crc32c, edited, finding, ids, large_file, limits, progress, raw, shell, source, staging, text,
    time, url,
};
pub use error::{Cause, Error, ErrorKind, Hint};
pub use forensics::{redact, salvage};
pub use formats::{bolt, pb, snapfile, wal};
pub use input::{archive, clock, container, datadir, member, replay, shelf, v2store};
pub use jobs::{
    ChangeType,
    keys::KeyValue,
    kv::{Events, KeyValues, Kv},
    reader::Reader,
};
pub use keyspace::{mvcc, rewrite, schema, snapshot, status_hash, synthetic};
#[cfg(feature = "kube")]
pub use kubernetes::{kube, manifest, yaml};
pub use recovery::{diagnose, repair, restore, start_command};
