//! `node rejoin`: checks that a cluster can do without this node's data, and replaces its member.

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::{
    finding::counted,
    ids::MemberId,
    jobs::{
        doctor::Server,
        info::info,
        node::{Data, Goal, Phase},
    },
};

use crate::{
    again::Next,
    args::Rejoin,
    exit::Answer,
    live::Silence,
    node::{Console, Host, Journal, Run, Serving},
};

pub(super) fn rejoin<'h>(
    host: &'h Host<'h>,
    console: Console<'h>,
    args: &Rejoin,
) -> Result<Answer> {
    let request = vec!["node".to_owned(), "rejoin".to_owned()];
    let (last, data) = (Journal::read(&host.node)?, host.data()?);
    let unfinished =
        last.as_ref().filter(|it| it.request == request && it.phase != Phase::Finished);
    if let Some(last) = unfinished.filter(|it| it.is_under_way(&request)) {
        // The learner may have been removed since, or its cluster replaced.
        let may_be_listed = || {
            let led = host.led(&last.others);
            led.is_empty() || led.iter().any(|it| it.counts(data.cluster, data.member))
        };
        if last.phase < Phase::Exchanged || may_be_listed() {
            return Run::resumed(host, console, last.clone()).agreed()?.finish();
        }
    }
    let mut journal = Journal::new(host, last.as_ref(), Goal::Rejoin, request)?;
    host.require_exchangeable()?;
    host.require_certificates()?;

    // This comes first, so that a member of a busy cluster is not ahead of the answer of the others.
    let own = host.own().ok();
    let stored =
        || host.node.newer_writes(i64::MAX, &host.reading, &host.context.ui).map(|it| it.revision);
    let revision = own.as_ref().map(|it| it.revision).or_else(stored).or(data.revision);
    let mut urls = host.named_others();
    if urls.is_empty() {
        urls = host.client_urls(&host.other_voters(&data, own.as_ref()));
        urls.extend(unfinished.into_iter().flat_map(|last| last.others.clone()));
    }
    let cluster = running_cluster(host, &urls)?;
    let voters = answering_majority(host, &cluster)?;
    require_release(host, &voters)?;
    host.node
        .require_space(Some(cluster.status.as_ref().map_or(0, |it| it.db_size.unsigned_abs())))?;

    let theirs = format!(
        "{} at {}, revision {}, {}",
        cluster.cluster,
        cluster.remote.url(),
        cluster.revision,
        keys(cluster.keys())
    );
    console.say("joins: ", &format!("cluster {theirs}"));
    console.say("sets aside: ", &describe(host, &data, own.as_ref(), revision));
    if let Some(revision) = revision.filter(|revision| *revision > cluster.revision) {
        let loss =
            format!("this node has revision {revision}, and the cluster only {}", cluster.revision);
        ensure!(
            args.accept_loss,
            "{loss}, so this node may have the better data: compare them, or add --accept-loss"
        );
        console.say("loss: ", &loss);
        journal.flags.push("--accept-loss".to_owned());
    }
    journal.others = voters.iter().map(|it| it.remote.url().to_owned()).collect();
    (journal.cluster_id, journal.revision) = (Some(cluster.cluster), cluster.revision);
    drop(own);
    Run::exchange(host, console, journal).agreed()?.finish()
}

/// The one cluster with a leader among the members at `urls`.
fn running_cluster<'h>(host: &'h Host<'h>, urls: &[String]) -> Result<Serving<'h>> {
    ensure!(
        !urls.is_empty(),
        "this node's data and settings list no other member: name one on another node with --endpoints URL. Without one, use \
         `etcdsnap recover --apply`"
    );
    let mut led = host.led(urls);
    led.retain(|it| !it.status.as_ref().is_some_and(|status| status.is_learner));
    let Some(cluster) = led.pop() else {
        for url in urls {
            if let Err(Silence::Certificates(why)) = host.other(url) {
                bail!("{why}; give --cacert, --cert and --key that work");
            }
        }
        let message =
            format!("the others have no majority: no member at {} has a leader", urls.join(" or "));
        return Err(Next { message, command: host.command(["doctor"]) }.into());
    };
    if let Some(other) = led.iter().find(|other| !other.is_with(&cluster)) {
        let [one, other] =
            [other, &cluster].map(|it| format!("{} (revision {})", it.remote.url(), it.revision));
        bail!("{one} and {other} serve different clusters: choose one with --endpoints");
    }
    Ok(cluster)
}

/// The other voters that answer. They must be a majority, because this node stops before its member is removed.
fn answering_majority<'h>(host: &'h Host<'h>, cluster: &Serving<'h>) -> Result<Vec<Serving<'h>>> {
    cluster.require_root()?;
    let members = cluster.list()?;
    let voters = cluster.voters().context("the cluster does not list its members")?;
    let is_other = |id: MemberId| {
        members.iter().any(|it| it.id == id.0 && !it.is_learner && !host.has_address_of(it))
    };
    let mut urls = host.client_urls(&host.node.others(voters.clone(), None));
    urls.push(cluster.remote.url().to_owned());
    let mut answering = host.led(&urls);
    answering.retain(|it| it.is_with(cluster) && is_other(it.member));
    answering.sort_by_key(|it| it.member);
    answering.dedup_by_key(|it| it.member);
    ensure!(
        2 * answering.len() > voters.len(),
        "the others have no majority without this node: {} of {} would be left. Bring another one back first",
        answering.len(),
        counted(voters.len() as u64, "voter", "voters")
    );
    Ok(answering)
}

fn require_release(host: &Host<'_>, voters: &[Serving<'_>]) -> Result<()> {
    let versions = voters.iter().filter_map(|it| Some(&it.status.as_ref()?.version));
    let oldest = versions.filter_map(|version| Some((Server::of_version(version)?, version))).min();
    if let Some((own, (theirs, version))) = host.node.release.zip(oldest) {
        ensure!(
            own >= theirs,
            "the others run etcd {version}, and this node an earlier release: upgrade it first"
        );
    }
    Ok(())
}

fn describe(
    host: &Host<'_>,
    data: &Data,
    own: Option<&Serving<'_>>,
    revision: Option<i64>,
) -> String {
    if !data.has_db && !data.has_log {
        return "nothing, because this node has no data".to_owned();
    }
    let stored = || {
        info(&host.node.member_dir(), &host.reading, &host.context.ui).ok()?.answer.total_key.into()
    };
    format!(
        "{}, {}, {}",
        data.cluster.map_or("an unknown cluster".to_owned(), |id| format!("cluster {id}")),
        revision
            .map_or("an unknown revision".to_owned(), |revision| format!("revision {revision}")),
        keys(own.and_then(Serving::keys).or_else(stored))
    )
}

fn keys(count: Option<u64>) -> String {
    count.map_or("an unknown number of keys".to_owned(), |count| counted(count, "key", "keys"))
}
