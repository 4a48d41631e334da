//! Redacted copies. Guards against secrets that remain, damage that disappears, and copies that differ from the
//! original in other ways.

use std::{
    collections::{BTreeMap, HashSet},
    fs,
    io::Cursor,
};

use etcdsnap_engine::{
    bolt::{
        TxId, layout,
        write::{BucketOptions, Options, Writer},
    },
    finding::{Code, Finding, Severity},
    jobs,
    limits::Limits,
    mvcc::{KeySpace, View},
    pb::{authpb, etcdserverpb::AlarmMember},
    progress::Silent,
    redact::{Error, KeyMap, Keys, Redacted, redact_file},
    schema::{Store, auth, bucket, members, small::alarms},
    snapshot::{Digest, Image, status, verify},
    source::Access,
};
use prost::Message as _;

use crate::{
    members::databases,
    sweep::{amount, sample_or, sampled},
};

const MEMBERS: [&str; 5] =
    ["authon-36", "clean-34", "cluster3-35", "kube-37-secretbox", "crashed-36"];

fn redacted_with(bytes: &[u8], keys: &Keys) -> Result<(Vec<u8>, Redacted), Error> {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("copy.db");
    let image = Image::split(bytes);
    let redacted = redact_file(&image, keys, &target, Access::Read, &Silent)?.publish(&Silent)?;
    let copy = fs::read(&target).unwrap();
    assert_eq!(copy.len(), bytes.len());
    Ok((copy, redacted))
}

fn redacted(bytes: &[u8]) -> (Vec<u8>, Redacted) {
    redacted_with(bytes, &Keys::Keep).unwrap()
}

fn snapshot() -> Vec<u8> {
    databases("authon-36").into_iter().find(|(path, _)| path.ends_with("snapshot.db")).unwrap().1
}

/// Returns every key with its revisions, version and lease and the length of its value, as far as `bytes` can be
/// read.
fn contents(bytes: &[u8]) -> BTreeMap<Vec<u8>, (i64, i64, i64, i64, usize)> {
    let db = Image::split(bytes).db(Limits::default()).unwrap();
    let space = KeySpace::open(&Store::new(db)).unwrap();
    let view = View::at(&space, None, &Silent).unwrap();
    let record = |key: &[u8]| view.get(key).unwrap().unwrap().kv;
    view.keys(b"")
        .iter()
        .map(|key| {
            let kv = record(key);
            let numbers = (kv.create_revision, kv.mod_revision, kv.version, kv.lease);
            (key.to_vec(), (numbers.0, numbers.1, numbers.2, numbers.3, kv.value.len()))
        })
        .collect()
}

#[test]
fn copies_of_real_files_are_sound_and_only_lack_values() {
    for name in MEMBERS.into_iter().step_by(amount(3, 1)) {
        for (path, bytes) in databases(name) {
            let (copy, redacted) = redacted(&bytes);
            assert!(
                redacted.lost.is_empty() && redacted.gained.is_empty(),
                "{path}: {redacted:#?}"
            );
            assert!(!redacted.damaged, "{path}: {:#?}", redacted.findings);
            let verification = verify(&Image::split(&copy), Limits::default(), &Silent).unwrap();
            assert!(verification.is_sound(), "{path}: {:#?}", verification.findings);
            assert_eq!(contents(&bytes), contents(&copy), "{path}");
            let facts = |bytes: &[u8]| {
                let db = Image::split(bytes).db(Limits::default()).unwrap();
                let status = status(&db, &Silent).unwrap();
                let mut metas = db.metas().slots;
                metas.iter_mut().flatten().for_each(|meta| meta.sequence = 0);
                (metas, status.revision, status.live_keys, status.size_bytes, status.version)
            };
            assert_eq!(facts(&bytes), facts(&copy), "{path}");
            let mark = Image::split(&copy).db(Limits::default()).unwrap().meta().sequence;
            assert_eq!(&mark.to_le_bytes(), b"REDACTED", "{path}");
        }
    }
}

#[test]
fn two_copies_are_equal_and_threads_change_nothing() {
    let bytes = snapshot();
    let (one, _) = redacted(&bytes);
    for threads in [1, 3] {
        let pool = rayon::ThreadPoolBuilder::new().num_threads(threads).build().unwrap();
        assert!(pool.install(|| redacted(&bytes).0) == one, "{threads} threads");
    }
    // Redacting a redacted copy changes nothing.
    assert!(redacted(&one).0 == one);
}

