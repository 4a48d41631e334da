//! Writes the next data of a node beside its present data, and checks that its etcd can use it.

use std::{
    collections::BTreeSet,
    fs,
    io::Read as _,
    path::{Path, PathBuf},
    thread,
    time::{Duration, SystemTime},
};

use super::{GoingBack, Mark, Node, Objects, Versions, Voter};
use crate::{
    base::finding::{Code, Finding, Severity},
    base::os,
    base::progress::Progress,
    base::{ids::ClusterId, text::size, time::Time},
    error::{Cause, Error, ErrorKind, Hint},
    formats::wal::SEGMENT_BYTES,
    input::archive::{FORMAT_DETECTION_BYTES, is_database, real_path},
    input::datadir::raft_identity,
    input::member::{self, WalLikelihood},
    jobs::{
        Input, Words,
        recovery::{
            doctor, known_voters,
            recover::{self, Found},
            restore::{self, Restored},
            restore_nodes::refused,
        },
    },
    keyspace::mvcc::{REVISION_BUMP_UNIT, ROUND_BUMP_UNIT, bump_past},
    keyspace::schema::{MetaRecords, Store, servers::Line},
    recovery::restore::Target,
    recovery::start_command::fits_quota,
};

/// The options for writing the next data of a node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Order {
    /// The options of the restore. The node overrides the members, the directories and the token,
    /// and treats the revision bump as a minimum. A bump also turns the use of the clock off.
    pub restore: restore::Options,
    /// The revision of the node's present data, or `None` if that is lost.
    pub revision: Option<i64>,
    /// Whether the node has been the only voter, so that no other node can have served a revision.
    pub is_only_voter: bool,
    /// The highest revision that the node is known to have had before.
    pub earlier_revision: i64,
    /// Whether the user has chosen an earlier state, or a part of one. The next data is then
    /// compared with the present one.
    pub goes_back: bool,
    /// The keys for [`Staged::versions`].
    pub compared_keys: BTreeSet<Vec<u8>>,
}

/// The next data of a node, in [`Node::staging_dir`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Staged {
    /// What was written, or would be in a dry run.
    pub restored: Restored,
    /// The revision of the state before its bump.
    pub revision: i64,
    /// The voters that any input lists. Their addresses must not be asked: a backup may come from
    /// anywhere.
    pub voters: Vec<Voter>,
    /// The findings about the node's CA and keys: damage if they do not match the data, and
    /// warnings if they could not be checked.
    pub fit: Vec<Finding>,
    /// Its namespaces, Nodes and volumes.
    pub landmarks: Objects,
    /// When the cluster had this state, if the data shows it.
    pub time: Option<Time>,
    /// The oldest release of etcd among the members that wrote it.
    pub release: Option<Line>,
    /// The differences from the present data, if [`Order::goes_back`] is set and that data can be
    /// read.
    pub going_back: Option<GoingBack>,
    /// The records of [`Order::compared_keys`].
    pub versions: Versions,
}

/// The fields of [`Staged`] that describe the restored state.
#[derive(Default)]
struct StateSummary {
    fit: Vec<Finding>,
    landmarks: Objects,
    time: Option<Time>,
    release: Option<Line>,
    going_back: Option<GoingBack>,
    versions: Versions,
}

impl Node {
    /// Restores `path` as a cluster of this node alone.
    ///
    /// # Errors
    /// As [`restore::restore`]. Also if the result does not fit the disk or the quota, or this
    /// node's etcd cannot use it.
    pub fn restore(
        &self,
        path: &Path,
        order: &Order,
        progress: &dyn Progress,
    ) -> Result<Staged, Error> {
        let (mut voters, mut bump, mut summary) = (Vec::new(), 0, Ok(StateSummary::default()));
        // Standard input can be read only once. A packed input may need room for a copy beside the
        // db.
        let max_db_bytes = plain_db_size(path).or((path == Path::new("-")).then_some(0));
        let mut corrupt_alarm = None;
        let mut restored = self.stage(
            order,
            max_db_bytes.unwrap_or(self.quota_bytes.saturating_mul(2)),
            |options| {
                restore::restore_with_adjusted_plan(path, options, progress, |input, plan| {
                    voters = known_voters::in_input(input);
                    corrupt_alarm = restore::corrupt_alarm(input);
                    summary = self.summarise(input, plan.contents.revision, order, progress);
                    if order.goes_back {
                        plan.cluster.id = self.restored_id(order, progress);
                    } else {
                        // Nobody has chosen to drop what the other members wrote later.
                        let own = self.is_own(path).then(|| raft_identity(&self.log_dir()));
                        let old = own.flatten().map(|it| it.cluster);
                        match self.recovered_id(input, old) {
                            Ok(id) => plan.cluster.id = id,
                            Err(error) => summary = Err(error),
                        }
                    }

                    // If the db has no revision, the verification reports that.
                    let newest = input.revisions().unwrap_or_default().current;
                    let highest = input
                        .position_in_wal_archive()
                        .map_or(newest, |it| it.highest_revision.max(newest));
                    bump = order.bump(newest, highest, now());
                    plan.bump_revision = bump;
                })
            },
        )?;
        // The new cluster never has an alarm, but the reason for this one may be in its data.
        if let Some(alarm) = corrupt_alarm.filter(|_| !order.restore.plan.contents.clear_alarms) {
            restored.findings.push(alarm.clone());
            restored.state.count([alarm]);
            restored.is_suspect = true;
        }
        Ok(Staged::new(restored, bump, Voter::from_members(voters), summary?))
    }

