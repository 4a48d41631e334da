//! Keeps a restore from repeating the revisions of an earlier one.
//!
//! The automatic bump depends only on the input, so that nodes which restore separately agree. The
//! backups beside the input and the data dirs at the target show whether it is enough.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use super::Options;
use crate::{
    base::memory_watch::MemoryWatch,
    base::{progress::Progress, staging::parent, time::Time},
    error::{Error, Hint},
    input::timelines::BackupFacts,
    input::{
        member::nearby::{self, NearbyMember},
        member::{self},
        timelines::Timelines,
    },
    jobs::Input,
    keyspace::mvcc::{MAX_PLAUSIBLE_REVISION, REVISION_BUMP_UNIT, bump_past},
    recovery::restore::{Plan, ServedRevision},
};

/// The files of the member whose data dir a restore is going to replace.
#[derive(Clone, Debug)]
pub(crate) struct ReplacedMember {
    pub member_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
}

/// The backups and data dirs around a restore.
pub(crate) struct Surroundings {
    input: BackupFacts,
    backups: Vec<BackupFacts>,
    members: Vec<NearbyMember>,
    /// The member that is going to be replaced. Its clients stay, so its revision counts even if its
    /// data is unrelated to the input.
    replaced: Option<BackupFacts>,
}

impl Surroundings {
    pub fn read(input: &Input, plan: &Plan, options: &Options) -> Self {
        // A file nearby that does not fit into memory must not fail the restore.
        MemoryWatch::default().during(|| Self::read_files(input, plan, options))
    }

    fn read_files(input: &Input, plan: &Plan, options: &Options) -> Self {
        let (path, reading) = (&input.located().path, &options.reading.file_access_only());
        let is_backup_file = input.located().member.is_none()
            && !input.is_continuous_archive()
            && path != Path::new("-");
        let backups = is_backup_file.then(|| nearby::backups_beside(path, reading));

        let targets = plan.targets().filter(|_| !options.is_for_other_machine);
        let target_parents = BTreeSet::from_iter(targets.map(|target| {
            // An existing data dir is filled by a rename of its `member` directory.
            let data_dir = if target.ends_with("member") { parent(target) } else { target };
            parent(data_dir)
        }));
        let member_dirs = target_parents.into_iter().flat_map(nearby::member_dirs_in);
        let members = member_dirs.filter_map(|dir| NearbyMember::read(&dir, None, reading));
        let replaced =
            options.replaced.as_ref().and_then(|ReplacedMember { member_dir, wal_dir }| {
                NearbyMember::read(member_dir, wal_dir.as_deref(), reading)
            });

        Self {
            input: describe_input(input, &options.reading),
            backups: backups.unwrap_or_default(),
            members: members.collect(),
            replaced: replaced.map(|member| member.facts),
        }
    }

    pub fn has_running_member(&self) -> bool {
        self.members.iter().any(|member| member.is_running)
    }

