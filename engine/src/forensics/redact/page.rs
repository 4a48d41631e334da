//! Renders the redacted copy of a page, which starts empty and gets only allowed bytes.

use super::{
    json,
    keys::Keys,
    record::{Element, Op, Ops, is_record, key_op, record},
    survey::{Class, View},
};
use crate::{
    base::raw::Raw,
    formats::bolt::{
        Leaf, PageId,
        layout::{self, BUCKET_HEADER, ELEMENT, META, META_SIZE, PAGE_HEADER},
        page::{Node, Page},
    },
    keyspace::schema,
};

/// Replaces values and unrecognised bytes. The word is repeated, because short copies are slow.
static WORDS: [[u8; 9]; 512] = [*b"redacted "; 512];
/// Unrecognised data is blanked in units of this size. Units of zeros stay zeros, so that holes remain visible.
const SECTOR: usize = 512;
/// Maximum nesting of inline buckets.
const DEEPEST: usize = 8;

/// Overwrites `out` with the copy of `page`, which has the same length. Its first page has the number `id`.
pub(super) fn render(view: View, id: u64, page: &[u8], keys: &Keys, out: &mut [u8]) {
    out.fill(0);
    match view {
        View::Meta => meta(page, out),
        View::Tree(class) => {
            header(page, out);
            if let Some(page) = Page::claimed(PageId(id), page) {
                tree(class, &page, keys, out);
            }
        }
        View::Header => {
            blank(page, out);
            if let Some(out) = out.get_mut(..PAGE_HEADER) {
                out.fill(0);
            }
            header(page, out);
        }
        View::Blank => blank(page, out),
    }
}

/// Overwrites unrecognised data.
pub(super) fn blank(bytes: &[u8], out: &mut [u8]) {
    for (bytes, out) in bytes.chunks(SECTOR).zip(out.chunks_mut(SECTOR)) {
        if !is_zero(bytes) {
            words(out);
        }
    }
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(SECTOR).all(|sector| [0; SECTOR].starts_with(sector))
}

fn words(out: &mut [u8]) {
    let words = WORDS.as_flattened();
    for part in out.chunks_mut(words.len()) {
        part.copy_from_slice(words.get(..part.len()).unwrap_or_default());
    }
}

/// Returns whether eight bytes are a plausible number: not larger than in any real file, or close to the maximum,
/// perhaps with one damaged byte. Text is never accepted.
fn is_number(bytes: &[u8]) -> bool {
    [0, 0xff].iter().any(|filler| bytes.iter().filter(|byte| *byte == filler).count() >= 3)
}

fn copy(from: &[u8], out: &mut [u8], start: usize, len: usize) {
    if let (Some(from), Some(out)) = (from.get(start..start + len), out.get_mut(start..start + len))
    {
        out.copy_from_slice(from);
    }
}

/// Copies the header. If it has another page number, copies only the fields that are plausible.
fn header(page: &[u8], out: &mut [u8]) {
    for (start, len) in [(layout::PAGE_ID, 8), (layout::PAGE_FLAGS, 8)] {
        let number = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == 0).count() >= 2;
        if page.get(start..start + len).is_some_and(number) {
            copy(page, out, start, len);
        }
    }
}

/// Copies the valid fields of a meta page, and marks the copy as redacted.
fn meta(page: &[u8], out: &mut [u8]) {
    header(page, out);
    let field = |at: usize| META + at;
    let raw = Raw::new(page);
    copy(page, out, field(layout::META_MAGIC), 4);
    if raw.u32_le(field(layout::META_MAGIC)) != Some(layout::MAGIC) {
        return;
    }
    copy(page, out, field(layout::META_VERSION), 4);
    if raw.u32_le(field(layout::META_VERSION)) != Some(layout::VERSION) {
        return;
    }
    let number = |at: &usize| page.get(field(*at)..field(*at) + 8).is_some_and(is_number);
    let numbers = (layout::META_PAGE_SIZE..layout::META_CHECKSUM).step_by(8);
    numbers.clone().filter(number).for_each(|at| copy(page, out, field(at), 8));
    // Nothing depends on the sequence, so 0 can replace any value.
    if !numbers.filter(|at| *at != layout::META_SEQUENCE).all(|at| number(&at)) {
        return;
    }
    let (from, to) = (field(0), field(layout::META_CHECKSUM));
    let checksum = |page: &[u8]| page.get(from..to).map(layout::fnv1a64);
    let right = raw.u64_le(to).is_some_and(|stored| checksum(page) == Some(stored));
    // A damaged meta page stays as it is, so that it shows the same finding.
    let sequence = field(layout::META_SEQUENCE);
    if right && let Some(out) = out.get_mut(sequence..sequence + 8) {
        out.copy_from_slice(&schema::redacted::MARK.to_le_bytes());
    }
    match (right, checksum(out), out.get_mut(to..field(META_SIZE))) {
        (true, Some(new), Some(out)) => out.copy_from_slice(&new.to_le_bytes()),
        _ => copy(page, out, to, META_SIZE - layout::META_CHECKSUM),
    }
}