    /// Builds the best state of `paths`, and also of the node's own data if `with_own` is set.
    /// Unlike [`recover::find`], it reads that data while etcd runs, so the caller must call it
    /// again once etcd has stopped. Returns `None` if there is no input.
    ///
    /// # Errors
    /// As [`recover::find`].
    pub fn best_state(
        &self,
        (paths, with_own): (&[PathBuf], bool),
        options: &doctor::Options,
        progress: &dyn Progress,
        words: &dyn Words,
    ) -> Result<Option<Found>, Error> {
        let (mut inputs, mut options) = (Vec::new(), options.clone());
        let mut given_wal_dirs = std::mem::take(&mut options.wal_dirs).into_iter();
        let mut has_wal_dirs = given_wal_dirs.len() > 0 || (with_own && self.wal_dir.is_some());
        if with_own {
            inputs.push(self.data_dir.clone());
            options.wal_dirs.push(self.log_dir());
        }

        // `wal_dirs` has one entry for each input that may be a data dir, in the order of the
        // inputs.
        for path in paths {
            let has_log =
                WalLikelihood::of(path, &options.reading) == WalLikelihood::PossibleDataDir;
            let default_wal_dir =
                || path.join(if path.join("snap").is_dir() { "wal" } else { "member/wal" });
            let wal_dir = has_log.then(|| given_wal_dirs.next()).flatten();
            if !self.is_own(path) {
                let wal_dir = wal_dir.or_else(|| self.wal_dir_of_old(path, &options.reading));
                has_wal_dirs |= wal_dir.is_some();
                inputs.push(path.clone());
                options.wal_dirs.extend(has_log.then(|| wal_dir.unwrap_or_else(default_wal_dir)));
            } else if let Some(dir) = wal_dir.filter(|_| with_own) {
                // The caller knows better than the node's settings, as for a renamed log.
                options.wal_dirs.splice(..1, [dir]);
            }
        }

        options.wal_dirs.extend(given_wal_dirs);
        options.wal_dirs.retain(|_| has_wal_dirs);
        options.quota_bytes = Some(self.quota_bytes);
        options.only_data_dirs = true;
        (!inputs.is_empty())
            .then(|| {
                recover::find_while_serving(
                    &inputs,
                    Some(&self.data_dir),
                    &options,
                    progress,
                    words,
                )
            })
            .transpose()
    }

    /// Returns the separate WAL dir of `path`, if that is one of the node's old dirs.
    pub fn wal_dir_of_old(&self, path: &Path, reading: &member::Options) -> Option<PathBuf> {
        self.wal_dir.as_ref()?;
        let member = if path.join("snap").is_dir() { path.to_owned() } else { path.join("member") };
        let is_old = self.other_member_dirs().iter().any(|it| real_path(it) == real_path(&member));
        if is_old { self.moved_wal_dir(&member, reading) } else { None }
    }

    /// Whether `path` is the node's data dir, its `member` directory or its db.
    pub fn is_own(&self, path: &Path) -> bool {
        let (path, own) = (real_path(path), real_path(&self.data_dir));
        ["", "member", "member/snap/db"].iter().any(|part| own.join(part) == path)
    }

