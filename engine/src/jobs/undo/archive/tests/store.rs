//! An object store in memory, and the true time.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use crate::{
    base::time::Time,
    input::archive::{Stored, Stores, Upload},
    input::container::ReadAt,
};

pub const DEST: &str = "s3://bucket/a";

#[derive(Debug)]
pub enum Change {
    Create(PathBuf, Vec<u8>),
    Delete(Vec<PathBuf>),
}

/// The connection of one client.
#[derive(Debug, Default)]
pub struct Wire {
    pub latency_ms: i64,
    /// So many of 256 requests fail, half of them after the store has obeyed.
    pub failures: u8,
    /// After so many more changes, the next one hangs in the network, and the client hears nothing more.
    pub cut_after: Option<u32>,
    pub hanging: Option<Change>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Requests {
    pub lock: u32,
    pub reading: u32,
    pub writing: u32,
}

#[derive(Debug, Default)]
pub struct World {
    pub now_ms: i64,
    pub random: fastrand::Rng,
    pub objects: BTreeMap<String, (Arc<Vec<u8>>, i64)>,
    /// The last one is that of the readers.
    pub wires: [Wire; 4],
    pub requests: Requests,
    /// The files whose removal was logged.
    pub announced: BTreeSet<String>,
}

pub fn time(ms: i64) -> Time {
    Time::from_millis(ms.unsigned_abs())
}

pub fn name(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

fn is_claim(path: &Path) -> bool {
    name(path).contains("/writer-")
}

impl World {
    /// Returns false if the name is taken.
    pub fn apply(&mut self, change: Change) -> bool {
        match change {
            Change::Create(path, _) if self.objects.contains_key(&name(&path)) => return false,
            Change::Create(path, bytes) => {
                self.objects.insert(name(&path), (bytes.into(), self.now_ms));
            }
            Change::Delete(paths) => {
                for path in &paths {
                    assert!(is_claim(path) || self.announced.contains(&name(path)), "{path:?}");
                    self.objects.remove(&name(path));
                }
            }
        }
        true
    }

    /// The rest of each name below `url`.
    fn below(&self, url: &Path) -> impl Iterator<Item = &str> {
        let prefix = name(url);
        let names = self.objects.range(format!("{prefix}/")..format!("{prefix}0"));
        names.map(move |(name, _)| &name[prefix.len() + 1..])
    }

    fn stored(&self, path: PathBuf) -> Option<Stored> {
        let (bytes, written) = self.objects.get(path.to_str()?)?;
        Some(Stored { path, bytes: bytes.len() as u64, modified: time(*written) })
    }
}

#[derive(Clone, Debug)]
pub struct Client {
    pub world: Arc<Mutex<World>>,
    pub wire: usize,
}

impl Client {
    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap()
    }

    fn deliver(&self, world: &mut World) -> io::Result<()> {
        let wire = &world.wires[self.wire];
        match wire.hanging.is_some() || world.random.u8(..) < wire.failures / 2 {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(()),
        }
    }

    fn request(&self, is_of_lock: bool, writes: bool) -> io::Result<MutexGuard<'_, World>> {
        let mut world = self.world();
        world.now_ms += world.wires[self.wire].latency_ms;
        match (is_of_lock, writes) {
            (true, _) => world.requests.lock += 1,
            (_, true) => world.requests.writing += 1,
            _ => world.requests.reading += 1,
        }
        self.deliver(&mut world).map(|()| world)
    }

    fn change(&self, first: &Path, change: Change) -> io::Result<bool> {
        let mut world = self.request(is_claim(first), true)?;
        let wire = &mut world.wires[self.wire];
        if wire.cut_after == Some(0) {
            wire.hanging = Some(change);
            return Err(io::ErrorKind::TimedOut.into());
        }
        wire.cut_after = wire.cut_after.map(|left| left - 1);
        let is_done = world.apply(change);
        self.deliver(&mut world).map(|()| is_done)
    }
}

impl Stores for Client {
    fn find(&self, url: &Path) -> io::Result<Option<Stored>> {
        Ok(self.request(false, false)?.stored(url.into()))
    }

    fn open(&self, url: &Path) -> io::Result<Arc<dyn ReadAt>> {
        // A real client asks for the length, and then for the bytes.
        drop(self.request(is_claim(url), false)?);
        let world = self.request(is_claim(url), false)?;
        Ok(world.objects.get(&name(url)).ok_or(io::ErrorKind::NotFound)?.0.clone())
    }

    fn list(&self, url: &Path) -> io::Result<Vec<Stored>> {
        let world = self.request(url.as_os_str() == DEST, false)?;
        let files = world.below(url).filter(|rest| !rest.contains('/'));
        Ok(files.filter_map(|file| world.stored(url.join(file))).collect())
    }

    fn folders(&self, url: &Path) -> io::Result<Vec<PathBuf>> {
        let world = self.request(false, false)?;
        let mut names =
            Vec::from_iter(world.below(url).filter_map(|rest| Some(rest.split_once('/')?.0)));
        names.dedup();
        Ok(names.iter().map(|folder| url.join(folder)).collect())
    }

    fn create(&self, url: &Path) -> io::Result<Box<dyn Upload>> {
        Ok(Box::new(Sending(self.clone(), url.into(), Vec::new())))
    }

    fn create_exclusively(&self, url: &Path, bytes: &[u8]) -> io::Result<bool> {
        self.change(url, Change::Create(url.into(), bytes.into()))
    }

    fn delete(&self, url: &Path) -> io::Result<()> {
        self.delete_many(&[url.into()])
    }

    fn delete_many(&self, urls: &[PathBuf]) -> io::Result<()> {
        urls.first()
            .map_or(Ok(()), |first| self.change(first, Change::Delete(urls.into())).map(drop))
    }
}

struct Sending(Client, PathBuf, Vec<u8>);

impl Write for Sending {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.2.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Sending {
    fn finish(self: Box<Self>) -> io::Result<()> {
        let is_new = self.0.create_exclusively(&self.1, &self.2)?;
        is_new.then_some(()).ok_or(io::ErrorKind::AlreadyExists.into())
    }
}
