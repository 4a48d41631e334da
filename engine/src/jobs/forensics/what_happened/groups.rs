//! Follows the keys through the history, and groups them by prefix, or by namespace and resource.

use hashbrown::HashMap;

use super::{
    Keys,
    history::Change,
    keys::{ObjectName, prefix_lengths},
};

/// Further keys only belong to the groups that exist already.
const MAX_GROUPS: usize = 1 << 15;
/// The set-up of a new cluster only creates keys, so it ends after this many other changes.
const CHANGES_AFTER_SETUP: u64 = 20;
const MAX_SETUP_REQUESTS: u64 = 2000;

/// A position in [`Groups::all`].
pub(super) type GroupId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum GroupName<'a> {
    Prefix(&'a [u8]),
    /// An empty namespace stands for all, and so does an empty resource.
    Objects(ObjectName<'a>),
}

impl<'a> GroupName<'a> {
    /// Returns the smallest group of the key of `change`.
    pub fn of(change: &Change<'a>) -> Self {
        let key = change.key();
        change.object.map_or_else(
            || Self::Prefix(&key[..prefix_lengths(key).last().unwrap_or_default()]),
            |object| Self::Objects(ObjectName { name: "", ..object }),
        )
    }

    /// Returns the groups that contain this one, the largest first.
    fn parents(self) -> Vec<Self> {
        match self {
            Self::Prefix(prefix) => {
                let lengths = prefix_lengths(prefix).filter(|it| (1..prefix.len()).contains(it));
                lengths.map(|length| Self::Prefix(&prefix[..length])).collect()
            }
            Self::Objects(object) if object.namespace.is_empty() || object.resource.is_empty() => {
                Vec::new()
            }
            Self::Objects(object) => {
                let resource = Self::Objects(ObjectName { namespace: "", ..object });
                let namespace = Self::Objects(ObjectName { group: "", resource: "", ..object });
                [resource]
                    .into_iter()
                    .chain((!object.is_background()).then_some(namespace))
                    .collect()
            }
        }
    }

    pub fn keys(self) -> Keys {
        match self {
            Self::Prefix(prefix) => Keys::Prefix(prefix.to_vec()),
            Self::Objects(object) => Keys::objects(
                object.own_namespace(),
                (!object.resource.is_empty()).then(|| object.full_resource()),
            ),
        }
    }
}

pub(super) struct Group<'a> {
    pub name: GroupName<'a>,
    /// The groups that contain it, the largest first, and then this group.
    pub chain: Vec<GroupId>,
    /// Number of keys that are known to exist.
    pub live: u64,
    /// The counts cover the history, and not its baseline.
    pub created: u64,
    pub updated: u64,
    pub deleted: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// The key is new, or at least the history has not shown it before.
    Created,
    Updated,
    Deleted,
}

/// A change, with what the history up to it shows. The counts in `groups` include it.
pub(super) struct Observed<'o, 'a> {
    pub change: &'o Change<'a>,
    pub effect: Effect,
    /// The previous value, if it is known.
    pub before: Option<&'a [u8]>,
    /// The request of the previous put, if the history has it.
    pub request_before: Option<u64>,
    /// The groups of the key, the largest first.
    pub chain: &'o [GroupId],
    pub groups: &'o Groups<'a>,
}

impl Observed<'_, '_> {
    /// How much the key counts. One rollout creates and deletes many generated objects.
    pub fn weight(&self) -> f32 {
        if self.change.object.is_some_and(|it| it.is_generated()) { 0.25 } else { 1.0 }
    }
}

/// The last put of a key that exists.
#[derive(Clone, Copy)]
struct LastPut<'a> {
    /// Its value, if it is proven.
    value: Option<&'a [u8]>,
    /// Its request, unless it belongs to the baseline.
    request: Option<u64>,
}

#[derive(Default)]
pub(super) struct Groups<'a> {
    pub all: Vec<Group<'a>>,
    by_name: HashMap<GroupName<'a>, GroupId>,
    live_keys: HashMap<&'a [u8], LastPut<'a>>,
    /// Number of keys that were created.
    pub created: u64,
    /// Number of requests so far.
    pub requests: u64,
    /// The last request of the set-up of a new cluster; `None` while it lasts.
    pub setup_end: Option<u64>,
    changes_unlike_setup: u64,
}

