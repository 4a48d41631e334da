//! Finds the trailer of a snapshot, which is the 32 bytes of SHA-256 after the database.

use super::FullSnapshotFacts;
use crate::{
    base::{
        limits::Limits,
        raw::Raw,
        sha256::{Digest, Sha256Hasher, Sha256IntermediateStates},
    },
    formats::bolt::{
        self, Db,
        meta::{self, Meta, Metas},
        page::PageHeader,
    },
};

/// Length of a trailer in bytes.
pub(crate) const TRAILER: usize = 32;
/// etcd assumes a trailer if the length of the file modulo this number is [`TRAILER`]. All page
/// sizes are multiples of it.
const MODULUS: usize = 512;

/// What follows the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trailer {
    /// A digest follows the database.
    Present(Digest),
    /// Nothing follows the database. The file is a db file, or a snapshot that was truncated
    /// exactly before its digest.
    Absent,
    /// The length fits neither a db file nor a snapshot: the file was truncated or extended.
    Odd {
        /// The length modulo 512, in bytes.
        extra: usize,
    },
}

/// A db file or snapshot, split into database and trailer.
#[derive(Clone, Copy, Debug)]
pub struct Image<'a> {
    database: &'a [u8],
    trailer: Trailer,
    /// The number of extra bytes at the end of the file.
    behind: u64,
    /// The length of a truncated digest.
    digest_part: Option<usize>,
    /// The digest of the file, if a verification is not to check it.
    skipped_digest: Option<Digest>,
    /// The part of the database that is already hashed.
    pub(super) hashed: Option<&'a Sha256Hasher>,
    /// The intermediate states of the SHA-256 that a compressed snapshot stores.
    pub(super) hints: &'a Sha256IntermediateStates,
    /// The snapshot that the database stands for, if it is abridged.
    pub(super) original: Option<FullSnapshotFacts<'a>>,
}

impl<'a> Image<'a> {
    /// Splits the bytes of a db file or snapshot.
    ///
    /// A server writes the digest at high water mark × page size, and nothing after it. That place
    /// is checked first, because block devices, tapes and `dd conv=sync` append bytes. If nothing
    /// indicates a digest there, this does the same as etcd: if the length of the file modulo 512
    /// is 32, the last 32 bytes are the digest.
    pub fn split(bytes: &'a [u8]) -> Self {
        Self::split_at_mark(bytes).unwrap_or_else(|| Self::split_by_length(bytes))
    }

    /// Splits a member's db, which only has a digest if it is a copy of a snapshot. In a data dir,
    /// the database is followed by space that bbolt has allocated, which contains zeros or old
    /// pages. Other bytes at the end do not matter to a server.
    pub fn of_member(bytes: &'a [u8]) -> Self {
        let split = Self::split_by_length(bytes);
        match split.trailer {
            Trailer::Odd { extra } => {
                Self { trailer: Trailer::Absent, behind: extra as u64, ..split }
            }
            // A db that has lost a part of its unused space can have the length of a snapshot.
            Trailer::Present(_)
                if Self::split_at_mark(bytes).is_none() && split.has_space_after_mark() =>
            {
                Self { trailer: Trailer::Absent, behind: TRAILER as u64, ..split }
            }
            Trailer::Present(_) | Trailer::Absent => split,
        }
    }

    /// Whether the database is followed by allocated space after its high water mark.
    fn has_space_after_mark(&self) -> bool {
        self.db(Limits::default()).is_ok_and(|db| db.size_bytes() < self.database.len() as u64)
    }

    /// Treats all of `database` as a database without a digest.
    pub fn without_trailer(database: &'a [u8]) -> Self {
        Self {
            database,
            trailer: Trailer::Absent,
            behind: 0,
            digest_part: None,
            skipped_digest: None,
            hashed: None,
            hints: Sha256IntermediateStates::NONE,
            original: None,
        }
    }

