//! `node start`: starts etcd on the node's data, or on a data dir that takes its place.

use std::path::{Path, PathBuf, absolute};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    datadir::size_bytes,
    jobs::node::{Goal, Phase},
};

use crate::{
    again::Next,
    args::Start,
    exit::{Answer, engine_sentence},
    node::{Console, Host, Journal, Run, Staging},
};

pub(super) fn start<'h>(host: &'h Host<'h>, console: Console<'h>, args: &Start) -> Result<Answer> {
    host.node.require_mounted()?;
    let last = Journal::read(&host.node)?;
    if let Some(from) = &args.from {
        return exchange(host, console, args, &absolute(from)?, last);
    }
    let mut unfinished = last.filter(|last| last.phase != Phase::Finished);
    if let Some(last) = &unfinished {
        last.require_whole_data(host)?;
    }
    let data = host.data()?;
    if let Some(last) =
        unfinished.take_if(|it| it.phase == Phase::Exchanged && it.cluster_id == data.cluster)
    {
        super::apply::require_others_still_stopped(host, &last)?;
        return Run::resumed(host, console, last).agreed()?.finish();
    }
    if !data.has_log {
        let message = format!(
            "{} has no WAL, so etcd would start as an empty member",
            host.node.log_dir().display()
        );
        return Err(Next { message, command: host.command(["doctor"]) }.into());
    }
    let is_serving = host.is_serving();
    let others =
        host.client_urls(data.others.as_deref().filter(|_| !is_serving).unwrap_or_default());
    let led = host.led(&[others, host.named_others()].concat());
    if let Some(other) =
        led.first().filter(|_| !led.iter().any(|it| it.counts(data.cluster, data.member)))
    {
        let message = format!(
            "{} serves a cluster without this member, and a start could give you two. If that one has the wrong data, stop it first",
            other.remote.url()
        );
        return Err(Next { message, command: host.command(["node", "rejoin"]) }.into());
    }
    if let Err(error) = host.node.require_space(None) {
        console.say("warning: ", &engine_sentence(&error));
    }
    let run = Run::plain(host, console, host.node.start(is_serving)).agreed()?;
    unfinished
        .iter_mut()
        .filter(|_| !console.is_dry_run)
        .try_for_each(|it| it.give_up(&host.node))?;
    run.finish()
}

fn exchange<'h>(
    host: &'h Host<'h>,
    console: Console<'h>,
    args: &Start,
    from: &Path,
    last: Option<Journal>,
) -> Result<Answer> {
    let node = &host.node;
    let [wal_dir, aside] =
        [&args.from_wal, &args.aside].map(|path| path.as_ref().map(absolute).transpose());
    let (wal_dir, aside) = (wal_dir?, aside?);
    let mut request = vec!["node".to_owned(), "start".to_owned()];
    for (flag, path) in
        [("--from", Some(from)), ("--from-wal", wal_dir.as_deref()), ("--aside", aside.as_deref())]
    {
        request.extend(
            path.into_iter().flat_map(|path| [flag.to_owned(), path.display().to_string()]),
        );
    }
    // People repeat a printed step, also one that has finished.
    let is_done = |last: &Journal| {
        last.request == request
            && last.phase == Phase::Finished
            && (aside.is_some() || !from.join("member").exists())
    };
    if let Some(last) = last.as_ref().filter(|last| last.is_under_way(&request) || is_done(last)) {
        return Run::resumed(host, console, last.clone()).agreed()?.finish();
    }
    let mut journal = Journal::new(host, last.as_ref(), Goal::GivenData, request)?;
    if !host.is_held() {
        let message =
            "this node is not stopped: stop every node of the cluster before any gets other data"
                .to_owned();
        return Err(Next { message, command: host.command(["node", "stop"]) }.into());
    }
    host.require_exchangeable()?;
    journal.aside = aside.unwrap_or(journal.aside);
    ensure!(
        !journal.aside.exists()
            && !journal.aside.starts_with(node.member_dir())
            && Staging::is_near(node, &journal.aside),
        "--aside must be a new directory on the disk of {}, outside `member`",
        node.data_dir.display()
    );
    let mut reading = host.reading.clone();
    reading.wal_dir.clone_from(&wal_dir);
    let (cluster, revision) = node.examine(from, &reading, &host.context.ui)?;
    (journal.cluster_id, journal.revision) = (Some(cluster), revision);
    let others = host.client_urls(&host.other_voters(&host.data()?, None));
    if let Some(other) = host.led(&others).iter().find(|other| other.cluster != cluster) {
        let url = other.remote.url();
        anyhow::bail!(
            "{url} still serves cluster {}: run `etcdsnap node stop` on every node first",
            other.cluster
        );
    }
    console.say("new data: ", &format!("{}, cluster {cluster}", from.display()));
    if let Some(own) = host.data()?.revision.filter(|own| *own > revision) {
        console.say("warning: ", &format!("the revision falls from {own} to {revision}, so restart every client, also each kubelet"));
    }

    let is_in_place =
        node.is_own(from) || from.starts_with(node.member_dir()) || wal_dir == Some(node.log_dir());
    let must_copy = is_in_place || !Staging::is_near(node, from);
    node.require_space(Some(if must_copy { size_bytes(&from.join("member")) } else { 0 }))?;
    let inputs = Vec::<PathBuf>::from_iter(wal_dir.iter().cloned().chain([from.to_owned()]));
    let staging = (!console.is_dry_run).then(|| Staging::begin(node, &inputs)).transpose()?;
    if !must_copy {
        (journal.source, journal.source_wal) = (from.to_owned(), wal_dir);
    } else if staging.is_some() {
        Staging::copy(node, from, wal_dir.as_deref())?;
    }
    let run = Run::exchange(host, console, journal).agreed()?;
    staging.into_iter().for_each(Staging::keep);
    run.finish()
}
