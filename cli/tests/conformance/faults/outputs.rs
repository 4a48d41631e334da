//! Describes the outputs of a command in `out`, and checks that none of them is half-written.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::Result;
use etcdsnap_engine::internal::crc32c::Crc32c;

use crate::support::{files::entries, workdir::Desk};

/// A broken promise.
#[derive(Debug)]
pub enum Violation {
    Torn(PathBuf),
    NoWal,
    Lost,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Torn(name) => write!(f, "{} is neither as before nor complete", name.display()),
            Self::NoWal => f.write_str("a data dir lacks its WAL"),
            Self::Lost => f.write_str("the command succeeded, but its result is not on the disk"),
        }
    }
}

impl std::error::Error for Violation {}

/// Checks that each output is as it was `before` the command, or as it is `after` a run without a fault.
pub fn check_whole<T: PartialEq>(
    now: &BTreeMap<PathBuf, T>,
    before: &BTreeMap<PathBuf, T>,
    after: &BTreeMap<PathBuf, T>,
) -> Result<(), Violation> {
    for name in now.keys().chain(before.keys()) {
        if ![before.get(name), after.get(name)].contains(&now.get(name)) {
            return Err(Violation::Torn(name.clone()));
        }
    }
    let (data, wal) = (Path::new("data"), Path::new("wal"));
    if now.get(data) != before.get(data) && now.get(wal) != after.get(wal) {
        return Err(Violation::NoWal);
    }
    Ok(())
}

pub fn is_temporary(name: &str) -> bool {
    name.contains(".tmp-")
}

/// Returns the output that a path in `out` belongs to. The directories above an output belong to none.
pub fn output_of(name: &Path) -> Option<PathBuf> {
    let top = name.iter().find(|part| !part.as_encoded_bytes().starts_with(b"parent-"))?;
    // The manifests in the directory of all members are outputs of their own.
    let is_manifest = top == "all" && name.extension().is_some_and(|end| end == "yaml");
    Some(if is_manifest { name.into() } else { top.into() })
}

/// What is in `out`.
pub struct State {
    /// A description of the content of each output.
    pub outputs: BTreeMap<PathBuf, String>,
    pub temporary: BTreeSet<String>,
}

impl State {
    pub fn of(desk: &Desk) -> Result<Self> {
        let mut state = Self { outputs: BTreeMap::new(), temporary: BTreeSet::new() };
        let out = desk.dir.join("out");
        for (path, is_dir) in entries(&out)? {
            let name = path.strip_prefix(&out)?;
            if let Some(part) =
                name.iter().filter_map(|part| part.to_str()).find(|part| is_temporary(part))
            {
                state.temporary.insert(part.to_owned());
            } else if let Some(output) = output_of(name) {
                let content = if is_dir { String::new() } else { content(desk, &path)? };
                *state.outputs.entry(output).or_default() +=
                    &format!("{} {content}\n", name.display());
            }
        }
        // Metrics are meant to record a failure.
        state.outputs.retain(|_, content| !content.contains("etcdsnap_save_failed"));
        Ok(state)
    }
}

/// Describes a file without what differs from run to run: times, and the randomness of encryption.
fn content(desk: &Desk, path: &Path) -> Result<String> {
    let extension = path.extension().and_then(|end| end.to_str());
    match extension {
        Some("age") => desk.ok(&format!("age -d -i in/key '{}' | cksum", path.display())),
        // A state file may have a note about a backup that was not verified.
        Some("json") => {
            let state = serde_json::from_slice::<serde_json::Value>(&fs::read(path)?)?.to_string();
            Ok(format!(
                "{:?}",
                [r#""verified":""#, r#""damaged":true"#].map(|mark| state.matches(mark).count())
            ))
        }
        Some("prom") => Ok(fs::read_to_string(path)?
            .replace("success 0\n", "failed\n")
            .replace(|letter: char| letter.is_ascii_digit() || letter == '.', "")),
        _ => {
            // The rest of a new segment is 64 MB of allocated space.
            let limit = if extension == Some("wal") { 1 << 16 } else { u64::MAX };
            let (mut bytes, mut crc) = (Vec::new(), Crc32c::new());
            fs::File::open(path)?.take(limit).read_to_end(&mut bytes)?;
            crc.update(&bytes);
            Ok(format!("{} {}", path.metadata()?.len(), crc.value()))
        }
    }
}
