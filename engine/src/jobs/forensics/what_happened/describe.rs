//! Describes events in sentences. They name keys and objects, but never values.

use std::{fmt, time::Duration};

use super::{
    AccessChange, Changes, Covered, Event, EventKind, Keys, Member, MembershipChange, Scope, Span,
    WalEnd,
};
use crate::{
    base::{
        finding::{counted, joined_with_and},
        text::{cut_between_words, size, visible},
        time::Time,
    },
    input::clock::{Bound, Bounds, Source},
    keyspace::mvcc::KeyName,
};

/// Limits on what one sentence lists.
const MAX_LISTED: usize = 3;
const MAX_STEPS: usize = 5;
const MAX_NAME_BYTES: usize = 200;

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what())?;
        if self.outcome_unknown {
            f.write_str(" (the files do not prove that etcd accepted every request)")?;
        }
        Ok(())
    }
}

impl Event {
    /// Returns its place in the history, such as "revisions 598 to 603" or "entry 40".
    pub fn place(&self) -> Option<String> {
        let Span { first_revision, last_revision, first_entry, last_entry, .. } = self.span;
        let revisions = first_revision.zip(last_revision);
        let entries = first_entry.zip(last_entry).map(|ends| range("entry", "entries", ends));
        let is_comparison = matches!(
            self.kind,
            EventKind::FewerKeys { .. }
                | EventKind::Rollback { .. }
                | EventKind::Divergence { .. }
                | EventKind::Restore { .. }
        );
        let after = Some(self.revisions_reached.0).filter(|it| (2..i64::MAX).contains(it));
        let after = after.filter(|_| !is_comparison && first_revision.is_none());
        let parts =
            entries.into_iter().chain(after.map(|revision| format!("after revision {revision}")));
        let place = revisions.map_or_else(
            || Vec::from_iter(parts).join(", "),
            |ends| range("revision", "revisions", ends),
        );
        (!place.is_empty()).then_some(place)
    }

    /// Says who caused it and when, as far as the files show it. The result may be empty.
    pub fn circumstances(&self) -> String {
        let clients = self.changes.iter().flat_map(|changes| &changes.clients);
        let is_named = matches!(self.kind, EventKind::Conflict { .. });
        let clients = Vec::from_iter(clients.filter(|_| !is_named).cloned());
        let lead = match (&self.kind, &self.changes) {
            (EventKind::Access { .. }, Some(_)) => "access changed by",
            (EventKind::Alarm { .. }, _) => "by",
            (_, Some(changes)) if changes.lacks_users => "partly by",
            _ => "by",
        };
        let users = actors("user", "users", &self.users).map(|users| format!("{lead} {users}"));
        let who = users
            .into_iter()
            .chain(actors("client", "clients", &clients).map(|it| format!("by {it}")));
        Vec::from_iter(who.chain(period(self.span.time))).join(", ")
    }