fn tree(class: Class, page: &Page<'_>, keys: &Keys, out: &mut [u8]) {
    if page.header.flags.0 == layout::FLAG_FREELIST {
        return freelist(page.bytes(), out);
    }
    let mut ops = Ops::default();
    match page.node() {
        Ok(Node::Branch(branch)) => {
            for index in 0..branch.count() {
                entry(page.bytes(), out, PAGE_HEADER + index * ELEMENT);
            }
            for index in 0..branch.disjoint() {
                let Ok(child) = branch.child(index) else { continue };
                if let Some(at) = position(page.bytes(), child.key) {
                    ops.push(key_op(class, child.key), at..at + child.key.len());
                }
            }
        }
        Ok(Node::Leaf(found)) => leaf(class, page.bytes(), &found, 0, 0, &mut ops),
        // There are more elements than fit, which the copied header shows.
        Err(_) => return,
    }
    for (op, range) in ops.in_order() {
        let (Some(from), Some(out)) = (page.bytes().get(range.clone()), out.get_mut(range.clone()))
        else {
            continue;
        };
        apply(*op, from, out, keys);
    }
}

fn apply(op: Op, from: &[u8], out: &mut [u8], keys: &Keys) {
    match op {
        Op::Keep => out.copy_from_slice(from),
        Op::Words => words(out),
        Op::Zero => out.fill(0),
        Op::ZeroVarint => {
            for (from, out) in from.iter().zip(out) {
                *out = *from & 0x80;
            }
        }
        Op::Key => {
            out.copy_from_slice(from);
            if let Keys::Replace(map) = keys {
                map.replace(out);
            }
        }
        Op::Json => {
            out.copy_from_slice(from);
            json::scrub(out);
        }
    }
}

/// Returns whether 16 bytes are a plausible element: small numbers, perhaps one of them damaged. Text is never
/// accepted.
fn is_entry(bytes: &[u8]) -> bool {
    let zeroes = |half: &[u8]| half.iter().filter(|byte| **byte == 0).count() >= 2;
    let longest = bytes.split(|byte| *byte == 0).map(<[u8]>::len).max();
    bytes.chunks(8).all(zeroes) && longest.is_none_or(|longest| longest < 6)
}

/// Copies the header of an element if it is plausible.
fn entry(page: &[u8], out: &mut [u8], at: usize) {
    if page.get(at..at + ELEMENT).is_some_and(is_entry) {
        copy(page, out, at, ELEMENT);
    }
}

/// Copies the elements of `leaf`, which begins at the offset `base` of `page`. This is not 0 for an inline bucket.
fn leaf(class: Class, page: &[u8], leaf: &Leaf<'_>, base: usize, depth: usize, ops: &mut Ops) {
    for index in 0..leaf.count() {
        let at = base + PAGE_HEADER + index * ELEMENT;
        if page.get(at..at + ELEMENT).is_some_and(is_entry) {
            ops.push(Op::Keep, at..at + ELEMENT);
        }
    }
    for item in leaf.items().take(leaf.disjoint()).flatten() {
        let Some(at) = position(page, item.key) else { continue };
        // A record with damaged flags is not a bucket.
        let element = Element { key: item.key, value: item.value, at };
        if !item.is_bucket() || (class == Class::Key && is_record(&element)) {
            record(class, &element, ops);
            continue;
        }
        let name = if class == Class::Unknown
            && schema::bucket::ALL.iter().any(|name| item.key == name.as_bytes())
        {
            Class::Buckets
        } else {
            class
        };
        ops.push(key_op(name, item.key), at..at + item.key.len());
        let value = at + item.key.len();
        bucket_value(Class::of(class, item.key), page, item.value, value, depth, ops);
    }
}

/// Copies the header of a bucket at the offset `at` of `page` and, if the bucket is inline, its page.
fn bucket_value(class: Class, page: &[u8], value: &[u8], at: usize, depth: usize, ops: &mut Ops) {
    // An implausible root is replaced by text, which is not a valid page either. The sequence can have any value.
    for (half, other) in [(at, Op::Words), (at + 8, Op::Zero)] {
        let range = half..(half + 8).min(at + value.len());
        let number = page.get(half..half + 8).is_some_and(is_number);
        ops.push(if number { Op::Keep } else { other }, range);
    }
    let Some(inline) = value.get(BUCKET_HEADER..) else { return };
    let start = at + BUCKET_HEADER;
    if Raw::new(value).u64_le(layout::BUCKET_ROOT) != Some(0) || depth >= DEEPEST {
        return ops.push(Op::Words, start..start + inline.len());
    }
    for half in [start, start + 8] {
        if page
            .get(half..half + 8)
            .is_some_and(|half| half.iter().filter(|byte| **byte == 0).count() >= 2)
        {
            ops.push(Op::Keep, half..half + 8);
        }
    }
    let found = Page::claimed(PageId(0), inline).map(|page| page.node());
    if let Some(Ok(Node::Leaf(found))) = found {
        leaf(class, page, &found, start, depth + 1, ops);
    }
}

/// Copies the page ids of a freelist, but no text.
fn freelist(page: &[u8], out: &mut [u8]) {
    let Some(raw) = Page::claimed(PageId(0), page) else { return };
    let count = usize::from(raw.header.count);
    let ids = if raw.header.count == layout::FREELIST_COUNT_IN_BODY {
        Raw::new(page)
            .u64_le(PAGE_HEADER)
            .and_then(|count| usize::try_from(count).ok())
            .unwrap_or(0)
            .saturating_add(1)
    } else {
        count
    };
    for at in (PAGE_HEADER..page.len()).step_by(layout::FREELIST_ENTRY).take(ids) {
        if page.get(at..at + layout::FREELIST_ENTRY).is_some_and(is_number) {
            copy(page, out, at, layout::FREELIST_ENTRY);
        }
    }
}

/// Returns the offset of `slice` in `page`, if it is a part of it.
fn position(page: &[u8], slice: &[u8]) -> Option<usize> {
    let at = slice.as_ptr().addr().checked_sub(page.as_ptr().addr())?;
    (at <= page.len()).then_some(at)
}
