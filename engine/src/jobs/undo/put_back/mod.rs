//! Writes keys from any input into a running etcd. The caller talks to the server.
//!
//! [`take`] reads and verifies the input. [`Taken::put_back`] then writes each key in a transaction
//! that compares its mod revision. It never deletes a key, so it can be repeated at any point.

mod dump;
mod dump_fields;
mod logged;
#[cfg(feature = "kube")]
mod objects;
mod quota;
mod write;

use std::{io, path::Path};

use serde::Serialize;

pub use dump::is_dump;
pub use quota::QuotaDoubt;

use crate::{
    base::{finding::counted, progress::Progress, text::visible},
    error::{Cause, Error, Hint},
    formats::pb::{
        kvpb::PutRequest,
        rpcpb::{StatusResponse, TxnResponse},
        txnpb::TxnRequest,
    },
    input::member,
    jobs::{
        Answered, Input, KeyName, ask, at,
        keys::Which,
        require_non_negative_revision,
        writing::{scratch_for, verified},
    },
};

/// The server that gets the keys. The text of an error must contain the server's message.
pub trait Target {
    /// Calls `KV.Txn`.
    fn txn(&self, request: &TxnRequest) -> io::Result<TxnResponse>;
    /// Returns whether the lease exists, and has not expired.
    fn has_lease(&self, id: i64) -> io::Result<bool>;
    /// Calls `Maintenance.Status` on each known member, and returns the answers that came. Without
    /// any, the quota is not checked.
    fn statuses(&self) -> io::Result<Vec<StatusResponse>> {
        Ok(Vec::new())
    }
}

/// Selects the keys to write, and how they are written.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read. With `from_wal`, a log without its beginning gives the keys that it
    /// has written itself.
    pub reading: member::Options,
    /// A key, or all keys with a prefix.
    pub which: Which,
    /// The revision to read; 0 is the latest.
    pub revision: i64,
    /// Whether to replace keys whose value or lease differs.
    pub overwrite: bool,
    /// Whether a key whose lease has ended is written without a lease.
    pub detach_leases: bool,
    /// Whether a write without a condition counts although a log without its beginning does not
    /// prove that etcd accepted it.
    pub include_unproven: bool,
    /// Whether to accept a JSON dump in which no key has a value.
    pub allow_empty_values: bool,
    /// Whether to write Kubernetes objects, although that skips the checks of their API server.
    pub bypass_api_server: bool,
    /// Whether to only read from the server.
    pub dry_run: bool,
    /// The quota of a server that does not report it. If the server reports one, the smaller of the
    /// two applies.
    pub quota_bytes: Option<u64>,
}

/// The result of putting one key back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Outcome {
    /// The key was absent, and has been written.
    Created,
    /// The server had another value or lease, which has been replaced.
    Replaced,
    /// The server already has the same value and lease.
    Equal,
    /// The server has another value or lease, which stays.
    Kept,
    /// It was skipped, because its lease has ended.
    LeaseEnded,
    /// It was skipped, because the server accepts no request of this size.
    TooLarge,
    /// It was skipped, because the log does not show whether its last write succeeded.
    Uncertain,
    /// It was skipped, because its lease ID in a JSON dump looks rounded.
    LeaseRounded,
}

/// A key, and the result of putting it back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Done {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// Whether the key was written, and if not, why.
    pub outcome: Outcome,
    /// Whether it was written without its lease.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub detached: bool,
}

/// The keys of an input. They are in memory, so the input may be the data dir of the server that
/// gets them.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Taken {
    /// The revision that was read; `None` for a log without its beginning, or a dump without a
    /// header.
    pub revision: Option<i64>,
    puts: Vec<PutRequest>,
    /// The keys whose state the WAL does not prove.
    uncertain: Vec<Vec<u8>>,
    /// Whether the input is a JSON dump whose large lease IDs look as if they were rounded to
    /// floats.
    has_rounded_leases: bool,
    /// The prefixes of the Kubernetes clusters in the input, if it is a db.
    #[cfg(feature = "kube")]
    clusters: Vec<String>,
}

