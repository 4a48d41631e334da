//! Gives the engine access to S3, Google Cloud Storage and Azure.
//!
//! `aws`, `azure` and `google` read the settings, `bucket` sends requests and waits for them,
//! `upload` writes an object, and `deletion` removes objects. `link` lies between the
//! `object_store` crate ("the library") and the network, and adds what the library lacks. Start at `bucket`.

mod aws;
mod azure;
mod bucket;
mod deletion;
mod google;
mod link;
mod listing;
mod refusal;
mod upload;

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
    str::FromStr,
    sync::{Arc, Mutex, PoisonError, atomic::AtomicBool},
    time::SystemTime,
};

use etcdsnap_engine::{
    archive::{Stored, Stores, Upload},
    container::ReadAt,
};
use object_store::{GetOptions, ListResult, ObjectMeta, path::Path as Key};

use self::{bucket::Bucket, upload::ObjectWriter};

/// The link to the user interface: the flag for cancellation, and the function that prints
/// warnings.
#[derive(Clone, Debug)]
pub struct User {
    /// Whether a signal has asked the program to end.
    pub has_stopped: Arc<AtomicBool>,
    pub warn: fn(&str),
}

/// The buckets that were used so far, by their URLs.
#[derive(Debug)]
pub struct Buckets {
    user: User,
    opened: Mutex<HashMap<String, Arc<Bucket>>>,
}

impl Buckets {
    pub fn new(user: User) -> Self {
        Self { user, opened: Mutex::default() }
    }

    /// Returns the bucket of `url`, which is opened on first use, and the name of the object or
    /// prefix in it.
    fn resolve(&self, url: &Path) -> io::Result<(Arc<Bucket>, Key)> {
        let (scheme, rest) = url.to_str().and_then(|url| url.split_once("://")).unwrap_or_default();
        let (name, key) = rest.split_once('/').unwrap_or((rest, ""));
        let key = Key::parse(key).map_err(|_| io::Error::other(listing::UNUSABLE_KEY))?;

        let mut opened = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        let url = format!("{scheme}://{name}");
        if let Some(bucket) = opened.get(&url) {
            return Ok((Arc::clone(bucket), key));
        }
        let bucket = Arc::new(Bucket::open(&url, self.user.clone())?);
        opened.insert(url, Arc::clone(&bucket));
        Ok((bucket, key))
    }

    /// Lists the objects and prefixes directly below `url`. Also returns the prefix of `url`
    /// itself.
    fn list_prefix(&self, url: &Path) -> io::Result<(ListResult, Key)> {
        let (bucket, prefix) = self.resolve(url)?;
        Ok((bucket.wait(bucket.store.list_with_delimiter(Some(&prefix)))?, prefix))
    }
}

fn describe_object(url: &Path, meta: &ObjectMeta) -> Stored {
    Stored {
        path: url.into(),
        bytes: meta.size,
        modified: SystemTime::from(meta.last_modified).into(),
    }
}

impl Stores for Buckets {
    fn find(&self, url: &Path) -> io::Result<Option<Stored>> {
        let (bucket, key) = self.resolve(url)?;
        Ok(bucket.head(&key)?.map(|found| describe_object(url, &found.meta)))
    }

    fn open(&self, url: &Path) -> io::Result<Arc<dyn ReadAt>> {
        let (bucket, key) = self.resolve(url)?;
        let missing = || io::Error::new(io::ErrorKind::NotFound, "no such object");
        let meta = bucket.head(&key)?.ok_or_else(missing)?.meta;
        Ok(Arc::new(ObjectReader { bucket, key, meta }))
    }

    fn list(&self, url: &Path) -> io::Result<Vec<Stored>> {
        let (listed, prefix) = self.list_prefix(url)?;
        // Web consoles create an empty object with the name of the prefix.
        let listed = listed.objects.iter().filter(|meta| meta.location != prefix);
        Ok(listed
            .filter_map(|meta| Some(describe_object(&url.join(meta.location.filename()?), meta)))
            .collect())
    }

    fn folders(&self, url: &Path) -> io::Result<Vec<PathBuf>> {
        let listed = self.list_prefix(url)?.0.common_prefixes;
        Ok(listed.iter().filter_map(|folder| Some(url.join(folder.filename()?))).collect())
    }

    fn create(&self, url: &Path) -> io::Result<Box<dyn Upload>> {
        // The library has no other way to keep the backups of file:// private.
        rustix::process::umask(0o077.into());
        let (bucket, key) = self.resolve(url)?;
        Ok(Box::new(ObjectWriter::new(bucket, key)?))
    }

    fn create_exclusively(&self, url: &Path, bytes: &[u8]) -> io::Result<bool> {
        let (bucket, key) = self.resolve(url)?;
        ObjectWriter::new(bucket, key)?.put_exclusively(bytes)
    }

    fn delete(&self, url: &Path) -> io::Result<()> {
        self.resolve(url).and_then(|(bucket, key)| deletion::delete(&bucket, vec![key]))
    }

    fn delete_many(&self, urls: &[PathBuf]) -> io::Result<()> {
        let Some(first) = urls.first() else { return Ok(()) };
        let bucket = self.resolve(first)?.0;
        let keys =
            urls.iter().map(|url| Ok(self.resolve(url)?.1)).collect::<io::Result<Vec<_>>>()?;
        deletion::delete(&bucket, keys)
    }
}

/// Reads one version of an object. A read fails if the object's ETag has changed.
struct ObjectReader {
    bucket: Arc<Bucket>,
    key: Key,
    meta: ObjectMeta,
}

impl ReadAt for ObjectReader {
    fn size(&self) -> u64 {
        self.meta.size
    }

    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let Self { bucket, key, meta } = self;
        let range = Some(offset..offset + buffer.len() as u64);
        let options = GetOptions::new().with_range(range).with_if_match(meta.e_tag.clone());
        let bytes =
            bucket.wait(async { bucket.store.get_opts(key, options).await?.bytes().await })?;
        io::Read::read_exact(&mut &*bytes, buffer)
    }
}

/// Returns the value of an environment variable. As in the providers' tools, an empty one counts as
/// unset.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// The variables that begin with `prefix`, with their names in lower case, as the library parses
/// them. Its own `from_env` would also take the empty ones.
fn variables(prefix: &str) -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().filter_map(move |(name, _)| {
        let name = name.to_str().filter(|name| name.starts_with(prefix))?;
        Some((name.to_ascii_lowercase(), variable(name)?))
    })
}

/// The library's settings in the variables that begin with `prefix`.
fn settings<S: FromStr>(prefix: &str) -> impl Iterator<Item = (S, String)> {
    variables(prefix).filter_map(|(name, value)| Some((name.parse().ok()?, value)))
}
