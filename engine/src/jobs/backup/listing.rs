//! What the names in a folder of backups show: pairs, leftovers, and the backups of other runs.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use serde::Serialize;

use crate::{
    base::collections::{CollectTree, StableSort},
    base::staging::{final_name, is_abandoned},
    base::time::Time,
    error::Error,
    input::archive::{Listed, Stored, Unpacking},
    input::shelf::{
        CONCURRENT_BACKUP_WINDOW, GeneratedName, Policy, RetentionCandidate, RetentionPlan,
        Suspect, backup_of, node_files_path_of,
    },
    jobs::reading::{input::archive_error_at, json},
};

/// No run takes this long. A lock alone does not show a run on another machine.
const ABANDONED: Duration = Duration::from_secs(24 * 3600);

/// A later backup has a lower revision, as after an empty start or a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Fall {
    /// The last backup with the higher revision. Pruning never removes it.
    #[serde(serialize_with = "json::path")]
    pub before: PathBuf,
    /// Its revision.
    pub from: i64,
    /// The first backup with a lower revision.
    #[serde(serialize_with = "json::path")]
    pub after: PathBuf,
    /// Its revision.
    pub to: i64,
}

impl Fall {
    fn between(before: &(GeneratedName, &Stored), after: &(GeneratedName, &Stored)) -> Self {
        let (from, to) = (before.0.revision, after.0.revision);
        Self { before: before.1.path.clone(), from, after: after.1.path.clone(), to }
    }
}

/// The files directly in a folder.
pub(super) struct Listing(BTreeMap<PathBuf, Stored>);

impl Listing {
    pub fn of(dir: &Path, unpacking: &Unpacking) -> Result<Self, Error> {
        let files = unpacking.list_folder(dir, Listed::Files).map_err(archive_error_at(dir))?.files;
        Ok(Self(files.into_iter().map(|file| (file.path.clone(), file)).collect_map()))
    }

    pub fn get(&self, path: &Path) -> Option<&Stored> {
        self.0.get(path)
    }

    pub fn node_files(&self, backup: &Path) -> Option<&Stored> {
        self.get(&node_files_path_of(backup))
    }

    fn named(&self) -> impl Iterator<Item = (GeneratedName, &Stored)> {
        self.0.values().filter_map(|file| Some((GeneratedName::of(&file.path)?, file)))
    }

    /// Whether a run at the same time has saved a backup for which it may have pruned `new`.
    pub fn supersedes(&self, new: GeneratedName) -> bool {
        self.named().any(|(other, _)| {
            (other.cluster, other.suspect) == (new.cluster, None)
                && (other.revision, other.time) > (new.revision, new.time)
                && (new.time.minus(CONCURRENT_BACKUP_WINDOW)
                    ..new.time.plus(CONCURRENT_BACKUP_WINDOW))
                    .contains(&other.time)
        })
    }

    /// The falls in the cluster of `new`.
    pub fn falls(&self, new: GeneratedName) -> Vec<Fall> {
        let mut own = Vec::from_iter(self.named().filter(|(it, _)| it.cluster == new.cluster));
        own.stable_sort_by_key(|(name, _)| std::cmp::Reverse((name.time, name.revision)));
        let candidates = Vec::from_iter(own.iter().map(|(name, file)| RetentionCandidate {
            time_by_writer_clock: name.time,
            taken_at: None,
            stored_at: file.modified,
            revision: Some(name.revision),
            member: None,
            reason_to_exempt_from_policy: name.suspect.map(Suspect::as_str),
            has_node_files: false,
            was_just_saved: *name == new,
        }));
        let falls = RetentionPlan::new(&candidates, &Policy::default(), new.time)
            .revision_drops
            .into_iter();
        falls.filter_map(|it| Some(Fall::between(own.get(it.0)?, own.get(it.1)?))).collect()
    }

    /// A cluster that starts empty may get a new id. Only its first backup shows that, because two clusters may share a folder.
    pub fn fall_to_new_cluster(&self, new: GeneratedName) -> Option<Fall> {
        let (own, others): (Vec<_>, Vec<_>) = self
            .named()
            .filter(|(name, _)| name.suspect.is_none() && name.time <= new.time)
            .partition(|(name, _)| name.cluster == new.cluster);
        let last = others.iter().max_by_key(|(name, _)| (name.time, name.revision))?;
        let [first] = own.as_slice() else { return None };
        (first.0.revision < last.0.revision).then(|| Fall::between(last, first))
    }

    /// Node files whose backup is gone. They stay unless their cluster has a later pair: they may be the last copy of its keys.
    pub fn orphans(&self) -> impl Iterator<Item = (GeneratedName, &Stored)> {
        self.0.values().filter_map(|file| {
            let name =
                GeneratedName::of(&backup_of(&file.path).filter(|it| self.get(it).is_none())?)?;
            let is_later_pair = |(other, backup): (GeneratedName, &Stored)| {
                other.cluster == name.cluster
                    && other.time > name.time.plus(CONCURRENT_BACKUP_WINDOW)
                    && self.node_files(&backup.path).is_some()
            };
            self.named().any(is_later_pair).then_some((name, file))
        })
    }

    /// The temporary files of runs that were killed long ago.
    pub fn abandoned(&self) -> impl Iterator<Item = (GeneratedName, &Stored)> {
        let long_ago = Time::from(SystemTime::now()).minus(ABANDONED);
        self.0.values().filter_map(move |file| {
            let target = Path::new(str::from_utf8(final_name(file.path.file_name()?)?).ok()?);
            let name = GeneratedName::of(backup_of(target).as_deref().unwrap_or(target))?;
            (file.modified < long_ago && is_abandoned(&file.path)).then_some((name, file))
        })
    }
}