    fn what(&self) -> String {
        use EventKind::*;

        let path = self.path.display().to_string();
        match (&self.kind, &self.changes) {
            (Bootstrap, _) => "the cluster was bootstrapped".to_owned(),
            (Restore { restore }, _) => {
                // Its time is among the circumstances.
                let mut restore = *restore;
                restore.first_start = None;
                format!("the cluster was restored {restore}")
            }
            (Rollback { earlier }, _) => format!(
                "{} has revision {}, but the older backup {} has revision {}: the cluster was restored or emptied in between, or they are from different clusters",
                shown(&path),
                self.revisions_reached.1,
                shown(earlier.display().to_string()),
                self.revisions_reached.0
            ),
            (Restarts { member, count: 1 }, _) => format!("the member {member} restarted"),
            (Restarts { member, count }, _) => {
                format!("the member {member} restarted {count} times")
            }
            (Elections { count: 1, last_term, .. }, _) => {
                format!("a leader was elected, in term {last_term}")
            }
            (Elections { count, first_term, last_term }, _) => {
                format!("{count} leader elections took place, in terms {first_term} to {last_term}")
            }
            (Version { from, to }, _) => {
                let from = from.as_ref().map(|from| format!(" from {}", shown(from)));
                format!("the cluster version changed{} to {}", from.unwrap_or_default(), shown(to))
            }
            (ReceivedSnapshot { member }, _) => {
                let member = member.as_ref().map_or_else(|| shown(&path), Member::to_string);
                format!(
                    "the member {member} received a snapshot from its leader instead of these entries"
                )
            }
            (Membership { steps }, _) => sequence(steps),
            (Compactions { count, compacted_to }, _) => {
                format!(
                    "the history was compacted {}, up to revision {compacted_to}",
                    times(*count)
                )
            }
            (Alarm { alarm, member, was_raised, was_disarmed }, changes) => {
                let state = match (was_raised, was_disarmed) {
                    (true, true) => "was raised and disarmed again",
                    (true, false) => "was raised",
                    (false, true) => "was disarmed",
                    (false, false) => "is active",
                };
                let cause = changes.as_ref().map(|it| {
                    let (writes, bytes) = (it.count(it.puts, "write", "writes"), size(it.bytes));
                    format!(
                        "; before it, {writes} with {bytes} went to {}{}",
                        it.keys,
                        it.by_users()
                    )
                });
                format!(
                    "a {alarm} alarm for the member {member} {state}{}",
                    cause.unwrap_or_default()
                )
            }
            (Damage { finding, affected_keys, keys }, _) => {
                let affected = (*affected_keys > 0).then(|| {
                    let count = counted(*affected_keys, "key", "keys");
                    format!("; this affects at least {count} ({})", key_list(*affected_keys, keys))
                });
                let finding = visible(finding.as_bytes());
                format!("{} is not intact: {finding}{}", shown(&path), affected.unwrap_or_default())
            }
            (
                Divergence { member, compared_with, differs_by_revision, keys_differing, keys },
                _,
            ) => {
                format!(
                    "{} differs from {} since revision {differs_by_revision} or earlier, in {} ({})",
                    member.as_ref().map_or_else(
                        || shown(&path),
                        |it| format!("the member {it} in {}", shown(&path))
                    ),
                    shown(compared_with),
                    counted(*keys_differing, "key", "keys"),
                    key_list(*keys_differing, keys)
                )
            }
            (RangeDeletion { keys }, _) => format!(
                "a request asked to delete {keys}; the files do not show how many keys that removed"
            ),
            (FewerKeys { keys, earlier, before, after }, _) => format!(
                "{} (revision {}) has {before} {}, but {} (revision {}) has {after}",
                shown(earlier.display().to_string()),
                self.revisions_reached.0,
                keys.noun(*before),
                shown(&path),
                self.revisions_reached.1
            ),
            (Access { steps }, changes) => {
                let writes = changes.as_ref().map(|it| {
                    let count = it.count(it.puts + it.deletions, "change", "changes");
                    let place = it.span.first_revision.zip(it.span.last_revision);
                    let place =
                        place.map(|ends| format!(" at {}", range("revision", "revisions", ends)));
                    let (keys, users, place) = (&it.keys, it.by_users(), place.unwrap_or_default());
                    let lead = if steps.contains(&AccessChange::AuthDisable) && it.users.is_empty()
                    {
                        "without authentication"
                    } else {
                        "with that access"
                    };
                    format!("; {lead}: {count} to {keys}{users}{place}")
                });
                // A long list mostly creates users and roles, which its other steps name too.
                let rank = |step: &AccessChange| match step {
                    AccessChange::AuthEnable | AccessChange::AuthDisable => 0,
                    AccessChange::UserAdd { .. } | AccessChange::RoleAdd { .. } => 2,
                    _ => 1,
                };
                let mut places = Vec::from_iter(0..steps.len());
                places.sort_by_key(|place| rank(&steps[*place]));
                places[..steps.len().min(MAX_STEPS)].sort_unstable();
                let listed = Vec::from_iter(places.iter().map(|place| &steps[*place]));
                sequence(&listed) + &writes.unwrap_or_default()
            }
            (Refusals { count, keys }, _) => {
                format!("etcd refused {count} requests to change {keys}")
            }
            (NamespaceDeletion { name, is_finished }, changes) => {
                let own = u64::from(*is_finished);
                removal("namespace", name, *is_finished, changes.as_ref().map(|it| (it, own)))
            }
            (DefinitionDeletion { name, is_finished }, changes) => {
                let changes = changes.as_ref().map(|it| (it, 0));
                removal("CustomResourceDefinition", name, *is_finished, changes)
            }
            (kind, Some(changes)) => changes.describe(kind),
            (_, None) => String::new(),
        }
    }
}

