//! Reads, verifies, snapshots and restores etcd's bbolt files directly, without etcd and without a network.
//!
//! # Open an input once, and ask it
//!
//! A [`Reader`] opens a path as a server would: a data dir with its log applied, a db file, or a backup. It never changes the files.
//! [`Reader::open`] loads the whole db into memory; [`Reader::open_with`] can map it.
//!
//! ```no_run
//! use etcdsnap_engine::Reader;
//!
//! let member = Reader::open("/var/lib/etcd")?;
//! let verified = member.verify()?.answer;
//! println!("sound: {}", verified.sound);
//! verified.findings.iter().for_each(|finding| println!("{finding}"));
//! for kv in member.keys("/app/")?.answer {
//!     println!("{} = {} at {}", kv.key.escape_ascii(), kv.value.escape_ascii(), kv.mod_revision);
//! }
//! # #[cfg(feature = "kube")]
//! for (namespace, name, pod) in member.objects("pods", &Default::default())?.answer {
//!     match pod {
//!         Ok(pod) => println!("{namespace}/{name}: {}", pod.json()["spec"]),
//!         Err(why) => eprintln!("{namespace}/{name}: {why}"),
//!     }
//! }
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
//!
//! An answer is plain data, which serialises to the JSON of the program. Beside it, [`Answered`](jobs::Answered) says how much of the
//! state is known to be committed. Options begin as `Default::default()`; then you set their fields.
//!
//! Reading and listing do not check a snapshot's digest; `verify` does, and it lists all damage. `objects` takes kubectl's names of a
//! resource, and the field `encryption_config` of its options opens encrypted Secrets.
//!
//! # Save, restore and recover
//!
//! [`jobs`] has one function for each task. An output gets its name only when it is complete. The directory of a
//! snapshot, here `shelf`, must exist.
//!
//! ```no_run
//! use etcdsnap_engine::{jobs::{list, restore, save}, progress::Silent, restore::Options as Plan};
//!
//! save::save("/var/lib/etcd".as_ref(), "shelf/night.db".as_ref(), &Default::default(), &Silent)?;
//! for backup in list::list("shelf".as_ref(), &Default::default(), &Silent)? {
//!     println!("{} {} {:?} {} bytes", backup.path.display(), backup.time, backup.revision, backup.bytes);
//! }
//! let mut options = restore::Options::default();
//! options.plan = Plan::one_member("m1", "http://10.0.0.1:2380", "/var/lib/etcd-new");
//! let restored = restore::restore("shelf/night.db".as_ref(), &options, &Silent)?;
//! println!("start it with: {}", restored.restored[0].start.join(" "));
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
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
//! A released item of any module stays, with its signature. It may become deprecated.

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
pub use jobs::reader::Reader;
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
