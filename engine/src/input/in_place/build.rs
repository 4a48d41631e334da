//! Creates the outline of a compressed snapshot.

use std::{
    io::Write as _,
    ops::Range,
    sync::{Mutex, PoisonError},
};

use prost::encoding::{decode_varint, encode_varint};

use super::{
    buffer::Buffer,
    tree::{Pages, Placed, Stop},
    values::Locator,
};
use crate::{
    base::progress::Progress,
    base::source::{Access, Source},
    formats::bolt::{
        Item, Leaf, TxId,
        bucket::{Root, root_of},
        layout,
        meta::Meta,
        write::{BucketOptions, Fill, Options, PageSize, Writer},
    },
    formats::pb::wire::KeyValueRef,
    input::archive::{self, Archive},
    input::container::Container,
    keyspace::mvcc::Record,
    keyspace::schema::bucket,
    keyspace::snapshot::{Digest, TRAILER},
    keyspace::status_hash::Sum,
};

/// Each bucket can cost a pass over the file. etcd has ten.
const MOST_BUCKETS: usize = 32;

/// What an outline does not say about its snapshot, and the file that has the values.
#[derive(Debug)]
pub(crate) struct Outline {
    pub container: Container,
    /// The meta page of the snapshot.
    pub meta: Meta,
    /// The digest that follows the snapshot's database. Only [`Outline::read_through`] can confirm it.
    pub digest: Option<Digest>,
    /// Size of the snapshot's used pages in bytes.
    pub used_bytes: u64,
    /// How to read the snapshot if it must be unpacked after all.
    pub access: Access,
    /// Where the pages go if they are unpacked later.
    pub plaintext: archive::Plaintext,
}

impl Outline {
    /// Checks the checksums of `archive`, and returns the database of its outline. Returns `None` unless it is a compressed
    /// snapshot without any damage, whose content has the status hash in its manifest. An outline of more than
    /// `memory_bytes` goes to a temporary file.
    ///
    /// # Errors
    /// If the file cannot be read or decrypted, a temporary file cannot be written, or the work was interrupted.
    pub fn read(
        archive: &Archive,
        access: Access,
        memory_bytes: usize,
        progress: &dyn Progress,
    ) -> Result<Option<(Source, Self)>, archive::Error> {
        let Some(container) = archive.container()? else { return Ok(None) };
        Stop::optional(Self::of(container, archive, access, memory_bytes, progress))
    }

    fn of(
        container: Container,
        archive: &Archive,
        access: Access,
        memory_bytes: usize,
        progress: &dyn Progress,
    ) -> Result<(Source, Self), Stop> {
        let (label, plaintext) = (archive.path(), archive.plaintext.clone());
        let facts = &container.manifest().ok_or(Stop::Doubt)?.facts;
        Stop::unless(container.check(progress)?.findings.is_empty())?;
        let pages = Pages::open(&container, facts.page_size, progress)?;
        let after = container.plain_bytes() - pages.meta.size_bytes();
        Stop::unless([0, TRAILER as u64].contains(&after))?;
        let records = Records(Mutex::new((Buffer::new(&plaintext, memory_bytes), 0)));
        let buckets = buckets(&pages, &records)?;
        let (meta, used_bytes) = (pages.meta, pages.finish()?);
        let trailer = meta.size_bytes()..container.plain_bytes();
        let digest = container
            .pieces(&[trailer], |bytes| bytes.try_into().ok().map(Digest))?
            .and_then(|mut one| one.pop());
        Stop::unless(digest.is_some() == (after > 0))?;
        container.forget_chunks();
        let sum = status_hash(&buckets);
        Stop::unless((sum.crc.value(), sum.entries) == (facts.hash, facts.entries))?;
        let (records, _) = records.0.into_inner().unwrap_or_else(PoisonError::into_inner);
        let records = records.into_source(label, access)?;
        let source = write(
            &meta,
            &buckets,
            records.bytes(),
            Buffer::new(&plaintext, memory_bytes),
            progress,
        )?
        .into_source(label, access)?;
        records.check()?;
        Ok((source, Self { container, meta, digest, used_bytes, access, plaintext }))
    }

    /// Whether a digest follows the snapshot's database.
    pub fn has_digest(&self) -> bool {
        self.digest.is_some()
    }
}

/// A bucket whose records are in [`Records`].
struct ReadBucket {
    name: Vec<u8>,
    sequence: u64,
    leaves: Vec<ReadLeaf>,
}

/// A leaf whose records are in [`Records`].
struct ReadLeaf {
    records: Range<usize>,
    /// The status hash of the records with their real values.
    sum: Sum,
}