    /// Writes the state of [`Node::best_state`] as a cluster of this node alone.
    ///
    /// # Errors
    /// As [`Node::restore`].
    pub fn recover(
        &self,
        found: &Found,
        order: &Order,
        progress: &dyn Progress,
    ) -> Result<Staged, Error> {
        let (state, recovery) = found.state()?;
        let mut order = order.clone();
        // The ledger has accounted for the node's own log, even if its db is damaged.
        let own = found.answer.members.iter().find(|member| self.is_own(member.path.as_ref()));
        if own.is_some_and(|own| own.last_index.is_some() && own.counts) {
            order.revision = order.revision.max(Some(recovery.revision));
        }
        // The data of every voter shows what the cluster has served.
        order.is_only_voter |= found.answer.quorum.as_ref().is_some_and(|it| it.here >= it.voters);
        // A larger bump than usual allows for an input whose revision is unknown.
        let min_bump = Some(recovery.bump_revision).filter(|bump| *bump > REVISION_BUMP_UNIT);
        let bump = order
            .bump(recovery.revision, recovery.highest_revision, now())
            .max(min_bump.unwrap_or_default());
        (order.restore.plan.bump_revision, order.restore.plan.contents.compact) = (bump, true);
        order.restore.reading = found.reading.clone();

        let cluster_id = if order.goes_back {
            self.restored_id(&order, progress)
        } else {
            self.recovered_id(state, found.cluster)?
        };
        let restored = self.stage(&order, recovery.db_bytes, |options| {
            found.restore_node(options, cluster_id, progress)
        })?;
        let mut summary =
            self.summarise(state, order.restore.plan.contents.revision, &order, progress)?;
        summary.versions.cluster = found.cluster;
        Ok(Staged::new(restored, bump, Voter::from_members(found.voters.clone()), summary))
    }

    /// Returns a new cluster id whose [`Mark`] names the last entry in `state`, and the `old`
    /// cluster.
    fn recovered_id(&self, state: &Input, old: Option<ClusterId>) -> Result<ClusterId, Error> {
        let meta = MetaRecords::read(&Store::new(state.db()?))?.0;
        let index = meta.consistent_index.unwrap_or_default();
        let last_applied = state
            .raft_files()
            .and_then(|raft| raft.as_log().entries.iter().rfind(|it| it.entry.index == index));
        Ok(self.new_id(
            Mark::Recovered { index, term: last_applied.map(|it| it.entry.term).or(meta.term) },
            old,
        ))
    }

    /// Returns a new cluster id whose [`Mark`] names the last entry of the node's present data,
    /// which the user has chosen to drop.
    fn restored_id(&self, order: &Order, progress: &dyn Progress) -> ClusterId {
        let index = self.query_store(&order.restore.reading, progress, |store, _| {
            Ok(MetaRecords::read(store)?.0.consistent_index)
        });
        let index = index
            .flatten()
            .unwrap_or_else(|| self.history(&order.restore.reading, progress).committed.1);
        self.new_id(Mark::Restored { index: index.max(1), time: now() }, None)
    }

    /// Encodes `mark` as a cluster id, with the time as its salt. The id differs from that of the
    /// node's present cluster.
    fn new_id(&self, mark: Mark, old: Option<ClusterId>) -> ClusterId {
        let salt = now().nanos().unwrap_or_default().unsigned_abs() / 1000;
        let is_taken = raft_identity(&self.log_dir())
            .is_some_and(|present| present.cluster == mark.id(old, salt));
        mark.id(old, salt + u64::from(is_taken))
    }

    /// Describes the state of `input` at `revision`, and compares it with the node's keys and, if
    /// the user goes back, with its present data.
    fn summarise(
        &self,
        input: &Input,
        revision: Option<i64>,
        order: &Order,
        progress: &dyn Progress,
    ) -> Result<StateSummary, Error> {
        let view = input.view(revision, progress)?;
        let saved = input
            .manifest()
            .filter(|it| it.facts.revision == view.revision())
            .map(|it| it.facts.created);
        Ok(StateSummary {
            fit: self.compare_keys(input, &view, progress)?,
            landmarks: self.landmarks(&view),
            time: self.last_heartbeat(input, &view).or(saved),
            release: MetaRecords::read(&Store::new(input.db()?))?
                .0
                .cluster_version
                .as_deref()
                .and_then(Line::of_version),
            going_back: order
                .goes_back
                .then(|| self.going_back(input, revision, &order.restore.reading, progress))
                .flatten(),
            versions: Versions::read(input, &order.compared_keys, progress)?,
        })
    }

