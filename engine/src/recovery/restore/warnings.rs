//! Warnings to read before the restored members start.

use std::collections::BTreeSet;

use super::{Outcome, Plan};
use crate::{
    base::finding::{Code, Finding, Place, counted, join_first_of_total},
    base::ids::ClusterId,
    formats::{bolt, pb::etcdserverpb::AlarmType},
    keyspace::mvcc::{LeaseOrphans, bump_past},
    keyspace::schema::{
        MetaRecords, Store, auth, bucket, members,
        meta::{self, Downgrade},
        servers::{self, Line},
        small,
    },
    recovery::voters::NewMembership,
};

const MAX_LISTED_MEMBERS: usize = 9;

/// Returns a finding for everything in `store` that survives the restore and changes how the new
/// cluster behaves.
///
/// `old_cluster_id` is the cluster id in the source's WAL, if it has one. The old cluster may have
/// reached `highest_old_revision`, which is above that of `store` if this is not the newest state.
pub(crate) fn warnings(
    store: &Store<'_>,
    plan: &Plan,
    outcome: &Outcome,
    old_cluster_id: Option<ClusterId>,
    highest_old_revision: i64,
) -> Result<Vec<Finding>, bolt::Error> {
    let (mut meta, _) = MetaRecords::read(store)?;
    let mut findings = Vec::new();

    findings.extend(check_revision(plan, outcome, highest_old_revision));

    const EMPTY_STORE_REVISION: i64 = 1;
    if outcome.source_revision <= EMPTY_STORE_REVISION {
        findings.push(Finding::warning(
            Code::EmptyStore,
            Place::File,
            "no write to any key was found in the input, so the new cluster is empty",
        ));
    }
    findings.extend(check_key_selection(plan, outcome));

    if reuses_cluster_id(store, &meta, plan, old_cluster_id)? {
        let message = format!(
            "the new cluster would reuse the old cluster id {}, so any old members that are still running would join it: omit the cluster token, or use a new one",
            plan.cluster.id
        );
        findings.push(Finding::warning(Code::SameClusterId, Place::File, message));
    }

    if !plan.contents.clear_alarms {
        check_alarms(store, &mut findings)?;
    }
    check_auth(store, plan, &mut findings)?;
    check_leases(store, outcome, &mut findings)?;

    let keeps_compact_revision = outcome.compact_revision == meta.compact_revision();
    if meta.compaction_pending() && keeps_compact_revision {
        let message = format!(
            "the compaction at revision {} will resume when the member starts",
            meta.compact_revision()
        );
        findings.push(Finding::note(Code::CompactionPending, Place::File, message));
    }

    if let Some(release) = plan.contents.for_etcd {
        release.lower_versions(&mut meta);
    }
    if plan.contents.ends_downgrade() {
        meta.downgrade = None;
    }
    findings.extend(check_downgrade(&meta));
    findings.extend(check_server_releases(&meta, plan.contents.server));
    Ok(findings)
}

/// Warns if the new cluster has fewer members than `old` has voters. Also returns these voters, as
/// `name=url,…`.
pub(crate) fn dropped_members(plan: &Plan, old: &NewMembership) -> Option<(Finding, String)> {
    let mut voters: Vec<&String> = old.members.iter().map(|member| &member.name).collect();
    voters.sort();
    if voters.len() <= plan.cluster.members.len() {
        return None;
    }

    let names: Vec<String> = voters.iter().take(MAX_LISTED_MEMBERS).copied().cloned().collect();
    let message = format!(
        "the snapshot has {} members ({}), but the new cluster has {}. Each node restored this way becomes a separate cluster. If only one member is lost, do not restore. Replace that member with `etcdctl member remove` and `member add`",
        voters.len(),
        join_first_of_total(voters.len() as u64, &names),
        plan.cluster.members.len()
    );
    Some((Finding::warning(Code::MembersDropped, Place::File, message), old.initial_cluster()))
}

