//! Reads the raft entries that change no key, from a WAL or from a continuous archive.

use std::collections::HashMap;

use super::{
    AccessChange, Keys, Member, MembershipChange, file_times::FileTimes, history::Position,
};
use crate::{
    base::{ids::MemberId, progress::Progress, time::Time},
    error::Error,
    formats::{
        pb::{
            authpb::PermissionType,
            entry::Decoded,
            etcdserverpb::AlarmType,
            raftpb::{ConfChange, ConfChangeType},
            requestpb::{AlarmAction, InternalRaftRequest},
        },
        wal::EntryProposer,
    },
    input::clock::{Bound, Bounds, Source},
    input::{
        member::ArchivedContent,
        wal_changes::{BATCH, Outcome, WalChanges},
    },
    jobs::{Input, reading::past::last_requested_index},
    keyspace::schema::{Store, members::members},
};

/// Limits the memory for a forged WAL. Real ones have a few hundred such entries.
const MAX_ENTRIES: usize = 100_000;
/// Refusals belong together if no more than this many entries lie between them.
const MAX_REFUSAL_GAP: u64 = 200;

/// An entry that changes no key, or a run of refused writes.
pub(super) struct Entry {
    pub content: Content,
    pub position: Position,
    pub term: u64,
    pub user: Option<String>,
    pub is_outcome_unknown: bool,
    /// The last [`Change::request`](super::history::Change::request) before it.
    pub request: u64,
    /// Whether it belongs to the set-up of a new cluster.
    pub is_setup: bool,
}

pub(super) enum Content {
    Election,
    Start { member: Member, time: Time },
    Version(String),
    Membership(MembershipChange),
    Compaction(i64),
    Alarm { alarm: AlarmType, member: Member, is_raised: bool, largest: Option<Keys> },
    Access(AccessChange),
    Refusals { count: u64, keys: Keys, last: Position },
}

/// The names of the members.
pub(super) struct MemberNames(HashMap<MemberId, String>);

impl MemberNames {
    pub fn of(input: &Input) -> Self {
        let listed = input.database().ok().and_then(|db| members(&Store::new(db)).ok());
        let listed = listed.into_iter().flat_map(|listed| listed.records);
        Self(listed.filter(|it| !it.name.is_empty()).map(|it| (it.id, it.name)).collect())
    }

    pub fn member(&self, id: MemberId) -> Member {
        Member { id, name: self.0.get(&id).cloned() }
    }
}

/// Reads the entries of `input` in order. `wal` must be its WAL.
pub(super) fn read_entries(
    input: &Input,
    wal: &WalChanges<'_>,
    file_times: &FileTimes,
    progress: &dyn Progress,
) -> Result<Vec<Entry>, Error> {
    let names = MemberNames::of(input);
    let mut reader = EntryReader { names, entries: Vec::new(), refusals: HashMap::new() };
    let archive = input.position_in_wal_archive();
    for request in archive.iter().flat_map(|it| it.requests.iter()) {
        // The raft indexes start again with each timeline, so only the revisions order them.
        let [not_before, not_after] =
            request.written().map(|time| Some(Bound { time, source: Source::Archive }));
        let position = Position {
            reached: request.revision,
            written: Bounds { not_before, not_after },
            ..Position::default()
        };
        let origin =
            Origin { position, index: request.index, term: request.term, user: request.user() };
        match &request.content {
            ArchivedContent::RefusedWrite(key) => reader.add_refusal(&origin, key),
            ArchivedContent::Other(decoded) => reader.add(&origin, decoded, false),
            ArchivedContent::Write | ArchivedContent::LeaseEnd => {}
        }
    }

    let first = archive.map_or(0, |it| it.index.saturating_add(1));
    let indexes = first..=last_requested_index(input).unwrap_or(u64::MAX);
    let mut reached = archive.map_or(0, |it| it.revision);
    for number in 0..wal.len() {
        if number.is_multiple_of(BATCH) {
            progress.go_on()?;
        }
        let Some((request, entry)) = wal.get_unless_single_write(number) else { continue };
        let is_dropped =
            matches!(request.outcome, Outcome::Overruled | Outcome::PossiblyUncommitted);
        if is_dropped || !indexes.contains(&request.index) {
            continue;
        }
        reached = reached.max(request.revision.unwrap_or_default());
        let origin = || {
            let index = Some(request.index);
            let written = file_times.narrow(index, request.write_time_bounds);
            let position = Position { revision: None, reached, index, written };
            Origin { position, index: request.index, term: request.term, user: request.user }
        };
        match (request.outcome, request.writes.first(), entry) {
            (Outcome::Refused, Some(write), _) if !write.key.is_empty() => {
                reader.add_refusal(&origin(), write.key);
            }
            (Outcome::Refused, ..) | (_, Some(_), _) | (_, _, None) => {}
            (outcome, None, Some(entry)) => {
                reader.add(&origin(), &Decoded::from_entry(&entry), outcome == Outcome::Unknown);
            }
        }
    }
    Ok(reader.entries)
}