    /// Returns the database without its trailer, for a caller that checks the digest itself or was
    /// told not to check it.
    pub(crate) fn skipping_checksum(self) -> Self {
        Self { skipped_digest: self.stored_digest(), ..Self::without_trailer(self.database) }
    }

    /// Returns the digest in the file, even if its check is skipped.
    fn stored_digest(&self) -> Option<Digest> {
        match self.trailer {
            Trailer::Present(digest) => Some(digest),
            Trailer::Absent | Trailer::Odd { .. } => self.skipped_digest,
        }
    }

    /// Whether the file has a digest that matches. This hashes the whole database.
    pub(super) fn has_right_checksum(&self) -> bool {
        self.stored_digest().is_some_and(|stored| stored == self.digest())
    }

    /// Creates the image of an abridged `database`, which stands for the snapshot `original`.
    pub(crate) fn with_values_left_compressed(
        database: &'a [u8],
        original: FullSnapshotFacts<'a>,
    ) -> Self {
        Self { original: Some(original), ..Self::without_trailer(database) }
    }

    /// Lets a verification continue from the prefix that is already `hashed`. A prefix that is
    /// longer than the database is ignored.
    pub(crate) fn with_hashed_prefix(self, hashed: Option<&'a Sha256Hasher>) -> Self {
        let hashed = hashed.filter(|hashed| hashed.len_bytes() <= self.database.len() as u64);
        Self { hashed, ..self }
    }

    /// Adds intermediate states of the SHA-256, with which all threads can compute the digest.
    pub(crate) fn with_sha256_checkpoints(self, hints: &'a Sha256IntermediateStates) -> Self {
        Self { hints, ..self }
    }

    /// Splits as etcd does: the last 32 bytes are the digest if the length modulo 512 is 32.
    fn split_by_length(bytes: &'a [u8]) -> Self {
        let extra = bytes.len() % MODULUS;
        let db_only = Self::without_trailer(bytes);
        match bytes.split_last_chunk::<TRAILER>() {
            Some((database, digest)) if extra == TRAILER => {
                Self { database, trailer: Trailer::Present(Digest(*digest)), ..db_only }
            }
            _ if extra == 0 => db_only,
            _ => Self { trailer: Trailer::Odd { extra }, ..db_only },
        }
    }

    /// Finds the digest at the high water mark. Returns `None` if nothing proves that it is one.
    fn split_at_mark(bytes: &'a [u8]) -> Option<Self> {
        let metas = meta::choose(Raw::new(bytes)).ok()?;
        let (database, rest) =
            bytes.split_at_checked(usize::try_from(metas.active.size_bytes()).ok()?)?;
        if (1..TRAILER).contains(&rest.len()) {
            let trailer = Trailer::Odd { extra: rest.len() };
            let digest_part = Some(rest.len());
            return Some(Self { trailer, digest_part, ..Self::without_trailer(bytes) });
        }

        let (digest, behind) = rest.split_first_chunk::<TRAILER>()?;
        let digest = Digest(*digest);
        (behind.is_empty() || is_digest(digest, database, behind, &metas)).then_some(Self {
            database,
            trailer: Trailer::Present(digest),
            behind: behind.len() as u64,
            digest_part: None,
            skipped_digest: None,
            hashed: None,
            hints: Sha256IntermediateStates::NONE,
            original: None,
        })
    }

    /// Returns the bytes of the database.
    pub fn database(&self) -> &'a [u8] {
        self.database
    }

    /// Returns what follows the database.
    pub fn trailer(&self) -> Trailer {
        self.trailer
    }

    /// Returns the number of extra bytes after the digest, or after the last page of a member's db.
    pub fn behind(&self) -> u64 {
        self.behind
    }

    /// Returns how many bytes of the digest exist, if the file ends in the middle of it.
    pub fn digest_part(&self) -> Option<usize> {
        self.digest_part
    }

    /// Returns whether the file is a snapshot, which means that it has at least part of a digest.
    pub fn is_snapshot(&self) -> bool {
        matches!(self.trailer, Trailer::Present(_)) || self.digest_part.is_some()
    }

    /// Computes the SHA-256 of the database, whatever the trailer says.
    pub(crate) fn digest(&self) -> Digest {
        let mut hasher = Sha256Hasher::default();
        hasher.add_using_checkpoints(self.database, self.hints);
        hasher.digest()
    }

    /// Opens the database.
    ///
    /// # Errors
    /// If there is no valid meta page.
    pub fn db(&self, limits: Limits) -> Result<Db<'a>, bolt::Error> {
        let original_bytes = self.original.map(|original| original.meta.size_bytes());
        Ok(Db::from_bytes(self.database, limits)?.abridged_from(original_bytes))
    }
}