#[test]
fn values_hashes_and_addresses_are_removed() {
    let bytes = snapshot();
    let (copy, _) = redacted(&bytes);
    let db = Image::split(&copy).db(Limits::default()).unwrap();
    let store = Store::new(db);
    let users = auth::users(&store).unwrap();
    assert!(!users.records.is_empty() && users.findings.is_empty());
    for user in &users.records {
        assert!(
            b"redacted redacted redacted redacted redacted redacted redacted "
                .starts_with(&user.password),
            "{user:?}"
        );
    }
    for member in members::members(&store).unwrap().records {
        let text = format!("{}{:?}{:?}", member.name, member.peer_urls, member.client_urls);
        let plain = text
            .replace("http", "")
            .chars()
            .all(|c| !c.is_ascii_alphanumeric() || c == 'x' || c == '0');
        assert!(plain && text.contains("http://000.0.0.0:0"), "{text}");
    }
    let space = KeySpace::open(&store).unwrap();
    for item in space.bucket().unwrap().items() {
        let record = etcdsnap_engine::mvcc::Record::decode(&item.unwrap()).unwrap();
        let words = b"redacted ".iter().cycle().take(record.kv.value.len());
        assert!(record.kv.value.iter().eq(words), "{record:?}");
    }
}

/// Writes secret text to everything that is not structure: after the last element of pages, to unrecognised pages,
/// and after the metas.
fn with_secrets(bytes: &mut [u8]) -> usize {
    let page_size = 4096;
    let mut planted = 0;
    let mut secret = |range: &mut [u8]| {
        for (at, byte) in range.iter_mut().enumerate() {
            *byte = b"QWZJKXVY"[(planted + at * 5) % 8];
        }
        planted += range.len();
    };
    let pages = bytes.len() / page_size;
    for page in 0..pages {
        let page_bytes = &mut bytes[page * page_size..(page + 1) * page_size];
        let id = u64::from_le_bytes(page_bytes[..8].try_into().unwrap());
        if page < 2 {
            secret(&mut page_bytes[80..]);
        } else if id == page as u64 && page_bytes[8] == 2 && page_bytes[12] == 0 {
            let count = usize::from(page_bytes[10]) + usize::from(page_bytes[11]) * 256;
            let end = (0..count).map(|index| {
                let field = |at: usize| {
                    let at = 16 + index * 16 + at;
                    u32::from_le_bytes(page_bytes[at..at + 4].try_into().unwrap()) as usize
                };
                16 + index * 16 + field(4) + field(8) + field(12)
            });
            let end = end.max().unwrap_or(16);
            secret(&mut page_bytes[end..]);
        }
    }
    planted
}

fn survivors(copy: &[u8]) -> usize {
    copy.windows(8).filter(|window| window.iter().all(|byte| b"QWZJKXVY".contains(byte))).count()
}

#[test]
#[ignore = "slow: runs in the gate"]
fn bytes_next_to_records_are_removed() {
    let mut bytes =
        databases("clean-36").into_iter().find(|(path, _)| path.ends_with("db")).unwrap().1;
    let planted = with_secrets(&mut bytes);
    assert!(planted > 10_000, "{planted} bytes planted");
    // Also appends a page of only secrets, a page with a plausible header, and trailing bytes.
    let pages = bytes.len() / 4096;
    let secret: Vec<u8> = b"QWZJKXVY".iter().copied().cycle().take(4096).collect();
    bytes.extend_from_slice(&secret);
    for flags in
        [layout::FLAG_LEAF, layout::FLAG_BRANCH, layout::FLAG_FREELIST, layout::FLAG_META, 0x5151]
    {
        let id = (bytes.len() / 4096) as u64;
        let mut page = secret.clone();
        page[..8].copy_from_slice(&id.to_le_bytes());
        page[8..10].copy_from_slice(&flags.to_le_bytes());
        page[10..12].copy_from_slice(&[200, 0]);
        page[12..16].fill(0);
        bytes.extend(page);
    }
    bytes.extend_from_slice(&secret[..1000]);
    let (copy, redacted) = redacted(&bytes);
    assert_eq!(survivors(&copy), 0);
    assert!(redacted.blanked.iter().any(|range| range.contains(&(pages as u64))), "{redacted:?}");
}