struct Origin<'e> {
    position: Position,
    index: u64,
    term: u64,
    user: Option<&'e [u8]>,
}

struct EntryReader {
    names: MemberNames,
    entries: Vec<Entry>,
    /// For each user, the place of its last refusals in `entries`, and the index of the last one.
    refusals: HashMap<Option<String>, (usize, u64)>,
}

impl EntryReader {
    fn add(&mut self, origin: &Origin<'_>, decoded: &Decoded, is_outcome_unknown: bool) {
        let proposer = EntryProposer::of(decoded);
        let content = match decoded {
            _ if proposer.publishes => proposer.member.zip(proposer.id).map(|(member, id)| {
                Content::Start { member: self.names.member(member), time: id.time() }
            }),
            Decoded::Empty => Some(Content::Election),
            Decoded::ConfChange(change) => self.membership(change).map(Content::Membership),
            Decoded::V2(request) if request.path == b"/0/version" && request.method == b"PUT" => {
                Some(Content::Version(text(&request.val)))
            }
            Decoded::Request(request) => self.content_of(request),
            Decoded::V2(_) | Decoded::Unknown => None,
        };
        // etcd never refuses these.
        let is_certain = matches!(
            content,
            Some(
                Content::Election
                    | Content::Start { .. }
                    | Content::Version(_)
                    | Content::Membership(MembershipChange::RemovedByForce(_))
            )
        );
        content.into_iter().for_each(|it| self.push(origin, it, is_outcome_unknown && !is_certain));
    }

    fn add_refusal(&mut self, origin: &Origin<'_>, key: &[u8]) {
        let user = origin.user.map(text);
        if let Some((place, last_index)) = self.refusals.get_mut(&user)
            && origin.index.abs_diff(*last_index) <= MAX_REFUSAL_GAP
            && let Some(Entry { content: Content::Refusals { count, keys, last }, .. }) =
                self.entries.get_mut(*place)
        {
            (*count, *last, *last_index) = (*count + 1, origin.position, origin.index);
            keys.extend_to(key, None);
        } else if self.entries.len() < MAX_ENTRIES {
            self.refusals.insert(user, (self.entries.len(), origin.index));
            let (keys, last) = (Keys::Key(key.to_vec()), origin.position);
            self.push(origin, Content::Refusals { count: 1, keys, last }, false);
        }
    }

    fn push(&mut self, origin: &Origin<'_>, content: Content, is_outcome_unknown: bool) {
        if self.entries.len() < MAX_ENTRIES {
            self.entries.push(Entry {
                content,
                position: origin.position,
                term: origin.term,
                user: origin.user.map(text),
                is_outcome_unknown,
                request: 0,
                is_setup: false,
            });
        }
    }