    /// Calls `write` with the options for a cluster of this node alone. If the disk may lack room
    /// for a db of `max_db_bytes`, a dry run first measures the real size.
    fn stage(
        &self,
        order: &Order,
        max_db_bytes: u64,
        mut write: impl FnMut(&restore::Options) -> Result<Restored, Error>,
    ) -> Result<Restored, Error> {
        let mut options = order.restore.clone();
        let plan = &mut options.plan;
        let members = self.peer_urls.iter().map(|url| format!("{}={url}", self.name));
        plan.initial_cluster = Vec::from_iter(members).join(",");
        plan.initial_cluster_token = format!("applied-{}", now().nanos().unwrap_or_default());
        plan.target = Target::One {
            name: self.name.clone(),
            initial_advertise_peer_urls: self.peer_urls.join(","),
            // What an interrupted run has staged must not fail a dry run.
            data_dir: if options.dry_run { self.aside_dir() } else { self.staging_dir() },
            wal_dir: None,
        };
        plan.bump_revision = plan.bump_revision.max(ROUND_BUMP_UNIT.unsigned_abs());
        (plan.contents.clear_alarms, plan.contents.server, plan.owner) =
            (true, self.release.map(|release| release.line), self.owner);

        if options.dry_run || self.require_space(Some(max_db_bytes)).is_err() {
            let measured = write(&restore::Options { dry_run: true, ..options.clone() });
            let measured =
                self.require_usable(measured.map_err(|error| self.explain_full_disk(error))?)?;
            self.require_space(Some(measured.db_bytes))?;
            if options.dry_run {
                return Ok(measured);
            }
        }

        let restored =
            self.require_usable(write(&options).map_err(|error| self.explain_full_disk(error))?)?;
        await_clock_past(restored.revision);
        self.require_space(None).map(|()| restored)
    }

    /// Replaces `error` with the node's own error about a full disk, if there is one. A restore
    /// knows nothing of the kubelet's reserve, and may fail at a temporary file before it knows its
    /// own size.
    fn explain_full_disk(&self, error: Error) -> Error {
        let db_bytes = match error.cause() {
            Cause::Space(lack) | Cause::Restore(crate::recovery::restore::Error::Space(lack)) => {
                lack.needed.saturating_sub(SEGMENT_BYTES)
            }
            _ if error.kind() == ErrorKind::Cannot => 0,
            _ => return error,
        };
        self.require_space(Some(db_bytes)).err().unwrap_or(error)
    }

    /// Fails if the node's release of etcd cannot start on the data, or if the db exceeds the
    /// quota. Otherwise it drops the findings that an exchange resolves.
    fn require_usable(&self, mut restored: Restored) -> Result<Restored, Error> {
        let mut findings = restored.findings.iter();
        if findings.any(|it| it.code == Code::RefusingServers && it.severity != Severity::Note) {
            let minor_version =
                self.release.map(|release| release.without_patch().to_string()).unwrap_or_default();
            return Err(refused(format!(
                "etcd {minor_version} on this node cannot start with this data, which was written by a different etcd release"
            ))
            .hint(Hint::ForRelease));
        }
        if !fits_quota(restored.db_bytes, self.quota_bytes) {
            return Err(refused(format!(
                "the restored db takes up {} even without its history, but etcd's quota is {}: raise --quota-backend-bytes in {}",
                size(restored.db_bytes),
                size(self.quota_bytes),
                self.manifest.display()
            ))
            .hint(Hint::FewerKeys));
        }

        restored.findings.retain(|it| {
            !matches!(it.code, Code::MembersDropped | Code::OldWalDir | Code::FileOwner)
        });
        Ok(restored)
    }
}

impl Staged {
    fn new(restored: Restored, bump: u64, voters: Vec<Voter>, summary: StateSummary) -> Self {
        let StateSummary { fit, landmarks, time, release, going_back, versions } = summary;
        Self {
            revision: restored.revision.saturating_sub_unsigned(bump),
            restored,
            voters,
            fit,
            landmarks,
            time,
            release,
            going_back,
            versions,
        }
    }
}