impl Changes {
    fn describe(&self, kind: &EventKind) -> String {
        let Self { keys, puts, deletions, requests, .. } = self;
        let deleted = || match deletions {
            0 => format!("up to {} {}", self.unproven, keys.noun(self.unproven)),
            _ => format!("{}{deletions} {}", self.bound(), keys.noun(*deletions)),
        };
        let parts = self.deleted_parts().map(|parts| format!(" ({parts})")).unwrap_or_default();
        match kind {
            EventKind::Deletion { .. } if *deletions == 0 => {
                format!("{} may have been deleted", deleted())
            }
            EventKind::Deletion { keys_before } => {
                let is_one = *requests == 1 && self.unproven == 0;
                let share =
                    keys_before.filter(|all| self.is_exact && *puts == 0 && deletions * 20 >= *all);
                let share = share.map(|all| format!(", {} of all keys", percent(*deletions, all)));
                let share = share.unwrap_or_default();
                match (is_one, self.span.first_entry) {
                    (true, Some(_)) => format!("one request deleted {}{parts}{share}", deleted()),
                    (true, None) => format!("{} were deleted at once{parts}{share}", deleted()),
                    (false, _) if *puts > 0 && !matches!(keys, Keys::Objects { .. }) => {
                        format!(
                            "{} were deleted{parts}, among {puts} other writes to them",
                            deleted()
                        )
                    }
                    (false, _) => {
                        format!("{} were deleted in {requests} steps{parts}{share}", deleted())
                    }
                }
            }
            EventKind::LeaseEnd if *requests > 1 => {
                format!(
                    "{requests} leases expired or were revoked, and took {} with them{parts}",
                    deleted()
                )
            }
            EventKind::LeaseEnd => {
                format!("a lease expired or was revoked, and took {} with it{parts}", deleted())
            }
            EventKind::FrequentWrites => {
                let share =
                    (self.is_exact && *puts > 0).then(|| percent(*puts, self.changes_of_all_keys));
                let share = share.map(|share| format!(", {share} of all changes in that period"));
                format!(
                    "{} went to {keys}{}",
                    self.count(*puts, "write", "writes"),
                    share.unwrap_or_default()
                )
            }
            EventKind::Growth if self.creations == 0 => {
                format!(
                    "{} went to {keys} that the history does not show before",
                    self.count(*puts, "write", "writes")
                )
            }
            EventKind::Growth => {
                let (bound, count) = (self.bound(), self.creations);
                format!(
                    "{bound}{count} {} were created; {} was written",
                    keys.noun(count),
                    size(self.bytes)
                )
            }
            EventKind::LargeValues { count } => {
                let doubt = if self.unproven > 0 {
                    "may have been"
                } else if *count == 1 {
                    "was"
                } else {
                    "were"
                };
                let values = if *count == 1 {
                    "a value of".to_owned()
                } else {
                    format!("{count} large values of up to")
                };
                format!("{values} {} {doubt} written to {keys}", size(self.largest_value))
            }
            EventKind::Binding { role, subjects } => format!(
                "{keys}, which gives the role {} to {}, was {}",
                shown(role),
                names(subjects).unwrap_or_else(|| "nobody".to_owned()),
                self.verbs()
            ),
            EventKind::Webhook => format!("{keys} was {}", self.verbs()),
            EventKind::Conflict { field, managers } => format!(
                "the clients {} set {} of {keys} back and forth, in {} to that object",
                names(managers).unwrap_or_default(),
                shown(field),
                self.count(*puts, "write", "writes")
            ),
            _ => {
                let (bound, count) = (self.bound(), self.creations.max(1));
                match self.creations {
                    0 => format!(
                        "{keys} had {} and {deletions} deletions",
                        self.count(*puts, "write", "writes")
                    ),
                    _ => format!(
                        "{bound}{count} {} were created, and {bound}{deletions} deleted",
                        keys.noun(count)
                    ),
                }
            }
        }
    }

