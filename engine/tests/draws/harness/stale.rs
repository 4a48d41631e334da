//! Sets a page back to its earlier content, as a disk does that loses a write.

use std::path::Path;

use fastrand::Rng;

use super::{
    draw::{Damage, Drawn, PAGE_BYTES, is_segment},
    life::{Input, Kind, Life},
    state::Stored,
};

/// An offset, and what was there before.
type Earlier = (usize, Vec<u8>);

/// Returns `None` if the life has no earlier content of a page that matters.
pub fn with_stale_page<'l>(life: &Life, input: &'l Input, rng: &mut Rng) -> Option<Drawn<'l>> {
    let in_log = input.kind == Kind::Dir && rng.u32(..5) == 0;
    let files = input.files.iter();
    let files = files.filter(|(it, _)| if in_log { is_segment(it) } else { it.ends_with("db") });
    let (path, bytes) = rng.choice(Vec::from_iter(files))?;
    let mut pages = of_earlier_copies(life, input, path);
    rng.shuffle(&mut pages);
    if !in_log && (pages.is_empty() || rng.u32(..4) > 0) {
        pages = of_free_leaves(bytes);
        rng.shuffle(&mut pages);
    }
    let read = |db: &[u8]| Stored::read(db).map(|it| (it.state, it.index));
    let sound = read(bytes);
    let mut changed = pages.into_iter().take(12).map(|(at, page)| {
        let mut copy = bytes.clone();
        copy[at..].iter_mut().zip(page).for_each(|(byte, earlier)| *byte = earlier);
        (at, copy)
    });
    let (at, copy) = changed.find(|(_, it)| it != bytes && (in_log || read(it) != sound))?;
    let mut drawn = Drawn::sound(input);
    drawn.files.to_mut().insert(path.clone(), copy);
    drawn.damage = Some((path, Damage::Stale(at)));
    Some(drawn)
}

/// The pages that differ in the previous copy of the same file.
fn of_earlier_copies(life: &Life, input: &Input, path: &Path) -> Vec<Earlier> {
    let member = |it: &Input| it.path.file_name()?.to_str()?.split('-').next().map(str::to_owned);
    let earlier = life.inputs.iter().take_while(|it| it.path != input.path).filter(|it| {
        (it.kind, it.log, &it.members, member(it))
            == (Kind::Dir, input.log, &input.members, member(input))
    });
    let name = path.strip_prefix(&input.path).unwrap();
    let Some(old) = earlier.last().and_then(|it| it.files.get(&it.path.join(name))) else {
        return Vec::new();
    };
    let pairs = old.chunks(PAGE_BYTES).zip(input.files[path].chunks(PAGE_BYTES)).enumerate();
    let padded = |page: &[u8]| [page, &[0; PAGE_BYTES][page.len()..]].concat();
    let changed = pairs.filter(|(_, (old, new))| old != new);
    changed.map(|(id, (old, _))| (id * PAGE_BYTES, padded(old))).collect()
}

/// bbolt moves a leaf to and fro between a few pages, so another leaf with its first key is an earlier version of it.
fn of_free_leaves(db: &[u8]) -> Vec<Earlier> {
    let leaves = (2..db.len() / PAGE_BYTES).filter_map(|id| Some((id * PAGE_BYTES, leaf(db, id)?)));
    let (leaves, mut earlier) = (Vec::from_iter(leaves), Vec::new());
    for (at, (page, key)) in &leaves {
        for (other_at, (other, other_key)) in &leaves {
            if at != other_at && key == other_key && other.len() <= page.len() {
                earlier.push((*at, [&page[..8], &other[8..]].concat()));
            }
        }
    }
    earlier
}

/// The bytes and the first key of the page, if it is a leaf.
fn leaf(db: &[u8], id: usize) -> Option<(&[u8], &[u8])> {
    let page = &db[id * PAGE_BYTES..];
    let number = |at: usize| u32::from_le_bytes(*page[at..].first_chunk().unwrap()) as usize;
    if number(0) != id || page[8..10] != [2, 0] {
        return None;
    }
    let (overflow, key_offset, key_bytes) = (number(12), number(20), number(24));
    Some((page.get(..(overflow + 1) * PAGE_BYTES)?, page.get(16 + key_offset..)?.get(..key_bytes)?))
}