/// Whether `digest`, which is between `database` and `behind`, is really a digest, even a wrong
/// one.
///
/// Without a digest, bbolt leaves zeros after a database, or pages of a commit that was interrupted
/// by a crash. The first of these pages carries the id of the high water mark. Anything else needs
/// proof. One proof is a matching SHA-256. Otherwise the metas must show that the file was not
/// opened for writing since it was created, and one of these must hold: its length is impossible
/// for a db, the active meta is on the wrong page for a db, or all bytes after the digest are
/// equal.
fn is_digest(digest: Digest, database: &[u8], behind: &[u8], metas: &Metas) -> bool {
    let header = PageHeader::parse(Raw::new(&digest.0));
    let is_page = header.is_some_and(|header| {
        header.id == metas.active.high_water_mark.0 && header.flags.is_known()
    });
    if is_page || has_low_entropy(&digest.0) {
        return false;
    }

    if is_untouched(metas) {
        // bbolt writes transaction T to page T modulo 2, and the length of a db is a multiple of
        // the page size.
        let wrong_slot = metas.active.txid.0 % 2 != u64::from(metas.active.slot);
        let partial_page_bytes = (TRAILER + behind.len()) % metas.active.page_size as usize;
        if wrong_slot
            || partial_page_bytes != 0
            || behind.iter().all(|byte| behind.first() == Some(byte))
        {
            return true;
        }
    }
    Digest::of(database) == digest
}

/// Whether the bytes have too few different values for a digest.
fn has_low_entropy(bytes: &[u8]) -> bool {
    const MIN_DISTINCT_BYTES: usize = 12;
    let mut distinct = Vec::with_capacity(MIN_DISTINCT_BYTES);
    !bytes.iter().any(|byte| {
        if !distinct.contains(byte) {
            distinct.push(*byte);
        }
        distinct.len() == MIN_DISTINCT_BYTES
    })
}

