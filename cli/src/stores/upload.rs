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
    link::UNGUARDED,
    refusal::Refusal,
};

/// Length of the parts of an upload in bytes. S3 allows 10,000 parts.
const PART: usize = 16 << 20;
/// The name of the metadata that tells our object from another. Azure only allows an identifier.
const MARK: &str = "etcdsnapupload";
/// How long the removal of the parts may delay the end of the program after a signal.
const ABORT: Duration = Duration::from_millis(1200);

/// An upload. One part is sent while the next one is filled.
pub struct Writing {
    bucket: Arc<Bucket>,
    store: Arc<dyn ObjectStore>,
    key: Key,
    mark: Attributes,
    part: Vec<u8>,
    /// Whether the upload fails if the store lacks conditional writes.
    is_exclusive: bool,
    /// `None` as long as everything fits into one request.
    parts: Option<Box<dyn MultipartUpload>>,
    sending: Option<JoinHandle<object_store::Result<()>>>,
}

impl Writing {
    pub fn new(bucket: Arc<Bucket>, key: Key) -> io::Result<Self> {
        let mut mark = Attributes::new();
        if !matches!(bucket.kind, Kind::Files) {
            mark.insert(
                Attribute::Metadata(MARK.into()),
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
            parts: None,
            sending: None,
        })
    }

    /// Sends `bytes` under the store's own condition that the name is free. Returns whether it was.
    pub fn exclusively(mut self, bytes: &[u8]) -> io::Result<bool> {
        (self.part, self.is_exclusive) = (bytes.to_vec(), true);
        let Err(error) = self.begin(false) else { return Ok(true) };
        match Refusal::of(&error) {
            Some(refusal) if refusal.is_not_implemented() => Err(io::ErrorKind::Unsupported.into()),
            Some(Refusal {
                status: StatusCode::PRECONDITION_FAILED | StatusCode::CONFLICT,
                ..
            }) => Ok(false),
            _ => Err(error),
        }
    }

    /// Sends the first bytes. If the store calls the request bad, it sends them again with a checksum, and keeps to that.
    fn begin(&mut self, has_parts: bool) -> io::Result<()> {
        let send = if has_parts { Self::send_first_part } else { Self::send_whole };
        let bytes = PutPayload::from(std::mem::take(&mut self.part));
        let Err(error) = send(self, bytes.clone()) else { return Ok(()) };
        let is_bad =
            Refusal::of(&error).is_some_and(|refusal| refusal.status == StatusCode::BAD_REQUEST);
        self.store =
            is_bad.then(|| self.bucket.with_checksums(has_parts)).flatten().ok_or(error)?;
        self.abort();
        send(self, bytes)
    }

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
                put(PutMode::Overwrite).inspect(|()| (self.bucket.user.warn)(UNGUARDED))
            }
            done => done,
        }
    }

    fn send_first_part(&mut self, bytes: PutPayload) -> io::Result<()> {
        let parts =
            self.bucket.wait(self.store.put_multipart_opts(&self.key, self.mark.clone().into()))?;
        self.bucket.wait(self.parts.insert(parts).put_part(bytes))
    }

    fn send_part(&mut self) -> io::Result<()> {
        self.flush()?;
        let Some(parts) = &mut self.parts else { return self.begin(true) };
        let part = std::mem::take(&mut self.part).into();
        self.sending = Some(self.bucket.runtime.spawn(parts.put_part(part)));
        Ok(())
    }

    fn complete(&mut self) -> io::Result<()> {
        self.send_part().and_then(|()| self.flush())?;
        // Only S3 itself refuses a name that is taken. For the other stores, look as late as possible.
        if !self.require_free()? && !matches!(self.bucket.kind, Kind::S3(_)) {
            (self.bucket.user.warn)(UNGUARDED);
        }
        self.parts.as_mut().map_or(Ok(()), |parts| self.bucket.wait(parts.complete()).map(drop))
    }

    /// Fails if the object exists. Returns false if the credentials may not look.
    fn require_free(&self) -> io::Result<bool> {
        match self.bucket.look(&self.key) {
            Ok(None) => Ok(true),
            Ok(Some(_)) => Err(taken("")),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Decides about an upload that ended with `error`. The store may have taken it and lost the answer; a retry then fails.
    fn settle(&self, error: io::Error) -> io::Result<()> {
        let is_taken = Refusal::of(&error)
            .is_some_and(|refusal| refusal.status == StatusCode::PRECONDITION_FAILED);
        let own = |found: &Attributes| {
            self.mark.iter().any(|(name, value)| found.get(name) == Some(value))
        };
        match self.bucket.look(&self.key) {
            Ok(Some(found)) if own(&found.attributes) => Ok(()),
            Ok(Some(_)) => Err(taken("")),
            // Another run may have pruned the object since. The error kind lets `save DIR/` try the next name.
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
            Err(_) if is_taken => Err(taken(
                "; etcdsnap could not read the object with these credentials, so it cannot tell whether an earlier attempt of this upload created it",
            )),
            _ => Err(error),
        }
    }

    /// Removes the parts. If that fails, they stay until a rule of the bucket removes them.
    fn abort(&mut self) {
        self.sending.take().inspect(JoinHandle::abort);
        let Some(mut parts) = self.parts.take() else { return };
        let aborted = match self.bucket.wait(parts.abort()) {
            Err(_) if self.bucket.has_stopped() => self.bucket.runtime.block_on(async {
                timeout(ABORT, parts.abort()).await.is_ok_and(|done| done.is_ok())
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

fn taken(doubt: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::AlreadyExists,
        format!(
            "the object already exists, and objects are never replaced: choose another name{doubt}"
        ),
    )
}

impl Write for Writing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.part.len() == PART {
            self.send_part()?;
        }
        self.part.write(bytes.get(..PART - self.part.len()).unwrap_or(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some(mut sending) = self.sending.take() else { return Ok(()) };
        self.bucket.wait(async { (&mut sending).await? }).inspect_err(|_| sending.abort())
    }
}

impl Upload for Writing {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let sent = if self.parts.is_some() { self.complete() } else { self.begin(false) };
        sent.or_else(|error| self.settle(error))?;
        self.parts = None;
        Ok(())
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        self.abort();
    }
}
