//! Damages snapshots of a real member. Guards against undetected damage, panics, endless work, and reports that
//! depend on the number of threads.

use std::{sync::OnceLock, time::Duration};

use etcdsnap_engine::{
    bolt::{ReadError, check::check},
    finding::{Code, Finding, Place, Severity},
    limits::Limits,
    mvcc::{KeySpace, hash_kv},
    progress::Silent,
    schema::Store,
    snapshot::{Image, Verification, status, verify},
};
use proptest::prelude::*;
use rayon::prelude::*;

use crate::{
    cpu_time::within_cpu_time,
    members::databases,
    sweep::{amount, positions, sample_or, sampled},
};

/// The snapshot of a member with users, leases and a compaction; see `testdata/README.md`.
fn snapshot() -> &'static [u8] {
    static SNAPSHOT: OnceLock<Vec<u8>> = OnceLock::new();
    SNAPSHOT.get_or_init(|| {
        let snapshot =
            databases("authon-36").into_iter().find(|(path, _)| path.ends_with("snapshot.db"));
        snapshot.unwrap().1
    })
}

fn verified(bytes: &[u8]) -> Option<Verification> {
    verify(&Image::split(bytes), Limits::default(), &Silent).ok()
}

fn threads(count: usize) -> rayon::ThreadPool {
    rayon::ThreadPoolBuilder::new().num_threads(count).build().unwrap()
}

