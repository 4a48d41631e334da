//! The forms of an input. etcd's tools read only a plain file, so their users first unpack a backup, or take the db of a data dir.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use anyhow::{Result, bail, ensure};
use etcdsnap_engine::{
    datadir::{Kind, MemberFiles},
    jobs::Input,
    member,
};

use super::{contender::Contender, jobs::Job};

/// The programs that read a database, and not just bytes.
const TOOLS: [&str; 3] = ["etcdutl", "etcdctl", "bbolt"];

/// The form of an input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Form {
    /// A snapshot or a db file.
    Plain,
    /// A compressed one.
    Compressed,
    /// An encrypted one, with the flags that name its keys. age takes the same.
    Encrypted(Vec<OsString>),
    /// A data dir or a member dir.
    Member { db: PathBuf, segments: Vec<PathBuf> },
}

impl Form {
    /// Fails for a directory that is no stopped member.
    pub fn of(path: &Path, opened: &Input, reading: &member::Options) -> Result<Self> {
        if path.is_dir() {
            let Some((_, member)) = &opened.located().member else {
                bail!("{}: name a backup file or a data dir", path.display());
            };
            ensure!(
                !opened.is_running(),
                "{}: a server is running on it; measure a backup, or a copy of the stopped member",
                path.display()
            );
            let files = MemberFiles::list(&std::path::absolute(member)?, None)?;
            let segments = files.segments.into_iter().map(|(_, path)| path).collect();
            return Ok(Self::Member { db: files.db, segments });
        }
        let keys = reading.unpacking.identities.files().iter();
        Ok(match opened.unpacked().and_then(|unpacked| unpacked.kind) {
            Some(Kind::Encrypted) => {
                Self::Encrypted(keys.flat_map(|file| ["--identity".into(), file.into()]).collect())
            }
            Some(_) => Self::Compressed,
            None => Self::Plain,
        })
    }

    /// The files that the jobs read.
    pub fn files<'f>(&'f self, given: &'f Path) -> Vec<&'f Path> {
        match self {
            Self::Member { db, segments } => {
                [db].into_iter().chain(segments).map(AsRef::as_ref).collect()
            }
            _ => vec![given],
        }
    }

    /// Changes a job that takes `given` for a plain file.
    pub fn adapt(
        &self,
        mut job: Job,
        given: &Path,
        work: &Path,
        decrypting_flags: &[OsString],
    ) -> Job {
        if let Self::Encrypted(keys) = self {
            let flags = &[keys, decrypting_flags].concat();
            job.ours = job.ours.with(flags);
            job.beside.iter_mut().for_each(|(.., restore)| restore.extend_from_slice(flags));
        }
        job.peers =
            job.peers.into_iter().filter_map(|peer| self.for_peer(peer, given, work)).collect();
        job
    }

    /// Returns `None` if the program cannot do the same work.
    fn for_peer(&self, peer: Contender, given: &Path, work: &Path) -> Option<Contender> {
        let (name, script, keys) = match self {
            Self::Plain => return Some(peer),
            _ if !peer.commands.iter().flatten().any(|word| word == given) => return Some(peer),
            _ if !TOOLS.contains(&peer.who.as_str()) => return None,
            Self::Member { db, .. } => {
                let skip = (peer.subcommand() == "snapshot restore").then_some("--skip-hash-check");
                return Some(reading(peer, given, db).with(skip));
            }
            Self::Compressed => ("zstd -d", r#"zstd -d < "$1" > "$0""#, &[][..]),
            // age takes a passphrase only from a terminal.
            Self::Encrypted(keys) if keys.is_empty() => return None,
            Self::Encrypted(keys) => {
                ("age -d | zstd -d", r#"age -d "$@" | zstd -d > "$0""#, &keys[..])
            }
        };
        let plain = work.join("plain.db");
        let shell = ["/bin/sh".into(), "-c".into(), script.into(), OsString::from(&plain)];
        let unpack = [&shell[..], keys, &[given.into()]].concat();
        let mut peer = Contender { unpack: Some((name, unpack)), ..reading(peer, given, &plain) };
        peer.outputs.push(plain);
        Some(peer)
    }
}

/// The same commands with `file` in the place of `given`.
pub fn reading(mut peer: Contender, given: &Path, file: &Path) -> Contender {
    let words = peer.commands.iter_mut().flatten();
    words.filter(|word| *word == given).for_each(|word| *word = file.into());
    peer
}
