//! The states of SHA-256 in a manifest. Guards against a reader that trusts them, and against an alarm about mere hints.

use std::{fs, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_engine::{
    container::{self, Container, Contents},
    finding::{Code, Severity},
    jobs::{convert, restore, save},
    progress::Silent,
};
use serde_json::{Value, json};

use crate::container::{Counting, Pair, verified};
use crate::sweep::{positions, sampled};

const SPAN: usize = 64 << 10;
const FIELD: &str = "sha256States";

/// Two chunks, of which the second does not fill the vectors.
fn pair() -> (Pair, Vec<u8>) {
    let pair = Pair::new(22, (30_000, 40_000));
    let plain = fs::read(&pair.plain).unwrap();
    assert!((18..32).contains(&(plain.len() / SPAN)), "{} bytes", plain.len());
    (pair, plain)
}

/// Where the frame of the manifest begins and ends.
fn place(file: &[u8]) -> (usize, usize) {
    let number = |before_end: usize| {
        u32::from_le_bytes(*file[file.len() - before_end..].first_chunk().unwrap()) as usize
    };
    let end = file.len() - 17 - 8 * number(9);
    (end - number(17), end)
}

fn manifest(file: &[u8]) -> Value {
    let (start, end) = place(file);
    serde_json::from_slice(&file[start + 12..end - 4]).unwrap()
}

fn states(file: &[u8]) -> Vec<u8> {
    STANDARD.decode(manifest(file)[FIELD].as_str().unwrap()).unwrap()
}

/// The file with another value of the field, and with checksums and lengths that fit.
fn with_states(file: &[u8], states: Option<Value>) -> Vec<u8> {
    let ((start, end), mut manifest) = (place(file), manifest(file));
    match states {
        Some(states) => manifest[FIELD] = states,
        None => _ = manifest.as_object_mut().unwrap().remove(FIELD),
    }
    let json = manifest.to_string();
    let mut frame =
        [&file[start..][..4], &(json.len() as u32 + 8).to_le_bytes(), b"INFO", json.as_bytes()]
            .concat();
    frame.extend(crc32fast::hash(&frame).to_le_bytes());
    let (table, rest) = file[end..].split_at(file.len() - end - 17);
    [&file[..start], &frame, table, &(frame.len() as u32).to_le_bytes(), &rest[4..]].concat()
}

/// Whether a restore that copies, one that rewrites, and a conversion succeed. Each checks the digest in another way.
fn accepted(pair: &Pair, file: &[u8]) -> [bool; 3] {
    let (path, out) = (pair.file(file), tempfile::tempdir().unwrap());
    let restores = |bump: u64| {
        let mut options = restore::Options::default();
        options.plan = etcdsnap_engine::restore::Options::one_member(
            "m",
            "http://localhost:2380",
            out.path().join(bump.to_string()),
        );
        (options.plan.bump_revision, options.plan.mark_compacted) = (bump, bump > 0);
        restore::restore(&path, &options, &Silent).is_ok()
    };
    [
        restores(0),
        restores(9),
        convert::convert(&path, &out.path().join("db"), &Default::default(), &Silent).is_ok(),
    ]
}

#[test]
fn the_states_are_those_of_sha256_and_take_less_than_a_thousandth() {
    let (pair, plain) = pair();
    let mut state = [
        0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab,
        0x5be0cd19,
    ];
    let wanted = Vec::from_iter(plain.as_chunks::<SPAN>().0.iter().flat_map(|span| {
        sha2::block_api::compress256(&mut state, span.as_chunks().0);
        state.map(u32::to_be_bytes).concat()
    }));
    assert_eq!(states(&pair.bytes), wanted);
    assert!(pair.bytes.len() - with_states(&pair.bytes, None).len() < plain.len() / 1000);

    let ((metas, pages), mut saved) = (plain[..plain.len() - 32].split_at(8192), Vec::new());
    container::write(
        Contents::Database { metas, pages },
        &pair.facts(),
        &[],
        1,
        &mut saved,
        &Silent,
    )
    .unwrap();
    assert_eq!(states(&saved), wanted);
    // A chunk that begins inside a span would be hashed by one thread.
    let table = zeekstd::SeekTable::from_seekable(&mut std::io::Cursor::new(saved)).unwrap();
    assert_eq!(table.frame_start_decomp(3).unwrap(), 1 << 20);
}

#[test]
fn a_change_in_any_span_is_found_whatever_the_states_say() {
    let (pair, plain) = pair();
    let database = plain.len() - 32;
    let flipped = positions(database.div_ceil(SPAN), 8).map(|span| {
        let mut changed = plain.clone();
        // No other check reads the unused end of a page, so take one if the span has it.
        let ends = (span * SPAN..database.min((span + 1) * SPAN)).skip(4095).step_by(4096);
        changed[ends.min_by_key(|end| &plain[end - 8..=*end]).unwrap()] ^= 1;
        (span, changed)
    });
    let swapped = [(2, 3), (1, 17)].map(|(first, second)| {
        let mut changed = plain.clone();
        changed.as_chunks_mut::<SPAN>().0.swap(first, second);
        (second, changed)
    });
    for (span, changed) in sampled(4, flipped.chain(swapped)) {
        let mut forged = Vec::new();
        container::write(
            Contents::File { bytes: &changed, sha256: None },
            &pair.facts(),
            &[],
            1,
            &mut forged,
            &Silent,
        )
        .unwrap();
        let (old, new) = (states(&pair.bytes), states(&forged));
        let cut = old.len().min(32 * (span + 1));
        for states in [&new, &old, &[&new[..cut], &old[cut..]].concat()] {
            let file = with_states(&forged, Some(STANDARD.encode(states).into()));
            let found = verified(&pair.file(&file));
            assert!(
                !found.sound && found.findings.iter().any(|it| it.code == Code::Digest),
                "span {span}"
            );
            assert_eq!(accepted(&pair, &file), [false; 3], "span {span}");
        }
    }
}

#[test]
fn wrong_states_on_intact_data_give_only_a_note() {
    let (pair, _) = pair();
    let right = states(&pair.bytes);
    let encoded = |states: &[u8]| Value::from(STANDARD.encode(states));
    let flipped = [0, 32 * 15, right.len() - 1].map(|at| {
        let mut wrong = right.clone();
        wrong[at] ^= 1;
        encoded(&wrong)
    });
    let unfit = [
        encoded(&right[32..]),
        encoded(&right[..70]),
        encoded(&right.repeat(2)),
        json!(""),
        json!("*"),
        json!([7]),
    ];
    let wrong = flipped
        .into_iter()
        .chain(unfit)
        .map(|states| (Some(states), vec![(Code::DigestStates, Severity::Note)]));
    for (states, wanted) in
        sampled(3, wrong.chain([(None, vec![]), (Some(encoded(&right)), vec![])]))
    {
        let file = with_states(&pair.bytes, states);
        let found = verified(&pair.file(&file));
        assert_eq!(
            (found.sound, Vec::from_iter(found.findings.iter().map(|it| (it.code, it.severity)))),
            (true, wanted)
        );
        assert_eq!(accepted(&pair, &file), [true; 3]);
    }
}

#[test]
fn opening_reads_only_the_head_of_a_manifest_and_a_check_reads_all() {
    let (facts, mut file) = (Pair::new(3, (5, 9)).facts(), Vec::new());
    container::write(
        Contents::File { bytes: &vec![0; 24 << 20], sha256: None },
        &facts,
        &[],
        1,
        &mut file,
        &Silent,
    )
    .unwrap();
    let ((start, end), counting) = (place(&file), Arc::new(Counting::new(file.clone())));
    let intact = Container::open(counting.clone()).unwrap().unwrap();
    assert!(intact.has_sound_ends() && counting.bytes_read() < 5000 && end - start > 16_000);
    assert_eq!(intact.check(&Silent).unwrap().findings, []);
    for at in (start..start + 700).chain([start + 9000, end - 1]) {
        let mut changed = file.clone();
        changed[at] ^= 1;
        let damaged = Container::open(Arc::new(changed)).unwrap().unwrap();
        assert!(damaged.manifest().is_none_or(|it| Some(it) == intact.manifest()), "byte {at}");
        let checked = damaged.check(&Silent).unwrap();
        assert!(!checked.findings.is_empty() && !checked.has_loss, "byte {at}");
    }
}

#[test]
fn a_snapshot_with_a_wrong_digest_leaves_no_compressed_file() {
    let (pair, plain) = pair();
    let out = tempfile::tempdir().unwrap();
    for at in [plain.len() - 33, plain.len() - 1] {
        let mut changed = plain.clone();
        changed[at] ^= 1;
        let (path, target) = (pair.file(&changed), out.path().join("s.zst"));
        let converted = convert::convert(&path, &target, &Default::default(), &Silent);
        for refused in [converted, save::save(&path, &target, &Default::default(), &Silent)] {
            assert!(
                format!("{:?}", refused.unwrap_err().cause())
                    .contains("SHA-256 checksum does not match")
            );
        }
        assert_eq!(fs::read_dir(&out).unwrap().count(), 0);
    }
}