/// The records of all leaves in the order in which they were read, and their length. Each key and each value follows its
/// length.
struct Records(Mutex<(Buffer, usize)>);

impl Records {
    fn add(&self, name: &[u8], leaf: Leaf<'_>, placed: Placed<'_>) -> Result<ReadLeaf, Stop> {
        Stop::unless(leaf.unpacked().is_none() && leaf.packed()?.is_some())?;
        let (mut bytes, mut sum) = (Vec::new(), Sum::default());
        sum.add_leaf(&leaf)?;
        for item in leaf.items() {
            let item = item?;
            Stop::unless(item.flags == 0)?;
            let short = (name == bucket::KEY.as_bytes()).then(|| without_value(&item, placed));
            for field in [item.key, short.transpose()?.as_deref().unwrap_or(item.value)] {
                encode_varint(field.len() as u64, &mut bytes);
                bytes.extend_from_slice(field);
            }
        }
        let (buffer, len) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        buffer.write_all(&bytes)?;
        *len += bytes.len();
        Ok(ReadLeaf { records: *len - bytes.len()..*len, sum })
    }
}

/// Encodes a record of the key space with the place of its value instead of the value.
fn without_value(item: &Item<'_>, placed: Placed<'_>) -> Result<Vec<u8>, Stop> {
    let kv = Record::decode(item).map_err(|_| Stop::Doubt)?.kv;
    // HashKV covers the encoded record, so a restore must be able to give the same bytes.
    Stop::unless(kv.encode() == item.value)?;
    let value = match kv.value {
        [] => Vec::new(),
        value => Locator(placed.range_of(value)).encode(),
    };
    Ok(KeyValueRef { value: &value, ..kv }.encode())
}

fn buckets(pages: &Pages<'_>, records: &Records) -> Result<Vec<ReadBucket>, Stop> {
    let named = pages.leaves(pages.meta.root, |leaf, placed| {
        Stop::unless(leaf.unpacked().is_none() && leaf.count() <= MOST_BUCKETS)?;
        let buckets = leaf.items().map(|item| {
            let item = item?;
            Stop::unless(
                item.flags == layout::LEAF_FLAG_BUCKET && item.key.len() <= u8::MAX.into(),
            )?;
            let (root, sequence) = root_of(&item)?;
            let (root, leaves) = match root {
                Root::Page(root) => (Some(root), Vec::new()),
                Root::Inline(leaf) => (None, vec![records.add(item.key, leaf, placed)?]),
            };
            Ok((root, ReadBucket { name: item.key.to_vec(), sequence, leaves }))
        });
        buckets.collect::<Result<Vec<_>, Stop>>()
    })?;
    Stop::unless(named.iter().flatten().count() <= MOST_BUCKETS)?;
    let read = named.into_iter().flatten().map(|(root, mut bucket)| {
        if let Some(root) = root {
            bucket.leaves =
                pages.leaves(root, |leaf, placed| records.add(&bucket.name, leaf, placed))?;
        }
        Ok(bucket)
    });
    read.collect()
}

fn status_hash(buckets: &[ReadBucket]) -> Sum {
    let mut sum = Sum::default();
    for bucket in buckets {
        sum.crc.update(&bucket.name);
        bucket.leaves.iter().for_each(|leaf| sum.join(&leaf.sum));
    }
    sum
}

/// Writes the database. The writer refuses keys that are out of order.
fn write(
    meta: &Meta,
    buckets: &[ReadBucket],
    records: &[u8],
    buffer: Buffer,
    progress: &dyn Progress,
) -> Result<Buffer, Stop> {
    let options = Options {
        page_size: PageSize::new(meta.page_size)?,
        root_sequence: meta.sequence,
        ..Options::default()
    };
    let mut writer = Writer::new(buffer, options)?;
    for ReadBucket { name, sequence, leaves } in buckets {
        let mut bucket =
            writer.bucket(name, BucketOptions { fill: Fill::FULL, sequence: *sequence })?;
        for leaf in leaves {
            progress.go_on()?;
            let mut rest = records.get(leaf.records.clone()).ok_or(Stop::Doubt)?;
            while !rest.is_empty() {
                bucket.put(field(&mut rest)?, field(&mut rest)?)?;
            }
        }
    }
    Ok(writer.finish()?.seal(TxId(meta.txid.0.max(1)))?.0)
}

fn field<'r>(rest: &mut &'r [u8]) -> Result<&'r [u8], Stop> {
    let len = decode_varint(rest).ok().and_then(|len| usize::try_from(len).ok());
    len.and_then(|len| rest.split_off(..len)).ok_or(Stop::Doubt)
}