/// Warns if clients may have seen the revisions that the new cluster is going to use.
fn check_revision(plan: &Plan, outcome: &Outcome, highest_old_revision: i64) -> Option<Finding> {
    const CLIENTS: &str =
        "restart all clients that saw a higher revision (API servers, controllers, watches)";

    let Outcome { revision: new_revision, source_revision, .. } = *outcome;
    let mut old_revision = highest_old_revision.max(source_revision);
    let qualifier = if highest_old_revision > source_revision { "up to " } else { "" };
    let mut origin = format!("{qualifier}{old_revision}");
    if let Some(served) = plan.served.as_ref().filter(|served| served.revision > old_revision) {
        old_revision = served.revision;
        origin = format!("{old_revision} in {}", served.path.display());
    }

    let message = if new_revision < old_revision {
        let needed_bump = bump_past(old_revision.abs_diff(new_revision) + plan.bump_revision);
        format!(
            "the revision goes backwards from {origin} to {new_revision}: {CLIENTS}, or raise the revision by {needed_bump}"
        )
    } else if plan.bump_revision == 0 {
        format!("the revision is not bumped, as requested: {CLIENTS}, or they will miss changes")
    } else {
        return None;
    };
    Some(Finding::warning(Code::RevisionLower, Place::File, message))
}

/// Warns about removed keys, and about prefixes without keys.
fn check_key_selection(plan: &Plan, outcome: &Outcome) -> Vec<Finding> {
    let mut findings = Vec::new();
    for prefix in &outcome.cut.idle_prefixes {
        let message = format!("no key has the prefix {}", prefix.escape_ascii());
        findings.push(Finding::warning(Code::IdlePrefix, Place::File, message));
    }

    let orphans = outcome.cut.orphans.len();
    if orphans > 0 {
        let effect = match plan.contents.orphans {
            Some(LeaseOrphans::DropKeys) => "dropped",
            Some(LeaseOrphans::Detach) => "written without a lease",
            Some(LeaseOrphans::Keep) | None => {
                "such keys are restored unchanged, so they never expire and etcd logs an error for each one"
            }
        };
        let message = format!(
            "{}: {effect}",
            counted(
                orphans as u64,
                "key is attached to a lease that no longer exists",
                "keys are attached to leases that no longer exist"
            )
        );
        findings.push(Finding::warning(Code::LeaseMissing, Place::File, message));
    }
    findings
}

/// Returns whether the new cluster would have the ids of the old one. This is so if the source's
/// WAL has the same cluster id, or if the source has the ids of all new members, which only the
/// same URLs and token can give.
fn reuses_cluster_id(
    store: &Store<'_>,
    meta: &MetaRecords,
    plan: &Plan,
    old_cluster_id: Option<ClusterId>,
) -> Result<bool, bolt::Error> {
    if old_cluster_id == Some(plan.cluster.id) {
        return Ok(true);
    }
    if plan.derives_id {
        return Ok(false);
    }

    let mut old_member_ids: BTreeSet<u64> = BTreeSet::new();
    old_member_ids.extend(members::members(store)?.records.iter().map(|member| member.id.0));
    old_member_ids.extend(members::removed(store)?.records.iter().map(|id| id.0));
    if let Some(conf) = &meta.conf_state {
        old_member_ids.extend([&conf.voters, &conf.learners].into_iter().flatten());
    }

    let is_old_id = |id: u64| old_member_ids.contains(&id);
    Ok(plan.cluster.members.iter().all(|member| is_old_id(member.id.0)))
}

/// Warns about each alarm, because it stays active in the new cluster.
fn check_alarms(store: &Store<'_>, findings: &mut Vec<Finding>) -> Result<(), bolt::Error> {
    for alarm in small::alarms(store)?.records {
        // These are etcd's names, which an administrator will search for.
        let (name, effect) = match alarm.alarm() {
            AlarmType::Nospace => {
                ("NOSPACE", "refuses puts and lease grants until you run `etcdctl alarm disarm`")
            }
            AlarmType::Corrupt => ("CORRUPT", "refuses every request"),
            AlarmType::None => continue,
        };
        let message = format!(
            "alarm {name} of member {:x} survives the restore: the new cluster {effect}",
            alarm.member_id
        );
        findings.push(Finding::warning(
            Code::Alarm,
            Place::Record { bucket: bucket::ALARM, key: Vec::new() },
            message,
        ));
    }
    Ok(())
}