    fn by_users(&self) -> String {
        let lead = if self.lacks_users { ", partly by" } else { " by" };
        actors("user", "users", &self.users).map(|it| format!("{lead} {it}")).unwrap_or_default()
    }

    fn bound(&self) -> &'static str {
        if self.is_exact { "" } else { "at least " }
    }

    fn count(&self, count: u64, singular: &str, plural: &str) -> String {
        match count {
            0 => format!("possibly {}", counted(self.unproven, singular, plural)),
            _ => format!("{}{}", self.bound(), counted(count, singular, plural)),
        }
    }

    /// Says what happened to one object.
    fn verbs(&self) -> String {
        let updates = self.puts - self.creations;
        let verbs = [
            (self.creations > 0).then(|| "created".to_owned()),
            (updates == 1).then(|| "changed".to_owned()),
            (updates > 1).then(|| format!("changed {}", times(updates))),
            (self.deletions > 0).then(|| "deleted".to_owned()),
        ];
        joined_with_and(&Vec::from_iter(verbs.into_iter().flatten()))
    }

    /// Lists the groups that have lost the most keys, unless each has lost only a few.
    fn deleted_parts(&self) -> Option<String> {
        let is_namespace = |keys: &Keys| keys.short_resource() == Some("namespaces");
        let parts = self.parts.iter().filter(|it| it.deletions > 0 && !is_namespace(&it.keys));
        let parts = Vec::from_iter(parts.map(|part| match (&self.keys, &part.keys) {
            (Keys::Objects { namespace: Some(_), .. }, keys) => {
                format!("{} {}", part.deletions, shown(keys.short_resource().unwrap_or_default()))
            }
            (
                Keys::Objects { resource: Some(_), .. },
                Keys::Objects { namespace: Some(it), .. },
            ) => format!("{} in {}", part.deletions, shown(it)),
            (_, Keys::Prefix(prefix)) if prefix.is_empty() => {
                format!("{} without a prefix", part.deletions)
            }
            (_, Keys::Prefix(prefix)) => format!("{} under {}", part.deletions, shown(prefix)),
            (_, keys) => format!("{} {}", part.deletions, keys.noun(part.deletions)),
        }));
        let more = if parts.len() > MAX_LISTED { ", …" } else { "" };
        let listed = parts.get(..MAX_LISTED).unwrap_or(&parts).join(", ");
        let most = self.parts.first()?.deletions;
        (most > 1 && most * 6 >= self.deletions).then(|| listed + more)
    }
}

/// Describes the deletion of an object. The `changes` are those of its content, apart from the given
/// number of deletions.
fn removal(kind: &str, name: &str, is_finished: bool, changes: Option<(&Changes, u64)>) -> String {
    let state = if is_finished { "was deleted" } else { "began to terminate" };
    let content = changes.filter(|(it, own)| it.deletions > *own).map(|(it, own)| {
        let parts = it.deleted_parts().map(|parts| format!(" ({parts})")).unwrap_or_default();
        let link = if is_finished { "with" } else { "and has lost" };
        format!(" {link} {}{parts}", it.count(it.deletions - own, "object", "objects"))
    });
    format!("the {kind} {} {state}{}", shown(name), content.unwrap_or_default())
}

impl Keys {
    /// Returns the resource of objects, without the group if that is one of Kubernetes itself.
    pub fn short_resource(&self) -> Option<&str> {
        let Self::Objects { resource: Some(resource), .. } = self else { return None };
        let is_own = |group: &str| !group.contains('.') || group.ends_with(".k8s.io");
        Some(
            resource.split_once('.').filter(|(_, group)| is_own(group)).map_or(resource, |it| it.0),
        )
    }

