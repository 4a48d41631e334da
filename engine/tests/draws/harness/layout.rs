//! What people do to an input: they rename a part, put a copy beside it, pack it, or lock themselves out.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use fastrand::Rng;

use super::{
    draw::{Drawn, is_segment},
    life::{Input, Kind, Life},
};

/// Where the files of an input lie. Paths are those of the life.
#[derive(Default, PartialEq)]
pub struct Layout {
    /// The old and the new path of a file or a directory.
    pub moved: Option<(PathBuf, PathBuf)>,
    /// Whether it was moved into the input before it, so that `recover` does not get its path.
    pub is_copy: bool,
    /// A path after the move, and its mode.
    pub unreadable: Option<(PathBuf, u32)>,
    /// The extension of the archive: `tar` or `tar.gz`.
    pub packed: Option<&'static str>,
    /// Whether segments lack most of their zeros, which would take most of the time of a packed draw.
    pub has_short_segments: bool,
}

impl Layout {
    /// The path of a file after the move.
    pub fn place(&self, path: &Path) -> PathBuf {
        let moved = self
            .moved
            .as_ref()
            .and_then(|(old, new)| Some(new.iter().chain(path.strip_prefix(old).ok()?).collect()));
        moved.unwrap_or_else(|| path.to_owned())
    }

    pub fn words(&self) -> String {
        let verb = if self.is_copy { "cp" } else { "mv" };
        let inner = |path: &Path| PathBuf::from_iter(path.iter().skip(2)).display().to_string();
        let words = [
            self.moved.as_ref().map(|(old, new)| format!(" {verb}:{}>{}", inner(old), inner(new))),
            self.unreadable.as_ref().map(|(path, mode)| format!(" chmod{mode:o}:{}", inner(path))),
            self.packed.map(|extension| format!(" {extension}")),
        ];
        words.into_iter().flatten().collect()
    }
}

/// Returns `host` in another layout, and then the copy that lies in it, if any.
pub fn rearranged<'l>(life: &'l Life, mut host: Drawn<'l>, rng: &mut Rng) -> Vec<Drawn<'l>> {
    let (input, mut copy) = (host.input, None);
    match (input.kind, rng.u32(..5)) {
        (Kind::Dir, 0) => {
            let part = part(input, rng);
            let new = unused(input, input.path.join(other_name(&part, rng)));
            host.layout.moved = Some((input.path.join(&part), new));
        }
        (Kind::Dir, 1 | 2) => copy = Some(copy_into(life, input, rng)),
        _ => {}
    }
    let mut all = Vec::from_iter([host].into_iter().chain(copy));
    let is_moved = all.iter().any(|one| one.layout.moved.is_some());
    match rng.u32(..if is_moved { 7 } else { 3 }) {
        0 if cfg!(unix) => all[0].layout.unreadable = unreadable(&all, rng),
        1 | 2 if input.is_directory() || all[0].damage.is_none() => {
            all[0].layout.packed = rng.choice(["tar", "tar.gz"]);
            all.iter_mut().for_each(|one| one.layout.has_short_segments = true);
        }
        _ => {}
    }
    all
}

/// The path of a part within a data dir.
fn part(dir: &Input, rng: &mut Rng) -> String {
    let segment = rng.choice(Vec::from_iter(dir.files.keys().filter(|it| is_segment(it))));
    let segment = segment.unwrap().strip_prefix(&dir.path).unwrap().to_str().unwrap();
    rng.choice(["member", "member/snap", "member/wal", "member/snap/db", segment]).unwrap().into()
}

fn other_name(part: &str, rng: &mut Rng) -> String {
    match rng.u32(..4) {
        0 => format!("saved/{}", part.rsplit('/').next().unwrap()),
        1 if is_segment(part.as_ref()) => format!("{part}.broken"),
        _ => format!("{part}{}", rng.choice([".bak", ".old", "-copy", "_2", "~"]).unwrap()),
    }
}

/// A server may have taken the name `*.broken` already.
fn unused(dir: &Input, mut path: PathBuf) -> PathBuf {
    if dir.files.contains_key(&path) {
        path.as_mut_os_string().push(".1");
    }
    path
}

/// A backup or a part of a dir, from shortly before or after `host`.
fn copy_into<'l>(life: &'l Life, host: &Input, rng: &mut Rng) -> Drawn<'l> {
    let at = life.inputs.iter().position(|it| it.path == host.path).unwrap();
    let near = life.inputs.iter().skip(at.saturating_sub(6)).take(13);
    let source = rng.choice(Vec::from_iter(near.filter(|it| it.kind != Kind::Archive))).unwrap();
    let (old, new) = if source.kind == Kind::Dir {
        let part = part(source, rng);
        (source.path.join(&part), host.path.join(other_name(&part, rng)))
    } else {
        let folder = rng.choice(["", "", "member/", "member/snap/", "saved/"]).unwrap();
        let name = if source.kind == Kind::Compressed { "backup.db.zst" } else { "backup.db" };
        (source.path.clone(), host.path.join(format!("{folder}{name}")))
    };
    let mut copy = Drawn::sound(source);
    copy.files.to_mut().retain(|path, _| path.starts_with(&old));
    copy.layout =
        Layout { moved: Some((old, unused(host, new))), is_copy: true, ..Layout::default() };
    copy
}

/// A file, or a directory that cannot be listed, entered, or either.
fn unreadable(all: &[Drawn<'_>], rng: &mut Rng) -> Option<(PathBuf, u32)> {
    let one = all.last()?;
    let files = one.files.keys().filter(|it| it.extension().is_none_or(|it| it != "snap"));
    let file = one.layout.place(rng.choice(Vec::from_iter(files))?);
    let within = file.ancestors().take_while(|it| it.starts_with(&all[0].input.path));
    let path = rng.choice(Vec::from_iter(within.chain([&*file])))?;
    Some((path.to_owned(), if path == file { 0 } else { rng.choice([0, 0o311, 0o644])? }))
}

/// Packs `path` into a folder of its own, because the engine looks beside a path.
pub fn pack(path: &Path, extension: &str) -> PathBuf {
    let (folder, name) =
        (path.parent().unwrap().with_extension("packed"), path.file_name().unwrap());
    fs::create_dir(&folder).unwrap();
    let mut tar = tar::Builder::new(Vec::new());
    append(&mut tar, path, name.as_ref());
    let packed = folder.join(name).with_extension(extension);
    let file = File::create_new(&packed).unwrap();
    let mut out: Box<dyn Write> = match extension {
        "tar" => Box::new(file),
        _ => Box::new(flate2::write::GzEncoder::new(file, flate2::Compression::fast())),
    };
    out.write_all(&tar.into_inner().unwrap()).unwrap();
    packed
}

fn append(tar: &mut tar::Builder<Vec<u8>>, path: &Path, name: &Path) {
    tar.append_path_with_name(path, name).unwrap();
    if path.is_dir() {
        let mut names = Vec::from_iter(path.read_dir().unwrap().map(|it| it.unwrap().file_name()));
        // Arbitrary like the order of a file system, but the same on every machine.
        names.sort_by_key(|it| crc32fast::hash(name.join(it).as_os_str().as_encoded_bytes()));
        names.iter().for_each(|it| append(tar, &path.join(it), &name.join(it)));
    }
}
