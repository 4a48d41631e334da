//! Reads, verifies, snapshots and restores etcd's bbolt files directly, without etcd and without a
//! network.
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
//! Kubernetes objects, and the field `encryption_config` of its options decrypts Secrets.
//!
//! # Save, verify and restore
//!
//! [`Reader::save_to`] writes a snapshot to any stream, and [`Reader::from_reader`] opens one.
//! Saving, verifying and restoring check a snapshot's SHA-256 checksum. A plain snapshot that ends
//! just before its checksum looks like a db file: `verify` reports
//! [`NoTrailer`](finding::Code::NoTrailer), and `restore` refuses it unless you set
//! `skip_hash_check`.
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
//! [`Answered`](jobs::Answered) says which state was read. A job fails if its result may lack
//! writes or have wrong values, unless you set [`accept_loss`](member::Options::accept_loss).
//!
//! [`recover`](jobs::recover) combines the members and backups of a dead cluster into the best
//! possible state. By default, each old voter gets a data dir, and the revision rises by a multiple
//! of 1,000,000,000. `PlainWords` supplies the wording of the advice in the answer.
//!
//! ```no_run
//! use etcdsnap_engine::{jobs::{PlainWords, recover}, progress::Silent};
//!
//! let found = recover::find(&["cp1".into(), "cp2".into()], &Default::default(), &Silent, &PlainWords)?;
//! let mut cluster = recover::Cluster::default();
//! cluster.root = Some("recovered".into());
//! let restored = found.data_dirs(&cluster, &Silent)?;
//! println!("recovered revision {}", restored.revision);
//! # Ok::<(), etcdsnap_engine::Error>(())
//! ```
//!
//! All work runs in the caller's rayon pool. The library never prints and never exits the process.
//! Every job returns an [`Error`] with an [`ErrorKind`]. `{error:?}` prints it with its causes, as
//! returning it from `main` does; `{error}` leaves them out.
//!
//! Without default features, the crate reads, verifies, saves and restores uncompressed files. The
//! features `zstd`, `kube`, `salvage`, `recovery`, `forensics`, `serve` and `archiver` are on by
//! default. `age` and `ssh` add encrypted backups, and `archives` adds backups that other programs
//! packed. `search` adds the jobs `find` and `trace`, and `html` adds the report as a web page.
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
//! | basics | [`finding`], [`progress`], [`source`], [`staging`], [`limits`], [`ids`], [`time`] |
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
//! A program that follows the README, the examples or the programs on this page keeps working with
//! the next release, unless the change log gives an upgrade step. Any other item may change.

#![warn(unnameable_types)]
// The core has helpers that only optional parts call. The full build finds those that nothing calls.
#![cfg_attr(
    not(all(feature = "archiver", feature = "forensics", feature = "kube", feature = "serve")),
    allow(dead_code, unused_imports, rustdoc::broken_intra_doc_links)
)]
#![cfg_attr(docsrs, feature(doc_cfg))]

// A unit test shares code with `tests/draws`, which refers to the engine by its crate name.
#[cfg(test)]
extern crate self as etcdsnap_engine;

#[cfg(test)]
#[path = "../tests/it/cpu_time.rs"]
mod cpu_time;

mod base;
mod error;
#[cfg(feature = "salvage")]
mod forensics;
mod formats;
mod input;
pub mod jobs;
mod keyspace;
#[cfg(feature = "kube")]
mod kubernetes;
mod recovery;
#[cfg(feature = "serve")]
pub mod serve;

#[doc(hidden)]
pub mod internal;
#[cfg(feature = "testkit")]
#[doc(hidden)]
pub mod testkit;

#[cfg(test)]
use testkit::sweep;

pub use base::os::{FlattenedError, SystemFault};
pub use base::{finding, ids, limits, progress, time};
pub use error::{Cause, Error, ErrorKind, Hint};
pub use formats::{bolt, pb, snapfile, wal};
pub use jobs::{
    ChangeType,
    keys::KeyValue,
    kv::{Events, KeyValues, Kv},
    reader::Reader,
};
pub use keyspace::{mvcc, schema, snapshot};

// The modules below list their exports, so a new item in the engine stays private.