    /// Records in `plan` the highest revision that clients may have seen, and raises an automatic
    /// bump above it. `plan` must have its final ids. `status` is the status hash of the input.
    ///
    /// # Errors
    /// If the bump is too low, and other nodes must choose the same one.
    pub fn apply_to(
        &self,
        plan: &mut Plan,
        status: Option<(u32, u64)>,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<(), Error> {
        let Some(revision) = plan.contents.chosen_revision().or(self.input.revision) else {
            return Ok(());
        };
        let new_revision = revision.saturating_add_unsigned(plan.bump_revision);
        // The automatic bump also allows for the writes that followed the last backup.
        let margin = if plan.is_bump_automatic { REVISION_BUMP_UNIT / 2 } else { 0 };
        let max_harmless = new_revision.saturating_sub_unsigned(margin);

        let Some((served, copy)) =
            self.highest_above(max_harmless, plan, status, reading, progress)
        else {
            return Ok(());
        };
        let bump = bump_past(served.abs_diff(revision));
        if plan.is_bump_automatic && !can_raise_bump(plan) {
            let cause = format!(
                "the cluster was restored before, and has reached revision {served} in {}. With the automatic bump to {new_revision}, clients could see the same revisions twice",
                copy.path.display()
            );
            // All nodes that have this evidence suggest the same token.
            let token = copy.cluster.map_or(bump, |cluster| cluster.0);
            return Err(Error::refusal(cause)
                .with_message_prefix("nothing was written")
                .hint(Hint::NewTokenAndBump { token, bump }));
        }

        if plan.is_bump_automatic {
            plan.bump_revision = bump;
        }
        plan.served = Some(ServedRevision { revision: served, path: copy.path });
        Ok(())
    }

    /// Returns the highest revision of the input's cluster above `max_harmless`, and its copy.
    fn highest_above(
        &self,
        max_harmless: i64,
        plan: &Plan,
        status: Option<(u32, u64)>,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Option<(i64, BackupFacts)> {
        const INPUT: usize = 0;

        let is_other_new_member = |facts: &BackupFacts| {
            facts.cluster == Some(plan.cluster.id)
                && plan.members.iter().all(|own| Some(own.member.id) != facts.wal_owner)
        };
        let members = self.members.iter().map(|it| &it.facts).filter(|it| !is_other_new_member(it));
        let served = members.chain(&self.backups).filter(|facts| facts.may_have_served());
        let others = self.replaced.iter().chain(served);
        let mut copies = vec![BackupFacts { status, ..self.input.clone() }];
        copies.extend(others.cloned());
        if copies.iter().all(|copy| copy.revision.is_some_and(|it| it <= max_harmless)) {
            return None;
        }

        // A staging copy has other addresses and other clients. A higher bump does no harm, but a
        // refusal or a warning would be a false alarm.
        let is_elsewhere = |model: &Timelines, copy: usize| {
            let new_urls = plan.cluster.members.iter().flat_map(|member| &member.peer_urls);
            let own_urls = Vec::from_iter(new_urls.chain(&self.input.peer_urls));
            let mut urls = model.peer_urls(copy).peekable();
            urls.peek().is_some() && !urls.any(|url| own_urls.contains(&url))
        };
        let replaced = self.replaced.as_ref().map(|_| INPUT + 1);
        let highest = |model: &Timelines, relatives: Vec<usize>| {
            let others = relatives.into_iter().filter(|copy| *copy != INPUT).chain(replaced);
            let revisions = others.filter_map(|copy| Some((model.highest_revision(copy)?, copy)));
            let mut too_high = Vec::from_iter(
                revisions.filter(|(it, _)| *it > max_harmless && *it < MAX_PLAUSIBLE_REVISION),
            );
            too_high.sort_unstable();
            too_high.into_iter().rfind(|(_, copy)| {
                can_raise_bump(plan) || Some(*copy) == replaced || !is_elsewhere(model, *copy)
            })
        };

        let mut model = Timelines::new(copies);
        let likely_relatives = model.likely_relatives(INPUT);
        let likely = highest(&model, likely_relatives.clone())?;
        if !can_raise_bump(plan) || Some(likely) > highest(&model, model.proven_relatives(INPUT)) {
            // Reading a compressed db takes time, so this only happens if it decides something.
            let reading = &reading.file_access_only();
            let mut to_read = likely_relatives;
            to_read.retain(|copy| {
                let facts = model.copy(*copy);
                facts.revision > Some(max_harmless)
                    && nearby::is_readable_without_key(&facts.path, reading)
            });
            let is_wanted = |copy| to_read.contains(&copy);
            model = MemoryWatch::default().during(|| {
                model.after_reading_dbs(is_wanted, |copy| copy.read_db(reading, progress))
            });
        }
        let (revision, copy) = highest(&model, model.likely_relatives(INPUT))?;
        Some((revision, model.copy(copy).clone()))
    }
}

/// Whether the bump is automatic, and no other node has to agree on it.
fn can_raise_bump(plan: &Plan) -> bool {
    plan.is_bump_automatic && plan.members.len() == plan.cluster.members.len()
}

fn describe_input(input: &Input, reading: &member::Options) -> BackupFacts {
    let located = input.located();
    let mut facts = BackupFacts { is_db_read: true, ..BackupFacts::from_name(&located.path) };
    let modified = located.db.metadata().and_then(|file| file.modified()).ok().map(Time::from);
    facts.time = modified.map(|time| BackupFacts::likely_time(&located.path, time)).or(facts.time);
    if let Some(manifest) = input.manifest() {
        facts.add_manifest(&manifest.facts);
    }
    facts.cluster = input.raft_identity(reading).map(|identity| identity.cluster).or(facts.cluster);
    if let Ok(db) = input.db() {
        // The verification reports a db that cannot be read.
        facts.add_db(db).unwrap_or_default();
    }
    facts
}
