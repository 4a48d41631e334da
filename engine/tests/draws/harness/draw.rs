//! Picks a handful of the inputs of a life, and damages some.
//!
//! The description of a draw names these changes:
//!
//! | notation | change |
//! | --- | --- |
//! | `Lost`, `Cut`, `Page`, `Bit` | A file is deleted or truncated, a page is zeroed, or a bit is flipped. |
//! | `Stale` | A page of a db or WAL has its content from an earlier copy of the file, or from a freed version of the leaf. |
//! | `mv:OLD>NEW` | `member`, `snap`, `wal`, the db or a segment is renamed or moved within the data dir. |
//! | `cp:OLD>NEW` | A backup, or a part of an older or newer data dir, is copied into the preceding data dir of the list. |
//! | `tar`, `tar.gz` | The input is in a tar file. |
//! | `chmodMODE:PATH` | A file or directory is unreadable. |
//!
//! `[07/m1-killed h1 wal:Cut(4096) #60r51 db #59r50]` is a data dir from after one restore, forced start or empty start (`h1`).
//! Its WAL is truncated at byte 4096. It still shows moment 60 at revision 51, while its db alone has moment 59.

use std::{
    borrow::Cow,
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
};

use etcdsnap_engine::wal::SEGMENT_BYTES;
use fastrand::Rng;

use super::{
    layout::{Layout, rearranged},
    life::{Files, Input, Life},
    stale::with_stale_page,
};

pub const PAGE_BYTES: usize = 4096;

/// What happened to one file, with the offset.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Damage {
    Cut(usize),
    Page(usize),
    Bit(usize),
    /// A page has its earlier content.
    Stale(usize),
    Lost,
}

/// An input as `recover` gets it.
pub struct Drawn<'l> {
    pub input: &'l Input,
    pub damage: Option<(&'l Path, Damage)>,
    pub files: Cow<'l, Files>,
    pub layout: Layout,
}

/// One of the `small_lives`, or sometimes the life of Kubernetes.
pub fn choose_life<'l>(small_lives: &'l [Life], rng: &mut Rng) -> &'l Life {
    match rng.u32(..10) {
        0 => Life::kubernetes(),
        _ => rng.choice(small_lives).expect("testdata/lives has lives"),
    }
}

/// One to five inputs in a random order, each followed by the copy that lies in it, if any.
pub fn draw<'l>(life: &'l Life, rng: &mut Rng) -> Vec<Drawn<'l>> {
    // Inputs from all over a life mostly have two histories, so that nothing but a refusal would be tested.
    let width = rng.choice([4, 8, 12, usize::MAX]).unwrap().min(life.inputs.len());
    let mut inputs: Vec<_> = rng.choice(life.inputs.windows(width)).unwrap().iter().collect();
    rng.shuffle(&mut inputs);
    inputs.truncate(rng.choice([1, 2, 2, 2, 3, 3, 3, 4, 5]).unwrap());
    let percent = rng.choice([0, 30, 60]).unwrap();
    let percent_rearranged = rng.choice([0, 30, 70]).unwrap();
    let pick = |input| {
        let drawn = if rng.u32(..100) < percent {
            let stale = (rng.u32(..3) == 0).then(|| with_stale_page(life, input, rng));
            stale.flatten().unwrap_or_else(|| Drawn::damaged(input, rng))
        } else {
            Drawn::sound(input)
        };
        if rng.u32(..100) < percent_rearranged { rearranged(life, drawn, rng) } else { vec![drawn] }
    };
    inputs.into_iter().flat_map(pick).collect()
}

/// Whether it is a segment, or the copy that a server keeps of a torn one.
pub fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "wal" || it == "broken")
}

pub fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "wal")
}

impl<'l> Drawn<'l> {
    pub fn sound(input: &'l Input) -> Self {
        Self { input, damage: None, files: Cow::Borrowed(&input.files), layout: Layout::default() }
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
        let mut files = input.files.clone();
        let copy = files.get_mut(path).unwrap();
        let damage = match rng.u32(..if input.is_directory() { 6 } else { 3 }) {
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
        Self {
            input,
            damage: Some((path, damage)),
            files: Cow::Owned(files),
            layout: Layout::default(),
        }
    }

    /// What happened to the file at `path`.
    pub fn damage_of(&self, path: &Path) -> Option<Damage> {
        self.damage.filter(|(damaged, _)| *damaged == path).map(|(_, damage)| damage)
    }

    /// Writes the files below `root`, and returns the path for `recover`.
    pub fn write(&self, root: &Path) -> PathBuf {
        for (name, bytes) in &*self.files {
            let path = root.join(self.layout.place(name));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let mut file = File::create_new(path).unwrap();
            file.write_all(bytes).unwrap();
            // A short segment is a sign of an incomplete copy, so the trimmed zeros come back as a hole.
            if is_log(name) && !matches!(self.damage_of(name), Some(Damage::Cut(_))) {
                let length = match self.input.log_bytes.get(name) {
                    Some(length) => *length,
                    _ if self.layout.has_short_segments => {
                        (bytes.len() + 2 * PAGE_BYTES).next_multiple_of(PAGE_BYTES) as u64
                    }
                    _ => SEGMENT_BYTES,
                };
                file.set_len(length).unwrap();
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
            "{} h{}{}{}",
            self.input.path.display(),
            self.input.history,
            damage.unwrap_or_default(),
            self.layout.words()
        )
    }
}