/// Verifies the input at `path`, and reads the keys. It may also be [a JSON dump](is_dump).
///
/// # Errors
/// If the input is damaged or cannot be read, the revision is compacted or in the future, or a
/// continuous archive does not show which values the keys had at the requested time.
pub fn take(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Taken>, Error> {
    if is_dump(path, &options.reading.unpacking, progress) {
        return dump::take_from_dump(path, options, progress);
    }

    let (reading, revision) = at::resolve(
        path,
        &options.reading.without_salvage(),
        options.revision,
        at::Reach::Db,
        progress,
    )?;
    let options = &Options { reading, revision, ..options.clone() };
    let reading = options.reading.at_revision(require_non_negative_revision(options.revision)?);
    // A snapshot is verified below.
    ask(path, &reading.without_hash_check(), progress, |input: &Input| {
        input.limit_answer_to(|key| options.which.has(key));
        input.require_certain_moment(&reading)?;
        if let Some(taken) = logged::take_from_wal(input, options, progress)? {
            return Ok(taken);
        }

        input.db()?;
        input.require_complete_and_consistent(&reading, progress)?;
        verified(input, &input.image(), scratch_for(input).as_ref(), progress)?;

        let view = input.view(Some(options.revision), progress)?;
        let (Which::Key(prefix) | Which::Prefix(prefix)) = &options.which;
        let mut puts = Vec::new();
        for record in view.prefix(prefix) {
            let kv = record?.1.kv;
            let put = || PutRequest {
                key: kv.key.to_vec(),
                value: kv.value.to_vec(),
                lease: kv.lease,
                ..PutRequest::default()
            };
            puts.extend(options.which.has(kv.key).then(put));
        }
        Ok(Taken {
            revision: Some(view.revision()),
            puts,
            #[cfg(feature = "kube")]
            clusters: objects::cluster_prefixes(view.all_keys()),
            ..Taken::default()
        })
    })
}

impl Taken {
    /// Returns whether the input has none of the keys.
    pub fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.uncertain.is_empty()
    }

    /// Returns whether all of the keys would be skipped as [`Outcome::Uncertain`].
    pub fn is_all_uncertain(&self) -> bool {
        self.puts.is_empty() && !self.uncertain.is_empty()
    }

    /// Returns whether a lease ID may have been rounded. It could then be that of another client's
    /// lease, so the server is never asked about it.
    fn is_rounded(&self, lease: i64) -> bool {
        self.has_rounded_leases && dump::is_too_large_for_float(lease)
    }

    /// Refuses the keys that an API server should write, as [`Taken::put_back`] does by default.
    /// Without the feature `kube`, these are all keys below `/registry/`.
    ///
    /// # Errors
    /// With [`Hint::ApiServer`], if a key holds a Kubernetes object.
    pub fn require_no_objects(&self) -> Result<(), Error> {
        #[cfg(feature = "kube")]
        let mut objects = self.objects().map(|(key, _)| key);
        #[cfg(not(feature = "kube"))]
        let mut objects =
            self.puts.iter().map(|put| &*put.key).filter(|key| key.starts_with(b"/registry/"));

        let Some(first) = objects.next() else { return Ok(()) };
        let keys = counted(
            1 + objects.count() as u64,
            "key contains a Kubernetes object",
            "keys contain Kubernetes objects",
        );
        let why = format!("{keys}, such as {}", visible(first));
        Err(Error::new(Cause::Option(why.into()))
            .with_message_prefix("nothing was written")
            .hint(Hint::ApiServer))
    }

    /// Writes the keys to `target`, and calls `done` for each.
    ///
    /// # Errors
    /// If the server fails or refuses, or the work was interrupted. The keys that were reported to
    /// `done` stay written. Nothing is written if the keys may pass the quota of a member
    /// ([`Hint::Quota`]), or if they hold Kubernetes objects and [`Options::bypass_api_server`] is
    /// not set ([`Hint::ApiServer`]).
    pub fn put_back(
        &self,
        target: &dyn Target,
        options: &Options,
        progress: &dyn Progress,
        done: &mut dyn FnMut(Done),
    ) -> Result<(), Error> {
        self.put_back_with_warning(target, options, progress, &mut |_| {}, done)
    }

    /// Like [`Taken::put_back`]. Calls `warn` before the first write if the quota could not be
    /// checked.
    ///
    /// # Errors
    /// As [`Taken::put_back`].
    pub fn put_back_with_warning(
        &self,
        target: &dyn Target,
        options: &Options,
        progress: &dyn Progress,
        warn: &mut dyn FnMut(QuotaDoubt),
        done: &mut dyn FnMut(Done),
    ) -> Result<(), Error> {
        if !options.bypass_api_server {
            self.require_no_objects()?;
        }
        quota::check(self, target, options, progress)?.into_iter().for_each(warn);
        for key in &self.uncertain {
            done(Done { key: KeyName(key.clone()), outcome: Outcome::Uncertain, detached: false });
        }
        write::write_keys(self, target, options, progress, done)
    }
}