/// Opens backups that are compressed, encrypted or in a tar or zip file.
///
/// An [`Archive`](archive::Archive) is recognised by its content. [`Unpacking`](archive::Unpacking)
/// holds the keys for encrypted backups, and says where temporary files go.
pub mod archive {
    pub use crate::input::archive::{
        Archive, Error, Identities, Recipients, Spool, Stored, Stores, Unpacked, Unpacking, Upload,
    };
}

/// Determines when revisions were written.
///
/// etcd stores no times, so a [`Clock`](clock::Clock) collects the evidence in the records and the
/// WAL, and returns an interval for each revision. Without evidence, an end of that interval is
/// unknown.
pub mod clock {
    pub use crate::input::{
        clock::{Bound, Bounds, Clock, Source, Start},
        timelines::Restore,
    };
}

/// Reads and writes the compressed snapshot: a zstd file in the seekable format, with metadata,
/// checksums and an index of keys.
///
/// `zstd -d` turns it back into the snapshot. [`write`](container::write) creates one, and
/// [`Container`](container::Container) reads it.
pub mod container {
    pub use crate::input::container::{
        Checked, Container, Contents, Entry, Facts, Manifest, ReadAt, Written, write,
    };
}

/// Determines whether a path is a data dir, a member dir, a db file or a backup.
///
/// [`locate`](datadir::locate) recognises files by their content, not by their names.
pub mod datadir {
    pub use crate::input::datadir::{
        Advice, Error, Foreign, Kind, Located, MemberFiles, Near, Nearby, locate,
    };
}

/// Determines what a member's files can be used for.
///
/// [`diagnose`](diagnose::diagnose) gives a verdict on one member. To compare several members, use
/// [`jobs::doctor`].
pub mod diagnose {
    pub use crate::recovery::diagnose::{
        Against, AgainstError, Diagnosis, Evidence, ServerStart, StartOutcome, Verdict, Way,
        against_log, diagnose,
    };
}

/// Decodes the Kubernetes objects that an API server stores in etcd.
///
/// [`Object`](kube::Object) decodes a value into the same JSON as the API server, and
/// [`ObjectKey`](kube::ObjectKey) parses its key.
#[cfg(feature = "kube")]
pub mod kube {
    pub use crate::kubernetes::{
        kube::{Encrypted, Error, Fields, Object, ObjectKey},
        yaml::Error as YamlError,
    };

    /// Describes the certificates that Kubernetes objects contain.
    pub mod certs {
        pub use crate::kubernetes::kube::certs::{Certificate, Signer, Validity};
    }

    /// Describes the differences between two versions of an object, and their authors.
    pub mod changes {
        pub use crate::kubernetes::kube::changes::{Author, FieldChange, Owned, Shown};
    }

    /// Describes how the API server has encrypted a value.
    pub mod encryption {
        pub use crate::kubernetes::kube::encryption::{Refused, State, Storage};
    }

    /// Describes the permissions that roles and their bindings grant.
    pub mod rbac {
        pub use crate::kubernetes::kube::rbac::{Grant, Rule};
    }
}

/// Reads a static Pod manifest of etcd, such as that of kubeadm, and creates a copy for another
/// data dir.
#[cfg(feature = "kube")]
pub mod manifest {
    pub use crate::kubernetes::manifest::{Change, Directory, Edited, Error, Manifest};
}

/// Opens a path as a server would: reads the db and applies the WAL.
///
/// [`Options`](member::Options) selects the state to read, for a [`Reader`] and for every job. If
/// you call [`open`](member::open) yourself, confirm that the files are unchanged before you show a
/// result. [`with`](member::with) does this for you.
pub mod member {
    pub use crate::formats::wal::LogEnd;
    pub use crate::input::member::{
        Base, Commit, Committed, DbState, Error, Lacking, Losses, Moment, NotReplayed, Opened,
        Options, Rebuilt, ReceivedDb, Stray, StrayKind, WalFacts, open, with,
    };
}

/// Copies a db without its values, so that it can be attached to a bug report.
///
/// The structure, sizes and revisions stay the same. See [`redact_file`](redact::redact_file).
#[cfg(feature = "forensics")]
pub mod redact {
    pub use crate::forensics::redact::{Error, KeyMap, Keys, Redacted, redact_file};
}

