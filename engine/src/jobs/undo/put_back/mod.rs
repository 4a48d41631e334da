//! Writes keys from any input into a running etcd. The caller talks to the server.
//!
//! [`take`] reads and verifies the input. [`Taken::put_back`] then writes each key under a compare, and never deletes one, so it
//! can be repeated at any point.

mod dump;
mod logged;
mod quota;
mod write;

use std::{io, path::Path};

use serde::Serialize;

pub use dump::is_dump;
pub use quota::QuotaDoubt;

use crate::{
    base::progress::Progress,
    error::Error,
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
    /// Whether the lease exists, and has not expired.
    fn has_lease(&self, id: i64) -> io::Result<bool>;
    /// Calls `Maintenance.Status` on each known member, and returns the answers that came. Without any, the quota is not checked.
    fn statuses(&self) -> io::Result<Vec<StatusResponse>> {
        Ok(Vec::new())
    }
}

/// Which keys go back, and how.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the input is read. With `from_wal`, a log without its beginning gives the keys that it has written itself.
    pub reading: member::Options,
    /// A key, or all keys with a prefix.
    pub which: Which,
    /// The revision to read; 0 is the latest.
    pub revision: i64,
    /// Whether to replace keys whose value or lease differs.
    pub overwrite: bool,
    /// Whether a key whose lease has ended goes back without one.
    pub detach_leases: bool,
    /// Whether a write without a condition counts although a log without its beginning does not prove that etcd accepted it.
    pub include_unproven: bool,
    /// Whether to accept a JSON dump in which no key has a value.
    pub allow_empty_values: bool,
    /// Whether to only read from the server.
    pub dry_run: bool,
    /// The quota of a server that does not tell it. If it does, the smaller one counts.
    pub quota_bytes: Option<u64>,
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Outcome {
    /// It was absent.
    Created,
    /// The server had another value or lease.
    Replaced,
    /// The server has it as the input does.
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

/// A key, and what became of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Done {
    /// The key.
    #[serde(flatten)]
    pub key: KeyName,
    /// What became of it.
    pub outcome: Outcome,
    /// Whether it was written without its lease.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub detached: bool,
}

/// The keys of an input. They are in memory, so the input may be the data dir of the server that gets them.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Taken {
    /// The revision that was read; `None` for a log without its beginning, or a dump without a header.
    pub revision: Option<i64>,
    puts: Vec<PutRequest>,
    uncertain: Vec<Vec<u8>>,
    has_rounded_leases: bool,
}

/// Verifies the input at `path`, and reads the keys. It may also be [a JSON dump](is_dump).
///
/// # Errors
/// If the input is damaged or cannot be read, or the revision is compacted or in the future.
pub fn take(
    path: &Path,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Answered<Taken>, Error> {
    if is_dump(path, &options.reading.unpacking, progress) {
        return dump::taken(path, options, progress);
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
        if let Some(taken) = logged::taken(input, options, progress)? {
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
        Ok(Taken { revision: Some(view.revision()), puts, ..Taken::default() })
    })
}

impl Taken {
    /// Whether the input has none of the keys.
    pub fn is_empty(&self) -> bool {
        self.puts.is_empty() && self.uncertain.is_empty()
    }

    /// Whether all of the keys would be skipped as [`Outcome::Uncertain`].
    pub fn is_all_uncertain(&self) -> bool {
        self.puts.is_empty() && !self.uncertain.is_empty()
    }

    /// A rounded ID may be that of another client's lease, so the server is never asked about it.
    fn is_rounded(&self, lease: i64) -> bool {
        self.has_rounded_leases && dump::is_too_large_for_float(lease)
    }

    /// The keys that hold objects of Kubernetes, with the object that each names. Written past the API server, they get no
    /// admission and no allocated address, and the garbage collector may delete them again.
    #[cfg(feature = "kube")]
    pub fn objects(
        &self,
    ) -> impl Iterator<Item = (&[u8], Option<crate::kubernetes::kube::ObjectKey<'_>>)> {
        use crate::kubernetes::kube::{Held, ObjectKey, PREFIX};
        let held = self.puts.iter().filter_map(|put| match Held::of(&put.key, &put.value) {
            Held::Below(prefix) => Some((&*put.key, ObjectKey::parse(prefix, &put.key))),
            Held::Stray => Some((&*put.key, ObjectKey::parse(PREFIX, &put.key))),
            Held::Other => None,
        });
        held.chain(
            self.uncertain
                .iter()
                .filter_map(|key| Some((&**key, Some(ObjectKey::parse(PREFIX, key)?)))),
        )
    }

    /// Guards the store of an API server. Call it before [`Taken::put_back`], which writes any key.
    ///
    /// # Errors
    /// With [`Hint::ApiServer`](crate::Hint::ApiServer), if there are [`Taken::objects`].
    #[cfg(feature = "kube")]
    pub fn require_no_objects(&self) -> Result<(), Error> {
        use crate::{
            base::{finding::counted, text::visible},
            error::{Cause, Hint},
        };
        let mut objects = self.objects();
        let Some((first, _)) = objects.next() else { return Ok(()) };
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

    /// Writes the keys to `target`, and tells `done` about each.
    ///
    /// # Errors
    /// If the server fails or refuses, or the work was interrupted. The keys that `done` got stay. With
    /// [`Hint::Quota`](crate::Hint::Quota) and before any write, if the keys may pass the quota of a member.
    pub fn put_back(
        &self,
        target: &dyn Target,
        options: &Options,
        progress: &dyn Progress,
        done: &mut dyn FnMut(Done),
    ) -> Result<(), Error> {
        self.put_back_with_warning(target, options, progress, &mut |_| {}, done)
    }

    /// Like [`Taken::put_back`]. Calls `warn` before the first write if the quota could not be checked.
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
        quota::check(self, target, options, progress)?.into_iter().for_each(warn);
        for key in &self.uncertain {
            done(Done { key: KeyName(key.clone()), outcome: Outcome::Uncertain, detached: false });
        }
        write::all(self, target, options, progress, done)
    }
}
