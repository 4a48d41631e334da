//! Takes a file apart in one pass, layer by layer, and shows each innermost file to a visitor.
//!
//! No error passes through a decoder: the reader that meets one records it, and ends. So damage
//! belongs to the layer that has it, and the layers around it go on.

use std::{
    cell::{Cell, RefCell},
    io::{self, BufReader, Read},
    path::Path,
    sync::Arc,
    time::SystemTime,
};

use super::{
    Error, Unpacking,
    bounds::Bounds,
    compression::Compression,
    features::missing_feature,
    names::{SeriesFile, is_within},
    stream::{Cursor, STEP, copy, is_database, is_encrypted},
    transit::{CrlfToLf, Transit},
};
use crate::{
    base::{progress::Progress, source::Pieces},
    input::{container::ReadAt, datadir::MemberFile},
};

/// Maximum nesting of layers, because a zip archive can contain itself. Real backups have fewer
/// than half as many.
pub(super) const MAX_DEPTH: usize = 8;
/// The size of the buffer in front of a layer.
pub(super) const BUFFER_BYTES: usize = 64 << 10;
/// Maximum length of one read from a decoder, which drops what it has decoded in a call that fails.
pub(super) const DECODER_READ_BYTES: usize = 32 << 10;

/// Where a file lies in the stored one.
#[derive(Clone, Debug, Default)]
pub(super) struct Place {
    /// The names of the entries that lead to it, separated by slashes. Empty outside of an archive.
    pub name: String,
    /// The damage in transit that was undone on the way.
    pub transit: Vec<Transit>,
    /// When the file was last written, if a tar archive says that.
    pub modified: Option<SystemTime>,
    /// The number of layers around the file.
    depth: usize,
}

impl Place {
    /// Whether the file was compressed or in an archive.
    pub fn is_packed(&self) -> bool {
        self.depth > self.transit.len()
    }

    fn deeper(&self) -> Self {
        Self { depth: self.depth + 1, ..self.clone() }
    }
}

/// Gets the place of a file, its beginning and its rest. Returns whether it has kept the file.
pub(super) type Visit<'v> = dyn FnMut(&Place, &[u8], &mut dyn Read) -> Result<bool, Error> + 'v;

/// A layer around a file.
pub(super) enum Layer {
    Transit(Transit),
    Compressed(Compression),
    Encrypted,
    /// A format that this build cannot read.
    Unsupported(Error),
    #[cfg(feature = "archives")]
    Tar,
    #[cfg(feature = "deflate")]
    Zip,
}

impl Layer {
    /// Recognises the outermost layer of the file that begins with `head`.
    pub fn of(head: &[u8]) -> Option<Self> {
        match Transit::of(head) {
            _ if is_encrypted(head) => Some(Self::Encrypted),
            Some(transit) => Some(Self::Transit(transit)),
            #[cfg(feature = "archives")]
            None if crate::input::datadir::is_tar(head) => Some(Self::Tar),
            #[cfg(feature = "deflate")]
            None if super::stream::is_zip(head) => Some(Self::Zip),
            None if let Some(error) = missing_feature(head) => Some(Self::Unsupported(error)),
            // Stored blocks of deflate can put a meta page where a db has its second one.
            None if is_database(head) => Compression::from_magic(head).map(Self::Compressed),
            None => Compression::detect(head).map(Self::Compressed),
        }
    }
}

/// Whether a file that begins with `head` has a layer that a walk removes.
pub(super) fn has_layer(head: &[u8]) -> bool {
    Layer::of(head).is_some()
}

/// The state of one pass.
pub(super) struct Walk<'w> {
    unpacking: &'w Unpacking,
    progress: &'w dyn Progress,
    pub bounds: Bounds,
    /// How much all layers together have expanded to.
    plain_bytes: Cell<u64>,
    /// Whether there is a tar or zip archive.
    pub has_entries: Cell<bool>,
    is_stopped: Cell<bool>,
    /// The error that has ended the pass. Damage does not end it.
    error: RefCell<Option<Error>>,
    /// The name of each damaged layer, and what is wrong with it.
    pub damage: RefCell<Vec<(String, String)>>,
    /// Whether some damage may have changed bytes, and has not just cut them off.
    pub may_have_changed_bytes: Cell<bool>,
    /// Why an entry could not be opened.
    pub open_error: RefCell<Option<Error>>,
    /// Whether a tar archive has no mark at its end, so that whole entries may be missing.
    pub lacks_end_marker: Cell<bool>,
    /// Whether the visitor gets the files of a series as they are stored. Their names have
    /// checksums of these bytes.
    pub keeps_series: bool,
    /// The folder whose files the visitor gets as they are stored.
    pub as_stored_below: Option<&'w str>,
}

