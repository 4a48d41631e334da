//! Mutations that know the formats. libFuzzer's own ones move pages and break lengths and checksums, and a parser then
//! stops at its first check.

use etcdsnap_engine::{bolt::layout, wal};
use fastrand::Rng;
use prost::{
    Message as _,
    encoding::{decode_varint, encode_varint},
};

use crate::targets::recipe::{PAGE, Recipe};

/// Applies one of libFuzzer's mutations, which learn from the comparisons that the target makes.
pub fn bytes(data: &mut Vec<u8>, _: &mut Rng) {
    let len = data.len();
    data.resize(len + 16 + len / 8, 0);
    let most = data.len();
    let len = libfuzzer_sys::fuzzer_mutate(data, len, most);
    data.truncate(len);
}

/// Returns a number near `old`, a small one, or one near a limit of an integer type.
fn number(old: u64, rng: &mut Rng) -> u64 {
    let near = match rng.u8(..6) {
        0 | 1 => old,
        2 => rng.u64(..20),
        3 => 0,
        4 => 1 << 63,
        _ => 1 << rng.u32(..63),
    };
    near.wrapping_add_signed(rng.i64(-2..=2))
}

/// Changes a few bytes from `at` on, and moves none.
fn overwrite(data: &mut [u8], at: usize, rng: &mut Rng) {
    let Some(rest) = data.get_mut(at..) else { return };
    let mut new: Vec<u8> = rest.iter().take(32).copied().collect();
    match (rng.u8(..4), rest.first_chunk()) {
        (0, Some(old)) => new = number(u64::from_be_bytes(*old), rng).to_be_bytes().to_vec(),
        (1, Some(old)) => {
            new = number(u64::from_le_bytes(*old), rng).to_le_bytes()[..1 << rng.u8(..4)].to_vec()
        }
        _ => bytes(&mut new, rng),
    }
    rest.iter_mut().zip(new).for_each(|(byte, new)| *byte = new);
}

/// Damages a file as a disk does, or changes a few bytes.
fn damage(data: &mut Vec<u8>, rng: &mut Rng) {
    let at = rng.usize(..=data.len());
    match rng.u8(..16) {
        0 => data.truncate(at),
        1 => data.iter_mut().skip(at & !511).take(512).for_each(|byte| *byte = 0),
        2 => data.extend([0; 512]),
        _ => overwrite(data, at, rng),
    }
}

/// Changes a db or a compressed snapshot, and mostly corrects the checksums of its metas or sections.
pub fn file(data: &mut Vec<u8>, rng: &mut Rng) {
    let pages = data.len() / PAGE;
    let (from, to) = (rng.usize(..pages.max(1)), rng.usize(..=pages));
    match rng.u8(..10) {
        _ if pages == 0 => bytes(data, rng),
        0 => {
            data.resize(data.len().max((to + 1) * PAGE), 0);
            data.copy_within(from * PAGE..(from + 1) * PAGE, to * PAGE);
            data[to * PAGE..][..8].copy_from_slice(&(to as u64).to_le_bytes());
        }
        // The header and the first elements of a page.
        1..4 => overwrite(data, from * PAGE + 2 * rng.usize(..40), rng),
        _ => damage(data, rng),
    }
    if rng.u8(..16) > 0 {
        for at in (layout::META..data.len()).step_by(512) {
            seal_meta(&mut data[at..]);
        }
        // The marker in the header of a compressed snapshot has no checksum.
        let sections: Vec<usize> =
            memchr::memmem::find_iter(data, b"\x55\x2a\x4d\x18").skip(1).collect();
        for at in sections {
            seal_section(&mut data[at..]);
        }
    }
}

fn seal_meta(bytes: &mut [u8]) -> Option<()> {
    let (covered, sum) = bytes.get_mut(..layout::META_SIZE)?.split_last_chunk_mut()?;
    covered
        .starts_with(&layout::MAGIC.to_le_bytes())
        .then(|| *sum = layout::fnv1a64(covered).to_le_bytes())
}

fn seal_section(bytes: &mut [u8]) -> Option<()> {
    let len = u32::from_le_bytes(*bytes.get(4..)?.first_chunk()?);
    let (covered, sum) = bytes.get_mut(..8 + len as usize)?.split_last_chunk_mut()?;
    *sum = crc32fast::hash(covered).to_le_bytes();
    Some(())
}

