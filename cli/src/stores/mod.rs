//! Gives the engine access to S3, Google Cloud Storage and Azure. Their usual variables configure them.

mod create_only;

use std::{
    collections::HashMap,
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::SystemTime,
};

use etcdsnap_engine::{
    archive::{Stored, Stores, Upload},
    container::ReadAt,
};
use object_store::{
    GetOptions, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode,
    aws::AmazonS3Builder, azure::MicrosoftAzureBuilder, gcp::GoogleCloudStorageBuilder,
    local::LocalFileSystem, path::Path as Key,
};
use tokio::{runtime::Runtime, task::JoinHandle};

use self::create_only::CreateOnly;

/// Length of the parts of an upload in bytes. S3 allows 10,000 parts.
const PART: usize = 16 << 20;

/// The buckets that were used so far, by their URLs.
#[derive(Debug, Default)]
pub struct Buckets(Mutex<HashMap<String, Object>>);

/// The name of an object, and the connection to its bucket.
#[derive(Clone, Debug)]
struct Object {
    runtime: Arc<Runtime>,
    store: Arc<dyn ObjectStore>,
    key: Key,
}

impl Buckets {
    fn object(&self, url: &Path) -> io::Result<Object> {
        let (scheme, rest) = url.to_str().and_then(|url| url.split_once("://")).unwrap_or_default();
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        let (url, key) =
            (format!("{scheme}://{bucket}"), Key::parse(key).map_err(io::Error::other)?);
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(other) = known.get(&url) {
            return Ok(Object { key, ..other.clone() });
        }
        // This only fails if the ciphers are installed already.
        let _ = Arc::unwrap_or_clone(crate::tls::provider()).install_default();
        let store: Arc<dyn ObjectStore> = match scheme {
            "s3" => {
                let builder =
                    AmazonS3Builder::from_env().with_http_connector(CreateOnly::default());
                Arc::new(builder.with_url(&url).build()?)
            }
            "gs" => Arc::new(GoogleCloudStorageBuilder::from_env().with_url(&url).build()?),
            "az" => Arc::new(MicrosoftAzureBuilder::from_env().with_url(&url).build()?),
            _ if bucket.is_empty() => Arc::new(LocalFileSystem::new().with_fsync(true)),
            _ => return Err(io::Error::other("expected an absolute path: file:///…")),
        };
        Ok(known
            .entry(url)
            .or_insert(Object { runtime: Arc::new(Runtime::new()?), store, key })
            .clone())
    }
}

impl Object {
    fn wait<T>(&self, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        // The text of the error already has all its causes.
        self.runtime.block_on(request).map_err(|error| io::Error::other(error.to_string()))
    }

    fn head(&self) -> io::Result<Option<ObjectMeta>> {
        let head = self.key.filename().map(|_| self.runtime.block_on(self.store.head(&self.key)));
        let head = head.filter(|head| !matches!(head, Err(object_store::Error::NotFound { .. })));
        self.wait(async { head.transpose() })
    }
}

fn stored(url: &Path, meta: &ObjectMeta) -> Stored {
    Stored {
        path: url.into(),
        bytes: meta.size,
        modified: SystemTime::from(meta.last_modified).into(),
    }
}

impl Stores for Buckets {
    fn find(&self, url: &Path) -> io::Result<Option<Stored>> {
        Ok(self.object(url)?.head()?.map(|meta| stored(url, &meta)))
    }

    fn open(&self, url: &Path) -> io::Result<Arc<dyn ReadAt>> {
        let object = self.object(url)?;
        let meta = object
            .head()?
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such object"))?;
        Ok(Arc::new(Reading(object, meta)))
    }

    fn list(&self, url: &Path) -> io::Result<Vec<Stored>> {
        let prefix = self.object(url)?;
        let listed = prefix.wait(prefix.store.list_with_delimiter(Some(&prefix.key)))?.objects;
        // Web consoles create an empty object with the name of the prefix.
        let listed = listed.iter().filter(|meta| meta.location != prefix.key);
        Ok(listed
            .filter_map(|meta| Some(stored(&url.join(meta.location.filename()?), meta)))
            .collect())
    }

    fn folders(&self, url: &Path) -> io::Result<Vec<PathBuf>> {
        let prefix = self.object(url)?;
        let listed =
            prefix.wait(prefix.store.list_with_delimiter(Some(&prefix.key)))?.common_prefixes;
        Ok(listed.iter().filter_map(|folder| Some(url.join(folder.filename()?))).collect())
    }

    fn create(&self, url: &Path) -> io::Result<Box<dyn Upload>> {
        // The library has no other way to keep the backups of file:// private.
        rustix::process::umask(0o077.into());
        Ok(Box::new(Writing {
            object: self.object(url)?,
            part: Vec::new(),
            parts: None,
            sending: None,
        }))
    }

    fn delete(&self, url: &Path) -> io::Result<()> {
        self.object(url).and_then(|object| object.wait(object.store.delete(&object.key)))
    }
}

/// One version of an object.
struct Reading(Object, ObjectMeta);

impl ReadAt for Reading {
    fn size(&self) -> u64 {
        self.1.size
    }

    fn read_into(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let Self(object @ Object { store, key, .. }, meta) = self;
        let range = Some(offset..offset + buffer.len() as u64);
        let options = GetOptions::new().with_range(range).with_if_match(meta.e_tag.clone());
        let bytes = object.wait(async { store.get_opts(key, options).await?.bytes().await })?;
        io::Read::read_exact(&mut &*bytes, buffer)
    }
}

/// An upload. One part is sent while the next one is filled.
struct Writing {
    object: Object,
    part: Vec<u8>,
    /// `None` as long as everything fits into one request.
    parts: Option<Box<dyn MultipartUpload>>,
    sending: Option<JoinHandle<object_store::Result<()>>>,
}

impl Writing {
    fn send(&mut self) -> io::Result<()> {
        self.flush()?;
        let object @ Object { runtime, store, key } = &self.object;
        let parts = self.parts.take().map_or_else(|| object.wait(store.put_multipart(key)), Ok)?;
        let part = std::mem::take(&mut self.part).into();
        self.sending = Some(runtime.spawn(self.parts.insert(parts).put_part(part)));
        Ok(())
    }
}

impl Write for Writing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART {
            self.send()?;
        }
        self.part.write(bytes.get(..PART - self.part.len()).unwrap_or(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sending.take().map_or(Ok(()), |sending| self.object.wait(async { sending.await? }))
    }
}

impl Upload for Writing {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let object = self.object.clone();
        if self.parts.is_none() {
            let whole = std::mem::take(&mut self.part).into();
            return object
                .wait(object.store.put_opts(&object.key, whole, PutMode::Create.into()))
                .map(drop);
        }
        self.send().and_then(|()| self.flush())?;
        // Only S3 itself refuses a name that is taken. For the other stores, look as late as possible.
        if object.head()?.is_some() {
            return Err(io::Error::other("somebody else has created the object meanwhile"));
        }
        self.parts.as_mut().map(|parts| object.wait(parts.complete())).transpose()?;
        self.parts = None;
        Ok(())
    }
}

impl Drop for Writing {
    /// Removes the parts of a failed upload. If that fails too, they stay until a rule of the bucket removes them.
    fn drop(&mut self) {
        let _ = (self.flush(), self.parts.as_mut().map(|parts| self.object.wait(parts.abort())));
    }
}