#[test]
fn every_flipped_byte_is_detected_and_located_if_possible() {
    let sound = snapshot();
    assert!(verified(sound).unwrap().is_sound());
    let (located, digest_only) = Vec::from_iter(positions(sound.len(), sample_or(4000, 400)))
        .into_par_iter()
        .map(|at| {
            let mut bytes = sound.to_vec();
            bytes[at] ^= 1 << (at % 8);
            let Some(verification) = verified(&bytes) else { return (1_u64, 0_u64) };
            assert!(!verification.is_sound(), "the flip at {at} was not found");
            let damage = |finding: &&Finding| finding.severity == Severity::Damage;
            let found: Vec<&Finding> = verification.findings.iter().filter(damage).collect();
            assert!(
                found.iter().any(|finding| finding.code == Code::Digest),
                "the digest covers byte {at}"
            );
            let placed = found.iter().any(|finding| finding.code != Code::Digest)
                || verification.findings.iter().any(|finding| finding.code == Code::TornMeta);
            if !placed {
                let digest = found.first().unwrap();
                assert!(digest.message.contains("The structure is intact"), "{}", digest.message);
            }
            if placed { (1, 0) } else { (0, 1) }
        })
        .reduce(|| (0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
    println!("{located} flips located by structure, {digest_only} by the digest alone");
    assert!(located > 0 && digest_only > 0);
}

#[test]
fn a_flip_in_a_known_structure_is_located() {
    let sound = snapshot();
    let db = Image::split(sound).db(Limits::default()).unwrap();
    let (root, page_size) = (db.meta().root.0, db.page_size());
    let at = |page: u64, offset: u64| usize::try_from(page * page_size + offset).unwrap();
    let key = db.root().bucket(b"key").unwrap().unwrap();
    let item = key.items().nth(10).unwrap().unwrap();
    let record = usize::try_from(db.offset_of(item.key).unwrap()).unwrap();
    let cases: [(usize, u8, &str, Option<Place>); 6] = [
        (at(1, 16), 1, "torn-meta", Some(Place::Page(1))),
        (at(root, 0), 1, "page-id", Some(Place::Page(root))),
        (at(root, 8), 0x40, "page-type", Some(Place::Page(root))),
        (at(root, 13), 0x80, "overflow", Some(Place::Page(root))),
        // The separator of a revision key, and the tag of its value's key field.
        (record + 8, 1, "undecodable", None),
        (record + item.key.len(), 0xff, "undecodable", None),
    ];
    for (at, flip, code, place) in cases {
        let mut bytes = sound.to_vec();
        bytes[at] ^= flip;
        let verification = verified(&bytes).unwrap();
        assert!(!verification.is_sound());
        let named = verification.findings.iter().any(|finding| {
            finding.code.as_str() == code
                && place.as_ref().is_none_or(|place| *place == finding.place)
        });
        assert!(named, "{code} at {at}: {:#?}", verification.findings);
    }
}

#[test]
fn a_wrong_length_is_explained() {
    let sound = snapshot();
    let end = sound.len() - 32;
    let codes = |bytes: &[u8]| -> Vec<&'static str> {
        let damage = |finding: &Finding| finding.severity == Severity::Damage;
        let found = verified(bytes).unwrap().findings.into_iter().filter(damage);
        let mut codes: Vec<&str> = found.map(|finding| finding.code.as_str()).collect();
        codes.dedup();
        codes
    };
    assert_eq!(codes(&sound[..end + 10]), ["digest-cut"]);
    assert_eq!(codes(&[&sound[..end], &[1; 100]].concat()), ["odd-length"]);
    assert!(codes(&sound[..end - 4096]).contains(&"missing-tail"));
    for (bytes, code) in [(&sound[..100], Code::TooSmall), (&[7; 8192][..], Code::NotBbolt)] {
        let error = verify(&Image::split(bytes), Limits::default(), &Silent).unwrap_err();
        let ReadError::Bolt(error) = error else { panic!("{error}") };
        assert_eq!(error.code(), code);
    }
}

#[test]
fn every_truncation_is_reported() {
    let sound = snapshot();
    let lengths = (0..sound.len()).step_by(509).chain(sound.len() - 600..sound.len());
    for len in sampled(8, lengths.collect::<Vec<_>>()) {
        let bytes = &sound[..len];
        let verification = verified(bytes);
        if len == sound.len() - 32 {
            let verification = verification.unwrap();
            assert!(verification.is_sound());
            assert!(verification.findings.iter().any(|finding| finding.code == Code::NoTrailer));
        } else {
            assert!(
                verification.is_none_or(|verification| !verification.is_sound()),
                "cut to {len}"
            );
        }
    }
}

/// Reads bytes in every way, whatever they contain.
fn read_all(bytes: &[u8]) -> String {
    within_cpu_time(Duration::from_secs(10), || describe_all_results(bytes))
}

fn describe_all_results(bytes: &[u8]) -> String {
    let image = Image::split(bytes);
    let mut out = format!("{:?}", verify(&image, Limits::default(), &Silent));
    if let Ok(db) = image.db(Limits::default()) {
        let findings = check(&db, &Silent).unwrap();
        crate::fuzzed::targets::bolt::check(bytes);
        let mut hashes = format!("{:?}", status(&db, &Silent));
        if let Ok(space) = KeySpace::open(&Store::new(db)) {
            hashes += &format!("{:?}", hash_kv(&space, None, &Silent));
        }
        out += &format!("{findings:?}");
        // Each part of a scan has its own limit of pages, which only a tree that shares pages can reach. Jobs refuse such a tree.
        if !out.contains("MultipleReferences") {
            out += &hashes;
        }
    }
    out
}

#[test]
fn a_pointer_to_an_old_root_gives_the_same_findings_at_any_number_of_threads() {
    let mut bytes = snapshot().to_vec();
    // A child of the root of the bucket `key` becomes page 24, which was that root earlier.
    bytes[123_400..123_408].copy_from_slice(&24_u64.to_le_bytes());
    let [one, eight] = [1, 8].map(|count| threads(count).install(|| read_all(&bytes)));
    assert!(one.contains("MultipleReferences"), "{one}");
    assert_eq!(one, eight);
}

/// Recomputes the checksums of both metas, so that damage is not detected there.
fn seal(bytes: &mut [u8]) {
    for page in [0, 4096] {
        if let Some(meta) = bytes.get_mut(page + 16..page + 80) {
            let checksum = etcdsnap_engine::bolt::layout::fnv1a64(&meta[..56]);
            meta[56..].copy_from_slice(&checksum.to_le_bytes());
        }
    }
}

/// ETCDSNAP_LONG runs thousands of cases.
fn cases() -> ProptestConfig {
    ProptestConfig::with_cases(sample_or(8, amount(64, 4000)))
}

proptest! {
    #![proptest_config(cases())]

    #[test]
    fn mutated_snapshots_never_panic_and_results_do_not_depend_on_threads(
        changes in prop::collection::vec((any::<prop::sample::Index>(), 0_usize..64, any::<u64>()), 1..12),
        in_headers in any::<bool>(),
        sealed in any::<bool>(),
    ) {
        let mut bytes = snapshot().to_vec();
        for (at, within, value) in changes {
            let at = at.index(bytes.len() - 64);
            // Half of the cases change the beginning of a page, which contains ids, counts and pointers.
            let at = if in_headers { at / 4096 * 4096 + within } else { at };
            // Small numbers are often valid page ids and sizes.
            let value = if value % 3 == 0 { value } else { value % 128 };
            bytes[at..at + 8].copy_from_slice(&value.to_le_bytes());
        }
        if sealed {
            seal(&mut bytes);
        }
        let one = threads(1).install(|| read_all(&bytes));
        for count in [2, 8] {
            prop_assert_eq!(&threads(count).install(|| read_all(&bytes)), &one, "{} threads", count);
        }
    }

    #[test]
    fn random_bytes_behind_valid_metas_never_panic(
        tail in prop::collection::vec(any::<u8>(), 0..40_000),
        root in 0_u64..12,
        high_water_mark in prop_oneof![0_u64..16, any::<u64>()],
        freelist in prop_oneof![Just(u64::MAX), 0_u64..12],
    ) {
        let mut bytes = snapshot()[..8192].to_vec();
        for page in [0, 4096] {
            bytes[page + 32..page + 40].copy_from_slice(&root.to_le_bytes());
            bytes[page + 48..page + 56].copy_from_slice(&freelist.to_le_bytes());
            bytes[page + 56..page + 64].copy_from_slice(&high_water_mark.to_le_bytes());
        }
        seal(&mut bytes);
        bytes.extend(tail);
        read_all(&bytes);
    }

    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..20_000)) {
        read_all(&bytes);
    }
}
