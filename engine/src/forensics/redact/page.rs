//! Renders the redacted copy of a page, which starts empty and gets only allowed bytes.

use super::{
    json,
    keys::KeyMap,
    names::Names,
    record::{Element, Op, Ops, add_record_ops, is_record, key_op},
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

/// The text that replaces values and unrecognised bytes. The word is repeated, because short copies
/// are slow.
static FILLER: [[u8; 9]; 512] = [*b"redacted "; 512];
/// Unrecognised data is blanked in units of this size. Units of zeros stay zeros, so that holes
/// remain visible.
const SECTOR: usize = 512;
/// Maximum nesting of inline buckets.
const MAX_INLINE_DEPTH: usize = 8;

/// The replacements of keys and of names, or `None` if both are kept.
pub(super) type Replacements<'r> = Option<(&'r KeyMap, &'r Names<'r>)>;

/// Overwrites `out` with the copy of `page`, which has the same length. Its first page has the
/// number `id`.
pub(super) fn render(
    view: View,
    id: u64,
    page: &[u8],
    replacements: Replacements<'_>,
    out: &mut [u8],
) {
    out.fill(0);
    match view {
        View::Meta => render_meta(page, out),
        View::Tree(class) => {
            copy_header(page, out);
            if let Some(page) = Page::claimed(PageId(id), page) {
                render_tree_page(class, &page, replacements, out);
            }
        }
        View::Header => {
            blank(page, out);
            if let Some(out) = out.get_mut(..PAGE_HEADER) {
                out.fill(0);
            }
            copy_header(page, out);
        }
        View::Blank => blank(page, out),
    }
}

/// Writes the filler text to each sector of `out` that is not all zeros in `bytes`.
pub(super) fn blank(bytes: &[u8], out: &mut [u8]) {
    for (bytes, out) in bytes.chunks(SECTOR).zip(out.chunks_mut(SECTOR)) {
        if !is_zero(bytes) {
            write_filler(out);
        }
    }
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(SECTOR).all(|sector| [0; SECTOR].starts_with(sector))
}

fn write_filler(out: &mut [u8]) {
    let filler = FILLER.as_flattened();
    for part in out.chunks_mut(filler.len()) {
        part.copy_from_slice(filler.get(..part.len()).unwrap_or_default());
    }
}

/// Returns whether eight bytes are a plausible number: not larger than in any real file, or close
/// to the maximum, perhaps with one damaged byte. Text is never accepted.
fn is_plausible_number(bytes: &[u8]) -> bool {
    [0, 0xff].iter().any(|filler| bytes.iter().filter(|byte| *byte == filler).count() >= 3)
}

fn copy_range(from: &[u8], out: &mut [u8], start: usize, len: usize) {
    if let (Some(from), Some(out)) = (from.get(start..start + len), out.get_mut(start..start + len))
    {
        out.copy_from_slice(from);
    }
}

/// Copies each half of the page header if it has at least two zero bytes, which text does not have.
fn copy_header(page: &[u8], out: &mut [u8]) {
    for (start, len) in [(layout::PAGE_ID, 8), (layout::PAGE_FLAGS, 8)] {
        let is_plausible = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == 0).count() >= 2;
        if page.get(start..start + len).is_some_and(is_plausible) {
            copy_range(page, out, start, len);
        }
    }
}

