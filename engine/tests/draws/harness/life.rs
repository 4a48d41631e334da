//! A recorded life: the clients' tree of moments, and the files that the servers left.

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use serde::Deserialize;

use super::{draw::is_log, state::State};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../testdata/lives");
const KUBERNETES: &str = "kubernetes";

/// The state after an acknowledged write, a restore or an empty start.
#[derive(Deserialize)]
pub struct Moment {
    parent: Option<usize>,
    pub revision: i64,
    /// The log, term and index of the write.
    pub entry: Option<(u64, u64, u64)>,
    pub changes: BTreeMap<String, Option<String>>,
    #[serde(skip)]
    pub state: State,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Dir,
    Db,
    Snapshot,
    Compressed,
    Archive,
}

/// Contents by their path in the life.
pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// What one path of `recover` names.
#[derive(Deserialize)]
pub struct Input {
    pub path: PathBuf,
    pub kind: Kind,
    /// Number of restores, forced starts and empty starts before it.
    pub history: u64,
    /// Which of the life's raft logs it belongs to.
    pub log: u64,
    /// Where the clients were when it was copied. A member or its db may be behind.
    pub moment: usize,
    /// For each base and piece of an archive, the moment at its end.
    #[serde(default)]
    pub parts: BTreeMap<PathBuf, usize>,
    /// The last raft index of the cluster at that time. Only the life of Kubernetes records it.
    #[serde(default)]
    pub index: u64,
    /// The same for the ids of the members.
    #[serde(default)]
    pub members: Vec<u64>,
    /// Logs lack the zeros at their ends.
    #[serde(skip)]
    pub files: Files,
    /// The length of each log with its zeros, if the server had small segments.
    #[serde(skip)]
    pub log_bytes: BTreeMap<PathBuf, u64>,
}

impl Input {
    pub fn is_directory(&self) -> bool {
        matches!(self.kind, Kind::Dir | Kind::Archive)
    }
}

#[derive(Deserialize)]
pub struct Life {
    #[serde(skip)]
    pub name: String,
    /// Parents come before their children.
    pub moments: Vec<Moment>,
    /// In the order in which they were copied.
    pub inputs: Vec<Input>,
    /// The moment of each [`Moment::entry`].
    #[serde(skip)]
    pub by_entry: BTreeMap<(u64, u64, u64), usize>,
}

impl Life {
    /// The lives with one client, sorted by name.
    pub fn small() -> Vec<Self> {
        let files = Path::new(FOLDER).read_dir().unwrap();
        let mut files = Vec::from_iter(files.map(|it| it.unwrap().file_name()));
        files.sort();
        let names = files.iter().filter_map(|it| it.to_str()?.strip_suffix(".tar.zst"));
        names.filter(|name| *name != KUBERNETES).map(Self::read).collect()
    }

    /// The life with an API server and a controller manager.
    pub fn kubernetes() -> &'static Self {
        static LIFE: LazyLock<Life> = LazyLock::new(|| Life::read(KUBERNETES));
        &LIFE
    }

    fn read(name: &str) -> Self {
        let path = format!("{FOLDER}/{name}.tar.zst");
        let mut files = Files::new();
        let mut packed = tar::Archive::new(zstd::Decoder::new(File::open(path).unwrap()).unwrap());
        for mut entry in packed.entries().unwrap().map(Result::unwrap) {
            if entry.header().entry_type().is_file() {
                let path = entry.path().unwrap().strip_prefix(".").unwrap().to_owned();
                entry.read_to_end(files.entry(path).or_default()).unwrap();
            }
        }
        let mut life: Self = serde_json::from_slice(&files[Path::new("record.json")]).unwrap();
        life.name = name.to_owned();
        let has_indexes = life.inputs.iter().any(|input| input.index > 0);
        assert!(has_indexes || name != KUBERNETES, "the record of {name} lacks its raft indexes");
        for (path, mut bytes) in files {
            if let Some(input) = life.inputs.iter_mut().find(|it| path.starts_with(&it.path)) {
                if name == KUBERNETES && is_log(&path) {
                    input.log_bytes.insert(path.clone(), bytes.len() as u64);
                    bytes.truncate(bytes.iter().rposition(|it| *it != 0).map_or(0, |at| at + 1));
                    bytes.shrink_to_fit();
                }
                input.files.insert(path, bytes);
            }
        }
        for n in 1..life.moments.len() {
            let moment = &life.moments[n];
            let mut state = life.moments[moment.parent.unwrap()].state.clone();
            for (item, value) in &moment.changes {
                match value {
                    Some(value) => state.insert(item.clone(), value.clone()),
                    None => state.remove(item),
                };
            }
            life.by_entry.extend(moment.entry.map(|entry| (entry, n)));
            life.moments[n].state = state;
        }
        life
    }

    /// `moment` and its ancestors, the newest first.
    pub fn lineage(&self, moment: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(moment), |n| self.moments[*n].parent)
    }

    /// Whether `later` has every write of `earlier`. A restore or an empty start is no write.
    pub fn contains(&self, later: usize, earlier: usize) -> bool {
        let write = self.lineage(earlier).find(|n| self.moments[*n].entry.is_some()).unwrap_or(0);
        self.lineage(later).find(|n| *n <= write) == Some(write)
    }

    /// The writes that lead from `earlier` to its descendant `later`.
    pub fn writes_between(&self, earlier: usize, later: usize) -> impl Iterator<Item = usize> {
        let between = self.lineage(later).take_while(move |n| *n > earlier);
        between.filter(|n| self.moments[*n].entry.is_some())
    }

    /// The restore that ended the log of `moment`. An empty start is none.
    pub fn restore_after(&self, moment: usize) -> Option<usize> {
        let next = (moment + 1..self.moments.len()).find(|n| self.moments[*n].entry.is_none());
        next.filter(|n| self.moments[*n].parent != Some(0))
    }

    /// The moments that have this state.
    pub fn with_state(&self, state: &State) -> Vec<usize> {
        (0..self.moments.len()).filter(|n| self.moments[*n].state == *state).collect()
    }

    /// The number and the revision of each moment, such as `#12r9`.
    pub fn words(&self, moments: &[usize]) -> String {
        let words: Vec<_> =
            moments.iter().map(|n| format!("#{n}r{}", self.moments[*n].revision)).collect();
        if words.is_empty() { "none".into() } else { words.join("+") }
    }
}
