//! Meta pages: parsing them, validating them, and choosing between the two.

use std::fmt;

use super::{
    error::Error,
    layout,
    page::{PageId, TxId},
};
use crate::base::raw::Raw;

/// The smallest page size that bbolt tries when it searches for meta 1, in bytes.
const MIN_PROBED_PAGE_SIZE: u64 = 1024;
/// bbolt doubles the page size this many times in that search, up to 16 MiB.
const PROBE_DOUBLINGS: u32 = 14;
/// The page size of most machines, in bytes.
const USUAL_PAGE_SIZE: u64 = 4096;

/// The stored fields of a meta page, not yet validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RawMeta {
    /// Magic number; [`layout::MAGIC`] in a meta.
    pub magic: u32,
    /// Format version; [`layout::VERSION`].
    pub version: u32,
    /// Page size in bytes.
    pub page_size: u32,
    /// Root page of the root bucket.
    pub root: u64,
    /// Sequence of the root bucket.
    pub sequence: u64,
    /// Page of the freelist, or [`layout::NO_FREELIST`] if it is not stored.
    pub freelist: u64,
    /// The first page id that was never allocated.
    pub high_water_mark: u64,
    /// The transaction that wrote the meta.
    pub txid: u64,
    /// The stored checksum.
    pub checksum: u64,
    /// The checksum computed from the stored fields.
    pub computed: u64,
}

/// The reason why a meta page is invalid. The checks run in this order, as in bbolt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MetaError {
    /// The file ends before the meta does.
    #[error("missing because the file is too short")]
    Missing,
    /// The magic number is wrong. bbolt calls this "invalid database".
    #[error("invalid database (magic {magic:#010x}, expected 0xed0cdaed)")]
    Invalid {
        /// The number in place of the magic.
        magic: u32,
    },
    /// The format version is unknown. bbolt calls this "version mismatch".
    #[error("version mismatch (version {version}, expected 2)")]
    Version {
        /// The version found.
        version: u32,
    },
    /// The checksum does not match the fields. bbolt calls this "checksum error".
    #[error("checksum error (stored {stored:#018x}, computed {computed:#018x})")]
    Checksum {
        /// The stored checksum.
        stored: u64,
        /// The checksum computed from the stored fields.
        computed: u64,
    },
}

/// A validated meta. Its page ids may be followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// The meta page that it was read from, 0 or 1.
    pub slot: u8,
    /// Page size in bytes, a power of two from 512 B to 16 MiB.
    pub page_size: u32,
    /// Root page of the root bucket.
    pub root: PageId,
    /// Sequence of the root bucket, 0 in practice.
    pub sequence: u64,
    /// Page of the freelist, or `None` if it is not stored.
    pub freelist: Option<PageId>,
    /// The first page id that was never allocated. bbolt calls it `pgid`.
    pub high_water_mark: PageId,
    /// The transaction that wrote the meta.
    pub txid: TxId,
}

impl Meta {
    /// Returns the size of the database in bytes, which etcd reports as its total size: high water
    /// mark × page size.
    pub fn size_bytes(&self) -> u64 {
        self.high_water_mark.0.saturating_mul(u64::from(self.page_size))
    }
}

/// The meta in use, and the state of both meta pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metas {
    /// The valid meta with the higher transaction id, or meta 0 if both ids are equal.
    pub active: Meta,
    /// Both meta pages, meta 0 first.
    pub slots: [Result<Meta, MetaError>; 2],
}

