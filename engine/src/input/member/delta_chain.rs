//! Opens a full snapshot of gardener's etcd-backup-restore with its deltas.

use std::path::{Path, PathBuf};

use super::{
    Error, NeededContent, Opened, Options,
    chain_directory::{GardenerBackupDir, list_chains},
    db_file::{patch_in_memory, verify_and_strip_checksum},
    origin::StateOrigin,
    single_file::open_file,
    unapplied::unlistable_directory,
};
use crate::{
    base::finding::{Code, Finding, Place, counted},
    base::limits::Limits,
    base::{progress::Progress, time::Time},
    input::archive::{Stored, UnappliedSource, Unpacked, Unpacking, is_url},
    input::datadir::Located,
    input::replay::DeltaApplier,
    input::shelf::{DeltaChain, FullOrDeltaSnapshotName, last_revision_by_name},
    keyspace::snapshot::Image,
};

/// Opens the newest chain of the newest timeline. If [`Options::to`] names a revision, opens the
/// last chain of that timeline that does not begin after it.
pub(super) fn open_best_chain(
    path: &Path,
    directory: &GardenerBackupDir,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let target_revision = delta_target_revision(options);
    let current_chains = chains_of_newest_timeline(&directory.chains);
    let begins_by_target = |chain: &&DeltaChain| *chain.revisions().start() <= target_revision;
    let Some(chain) = current_chains.clone().rfind(begins_by_target) else {
        let why = format!("all full snapshots are newer than revision {target_revision}");
        return Err(Error::point_in_time_unavailable(path, why));
    };

    let mut opened = open_chain(path, chain, options, progress)?;
    opened.file_name_times = current_chains.flat_map(file_name_times).collect();

    // Later revisions need no warning if the caller has asked to leave them out.
    let has_target = options.to.is_some();
    let warn_above_revision = if has_target {
        i64::MAX
    } else {
        opened.known_current_revision().unwrap_or(*chain.revisions().start())
    };
    opened.warn_of_ignored_data_files(directory.ignored_data_files(chain, warn_above_revision));
    Ok(opened)
}

fn chains_of_newest_timeline(
    chains: &[DeltaChain],
) -> impl DoubleEndedIterator<Item = &DeltaChain> + Clone {
    let newest_timeline = chains.last().map(|chain| chain.timeline);
    chains.iter().filter(move |chain| Some(chain.timeline) == newest_timeline)
}

/// Opens `chain`, which the caller named by `path`. [`Options::to`] is the last revision to apply.
pub(super) fn open_chain(
    path: &Path,
    chain: &DeltaChain,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    if options.has_wal_only_option() {
        return Err(Error::file_has_no_wal(&chain.full_snapshot.path));
    }

    let mut opened = open_full_snapshot(chain, options, progress)?;
    opened.paths.path = path.to_path_buf();
    let is_snapshot_usable = opened.database().is_ok() && !opened.lost_data_in_unpacking();
    if is_snapshot_usable && !chain.deltas.is_empty() {
        opened = apply_deltas(opened, chain, options, progress)?;
    }

    opened.file_name_times = file_name_times(chain).collect();
    opened.remarks.extend(unread_tags_warning(path, chain, &options.unpacking));
    report_missed_target(&mut opened, chain, options);
    opened.warn_of_ignored_data_files(overlapping_deltas(chain, delta_target_revision(options)));
    Ok(opened)
}

/// Returns the last revision to apply, or `i64::MAX` if the caller has named none.
fn delta_target_revision(options: &Options) -> i64 {
    const NO_LIMIT: i64 = i64::MAX;
    options.to.map_or(NO_LIMIT, |revision| revision.try_into().unwrap_or(NO_LIMIT))
}

/// Opens the full snapshot of `chain`. It can only stay compressed if there are no deltas to apply.
fn open_full_snapshot(
    chain: &DeltaChain,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let has_deltas = !chain.deltas.is_empty();
    let needed_content = match options.job.needed_content.parts_to_scan() {
        Some(parts_to_scan) if !has_deltas => NeededContent::scan_of(parts_to_scan),
        _ => NeededContent::DB_UNPACKED_IN_TEMP_DIR,
    };

    let snapshot_options =
        Options { to: None, ..options.with_job(|job| job.needed_content = needed_content) };
    open_file(Located::file(&chain.full_snapshot.path), &snapshot_options, progress)
}

