//! Creates a db file with many pods, to measure commands about Kubernetes on it.
//!
//! ```sh
//! cargo run --release -p etcdsnap-benches --example pods -- FILE [PODS]
//! ```
//!
//! The file has everything that the member `kube-36` of `testdata` has, and 200,000 pods of 8 KB unless `PODS` says
//! otherwise. They differ in their names, containers, states and times, and have managed fields, like those of a
//! cluster. Equal numbers give equal files.

mod pod;

use std::{fs::File, path::PathBuf};

use anyhow::{Context as _, Result};
use etcdsnap_benches::unpacked;
use etcdsnap_engine::{
    bolt::{
        TxId,
        write::{BucketOptions, BucketWriter, Options as WriterOptions, Writer},
    },
    jobs::Input,
    member::Options,
    pb::mvccpb::KeyValue,
    progress::Silent,
    schema::{RecordKey, Revision, bucket},
};
use prost::Message as _;

use pod::Pods;

/// Number of pods, unless the caller asks for another one.
const PODS: u64 = 200_000;

fn main() -> Result<()> {
    let mut args = std::env::args_os().skip(1);
    let target = PathBuf::from(args.next().context("usage: pods FILE [PODS]")?);
    let count = args.next().and_then(|word| word.to_str()?.parse().ok()).unwrap_or(PODS);
    let member = unpacked("kube-36")?;
    let input = Input::open(&member.path().join("data"), &Options::default(), &Silent)?;
    let view = input.view(None, &Silent)?;
    let pods = Pods::like(&view)?;
    let mut writer = Writer::new(File::create(&target)?, WriterOptions::default())?;
    for item in input.db()?.root().items() {
        let name = item?.key;
        let mut records = writer.bucket(name, BucketOptions::default())?;
        let old = input.db()?.root().bucket(name)?.context("the bucket of its own name")?;
        for record in old.items() {
            let record = record?;
            records.put(record.key, record.value)?;
        }
        if name == bucket::KEY.as_bytes() {
            let values = add(&mut records, &pods, view.revision(), count)?;
            println!("{count} pods with {} bytes each", values / count.max(1));
        }
    }
    let (file, summary) = writer.finish()?.seal(TxId(1))?;
    file.sync_all()?;
    println!("{} bytes", summary.size_bytes);
    Ok(())
}

/// Adds `count` pods, each with a revision after `last`. Returns the number of bytes of their values.
fn add(records: &mut BucketWriter<'_, File>, pods: &Pods, last: i64, count: u64) -> Result<u64> {
    let mut bytes = 0;
    for (number, main) in (0..count).zip(last + 1..) {
        let pod = pods.pod(number).context("a pod that can be encoded")?;
        bytes += pod.value.len() as u64;
        let at = RecordKey { revision: Revision { main, sub: 0 }, tombstone: false };
        let record = KeyValue {
            key: pod.key.into_bytes(),
            create_revision: main,
            mod_revision: main,
            version: 1,
            value: pod.value,
            lease: 0,
        };
        records.put(&at.encode(), &record.encode_to_vec())?;
    }
    Ok(bytes)
}