#[test]
fn a_copy_has_the_same_damage() {
    let sound = snapshot();
    let stride = amount(4999, 97);
    let (mut same, mut looser, mut other) = (0, 0, Vec::new());
    // Damages random places, and more often the beginning of pages, which contains ids, counts and pointers.
    let places = (0..sound.len())
        .step_by(stride)
        .chain((0..sound.len()).step_by(4096).map(|at| at + at / 4096 % 64));
    for at in sampled(8, places) {
        let mut bytes = sound.clone();
        bytes[at] ^= 1 << (at % 8);
        let Ok((copy, redacted)) = redacted_with(&bytes, &Keys::Keep) else { panic!("at {at}") };
        let kinds = |findings: &[Finding]| -> Vec<_> {
            findings.iter().map(|found| (found.severity, found.code)).collect()
        };
        if redacted.lost.is_empty() && redacted.gained.is_empty() {
            same += 1;
        } else if kinds(&redacted.lost) == kinds(&redacted.gained) {
            looser += 1;
        } else {
            other.push((at, redacted));
        }
        // Damage must never disappear.
        let verification = verify(&Image::split(&copy), Limits::default(), &Silent);
        assert!(verification.is_err() || !verification.unwrap().is_sound(), "{at}");
    }
    eprintln!("{same} the same, {looser} in other words, {} otherwise: {other:#?}", other.len());
    assert!(same > sample_or(5, 50) * (looser + other.len()), "{looser} {other:#?}");
}

#[test]
fn a_digest_is_right_only_if_the_original_was() {
    let mut bytes = snapshot();
    let sound = |bytes: &[u8]| {
        let found = verify(&Image::split(bytes), Limits::default(), &Silent).unwrap().findings;
        !found.iter().any(|finding| finding.code == Code::Digest)
    };
    assert!(sound(&redacted(&bytes).0));
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    let (copy, redacted) = redacted(&bytes);
    assert!(!sound(&copy) && redacted.damaged && redacted.digest.is_none());
    assert_ne!(copy[last - 31..], bytes[last - 31..], "what stands there may be anything");
}

#[test]
fn files_without_metas_are_copied_too() {
    let mut bytes = snapshot();
    for page in [0, 4096] {
        bytes[page + 16..page + 20].fill(0xee);
        bytes[page + 40..page + 80].copy_from_slice(&[b'Q'; 40]);
    }
    let (copy, redacted) = redacted(&bytes);
    assert_eq!(survivors(&copy), 0);
    assert!(redacted.lost.is_empty() && redacted.gained.is_empty(), "{redacted:#?}");
    assert!(redacted.findings.iter().any(|finding| finding.severity == Severity::Damage));
    let refused = redacted_with(&b"no database at all".repeat(5000), &Keys::Keep);
    assert!(matches!(refused, Err(Error::Bolt(error)) if !error.is_damage()));
}

#[test]
fn replaced_keys_keep_history_shape_and_number() {
    let bytes = databases("kube-36").remove(0).1;
    let (copy, redacted) = redacted_with(&bytes, &Keys::Replace(KeyMap::new(b"seed"))).unwrap();
    assert!(redacted.lost.is_empty() && redacted.gained.is_empty(), "{redacted:#?}");
    let (before, after) = (contents(&bytes), contents(&copy));
    assert_eq!(before.len(), after.len());
    let numbers = |of: &BTreeMap<Vec<u8>, _>| -> HashSet<_> {
        of.values().copied().collect::<HashSet<(i64, i64, i64, i64, usize)>>()
    };
    assert_eq!(numbers(&before), numbers(&after));
    let shape =
        |key: &Vec<u8>| key.split(|byte| *byte == b'/').map(<[u8]>::len).collect::<Vec<_>>();
    let shapes = |of: &BTreeMap<Vec<u8>, _>| {
        let mut shapes: Vec<_> = of.keys().map(shape).collect();
        shapes.sort();
        shapes
    };
    assert_eq!(shapes(&before), shapes(&after));
    assert!(
        after.keys().any(|key| key.starts_with(b"/registry/serviceaccounts/kube-system/")),
        "well-known words stay: {:?}",
        after.keys().take(30).map(|key| String::from_utf8_lossy(key)).collect::<Vec<_>>()
    );
    let same = after.keys().filter(|key| before.contains_key(*key)).count();
    assert!(same < before.len() / 2, "{same} of {} keys are as they were", before.len());
}

