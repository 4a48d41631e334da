//! Picks members and backups of a life, and damages every db and every log.

use fastrand::Rng;

use crate::harness::{
    draw::{Drawn, PAGE_BYTES, is_segment},
    life::{Kind, Life},
};

const SECTOR_BYTES: usize = 512;

/// Up to three dirs that were copied one after the other, and up to two other inputs from before them. One draw in five may mix
/// histories.
pub fn draw<'l>(life: &'l Life, rng: &mut Rng) -> Vec<Drawn<'l>> {
    let dirs = (0..life.inputs.len()).filter(|at| life.inputs[*at].kind == Kind::Dir);
    let (last, mixes) = (rng.choice(Vec::from_iter(dirs)).unwrap(), rng.u32(..5) == 0);
    let earlier = life.inputs[..=last]
        .iter()
        .rev()
        .filter(|it| mixes || it.history == life.inputs[last].history);
    let (mut inputs, others): (Vec<_>, Vec<_>) = earlier.partition(|it| it.kind == Kind::Dir);
    inputs.truncate(rng.choice([1, 2, 3, 3, 3, 3]).unwrap());
    let count = rng.usize(..=2);
    inputs.extend(rng.choose_multiple(others.into_iter().take(5), count));
    rng.shuffle(&mut inputs);
    // These files have some ten pages, so most draws need few blows to leave anything.
    let most = rng.choice([1, 1, 2, 2, 3, 3, 5, 8, 20]).unwrap();
    let mut drawn = Vec::from_iter(inputs.into_iter().map(Drawn::sound));
    for one in &mut drawn {
        let is_hit = one.input.kind == Kind::Snapshot && rng.bool();
        for (path, bytes) in one.files.to_mut() {
            if is_hit || path.ends_with("db") || is_segment(path) {
                (0..rng.usize(1..=most)).for_each(|_| strike(bytes, is_segment(path), rng));
            }
        }
    }
    drawn
}

/// Overwrites a page or a sector that holds something, with zeros or with noise.
fn strike(bytes: &mut Vec<u8>, is_log: bool, rng: &mut Rng) {
    let size = if rng.u32(..if is_log { 8 } else { 2 }) == 0 { PAGE_BYTES } else { SECTOR_BYTES };
    let used =
        bytes.chunks(size).enumerate().filter(|(_, block)| block.iter().any(|byte| *byte != 0));
    let Some(start) = rng.choice(Vec::from_iter(used.map(|(at, _)| at * size))) else { return };
    if is_log {
        bytes.resize(bytes.len().max(start + size), 0);
    }
    let end = bytes.len().min(start + size);
    if rng.bool() { bytes[start..end].fill(0) } else { rng.fill(&mut bytes[start..end]) }
}