impl<'w> Walk<'w> {
    pub fn new(stored_bytes: u64, unpacking: &'w Unpacking, progress: &'w dyn Progress) -> Self {
        Self {
            unpacking,
            progress,
            bounds: unpacking.bounds(stored_bytes),
            plain_bytes: Cell::new(0),
            has_entries: Cell::new(false),
            is_stopped: Cell::new(false),
            error: RefCell::default(),
            damage: RefCell::default(),
            may_have_changed_bytes: Cell::new(false),
            open_error: RefCell::default(),
            lacks_end_marker: Cell::new(false),
            keeps_series: false,
            as_stored_below: None,
        }
    }

    /// Visits the files in `file`.
    pub fn run(&self, file: &dyn ReadAt, visit: &mut Visit<'_>) -> Result<(), Error> {
        let walked = self.visit_file(file, (&Place::default(), self.progress), visit);
        self.error.take().map_or(walked.map(drop), Err)
    }

    /// The place of the entry `name` in its series, if this walk keeps it.
    pub fn series_file<'n>(&self, name: &'n str) -> Option<SeriesFile<'n>> {
        SeriesFile::of(name, self.unpacking.entry.as_deref()).filter(|_| self.keeps_series)
    }

    /// Ends the pass early.
    pub fn stop(&self) {
        self.is_stopped.set(true);
    }

    #[cfg(feature = "deflate")]
    pub fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }

    /// Records an error of the layer `name`. An [`Error::Io`] comes from a decoder, and counts as
    /// damage. Any other error, such as one of the stored file, ends the pass.
    pub fn record_error(&self, name: &str, error: impl Into<Error>) {
        match error.into() {
            _ if self.is_stopped.get() => {}
            Error::Io(damage) => {
                self.damage.borrow_mut().push((name.to_owned(), damage.to_string()))
            }
            error => {
                self.error.replace(Some(error));
                self.stop();
            }
        }
    }

    /// Fails if the stored file may not expand to `plain_bytes`.
    pub fn require_within_limit(&self, plain_bytes: u64) -> Result<(), Error> {
        let Self { bounds, has_entries, .. } = self;
        let most_bytes =
            if has_entries.get() { bounds.archive_limit() } else { bounds.stream_limit() };
        bounds.require_at_most(plain_bytes, most_bytes)
    }

    /// Counts `bytes` that decompression or holes have produced, and fails above the limit.
    pub fn count_expanded(&self, bytes: u64) -> Result<(), Error> {
        self.plain_bytes.set(self.plain_bytes.get().saturating_add(bytes));
        self.require_within_limit(self.plain_bytes.get())
    }

    /// Reads the layer `name`. If it `expands`, its bytes count towards the bound.
    pub fn reader<'r, R: Read>(&'r self, inner: R, name: &'r str, expands: bool) -> Reader<'r, R> {
        Reader { inner: Some(inner), walk: self, name, expands }
    }

    /// Visits the files in `file`. A zip archive needs this random access, because its directory is
    /// at its end. Returns whether the visitor has kept a file.
    fn visit_file(
        &self,
        file: &dyn ReadAt,
        (place, progress): (&Place, &dyn Progress),
        visit: &mut Visit<'_>,
    ) -> Result<bool, Error> {
        let input = Cursor::new(file, progress);
        #[cfg(feature = "deflate")]
        if matches!(Layer::of(&file.read(0..STEP as u64)?), Some(Layer::Zip)) {
            return super::entries::zip(
                self,
                BufReader::with_capacity(BUFFER_BYTES, input),
                place,
                visit,
            );
        }
        self.visit_stream(&mut self.reader(input, &place.name, false), place, visit)
    }

    /// Visits the entry `name` of the archive at `place`.
    #[cfg(feature = "deflate")]
    pub fn visit_entry(
        &self,
        input: impl Read,
        (place, name): (&Place, &[u8]),
        expands: bool,
        visit: &mut Visit<'_>,
    ) -> Result<bool, Error> {
        let place = Place { name: super::names::join_entry(&place.name, name), ..place.deeper() };
        self.visit_stream(&mut self.reader(input, &place.name, expands), &place, visit)
    }

    /// Removes the outermost layer of `input` and recurses, or passes `input` to the visitor if no
    /// layer is to be removed. Returns whether the visitor has kept a file.
    fn visit_stream(
        &self,
        input: &mut dyn Read,
        place: &Place,
        visit: &mut Visit<'_>,
    ) -> Result<bool, Error> {
        let mut head = Vec::new();
        input.take(STEP as u64).read_to_end(&mut head)?;
        let stays_packed = place.depth >= MAX_DEPTH
            || self
                .as_stored_below
                .is_some_and(|dir| place.name != dir && is_within(&place.name, dir))
            || MemberFile::of(&place.name).is_some()
            || self.series_file(&place.name).is_some();
        let Some(layer) = Layer::of(&head).filter(|_| !stays_packed) else {
            return visit(place, &head, input);
        };

        let mut input = BufReader::with_capacity(BUFFER_BYTES, head.as_slice().chain(input));
        let mut place = place.deeper();
        match layer {
            Layer::Transit(transit) => {
                place.transit.push(transit.clone());
                if let Transit::Text(bytes) = transit {
                    io::copy(&mut input.by_ref().take(bytes as u64), &mut io::sink())?;
                    return self.visit_stream(&mut input, &place, visit);
                }
                self.visit_stream(&mut CrlfToLf(input), &place, visit)
            }
            Layer::Compressed(compression) => {
                let mut plain = self.reader(compression.decoder(input)?, &place.name, true);
                let has_kept = self.visit_stream(&mut plain, &place, visit)?;
                if has_kept {
                    // The decoder only verifies the checksum at the end of the stream.
                    io::copy(&mut plain, &mut io::sink())?;
                }
                Ok(has_kept)
            }
            Layer::Unsupported(error) => {
                self.open_error.replace(Some(error));
                Ok(false)
            }
            Layer::Encrypted
                if self.as_stored_below.is_some_and(|dir| !is_within(dir, &place.name)) =>
            {
                Ok(false)
            }
            Layer::Encrypted => match self.unpacking.decrypt(&self.spooled(input)?) {
                Ok(plain) => {
                    self.visit_file(&*plain, (&place, &crate::base::progress::Silent), visit)
                }
                Err(error @ Error::OutOfMemory(_)) => Err(error),
                Err(error) => {
                    self.open_error.replace(Some(error));
                    Ok(false)
                }
            },
            #[cfg(feature = "archives")]
            Layer::Tar => super::entries::tar(self, &mut input, &place, visit),
            #[cfg(feature = "deflate")]
            Layer::Zip => self.visit_file(
                &*self.spooled(input)?,
                (&place, &crate::base::progress::Silent),
                visit,
            ),
        }
    }

    /// Copies `input` to a temporary file, for a layer that needs random access.
    fn spooled(&self, input: impl Read) -> Result<Arc<dyn ReadAt>, Error> {
        let spool = copy(input, self.unpacking.spool()?, self.progress)?;
        Ok(Arc::new(Pieces::of_file(&spool.file, Path::new("an entry"))?))
    }
}

/// Reads a layer, and ends at the first error.
pub(super) struct Reader<'r, R> {
    inner: Option<R>,
    walk: &'r Walk<'r>,
    name: &'r str,
    expands: bool,
}

impl<R: Read> Read for Reader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let walk = self.walk;
        let Some(inner) = self.inner.as_mut().filter(|_| !walk.is_stopped.get()) else {
            return Ok(0);
        };

        let max_len = buffer.len().min(if self.expands { DECODER_READ_BYTES } else { STEP });
        let read = inner.read(&mut buffer[..max_len]).map_err(Error::from).and_then(|len| {
            walk.progress.go_on()?;
            if self.expands {
                walk.count_expanded(len as u64)?;
            }
            Ok(len)
        });
        Ok(read.unwrap_or_else(|error| {
            // Only the end of a compressed stream has its checksum.
            let is_cut =
                matches!(&error, Error::Io(it) if it.kind() == io::ErrorKind::UnexpectedEof);
            walk.may_have_changed_bytes.update(|earlier| earlier || self.expands || !is_cut);
            walk.record_error(self.name, error);
            self.inner = None;
            0
        }))
    }
}