    /// Returns the words that follow a `count` of these keys.
    fn noun(&self, count: u64) -> String {
        let keys = if count == 1 { "key" } else { "keys" };
        match self {
            Self::Key(key) => format!("versions of {}", shown(key)),
            Self::Prefix(prefix) if prefix.is_empty() => keys.to_owned(),
            Self::Prefix(prefix) => format!("{keys} under {}", shown(prefix)),
            Self::Range { key, range_end } if range_end == &[0] => {
                format!("{keys} from {} on", shown(key))
            }
            Self::Range { key, range_end } => {
                format!("{keys} from {} up to {}", shown(key), shown(range_end))
            }
            Self::Objects { namespace, name, .. } => {
                let resource = shown(self.short_resource().unwrap_or("objects"));
                let name = name.as_ref().map(|name| format!("/{}", shown(name)));
                let namespace =
                    namespace.as_ref().map(|it| format!(" in the namespace {}", shown(it)));
                resource + &name.unwrap_or_default() + &namespace.unwrap_or_default()
            }
        }
    }
}

impl fmt::Display for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(key) => f.write_str(&shown(key)),
            Self::Prefix(prefix) if prefix.is_empty() => f.write_str("all keys"),
            _ => f.write_str(&self.noun(2)),
        }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{} ({})", shown(name), self.id),
            None => self.id.fmt(f),
        }
    }
}

impl fmt::Display for MembershipChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (member, change) = match self {
            Self::Added(member) => (member, "was added"),
            Self::AddedAsLearner(member) => (member, "was added as a learner"),
            Self::Promoted(member) => (member, "was promoted"),
            Self::Updated(member) => (member, "got new peer URLs"),
            Self::Removed(member) => (member, "was removed"),
            Self::RemovedByForce(member) => (member, "was removed by a forced new cluster"),
        };
        write!(f, "the member {member} {change}")
    }
}

impl fmt::Display for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AuthEnable => f.write_str("authentication was enabled"),
            Self::AuthDisable => f.write_str("authentication was disabled"),
            Self::UserAdd { user } => write!(f, "the user {} was added", shown(user)),
            Self::UserDelete { user } => write!(f, "the user {} was deleted", shown(user)),
            Self::UserChangePassword { user } => {
                write!(f, "the password of {} was changed", shown(user))
            }
            Self::UserGrantRole { user, role } => {
                write!(f, "the user {} was granted the role {}", shown(user), shown(role))
            }
            Self::UserRevokeRole { user, role } => {
                write!(f, "the role {} was revoked from {}", shown(role), shown(user))
            }
            Self::RoleAdd { role } => write!(f, "the role {} was added", shown(role)),
            Self::RoleDelete { role } => write!(f, "the role {} was deleted", shown(role)),
            Self::RoleGrantPermission { role, keys, read, write } => {
                let access = match (read, write) {
                    (true, true) => "read and write",
                    (true, false) => "read",
                    (false, _) => "write",
                };
                write!(f, "the role {} was granted {access} access to {keys}", shown(role))
            }
            Self::RoleRevokePermission { role, keys } => {
                write!(f, "the access of {} to {keys} was revoked", shown(role))
            }
        }
    }
}

/// Says which part of the history the input covers, such as "revisions 2 to 40 (the whole WAL)".
impl fmt::Display for Covered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Span { first_revision, last_revision, first_entry, last_entry, .. } = self.span;
        let revisions =
            first_revision.zip(last_revision).map(|it| range("revision", "revisions", it));
        let entries = first_entry.zip(last_entry).map(|ends| range("entry", "entries", ends));
        let scope = match self.scope {
            Scope::WholeWal => "the whole WAL",
            Scope::PartOfWal => "the WAL lacks some earlier history",
            Scope::Archive => "the continuous archive",
            Scope::WholeDb => "no WAL, so only the changes of keys",
            Scope::CompactedDb if revisions.is_none() => return f.write_str(
                "a db without any history: it has no WAL, and a compaction has removed all changes",
            ),
            Scope::CompactedDb => "no WAL, so only the changes of keys since the last compaction",
            Scope::Unreadable => return f.write_str("an unreadable input"),
        };
        let place = revisions.or(entries).unwrap_or_else(|| "a history without changes".to_owned());
        let time = self.period().map(|period| format!("; {period}")).unwrap_or_default();
        write!(f, "{place} ({scope}{time})")
    }
}