/// Copies the valid fields of a meta page, and marks the copy as redacted.
fn render_meta(page: &[u8], out: &mut [u8]) {
    copy_header(page, out);
    let field = |offset: usize| META + offset;
    let raw = Raw::new(page);
    copy_range(page, out, field(layout::META_MAGIC), 4);
    if raw.u32_le(field(layout::META_MAGIC)) != Some(layout::MAGIC) {
        return;
    }
    copy_range(page, out, field(layout::META_VERSION), 4);
    if raw.u32_le(field(layout::META_VERSION)) != Some(layout::VERSION) {
        return;
    }

    let is_plausible = |offset: &usize| {
        page.get(field(*offset)..field(*offset) + 8).is_some_and(is_plausible_number)
    };
    let numbers = (layout::META_PAGE_SIZE..layout::META_CHECKSUM).step_by(8);
    numbers.clone().filter(is_plausible).for_each(|offset| copy_range(page, out, field(offset), 8));
    // Nothing depends on the sequence, so 0 can replace any value.
    if !numbers
        .filter(|offset| *offset != layout::META_SEQUENCE)
        .all(|offset| is_plausible(&offset))
    {
        return;
    }

    let (from, to) = (field(0), field(layout::META_CHECKSUM));
    let checksum = |page: &[u8]| page.get(from..to).map(layout::fnv1a64);
    let is_checksum_valid = raw.u64_le(to).is_some_and(|stored| checksum(page) == Some(stored));
    // A damaged meta page stays as it is, so that it shows the same finding.
    let sequence = field(layout::META_SEQUENCE);
    if is_checksum_valid && let Some(out) = out.get_mut(sequence..sequence + 8) {
        out.copy_from_slice(&schema::redacted::MARK.to_le_bytes());
    }
    match (is_checksum_valid, checksum(out), out.get_mut(to..field(META_SIZE))) {
        (true, Some(new), Some(out)) => out.copy_from_slice(&new.to_le_bytes()),
        _ => copy_range(page, out, to, META_SIZE - layout::META_CHECKSUM),
    }
}

/// Copies the structure of a branch, leaf or freelist page, and the allowed parts of its records.
/// The caller copies the header.
fn render_tree_page(class: Class, page: &Page<'_>, replacements: Replacements<'_>, out: &mut [u8]) {
    if page.header.flags.0 == layout::FLAG_FREELIST {
        return render_freelist(page.bytes(), out);
    }
    if let Ok(Node::Branch(branch)) = page.node() {
        for index in 0..branch.count() {
            copy_element(page.bytes(), out, PAGE_HEADER + index * ELEMENT);
        }
    }

    for (op, range) in node_ops(class, page).in_order() {
        let (Some(from), Some(out)) = (page.bytes().get(range.clone()), out.get_mut(range.clone()))
        else {
            continue;
        };
        apply(*op, from, out, replacements);
    }
}

/// Returns the operations for the keys of a branch page, or for the content of a leaf page.
fn node_ops(class: Class, page: &Page<'_>) -> Ops {
    let mut ops = Ops::default();
    match page.node() {
        Ok(Node::Branch(branch)) => {
            for index in 0..branch.disjoint() {
                let Ok(child) = branch.child(index) else { continue };
                if let Some(offset) = offset_in(page.bytes(), child.key) {
                    ops.push(key_op(class, child.key), offset..offset + child.key.len());
                }
            }
        }
        Ok(Node::Leaf(found)) => add_leaf_ops(class, page.bytes(), &found, 0, 0, &mut ops),
        // There are more elements than fit, which the copied header shows.
        Err(_) => {}
    }
    ops
}

/// Returns the names in the tree page `page`, which has the number `id`.
pub(super) fn names_in(class: Class, id: u64, page: &[u8]) -> Vec<&[u8]> {
    let ops = Page::claimed(PageId(id), page).map(|it| node_ops(class, &it)).unwrap_or_default();
    let names = ops.in_order().filter(|(op, _)| *op == Op::Name);
    names.filter_map(|(_, range)| page.get(range.clone())).collect()
}

/// Writes the result of `op` for the bytes `from` to `out`, which has the same length.
fn apply(op: Op, from: &[u8], out: &mut [u8], replacements: Replacements<'_>) {
    match op {
        Op::Keep => out.copy_from_slice(from),
        Op::Filler => write_filler(out),
        Op::Zero => out.fill(0),
        Op::ZeroVarint => {
            for (from, out) in from.iter().zip(out) {
                *out = *from & 0x80;
            }
        }
        Op::Key => {
            out.copy_from_slice(from);
            if let Some((keys, _)) = replacements {
                keys.replace(out);
            }
        }
        Op::Name => match replacements.map_or(Some(from), |(_, names)| names.replacement(from)) {
            Some(name) => out.copy_from_slice(name),
            None => write_filler(out),
        },
        Op::Json => {
            out.copy_from_slice(from);
            json::scrub(out);
        }
    }
}

