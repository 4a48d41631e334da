//! Deletes the backups that a policy does not keep.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use serde::Serialize;

use super::{
    catalog::{Depth, Item, Role, Shelf, describe_items, oldest_first, read_item},
    freshness::MAX_CLOCK_SKEW,
    list::Backup,
    listing::Listing,
    restored::find_predecessors,
    save::Saved,
    verify,
};
pub use super::{listing::Fall, restored::BeforeRestore};
use crate::{
    base::finding::Code,
    base::ids::{ClusterId, MemberId},
    base::progress::Progress,
    base::sha256::Sha256Hasher,
    base::staging::{IoError, sync_directory},
    base::time::Time,
    error::{Cause, Error},
    input::archive::{self, Stored, is_armoured, is_encrypted, is_url},
    input::container::Facts,
    input::member,
    input::shelf::original_path_of_kept,
    input::shelf::{
        CONCURRENT_BACKUP_WINDOW, GeneratedName, Policy, RetentionCandidate, RetentionPlan,
        Suspect, backup_of, is_node_files_path,
    },
    input::timelines::{BackupFacts, SeriesGrouping, group_into_series},
    jobs::{
        ask_without_decompressing,
        reading::{input::archive_error_at, json},
        refuse_moment,
    },
};

/// Selects the backups to keep.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// How the backups are read.
    pub reading: member::Options,
    /// The rules, which apply to each cluster on its own.
    pub policy: Policy,
    /// Whether to decide without deleting anything.
    pub dry_run: bool,
    /// Whether backups without a readable manifest count too, by the times of their files. The
    /// rules then apply to each series of names on its own.
    pub by_file_time: bool,
    /// Whether the backups from before a restore count as those of the restored cluster. The last
    /// one before the restore and the one that was restored always stay. [`prune_beside`] ignores
    /// this, because a staging copy looks like a restore.
    pub across_restores: bool,
}

impl Options {
    /// Fails if the retention policy has no rule, because such a policy would keep no backup.
    fn require_rule(&self) -> Result<(), Error> {
        match self.policy.is_empty() {
            true => Err(Cause::Option(
                "no retention rule would keep any backup, so nothing was removed".into(),
            )
            .into()),
            false => Ok(()),
        }
    }
}

/// What happened to the backups, or would happen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Pruned {
    /// Whether this was a dry run, which deletes nothing.
    pub dry_run: bool,
    /// All backups, the oldest first.
    pub backups: Vec<Decided>,
    /// The newest backup of each series of which none could be verified, because they are
    /// encrypted.
    #[serde(serialize_with = "paths", skip_serializing_if = "Vec::is_empty")]
    pub unverified: Vec<PathBuf>,
    /// The places where a later backup has a lower revision.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub falls: Vec<Fall>,
    /// The other files that were deleted, or would be: node files, and what killed runs have left.
    #[serde(serialize_with = "paths", skip_serializing_if = "Vec::is_empty")]
    pub also_removed: Vec<PathBuf>,
    /// The backups from before a restore, which [`prune_beside`] leaves alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_restore: Option<BeforeRestore>,
}

impl Pruned {
    /// Returns the kept backups that count towards no retention rule, so that somebody must look at
    /// them. They are damaged, unreadable, of unknown revision, dated in the future, or
    /// [`Suspect`].
    pub fn uncounted(&self) -> impl Iterator<Item = &Decided> {
        let latest_plausible_time = Time::from(SystemTime::now()).plus(CONCURRENT_BACKUP_WINDOW);
        self.backups.iter().filter(move |Decided { backup, removed, .. }| {
            let is_unread = backup.damaged || backup.problem.is_some() || backup.revision.is_none();
            !removed
                && (is_unread
                    || backup.time > latest_plausible_time
                    || Suspect::of(&backup.path).is_some())
        })
    }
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

/// Serializes `paths` as a sequence, each in the form that `json::path` gives a single path.
fn paths<S: serde::Serializer>(paths: &[PathBuf], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct JsonPath<'p>(#[serde(serialize_with = "json::path")] &'p PathBuf);
    serializer.collect_seq(paths.iter().map(JsonPath))
}

