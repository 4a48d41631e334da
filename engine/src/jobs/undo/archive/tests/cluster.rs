//! A cluster that only takes puts. Its members write real WAL files, and send real snapshots.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Cursor, Write},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
};

use prost::Message as _;

use crate::{
    formats::bolt::{
        TxId,
        write::{BucketOptions, Options, Writer},
    },
    formats::pb::{
        etcdserverpb::Metadata,
        kvpb::PutRequest,
        mvccpb::KeyValue,
        raftpb,
        requestpb::{InternalRaftRequest, RequestHeader},
        rpcpb::{HashKvResponse, StatusResponse},
    },
    formats::wal::{Encoder, SegmentName},
    input::continuous::crc_of,
    jobs::archive::Member,
    keyspace::schema::{Revision, bucket, meta},
    keyspace::snapshot::Digest,
};

const TERM: u64 = 2;

/// The value of each key. Each put has a higher value than all before it, in any history.
pub type Keys = BTreeMap<Vec<u8>, u64>;

#[derive(Default)]
pub struct Disk {
    pub wal_dir: PathBuf,
    pub is_down: bool,
    pub is_cut_off: bool,
    /// The last entry in the WAL, and the checksum there.
    index: usize,
    crc: u32,
}

#[derive(Default)]
pub struct Cluster {
    pub id: u64,
    pub name: &'static str,
    pub version: &'static str,
    /// The record of each revision, from 2.
    pub records: Vec<KeyValue>,
    pub disks: [Disk; 3],
    log: Vec<Vec<u8>>,
    puts: u64,
}

impl Cluster {
    pub fn put(&mut self, key: u8) {
        self.puts += 1;
        let (key, value, revision) =
            (vec![b'a' + key], self.puts.to_be_bytes().to_vec(), self.revision() + 1);
        let before = self.records.iter().rfind(|record| record.key == key);
        let (create_revision, version) =
            before.map_or((revision, 1), |it| (it.create_revision, it.version + 1));
        let request = InternalRaftRequest {
            header: Some(RequestHeader { id: self.puts, ..Default::default() }),
            put: Some(PutRequest { key: key.clone(), value: value.clone(), ..Default::default() }),
            ..Default::default()
        };
        self.log.push(request.encode_to_vec());
        self.records.push(KeyValue {
            key,
            create_revision,
            mod_revision: revision,
            version,
            value,
            lease: 0,
        });
        (0..3).for_each(|member| self.replicate(member));
    }

    pub fn revision(&self) -> i64 {
        self.records.len() as i64 + 1
    }

    pub fn keys(&self) -> Keys {
        let mut keys = Keys::new();
        for record in self.records.iter().rev() {
            if !keys.contains_key(&record.key) {
                keys.insert(record.key.clone(), number(&record.value));
            }
        }
        keys
    }

    /// Starts a new log with the first `kept` records.
    pub fn start_anew(&mut self, kept: usize) {
        self.records.truncate(kept);
        self.log.clear();
        (0..3).for_each(|member| self.purge(member));
    }

    /// Empties the WAL of a member. It goes on with the next entry.
    pub fn purge(&mut self, member: usize) {
        let mut encoder = Encoder::new(0);
        encoder
            .metadata(&Metadata { node_id: Some(self.id_of(member)), cluster_id: Some(self.id) });
        let ((bytes, crc), disk) = (encoder.finish(), &mut self.disks[member]);
        (disk.index, disk.crc) = (self.log.len(), crc);
        fs::write(disk.segment(), bytes).unwrap();
    }

    fn id_of(&self, member: usize) -> u64 {
        16 * self.id + member as u64
    }