/// Damages a segment, or changes its intact records and corrects their checksums.
pub fn segment(data: &mut Vec<u8>, rng: &mut Rng) {
    match rng.u8(..5) {
        0 | 1 => damage(data, rng),
        2 => {
            let word = rng.usize(..=data.len()) & !7;
            overwrite(data, word, rng);
        }
        _ => {
            let mut records = wal::records(data);
            let log = records.by_ref().map_while(Result::ok).map(crate::seeds::owned).collect();
            let rest = data.get(records.offset() as usize..).unwrap_or_default();
            let mut recipe = Recipe { log, ..Recipe::default() }.encode_to_vec();
            message(&mut recipe, rng);
            if let Ok(recipe) = Recipe::decode(recipe.as_slice()) {
                *data = [&recipe.segment(), rest].concat();
            }
        }
    }
}

#[derive(Clone)]
enum Value {
    Number(u64),
    Bytes(Vec<u8>),
}

/// Splits a protobuf message without a schema. Neither etcd nor Kubernetes stores fields of a fixed width.
fn fields(mut data: &[u8]) -> Option<Vec<(u64, Value)>> {
    let mut fields = Vec::new();
    while !data.is_empty() {
        let (key, number) = (decode_varint(&mut data).ok()?, decode_varint(&mut data).ok()?);
        fields.push(match (key >> 3, key & 7) {
            (tag @ 1.., 0) => (tag, Value::Number(number)),
            (tag @ 1.., 2) => (tag, Value::Bytes(data.split_off(..number as usize)?.to_vec())),
            _ => return None,
        });
    }
    Some(fields)
}

/// Changes one field of a protobuf message, at any depth, and corrects the lengths around it.
pub fn message(data: &mut Vec<u8>, rng: &mut Rng) {
    let magic = if data.starts_with(b"k8s\0") { 4 } else { 0 };
    let Some(mut fields) = fields(&data[magic..]).filter(|_| rng.u8(..40) > 0) else {
        // These are the lengths of etcd's numbers and revisions.
        return if matches!(data.len(), 8 | 17 | 18) && rng.bool() {
            overwrite(data, 9 * usize::from(rng.u8(..4) == 0), rng)
        } else {
            bytes(data, rng)
        };
    };
    if fields.is_empty() || rng.u8(..16) == 0 {
        let value =
            if rng.bool() { Value::Number(number(0, rng)) } else { Value::Bytes(Vec::new()) };
        fields.push((rng.u64(1..=16), value));
    } else {
        change(&mut fields, rng);
    }
    data.truncate(magic);
    for (tag, value) in fields {
        let (key, number, bytes) = match value {
            Value::Number(number) => (tag << 3, number, Vec::new()),
            Value::Bytes(bytes) => (tag << 3 | 2, bytes.len() as u64, bytes),
        };
        encode_varint(key, data);
        encode_varint(number, data);
        data.extend(bytes);
    }
}

fn change(fields: &mut Vec<(u64, Value)>, rng: &mut Rng) {
    let (other, one) = (rng.usize(..fields.len()), rng.usize(..fields.len()));
    // Of two fields, the longer one has more to change.
    let at = std::cmp::max_by_key(one, other, |at| match &fields[*at].1 {
        Value::Number(_) => 0,
        Value::Bytes(bytes) => bytes.len(),
    });
    match (rng.u8(..32), &mut fields[at]) {
        (0 | 1, _) => drop(fields.remove(one)),
        (2, _) => fields.insert(other, fields[one].clone()),
        (3, _) => fields.swap(one, other),
        (4, (tag, _)) => *tag = tag.saturating_add_signed(rng.i64(-3..=3)).max(1),
        (_, (_, Value::Number(old))) => *old = number(*old, rng),
        (_, (_, Value::Bytes(inner))) => message(inner, rng),
    }
}

/// Changes bytes, and corrects the checksums of tar headers.
pub fn tar(data: &mut Vec<u8>, rng: &mut Rng) {
    bytes(data, rng);
    for header in data.chunks_exact_mut(512).filter(|block| &block[257..262] == b"ustar") {
        header[148..156].fill(b' ');
        let sum: u32 = header.iter().copied().map(u32::from).sum();
        header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    }
}
