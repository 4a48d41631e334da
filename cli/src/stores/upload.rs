//! Writes one object, and never replaces another.

use std::{
    io::{self, Write},
    sync::Arc,
    time::Duration,
};

use etcdsnap_engine::archive::Upload;
use hyper::StatusCode;
use object_store::{
    Attribute, Attributes, MultipartUpload, ObjectStore, PutMode, PutOptions, PutPayload,
    path::Path as Key,
};
use tokio::{task::JoinHandle, time::timeout};

use super::{
    bucket::{Bucket, Kind},
    link::OVERWRITE_WARNING,
    refusal::Refusal,
};

/// Length of the parts of an upload in bytes. S3 allows 10,000 parts.
const PART_BYTES: usize = 16 << 20;
/// The name of the metadata that tells our object from another. Azure only allows an identifier.
const MARK_ATTRIBUTE: &str = "etcdsnapupload";
/// How long the removal of the parts may delay the end of the program after a signal.
const ABORT_TIMEOUT: Duration = Duration::from_millis(1200);

/// An upload. One part is sent while the next one is filled.
pub struct ObjectWriter {
    bucket: Arc<Bucket>,
    store: Arc<dyn ObjectStore>,
    key: Key,
    /// Random metadata by which this upload recognises its own object. It is empty for local files.
    mark: Attributes,
    /// The part that is being filled.
    part: Vec<u8>,
    /// Whether the upload fails if the store lacks conditional writes.
    is_exclusive: bool,
    /// The multipart upload, or `None` as long as everything fits into one request.
    multipart: Option<Box<dyn MultipartUpload>>,
    /// The task that sends the previous part.
    sending: Option<JoinHandle<object_store::Result<()>>>,
}

impl ObjectWriter {
    pub fn new(bucket: Arc<Bucket>, key: Key) -> io::Result<Self> {
        let mut mark = Attributes::new();
        if !matches!(bucket.kind, Kind::Files) {
            mark.insert(
                Attribute::Metadata(MARK_ATTRIBUTE.into()),
                crate::tls::random_word().map_err(io::Error::other)?.into(),
            );
        }
        Ok(Self {
            store: Arc::clone(&bucket.store),
            bucket,
            key,
            mark,
            part: Vec::new(),
            is_exclusive: false,
            multipart: None,
            sending: None,
        })
    }

    /// Sends `bytes` as a conditional write that requires the name to be free. Returns whether it
    /// was.
    pub fn put_exclusively(mut self, bytes: &[u8]) -> io::Result<bool> {
        (self.part, self.is_exclusive) = (bytes.to_vec(), true);
        let Err(error) = self.send_first(false) else { return Ok(true) };
        match Refusal::of(&error) {
            Some(refusal) if refusal.is_not_implemented() => Err(io::ErrorKind::Unsupported.into()),
            Some(Refusal {
                status: StatusCode::PRECONDITION_FAILED | StatusCode::CONFLICT,
                ..
            }) => Ok(false),
            _ => Err(error),
        }
    }

    /// Sends the first part, or the whole object. After `400 Bad Request` from S3, it sends the
    /// bytes again with a checksum, and uses checksums for the rest of the upload.
    fn send_first(&mut self, is_multipart: bool) -> io::Result<()> {
        let send = if is_multipart { Self::send_first_part } else { Self::send_whole };
        let bytes = PutPayload::from(std::mem::take(&mut self.part));
        let Err(error) = send(self, bytes.clone()) else { return Ok(()) };
        let is_bad_request =
            Refusal::of(&error).is_some_and(|refusal| refusal.status == StatusCode::BAD_REQUEST);
        self.store = is_bad_request
            .then(|| self.bucket.with_checksums(is_multipart))
            .flatten()
            .ok_or(error)?;
        self.abort();
        send(self, bytes)
    }

    /// Creates the object with one conditional write. If the store lacks those and the upload is
    /// not exclusive, it checks that the name is free, writes unconditionally, and warns.
    fn send_whole(&mut self, bytes: PutPayload) -> io::Result<()> {
        let put = |mode| {
            let options =
                PutOptions { mode, attributes: self.mark.clone(), ..PutOptions::default() };
            self.bucket.wait(self.store.put_opts(&self.key, bytes.clone(), options)).map(drop)
        };
        match put(PutMode::Create) {
            Err(error)
                if !self.is_exclusive
                    && Refusal::of(&error).is_some_and(Refusal::is_not_implemented) =>
            {
                self.require_free()?;
                put(PutMode::Overwrite).inspect(|()| (self.bucket.user.warn)(OVERWRITE_WARNING))
            }
            result => result,
        }
    }