/// Whether both metas have the same content, for transactions T and T − 1. This is how a snapshot
/// is created, and the next commit changes it. A server can leave the same state when it stops, if
/// there was nothing to write.
pub(super) fn is_untouched(metas: &Metas) -> bool {
    match metas.slots {
        [Ok(zero), Ok(one)] => {
            let same = Meta { slot: one.slot, txid: one.txid, ..zero } == one;
            same && zero.txid.0.abs_diff(one.txid.0) == 1
        }
        // The content of an invalid meta is unknown.
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::formats::bolt::{
        TxId,
        write::{BucketOptions, Options, Writer, meta_page},
    };

    const PAGE: usize = 4096;

    /// A database of transaction `txid`, with metas as bbolt's `Tx.WriteTo` writes them.
    fn database(txid: u64) -> Vec<u8> {
        let mut writer = Writer::new(io::Cursor::new(Vec::new()), Options::default()).unwrap();
        let mut bucket = writer.bucket(b"key", BucketOptions::default()).unwrap();
        bucket.put(b"k", &[7; 3000]).unwrap();
        bucket.close().unwrap();
        let mut bytes = writer.finish().unwrap().seal(TxId(txid)).unwrap().0.into_inner();
        let meta = *Db::from_bytes(&bytes, Limits::default()).unwrap().meta();
        for (slot, txid) in [(0, txid), (1, txid - 1)] {
            let page = meta_page(&Meta { slot, txid: TxId(txid), ..meta });
            let at = usize::from(slot) * PAGE;
            bytes[at..at + PAGE].copy_from_slice(&page);
        }
        bytes
    }

    /// A snapshot of `database`, followed by `behind`. If `changed` is set, a value in it is changed.
    fn snapshot(database: &[u8], changed: bool, behind: &[u8]) -> Vec<u8> {
        let mut bytes = database.to_vec();
        if changed {
            let at = bytes.iter().rposition(|byte| *byte == 7).unwrap();
            bytes[at] = 8;
        }
        [&bytes[..], &Digest::of(database).0, behind].concat()
    }

    fn noise(len: usize) -> Vec<u8> {
        let mut rng = fastrand::Rng::with_seed(7);
        std::iter::repeat_with(|| rng.u8(..)).take(len).collect()
    }

    #[test]
    fn the_digest_of_a_snapshot_is_found_at_the_high_water_mark_whatever_stands_behind_it() {
        for txid in [16, 17] {
            let database = database(txid);
            for len in [1, 31, 32, 480, 512, PAGE - 32, 2 * PAGE - 32, 100_000] {
                for behind in [vec![0; len], vec![0xff; len], noise(len)] {
                    let bytes = snapshot(&database, false, &behind);
                    let image = Image::split(&bytes);
                    assert_eq!(image.trailer(), Trailer::Present(Digest::of(&database)));
                    assert_eq!(
                        (image.database().len(), image.behind()),
                        (database.len(), len as u64)
                    );
                    assert!(image.is_snapshot());
                }
                let bytes = snapshot(&database, true, &vec![0; len]);
                let image = Image::split(&bytes);
                assert_eq!(image.trailer(), Trailer::Present(Digest::of(&database)), "{len} zeros");
                assert_eq!(image.behind(), len as u64);
            }
        }
        // Random bytes follow a changed value, so only the meta on the wrong page proves that this is a snapshot.
        let odd = database(17);
        let bytes = snapshot(&odd, true, &noise(2 * PAGE - 32));
        assert!(Image::split(&bytes).is_snapshot());
    }

    #[test]
    fn a_digest_that_is_cut_off_is_known_by_its_place() {
        let database = database(16);
        let whole = snapshot(&database, false, &[]);
        for part in 1..TRAILER {
            let image = Image::split(&whole[..database.len() + part]);
            assert_eq!(image.trailer(), Trailer::Odd { extra: part });
            assert_eq!((image.digest_part(), image.is_snapshot()), (Some(part), true));
        }
        let image = Image::split(&whole[..database.len()]);
        assert_eq!((image.trailer(), image.is_snapshot()), (Trailer::Absent, false));
        assert!(Image::split(&whole).is_snapshot());
    }

    #[test]
    fn what_bbolt_leaves_behind_a_database_is_no_digest() {
        // A server that stopped leaves the same state in both metas.
        let database = database(16);
        let mark = (database.len() / PAGE) as u64;
        let page = |id: u64, flags: u16| {
            let mut page = noise(PAGE);
            page[..8].copy_from_slice(&id.to_le_bytes());
            page[8..10].copy_from_slice(&flags.to_le_bytes());
            page
        };
        let mut empty_leaf = vec![0; PAGE];
        empty_leaf[..8].copy_from_slice(&mark.to_le_bytes());
        empty_leaf[8] = 2;
        let tails = [
            vec![0; 16 << 20],
            [page(mark, 2), vec![0; 3 * PAGE]].concat(),
            [page(mark, 1), page(mark + 1, 2)].concat(),
            [empty_leaf, vec![0; PAGE]].concat(),
            // The end of a value from an old page.
            [vec![b'v'; 20], vec![0; 2 * PAGE - 20]].concat(),
            noise(4 * PAGE),
        ];
        for tail in tails {
            let bytes = [database.clone(), tail].concat();
            assert_eq!(Image::split(&bytes).trailer(), Trailer::Absent);
            assert_eq!(Image::of_member(&bytes).trailer(), Trailer::Absent);
        }
    }
}
