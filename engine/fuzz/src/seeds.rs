//! First inputs, cut from the files of real servers in `testdata`. Those files are too large to fuzz as they are.

use std::{collections::BTreeMap, fs, io::Read as _, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::{
    archive::Recipients,
    bolt::{Db, write::FreelistKind},
    jobs::save,
    kube::Object,
    pb::{
        kvpb::RangeRequest,
        mvccpb::KeyValue,
        raftpb::{Entry, HardState},
        rpcpb::WatchCreateRequest,
        walpb,
    },
    progress::Silent,
    schema::{RecordKey, Revision},
    snapfile,
    testkit::kube::Stored,
    wal::{self, Kind},
};
use prost::Message as _;
use serde_json::Value;

use crate::targets::{
    bolt::open,
    recipe::{Bucket, PAGE, Pair, Recipe},
    requests::{Call, Requests},
};

type Seeds = Vec<Vec<u8>>;

/// The public key of the identity in the target `age`.
const RECIPIENT: &str = "age1z0ncryqnxrsfzn3xfxgvahqck7dk58pg7m7x5dw0x54gvq528s4sv8jwhw";
const MEMBERS: [&str; 7] = [
    "members/crashed-34",
    "members/crashed-35",
    "members/crashed-37",
    "members/authon-36",
    "members/cluster3-36",
    "checkpoints/lease-36",
    "cases/v2store-35/v2store-35",
];

fn read(name: &str) -> Vec<u8> {
    let bytes = fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testdata").join(name))
        .expect(name);
    if name.ends_with(".zst") { zstd::decode_all(bytes.as_slice()).unwrap() } else { bytes }
}

fn json(name: &str) -> Value {
    serde_json::from_slice(&read(name)).unwrap()
}

fn base64(text: &Value) -> Option<Vec<u8>> {
    STANDARD.decode(text.as_str()?).ok()
}

pub(crate) fn owned(record: wal::Record<'_>) -> walpb::Record {
    walpb::Record { r#type: Some(record.kind.0), crc: None, data: record.data.map(<[u8]>::to_vec) }
}

fn buckets(db: &Db<'_>) -> Vec<Bucket> {
    let bucket = |name: &[u8]| {
        let items = db.root().bucket(name).unwrap().unwrap().items().flatten();
        let pairs = items.map(|item| Pair { key: item.key.to_vec(), value: item.value.to_vec() });
        Bucket { name: name.to_vec(), pairs: pairs.collect() }
    };
    db.root().items().flatten().map(|item| bucket(item.key)).collect()
}

/// Reads the first member in an archive.
fn whole(name: &str) -> Recipe {
    let mut files = BTreeMap::new();
    for mut entry in
        tar::Archive::new(read(&format!("{name}.tar.zst")).as_slice()).entries().unwrap().flatten()
    {
        let path = entry.path().unwrap().display().to_string();
        entry.read_to_end(files.entry(path).or_default()).unwrap();
    }
    let file =
        |end: &str| files.iter().find(|(path, _)| path.ends_with(end)).map(|(_, bytes)| bytes);
    Recipe {
        buckets: buckets(&open(file("snap/db").unwrap()).unwrap()),
        log: wal::records(file(".wal").unwrap()).map_while(Result::ok).map(owned).collect(),
        snapfile: file(".snap").and_then(|bytes| snapfile::decode(bytes).ok()),
    }
}

fn records(member: &Recipe) -> Vec<KeyValue> {
    let keys = member
        .buckets
        .iter()
        .filter(|bucket| bucket.name == b"key")
        .flat_map(|bucket| &bucket.pairs);
    keys.map(|pair| KeyValue::decode(pair.value.as_slice()).unwrap())
        .filter(|kv| kv.version > 0)
        .collect()
}

fn entries(member: &Recipe) -> impl Iterator<Item = Entry> {
    let records = member.log.iter().filter(|record| record.r#type() == Kind::ENTRY.0);
    records.map(|record| Entry::decode(record.data()).unwrap())
}

/// Returns the db of `member` at the raft `index`, with a history in which `records` are put and the first is deleted.
fn with_history(member: &Recipe, records: &[KeyValue], index: u64) -> Recipe {
    let at =
        |main, tombstone| RecordKey { revision: Revision { main, sub: 0 }, tombstone }.encode();
    let (mut history, mut lives) = (Vec::new(), BTreeMap::new());
    for (main, kv) in (2..).zip(records) {
        let life = lives.entry(&kv.key).or_insert((main, 0));
        life.1 += 1;
        let kv = KeyValue {
            create_revision: life.0,
            version: life.1,
            mod_revision: main,
            lease: 0,
            ..kv.clone()
        };
        history.push(Pair { key: at(main, false), value: kv.encode_to_vec() });
    }
    history.extend(records.first().map(|first| Pair {
        key: at(records.len() as i64 + 2, true),
        value: KeyValue { key: first.key.clone(), ..KeyValue::default() }.encode_to_vec(),
    }));
    let mut buckets = member.buckets.clone();
    for bucket in &mut buckets {
        bucket.pairs.truncate(if bucket.name == b"meta" { 8 } else { 3 });
        bucket.pairs.retain(|pair| !records.is_empty() || !pair.key.ends_with(b"CompactRev"));
        for pair in &mut bucket.pairs {
            match pair.key.as_slice() {
                b"consistent_index" => pair.value = index.to_be_bytes().to_vec(),
                b"term" => pair.value = 2u64.to_be_bytes().to_vec(),
                key if key.ends_with(b"CompactRev") => pair.value = at(2, false),
                _ => {}
            }
        }
        if bucket.name == b"key" {
            bucket.pairs = history.clone();
        }
    }
    Recipe { buckets, ..Recipe::default() }
}

/// Cuts a member into small ones. Each has the first entries of the log, and some of the others.
fn cut(member: &Recipe) -> Vec<Recipe> {
    /// The entries that add the members and publish their versions.
    const FIRST: usize = 4;
    let record =
        |kind: Kind, data| walpb::Record { r#type: Some(kind.0), crc: None, data: Some(data) };
    let entries: Vec<Entry> = entries(member).filter(|entry| entry.data().len() < 400).collect();
    let mut records = records(member);
    records.truncate(10);
    records.iter_mut().for_each(|kv| kv.value.truncate(100));
    records.extend_from_within(..records.len() / 2);
    let small = |(number, later): (usize, &[Entry])| {
        let mut recipe =
            with_history(member, if number % 3 == 1 { &[] } else { &records }, FIRST as u64);
        recipe.log = member.log[..3].to_vec();
        for (index, entry) in (1..).zip(entries[..FIRST].iter().chain(later)) {
            let entry =
                Entry { index: Some(index), term: Some(entry.term().min(2)), ..entry.clone() };
            recipe.log.push(record(Kind::ENTRY, entry.encode_to_vec()));
        }
        let state = HardState { term: Some(2), vote: Some(0), commit: Some(FIRST as u64 + 1) };
        recipe.log.push(record(Kind::STATE, state.encode_to_vec()));
        recipe.snapfile = member.snapfile.clone().filter(|_| number % 3 == 0);
        if let Some(metadata) =
            recipe.snapfile.as_mut().and_then(|snapshot| snapshot.metadata.as_mut())
        {
            (metadata.index, metadata.term) = (Some(FIRST as u64), Some(2));
            let mark = walpb::Snapshot {
                index: metadata.index,
                term: metadata.term,
                conf_state: metadata.conf_state.clone(),
            };
            recipe.log.push(record(Kind::SNAPSHOT, mark.encode_to_vec()));
        }
        recipe
    };
    let parts = entries[FIRST..].chunks(12).enumerate();
    let last = parts.len().saturating_sub(4);
    parts
        .filter(|(number, _)| *number < 4 || *number >= last || number % 20 == 0)
        .map(small)
        .collect()
}

fn small_members() -> impl Iterator<Item = Recipe> {
    MEMBERS.into_iter().flat_map(|name| cut(&whole(name)))
}

pub fn members() -> Seeds {
    small_members().map(|member| member.encode_to_vec()).collect()
}

pub fn stores() -> Seeds {
    small_members()
        .map(|member| Recipe { buckets: member.buckets, ..Recipe::default() }.encode_to_vec())
        .collect()
}

pub fn segments() -> Seeds {
    let twice = |mut member: Recipe| {
        let one = member.segment();
        let (middle, head) = (member.log.len() / 2 + 2, member.log[..2].to_vec());
        member.log.splice(middle..middle, head);
        [one, [member.segment(), vec![0; 600]].concat()]
    };
    small_members().flat_map(twice).collect()
}

pub fn snapfiles() -> Seeds {
    small_members()
        .filter_map(|member| member.snapfile)
        .flat_map(|one| [one.encode_to_vec(), snapfile::encode(&one)])
        .collect()
}

fn small_dbs() -> Seeds {
    let both = |member: Recipe| {
        [FreelistKind::Absent, FreelistKind::Stored].map(|freelist| member.db(freelist).unwrap())
    };
    MEMBERS.into_iter().flat_map(|name| both(cut(&whole(name)).remove(0))).collect()
}

pub fn dbs() -> Seeds {
    let mut seeds = small_dbs();
    seeds.push(read("cases/page-size-512/ps512.db.zst"));
    // A replay leaves the older pages in the file, as a server does.
    seeds.extend(
        small_members().step_by(4).filter_map(|member| {
            saved(|path| member.write(path).unwrap(), &save::Options::default())
        }),
    );
    // Every change would invalidate a digest.
    seeds.iter_mut().rev().skip(1).for_each(|db| db.truncate(db.len() & !511));
    seeds
}

pub fn pages() -> Seeds {
    small_dbs().concat().chunks(PAGE).map(<[u8]>::to_vec).collect()
}

fn saved(create: impl FnOnce(&Path), options: &save::Options) -> Option<Vec<u8>> {
    let dir = tempfile::tempdir().unwrap();
    let (input, output) = (dir.path().join("input"), dir.path().join("output"));
    create(&input);
    save::save(&input, &output, options, &Silent).ok().map(|_| fs::read(output).unwrap())
}

fn packed(level: Option<i32>, recipient: Option<&str>) -> Seeds {
    let mut options = save::Options::default();
    options.packing.level = level;
    options.packing.recipients = recipient.map(|key| Recipients::parse(&[key.to_owned()]).unwrap());
    let seeds: Seeds = small_dbs()
        .iter()
        .step_by(3)
        .filter_map(|db| saved(|path| fs::write(path, db).unwrap(), &options))
        .collect();
    assert!(!seeds.is_empty(), "the small dbs must be sound");
    seeds
}

pub fn containers() -> Seeds {
    packed(Some(1), None)
}

pub fn encrypted() -> Seeds {
    [packed(Some(1), Some(RECIPIENT)), packed(None, Some(RECIPIENT))].concat()
}

/// The corpus also has what the real tar, zip and compressors wrote.
pub fn archives() -> Seeds {
    let db = &small_dbs()[0];
    let tar = |name: &str, content: &[u8]| {
        let (mut tar, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, name, content).unwrap();
        tar.into_inner().unwrap()
    };
    let zstd = |bytes: &[u8]| zstd::encode_all(bytes, 1).unwrap();
    let through_terminal = db.split(|byte| *byte == b'\n').collect::<Vec<_>>().join(&b"\r\n"[..]);
    vec![
        tar("member/snap/db", db),
        tar("a/s.zst", &zstd(db)),
        zstd(&tar("s.db", db)),
        [b"text\r\n", &through_terminal[..]].concat(),
    ]
}

pub fn deltas() -> Seeds {
    let put = r#"{"etcdEvent":{"kv":{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ==","lease":7}}}"#;
    let delete = r#"{"etcdEvent":{"type":1,"kv":{"key":"YQ==","mod_revision":3}},"time":"2026-11-28T04:44:20Z"}"#;
    vec![format!("[{put}]").into(), format!("[{put},{delete}]").into()]
}

pub fn blocks() -> Seeds {
    let numbers = [1_u64, 0, 3, 6, 1, 1, 2, 3, 8 << 32].map(u64::to_le_bytes);
    vec![[numbers.as_flattened(), b"\x22\x06\x0a\x01k\x12\x01v"].concat()]
}

pub fn files() -> Seeds {
    [dbs(), containers(), vec![zstd::encode_all(small_dbs()[0].as_slice(), 1).unwrap()]].concat()
}

pub fn requests() -> Seeds {
    let reads = Call {
        range: Some(RangeRequest {
            key: vec![0],
            range_end: vec![0],
            limit: 5,
            revision: 4,
            ..Default::default()
        }),
        watch: Some(WatchCreateRequest {
            key: vec![0],
            range_end: vec![0],
            start_revision: 3,
            ..Default::default()
        }),
        hash: Some(Default::default()),
        ..Call::default()
    };
    let requests = |mut member: Recipe| {
        let writes = entries(&member).filter_map(|entry| Call::decode(entry.data()).ok());
        let calls = writes.chain([reads.clone()]).collect();
        (member.log, member.snapfile) = (Vec::new(), None);
        Requests { member, calls }.encode_to_vec()
    };
    small_members().map(requests).collect()
}

pub fn clusters() -> Seeds {
    let member = whole("members/kube-36");
    let mut records = records(&member);
    records.sort_by(|one, other| one.key.cmp(&other.key));
    records.chunks(3).map(|some| with_history(&member, some, 9).encode_to_vec()).collect()
}

pub fn objects() -> Seeds {
    let samples = read("kube/samples.jsonl.zst");
    let samples = serde_json::Deserializer::from_slice(&samples).into_iter::<Value>().flatten();
    let stored = records(&whole("members/kube-36")).into_iter().map(|kv| kv.value);
    samples.filter_map(|sample| base64(&sample["value"])).chain(stored).collect()
}

pub fn cbor() -> Seeds {
    let item = |value: &Vec<u8>| {
        if let Stored::Cbor(item) = Stored::of(value) { Some(item.to_vec()) } else { None }
    };
    objects().iter().filter_map(item).collect()
}

pub fn certificates() -> Seeds {
    let objects = records(&whole("members/kube-36"))
        .into_iter()
        .filter_map(|kv| Object::decode(&kv.value).ok());
    let texts = objects.filter_map(|object| object.json()["data"].as_object().cloned()).flatten();
    let mut seeds: Seeds = texts
        .filter_map(|(_, text)| base64(&text).or_else(|| Some(text.as_str()?.into())))
        .collect();
    let der = |pem: &Vec<u8>| {
        STANDARD.decode(str::from_utf8(pem).ok()?.split("-----").nth(2)?.replace('\n', "")).ok()
    };
    seeds.extend(seeds.iter().filter_map(der).collect::<Seeds>());
    seeds
}

pub fn templates() -> Seeds {
    let list = r#"{"items":[{"metadata":{"name":"a","labels":{"b":"c"}},"spec":{"containers":[{"name":"a","ports":[80,4.5]}]}}]}"#;
    let templates = json("kube/templates.json");
    let templates = templates.as_object().unwrap().values().filter_map(Value::as_object).flatten();
    templates.map(|(template, _)| format!("{template}\n{list}").into_bytes()).collect()
}

pub fn configurations() -> Seeds {
    let values = json("kube/encryption/values.json");
    let values = values.as_array().unwrap().iter().filter_map(|one| base64(&one["value"]));
    values.map(|value| [read("kube/encryption/new.yaml"), vec![0], value].concat()).collect()
}

pub fn manifests() -> Seeds {
    ["1.16.15-joined", "1.22.17", "1.36.3-cp1"]
        .map(|name| read(&format!("kubeadm/{name}.yaml")))
        .into()
}
