//! Writes the metas, which turn a file of pages into a database.

use std::io::{Seek, SeekFrom, Write};

use byteorder::{ByteOrder, LittleEndian};

use super::{
    super::{
        layout,
        meta::Meta,
        page::{PageId, TxId},
    },
    FreelistKind, Options, PageSize, WriteError, output,
};

/// A summary of the written file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The page size.
    pub page_size: PageSize,
    /// Root page of the root bucket.
    pub root: PageId,
    /// The number of pages.
    pub high_water_mark: PageId,
    /// Length of the file in bytes.
    pub size_bytes: u64,
}

/// A complete file without metas. No reader accepts it as a database until [`Unsealed::seal`]
/// writes them.
#[derive(Debug)]
#[must_use = "the file is not a valid database until the meta pages are written"]
pub struct Unsealed<W> {
    out: W,
    meta: Meta,
}

impl<W> Unsealed<W> {
    /// Returns the output, so that you can sync it before the metas are written.
    pub fn get_ref(&self) -> &W {
        &self.out
    }

    /// Returns the output, so that you can sync it before the metas are written. You may change its
    /// position.
    pub fn get_mut(&mut self) -> &mut W {
        &mut self.out
    }

    /// Returns pages 0 and 1 as [`Unsealed::seal`] would write them.
    ///
    /// # Errors
    /// [`WriteError::TxId`] if `txid` is 0 or the highest possible id.
    pub fn metas(&self, txid: TxId) -> Result<[Vec<u8>; 2], WriteError> {
        sealing_metas(Meta { txid, ..self.meta })
    }

    /// Returns a summary of the file, including the two meta pages.
    pub fn summary(&self) -> Summary {
        Summary {
            page_size: PageSize::new(self.meta.page_size).expect("the meta was made of a PageSize"),
            root: self.meta.root,
            high_water_mark: self.meta.high_water_mark,
            size_bytes: self.meta.size_bytes(),
        }
    }
}

impl<W: Write + Seek> Unsealed<W> {
    /// Prepares the meta for the pages in `out`. Its transaction id is only set when the file is
    /// sealed.
    pub(super) fn new(
        out: W,
        options: &Options,
        root: PageId,
        high_water_mark: PageId,
        freelist: Option<PageId>,
    ) -> Self {
        debug_assert_eq!(freelist.is_some(), options.freelist == FreelistKind::Stored);
        let meta = Meta {
            slot: 0,
            page_size: options.page_size.bytes(),
            root,
            sequence: options.root_sequence,
            freelist,
            high_water_mark,
            txid: TxId(0),
        };
        Self { out, meta }
    }

    /// Writes both metas: `txid` to page `txid % 2` and `txid - 1` to the other page, so that the
    /// first commit overwrites the older one. The caller must sync the file afterwards.
    ///
    /// # Errors
    /// [`WriteError::TxId`] if `txid` is 0 or the highest possible id; [`WriteError::Io`].
    pub fn seal(mut self, txid: TxId) -> Result<(W, Summary), WriteError> {
        let pages = self.metas(txid)?;
        let io_error = |source| WriteError::Io { page: PageId(0), source };
        self.out.seek(SeekFrom::Start(0)).map_err(io_error)?;
        self.out.write_all(&pages.concat()).map_err(io_error)?;
        self.out.flush().map_err(io_error)?;
        let summary = self.summary();
        Ok((self.out, summary))
    }
}

/// Creates pages 0 and 1 for the state in `meta`. Its transaction id goes to page `txid % 2`; the
/// other page has the same state with the previous id.
pub(in crate::formats::bolt) fn sealing_metas(meta: Meta) -> Result<[Vec<u8>; 2], WriteError> {
    let TxId(txid) = meta.txid;
    if txid == 0 || txid == u64::MAX {
        return Err(WriteError::TxId { txid });
    }
    Ok([0, 1].map(|slot: u8| {
        let is_newer = txid % 2 == u64::from(slot);
        meta_page(&Meta { slot, txid: TxId(if is_newer { txid } else { txid - 1 }), ..meta })
    }))
}

/// Creates the meta page `meta.slot` from `meta`, with its checksum, and pads it with zeros. If the
/// page size is smaller than a meta, the result is longer than a page.
pub fn meta_page(meta: &Meta) -> Vec<u8> {
    let mut page = vec![0; (meta.page_size as usize).max(layout::META + layout::META_SIZE)];
    let header = output::header(u64::from(meta.slot), layout::FLAG_META, 0, 0);
    page[..layout::PAGE_HEADER].copy_from_slice(&header);

    let body = &mut page[layout::META..layout::META + layout::META_SIZE];
    let freelist = meta.freelist.map_or(layout::NO_FREELIST, |page| page.0);
    LittleEndian::write_u32(&mut body[layout::META_MAGIC..], layout::MAGIC);
    LittleEndian::write_u32(&mut body[layout::META_VERSION..], layout::VERSION);
    LittleEndian::write_u32(&mut body[layout::META_PAGE_SIZE..], meta.page_size);
    LittleEndian::write_u64(&mut body[layout::META_ROOT..], meta.root.0);
    LittleEndian::write_u64(&mut body[layout::META_SEQUENCE..], meta.sequence);
    LittleEndian::write_u64(&mut body[layout::META_FREELIST..], freelist);
    LittleEndian::write_u64(&mut body[layout::META_HIGH_WATER_MARK..], meta.high_water_mark.0);
    LittleEndian::write_u64(&mut body[layout::META_TXID..], meta.txid.0);

    let checksum = layout::fnv1a64(&body[..layout::META_CHECKSUM]);
    LittleEndian::write_u64(&mut body[layout::META_CHECKSUM..], checksum);
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_meta_page_equals_one_of_a_real_server() {
        let meta = Meta {
            slot: 0,
            page_size: 4096,
            root: PageId(3),
            sequence: 0,
            freelist: None,
            high_water_mark: PageId(5),
            txid: TxId(14),
        };
        // The first 80 bytes of a snapshot that etcd 3.6.16 wrote.
        let expected = [
            "00000000000000000400000000000000edda0ced020000000010000000000000",
            "03000000000000000000000000000000ffffffffffffffff0500000000000000",
            "0e00000000000000abbe595e09b24292",
        ]
        .concat();
        let page = meta_page(&meta);
        let hex: String = page[..80].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, expected);
        assert_eq!(page.len(), 4096);
        assert!(page[80..].iter().all(|byte| *byte == 0));
    }
}
