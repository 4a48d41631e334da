//! Tracks the members, raft's configuration, the cluster version and downgrades while entries are
//! applied.

mod proven;
mod roster;
pub(super) mod v2;

use std::collections::{BTreeMap, BTreeSet};

pub use proven::{Start, proven};
pub(crate) use roster::{Change, Roster};
pub(crate) use v2::roster;

use super::{Line, Refusal, error, error::Error, state::Records};
use crate::{
    base::ids::MemberId,
    formats::pb::{
        entry::Decoded,
        raftpb::{self, ConfChange, ConfChangeType},
        requestpb::InternalRaftRequest,
    },
    keyspace::schema::{
        MetaRecords, Store, bucket, json,
        members::{self, Member},
        meta::{self, ConfState, Downgrade},
    },
};

/// Raft's configuration.
#[derive(Clone, Debug, Default)]
struct Conf {
    voters: BTreeSet<u64>,
    learners: BTreeSet<u64>,
    /// The fields of a joint configuration, which etcd never uses.
    rest: ConfState,
}

impl From<ConfState> for Conf {
    fn from(mut rest: ConfState) -> Self {
        let set = |ids: &mut Vec<u64>| std::mem::take(ids).into_iter().collect::<BTreeSet<_>>();
        Self { voters: set(&mut rest.voters), learners: set(&mut rest.learners), rest }
    }
}

impl Conf {
    fn state(&self) -> ConfState {
        let list = |ids: &BTreeSet<u64>| ids.iter().copied().collect();
        let (voters, learners) = (list(&self.voters), list(&self.learners));
        ConfState { voters, learners, ..self.rest.clone() }
    }

    /// Changes voters and learners as raft does.
    fn apply(&mut self, change: &ConfChange) {
        let node = change.node_id();
        let kind = change.r#type();
        if node == 0 || kind == ConfChangeType::UpdateNode {
            return;
        }
        self.voters.remove(&node);
        self.learners.remove(&node);
        match kind {
            ConfChangeType::AddNode => self.voters.insert(node),
            ConfChangeType::AddLearnerNode => self.learners.insert(node),
            ConfChangeType::RemoveNode | ConfChangeType::UpdateNode => false,
        };
    }
}

/// The membership of a cluster, from the point of view of one member.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// The member whose log is applied.
    owner: Option<MemberId>,
    /// The members in the db.
    db: Roster,
    /// Up to 3.5, members are also in the v2 store, which decides whether a change is valid.
    v2: Option<Roster>,
    conf: Conf,
    conf_changed: bool,
    cluster_version: Option<String>,
    downgrade: Option<Downgrade>,
    /// Ids whose records in bucket `members` differ from the db.
    changed: BTreeSet<MemberId>,
    /// The original records of the db, which are kept for unchanged members.
    stored_records: BTreeMap<Vec<u8>, Vec<u8>>,
    removed_changed: bool,
    cluster_changed: bool,
}

impl Membership {
    /// Loads the membership from a db.
    ///
    /// # Errors
    /// If a page or record is damaged.
    pub fn load(store: &Store<'_>) -> Result<Self, Error> {
        let (meta, _) = MetaRecords::read(store)?;
        let listed = error::require_intact(members::members(store)?)?.into_iter();
        let removed = error::require_intact(members::removed(store)?)?;
        let stored_records = match store.bucket(bucket::MEMBERS)? {
            Some(members) => {
                let pair =
                    |item: crate::formats::bolt::Item<'_>| (item.key.to_vec(), item.value.to_vec());
                members.items().map(|item| item.map(pair)).collect::<Result<_, _>>()?
            }
            None => BTreeMap::new(),
        };

        let mut db = Roster::default();
        listed.for_each(|member| db.insert(member));
        removed.into_iter().for_each(|id| db.mark_removed(id));
        Ok(Self {
            db,
            conf: meta.conf_state.unwrap_or_default().into(),
            cluster_version: meta.cluster_version,
            downgrade: meta.downgrade,
            stored_records,
            ..Self::default()
        })
    }

    /// Like [`Membership::begin`], for entries that are not applied as a particular member.
    pub(crate) fn begin_without_owner(&mut self, conf: &raftpb::ConfState) {
        self.begin(None, conf);
    }

    /// Sets the owner of the log, and raft's configuration before the first entry.
    pub fn begin(&mut self, owner: Option<MemberId>, conf: &raftpb::ConfState) {
        self.owner = owner;
        self.conf = Conf::from(ConfState {
            voters: conf.voters.clone(),
            learners: conf.learners.clone(),
            voters_outgoing: conf.voters_outgoing.clone(),
            learners_next: conf.learners_next.clone(),
            auto_leave: conf.auto_leave(),
        });
    }

    /// Sets the members in the v2 store of a snapfile. If it cannot be read, nothing changes.
    pub(crate) fn begin_v2(&mut self, v2_store: &[u8]) {
        self.v2 = roster(v2_store);
    }

    /// Records a membership change that the db already contains, for raft and for the v2 store.
    pub fn note_applied(&mut self, line: Line, change: &ConfChange) {
        match &mut self.v2 {
            Some(v2) => {
                // If the change was refused when the member applied it, it is refused again, and
                // raft's configuration stays the same.
                if let Ok(valid) = v2.validate(change) {
                    v2.apply(line, &valid);
                    self.conf.apply(change);
                }
            }
            // The db is newer than this change, so it cannot show whether the change was valid.
            None => self.conf.apply(change),
        }
    }