impl Covered {
    /// Says when the history begins and ends. An end without an outer bound has its inner one.
    fn period(&self) -> Option<String> {
        let Bounds { not_before, not_after } = self.span.time;
        let start = not_before.or(self.first_written.not_after).map(|it| it.time.whole());
        let end = not_after.or(self.last_written.not_before).map(|it| it.time.whole());
        match start.zip(end) {
            Some((start, end)) if start < end && not_before.and(not_after).is_none() => {
                let earlier = if not_before.is_none() { " or earlier" } else { "" };
                let later = if not_after.is_none() { " or later" } else { "" };
                Some(format!("from {}{earlier} to {}{later}", utc(start), utc(end)))
            }
            _ => period(self.span.time),
        }
    }

    /// Returns a sentence about the end of the WAL, or `None` without a WAL.
    pub fn describe_wal_end(&self) -> Option<String> {
        let end = match self.wal_end? {
            WalEnd::Intact => "ends with an intact record",
            WalEnd::Torn => "ends with a record that a crash has cut short",
            WalEnd::Damaged => "is damaged, or its end is missing",
        };
        let modified = self.wal_modified.map(|it| format!("; it was last modified at {}", utc(it)));
        Some(format!("The WAL {end}{}.", modified.unwrap_or_default()))
    }
}

/// Says when something happened, in whole seconds that are rounded outwards.
fn period(Bounds { not_before, not_after }: Bounds) -> Option<String> {
    let end = not_after.map(|it| utc(it.time.plus(Duration::from_nanos(999_999_999))));
    let text = match (not_before.map(|bound| utc(bound.time)), end) {
        (Some(start), Some(end)) => {
            let (day, _) = start.split_once(' ')?;
            let end = end.strip_prefix(day).map_or(end.as_str(), str::trim_start);
            format!("between {} and {end}", start.trim_end_matches(" UTC"))
        }
        (Some(start), None) => format!("at {start} or later"),
        (None, Some(end)) => format!("at {end} or earlier"),
        (None, None) => return None,
    };
    let is_file_time = |bound: &Bound| bound.source == Source::File;
    let has_file_time = not_before.iter().chain(&not_after).any(is_file_time);
    Some(if has_file_time { text + " by file times" } else { text })
}

fn utc(time: Time) -> String {
    format!("{time:.0}").replace('T', " ").replace('Z', " UTC")
}

fn range<N: fmt::Display + PartialEq>(
    singular: &str,
    plural: &str,
    (first, last): (N, N),
) -> String {
    if first == last {
        format!("{singular} {first}")
    } else {
        format!("{plural} {first} to {last}")
    }
}

fn times(count: u64) -> String {
    if count == 1 { "once".to_owned() } else { format!("{count} times") }
}

/// Rounds down, so that a part is never 100%.
fn percent(part: u64, total: u64) -> String {
    match part.saturating_mul(100) / total.max(part).max(1) {
        0 => "less than 1%".to_owned(),
        share => format!("{share}%"),
    }
}

fn sequence(steps: &[impl ToString]) -> String {
    let mut listed = Vec::from_iter(steps.iter().take(MAX_STEPS).map(ToString::to_string));
    let more = steps.len() - listed.len();
    listed.extend((more > 0).then(|| counted(more as u64, "other change", "other changes")));
    listed.join("; ")
}

fn actors(singular: &str, plural: &str, all: &[String]) -> Option<String> {
    Some(format!("the {} {}", if all.len() == 1 { singular } else { plural }, names(all)?))
}

fn names(all: &[String]) -> Option<String> {
    let mut listed = Vec::from_iter(all.iter().take(MAX_LISTED).map(shown));
    listed.extend((all.len() > MAX_LISTED).then(|| "others".to_owned()));
    (!listed.is_empty()).then(|| joined_with_and(&listed))
}

fn key_list(count: u64, keys: &[KeyName]) -> String {
    let mut listed = Vec::from_iter(keys.iter().take(MAX_LISTED).map(|key| shown(&key.0)));
    listed.extend((count > listed.len() as u64).then(|| "…".to_owned()));
    listed.join(", ")
}

/// Makes a text from the files safe to print, and cuts it if it is long.
fn shown(text: impl AsRef<[u8]>) -> String {
    let text = text.as_ref();
    let start = text.get(..cut_between_words(text, MAX_NAME_BYTES)).unwrap_or(text);
    visible(start) + if start.len() < text.len() { "…" } else { "" }
}