    fn send_first_part(&mut self, bytes: PutPayload) -> io::Result<()> {
        let multipart =
            self.bucket.wait(self.store.put_multipart_opts(&self.key, self.mark.clone().into()))?;
        self.bucket.wait(self.multipart.insert(multipart).put_part(bytes))
    }

    /// Waits for the previous part, and starts to send the current one.
    fn send_part(&mut self) -> io::Result<()> {
        self.flush()?;
        let Some(multipart) = &mut self.multipart else { return self.send_first(true) };
        let part = std::mem::take(&mut self.part).into();
        self.sending = Some(self.bucket.runtime.spawn(multipart.put_part(part)));
        Ok(())
    }

    /// Sends the last part, and completes the multipart upload.
    fn complete(&mut self) -> io::Result<()> {
        self.send_part().and_then(|()| self.flush())?;
        // Only S3 itself refuses a name that is taken. For the other stores, check as late as
        // possible.
        if !self.require_free()? && !matches!(self.bucket.kind, Kind::S3(_)) {
            (self.bucket.user.warn)(OVERWRITE_WARNING);
        }
        self.multipart
            .as_mut()
            .map_or(Ok(()), |multipart| self.bucket.wait(multipart.complete()).map(drop))
    }

    /// Fails if the object exists. Returns false if the credentials do not allow the check.
    fn require_free(&self) -> io::Result<bool> {
        match self.bucket.head(&self.key) {
            Ok(None) => Ok(true),
            Ok(Some(_)) => Err(already_exists("")),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Finds out whether an upload that ended with `error` has succeeded after all. The store may
    /// have accepted it and lost the answer, so that a retry failed; the object then has our mark.
    fn resolve_failure(&self, error: io::Error) -> io::Result<()> {
        let is_taken = Refusal::of(&error)
            .is_some_and(|refusal| refusal.status == StatusCode::PRECONDITION_FAILED);
        let has_our_mark = |found: &Attributes| {
            self.mark.iter().any(|(name, value)| found.get(name) == Some(value))
        };

        match self.bucket.head(&self.key) {
            Ok(Some(found)) if has_our_mark(&found.attributes) => Ok(()),
            Ok(Some(_)) => Err(already_exists("")),
            // Another run may have pruned the object since. The error kind lets `save DIR/` try the
            // next name.
            Ok(None) if is_taken => Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                "the store refused the upload because the name was taken, but no such object exists now: run the command again",
            )),
            Err(_) if self.bucket.has_stopped() => {
                (self.bucket.user.warn)(&format!(
                    "warning: the store may still complete the upload of {}",
                    self.key
                ));
                Err(error)
            }
            Err(_) if is_taken => Err(already_exists(
                "; etcdsnap could not read the object with these credentials, so it cannot tell whether an earlier attempt of this upload created it",
            )),
            _ => Err(error),
        }
    }

    /// Removes the parts. If that fails, they stay until a rule of the bucket removes them.
    fn abort(&mut self) {
        self.sending.take().inspect(JoinHandle::abort);
        let Some(mut multipart) = self.multipart.take() else { return };
        let aborted = match self.bucket.wait(multipart.abort()) {
            Err(_) if self.bucket.has_stopped() => self.bucket.runtime.block_on(async {
                timeout(ABORT_TIMEOUT, multipart.abort()).await.is_ok_and(|result| result.is_ok())
            }),
            aborted => aborted.err().is_none_or(|error| error.kind() == io::ErrorKind::NotFound),
        };
        if !aborted && !matches!(self.bucket.kind, Kind::Files) {
            (self.bucket.user.warn)(
                "warning: the uploaded parts could not be removed: add a lifecycle rule to the bucket to abort incomplete uploads",
            );
        }
    }
}

fn already_exists(caveat: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::AlreadyExists,
        format!(
            "the object already exists, and objects are never replaced: choose another name{caveat}"
        ),
    )
}

impl Write for ObjectWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART_BYTES {
            self.send_part()?;
        }
        self.part.write(bytes.get(..PART_BYTES - self.part.len()).unwrap_or(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some(mut sending) = self.sending.take() else { return Ok(()) };
        self.bucket.wait(async { (&mut sending).await? }).inspect_err(|_| sending.abort())
    }
}

impl Upload for ObjectWriter {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let sent = if self.multipart.is_some() { self.complete() } else { self.send_first(false) };
        sent.or_else(|error| self.resolve_failure(error))?;
        self.multipart = None;
        Ok(())
    }
}

impl Drop for ObjectWriter {
    fn drop(&mut self) {
        self.abort();
    }
}