    /// Records an entry that the db already contains, for raft and for the v2 store.
    pub(super) fn note_applied_entry(&mut self, line: Line, entry: &Decoded) {
        match entry {
            Decoded::ConfChange(change) => self.note_applied(line, change),
            Decoded::V2(request) => {
                if let (Some(v2), Some(v2::Effect::Attributes(id, name, urls))) =
                    (&mut self.v2, v2::effect(request))
                {
                    v2.set_attributes(id, name, urls);
                }
            }
            Decoded::Empty | Decoded::Request(_) | Decoded::Unknown => {}
        }
    }

    /// Returns raft's configuration.
    pub fn conf_state(&self) -> ConfState {
        self.conf.state()
    }

    /// Iterates over the members, sorted by id.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.db.members()
    }

    /// Returns the cluster version, if it is set.
    pub fn cluster_version(&self) -> Option<&str> {
        self.cluster_version.as_deref()
    }

    /// Applies a membership change. Returns true if it removes the owner of the log.
    ///
    /// # Errors
    /// If the change is not valid.
    pub(crate) fn apply_conf_change(
        &mut self,
        line: Line,
        change: &ConfChange,
    ) -> Result<bool, Refusal> {
        let validator = match &self.v2 {
            Some(v2) if line <= Line::V3_5 => v2,
            _ => &self.db,
        };
        let valid = validator.validate(change)?;

        self.conf.apply(change);
        self.conf_changed = true;
        if let Some(v2) = &mut self.v2 {
            v2.apply(line, &valid);
        }
        self.db.apply(line, &valid);

        let id = valid.id();
        self.removed_changed |= matches!(valid, Change::Remove(_));
        self.changed.insert(id);
        Ok(matches!(valid, Change::Remove(_)) && self.owner == Some(id))
    }

    /// Applies `request` if it is about the cluster. Returns `None` otherwise.
    pub fn request(&mut self, request: &InternalRaftRequest) -> Option<()> {
        if let Some(set) = &request.cluster_version_set {
            self.set_cluster_version(&set.ver);
        } else if let Some(set) = &request.cluster_member_attr_set {
            let attributes = set.member_attributes.clone().unwrap_or_default();
            self.set_attributes(MemberId(set.member_id), attributes.name, attributes.client_urls);
        } else if let Some(set) = &request.downgrade_info_set {
            let target_version = if set.enabled { set.ver.clone() } else { String::new() };
            self.downgrade = Some(Downgrade { target_version, enabled: set.enabled });
            self.cluster_changed = true;
        } else {
            return request.downgrade_version_test.as_ref().map(|_| ());
        }
        Some(())
    }

    /// Applies the effect of a v2 request on the db: it can publish a member's attributes or set
    /// the cluster version. All other v2 requests only change the v2 store.
    pub(crate) fn apply_v2_request(&mut self, request: &crate::formats::pb::requestpb::V2Request) {
        match v2::effect(request) {
            Some(v2::Effect::Attributes(id, name, urls)) => self.set_attributes(id, name, urls),
            Some(v2::Effect::Version(version)) => self.set_cluster_version(&version),
            None => {}
        }
    }

    fn set_cluster_version(&mut self, version: &str) {
        self.cluster_version = Some(version.to_owned());
        self.cluster_changed = true;
    }

    /// Sets the name and client URLs of a member, in the v2 store and in the db.
    fn set_attributes(&mut self, id: MemberId, name: String, client_urls: Vec<String>) {
        if let Some(v2) = &mut self.v2
            && v2.set_attributes(id, name.clone(), client_urls.clone())
            && self.db.get(id).is_none()
            && let Some(member) = v2.get(id)
        {
            // A server with a v2 store copies the member from the v2 store, even if the db does not
            // list it.
            self.db.insert(member.clone());
        }
        if self.db.set_attributes(id, name, client_urls) {
            self.changed.insert(id);
        }
    }

    /// The new record `confState`, if it has changed. Empty configurations are not stored.
    pub(super) fn conf_state_record(&self) -> Option<Vec<u8>> {
        self.conf_changed.then(|| json::conf_state(&self.conf.state()).into_bytes())
    }

    /// Returns the content of all buckets that the entries changed.
    pub(super) fn changed_buckets(&self) -> Vec<(&'static str, Records)> {
        let mut buckets = Vec::new();
        if self.cluster_changed {
            let version = self.cluster_version.iter();
            let version = version.map(|version| {
                (meta::CLUSTER_VERSION.as_bytes().to_vec(), version.clone().into_bytes())
            });
            let downgrade = self.downgrade.iter();
            let downgrade = downgrade.map(|downgrade| {
                (meta::DOWNGRADE.as_bytes().to_vec(), json::downgrade(downgrade).into_bytes())
            });
            buckets.push((bucket::CLUSTER, version.chain(downgrade).collect()));
        }

        if !self.changed.is_empty() {
            let mut records = self.stored_records.clone();
            for id in &self.changed {
                let key = id.to_string().into_bytes();
                match self.db.get(*id) {
                    Some(member) => records.insert(key, json::member(member).into_bytes()),
                    None => records.remove(&key),
                };
            }
            buckets.push((bucket::MEMBERS, records.into_iter().collect()));
        }

        if self.removed_changed {
            // Keys are sorted as text, not as numbers.
            let keys: BTreeSet<String> =
                self.db.removed().iter().map(MemberId::to_string).collect();
            let records = keys.into_iter().map(|id| (id.into_bytes(), b"removed".to_vec()));
            buckets.push((bucket::MEMBERS_REMOVED, records.collect()));
        }
        buckets
    }
}