    fn replicate(&mut self, member: usize) {
        let (disk, last) = (&mut self.disks[member], self.log.len());
        if disk.is_down || disk.is_cut_off || disk.index == last {
            return;
        }
        let (mut encoder, term) = (Encoder::new(disk.crc), Some(TERM));
        for (index, data) in (disk.index as u64 + 1..).zip(&self.log[disk.index..]) {
            encoder.entry(&raftpb::Entry {
                r#type: Some(0),
                term,
                index: Some(index),
                data: Some(data.clone()),
            });
        }
        encoder.state(&raftpb::HardState { term, vote: None, commit: Some(last as u64) });
        let (bytes, crc) = encoder.finish();
        (disk.index, disk.crc) = (last, crc);
        File::options().append(true).open(disk.segment()).unwrap().write_all(&bytes).unwrap();
    }

    fn bucket(&self, name: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        let record = |kv: &KeyValue| {
            (Revision { main: kv.mod_revision, sub: 0 }.encode().to_vec(), kv.encode_to_vec())
        };
        let member = |member| {
            let (id, name) = (self.id_of(member), self.name);
            let json = format!(
                r#"{{"id":{id},"peerURLs":["http://127.0.0.1:1{member}"],"name":"{name}{member}"}}"#
            );
            (format!("{id:x}").into_bytes(), json.into_bytes())
        };
        match name {
            bucket::KEY => self.records.iter().map(record).collect(),
            bucket::MEMBERS => (0..3).map(member).collect(),
            bucket::META => [(meta::CONSISTENT_INDEX, self.log.len() as u64), (meta::TERM, TERM)]
                .map(|(key, number)| (key.as_bytes().to_vec(), number.to_be_bytes().to_vec()))
                .into(),
            _ => Vec::new(),
        }
    }
}

impl Disk {
    fn segment(&self) -> PathBuf {
        self.wal_dir.join(SegmentName { sequence: 0, index: 0 }.to_string())
    }
}

pub fn number(value: &[u8]) -> u64 {
    u64::from_be_bytes(value.try_into().unwrap())
}

/// One member of a cluster.
pub struct Endpoint(pub Arc<Mutex<Cluster>>, pub usize);

impl Endpoint {
    fn answering(&self, needs_quorum: bool) -> io::Result<MutexGuard<'_, Cluster>> {
        let mut cluster = self.0.lock().unwrap();
        cluster.replicate(self.1);
        let disk = &cluster.disks[self.1];
        let fails = disk.is_down || (needs_quorum && disk.is_cut_off);
        if fails { Err(io::ErrorKind::TimedOut.into()) } else { Ok(cluster) }
    }
}

impl Member for Endpoint {
    fn status(&self) -> io::Result<StatusResponse> {
        let cluster = self.answering(false)?;
        let mut status = StatusResponse {
            version: cluster.version.to_owned(),
            raft_term: TERM,
            raft_applied_index: cluster.disks[self.1].index as u64,
            ..Default::default()
        };
        let header = status.header.get_or_insert_default();
        (header.cluster_id, header.member_id) = (cluster.id, cluster.id_of(self.1));
        Ok(status)
    }

    fn read_linearizably(&self) -> io::Result<()> {
        self.answering(true).map(drop)
    }

    fn hash_kv(&self) -> io::Result<HashKvResponse> {
        let (header, cluster) = (self.status()?.header, self.answering(true)?);
        let parts = cluster.bucket(bucket::KEY).into_iter().flat_map(|(key, value)| [key, value]);
        let hash = crc_of(&*[b"key".to_vec(), Vec::from_iter(parts).concat()].concat())?;
        Ok(HashKvResponse { header, hash, compact_revision: -1, hash_revision: cluster.revision() })
    }

    fn snapshot(&self, out: &mut dyn Write) -> io::Result<()> {
        let cluster = self.answering(true)?;
        let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default()).unwrap();
        for name in bucket::always_present() {
            let mut records = writer.bucket(name.as_bytes(), BucketOptions::default()).unwrap();
            for (key, value) in cluster.bucket(name) {
                records.put(&key, &value).unwrap();
            }
        }
        let db = writer.finish().unwrap().seal(TxId(2)).unwrap().0.into_inner();
        out.write_all(&db).and_then(|()| out.write_all(&Digest::of(&db).0))
    }
}
