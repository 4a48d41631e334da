//! An input that is opened once, with the reading jobs as its methods.

use std::{
    convert::identity,
    fmt,
    io::{Read, Write},
    path::{Path, PathBuf},
    sync::Mutex,
};

use super::{kv::Kv, *};
use crate::{
    base::progress::{Progress, Silent},
    base::source::{Access, FaultGuard},
    error::Error,
    input::member::{Moment, NeededContent, Options},
};

/// A data dir, a db file or a backup that stays open for any number of queries.
///
/// It checks the files, applies the WAL and indexes the keys once. If the files change, the next
/// query opens them again, so each answer describes one state. A continuous archive or a directory
/// of deltas can grow unnoticed, so every query opens it again. For many reads of the same state,
/// use [`Reader::kv`]. Threads can share a reader.
///
/// Most methods run the job of the same name in [`jobs`](super), and have its errors. The field
/// `reading` of a job's options has no effect here: [`Reader::open_with`] sets it for all queries.
#[derive(Clone)]
pub struct Reader<'p> {
    path: PathBuf,
    reading: Options,
    progress: &'p dyn Progress,
}

impl fmt::Debug for Reader<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Defines methods of [`Reader`] that each run one job. The syntax is
/// `fn name(parameters) -> Answer = job(options, field; arguments).part;`.
///
/// The reader's options replace `field` in a copy of `options`, or the whole copy if there is no
/// `field`. The `arguments` follow the job's `progress` argument, and `part` selects a field of its
/// answer. Both are optional.
macro_rules! job_methods {
    ($($(#[$doc:meta])* fn $name:ident($($arg:ident: $type:ty),*) -> $answer:ty =
        $($job:ident)::+($options:expr $(, $($field:ident).+)? $(; $($last:expr),+)?)$(.$part:ident)?;)*) => {$(
        $(#[$doc])*
        // Only a program that calls the method compiles the generic job behind it.
        #[inline]
        pub fn $name(&self, $($arg: $type),*) -> Result<Answered<$answer>, Error> {
            let mut options = $options.clone();
            options$($(.$field)+)?.clone_from(&self.reading);
            let done = $($job)::+(&self.path, &options, self.progress $($(, $last)+)?)?;
            Ok(Answered { answer: done.answer$(.$part)?, committed: done.committed, state: done.state })
        }
    )*};
}

impl<'p> Reader<'p> {
    /// Opens `path` as a server would, and **loads the whole db and its WAL into memory**. For a
    /// large file, use [`Reader::open_mapped`].
    ///
    /// # Errors
    /// If `path` has no files of etcd, or they cannot be read. Damage is reported by the queries.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Error> {
        Self::open_with(path, &Options::default(), &Silent)
    }

    /// Like [`Reader::open`], but maps the files into memory, so only the index takes memory.
    ///
    /// This installs [a SIGBUS handler](FaultGuard::install) for the whole process, which turns a
    /// disk failure into an error. **Nobody may write to the files while they are mapped.** A write
    /// is normally reported as an error, but Rust gives no guarantees for memory that changes
    /// while it is read. Use [`Reader::open`] for the files of a running server.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// let kv = etcdsnap_engine::Reader::open_mapped("backup.db")?.kv()?;
    /// assert!(kv.get("/app/colour")?.is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`Reader::open`], and if the handler cannot be installed.
    pub fn open_mapped(path: impl AsRef<Path>) -> Result<Self, Error> {
        Self::open_with(path, &Options::new(Access::Map(FaultGuard::install()?)), &Silent)
    }

    /// Like [`Reader::open`], with `reading` for maps, decryption keys and the WAL, and with
    /// `progress` for all queries.
    ///
    /// If [`Options::moment`] is set, every method describes that moment or returns an error. A
    /// revision in the options of a method takes precedence. The methods about whole files, such as
    /// [`Reader::verify`], need a reader without a moment. A db keeps no history of its leases,
    /// users and members, so a snapshot or a restore of an earlier revision has the newest ones.
    ///
    /// # Errors
    /// As [`Reader::open`], and if the input does not show which revision a time stands for.
    pub fn open_with(
        path: impl AsRef<Path>,
        reading: &Options,
        progress: &'p dyn Progress,
    ) -> Result<Self, Error> {
        let reading = reading.keeping_open().with_job(|job| job.builds_key_index_eagerly = true);
        // A time is looked up only once, so that all queries read the same revision.
        let reading = match reading.moment {
            Some(time @ (Moment::At(_) | Moment::Before(_))) => {
                at::select(path.as_ref(), &reading, time, progress)?.reading
            }
            _ => reading,
        };

        // The first query checks the checksum during its scan.
        let opening = reading.with_needed_content(NeededContent::Records).without_hash_check();
        ask(path.as_ref(), &opening.following_moment().accepting_loss(), progress, |_| Ok(()))?;
        Ok(Self { path: path.as_ref().to_owned(), reading, progress })
    }

    /// Like [`Reader::open_with`], for a backup that arrives as a stream, in any format.
    ///
    /// The whole stream is copied to a file without a name in the temporary directory, so nothing
    /// is left behind. That file is loaded or mapped as [`Options::access`] says. Answers and
    /// errors call it `-`.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// use etcdsnap_engine::{Reader, progress::Silent};
    ///
    /// let download = std::fs::File::open("backup.db")?;
    /// let backup = Reader::from_reader(download, &Default::default(), &Silent)?;
    /// assert!(backup.verify()?.answer.sound);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`Reader::open`], and if the stream fails or times out, or the copy cannot be written.
    /// Also if the stream is longer than its content allows, because it may be endless.
    pub fn from_reader(
        mut from: impl Read,
        reading: &Options,
        progress: &'p dyn Progress,
    ) -> Result<Self, Error> {
        let unpacking = reading.unpacking.with_stream(&mut from, reading.salvage, progress);
        let unpacking = unpacking
            .map_err(|error| Error::new(error).with_message_prefix("cannot copy the stream"))?;
        Self::open_with("-", &Options { unpacking, ..reading.clone() }, progress)
    }

    /// Returns a reader that shares the open input with this one, but reports to another
    /// `progress`. Use it to cancel the work of one request.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// use etcdsnap_engine::{ErrorKind, Reader, progress::Progress};
    ///
    /// struct Cancelled;
    /// impl Progress for Cancelled {
    ///     fn begin(&self, _stage: &'static str, _total_bytes: u64) {}
    ///     fn advance(&self, _bytes: u64) {}
    ///     fn interrupted(&self) -> bool { true }
    /// }
    ///
    /// let backup = Reader::open("backup.db")?;
    /// let error = backup.with_progress(&Cancelled).kv().unwrap_err();
    /// assert_eq!(error.kind(), ErrorKind::Interrupted);
    /// assert!(backup.kv().is_ok());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn with_progress<'q>(&self, progress: &'q dyn Progress) -> Reader<'q> {
        Reader { path: self.path.clone(), reading: self.reading.clone(), progress }
    }

    /// Returns the keys at the latest revision, or at [`Options::moment`].
    ///
    /// The first call checks the pages and builds an index, which takes 56 bytes for each stored
    /// version of a key. The finished index keeps 16 bytes for each version, 8 for each key and 16
    /// for each leaf page.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// let kv = etcdsnap_engine::Reader::open("backup.db")?.kv()?;
    /// assert_eq!(kv.get("/app/size")?.ok_or("no size")?.value, b"10");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// If a page or record is damaged, records or WAL entries are lost, the WAL is truncated, or
    /// the newest meta page is invalid and no WAL supplies its writes. To read what is left, set
    /// [`Options::accept_loss`] or [`Options::salvage`], or set [`Options::to`] to the entry in
    /// [`Error::next`].
    pub fn kv(&self) -> Result<Kv, Error> {
        Kv::open(&self.path, &self.reading, self.progress)
    }

    /// Verifies the input, writes its snapshot to `out`, and flushes `out`. The snapshot is a plain
    /// one unless `options.packing` has a compression level or recipients.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// use etcdsnap_engine::{Reader, jobs::save};
    ///
    /// let mut options = save::Options::default();
    /// options.packing.level = Some(3);
    /// let mut upload = Vec::new();
    /// let saved = Reader::open("backup.db")?.save_to(&mut upload, &options)?;
    /// assert_eq!(saved.bytes, upload.len() as u64);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`save::save`]. After an error, discard whatever `out` has received.
    pub fn save_to(
        &self,
        out: impl Write + Send,
        options: &save::Options,
    ) -> Result<save::Saved, Error> {
        let options = save::Options { reading: self.reading.clone(), ..options.clone() };
        save::save_to_writer(&self.path, &Mutex::new(out), &options, self.progress)
    }

    /// Verifies the input and creates the data dirs. Each appears only when it is complete.
    ///
    /// ```
    /// # let _dir = include!(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/example_dir.rs"));
    /// use etcdsnap_engine::{Reader, jobs::restore, progress::Silent, restore::Options as Plan};
    ///
    /// let download = std::fs::File::open("backup.db")?;
    /// let mut options = restore::Options::default();
    /// options.plan = Plan::one_member("m1", "http://localhost:2380", "restored");
    /// let backup = Reader::from_reader(download, &Default::default(), &Silent)?;
    /// assert_eq!(backup.restore(&options)?.keys, 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// As [`restore::restore`].
    pub fn restore(&self, options: &restore::Options) -> Result<restore::Restored, Error> {
        let options = restore::Options { reading: self.reading.clone(), ..options.clone() };
        restore::restore(&self.path, &options, self.progress)
    }

    /// Returns the options that make a reading job of [`jobs`](super) use this open input, provided
    /// that the job gets the same path. Use them for jobs that have no method here, and for answers
    /// that are too long for a `Vec`. Do not change them.
    pub fn reading(&self) -> &Options {
        &self.reading
    }

    /// Returns the keys that begin with `prefix`, in order, with their values.
    ///
    /// Like [`Reader::kv`], this fails if writes may be missing. With [`Options::accept_loss`], it
    /// answers, and reports the loss in [`StateRead::findings`].
    #[inline]
    pub fn keys(&self, prefix: impl AsRef<[u8]>) -> Result<Answered<Vec<keys::KeyValue>>, Error> {
        let which = keys::Which::Prefix(prefix.as_ref().to_vec());
        self.keys_with(&keys::Options { which, ..Default::default() })
    }

    job_methods! {
        /// Returns the keys that `options` select, such as a single key or those of an earlier
        /// revision.
        fn keys_with(options: &keys::Options) -> Vec<keys::KeyValue> =
            keys::keys(options, reading; identity, |_| Vec::new()).sink;
        /// Checks everything that the files allow. Damage is not an `Err`: it makes `answer.sound`
        /// false, and is listed in `answer.findings`.
        fn verify() -> verify::Verified = verify::verify(verify::Options::default(), reading);
        /// Checks the page tree of the db file.
        fn check() -> check::Pages = check::check(Options::default());
        /// Computes the numbers that `etcdutl snapshot status` prints.
        fn status() -> status::Checked = status::status(Options::default());
        /// Describes the input: its kind, versions, revisions and log.
        fn info() -> info::Info = info::info(Options::default());
        /// Computes the hash that etcd's `HashKV` call returns.
        fn hashkv(options: &hashkv::Options) -> hashkv::HashKv = hashkv::hashkv(options, reading);
        /// Reports which keys use the most space.
        fn top(options: &top::Options) -> top::Top = top::top(options, reading);
        /// Returns the versions of one key.
        fn history(options: &history::Options) -> history::History = history::history(options, reading);
        /// Returns the changes, in the order of their revisions.
        fn log(options: &log::Options) -> Vec<Change> = log::log(options, reading; identity, Vec::new).sink;
        /// Returns the leases and their keys.
        fn leases() -> leases::Leases = leases::leases(Options::default());
        /// Returns the members that the db lists.
        fn members() -> members::Members = members::members(Options::default());
        /// Returns the active alarms.
        fn alarms() -> alarms::Alarms = alarms::alarms(Options::default());
        /// Returns the users and roles.
        fn auth() -> auth::Auth = auth::auth(Options::default());
        /// Returns the keys of the v2 API.
        fn export_v2() -> Vec<export_v2::V2Entry> =
            export_v2::export_v2(Options::default(); identity, |_| Vec::new()).sink;
    }

    #[cfg(feature = "kube")]
    job_methods! {
        /// Returns the Kubernetes objects of a `resource`, by any name that kubectl takes: `pods`,
        /// `pod`, `Pod`, `po` or `deployments.apps`. A resource that the cluster does not know has
        /// no objects.
        fn objects(resource: &str, options: &kube::Options) -> Vec<kube::Named> =
            kube::objects_of(options, reading; resource).sink;
        /// Reports which Kubernetes resources use the most space.
        fn kube_top(options: &kube_top::Options) -> kube_top::Top = kube_top::top(options, objects.reading);
        /// Reports how Kubernetes objects changed.
        fn kube_history(options: &kube_history::Options) -> kube_history::History<Vec<kube_history::Version>> =
            kube_history::history(options, objects.reading; identity, |_| Vec::new());
    }

    #[cfg(feature = "forensics")]
    job_methods! {
        /// Returns the buckets of the db file and their sizes.
        fn buckets() -> pages::Buckets = pages::buckets(Options::default());
    }

    #[cfg(feature = "salvage")]
    job_methods! {
        /// Returns the records that are still in the db file, but are not part of its database.
        fn carve(options: &carve::Options) -> Vec<carve::Carved> =
            carve::carve(options, reading; identity, Vec::new).sink;
    }

    #[cfg(all(feature = "kube", feature = "salvage"))]
    job_methods! {
        /// Returns the deleted Kubernetes objects that the files still have.
        fn kube_deleted(options: &kube_deleted::Options) -> Vec<kube_deleted::Deleted> =
            kube_deleted::deleted(options, objects.reading; identity, |_| Vec::new()).sink;
    }
}
