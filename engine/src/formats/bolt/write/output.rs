//! Writes pages in the order of their ids, through one buffer.

use std::io::{self, BufWriter, Seek, SeekFrom, Write};

use byteorder::{ByteOrder, LittleEndian};

use super::{
    super::{layout, page::PageId},
    PageSize, Reserved, WriteError,
};

/// Size of the write buffer. It is small, so that the data is still in the processor's cache when
/// it is written.
const BUFFER_BYTES: usize = 64 << 10;

/// Zeros for the unused part of a page, which is always shorter than the largest page.
static ZEROES: [u8; 65536] = [0; 65536];

/// Writes pages one after the other.
#[derive(Debug)]
pub(in crate::formats::bolt) struct Output<W: Write> {
    inner: BufWriter<W>,
    page_size: PageSize,
    /// The id of the next page.
    next: u64,
    /// Whether a write has failed, so that no more pages may follow.
    broken: bool,
    gaps: Option<Gaps<W>>,
}

/// The skipped leaves that the caller will write.
#[derive(Debug)]
struct Gaps<W: Write> {
    leaves: Vec<Reserved>,
    /// The output's `seek` method. It is stored here so that an output without gaps need not
    /// implement [`Seek`].
    seek: fn(&mut BufWriter<W>, SeekFrom) -> io::Result<u64>,
    /// Whether the last page was skipped, so that the output must seek before the next write.
    needs_seek: bool,
}

/// Returns the number of pages of `page_size` that `len` bytes need, which is at least 1.
pub(super) fn page_count(len: usize, page_size: PageSize) -> usize {
    // This runs for every record, and a division is slow. A page size is a power of two.
    (len.saturating_sub(1) >> page_size.len().trailing_zeros()) + 1
}

/// Encodes the header of a page.
pub(super) fn header(id: u64, flags: u16, count: u16, overflow: u32) -> [u8; layout::PAGE_HEADER] {
    let mut header = [0; layout::PAGE_HEADER];
    LittleEndian::write_u64(&mut header[layout::PAGE_ID..], id);
    LittleEndian::write_u16(&mut header[layout::PAGE_FLAGS..], flags);
    LittleEndian::write_u16(&mut header[layout::PAGE_COUNT..], count);
    LittleEndian::write_u32(&mut header[layout::PAGE_OVERFLOW..], overflow);
    header
}

impl<W: Write> Output<W> {
    /// Writes pages to `inner`, starting with page `next`. `inner` must be at the position of that
    /// page.
    pub(in crate::formats::bolt) fn new(inner: W, page_size: PageSize, next: PageId) -> Self {
        Self {
            inner: BufWriter::with_capacity(BUFFER_BYTES, inner),
            page_size,
            next: next.0,
            broken: false,
            gaps: None,
        }
    }

    /// Returns the id of the next page. After the last page, this is the high water mark.
    pub(in crate::formats::bolt) fn next(&self) -> PageId {
        PageId(self.next)
    }

    /// Writes a page: header, element table, data and zeros. It uses as many physical pages as it
    /// needs.
    pub(super) fn write_page(
        &mut self,
        flags: u16,
        count: usize,
        table: &[u8],
        data: &[u8],
    ) -> Result<PageId, WriteError> {
        let used = layout::PAGE_HEADER + table.len() + data.len();
        let id = PageId(self.next);
        let (count, overflow) = self.allocate(count, used)?;
        let slack = page_count(used, self.page_size) * self.page_size.len() - used;
        let header = header(id.0, flags, count, overflow);

        // If this write fails, the caller cannot repeat it, so no more pages may follow.
        self.broken = true;
        if let Some(gaps) = &mut self.gaps
            && std::mem::take(&mut gaps.needs_seek)
        {
            let position = SeekFrom::Start(id.0 * u64::from(self.page_size.bytes()));
            (gaps.seek)(&mut self.inner, position)
                .map_err(|source| WriteError::Io { page: id, source })?;
        }
        for part in [&header[..], table, data, &ZEROES[..slack]] {
            self.inner.write_all(part).map_err(|source| WriteError::Io { page: id, source })?;
        }
        self.broken = false;
        Ok(id)
    }

    /// Writes a freelist with these ascending page ids. If their number is too large for the page
    /// header, it precedes the ids.
    pub(in crate::formats::bolt) fn write_freelist(
        &mut self,
        ids: impl Iterator<Item = u64>,
    ) -> Result<PageId, WriteError> {
        let ids: Vec<u8> = ids.flat_map(u64::to_le_bytes).collect();
        let (count, max_in_header) =
            (ids.len() / layout::FREELIST_ENTRY, layout::FREELIST_COUNT_IN_BODY.into());
        let count_in_body: &[u8] =
            if count < max_in_header { &[] } else { &(count as u64).to_le_bytes() };
        self.write_page(layout::FLAG_FREELIST, count.min(max_in_header), count_in_body, &ids)
    }

    /// Makes every later [`Output::skip`] leave a gap in the output, and record it as [`Reserved`].
    pub(super) fn leave_gaps(&mut self)
    where
        W: Seek,
    {
        self.gaps.get_or_insert_with(|| Gaps {
            leaves: Vec::new(),
            seek: Seek::seek,
            needs_seek: false,
        });
    }

    /// Returns the leaves that have left a gap, and forgets them.
    pub(super) fn take_reserved(&mut self) -> Vec<Reserved> {
        self.gaps.as_mut().map_or_else(Vec::new, |gaps| std::mem::take(&mut gaps.leaves))
    }

    /// Allocates the pages for a leaf with `count` elements and `used` bytes, but does not write
    /// them.
    pub(super) fn skip(&mut self, count: usize, used: usize) -> Result<PageId, WriteError> {
        let id = PageId(self.next);
        if let Some(Gaps { leaves, needs_seek, .. }) = &mut self.gaps {
            let first = leaves.last().map_or(0, |last| last.entries.end);
            leaves.push(Reserved { page: id, entries: first..first + count });
            *needs_seek = true;
        }
        self.allocate(count, used).map(|_| id)
    }

    /// Allocates pages for `used` bytes, and returns the count and overflow for the page header. An
    /// error leaves the output broken.
    fn allocate(&mut self, count: usize, used: usize) -> Result<(u16, u32), WriteError> {
        if self.broken {
            return Err(WriteError::Broken);
        }
        self.broken = true;

        let id = PageId(self.next);
        let pages = page_count(used, self.page_size);
        let too_large = || WriteError::TooLarge { page: id };
        let overflow = u32::try_from(pages - 1).map_err(|_| too_large())?;
        let count = u16::try_from(count).map_err(|_| too_large())?;
        let next = id.0.checked_add(pages as u64).ok_or_else(too_large)?;
        // File offsets are signed 64-bit integers, in operating systems and in bbolt.
        let end = next.checked_mul(u64::from(self.page_size.bytes())).ok_or_else(too_large)?;
        i64::try_from(end).map_err(|_| too_large())?;

        self.broken = false;
        self.next = next;
        Ok((count, overflow))
    }

    /// Flushes the buffer and returns the output.
    pub(in crate::formats::bolt) fn into_inner(mut self) -> Result<W, WriteError> {
        if self.broken {
            return Err(WriteError::Broken);
        }
        let page = PageId(self.next);
        self.inner.flush().map_err(|source| WriteError::Io { page, source })?;
        self.inner
            .into_inner()
            .map_err(|error| WriteError::Io { page, source: io::Error::from(error.error().kind()) })
    }
}
