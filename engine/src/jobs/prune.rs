//! Deletes the backups that a policy does not keep.

use std::{collections::BTreeMap, fs, path::Path, time::SystemTime};

use serde::Serialize;

use super::{
    ask_container,
    input::of_archive,
    list::{Backup, by_manifests, stored},
    verify,
};
use crate::{
    archive::{Stored, is_url},
    container::Facts,
    error::{Cause, Error},
    ids::{ClusterId, MemberId},
    member,
    progress::Progress,
    shelf::Policy,
    staging::{IoError, sync_directory},
};

/// What to keep.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the backups are read.
    pub reading: member::Options,
    /// The rules, which apply to each cluster on its own.
    pub policy: Policy,
    /// Whether to decide without deleting anything.
    pub dry_run: bool,
}

/// What happened to the backups, or would happen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Pruned {
    /// Whether this was a dry run, which deletes nothing.
    pub dry_run: bool,
    /// All backups, the oldest first.
    pub backups: Vec<Decided>,
}

/// A backup, and what happened to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Decided {
    /// The backup.
    #[serde(flatten)]
    pub backup: Backup,
    /// Whether it was deleted, or would be deleted.
    pub removed: bool,
    /// Why it stays.
    pub reasons: Vec<&'static str>,
}

/// Deletes compressed snapshots in `dir` by the times in their manifests. It never deletes a file without a readable
/// manifest, or the newest sound backup of a cluster.
///
/// A damaged backup must not take the place of a sound one, so the job verifies the newest backup of each cluster. It
/// compares the other ones that a rule keeps with their checksums, unless they are in an object store.
///
/// # Errors
/// If the policy is empty, the directory cannot be read, or a backup cannot be deleted.
pub fn prune(dir: &Path, options: &Options, progress: &dyn Progress) -> Result<Pruned, Error> {
    if options.policy.is_empty() {
        return Err(Cause::Option("no rule keeps a backup, so nothing was removed".into()).into());
    }
    let undecided =
        |(file, backup)| (file, Decided { backup, removed: false, reasons: Vec::new() });
    let listed = by_manifests(dir, &options.reading, progress)?;
    let (files, mut backups): (Vec<_>, Vec<_>) = listed.into_iter().map(undecided).unzip();
    let mut clusters: BTreeMap<_, Vec<&mut Decided>> = BTreeMap::new();
    for one in backups.iter_mut().rev() {
        match &one.backup.facts {
            Some(facts) => clusters.entry(cluster(facts)).or_default().push(one),
            None => one.leave(),
        }
    }
    clusters.into_values().try_for_each(|backups| decide(backups, options, progress))?;
    for (file, _) in files.iter().zip(&backups).filter(|(_, one)| one.removed && !options.dry_run) {
        progress.go_on()?;
        remove(file, &options.reading)?;
    }
    if !options.dry_run && !is_url(dir) && backups.iter().any(|one| one.removed) {
        sync_directory(dir)?;
    }
    Ok(Pruned { dry_run: options.dry_run, backups })
}

/// Tells clusters apart. A plain snapshot has no cluster id, but it lists the members.
fn cluster(facts: &Facts) -> Result<ClusterId, Vec<MemberId>> {
    facts.cluster_id.ok_or_else(|| facts.members.clone())
}

/// Applies the policy to the backups of one cluster, which are sorted with the newest first.
fn decide(
    mut backups: Vec<&mut Decided>,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let now = SystemTime::now().into();
    let (mut at, mut has_sound) = (0, false);
    'again: loop {
        let times: Vec<_> = backups.iter().map(|one| one.backup.time).collect();
        for (one, reasons) in backups.iter_mut().zip(options.policy.reasons(&times, now)) {
            (one.removed, one.reasons) = (reasons.is_empty(), reasons);
        }
        // An old snapshot that was compressed only lately has a late time.
        let highest = backups.iter_mut().rev().max_by_key(|one| one.backup.revision);
        if let Some(one) = highest.filter(|one| one.removed) {
            (one.removed, one.reasons) = (false, vec!["highest revision"]);
        }
        while let Some(one) = backups.get_mut(at) {
            if !(one.removed || has_sound && is_url(&one.backup.path)) {
                if !one.check(!has_sound, &options.reading, progress)? {
                    backups.remove(at).leave();
                    continue 'again;
                }
                has_sound |= one.backup.time <= now;
            }
            at += 1;
        }
        return Ok(());
    }
}

impl Decided {
    /// Returns whether the backup is sound. Unless it is to be verified `completely`, its checksums decide.
    fn check(
        &mut self,
        completely: bool,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<bool, Error> {
        let backup = &mut self.backup;
        let is_sound = if completely {
            let options = verify::Options { reading: reading.clone(), against_log: false };
            verify::verify(&backup.path, &options, progress).map(|verified| verified.answer.sound)
        } else {
            let sound = ask_container(&backup.path, reading, progress, |container, _, _| {
                Ok(container.check(progress)?.findings.is_empty().then_some(()))
            });
            sound.map(|sound| sound.is_some())
        };
        match is_sound {
            Ok(is_sound) => backup.damaged = !is_sound,
            Err(error) => backup.note(error)?,
        }
        Ok(!backup.damaged && backup.problem.is_none())
    }

    /// Keeps a backup that counts for no rule.
    fn leave(&mut self) {
        let reason = match self.backup {
            Backup { damaged: true, .. } => "damaged",
            Backup { problem: Some(_), .. } => "cannot be read",
            _ => "no readable manifest",
        };
        (self.removed, self.reasons) = (false, vec![reason]);
    }
}

fn remove(file: &Stored, reading: &member::Options) -> Result<(), Error> {
    let path = &file.path;
    if let Some(stores) = reading.unpacking.stores_for(path)? {
        return stores.delete(path).map_err(of_archive(path));
    }
    // Scripts that name backups by the weekday replace the oldest one with the newest.
    if stored(path, reading)?.is_some_and(|now| now != *file) {
        let message = "the file was replaced after its manifest was read, so it was not removed";
        return Err(Error::new(Cause::Option(message.into())).at(path));
    }
    Ok(fs::remove_file(path).map_err(IoError::at("remove", path))?)
}