/// Applies the deltas of `chain` to its full snapshot in memory. A damaged delta ends the replay
/// with a finding, and is not an error.
fn apply_deltas(
    full_snapshot: Opened,
    chain: &DeltaChain,
    options: &Options,
    progress: &dyn Progress,
) -> Result<Opened, Error> {
    let meta_before_replay = full_snapshot.meta_before_replay();
    let Opened {
        paths: located,
        db_bytes: source,
        unpack_report: unpacked,
        mut remarks,
        ignored_data_files,
        ..
    } = full_snapshot;
    let db_file = verify_and_strip_checksum(&chain.full_snapshot.path, source, unpacked.as_ref())?;
    let db = Image::without_trailer(db_file.bytes()).db(Limits::default())?;

    let replay_error =
        |source| Error::Deltas { path: chain.full_snapshot.path.clone(), source: Box::new(source) };
    let mut replay = DeltaApplier::new(db).map_err(replay_error)?;
    let applied = replay_deltas(&mut replay, chain, options, progress)?;
    let (patch, new_lease_count) = replay.finish().map_err(replay_error)?;
    let patched_db = patch_in_memory(db_file, &patch)?;

    remarks.extend(applied.findings(chain, new_lease_count));
    Ok(Opened {
        meta_before_replay,
        // The manifest describes the full snapshot alone.
        unpack_report: unpacked.map(|unpacked| Unpacked { manifest: None, ..unpacked }),
        remarks,
        ignored_data_files,
        max_lost_revision: applied.damage.is_some().then(|| *chain.revisions().end()),
        origin: StateOrigin::from_deltas(applied.paths),
        ..Opened::without_wal(located, patched_db)
    })
}

/// Records which deltas were applied, and the damage that stopped the replay, if any.
struct AppliedDeltas {
    paths: Vec<PathBuf>,
    snapshot_revision: i64,
    reached_revision: i64,
    damage: Option<Finding>,
}

impl AppliedDeltas {
    /// Reports the applied deltas, the leases whose TTL is unknown, and the damage.
    fn findings(&self, chain: &DeltaChain, new_lease_count: u64) -> Vec<Finding> {
        let message = format!(
            "applied {} to {}, from revision {} to {}",
            counted(self.paths.len() as u64, "delta", "deltas"),
            file_name(&chain.full_snapshot),
            self.snapshot_revision,
            self.reached_revision
        );
        let mut findings = vec![Finding::note(Code::DeltasApplied, Place::File, message)];

        if new_lease_count > 0 {
            let leases = counted(new_lease_count, "lease was", "leases were");
            let message = format!(
                "{leases} granted after the full snapshot. Delta snapshots do not record lease TTLs, so the attached keys will not expire"
            );
            findings.push(Finding::warning(Code::DeltasApplied, Place::File, message));
        }

        findings.extend(self.damage.clone());
        findings
    }
}

/// Applies the deltas of `chain` in order, until the target revision is reached or a delta cannot
/// be applied.
fn replay_deltas(
    replay: &mut DeltaApplier<'_>,
    chain: &DeltaChain,
    options: &Options,
    progress: &dyn Progress,
) -> Result<AppliedDeltas, Error> {
    let snapshot_revision = replay.revision;
    let target_revision = delta_target_revision(options);
    let mut paths = Vec::new();
    let mut damage = None;

    progress.begin("unpack", chain.deltas.iter().map(|delta| delta.bytes).sum());
    for delta in &chain.deltas {
        let delta_revision = last_revision_by_name(delta);
        let is_included_in_snapshot = delta_revision <= snapshot_revision;
        if is_included_in_snapshot {
            continue;
        }
        if replay.revision >= target_revision {
            break;
        }

        let outcome = match options.unpacking.read_whole(&delta.path, progress) {
            Ok(bytes) => replay.apply(&bytes, (delta_revision, target_revision)),
            Err(error) if error.is_damage() => Err(format!("cannot be read: {error}")),
            Err(error) => return Err(Error::from_archive_error(&delta.path, error)),
        };
        if let Err(reason) = outcome {
            let message = format!(
                "{} {reason}; the data ends at revision {}, although the deltas continue to {}",
                file_name(delta),
                replay.revision,
                chain.revisions().end()
            );
            damage = Some(Finding::damage(Code::DeltaLost, Place::File, message));
            break;
        }

        paths.push(delta.path.clone());
        progress.advance(delta.bytes);
    }
    Ok(AppliedDeltas { paths, snapshot_revision, reached_revision: replay.revision, damage })
}

/// A revision, and a time by which it had been written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RevisionTime {
    pub revision: i64,
    pub written_by: Time,
}

/// Pairs the last revision of each file with the end of the second that its name shows.
fn file_name_times(chain: &DeltaChain) -> impl Iterator<Item = RevisionTime> {
    let names = chain.files().filter_map(|file| FullOrDeltaSnapshotName::parse(&file.path));
    let end_of_second = |unix_time: i64| Time::from_seconds(unix_time.saturating_add(1));
    names.map(move |name| RevisionTime {
        revision: name.last_revision,
        written_by: end_of_second(name.created),
    })
}