/// Returns whether 16 bytes are a plausible element: small numbers, perhaps one of them damaged.
/// Text is never accepted.
fn is_plausible_element(bytes: &[u8]) -> bool {
    let has_zeros = |half: &[u8]| half.iter().filter(|byte| **byte == 0).count() >= 2;
    let longest = bytes.split(|byte| *byte == 0).map(<[u8]>::len).max();
    bytes.chunks(8).all(has_zeros) && longest.is_none_or(|longest| longest < 6)
}

/// Copies the header of an element if it is plausible.
fn copy_element(page: &[u8], out: &mut [u8], offset: usize) {
    if page.get(offset..offset + ELEMENT).is_some_and(is_plausible_element) {
        copy_range(page, out, offset, ELEMENT);
    }
}

/// Adds the operations for the elements and records of `leaf`, which begins at `leaf_offset` in
/// `page`. That is only 0 if the leaf is not an inline bucket.
fn add_leaf_ops(
    class: Class,
    page: &[u8],
    leaf: &Leaf<'_>,
    leaf_offset: usize,
    depth: usize,
    ops: &mut Ops,
) {
    for index in 0..leaf.count() {
        let offset = leaf_offset + PAGE_HEADER + index * ELEMENT;
        if page.get(offset..offset + ELEMENT).is_some_and(is_plausible_element) {
            ops.push(Op::Keep, offset..offset + ELEMENT);
        }
    }

    for item in leaf.items().take(leaf.disjoint()).flatten() {
        let Some(offset) = offset_in(page, item.key) else { continue };
        // A record with damaged flags is not a bucket.
        let element = Element { key: item.key, value: item.value, key_offset: offset };
        if !item.is_bucket() || (class == Class::Key && is_record(&element)) {
            add_record_ops(class, &element, ops);
            continue;
        }

        let name_class = if class == Class::Unknown && schema::bucket::find(item.key).is_some() {
            Class::Buckets
        } else {
            class
        };
        ops.push(key_op(name_class, item.key), offset..offset + item.key.len());
        let value_offset = offset + item.key.len();
        add_bucket_ops(Class::of(class, item.key), page, item.value, value_offset, depth, ops);
    }
}

/// Adds the operations for the header of a bucket at `offset` in `page` and, if the bucket is
/// inline, for its page.
fn add_bucket_ops(
    class: Class,
    page: &[u8],
    value: &[u8],
    offset: usize,
    depth: usize,
    ops: &mut Ops,
) {
    // An implausible root is replaced by text, which is not a valid page either. The sequence can
    // have any value.
    for (half, replacement) in [(offset, Op::Filler), (offset + 8, Op::Zero)] {
        let range = half..(half + 8).min(offset + value.len());
        let is_plausible = page.get(half..half + 8).is_some_and(is_plausible_number);
        ops.push(if is_plausible { Op::Keep } else { replacement }, range);
    }

    let Some(inline) = value.get(BUCKET_HEADER..) else { return };
    let start = offset + BUCKET_HEADER;
    if Raw::new(value).u64_le(layout::BUCKET_ROOT) != Some(0) || depth >= MAX_INLINE_DEPTH {
        return ops.push(Op::Filler, start..start + inline.len());
    }

    // The header of the inline page is treated as in `copy_header`.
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
        add_leaf_ops(class, page, &found, start, depth + 1, ops);
    }
}

/// Copies the page ids of a freelist, but no text.
fn render_freelist(page: &[u8], out: &mut [u8]) {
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

    for offset in (PAGE_HEADER..page.len()).step_by(layout::FREELIST_ENTRY).take(ids) {
        if page.get(offset..offset + layout::FREELIST_ENTRY).is_some_and(is_plausible_number) {
            copy_range(page, out, offset, layout::FREELIST_ENTRY);
        }
    }
}

/// Returns the offset of `slice` in `page`, if it is a part of it.
fn offset_in(page: &[u8], slice: &[u8]) -> Option<usize> {
    let offset = slice.as_ptr().addr().checked_sub(page.as_ptr().addr())?;
    (offset <= page.len()).then_some(offset)
}
