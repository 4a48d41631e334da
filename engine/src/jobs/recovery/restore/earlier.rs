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
    formats::bolt::Db,
    input::timelines::BackupFacts,
    input::{
        member::nearby::{self, NearbyMember},
        member::{self},
        timelines::Timelines,
    },
    jobs::{Input, writing::restore_error},
    keyspace::mvcc::{self, MAX_PLAUSIBLE_REVISION, REVISION_BUMP_UNIT, bump_past},
    keyspace::schema::Store,
    recovery::restore::{Plan, ServedRevision},
};

/// The automatic bump also allows for this many writes after the last backup.
const AUTOMATIC_MARGIN: u64 = REVISION_BUMP_UNIT / 2;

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
        let targets = plan.targets().filter(|_| !options.is_for_other_machine);
        Self::read_around(input, &Vec::from_iter(targets), options)
    }

    /// Like [`Self::read`], for `db`, which was salvaged from `input`.
    pub fn of_salvage(input: &Input, db: Db<'_>, plan: &Plan, reading: &member::Options) -> Self {
        let options = Options { reading: reading.clone(), ..Options::default() };
        let mut surroundings = Self::read(input, plan, &options);
        // The salvage has verified this db.
        surroundings.input.add_db(db).unwrap_or_default();
        surroundings
    }

    /// Returns the bump for a later restore of `input` from the snapshot `out`. It is higher than
    /// `bump` if that does not exceed the revisions of an earlier restore.
    pub fn bump_for_snapshot(
        input: &Input,
        (out, bump): (&Path, u64),
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> u64 {
        let options = Options { reading: reading.clone(), ..Options::default() };
        let surroundings = Self::read_around(input, &[out], &options);
        let Some(revision) = surroundings.input.revision else { return bump };
        let max_harmless =
            revision.saturating_add_unsigned(bump).saturating_sub_unsigned(AUTOMATIC_MARGIN);
        let served = surroundings.highest_above(max_harmless, None, None, reading, progress);
        served.map_or(bump, |(served, _)| bump_past(served.abs_diff(revision)))
    }

    fn read_around(input: &Input, targets: &[&Path], options: &Options) -> Self {
        // A file nearby that does not fit into memory must not fail the restore.
        MemoryWatch::default().during(|| Self::read_files(input, targets, options))
    }

    fn read_files(input: &Input, targets: &[&Path], options: &Options) -> Self {
        let (path, reading) = (&input.located().path, &options.reading.file_access_only());
        let is_backup_file = input.located().member.is_none()
            && !input.is_continuous_archive()
            && path != Path::new("-");
        let backups = is_backup_file.then(|| nearby::backups_beside(path, reading));

        let target_parents = BTreeSet::from_iter(targets.iter().map(|&target| {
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
    fn apply_to(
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
        let margin = if plan.is_bump_automatic { AUTOMATIC_MARGIN } else { 0 };
        let max_harmless = new_revision.saturating_sub_unsigned(margin);

        let Some((served, copy)) =
            self.highest_above(max_harmless, Some(plan), status, reading, progress)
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
    /// Without a `plan`, nothing is known about the new cluster, and any bump can be chosen.
    fn highest_above(
        &self,
        max_harmless: i64,
        plan: Option<&Plan>,
        status: Option<(u32, u64)>,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Option<(i64, BackupFacts)> {
        const INPUT: usize = 0;
        let is_bump_free = plan.is_none_or(can_raise_bump);

        let is_other_new_member = |facts: &BackupFacts| {
            plan.is_some_and(|plan| {
                facts.cluster == Some(plan.cluster.id)
                    && plan.members.iter().all(|own| Some(own.member.id) != facts.wal_owner)
            })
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
            let new_members = plan.iter().flat_map(|plan| &plan.cluster.members);
            let new_urls = new_members.flat_map(|member| &member.peer_urls);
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
                is_bump_free || Some(*copy) == replaced || !is_elsewhere(model, *copy)
            })
        };

        let mut model = Timelines::new(copies);
        let likely_relatives = model.likely_relatives(INPUT);
        let likely = highest(&model, likely_relatives.clone())?;
        if !is_bump_free || Some(likely) > highest(&model, model.proven_relatives(INPUT)) {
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

/// Returns `plan` with its final bump, and with the ids that are derived from `store` if it needs
/// them. `read_status` returns the status hash of `store`.
pub(crate) fn plan_with_final_ids(
    plan: &Plan,
    store: &Store<'_>,
    read_status: &dyn Fn() -> Result<(u32, u64), mvcc::Error>,
    surroundings: Option<&Surroundings>,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Plan, Error> {
    let status = plan.derives_id.then(read_status).transpose()?;
    let with_ids =
        |plan: &Plan, status| plan.with_derived_ids(store, status).map_err(restore_error);

    let mut checked = status.map_or_else(|| Ok(plan.clone()), |it| with_ids(plan, it))?;
    let Some(surroundings) = surroundings else { return Ok(checked) };
    surroundings.apply_to(&mut checked, status, reading, progress)?;
    if checked.bump_revision == plan.bump_revision {
        return Ok(checked);
    }
    // Other revisions need another cluster id, even if the token has determined it so far.
    let mut raised = plan.clone();
    (raised.bump_revision, raised.served) = (checked.bump_revision, checked.served);
    with_ids(&raised, status.map_or_else(read_status, Ok)?)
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
