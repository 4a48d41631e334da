//! Finds the other programs and their versions.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};

/// Another program.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its usual name.
    pub name: &'static str,
    /// Where it is installed.
    pub path: PathBuf,
    /// The first line that it prints as its version; empty if it prints none.
    pub banner: String,
}

impl Peer {
    fn at(name: &'static str, path: PathBuf) -> Self {
        let has_subcommand = ["etcdutl", "etcdctl", "bbolt", "openssl"].contains(&name);
        let banner = first_line(&path, if has_subcommand { "version" } else { "--version" });
        // curl and OpenSSL go on to list their libraries.
        let end = banner.find(" libcurl").or_else(|| banner.find(" (Library"));
        let banner = banner[..end.unwrap_or(banner.len())].to_owned();
        Self { name, path, banner }
    }

    /// Returns the version, such as `3.7.3`, or an empty text if it is unknown.
    pub fn version(&self) -> &str {
        let mut words = self.banner.split([' ', ',']).map(|word| word.trim_start_matches('v'));
        words.find(|word| word.starts_with(char::is_numeric) && word.contains('.')).unwrap_or("")
    }

    /// Whether its `snapshot restore` has `--bump-revision`, which came with 3.4.27 and 3.5.10.
    pub fn can_bump(&self) -> bool {
        let patch = self.version().rsplit('.').next().and_then(|patch| patch.parse::<u32>().ok());
        let is_before = |minor, first| self.is_of_line(minor) && patch.is_some_and(|it| it < first);
        !is_before(4, 27) && !is_before(5, 10)
    }

    /// Whether this program belongs to the release line 3.`minor` of etcd.
    pub fn is_of_line(&self, minor: u8) -> bool {
        self.version().starts_with(&format!("3.{minor}."))
    }
}

/// The programs of one installation of etcd; `None` for those that it lacks.
#[derive(Clone, Debug)]
pub struct Installation {
    /// The server.
    pub etcd: Option<Peer>,
    /// The client.
    pub etcdctl: Option<Peer>,
    /// The tool for files: etcdutl, or etcdctl in 3.4.
    pub tool: Option<Peer>,
}

impl Installation {
    fn of(find: impl Fn(&'static str) -> Option<Peer>) -> Self {
        let [etcd, etcdctl, etcdutl] = ["etcd", "etcdctl", "etcdutl"].map(find);
        let tool = etcdutl.or_else(|| etcdctl.clone().filter(|etcdctl| etcdctl.is_of_line(4)));
        Self { etcd, etcdctl, tool }
    }
}

/// All programs to compare with.
#[derive(Clone, Debug)]
pub struct Peers {
    /// The installations of etcd, in the order in which the caller named them.
    pub installations: Vec<Installation>,
    others: Vec<Peer>,
}

/// The programs that only show how fast the machine or the server is. They do not do the work of a job.
pub const YARDSTICKS: [&str; 4] = ["openssl", "sha256sum", "cat", "curl"];

/// The programs that do not come with etcd.
const OTHERS: [&str; 6] = ["bbolt", "zstd", "openssl", "sha256sum", "cat", "curl"];

impl Peers {
    /// Takes each of `dirs` as an installation of etcd, or `PATH` if there are none. Looks for the other programs on
    /// `PATH`.
    ///
    /// # Errors
    /// If one of `dirs` has none of etcd's programs.
    pub fn find(dirs: &[PathBuf]) -> Result<Self> {
        let installed = |name| Some(Peer::at(name, on_path(name)?));
        let mut installations = Vec::new();
        for dir in dirs {
            let found = Installation::of(|name| {
                dir.join(name).is_file().then(|| Peer::at(name, dir.join(name)))
            });
            ensure!(
                found.etcd.is_some() || found.tool.is_some() || found.etcdctl.is_some(),
                "{}: expected a directory with etcd, etcdutl or etcdctl",
                dir.display()
            );
            installations.push(found);
        }
        if dirs.is_empty() {
            installations.push(Installation::of(installed));
        }
        Ok(Self { installations, others: OTHERS.into_iter().filter_map(installed).collect() })
    }

    /// Returns the tool for files of each installation.
    pub fn tools(&self) -> impl Iterator<Item = &Peer> {
        self.installations.iter().flat_map(|one| &one.tool)
    }

    /// Returns the client of each installation.
    pub fn etcdctls(&self) -> impl Iterator<Item = &Peer> {
        self.installations.iter().flat_map(|one| &one.etcdctl)
    }

    /// Returns the tools, the other programs and the servers.
    pub fn all(&self) -> impl Iterator<Item = &Peer> {
        self.tools().chain(&self.others).chain(self.installations.iter().flat_map(|one| &one.etcd))
    }

    /// Returns the first program with this name.
    pub fn named(&self, name: &str) -> Option<&Peer> {
        self.all().chain(self.etcdctls()).find(|peer| peer.name == name)
    }

    /// Returns the names of the programs that were not found.
    pub fn missing(&self) -> impl Iterator<Item = &'static str> {
        let names = ["etcdutl", "etcd", "etcdctl"].into_iter().chain(OTHERS);
        names.filter(|name| self.named(name).is_none())
    }
}

/// Finds a program on `PATH`.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let dirs = std::env::var_os("PATH")?;
    std::env::split_paths(&dirs).map(|dir| dir.join(name)).find(|file| file.is_file())
}

/// Returns the first line that `program` prints for `arg`, or an empty text.
pub fn first_line(program: &Path, arg: &str) -> String {
    let said = Command::new(program).arg(arg).output().map(|said| said.stdout).unwrap_or_default();
    let text = String::from_utf8_lossy(&said);
    // zstd puts stars around its version.
    text.lines().next().unwrap_or_default().trim_matches([' ', '*']).to_owned()
}