    fn membership(&mut self, change: &ConfChange) -> Option<MembershipChange> {
        let id = MemberId(change.node_id());
        let context = serde_json::from_slice(change.context.as_deref().unwrap_or_default());
        let context: serde_json::Value = context.unwrap_or_default();
        let labels = [&context["name"], &context["peerURLs"][0]];
        if let Some(name) = labels.iter().filter_map(|it| it.as_str()).find(|it| !it.is_empty()) {
            self.names.0.entry(id).or_insert_with(|| name.to_owned());
        }

        let member = self.names.member(id);
        // Only the request of a client has an id.
        let is_requested = change.id() != 0;
        Some(match change.r#type() {
            ConfChangeType::RemoveNode if is_requested => MembershipChange::Removed(member),
            ConfChangeType::RemoveNode => MembershipChange::RemovedByForce(member),
            _ if !is_requested => return None,
            ConfChangeType::AddNode if context["isPromote"] == true => {
                MembershipChange::Promoted(member)
            }
            ConfChangeType::AddNode => MembershipChange::Added(member),
            ConfChangeType::AddLearnerNode => MembershipChange::AddedAsLearner(member),
            ConfChangeType::UpdateNode => MembershipChange::Updated(member),
        })
    }

    fn content_of(&self, request: &InternalRaftRequest) -> Option<Content> {
        if let Some(compaction) = &request.compaction {
            return Some(Content::Compaction(compaction.revision));
        }
        if let Some(version) = &request.cluster_version_set {
            return Some(Content::Version(version.ver.clone()));
        }
        let Some(request) = &request.alarm else {
            return access_change(request).map(Content::Access);
        };
        let is_raised = match AlarmAction::try_from(request.action).ok()? {
            AlarmAction::Get => return None,
            action => action == AlarmAction::Activate,
        };
        let alarm = AlarmType::try_from(request.alarm).ok().filter(|it| *it != AlarmType::None)?;
        let member = self.names.member(MemberId(request.member_id));
        Some(Content::Alarm { alarm, member, is_raised, largest: None })
    }
}

fn access_change(request: &InternalRaftRequest) -> Option<AccessChange> {
    use AccessChange::*;

    Some(match request {
        InternalRaftRequest { auth_enable: Some(_), .. } => AuthEnable,
        InternalRaftRequest { auth_disable: Some(_), .. } => AuthDisable,
        InternalRaftRequest { auth_user_add: Some(it), .. } => UserAdd { user: text(&it.name) },
        InternalRaftRequest { auth_user_delete: Some(it), .. } => {
            UserDelete { user: text(&it.name) }
        }
        InternalRaftRequest { auth_user_change_password: Some(it), .. } => {
            UserChangePassword { user: text(&it.name) }
        }
        InternalRaftRequest { auth_user_grant_role: Some(it), .. } => {
            UserGrantRole { user: text(&it.user), role: text(&it.role) }
        }
        InternalRaftRequest { auth_user_revoke_role: Some(it), .. } => {
            UserRevokeRole { user: text(&it.name), role: text(&it.role) }
        }
        InternalRaftRequest { auth_role_add: Some(it), .. } => RoleAdd { role: text(&it.name) },
        InternalRaftRequest { auth_role_delete: Some(it), .. } => {
            RoleDelete { role: text(&it.role) }
        }
        InternalRaftRequest { auth_role_grant_permission: Some(it), .. } => {
            let permission = it.perm.as_ref()?;
            let kind = PermissionType::try_from(permission.perm_type).ok()?;
            RoleGrantPermission {
                role: text(&it.name),
                keys: Keys::of_range(&permission.key, &permission.range_end),
                read: kind != PermissionType::Write,
                write: kind != PermissionType::Read,
            }
        }
        InternalRaftRequest { auth_role_revoke_permission: Some(it), .. } => RoleRevokePermission {
            role: text(&it.role),
            keys: Keys::of_range(&it.key, &it.range_end),
        },
        _ => return None,
    })
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