impl Metas {
    /// Returns the slot of an invalid or outdated meta page in `file`, unless what is left of that
    /// page shows that it had no newer data than the active one.
    pub(crate) fn lost_commit(&self, file: &[u8]) -> Option<u8> {
        /// Unrelated checksums are this close in fewer than one of a billion cases.
        const MAX_FLIPPED_BITS: u32 = 8;

        // bbolt writes the two pages in turn, so a larger distance shows that one has missed a write.
        if let [Ok(first), Ok(second)] = &self.slots {
            return (first.txid.0.abs_diff(second.txid.0) > 1).then_some(1 - self.active.slot);
        }

        let slot = self.slots.iter().position(Result::is_err)? as u8;
        let file = Raw::new(file);
        let offset = |slot: u8| u64::from(slot) * u64::from(self.active.page_size);
        let Some(torn) = RawMeta::parse(file, offset(slot)) else { return Some(slot) };

        // Whether the torn page has the checksum of the fields of meta `fields_of` with this txid.
        let matches_checksum = |fields_of: u8, txid: u64| {
            let start = offset(fields_of) as usize + layout::META;
            file.slice(start, layout::META_TXID).is_some_and(|fields| {
                let checksum = layout::fnv1a64(&[fields, &txid.to_le_bytes()].concat());
                (checksum ^ torn.checksum).count_ones() <= MAX_FLIPPED_BITS
            })
        };
        let TxId(active) = self.active.txid;
        let (previous, next) = (active.wrapping_sub(1), active.wrapping_add(1));

        // The damage may be in the txid itself.
        let is_older = matches_checksum(slot, previous)
            || (torn.txid == previous && !matches_checksum(slot, next));
        // bbolt writes a copy of a db with two metas for the same tree.
        let has_same_tree = [active, next].iter().any(|id| matches_checksum(self.active.slot, *id));
        (!is_older && !has_same_tree).then_some(slot)
    }
}

impl RawMeta {
    /// Parses the meta on the page at `page_offset`. Returns `None` if the file ends before it.
    pub fn parse(file: Raw<'_>, page_offset: u64) -> Option<RawMeta> {
        let start = usize::try_from(page_offset).ok()?.checked_add(layout::META)?;
        let bytes = file.slice(start, layout::META_SIZE)?;
        let raw = Raw::new(bytes);
        Some(RawMeta {
            magic: raw.u32_le(layout::META_MAGIC)?,
            version: raw.u32_le(layout::META_VERSION)?,
            page_size: raw.u32_le(layout::META_PAGE_SIZE)?,
            root: raw.u64_le(layout::META_ROOT)?,
            sequence: raw.u64_le(layout::META_SEQUENCE)?,
            freelist: raw.u64_le(layout::META_FREELIST)?,
            high_water_mark: raw.u64_le(layout::META_HIGH_WATER_MARK)?,
            txid: raw.u64_le(layout::META_TXID)?,
            checksum: raw.u64_le(layout::META_CHECKSUM)?,
            computed: layout::fnv1a64(raw.slice(0, layout::META_CHECKSUM)?),
        })
    }

    /// Checks the magic number, the version and the checksum, in the same order as bbolt.
    fn validate(&self, slot: u8) -> Result<Meta, MetaError> {
        if self.magic != layout::MAGIC {
            return Err(MetaError::Invalid { magic: self.magic });
        }
        if self.version != layout::VERSION {
            return Err(MetaError::Version { version: self.version });
        }
        if self.checksum != self.computed {
            return Err(MetaError::Checksum { stored: self.checksum, computed: self.computed });
        }
        Ok(Meta {
            slot,
            page_size: self.page_size,
            root: PageId(self.root),
            sequence: self.sequence,
            freelist: (self.freelist != layout::NO_FREELIST).then_some(PageId(self.freelist)),
            high_water_mark: PageId(self.high_water_mark),
            txid: TxId(self.txid),
        })
    }

    /// Whether this page was probably a meta once: the magic is right, or the version and checksum
    /// are.
    fn resembles_meta(&self) -> bool {
        self.magic == layout::MAGIC
            || (self.version == layout::VERSION && self.checksum == self.computed)
    }
}

/// Parses and validates the meta on the page at `offset`.
fn read_slot(file: Raw<'_>, slot: u8, offset: u64) -> Result<Meta, MetaError> {
    RawMeta::parse(file, offset).ok_or(MetaError::Missing)?.validate(slot)
}

