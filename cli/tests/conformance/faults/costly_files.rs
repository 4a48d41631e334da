//! Inputs of at most 10 KB that are made to cost much time or memory.

#[path = "../../../../engine/fuzz/src/targets/recipe.rs"]
mod recipe;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use etcdsnap_engine::bolt::{layout, write::FreelistKind};
use etcdsnap_engine::pb::{etcdserverpb::Metadata, mvccpb::KeyValue, raftpb, requestpb, walpb};
use etcdsnap_engine::schema::{RecordKey, Revision};
use etcdsnap_engine::wal::Kind;
use prost::Message;
use serde_json::json;

pub use recipe::Recipe;
use recipe::{Bucket, PAGE, Pair};

/// Writes the inputs to `dir`.
pub fn write(dir: &Path) -> Result<()> {
    let db = |recipe: Recipe| recipe.db(FreelistKind::Absent).context("a db");
    let small = db(store([(2, "KEY", vec![b'v'; 500])]))?;
    let with_zeros =
        |mib: usize| zstd::encode_all([small.clone(), vec![0; mib << 20]].concat().as_slice(), 1);
    let object = |value: Vec<u8>| db(store([(2, "/registry/pods/a/b", value)]));
    let files = [
        ("2^32 pages", with_meta(&small, layout::META_HIGH_WATER_MARK, 1 << 32)),
        ("2^50 pages", with_meta(&small, layout::META_HIGH_WATER_MARK, 1 << 50)),
        ("pages of 16 MiB", with_meta(&small, layout::META_PAGE_SIZE, 16 << 20)),
        ("50^5 paths to one leaf", shared_branches(&small, 8)),
        ("a cycle of branches", shared_branches(&small, 3)),
        ("revisions far apart", db(store((1..63).map(|bit| (1 << bit, "KEY", Vec::new()))))?),
        ("a key with 2,500 levels", db(store([(2, "/a".repeat(2500).as_str(), Vec::new())]))?),
        ("deep JSON", object([b"{\"a\":", &[b'['; 5000][..]].concat())?),
        ("deep CBOR", object([b"\xd9\xd9\xf7\xa1\x61a", &[0x81; 5000][..]].concat())?),
        ("CBOR with 2^32 items", object(b"\xd9\xd9\xf7\xa1\x61a\x9a\xff\xff\xff\xff".to_vec())?),
        ("columns with recursive paths", db(columns())?),
        ("250 MiB of zeros in zstd", with_zeros(250)?),
        ("16 MiB of zeros in zstd", with_zeros(16)?),
    ];
    for (name, bytes) in files {
        fs::write(dir.join(name), bytes)?;
    }
    let user = |number: usize| {
        let name = number.to_string().into_bytes();
        let add =
            requestpb::AuthUserAddRequest { password: name.clone(), name, ..Default::default() };
        requestpb::InternalRaftRequest { auth_user_add: Some(add), ..Default::default() }
            .encode_to_vec()
    };
    for users in [4, 128] {
        logged((1..).zip((0..users).map(user)))
            .write(&dir.join(format!("{users} passwords to hash")))?;
    }
    logged((0..63).map(|bit| (1 << bit, Vec::new()))).write(&dir.join("raft indexes far apart"))?;
    Ok(())
}

fn store<'k>(puts: impl IntoIterator<Item = (i64, &'k str, Vec<u8>)>) -> Recipe {
    let mut lives = std::collections::HashMap::new();
    let pair = |(main, key, value): (i64, &'k str, _)| {
        let life = lives.entry(key).or_insert((main, 0));
        life.1 += 1;
        let kv = KeyValue {
            key: key.into(),
            create_revision: life.0,
            mod_revision: main,
            version: life.1,
            value,
            lease: 0,
        };
        Pair {
            key: RecordKey { revision: Revision { main, sub: 0 }, tombstone: false }.encode(),
            value: kv.encode_to_vec(),
        }
    };
    let index = Pair { key: b"consistent_index".into(), value: vec![0; 8] };
    let buckets = vec![
        Bucket { name: b"key".into(), pairs: puts.into_iter().map(pair).collect() },
        Bucket { name: b"meta".into(), pairs: vec![index] },
    ];
    Recipe { buckets, ..Recipe::default() }
}

