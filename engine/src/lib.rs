//! Reads, verifies, snapshots and restores etcd's bbolt files directly, without etcd and without a network.
//!
//! # Three ways in
//!
//! **Open and read.** [`member::with`] and [`jobs::ask`] open a path as a server would: a data dir with its log
//! applied, a db file, or a snapshot. They pass the opened input to your closure, and call it again if a running server
//! changed the files in the meantime.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use etcdsnap_engine::{jobs, member::Options, progress::Silent};
//!
//! let found = jobs::ask(Path::new("/var/lib/etcd"), &Options::default(), &Silent, |input| {
//!     let mut names = Vec::new();
//!     for found in input.view(None, &Silent)?.prefix(b"/registry/") {
//!         let (key, _record) = found?;
//!         names.push(key.to_vec());
//!     }
//!     Ok(names)
//! })?;
//! println!("{} keys, {} entries not known to be committed", found.answer.len(), found.committed.entries_uncommitted);
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
//!
//! **Verify and save.** [`jobs`] has one function for each task. Their answers are plain data that serialises to the JSON
//! of the program. [`verify`](jobs::verify::verify) checks everything, and [`save`](jobs::save::save) writes a snapshot to
//! a file, or to standard output if the name is `-`. Both apply the log of a data dir. The `checks` of an answer say what
//! was checked, and its `findings` what is wrong or worth knowing.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use etcdsnap_engine::{jobs::{save, verify}, progress::Silent};
//!
//! let member = Path::new("/var/lib/etcd");
//! let verified = verify::verify(member, &verify::Options::default(), &Silent)?.answer;
//! for check in &verified.checks {
//!     eprintln!("{}: {}", check.name, check.detail);
//! }
//! for finding in &verified.findings {
//!     eprintln!("{finding}");
//! }
//! if verified.sound {
//!     let saved = save::save(member, Path::new("night.db"), &save::Options::default(), &Silent)?;
//!     eprintln!("{} bytes at revision {}", saved.bytes, saved.revision);
//! }
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
//!
//! **Restore.** [`restore`](jobs::restore::restore) verifies an input and creates data dirs that a server starts on. A data
//! dir gets its name only when it is complete.
//!
//! ```no_run
//! use std::path::Path;
//!
//! use etcdsnap_engine::{jobs::restore, progress::Silent, restore::Options as Plan};
//!
//! let mut options = restore::Options::default();
//! options.plan = Plan::one_member("m1", "http://10.0.0.1:2380", "/var/lib/etcd-new");
//! let restored = restore::restore(Path::new("night.db"), &options, &Silent)?;
//! println!("start it with: {}", restored.restored[0].start.join(" "));
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
//!
//! # Modules
//!
//! | module | purpose |
//! | --- | --- |
//! | [`jobs`] | one function for each task: takes options, returns an answer that serialises to JSON |
//! | [`member`] | opens a path as a server would; reports how much of it is known to be committed |
//! | [`mvcc`] | the key space: views at a revision, changes, differences, hashes |
//! | [`snapshot`] | verifies, saves and compacts snapshots |
//! | [`restore`] | writes new data dirs that a server starts on |
//! | [`finding`] | what is wrong with the data, and where; the catalogue of all findings |
//! | [`datadir`] | recognises what a path is |
//! | [`source`] | reads or maps files, and checks that they did not change |
//! | [`progress`], [`limits`], [`ids`] | progress and cancellation; limits for hostile input; ids |
//!
//! All work runs in the caller's rayon pool. The library never prints and never exits the process. Every function
//! returns an [`Error`] with an [`ErrorKind`], or an error of its module that converts into one. A program can return it
//! from `main`, and then prints it with all reasons.
//!
//! The modules for the file formats, and those between them and the modules above, are public too. Enable the feature
//! `low-level` to see their documentation. The promise of compatibility covers them too: a released item stays, with its
//! signature. It may become deprecated.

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
#[cfg_attr(not(feature = "low-level"), doc(hidden))]
pub mod serve;

pub use base::{
    crc32c, edited, finding, ids, large_file, limits, progress, raw, shell, source, staging, text,
    time, url,
};
pub use error::{Cause, Error, ErrorKind, Hint};
pub use forensics::{redact, salvage};
pub use formats::{bolt, pb, snapfile, wal};
pub use input::{archive, clock, container, datadir, member, replay, shelf, v2store};
pub use keyspace::{mvcc, rewrite, schema, snapshot, status_hash, synthetic};
#[cfg(feature = "kube")]
pub use kubernetes::{kube, manifest, yaml};
pub use recovery::{diagnose, repair, restore, start_command};

// The released names of these modules.
#[doc(no_inline)]
pub use self::{
    large_file as bulk, repair as mend, serve as api, start_command as start,
    status_hash as content,
};
