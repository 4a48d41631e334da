//! A model of what a disk may hold after a loss of power.
//!
//! A sync makes the earlier changes of its own file or directory durable, and nothing else. Every other change may or
//! may not have reached the disk, independently of all others: each sector, each length, each directory entry.
//!
//! `syncfs` makes everything durable, and `O_DIRECT` nothing. A rename changes two entries, and each can be lost alone. The model
//! ignores owners and modes, and sees one order of the threads.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::{
    faults::outputs::{is_temporary, output_of},
    support::files::entries,
};

const SECTOR: usize = 512;
static ZEROS: [u8; SECTOR] = [0; SECTOR];

/// A file or directory. Unlike an inode number, its number is never used again.
pub type Node = usize;
/// The directory that the model describes.
const ROOT: Node = 0;

/// A change that reaches the disk completely or not at all.
pub enum Change {
    Entry {
        name: String,
        target: Option<Node>,
    },
    /// Bytes within one sector.
    Bytes {
        offset: usize,
        bytes: Vec<u8>,
    },
    Length(usize),
}

pub enum Step {
    Change(Node, Vec<Change>),
    Sync(Node),
    SyncAll,
}

#[derive(Default, PartialEq)]
pub struct Content {
    len_bytes: usize,
    /// The sectors that are not all zeros, by their offsets. A new WAL segment has 64 MB of zeros.
    sectors: BTreeMap<usize, [u8; SECTOR]>,
}

/// For each output, its files and its directories, which have no content.
pub type Outputs = BTreeMap<PathBuf, BTreeMap<PathBuf, Option<Content>>>;

/// The files before a command, and what the command did to them.
#[derive(Default)]
pub struct Recording {
    pub existing: Vec<Step>,
    pub steps: Vec<Step>,
    pub is_dir: Vec<bool>,
    by_inode: BTreeMap<u64, Node>,
}

impl Recording {
    /// Starts with what is in `root` now.
    pub fn of(root: &Path) -> Result<Self> {
        let mut recording = Self::default();
        for (path, is_dir) in entries(root)? {
            let node = recording.create(path.metadata()?.ino(), is_dir);
            if let Some((parent, name)) =
                path.parent().zip(path.file_name()).filter(|_| node != ROOT)
            {
                let entry = Change::Entry { name: name.display().to_string(), target: Some(node) };
                let parent = recording.by_inode[&parent.metadata()?.ino()];
                recording.existing.push(Step::Change(parent, vec![entry]));
            }
            if !is_dir {
                let bytes = fs::read(path)?;
                let used = bytes.chunks(SECTOR).enumerate().filter(|(_, sector)| **sector != ZEROS);
                let changes = used.flat_map(|(number, sector)| sectors(number * SECTOR, sector));
                let changes = changes.chain([Change::Length(bytes.len())]).collect();
                recording.existing.push(Step::Change(node, changes));
            }
        }
        Ok(recording)
    }

    fn create(&mut self, inode: u64, is_dir: bool) -> Node {
        self.by_inode.insert(inode, self.is_dir.len());
        self.is_dir.push(is_dir);
        self.is_dir.len() - 1
    }

    /// Adds a line that `testdata/tracer/record.c` wrote.
    pub fn add(&mut self, line: &str) -> Result<()> {
        let node = |inode: &str| -> Result<Node> {
            self.by_inode.get(&inode.parse()?).copied().context("an unknown file changed")
        };
        let step = match Vec::from_iter(line.splitn(4, ' '))[..] {
            ["new", inode, kind] => {
                self.create(inode.parse()?, kind == "dir");
                return Ok(());
            }
            ["entry", dir, inode, name] => {
                let target = (inode != "0").then(|| node(inode)).transpose()?;
                Step::Change(node(dir)?, vec![Change::Entry { name: name.into(), target }])
            }
            ["write", inode, offset, hex] => {
                let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16);
                let bytes: Vec<_> =
                    (0..hex.len()).step_by(2).map(byte).collect::<Result<_, _>>()?;
                Step::Change(node(inode)?, sectors(offset.parse()?, &bytes))
            }
            ["length", inode, len] => {
                Step::Change(node(inode)?, vec![Change::Length(len.parse()?)])
            }
            ["sync", inode] => Step::Sync(node(inode)?),
            ["syncfs", _] => Step::SyncAll,
            _ => bail!("unknown line {line}"),
        };
        self.steps.push(step);
        Ok(())
    }

    /// Returns the disk after `steps`.
    pub fn disk<'r>(&'r self, steps: &[&'r Step]) -> Disk<'r> {
        let mut nodes = vec![History::default(); self.is_dir.len()];
        for step in self.existing.iter().chain([&Step::SyncAll]).chain(steps.iter().copied()) {
            match step {
                Step::Change(node, changes) => nodes[*node].changes.extend(changes),
                Step::Sync(node) => nodes[*node].sync(),
                Step::SyncAll => nodes.iter_mut().for_each(History::sync),
            }
        }
        Disk { nodes, is_dir: &self.is_dir }
    }
}

