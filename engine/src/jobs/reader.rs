//! An input that is opened once, with the reading jobs as its methods.

use std::{
    convert::identity,
    path::{Path, PathBuf},
};

use super::*;
use crate::{
    base::progress::{Progress, Silent},
    error::Error,
    input::member::{Options, Unpack},
};

/// A data dir, a db file or a backup that stays open for any number of questions.
///
/// It checks the files and applies the log once. If a server changes them, the next question opens them again, so each answer
/// describes one state. Threads can share it.
///
/// Each method runs the job of the same name in [`jobs`](super), and has its errors. The field `reading` of a job's options has no
/// effect here: [`Reader::open_with`] sets it for all questions.
#[derive(Clone)]
pub struct Reader<'p> {
    path: PathBuf,
    reading: Options,
    progress: &'p dyn Progress,
}

/// Defines methods as `fn name(parameters) -> Answer = job(options, the place of reading in them; last arguments).part`.
macro_rules! questions {
    ($($(#[$doc:meta])* fn $name:ident($($arg:ident: $type:ty),*) -> $answer:ty =
        $($job:ident)::+($options:expr $(, $($field:ident).+)? $(; $($last:expr),+)?)$(.$part:ident)?;)*) => {$(
        $(#[$doc])*
        // Only a program that calls the method compiles the generic job behind it.
        #[inline]
        pub fn $name(&self, $($arg: $type),*) -> Result<Answered<$answer>, Error> {
            let mut options = $options.clone();
            options$($(.$field)+)?.clone_from(&self.reading);
            let it = $($job)::+(&self.path, &options, self.progress $($(, $last)+)?)?;
            Ok(Answered { answer: it.answer$(.$part)?, committed: it.committed, state: it.state })
        }
    )*};
}

impl<'p> Reader<'p> {
    /// Opens `path` as a server would, and **loads the whole db and its log into memory**. To map them instead, set
    /// [`Options::access`] and call [`Reader::open_with`].
    ///
    /// # Errors
    /// If it has no files of etcd, or they cannot be read. Damage is left to the questions.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Error> {
        Self::open_with(path, &Options::default(), &Silent)
    }

    /// Like [`Reader::open`], with `reading` for maps, keys and the log, and with `progress` for all questions.
    pub fn open_with(
        path: impl AsRef<Path>,
        reading: &Options,
        progress: &'p dyn Progress,
    ) -> Result<Self, Error> {
        let reading = reading.keeping_open();
        ask(path.as_ref(), &reading.needing(Unpack::Records), progress, |_| Ok(()))?;
        Ok(Self { path: path.as_ref().to_owned(), reading, progress })
    }

    /// The options with which a reading job of [`jobs`](super) uses the open input, if it gets the same path. They serve the jobs that
    /// have no method here, and answers that are too long for a `Vec`. Do not change them.
    pub fn reading(&self) -> &Options {
        &self.reading
    }

    /// The keys that begin with `prefix`, in order, with their values.
    #[inline]
    pub fn keys(&self, prefix: impl AsRef<[u8]>) -> Result<Answered<Vec<keys::KeyValue>>, Error> {
        let which = keys::Which::Prefix(prefix.as_ref().to_vec());
        self.keys_with(&keys::Options { which, ..Default::default() })
    }

    questions! {
        /// One key, or the keys of an earlier revision.
        fn keys_with(options: &keys::Options) -> Vec<keys::KeyValue> =
            keys::keys(options, reading; identity, |_| Vec::new()).sink;
        /// Checks everything that the files allow.
        fn verify() -> verify::Verified = verify::verify(verify::Options::default(), reading);
        /// Checks the page tree of the db file.
        fn check() -> check::Pages = check::check(Options::default());
        /// The numbers of `etcdutl snapshot status`.
        fn status() -> status::Checked = status::status(Options::default());
        /// What the input is: its kind, versions, revisions and log.
        fn info() -> info::Info = info::info(Options::default());
        /// etcd's HashKV.
        fn hashkv(options: &hashkv::Options) -> hashkv::HashKv = hashkv::hashkv(options, reading);
        /// Which keys use the space.
        fn top(options: &top::Options) -> top::Top = top::top(options, reading);
        /// The versions of one key.
        fn history(options: &history::Options) -> history::History = history::history(options, reading);
        /// The changes, in the order of their revisions.
        fn log(options: &log::Options) -> Vec<Change> = log::log(options, reading; identity, Vec::new).sink;
        /// The leases and their keys.
        fn leases() -> leases::Leases = leases::leases(Options::default());
        /// The members that the db lists.
        fn members() -> members::Members = members::members(Options::default());
        /// The active alarms.
        fn alarms() -> alarms::Alarms = alarms::alarms(Options::default());
        /// The users and roles.
        fn auth() -> auth::Auth = auth::auth(Options::default());
        /// The buckets of the db file and their sizes.
        fn buckets() -> pages::Buckets = pages::buckets(Options::default());
        /// The records that are in the db file but not in its database.
        fn carve(options: &carve::Options) -> Vec<carve::Carved> =
            carve::carve(options, reading; identity, Vec::new).sink;
        /// The keys of the v2 API.
        fn export_v2() -> Vec<export_v2::V2Entry> =
            export_v2::export_v2(Options::default(); identity, |_| Vec::new()).sink;
    }

    #[cfg(feature = "kube")]
    questions! {
        /// The Kubernetes objects of a `resource`, by any name that kubectl takes: `pods`, `pod`, `Pod`, `po` or `deployments.apps`.
        /// A resource that the cluster does not know has no objects.
        fn objects(resource: &str, options: &kube::Options) -> Vec<kube::Named> =
            kube::objects_of(options, reading; resource).sink;
        /// Which Kubernetes resources use the space.
        fn kube_top(options: &kube_top::Options) -> kube_top::Top = kube_top::top(options, objects.reading);
        /// The deleted Kubernetes objects that the files still have.
        fn kube_deleted(options: &kube_deleted::Options) -> Vec<kube_deleted::Deleted> =
            kube_deleted::deleted(options, objects.reading; identity, |_| Vec::new()).sink;
        /// How Kubernetes objects changed.
        fn kube_history(options: &kube_history::Options) -> kube_history::History<Vec<kube_history::Version>> =
            kube_history::history(options, objects.reading; identity, |_| Vec::new());
    }
}