impl<'a> Groups<'a> {
    /// Without `is_new_cluster`, the history has no set-up.
    pub fn new(is_new_cluster: bool) -> Self {
        Self { setup_end: (!is_new_cluster).then_some(0), ..Self::default() }
    }

    pub fn is_setup(&self) -> bool {
        self.setup_end.is_none()
    }

    pub fn live_keys(&self) -> u64 {
        self.live_keys.len() as u64
    }

    pub fn add<'o>(&'o mut self, change: &'o Change<'a>) -> Observed<'o, 'a> {
        let before = match change.is_deletion() {
            true => self.live_keys.remove(change.key()),
            false => self.live_keys.insert(
                change.key(),
                LastPut {
                    value: change.is_proven().then(|| change.value()),
                    request: (!change.is_baseline).then_some(change.request),
                },
            ),
        };
        let effect = match (change.is_deletion(), change.record().kv.version) {
            (true, _) => Effect::Deleted,
            (false, 1) => Effect::Created,
            (false, 0) if before.is_none() => Effect::Created,
            (false, _) => Effect::Updated,
        };
        let new_keys = i64::from(!change.is_deletion()) - i64::from(before.is_some());

        let smallest = self.find_or_add(GroupName::of(change));
        let depth = smallest.map_or(0, |id| self.all[id].chain.len());
        for level in 0..depth {
            let id = self.all[smallest.unwrap_or_default()].chain[level];
            let group = &mut self.all[id];
            group.live = group.live.saturating_add_signed(new_keys);
            if !change.is_baseline {
                group.bytes += change.value().len() as u64;
                *match effect {
                    Effect::Created => &mut group.created,
                    Effect::Updated => &mut group.updated,
                    Effect::Deleted => &mut group.deleted,
                } += 1;
            }
        }
        if !change.is_baseline {
            self.count(change, effect);
        }

        let chain = smallest.map_or(&[][..], |id| &self.all[id].chain);
        let (before, request_before) = before.map_or((None, None), |it| (it.value, it.request));
        Observed { change, effect, before, request_before, chain, groups: self }
    }

    fn count(&mut self, change: &Change<'_>, effect: Effect) {
        self.requests = change.request;
        self.created += u64::from(effect == Effect::Created);
        if self.is_setup() {
            let is_like_setup = effect == Effect::Created
                || change.is_background()
                || change.object.is_some_and(changes_during_setup);
            self.changes_unlike_setup += u64::from(!is_like_setup);
            if self.changes_unlike_setup >= CHANGES_AFTER_SETUP
                || self.requests >= MAX_SETUP_REQUESTS
            {
                self.setup_end = Some(self.requests);
            }
        }
    }

    /// Returns the group `name`, or the smallest one that contains it if there is no room.
    fn find_or_add(&mut self, name: GroupName<'a>) -> Option<GroupId> {
        if let Some(id) = self.by_name.get(&name) {
            return Some(*id);
        }
        let parents = name.parents().into_iter();
        let mut chain = Vec::from_iter(parents.filter_map(|parent| self.find_or_add(parent)));
        chain.dedup();
        let id = self.all.len();
        // The large groups are few, and each needs its place.
        if id >= if chain.is_empty() { 2 * MAX_GROUPS } else { MAX_GROUPS } {
            return chain.last().copied();
        }
        chain.push(id);
        self.all.push(Group { name, chain, live: 0, created: 0, updated: 0, deleted: 0, bytes: 0 });
        self.by_name.insert(name, id);
        Some(id)
    }

    /// Returns the smallest group that has received most of the bytes of the largest one.
    pub fn with_most_bytes(&self) -> Option<Keys> {
        let most = self.all.iter().map(|group| group.bytes).max().filter(|most| *most > 0)?;
        let large = self.all.iter().filter(|group| group.bytes >= most - most / 4);
        Some(large.max_by_key(|group| (group.chain.len(), group.bytes))?.name.keys())
    }
}

/// Whether controllers update such objects while a cluster and its first workloads start.
fn changes_during_setup(object: ObjectName<'_>) -> bool {
    const RESOURCES: [&str; 3] = ["nodes", "namespaces", "serviceaccounts"];
    object.namespace == "kube-system"
        || object.group == "apps"
        || object.group.ends_with(".k8s.io")
        || object.is_generated()
        || RESOURCES.contains(&object.resource)
}