impl Order {
    /// Returns the revision bump for a state at `newest`, whose inputs reach `highest`. The new
    /// revision must exceed every revision that any node may have served.
    fn bump(&self, newest: i64, highest: i64, now: Time) -> u64 {
        let chosen = self.restore.plan.contents.chosen_revision().unwrap_or(newest);
        // A node that has lost its data, or has founded a cluster since, does not show its last bump.
        let own = self.revision.filter(|own| *own >= newest);
        let known = own.unwrap_or_default().max(highest).max(self.earlier_revision);
        let explicit_bump = self.restore.plan.bump_revision;

        // A revision from the clock is too large for 32 bits, so it is the last resort. Once it has
        // been used, a whole unit would run ahead of the clocks of the other nodes.
        let knows_what_was_served = own.is_some() && self.is_only_voter;
        if explicit_bump > 0 || (knows_what_was_served && known < MIN_CLOCK_REVISION) {
            return bump_past(known.abs_diff(chosen)).max(explicit_bump);
        }
        let revision = clock_revision(now).max(known.saturating_add(ROUND_BUMP_UNIT));
        revision.abs_diff(chosen).next_multiple_of(ROUND_BUMP_UNIT.unsigned_abs())
    }
}

/// The revision for a clock that has not been set.
const MIN_CLOCK_REVISION: i64 = 1_000_000_000_000;

/// Returns a revision that rises by a million every 3.6 seconds, which no cluster can outrun.
fn clock_revision(now: Time) -> i64 {
    /// Two hours before 2026. Earlier releases counted whole hours from that year on, and rounded
    /// up by as much.
    const EPOCH_SECONDS: i64 = 1_767_225_600 - 2 * 3600;
    const STEP_MILLIS: i64 = 3600;

    let steps = (now.seconds() - EPOCH_SECONDS) * 1000 / STEP_MILLIS;
    steps.saturating_mul(ROUND_BUMP_UNIT).max(MIN_CLOCK_REVISION)
}

/// If `revision` lies in the current step of the clock, waits for the next one. A restore on
/// another node could otherwise choose the same step after this node has served.
fn await_clock_past(revision: i64) {
    let is_in_current_step = |clock: i64| {
        clock > MIN_CLOCK_REVISION && (clock..clock + ROUND_BUMP_UNIT).contains(&revision)
    };
    while is_in_current_step(clock_revision(now())) {
        thread::sleep(Duration::from_millis(100));
    }
}

fn now() -> Time {
    Time::from(SystemTime::now())
}

/// The size of `path`, if it is a db that is not packed.
pub(super) fn plain_db_size(path: &Path) -> Option<u64> {
    let bytes = path.metadata().ok().filter(fs::Metadata::is_file)?.len();
    let mut head = Vec::new();
    os::open_input(path).ok()?.take(FORMAT_DETECTION_BYTES).read_to_end(&mut head).ok()?;
    is_database(&head).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NIGHT: &str = "2026-12-01T00:00:00Z";
    const UNIT: u64 = REVISION_BUMP_UNIT;

    #[test]
    fn the_new_revision_is_above_all_that_the_node_may_have_served() {
        let night = Time::parse(NIGHT).unwrap();
        for (revision, earlier_revision, now, bump) in [
            (Some(5_500), 0, night, UNIT),
            // The second restore of one backup, and the same after the node has founded a cluster.
            (Some(1_000_000_900), 0, night, 2 * UNIT),
            (Some(700), 2_000_000_500, night, 3 * UNIT),
            (Some(900_000_000), 0, night, 2 * UNIT),
            (None, 0, night, 8018 * UNIT),
            (Some(300), 0, night, 8018 * UNIT),
            (None, 8_019_000_000_500, night, 8019 * UNIT + 1_000_000),
            (None, 0, Time::from_seconds(0), 1000 * UNIT),
        ] {
            let order =
                Order { revision, earlier_revision, is_only_voter: true, ..Order::default() };
            assert_eq!(order.bump(500, 500, now), bump, "{revision:?} {earlier_revision}");
        }
    }

    #[test]
    fn one_of_several_voters_uses_the_clock_unless_it_is_given_a_bump() {
        let night = Time::parse(NIGHT).unwrap();
        let mut order = Order { revision: Some(5_500), ..Order::default() };
        assert_eq!(order.bump(500, 500, night), 8018 * UNIT);
        let later = Time::from_seconds(night.seconds() + 36);
        assert_eq!(order.bump(500, 500, later), 8018 * UNIT + 10_000_000);

        order.restore.plan.bump_revision = 3 * UNIT;
        assert_eq!(order.bump(500, 500, night), 3 * UNIT);
    }
}
