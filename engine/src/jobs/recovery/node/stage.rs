//! Writes the next data of a node beside its present data, and checks that its etcd can use it.

use std::{
    collections::BTreeSet,
    fs,
    io::Read as _,
    path::{Path, PathBuf},
    time::SystemTime,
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
    input::member::{self, LikelihoodOfHavingWal},
    jobs::{
        Input, Words,
        recovery::{
            doctor, known_voters,
            recover::{self, Found},
            restore::{self, Restored},
            restore_nodes::refused,
        },
    },
    keyspace::mvcc::{REVISION_BUMP_UNIT, bump_past},
    keyspace::schema::{MetaRecords, Store, servers::Server},
    recovery::restore::Target,
    recovery::start_command::fits_quota,
};

/// What to write for a node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Order {
    /// The input and its parts. The node decides the members, the directories and the token; a bump counts as the least one.
    pub restore: restore::Options,
    /// The revision of the node's present data, or `None` if that is lost.
    pub revision: Option<i64>,
    /// The highest revision that the node is known to have had before.
    pub earlier_revision: i64,
    /// Whether the user has chosen an earlier state, or a part of one. The next data is then compared with the present one.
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
    /// The voters that any input lists. Their addresses must not be asked: a backup may come from anywhere.
    pub voters: Vec<Voter>,
    /// Where the node's CA and keys do not fit the data, as damage, or could not be checked, as warnings.
    pub fit: Vec<Finding>,
    /// Its namespaces, Nodes and volumes.
    pub landmarks: Objects,
    /// When the cluster had this state, if the data shows it.
    pub time: Option<Time>,
    /// The oldest release of etcd among the members that wrote it.
    pub release: Option<Server>,
    /// With [`Order::goes_back`], unless the present data cannot be read.
    pub going_back: Option<GoingBack>,
    /// The records of [`Order::compared_keys`].
    pub versions: Versions,
}

/// What [`Staged`] says about the state.
#[derive(Default)]
struct Survey {
    fit: Vec<Finding>,
    landmarks: Objects,
    time: Option<Time>,
    release: Option<Server>,
    going_back: Option<GoingBack>,
    versions: Versions,
}

impl Node {
    /// Restores `path` as a cluster of this node alone.
    ///
    /// # Errors
    /// As [`restore::restore`]. Also if the result does not fit the disk or the quota, or this node's etcd cannot use it.
    pub fn restore(
        &self,
        path: &Path,
        order: &Order,
        progress: &dyn Progress,
    ) -> Result<Staged, Error> {
        let (mut voters, mut bump, mut survey) = (Vec::new(), 0, Ok(Survey::default()));
        // Standard input can be read only once. A packed input may need room for a copy beside the db.
        let most_bytes = plain_bytes(path).or((path == Path::new("-")).then_some(0));
        let restored = self.stage(
            order,
            most_bytes.unwrap_or(self.quota_bytes.saturating_mul(2)),
            |options| {
                restore::restore_with_adjusted_plan(path, options, progress, |input, plan| {
                    voters = known_voters::in_input(input);
                    survey = self.survey(input, plan.contents.revision, order, progress);
                    if order.goes_back {
                        plan.cluster.id = self.restored_id(order, progress);
                    } else {
                        // Nobody has chosen to drop what the other members wrote later.
                        let own = self.is_own(path).then(|| raft_identity(&self.log_dir()));
                        let old = own.flatten().map(|it| it.cluster);
                        match self.recovered_id(input, old) {
                            Ok(id) => plan.cluster.id = id,
                            Err(error) => survey = Err(error),
                        }
                    }
                    // The verification describes a db that has no revision.
                    let newest = input.revisions().unwrap_or_default().current;
                    let highest = input
                        .position_in_wal_archive()
                        .map_or(newest, |it| it.highest_revision.max(newest));
                    bump = order.bump(newest, highest, now());
                    plan.bump_revision = bump;
                })
            },
        )?;
        Ok(Staged::new(restored, bump, Voter::all(voters), survey?))
    }