#[test]
fn the_job_replaces_names_and_foreign_keys_by_default_and_keeps_their_findings() {
    let roles = vec!["missing-role".into()];
    let user = authpb::User { name: b"jane.doe".to_vec(), roles, ..authpb::User::default() };
    let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default()).unwrap();
    for name in bucket::always_present().chain(["plugin"]) {
        let mut out = writer.bucket(name.as_bytes(), BucketOptions::default()).unwrap();
        if name == bucket::AUTH_USERS {
            out.put(&user.name, &user.encode_to_vec()).unwrap();
        }
        for number in (1000..1500).filter(|_| name == "plugin") {
            out.put(format!("customer-{number}").as_bytes(), b"value").unwrap();
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let (input, out) = (dir.path().join("db"), dir.path().join("copy.db"));
    fs::write(&input, writer.finish().unwrap().seal(TxId(9)).unwrap().0.into_inner()).unwrap();

    let redacted = jobs::redact::redact(&input, &out, &Default::default(), &Silent).unwrap();
    assert_eq!((redacted.keys, redacted.same_findings), ("replaced", Some(true)), "{redacted:#?}");
    assert!(redacted.findings.iter().any(|it| it.code == Code::RoleMissing), "{redacted:#?}");
    let copy = String::from_utf8_lossy(&fs::read(&out).unwrap()).into_owned();
    for name in ["jane.doe", "missing-role", "customer"] {
        assert!(!copy.contains(name), "{name}");
    }
}

/// An alarm is the only message that etcd stores in a key.
#[test]
fn alarms_stay() {
    let alarm = AlarmMember { member_id: 0x0628_1745_f11e_2cee, alarm: 1 };
    let mut writer = Writer::new(Cursor::new(Vec::new()), Options::default()).unwrap();
    for name in bucket::always_present() {
        let mut out = writer.bucket(name.as_bytes(), BucketOptions::default()).unwrap();
        if name == bucket::ALARM {
            out.put(&alarm.encode_to_vec(), b"").unwrap();
        }
    }
    let bytes = writer.finish().unwrap().seal(TxId(9)).unwrap().0.into_inner();
    let (copy, _) = redacted(&bytes);
    let db = Image::split(&copy).db(Limits::default()).unwrap();
    assert_eq!(alarms(&Store::new(db)).unwrap().records, [alarm]);
}

#[test]
fn the_sequence_of_a_bucket_may_be_any_number() {
    let text = u64::from_le_bytes(*b"password");
    for sequence in [i64::MAX as u64, u64::MAX, 1 << 63, text] {
        let mut bytes = snapshot();
        let db = Image::split(&bytes).db(Limits::default()).unwrap();
        let item = db.root().item(b"key").unwrap().unwrap();
        let header = usize::try_from(db.offset_of(item.value).unwrap()).unwrap();
        bytes[header + 8..header + 16].copy_from_slice(&sequence.to_le_bytes());
        for page in [0, 4096] {
            let meta = &mut bytes[page + layout::META..page + layout::META + layout::META_SIZE];
            meta[layout::META_SEQUENCE..][..8].copy_from_slice(&sequence.to_le_bytes());
            let checksum = layout::fnv1a64(&meta[..layout::META_CHECKSUM]);
            meta[layout::META_CHECKSUM..].copy_from_slice(&checksum.to_le_bytes());
        }
        let digest_at = bytes.len() - 32;
        let digest = Digest::of(&bytes[..digest_at]);
        bytes[digest_at..].copy_from_slice(&digest.0);
        let (copy, redacted) = redacted(&bytes);
        assert!(
            redacted.lost.is_empty() && redacted.gained.is_empty(),
            "{sequence:x}: {redacted:?}"
        );
        assert_eq!(contents(&copy), contents(&bytes), "{sequence:x}");
        let kept = copy.windows(8).filter(|window| **window == sequence.to_le_bytes()).count();
        assert_eq!(kept > 0, sequence != text, "{sequence:x}");
    }
}

#[test]
fn bytes_after_a_digest_are_not_copied() {
    let mut bytes = snapshot();
    let whole = bytes.len();
    bytes.extend(b"a secret on the block device ".repeat(40));
    let (copy, redacted) = redacted(&bytes);
    assert!(redacted.lost.is_empty() && redacted.gained.is_empty(), "{redacted:?}");
    assert!(copy[whole..].iter().all(|byte| *byte == 0));
    assert!(Image::split(&copy).is_snapshot());
}