fn logged(entries: impl Iterator<Item = (u64, Vec<u8>)>) -> Recipe {
    fn record(kind: Kind, data: impl Message) -> walpb::Record {
        walpb::Record { r#type: Some(kind.0), crc: None, data: Some(data.encode_to_vec()) }
    }
    let mut log = vec![
        record(Kind::CRC, ()),
        record(Kind::METADATA, Metadata { node_id: Some(1), cluster_id: Some(1) }),
        record(Kind::SNAPSHOT, walpb::Snapshot { index: Some(0), term: Some(0), conf_state: None }),
    ];
    let mut commit = None;
    for (index, data) in entries {
        commit = Some(index);
        log.push(record(
            Kind::ENTRY,
            raftpb::Entry { r#type: None, term: Some(1), index: commit, data: Some(data) },
        ));
    }
    log.push(record(Kind::STATE, raftpb::HardState { term: Some(1), vote: Some(1), commit }));
    Recipe { log, ..store([]) }
}

/// Sets a field in both metas.
fn with_meta(db: &[u8], field: usize, value: u64) -> Vec<u8> {
    let mut db = db.to_vec();
    for page in db.chunks_mut(PAGE).take(2) {
        let (meta, sum) =
            page[layout::META..][..layout::META_SIZE].split_at_mut(layout::META_CHECKSUM);
        meta[field..][..8].copy_from_slice(&value.to_le_bytes());
        sum.copy_from_slice(&layout::fnv1a64(meta).to_le_bytes());
    }
    db
}

/// Makes pages 3 to 7 branches whose 50 children are all the next page, or `last`. Page 8 is the old root.
fn shared_branches(db: &[u8], last: u64) -> Vec<u8> {
    let mut file = db[..3 * PAGE].to_vec();
    for (id, child) in (3..8u64).zip([4, 5, 6, 7, last]) {
        file.extend([id, u64::from(layout::FLAG_BRANCH) | 50 << 16].map(u64::to_le_bytes).concat());
        for index in 0..50 {
            file.extend(
                [((50 - index) * 16 + index) | 1 << 32, child].map(u64::to_le_bytes).concat(),
            );
        }
        file.extend(0..50u8);
        file.resize(file.len().next_multiple_of(PAGE), 0);
    }
    file.extend(8u64.to_le_bytes().iter().chain(&db[db.len() - PAGE + 8..]));
    with_meta(&with_meta(&file, layout::META_ROOT, 3), layout::META_HIGH_WATER_MARK, 9)
}

fn columns() -> Recipe {
    let column = |path: String| json!({"name": "c", "type": "string", "jsonPath": path});
    let paths = ["..a".repeat(6), format!(".b{}", "[0,0,0,0]".repeat(16))];
    let columns: Vec<_> = paths.into_iter().cycle().take(16).map(column).collect();
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "cs.a.b"},
        "spec": {"group": "a.b", "names": {"kind": "C", "plural": "cs"}, "scope": "Cluster",
            "versions": [{"name": "v1", "served": true, "additionalPrinterColumns": columns}]},
    });
    let (a, b) = (0..60).fold((json!(1), json!(1)), |(a, b), _| (json!({"a": a}), json!([b])));
    let object =
        json!({"apiVersion": "a.b/v1", "kind": "C", "metadata": {"name": "c"}, "a": a, "b": b});
    store([
        (
            2,
            "/registry/apiextensions.k8s.io/customresourcedefinitions/cs.a.b",
            definition.to_string().into(),
        ),
        (3, "/registry/a.b/cs/c", object.to_string().into()),
        (4, "/registry/a.b/cs/d", object.to_string().into()),
    ])
}
