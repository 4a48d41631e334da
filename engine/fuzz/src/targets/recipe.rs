//! The files of a member as one protobuf message.
//!
//! A changed byte in a real file rarely gets past checksums, lengths and the page tree. The files of a recipe always
//! do, so every change reaches the code that interprets records and entries.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Cursor},
    path::Path,
};

use etcdsnap_engine::{
    bolt::{
        TxId,
        write::{BucketOptions, FreelistKind, Options, PageSize, Writer},
    },
    pb::{raftpb, walpb},
    snapfile::{self, SnapfileName},
    testkit::crc32c,
    wal::SegmentName,
};
use prost::Message as _;

/// The name of the only segment.
pub const SEGMENT: SegmentName = SegmentName { sequence: 0, index: 0 };
/// The smallest page size that the writer supports. A file of a few kilobytes then has branches.
pub const PAGE: usize = 1024;

#[derive(Clone, prost::Message)]
pub struct Recipe {
    #[prost(message, repeated, tag = "1")]
    pub buckets: Vec<Bucket>,
    /// The checksums of these records are ignored.
    #[prost(message, repeated, tag = "2")]
    pub log: Vec<walpb::Record>,
    #[prost(message, optional, tag = "3")]
    pub snapfile: Option<raftpb::Snapshot>,
}

#[derive(Clone, prost::Message)]
pub struct Bucket {
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    #[prost(message, repeated, tag = "2")]
    pub pairs: Vec<Pair>,
}

#[derive(Clone, prost::Message)]
pub struct Pair {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

impl Recipe {
    /// Creates the db, or returns `None` if bbolt does not allow one of its names or keys.
    pub fn db(&self, freelist: FreelistKind) -> Option<Vec<u8>> {
        let mut sorted: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
        for Bucket { name, pairs } in &self.buckets {
            sorted
                .entry(name)
                .or_default()
                .extend(pairs.iter().map(|pair| (&pair.key, &pair.value)));
        }
        let options =
            Options { page_size: PageSize::new(PAGE as u32).ok()?, freelist, ..Options::default() };
        let mut writer = Writer::new(Cursor::new(Vec::new()), options).ok()?;
        for (name, pairs) in sorted {
            let mut bucket = writer.bucket(name, BucketOptions::default()).ok()?;
            pairs.iter().try_for_each(|(key, value)| bucket.put(key, value)).ok()?;
            bucket.close().ok()?;
        }
        Some(writer.finish().ok()?.seal(TxId(2)).ok()?.0.into_inner())
    }

    /// Creates the segment. The engine's encoder only writes valid messages, so this writes the frames itself.
    pub fn segment(&self) -> Vec<u8> {
        let (mut out, mut crc) = (Vec::new(), 0);
        for record in &self.log {
            crc = crc32c::extend(crc, record.data());
            let bytes = walpb::Record { crc: Some(crc), ..record.clone() }.encode_to_vec();
            let padding = bytes.len().wrapping_neg() % 8;
            let padded = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
            out.extend((bytes.len() as u64 | padded).to_le_bytes());
            out.extend(bytes);
            out.resize(out.len() + padding, 0);
        }
        out
    }

    /// Writes a data dir.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        let (snap, wal) = (data_dir.join("member/snap"), data_dir.join("member/wal"));
        fs::create_dir_all(&snap)?;
        if let Some(db) = self.db(FreelistKind::Absent) {
            fs::write(snap.join("db"), db)?;
        }
        if !self.log.is_empty() {
            fs::create_dir(&wal)?;
            fs::write(wal.join(SEGMENT.to_string()), self.segment())?;
        }
        if let Some(snapshot) = &self.snapfile {
            let metadata = snapshot.metadata.clone().unwrap_or_default();
            let name = SnapfileName { term: metadata.term(), index: metadata.index() };
            fs::write(snap.join(name.to_string()), snapfile::encode(snapshot))?;
        }
        Ok(())
    }
}
