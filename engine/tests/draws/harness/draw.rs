//! Picks a handful of the inputs of a life, and damages some.

use std::{
    borrow::Cow,
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
};

use etcdsnap_engine::wal::SEGMENT_BYTES;
use fastrand::Rng;

use super::life::{Files, Input, Kind, Life};

pub const PAGE_BYTES: usize = 4096;

/// What happened to one file, with the offset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Damage {
    Cut(usize),
    Page(usize),
    Bit(usize),
    Lost,
}

/// An input as `recover` gets it.
pub struct Drawn<'l> {
    pub input: &'l Input,
    pub damage: Option<(&'l Path, Damage)>,
    pub files: Cow<'l, Files>,
}

/// One to five inputs in a random order.
pub fn draw<'l>(life: &'l Life, rng: &mut Rng) -> Vec<Drawn<'l>> {
    // Inputs from all over a life mostly have two histories, so that nothing but a refusal would be tested.
    let width = rng.choice([4, 8, 12, usize::MAX]).unwrap().min(life.inputs.len());
    let mut inputs: Vec<_> = rng.choice(life.inputs.windows(width)).unwrap().iter().collect();
    rng.shuffle(&mut inputs);
    inputs.truncate(rng.choice([1, 2, 2, 2, 3, 3, 3, 4, 5]).unwrap());
    let percent = rng.choice([0, 30, 60]).unwrap();
    let pick = |input| match rng.u32(..100) < percent {
        true => Drawn::damaged(input, rng),
        false => Drawn::sound(input),
    };
    inputs.into_iter().map(pick).collect()
}

pub fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "wal")
}

impl<'l> Drawn<'l> {
    pub fn sound(input: &'l Input) -> Self {
        Self { input, damage: None, files: Cow::Borrowed(&input.files) }
    }

    fn damaged(input: &'l Input, rng: &mut Rng) -> Self {
        // A dir has up to a dozen snapfiles, which would get most of the damage.
        let with_snapfiles = rng.u32(..12) == 0;
        let targets = input.files.iter().filter(|(path, bytes)| {
            !bytes.is_empty() && (with_snapfiles || path.extension().is_none_or(|it| it != "snap"))
        });
        let (path, bytes) = rng.choice(targets.collect::<Vec<_>>()).unwrap();
        // The newest writes tend to be at the end.
        let from = if rng.u32(..3) == 0 { bytes.len() * 9 / 10 } else { 0 };
        let offset = rng.usize(from..bytes.len());
        let page = offset / PAGE_BYTES * PAGE_BYTES;
        let has_parts = matches!(input.kind, Kind::Dir | Kind::Archive);
        let mut files = input.files.clone();
        let copy = files.get_mut(path).unwrap();
        let damage = match rng.u32(..if has_parts { 6 } else { 3 }) {
            0 => {
                copy.truncate(if rng.bool() { page } else { offset });
                Damage::Cut(copy.len())
            }
            1 => {
                copy[page..bytes.len().min(page + PAGE_BYTES)].fill(0);
                Damage::Page(page)
            }
            2 => {
                // Most zeros are unused space.
                let mut tries = (0..20).map(|_| rng.usize(from..bytes.len()));
                let offset = tries.find(|at| bytes[*at] != 0).unwrap_or(offset);
                copy[offset] ^= 1 << rng.u32(..8);
                Damage::Bit(offset)
            }
            _ => {
                files.remove(path);
                Damage::Lost
            }
        };
        Self { input, damage: Some((path, damage)), files: Cow::Owned(files) }
    }

    /// What happened to the file at `path`.
    pub fn damage_of(&self, path: &Path) -> Option<Damage> {
        self.damage.filter(|(damaged, _)| *damaged == path).map(|(_, damage)| damage)
    }

    /// Writes the files below `root`, and returns the path for `recover`.
    pub fn write(&self, root: &Path) -> PathBuf {
        for (name, bytes) in &*self.files {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let mut file = File::create_new(path).unwrap();
            file.write_all(bytes).unwrap();
            // A short segment is a sign of an incomplete copy, so the trimmed zeros come back as a hole.
            if is_segment(name) && !matches!(self.damage_of(name), Some(Damage::Cut(_))) {
                file.set_len(SEGMENT_BYTES).unwrap();
            }
        }
        root.join(&self.input.path)
    }

    /// Its path, history and damage, such as `07/m1-killed h1 wal:Cut(4096)`.
    pub fn words(&self) -> String {
        let damage = self.damage.map(|(path, damage)| {
            let part = path.extension().or(path.file_name()).unwrap();
            format!(" {}:{damage:?}", part.to_string_lossy())
        });
        format!(
            "{} h{}{}",
            self.input.path.display(),
            self.input.history,
            damage.unwrap_or_default()
        )
    }
}