/// Notes that the restored leases start again.
fn check_leases(
    store: &Store<'_>,
    outcome: &Outcome,
    findings: &mut Vec<Finding>,
) -> Result<(), bolt::Error> {
    let source_leases = small::leases(store)?.records;
    let has_checkpoint = source_leases.iter().any(|lease| lease.remaining_ttl > 0);
    let source_leases = source_leases.len() as u64;
    let leases = source_leases.saturating_sub(outcome.cut.leases_dropped);
    if leases > 0 {
        let message = format!(
            "{} a full TTL again when the member starts{}",
            counted(leases, "lease gets", "leases get"),
            if has_checkpoint { ", or the time that was left at the last checkpoint" } else { "" }
        );
        findings.push(Finding::note(
            Code::Leases,
            Place::Record { bucket: bucket::LEASE, key: Vec::new() },
            message,
        ));
    }
    Ok(())
}

/// Notes that authentication stays enabled, or warns that the restore turns it off.
fn check_auth(
    store: &Store<'_>,
    plan: &Plan,
    findings: &mut Vec<Finding>,
) -> Result<(), bolt::Error> {
    if !auth::enabled(store)? {
        return Ok(());
    }
    if plan.contents.disable_auth {
        let message = "authentication is disabled, so every client has full access. Users and roles are kept. Before clients connect, run `etcdctl user passwd root` and `etcdctl auth enable`";
        findings.push(Finding::warning(Code::AuthDisabled, Place::File, message));
        return Ok(());
    }

    let names: Vec<String> = auth::users(store)?
        .records
        .iter()
        .map(|user| user.name.escape_ascii().to_string())
        .collect();
    let message = format!(
        "authentication is enabled, so clients must log in with their existing credentials. The users are: {}",
        names.join(", ")
    );
    findings.push(Finding::note(
        Code::AuthEnabled,
        Place::Record { bucket: bucket::AUTH, key: Vec::new() },
        message,
    ));
    Ok(())
}

/// Warns if a downgrade continues in the new cluster.
fn check_downgrade(meta: &MetaRecords) -> Option<Finding> {
    let target = meta.downgrade.as_ref().and_then(Downgrade::target)?;
    let place = Place::Record { bucket: bucket::CLUSTER, key: meta::DOWNGRADE.as_bytes().to_vec() };
    let message = format!(
        "a downgrade of the cluster to {target} is in progress and will resume in the new cluster unless the restore cancels it"
    );
    Some(Finding::warning(Code::Downgrade, place, message))
}

/// Warns if the release in the manifest does not start on the restored data. Otherwise notes the
/// tested releases that do not.
fn check_server_releases(meta: &MetaRecords, manifest_server: Option<Line>) -> Option<Finding> {
    if let Some(Err(why)) = manifest_server.map(|server| server.starts_on_restored(meta)) {
        let message = format!(
            "the etcd release in the manifest's image will not start with the restored data because {why}. Change the image, or specify that release when you restore"
        );
        return Some(Finding::warning(Code::RefusingServers, Place::File, message));
    }

    let start_results = Line::ALL.map(|server| (server, server.starts_on_restored(meta)));
    let is_supported = |server: &Line| server.unsupported_downgrade(meta).is_none();
    let working_releases =
        start_results.iter().filter(|(server, result)| result.is_ok() && is_supported(server));
    let working_releases: Vec<&str> =
        working_releases.map(|(server, _)| server.version()).collect();
    let failing_releases = servers::refusing(start_results)?;

    let mut message = format!(
        "these tested etcd releases do not start with the restored data: {failing_releases}"
    );
    if !working_releases.is_empty() {
        message += &format!("; these do: {}", working_releases.join(", "));
    }
    Some(Finding::note(Code::RefusingServers, Place::File, message))
}