/// Deletes compressed snapshots directly in `dir` by the times in their manifests; with
/// [`Options::by_file_time`], other backups too. It never deletes the newest intact backup of a
/// cluster. A backup is deleted together with its deltas and its node files (the bundle of
/// certificates and configuration).
///
/// A damaged backup must not be kept instead of an intact one, so the job verifies the newest
/// backup of each cluster. It compares the other compressed snapshots that a rule keeps with their
/// checksums, unless they are in an object store.
///
/// # Errors
/// If the policy is empty, the directory cannot be read, or a backup cannot be deleted.
pub fn prune(dir: &Path, options: &Options, progress: &dyn Progress) -> Result<Pruned, Error> {
    refuse_moment(&options.reading)?;
    options.require_rule()?;
    let reading = &options.reading;
    let items =
        Shelf::only(&|path| !is_node_files_path(path), dir, Depth::Top, reading, progress)?.items;
    let listing = Listing::of(dir, &reading.unpacking)?;
    let undecided = items.iter().map(|item| PendingBackup::new(item, options, progress));
    let mut backups: Vec<PendingBackup<'_>> = undecided.collect::<Result<_, _>>()?;
    backups.sort_by_key(|pending| {
        (pending.backup.time, pending.backup.revision, pending.item.file.modified)
    });

    let series_by_position =
        options.by_file_time.then(|| numbered_series(&backups, reading, progress));
    progress.go_on()?;
    let group_of = |(position, pending): (usize, &mut PendingBackup<'_>)| match &series_by_position
    {
        Some(numbers) => numbers.get(&position).map(|InSeries { number, revision }| {
            pending.backup.revision = *revision;
            Group::Series(*number)
        }),
        None => pending.backup.facts.as_ref().map(Group::of),
    };
    let mut group_by_position = Vec::from_iter(backups.iter_mut().enumerate().map(group_of));
    if options.across_restores {
        join_restored_clusters(&mut backups, &mut group_by_position, reading, progress);
        progress.go_on()?;
    }
    let mut groups: BTreeMap<_, Vec<&mut PendingBackup<'_>>> = BTreeMap::new();
    for (pending, group) in backups.iter_mut().zip(group_by_position).rev() {
        match group {
            Some(group) => groups.entry(group).or_default().push(pending),
            None => pending.keep_uncounted(),
        }
    }

    let mut pruned = Pruned { dry_run: options.dry_run, ..Pruned::default() };
    for group in groups.into_values() {
        apply_retention_policy(
            group,
            (&listing, SystemTime::now().into()),
            &mut pruned,
            options,
            progress,
        )?;
    }
    let orphans = listing.orphans().map(|(_, file)| file).collect();
    delete_marked_backups((dir, &listing), backups, orphans, pruned, reading, progress)
}

/// Moves each backup from before a restore into the group of the restored cluster.
fn join_restored_clusters(
    backups: &mut [PendingBackup<'_>],
    groups: &mut [Option<Group>],
    reading: &member::Options,
    progress: &dyn Progress,
) {
    let counted = Vec::from_iter((0..backups.len()).filter(|position| groups[*position].is_some()));
    let facts = describe_items(counted.iter().map(|it| backups[*it].item), reading, progress);
    let is_readable = |copy: usize| !backups[counted[copy]].is_locked;
    let predecessors = find_predecessors(facts, is_readable, reading, progress);

    for (&position, predecessor) in counted.iter().zip(predecessors) {
        let Some(predecessor) = predecessor else { continue };
        groups[position] = groups[counted[predecessor.successor]].clone();
        backups[position].reason_to_keep = predecessor.reason_to_keep;
    }
}

/// Returns each point at which the revision drops from an earlier backup to a later one, among the
/// backups of the same cluster in the directory of `saved`. etcd's revision never decreases, so a
/// drop suggests a restore or a start with an empty data dir. Either can change the cluster id, so
/// if `saved` is the first backup of its cluster, it is also compared with the preceding backup of
/// another cluster.
///
/// No backup is opened: the time, cluster id and revision come from the file names. The result is
/// empty if the name of `saved` does not contain them.
///
/// # Errors
/// If the folder cannot be listed.
pub fn falls_beside(saved: &Saved, reading: &member::Options) -> Result<Vec<Fall>, Error> {
    let path = &saved.output.path;
    let Some((saved_name, dir)) = GeneratedName::of(path).zip(path.parent()) else {
        return Ok(Vec::new());
    };
    let listing = Listing::of(dir, &reading.unpacking)?;
    let drops_within_cluster = listing.falls(saved_name);
    let drop_from_other_cluster = listing.fall_to_new_cluster(saved_name);
    Ok(drops_within_cluster.into_iter().chain(drop_from_other_cluster).collect())
}

/// Applies the retention policy to the directory of the new backup `saved`, after reading that
/// backup back, and returns the decision on each backup. It only removes backups whose file names
/// contain a time, a revision and the cluster id of `saved`, and never `saved` itself. Those names
/// make a decryption key unnecessary.
///
/// Several runs may do this at once. The result lacks `saved` if another run has already pruned it
/// in favour of a newer backup.
///
/// # Errors
/// If `saved` has another kind of name, is [`Suspect`] or is not stored as it was written, and as
/// [`prune`].
pub fn prune_beside(
    saved: &Saved,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Pruned, Error> {
    refuse_moment(&options.reading)?;
    options.require_rule()?;
    let (path, reading) = (&saved.output.path, &options.reading);
    let refusal = |why: &str| {
        Error::new(Cause::Option(format!("{why}, so nothing was removed").into())).at(path)
    };
    let (new, dir) = GeneratedName::of(path).zip(path.parent()).ok_or_else(|| {
        refusal("the backup name does not contain a timestamp, cluster id and revision")
    })?;
    if let Some(suspect) = new.suspect {
        return Err(refusal(&format!("the new backup is {}", suspect.as_str())));
    }
    #[cfg(feature = "kube")]
    if saved.node_files.as_ref().is_some_and(|kept| kept.problem.is_some()) {
        return Err(refusal("the new backup is missing its certificate and configuration bundle"));
    }

    let read_back = if saved.output.dry_run {
        Ok(true)
    } else {
        matches_written_digest(saved, reading, progress)
    };
    let listing = Listing::of(dir, &reading.unpacking)?;
    let is_superseded = !matches!(read_back, Ok(true)) && listing.supersedes(new);
    if !is_superseded && !read_back? {
        return Err(refusal("the new backup differs from what was written"));
    }

    let is_sibling = |other: &Path| {
        GeneratedName::of(other).is_some_and(|name| name.cluster == new.cluster && name != new)
            // Skip a backup that arrived after the listing, because its node files are unknown.
            && listing.get(other).is_some()
    };
    let items = Shelf::only(&is_sibling, dir, Depth::Top, reading, progress)?.items;
    let now = Time::from(SystemTime::now());
    let modified = listing.get(path).map_or(now, |file| file.modified);
    let file = Stored { path: path.clone(), bytes: saved.bytes, modified };
    let item = Item { file, role: Role::Backup, shape: String::new(), chain: None };
    let mut backups = Vec::new();
    if !is_superseded {
        let mut new_backup = PendingBackup { is_new: true, ..PendingBackup::by_name(&item, new) };
        if !new.is_encrypted && !saved.output.dry_run {
            new_backup.backup.facts = Backup::by_manifest(&item, reading, progress)?.facts;
        }
        backups.push(new_backup);
    }
    for item in &items {
        backups.push(
            match GeneratedName::of(&item.file.path)
                .filter(|name| name.is_encrypted && item.role == Role::Backup)
            {
                Some(name) => PendingBackup::by_name(item, name),
                None => PendingBackup::new(item, options, progress)?,
            },
        );
    }

    // Times are compared in whole seconds, because a name has no fraction of a second.
    backups.iter_mut().for_each(|pending| pending.backup.time = pending.backup.time.whole());
    backups.sort_by_key(|pending| {
        (pending.backup.time, pending.backup.revision, pending.backup.path.clone())
    });
    let (group, others): (Vec<_>, Vec<_>) = backups
        .iter_mut()
        .rev()
        .partition(|pending| pending.backup.cluster_id == Some(new.cluster));
    others.into_iter().for_each(PendingBackup::keep_uncounted);

    // A backup that is dated after the new one stays, because either its clock or ours is wrong.
    let now = new.time.min(now.plus(MAX_CLOCK_SKEW));
    let mut pruned =
        Pruned { dry_run: options.dry_run || saved.output.dry_run, ..Pruned::default() };
    apply_retention_policy(group, (&listing, now), &mut pruned, options, progress)?;
    pruned.falls.extend(listing.fall_to_new_cluster(new));
    pruned.before_restore =
        Some(BeforeRestore::count(path, &listing, reading)).filter(|it| it.backups > 0);
    if is_superseded {
        // Only a run that has read its own backup again removes others.
        for pending in backups.iter_mut().filter(|pending| pending.removed) {
            (pending.removed, pending.reasons) = (false, vec!["left to another run"]);
        }
    }

    let leftovers = listing.orphans().chain(listing.abandoned());
    let of_cluster =
        leftovers.filter(|(name, _)| name.cluster == new.cluster).map(|(_, file)| file);
    delete_marked_backups((dir, &listing), backups, of_cluster.collect(), pruned, reading, progress)
}

/// Reads the file of `saved` back, and returns whether its SHA-256 digest is the one recorded when
/// it was written.
fn matches_written_digest(
    saved: &Saved,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<bool, Error> {
    const CHUNK_BYTES: u64 = 4 << 20;
    let path = &saved.output.path;
    let file = reading.unpacking.bytes(path, progress).map_err(archive_error_at(path))?;
    let (mut hasher, mut bytes) = (Sha256Hasher::default(), Vec::new());
    progress.begin("verify", file.size());
    while hasher.len_bytes() < file.size() {
        progress.go_on()?;
        bytes.resize((file.size() - hasher.len_bytes()).min(CHUNK_BYTES) as usize, 0);
        file.read_into(hasher.len_bytes(), &mut bytes).map_err(archive_error_at(path))?;
        hasher.add(&bytes);
        progress.advance(bytes.len() as u64);
    }
    Ok(Some(hasher.digest()) == saved.file_digest)
}

/// Deletes the backups marked as `removed` with their deltas, then the `leftovers` and the
/// certificate and configuration bundles of those backups. Returns `pruned` with the decisions and
/// the other deleted files filled in. A dry run deletes nothing.
fn delete_marked_backups<'l>(
    (dir, listing): (&Path, &'l Listing),
    mut pending_backups: Vec<PendingBackup<'_>>,
    mut leftovers: Vec<&'l Stored>,
    pruned: Pruned,
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<Pruned, Error> {
    // A backup that another run has deleted meanwhile could not be read. It is left out of the
    // report instead of shown as damaged.
    pending_backups.retain(|PendingBackup { backup, .. }| {
        let is_read = backup.problem.is_none() && !backup.damaged && backup.revision.is_some();
        is_read
            || GeneratedName::of(&backup.path).is_none()
            || !matches!(reading.unpacking.file_metadata(&backup.path), Ok(None))
    });

    let backups_to_delete = || pending_backups.iter().filter(|pending| pending.removed);
    leftovers
        .extend(backups_to_delete().filter_map(|pending| listing.node_files(&pending.backup.path)));
    for pending in backups_to_delete().filter(|_| !pruned.dry_run) {
        progress.go_on()?;
        // Delete the newest delta first, so that a killed run leaves a snapshot with no gap in its
        // deltas.
        pending
            .item
            .deltas()
            .iter()
            .rev()
            .chain([&pending.item.file])
            .try_for_each(|file| delete_file(file, reading))?;
    }
    if !pruned.dry_run && !is_url(dir) && pending_backups.iter().any(|pending| pending.removed) {
        sync_directory(dir)?;
    }
    for file in leftovers.iter().filter(|_| !pruned.dry_run) {
        progress.go_on()?;
        delete_file(file, reading)?;
    }

    let also_removed = leftovers.iter().map(|file| file.path.clone()).collect();
    let backups = pending_backups
        .into_iter()
        .map(|PendingBackup { backup, removed, reasons, .. }| Decided { backup, removed, reasons });
    Ok(Pruned { backups: backups.collect(), also_removed, ..pruned })
}

/// The backups to which the rules apply together.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Cluster(ClusterId),
    /// A plain snapshot has no cluster id, but it lists the members.
    Members(Vec<MemberId>),
    Series(usize),
}

impl Group {
    /// Returns the group for a backup's manifest: its cluster id or, if it has none, its member
    /// ids.
    fn of(facts: &Facts) -> Self {
        facts.cluster_id.map_or_else(|| Self::Members(facts.members.clone()), Self::Cluster)
    }
}

/// The series of one backup, and the revision that was read to find it.
struct InSeries {
    number: usize,
    revision: Option<i64>,
}

/// Groups those `backups` that had no read error into series: by cluster id, or else by backup job
/// and members. Returns the series of each, keyed by its index in `backups`.
fn numbered_series(
    backups: &[PendingBackup<'_>],
    reading: &member::Options,
    progress: &dyn Progress,
) -> BTreeMap<usize, InSeries> {
    let is_intact = |pending: &PendingBackup<'_>| {
        pending.item.role == Role::Backup && pending.backup.problem.is_none()
    };
    let intact =
        Vec::from_iter((0..backups.len()).filter(|position| is_intact(&backups[*position])));
    let facts =
        describe_items(intact.iter().map(|position| backups[*position].item), reading, progress);
    let newest_first = Vec::from_iter(oldest_first(&facts).into_iter().rev());
    let sorted = Vec::from_iter(newest_first.iter().map(|position| &facts[*position]));
    let mut series_by_position = BTreeMap::new();
    let series = group_into_series(&sorted, SeriesGrouping::ForPruning);
    for (number, ranks) in series.into_iter().enumerate() {
        for rank in ranks {
            let revision = sorted[rank].revision;
            series_by_position.insert(intact[newest_first[rank]], InSeries { number, revision });
        }
    }
    series_by_position
}

/// Marks each of the `backups` of one cluster or series, sorted newest first, as kept or removed.
/// It deletes nothing.
///
/// A damaged backup must not be kept instead of an intact one. If a kept backup fails its check, it
/// therefore stays without counting, and the policy is applied again to the rest. Adds to `pruned`
/// each drop of the revision, and the newest backup if encryption left the group without a verified
/// one.
fn apply_retention_policy(
    mut backups: Vec<&mut PendingBackup<'_>>,
    (listing, now): (&Listing, Time),
    pruned: &mut Pruned,
    options: &Options,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let mut has_verified_backup = backups.iter().any(|pending| pending.is_new);
    let falls = 'again: loop {
        let candidates = Vec::from_iter(backups.iter().map(|pending| pending.candidate(listing)));
        let RetentionPlan { keep_reasons: reasons, revision_drops: falls } =
            RetentionPlan::new(&candidates, &options.policy, now);
        for (pending, reasons) in backups.iter_mut().zip(reasons) {
            pending.reasons = reasons;
            pending.reasons.extend(pending.reason_to_keep);
            pending.removed = pending.reasons.is_empty();
        }
        for (position, pending) in backups.iter_mut().enumerate() {
            let has_local_checksums =
                pending.backup.facts.is_some() && !is_url(&pending.backup.path);
            let counts_for_retention =
                !pending.removed && Suspect::of(&pending.backup.path).is_none();
            let awaits_check = counts_for_retention && !pending.is_locked && !pending.is_checked;
            if awaits_check && (has_local_checksums || !has_verified_backup) {
                if !pending.check(!has_verified_backup, &options.reading, progress)? {
                    backups.remove(position).keep_uncounted();
                    continue 'again;
                }
                has_verified_backup |= pending.backup.time <= now;
            }
        }
        break falls;
    };

    pruned.falls.extend(falls.into_iter().filter_map(|(before, after)| {
        let (before, after) = (&backups.get(before)?.backup, &backups.get(after)?.backup);
        let (from, to) = (before.revision?, after.revision?);
        Some(Fall { before: before.path.clone(), from, after: after.path.clone(), to })
    }));

    // If the rules keep only backups that cannot be decrypted, also keep the newest one that passes
    // verification.
    let has_locked = backups.iter().any(|pending| pending.is_locked);
    for pending in
        backups.iter_mut().filter(|pending| has_locked && pending.removed && !pending.is_locked)
    {
        if has_verified_backup {
            break;
        } else if pending.check(true, &options.reading, progress)? {
            (pending.removed, pending.reasons, has_verified_backup) =
                (false, vec!["newest verified"], true);
        } else {
            pending.keep_uncounted();
        }
    }

    keep_last_before_repair(&mut backups, &options.reading, progress)?;
    keep_other_origins(&mut backups, &options.reading, progress)?;
    let unverified = backups.first().filter(|_| has_locked && !has_verified_backup);
    pruned.unverified.extend(unverified.map(|pending| pending.backup.path.clone()));
    Ok(())
}

/// Cancels the removal of the last backup before a repair, which may be the only one with the
/// removed records. Only a generated name or a verification shows a repair, so the backups before a
/// repaired one are verified until one is not.
fn keep_last_before_repair(
    newest_first: &mut [&mut PendingBackup<'_>],
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let mut is_next_repaired = false;
    for pending in
        newest_first.iter_mut().filter(|pending| Suspect::of(&pending.backup.path).is_none())
    {
        if is_next_repaired && !pending.is_repaired() {
            if !pending.is_locked && !pending.check(true, reading, progress)? {
                pending.keep_uncounted();
                continue;
            }
            if pending.removed && !pending.is_repaired() {
                (pending.removed, pending.reasons) = (false, vec!["last before a repair"]);
            }
        }
        is_next_repaired = pending.is_repaired();
    }
    Ok(())
}

/// Cancels the removal of each backup without a manifest that is unreadable, or that no kept backup
/// can replace because it comes from another cluster or from another member's data dir. Only its
/// file name may have put it into this series, so it is opened to compare the members. Backups that
/// cannot be decrypted are skipped.
fn keep_other_origins(
    backups: &mut [&mut PendingBackup<'_>],
    reading: &member::Options,
    progress: &dyn Progress,
) -> Result<(), Error> {
    let (backups_to_delete, kept_backups): (Vec<_>, Vec<_>) = backups
        .iter_mut()
        .filter(|pending| !pending.is_locked)
        .partition(|pending| pending.removed);
    let mut unread_origins =
        kept_backups.iter().filter_map(|pending| read_item(pending.item, reading, progress).ok());
    let mut kept_origins: Vec<BackupFacts> = Vec::new();
    for pending in backups_to_delete.into_iter().filter(|pending| pending.backup.facts.is_none()) {
        match read_item(pending.item, reading, progress) {
            Ok(origin) => {
                while !kept_origins.iter().any(|other| other.may_have_same_origin_as(&origin))
                    && let Some(next) = unread_origins.next()
                {
                    kept_origins.push(next);
                }
                if !kept_origins.iter().any(|other| other.may_have_same_origin_as(&origin)) {
                    (pending.removed, pending.reasons) = (false, vec!["newest of its cluster"]);
                    kept_origins.push(origin);
                }
            }
            Err(error) => {
                pending.backup.record_error(error)?;
                pending.keep_uncounted();
            }
        }
    }
    Ok(())
}

/// A backup, with the decision so far on whether to keep it.
struct PendingBackup<'i> {
    item: &'i Item,
    backup: Backup,
    removed: bool,
    reasons: Vec<&'static str>,
    /// Why it stays although no rule may keep it.
    reason_to_keep: Option<&'static str>,
    /// Whether it counts although the caller cannot decrypt it.
    is_locked: bool,
    /// Whether it was just written and verified.
    is_new: bool,
    is_checked: bool,
    /// Whether its verification found a page from which elements were removed.
    has_repaired_page: bool,
}

impl<'i> PendingBackup<'i> {
    /// Returns `item` as an undecided backup, described by its manifest. The manifest is not read
    /// if `by_file_time` is set and the file cannot be decrypted, or if it is not set and the file
    /// is encrypted in ASCII armour.
    fn new(item: &'i Item, options: &Options, progress: &dyn Progress) -> Result<Self, Error> {
        let (path, reading) = (&item.file.path, &options.reading);
        let head = || reading.unpacking.read_first_bytes(path, 64, progress).unwrap_or_default();
        let lacks_key = || {
            let opened = archive::Archive::open(path, &reading.unpacking, progress);
            // Nobody may be there to type a passphrase.
            opened.is_err_and(|error| error.lacks_key() || matches!(error, archive::Error::Io(_)))
        };
        let is_locked = options.by_file_time && is_encrypted(&head()) && lacks_key();
        // `save` writes no armour, so by default such a file belongs to somebody else.
        let is_unread = is_locked || (!options.by_file_time && is_armoured(&head()));
        let mut backup = if is_unread {
            Backup::unread(item)
        } else {
            Backup::by_manifest(item, reading, progress)?
        };
        // All runs must agree on the order, and some of them only know the names.
        backup.time = GeneratedName::date_of(path, backup.time);
        Ok(Self {
            item,
            backup,
            removed: false,
            reasons: Vec::new(),
            reason_to_keep: None,
            is_locked,
            is_new: false,
            is_checked: false,
            has_repaired_page: false,
        })
    }

    /// Describes the backup `item` by the cluster id and revision in its file `name`, before the
    /// retention policy decides whether to keep it. `is_locked` makes the policy count it without
    /// opening it, so no decryption key is needed.
    fn by_name(item: &'i Item, name: GeneratedName) -> Self {
        let mut backup = Backup::unread(item);
        (backup.cluster_id, backup.revision) = (Some(name.cluster), Some(name.revision));
        Self {
            item,
            backup,
            removed: false,
            reasons: Vec::new(),
            reason_to_keep: None,
            is_locked: true,
            is_new: false,
            is_checked: false,
            has_repaired_page: false,
        }
    }

    fn is_repaired(&self) -> bool {
        self.has_repaired_page
            || GeneratedName::of(&self.backup.path).is_some_and(|name| name.is_repaired)
    }

    /// Returns what the retention policy needs to know about this backup.
    ///
    /// `listing` has the files of its folder, and shows whether its bundle of certificates and
    /// configuration ("node files") is there. It is exempt from the rules if it is marked as
    /// [`Suspect`], or was kept when another backup took its name.
    fn candidate(&self, listing: &Listing) -> RetentionCandidate {
        let Backup { path, time, revision, facts, .. } = &self.backup;
        RetentionCandidate {
            time_by_writer_clock: *time,
            taken_at: facts.as_ref().map(|facts| facts.created.whole()),
            stored_at: self.item.file.modified,
            revision: *revision,
            member: facts.as_ref().and_then(|facts| facts.member_id),
            exemption_reason: Suspect::of(path)
                .map(Suspect::as_str)
                .or(original_path_of_kept(path).map(|_| "replaced by a backup that may be worse")),
            has_node_files: listing.node_files(path).is_some_and(|tar| tar.bytes > 0),
            was_just_saved: self.is_new,
        }
    }

    /// Returns whether this backup is intact, and records any damage or read error in it. With
    /// `completely`, the backup is verified in full. Otherwise only the checksums of the compressed
    /// snapshot are compared.
    fn check(
        &mut self,
        completely: bool,
        reading: &member::Options,
        progress: &dyn Progress,
    ) -> Result<bool, Error> {
        self.is_checked = true;
        let backup = &mut self.backup;
        let is_intact = if completely {
            let options =
                verify::Options { reading: self.item.reading(reading), against_log: false };
            verify::verify(&backup.path, &options, progress).map(|verified| {
                self.has_repaired_page = verified.answer.has(Code::ElementsRemoved);
                verified.answer.sound && !verified.answer.has(Code::Redacted)
            })
        } else {
            let sound =
                ask_without_decompressing(&backup.path, reading, progress, |container, _, _| {
                    Ok(container.check(progress)?.findings.is_empty().then_some(()))
                });
            sound.map(|sound| sound.is_some())
        };
        match is_intact {
            Ok(is_intact) => backup.damaged = !is_intact,
            Err(error) => backup.record_error(error)?,
        }
        Ok(!backup.damaged && backup.problem.is_none())
    }

    /// Marks this backup as kept without counting towards a retention rule, and records why it
    /// cannot count.
    fn keep_uncounted(&mut self) {
        let reason = match self.backup {
            Backup { damaged: true, .. } => "damaged",
            Backup { withheld: true, .. } => "withheld by the store",
            Backup { problem: Some(_), .. } => "cannot be read",
            _ => "no readable metadata",
        };
        (self.removed, self.reasons) = (false, vec![reason]);
    }
}

/// Treats "not found" as a successful deletion, because a concurrent run may have deleted the file
/// first.
fn ignore_missing(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// Deletes `file` from its object store or directory. Fails instead if it is a local file that
/// etcdsnap did not name and that has changed since it was listed, because it may now hold a new
/// backup.
fn delete_file(file: &Stored, reading: &member::Options) -> Result<(), Error> {
    let path = &file.path;
    if let Some(stores) = reading.unpacking.stores_for(path)? {
        return stores.delete(path).or_else(ignore_missing).map_err(archive_error_at(path));
    }
    // Scripts that name backups by the weekday replace the oldest one with the newest. Our own
    // names stand for their content.
    let has_generated_name = GeneratedName::of(backup_of(path).as_ref().unwrap_or(path)).is_some();
    if !has_generated_name
        && reading
            .unpacking
            .file_metadata(path)
            .map_err(archive_error_at(path))?
            .is_some_and(|current| current != *file)
    {
        let message = "the file was replaced after its metadata was read, so it was not removed";
        return Err(Error::new(Cause::Option(message.into())).at(path));
    }
    Ok(fs::remove_file(path).or_else(ignore_missing).map_err(IoError::at("remove", path))?)
}