/// Determines the page size as bbolt does: from meta 0, or else by trying every possible position
/// of meta 1. Returns the slot of the meta and its page size, or `None` if neither meta is valid.
fn detect_page_size(file: Raw<'_>) -> Option<(u8, u32)> {
    if let Ok(meta) = read_slot(file, 0, 0) {
        return Some((0, meta.page_size));
    }

    let len = u64::try_from(file.len()).ok()?;
    (0..=PROBE_DOUBLINGS)
        .map(|shift| MIN_PROBED_PAGE_SIZE << shift)
        .take_while(|position| *position < len.saturating_sub(MIN_PROBED_PAGE_SIZE))
        .find_map(|position| read_slot(file, 1, position).ok())
        .map(|meta| (1, meta.page_size))
}

/// Chooses the meta in use: the valid one with the higher transaction id, or meta 0 if both ids are
/// equal.
///
/// No other code makes this decision. Source: bbolt `db.go` (`getPageSize`, `meta`).
///
/// # Errors
/// If the file is too small, no meta is valid, or the page size is not one that bbolt uses.
pub fn choose(file: Raw<'_>) -> Result<Metas, Error> {
    let len = file.len() as u64;
    let swapped_magic = layout::MAGIC.swap_bytes();
    if let Some(found) = RawMeta::parse(file, 0)
        && found.magic == swapped_magic
    {
        return Err(Error::BigEndian { offset: layout::META as u64 });
    }

    let Some((slot, page_size)) = detect_page_size(file) else {
        return Err(no_meta_error(file));
    };
    if !page_size.is_power_of_two() || !layout::PAGE_SIZES.contains(&page_size) {
        return Err(Error::PageSize { slot, found: page_size });
    }
    if len < layout::META_PAGES * u64::from(page_size) {
        return Err(Error::TooSmall { len });
    }

    let slots = [read_slot(file, 0, 0), read_slot(file, 1, u64::from(page_size))];
    let active = match slots {
        [Ok(meta0), Ok(meta1)] => {
            if meta1.txid > meta0.txid {
                meta1
            } else {
                meta0
            }
        }
        [Ok(meta0), Err(_)] => meta0,
        [Err(_), Ok(meta1)] => meta1,
        [Err(meta0), Err(meta1)] => return Err(Error::BothMetas { meta0, meta1 }),
    };
    if active.page_size != page_size {
        return Err(Error::PageSize { slot: active.slot, found: active.page_size });
    }
    Ok(Metas { active, slots })
}

/// Returns the error for a file without a valid meta. The file counts as a damaged database if a
/// page still resembles a meta. Otherwise, the error describes meta 1 at its usual position.
fn no_meta_error(file: Raw<'_>) -> Error {
    let len = file.len() as u64;
    let meta0 = read_slot(file, 0, 0).err().unwrap_or(MetaError::Missing);
    let mut was_database = RawMeta::parse(file, 0).is_some_and(|meta| meta.resembles_meta());
    let mut meta1 = MetaError::Missing;
    for position in meta1_offsets() {
        let Some(raw) = RawMeta::parse(file, position) else { break };
        if raw.resembles_meta() {
            was_database = true;
            meta1 = raw.validate(1).err().unwrap_or(MetaError::Missing);
            break;
        }
        if position == USUAL_PAGE_SIZE {
            meta1 = raw.validate(1).err().unwrap_or(MetaError::Missing);
        }
    }

    if was_database {
        Error::BothMetas { meta0, meta1 }
    } else if len < layout::META_PAGES * u64::from(*layout::PAGE_SIZES.start()) {
        Error::TooSmall { len }
    } else {
        Error::NotBolt { meta0, meta1 }
    }
}

/// Returns every possible offset of meta 1: one for each page size from 512 bytes to 16 MiB.
fn meta1_offsets() -> impl Iterator<Item = u64> {
    (9..=24).map(|shift| 1_u64 << shift)
}

impl fmt::Display for Meta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "meta {} (txid {}, root {}, high water mark {})",
            self.slot, self.txid, self.root, self.high_water_mark
        )
    }
}