    /// Builds the best state of `paths`, and `with_own` of the node's own data too. Unlike [`recover::find`], it reads that while etcd
    /// runs, so the caller must ask again once etcd has stopped. Returns `None` if that leaves no input.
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
        let mut given = std::mem::take(&mut options.wal_dirs).into_iter();
        let mut has_wal_dirs = given.len() > 0 || (with_own && self.wal_dir.is_some());
        if with_own {
            inputs.push(self.data_dir.clone());
            options.wal_dirs.push(self.log_dir());
        }
        for path in paths {
            let has_log = LikelihoodOfHavingWal::of(path, &options.reading)
                == LikelihoodOfHavingWal::PossibleDataDir;
            let usual = || path.join(if path.join("snap").is_dir() { "wal" } else { "member/wal" });
            let named = has_log.then(|| given.next()).flatten();
            if !self.is_own(path) {
                let named = named.or_else(|| self.wal_dir_of_old(path, &options.reading));
                has_wal_dirs |= named.is_some();
                inputs.push(path.clone());
                options.wal_dirs.extend(has_log.then(|| named.unwrap_or_else(usual)));
            } else if let Some(dir) = named.filter(|_| with_own) {
                // The caller knows better than the node's settings, as for a renamed log.
                options.wal_dirs.splice(..1, [dir]);
            }
        }
        options.wal_dirs.extend(given);
        options.wal_dirs.retain(|_| has_wal_dirs);
        options.quota_bytes = Some(self.quota_bytes);
        options.only_data_dirs = true;
        (!inputs.is_empty())
            .then(|| recover::find_beside(&inputs, Some(&self.data_dir), &options, progress, words))
            .transpose()
    }

    /// The separate WAL dir of `path`, if that is one of the node's old dirs.
    pub fn wal_dir_of_old(&self, path: &Path, reading: &member::Options) -> Option<PathBuf> {
        self.wal_dir.as_ref()?;
        let member = if path.join("snap").is_dir() { path.to_owned() } else { path.join("member") };
        let is_old = self.other_member_dirs().iter().any(|it| real_path(it) == real_path(&member));
        if is_old { self.moved_wal_dir(&member, reading) } else { None }
    }

    /// Whether `path` is the node's data dir, or lies in its `member`.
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
        let own = found.answer.members.iter().find(|one| self.is_own(one.path.as_ref()));
        if own.is_some_and(|own| own.last_index.is_some() && own.counts) {
            order.revision = order.revision.max(Some(recovery.revision));
        }
        let bump = order
            .bump(recovery.revision, recovery.highest_revision, now())
            .max(recovery.bump_revision);
        (order.restore.plan.bump_revision, order.restore.plan.contents.compact) = (bump, true);
        order.restore.reading = found.reading.clone();
        let id = if order.goes_back {
            self.restored_id(&order, progress)
        } else {
            self.recovered_id(state, found.cluster)?
        };
        let restored = self.stage(&order, recovery.db_bytes, |options| {
            found.restore(options, Some(id), Vec::new(), progress)
        })?;
        let mut survey =
            self.survey(state, order.restore.plan.contents.revision, &order, progress)?;
        survey.versions.cluster = found.cluster;
        Ok(Staged::new(restored, bump, Voter::all(found.voters.clone()), survey))
    }

    fn recovered_id(&self, state: &Input, old: Option<ClusterId>) -> Result<ClusterId, Error> {
        let meta = MetaRecords::read(&Store::new(state.db()?))?.0;
        let index = meta.consistent_index.unwrap_or_default();
        let last = state
            .raft_files()
            .and_then(|raft| raft.as_log().entries.iter().rfind(|it| it.entry.index == index));
        Ok(self.new_id(
            Mark::Recovered { index, term: last.map(|it| it.entry.term).or(meta.term) },
            old,
        ))
    }

    fn restored_id(&self, order: &Order, progress: &dyn Progress) -> ClusterId {
        let index = self.ask(&order.restore.reading, progress, |store, _| {
            Ok(MetaRecords::read(store)?.0.consistent_index)
        });
        let index = index
            .flatten()
            .unwrap_or_else(|| self.history(&order.restore.reading, progress).committed.1);
        self.new_id(Mark::Restored { index: index.max(1), time: now() }, None)
    }

    fn new_id(&self, mark: Mark, old: Option<ClusterId>) -> ClusterId {
        let salt = now().nanos().unwrap_or_default().unsigned_abs() / 1000;
        let is_taken = raft_identity(&self.log_dir())
            .is_some_and(|present| present.cluster == mark.id(old, salt));
        mark.id(old, salt + u64::from(is_taken))
    }

    fn survey(
        &self,
        input: &Input,
        revision: Option<i64>,
        order: &Order,
        progress: &dyn Progress,
    ) -> Result<Survey, Error> {
        let view = input.view(revision, progress)?;
        let saved = input
            .manifest()
            .filter(|it| it.facts.revision == view.revision())
            .map(|it| it.facts.created);
        Ok(Survey {
            fit: self.fit(input, &view, progress)?,
            landmarks: self.landmarks(&view),
            time: self.last_heartbeat(input, &view).or(saved),
            release: MetaRecords::read(&Store::new(input.db()?))?
                .0
                .cluster_version
                .as_deref()
                .and_then(Server::of_version),
            going_back: order
                .goes_back
                .then(|| self.going_back(input, revision, &order.restore.reading, progress))
                .flatten(),
            versions: Versions::read(input, &order.compared_keys, progress)?,
        })
    }

    /// Lets `write` create the data, once that is known to fit. The db is not expected to have more than `most_bytes`.
    fn stage(
        &self,
        order: &Order,
        most_bytes: u64,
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
        (plan.bump_revision, plan.mark_compacted) =
            (plan.bump_revision.max(REVISION_BUMP_UNIT), true);
        (plan.contents.clear_alarms, plan.contents.server, plan.owner) =
            (true, self.release, self.owner);
        if options.dry_run || self.require_space(Some(most_bytes)).is_err() {
            let measured = write(&restore::Options { dry_run: true, ..options.clone() });
            let measured = self.usable(measured.map_err(|error| self.as_full_disk(error))?)?;
            self.require_space(Some(measured.db_bytes))?;
            if options.dry_run {
                return Ok(measured);
            }
        }
        let restored = self.usable(write(&options).map_err(|error| self.as_full_disk(error))?)?;
        self.require_space(None).map(|()| restored)
    }

    /// A restore knows nothing of the kubelet's reserve, and may fail at a temporary file before it knows its own size.
    fn as_full_disk(&self, error: Error) -> Error {
        let db_bytes = match error.cause() {
            Cause::Space(lack) | Cause::Restore(crate::recovery::restore::Error::Space(lack)) => {
                lack.needed.saturating_sub(SEGMENT_BYTES)
            }
            _ if error.kind() == ErrorKind::Cannot => 0,
            _ => return error,
        };
        self.require_space(Some(db_bytes)).err().unwrap_or(error)
    }

    fn usable(&self, mut restored: Restored) -> Result<Restored, Error> {
        let mut findings = restored.findings.iter();
        if findings.any(|it| it.code == Code::RefusingServers && it.severity != Severity::Note) {
            let version = self.release.map_or("", |release| release.version());
            let (line, _patch) = version.rsplit_once('.').unwrap_or_default();
            return Err(refused(format!(
                "etcd {line} on this node cannot start with this data, which was written by a different etcd release"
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
        // The exchange sees to these.
        restored.findings.retain(|it| {
            !matches!(it.code, Code::MembersDropped | Code::OldWalDir | Code::FileOwner)
        });
        Ok(restored)
    }
}

impl Staged {
    fn new(restored: Restored, bump: u64, voters: Vec<Voter>, survey: Survey) -> Self {
        let Survey { fit, landmarks, time, release, going_back, versions } = survey;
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
    /// The bump for a state at `newest`, whose inputs reach `highest`.
    fn bump(&self, newest: i64, highest: i64, now: Time) -> u64 {
        /// 2026-01-01.
        const EPOCH: i64 = 1_767_225_600;
        // A node that lost its data, or founded a cluster since, does not show its last bump. One step an hour outruns any.
        let by_clock = ((now.seconds() - EPOCH) / 3600).max(1000) * REVISION_BUMP_UNIT as i64;
        let own = self.revision.filter(|own| *own >= newest).unwrap_or(by_clock);
        let chosen = self.restore.plan.contents.revision.filter(|it| *it > 0).unwrap_or(newest);
        let gap = own.max(highest).max(self.earlier_revision).abs_diff(chosen);
        bump_past(gap).max(self.restore.plan.bump_revision)
    }
}

fn now() -> Time {
    Time::from(SystemTime::now())
}

/// The size of `path`, if it is a db that is not packed.
pub(super) fn plain_bytes(path: &Path) -> Option<u64> {
    let bytes = path.metadata().ok().filter(fs::Metadata::is_file)?.len();
    let mut head = Vec::new();
    os::open_input(path).ok()?.take(FORMAT_DETECTION_BYTES).read_to_end(&mut head).ok()?;
    is_database(&head).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_revision_is_above_all_that_the_node_may_have_served() {
        let night = Time::parse("2026-12-01T00:00:00Z").unwrap();
        for (revision, earlier_revision, now, steps) in [
            (Some(5_500), 0, night, 1),
            // The second restore of one backup, and the same after the node has founded a cluster.
            (Some(1_000_000_900), 0, night, 2),
            (Some(700), 2_000_000_500, night, 3),
            (Some(900_000_000), 0, night, 2),
            (None, 0, night, 8017),
            (Some(300), 0, night, 8017),
            (None, 8_017_000_000_500, night, 8018),
            (None, 0, Time::from_seconds(0), 1001),
        ] {
            let order = Order { revision, earlier_revision, ..Order::default() };
            assert_eq!(
                order.bump(500, 500, now),
                steps * REVISION_BUMP_UNIT,
                "{revision:?} {earlier_revision}"
            );
        }
    }
}