/// Repairs a member's db if its WAL proves the correct content.
#[cfg(feature = "recovery")]
pub mod repair {
    /// Corrects the bucket `members` from raft's configuration, and writes a new data dir.
    pub mod membership {
        pub use crate::recovery::repair::membership::{Error, Plan};
    }
}

/// Computes what a member would serve after a restart: its db, plus the WAL entries that the db
/// does not contain yet.
///
/// [`Boot`](replay::Boot) determines where a server would start, and [`replay`](replay::replay)
/// applies the entries by the rules of the etcd release that wrote them. Leases do not expire
/// during a replay.
pub mod replay {
    pub use crate::input::replay::{
        Boot, BootError, Broken, Error, Line, Notable, NotableKind, Outcome, RaftFiles,
        ReadSnapfile, Refusal, Replayed, Report, State, Target, Until, auth::Auth, empty_db,
        membership::Membership, replay,
    };

    /// Holds the keys that a replay reads and changes.
    pub mod kv {
        pub use crate::input::replay::kv::{Condition, Interval, KeyValues, LeaseKeys, Write};
    }
}

/// Describes the cluster that a restore creates.
///
/// Pass the [`Options`](restore::Options) to [`Reader::restore`] or to [`jobs::restore`].
pub mod restore {
    pub use crate::base::url::{UrlError, UrlReason};
    pub use crate::recovery::restore::{Contents, Error, IdentityError, Member, Options, Target};
}

/// Writes a new db that has only full pages and the selected records.
///
/// The new file is verified while it is written. To change only a few records, use [`bolt::patch`].
pub mod rewrite {
    pub use crate::{
        base::large_file::{Bulk, Checksums, ReadBack, Reader},
        keyspace::rewrite::{Error, FollowError, Records, Rewrite, Rewritten, Seen},
    };
}

/// Writes the readable records of a damaged db to a new one, and reports what is lost.
///
/// [`Survey`](salvage::Survey) finds the best available tree, and [`Plan`](salvage::Plan) fills its
/// gaps and writes the new file. [`Carver`](salvage::Carver) lists the records that free pages
/// still contain.
#[cfg(feature = "salvage")]
pub mod salvage {
    pub use crate::forensics::salvage::{
        BucketFrom, BucketReport, Carved, Carver, Certainty, DamagedRecord, Doubt, Doubtful, Error,
        Fates, Hole, KeyLosses, LostPages, LostRecord, MisnamedPage, Options, Origin, PageLosses,
        Plan, RecordCounts, Report, Run, SourceFacts, State, Survey, Tier, Tree, Zeros,
    };
    pub use crate::formats::bolt::salvage::Sizing;
}

/// Defines the rules for a directory of backups: which of them to keep, and how far each one has
/// been verified.
pub mod shelf {
    pub use crate::input::shelf::{Age, Note, Policy, Shard, State, Suspect};
}

/// Reads the bytes of a file, through a memory map or into memory.
///
/// With a map, a failing disk or a truncated file raises SIGBUS, which
/// [`FaultGuard`](source::FaultGuard) turns into an error. **Do not show a result before you have
/// checked its [`Source`](source::Source)**: until then, the bytes may be zeros that are not in the
/// file.
pub mod source {
    pub use crate::base::source::{Access, Change, Error, FaultGuard, Kind, Source};
}

/// Describes the destinations of the jobs that write files, and the reasons why one is refused.
pub mod staging {
    pub use crate::base::staging::{
        Filesystem, IoError, Owner, Refusal, Space, SpaceError, Staged, Target, TargetError,
    };
}

/// Builds the command lines that start the members of a new cluster.
pub mod start_command {
    pub use crate::recovery::start_command::{Node, Start};
}

/// Computes the hash that etcdutl prints for a snapshot, which does not depend on its pages.
pub mod status_hash {
    pub use crate::keyspace::status_hash::status_hash;
}

/// Reads the keys of etcd's v2 API, which are in the raft snapshots and the WAL instead of the db.
pub mod v2store {
    pub use crate::input::v2store::{Error, NotAStore, Summary, V2Key, V2Store};
}