/// Splits a write at the boundaries of sectors.
fn sectors(mut offset: usize, mut rest: &[u8]) -> Vec<Change> {
    let mut changes = Vec::new();
    while !rest.is_empty() {
        let (first, others) = rest.split_at(rest.len().min(SECTOR - offset % SECTOR));
        changes.push(Change::Bytes { offset, bytes: first.into() });
        (offset, rest) = (offset + first.len(), others);
    }
    changes
}

#[derive(Clone, Default)]
struct History<'r> {
    changes: Vec<&'r Change>,
    /// How many of the changes are durable.
    synced: usize,
}

impl History<'_> {
    fn sync(&mut self) {
        self.synced = self.changes.len();
    }
}

/// A change, by its node and its place in the history of that node.
pub type ChangeId = (Node, usize);

/// The disk at one moment.
pub struct Disk<'r> {
    nodes: Vec<History<'r>>,
    is_dir: &'r [bool],
}

impl Disk<'_> {
    /// Returns the changes that may be lost, without those that only a temporary name can lead to: no output depends
    /// on them.
    pub fn at_risk(&self) -> BTreeSet<ChangeId> {
        let (mut found, mut open) = (BTreeSet::new(), vec![ROOT]);
        while let Some(node) = open.pop() {
            let History { changes, synced } = &self.nodes[node];
            for (at, change) in changes.iter().enumerate() {
                match change {
                    Change::Entry { name, .. } if is_temporary(name) => continue,
                    Change::Entry { target, .. } => open.extend(target),
                    _ => {}
                }
                found.extend((at >= *synced).then_some((node, at)));
            }
        }
        found
    }

    /// Returns what a user finds if the changes in `lost` did not reach the disk.
    pub fn outputs(&self, lost: &[ChangeId]) -> Outputs {
        let (mut outputs, mut open) = (Outputs::new(), vec![(PathBuf::new(), ROOT)]);
        while let Some((path, node)) = open.pop() {
            let (mut content, mut names) = (Content::default(), BTreeMap::new());
            for (at, change) in self.nodes[node].changes.iter().enumerate() {
                match change {
                    _ if lost.contains(&(node, at)) => {}
                    Change::Entry { name, target } => drop(names.insert(name, *target)),
                    Change::Bytes { offset, bytes } => content.write(*offset, bytes),
                    Change::Length(len_bytes) => content.set_len(*len_bytes),
                }
            }
            content.set_len(content.len_bytes);
            content.sectors.retain(|_, sector| *sector != ZEROS);
            let names = names.into_iter().filter(|(name, _)| !is_temporary(name));
            open.extend(names.filter_map(|(name, target)| Some((path.join(name), target?))));
            if let Some(output) = output_of(&path) {
                let content = (!self.is_dir[node]).then_some(content);
                outputs.entry(output).or_default().insert(path, content);
            }
        }
        outputs
    }
}

impl Content {
    fn write(&mut self, offset: usize, bytes: &[u8]) {
        let sector = self.sectors.entry(offset - offset % SECTOR).or_insert(ZEROS);
        sector[offset % SECTOR..][..bytes.len()].copy_from_slice(bytes);
    }

    fn set_len(&mut self, len_bytes: usize) {
        self.len_bytes = len_bytes;
        self.write(len_bytes, &ZEROS[len_bytes % SECTOR..]);
        self.sectors.split_off(&len_bytes);
    }
}