/// Warns that the tag that excludes a snapshot was not read. Only files in an object store can have
/// that tag, because a copy in a file system loses it.
fn unread_tags_warning(path: &Path, chain: &DeltaChain, unpacking: &Unpacking) -> Option<Finding> {
    let is_in_tar_or_zip = || unpacking.cached_series(path).is_some();
    let is_in_object_store =
        is_url(&chain.full_snapshot.path) && !path.starts_with("file://") && !is_in_tar_or_zip();
    let message =
        "the x-etcd-snapshot-exclude tag was not read, so objects with this tag are not excluded";
    is_in_object_store.then(|| Finding::warning(Code::TagsUnread, Place::File, message))
}

/// Records the deltas that could not be applied, and warns if the state does not have the revision
/// that the caller has requested.
fn report_missed_target(opened: &mut Opened, chain: &DeltaChain, options: &Options) {
    let reached_revision = opened.known_current_revision();
    let target_revision = delta_target_revision(options);

    if reached_revision < Some(target_revision) {
        // The damage that has stopped the replay has its own finding.
        let reason = "a delta snapshot that cannot be applied because of damage or a gap";
        for delta in &chain.deltas {
            if Some(last_revision_by_name(delta)) > reached_revision {
                opened.ignored_data_files.push(unapplied_delta(delta, reason));
            }
        }
    }

    if options.to.is_some()
        && let Some(reached_revision) = reached_revision
        && reached_revision != target_revision
    {
        let message = format!(
            "the delta chain reaches revision {reached_revision}, but revision {target_revision} was requested"
        );
        opened.remarks.push(Finding::warning(Code::MomentNotReached, Place::File, message));
    }
}

/// Lists the deltas that repeat some of the applied revisions of their predecessor. A second copy
/// of the same file does not count.
fn overlapping_deltas(chain: &DeltaChain, target_revision: i64) -> Vec<UnappliedSource> {
    let reason = "some revisions are in both this delta snapshot and the previous one, and the two copies were not compared";

    let mut overlapping = Vec::new();
    for (previous, delta) in chain.deltas.iter().zip(chain.deltas.iter().skip(1)) {
        if let Some(previous_name) = FullOrDeltaSnapshotName::parse(&previous.path)
            && let Some(name) = FullOrDeltaSnapshotName::parse(&delta.path)
        {
            let is_duplicate_file = name == previous_name;
            let last_applied_revision = previous_name.last_revision.min(target_revision);
            if !is_duplicate_file && name.first_revision <= last_applied_revision {
                overlapping.push(UnappliedSource::with_unknown_revisions(&delta.path, reason));
            }
        }
    }
    overlapping
}

/// If `path` is one file of a chain, warns of the later deltas of its timeline, and records them as
/// not applied.
pub(super) fn report_later_deltas(opened: &mut Opened, path: &Path, unpacking: &Unpacking) {
    let Some(opened_name) = FullOrDeltaSnapshotName::parse(path) else { return };
    let Some(dir) = path.parent() else { return };
    let chains = match list_chains(dir, unpacking) {
        Ok(chains) => chains,
        Err(error) => {
            opened.warn_of_ignored_data_files(vec![unlistable_directory(dir, &error)]);
            return;
        }
    };

    let is_opened_file = |file: &Stored| file.path.file_name() == path.file_name();
    let Some(opened_chain) = chains.iter().find(|chain| chain.files().any(is_opened_file)) else {
        return;
    };
    let Some(opened_revision) = opened.known_current_revision() else { return };
    let warn_above_revision = opened_revision.max(opened_name.last_revision);

    let later_deltas: Vec<_> = chains
        .iter()
        .filter(|chain| chain.timeline == opened_chain.timeline)
        .flat_map(|chain| &chain.deltas)
        .filter(|delta| last_revision_by_name(delta) > warn_above_revision)
        .collect();
    let Some(last_delta) = later_deltas.last() else { return };

    let file_kind = if opened_name.is_full { "full snapshot" } else { "delta" };
    let message = format!(
        "{} next to this {file_kind} (revisions {} to {}); to apply those revisions, specify the last delta, {}",
        counted(later_deltas.len() as u64, "delta is", "deltas are"),
        warn_above_revision.saturating_add(1),
        last_revision_by_name(last_delta),
        last_delta.path.display()
    );
    opened.remarks.push(Finding::warning(Code::DeltasLeftOut, Place::File, message));

    let reason = "a delta snapshot that is newer than the specified file";
    opened
        .ignored_data_files
        .extend(later_deltas.into_iter().map(|delta| unapplied_delta(delta, reason)));
}

fn unapplied_delta(delta: &Stored, reason: &str) -> UnappliedSource {
    let last_revision = Some(last_revision_by_name(delta));
    UnappliedSource {
        last_revision,
        ..UnappliedSource::with_unknown_revisions(&delta.path, reason)
    }
}

fn file_name(file: &Stored) -> String {
    file.path.file_name().unwrap_or_default().display().to_string()
}
