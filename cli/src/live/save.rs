//! Chooses a member, and receives its snapshot in at most three attempts.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use etcdsnap_engine::{
    FlattenedError, SystemFault,
    internal::{
        node_files::NodeFiles,
        receive::{Disagreement, Received, Receiver, Sender, Transfer},
    },
    jobs::save::Options,
    progress::Progress as _,
};
use tokio::time::sleep;

use super::{
    client::{Client, Failure},
    endpoint::Endpoint,
    peers::{self, Peers},
    settings::Settings,
    suggest,
    trust::Trust,
};
use crate::{
    args::{Connection, Format, Save},
    context::Context,
    exit::Answer,
    output::{self, DRY_RUN, escape},
    request::Request,
    suggest::Next,
};

const ATTEMPTS: u64 = 3;
/// How often to look for Ctrl-C while a member is silent.
const POLL: Duration = Duration::from_millis(50);

/// Saves the snapshot of a running member. `answer` gets it with labelled facts about the member.
pub fn save(
    context: &Context,
    args: &Save,
    connection: &Connection,
    options: &Options,
    answer: impl FnOnce(&Received, Vec<(&'static str, String)>) -> Result<Answer>,
) -> Result<Answer> {
    let receiver = Receiver::new(args.out(), options, &context.ui)?;
    let cluster = Cluster::new(context, connection, args.any)?;
    if options.dry_run {
        let expected = receiver.expect(cluster.healthiest()?)?;
        context.warn_if_file_replaced(&expected.output);
        if let Some(root) = &options.node_files {
            let files = NodeFiles::collect(root)?;
            files.paths().for_each(|path| context.warn(&format!("would keep: {}", path.display())));
        }
        if !args.keep.policy().is_empty() {
            context.warn("note: without --dry-run, old backups are also pruned. To see which backups would be kept, run `etcdsnap prune --dry-run`");
        }
        return Ok(Answer::success(match context.global.format {
            Format::Json => output::json(&expected)?,
            _ => {
                let mut text = output::render_planned_files(&expected.planned);
                for (label, value) in source_facts(&expected.sender, None) {
                    text += &format!("{label}: {value}\n");
                }
                text + DRY_RUN
            }
        }));
    }
    let received = cluster.run(cluster.receive(&receiver))?.finish()?;
    for error in &received.sender.errors {
        context.warn(&format!("warning: the member reports: {error}"));
    }
    answer(&received, source_facts(&received.sender, received.member_name.as_deref()))
}

/// Describes the member that sends the snapshot, as labels with values.
fn source_facts(sender: &Sender, name: Option<&str>) -> Vec<(&'static str, String)> {
    let Sender { member_id, cluster_id, endpoint, etcd_version, .. } = sender;
    let name = name.map(|name| format!(" ({name})")).unwrap_or_default();
    let member = escape(&format!("{member_id}{name} at {endpoint}, etcd {etcd_version}"));
    vec![("member", member), ("cluster", cluster_id.to_string())]
}

/// The members that the user named.
pub(super) struct Cluster<'c> {
    context: &'c Context,
    pub settings: Arc<Settings>,
    endpoints: Vec<Endpoint>,
}

impl<'c> Cluster<'c> {
    /// Reads the flags. Only with `any` may they name several members.
    pub fn new(context: &'c Context, connection: &Connection, any: bool) -> Result<Self> {
        let settings = Arc::new(Settings::new(connection, |line| context.warn(line))?);
        let endpoints = settings.parsed_endpoints()?;
        ensure!(
            endpoints.len() == 1 || any,
            "a snapshot is taken from one member, but several endpoints were specified ({}): pass only one, or add --any to use the healthiest member",
            settings.endpoints.join(", ")
        );
        // Like etcdctl, refuse unusable files even if no endpoint needs them.
        settings.prefers_tls.then(|| Trust::new(&settings)).transpose()?;
        Ok(Self { context, settings, endpoints })
    }

    /// Returns the member that a save would ask first.
    pub fn healthiest(&self) -> Result<Sender> {
        Ok(self.run(self.choose(&[]))?.1)
    }

    /// Does `work` until the command timeout or Ctrl-C ends it.
    fn run<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        // The other thread reads the connection and answers pings while this one hashes and writes.
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let patience = self.settings.command_timeout.unwrap_or(Duration::MAX);
        let interrupted = async {
            while !self.context.ui.interrupted() {
                sleep(POLL).await;
            }
        };
        let done = runtime.block_on(async {
            tokio::select! {
                done = work => done,
                () = sleep(patience) => bail!("the snapshot took longer than the --command-timeout of {patience:?}"),
                () = interrupted => bail!("interrupted"),
            }
        });
        // Do not wait for a name server that does not answer.
        runtime.shutdown_background();
        done.map_err(|error| self.suggest_after(&error).map_or(error, Into::into))
    }

    fn suggest_after(&self, error: &anyhow::Error) -> Option<Next> {
        let Failure::Certificates(address, _) = error.downcast_ref()? else { return None };
        let failed = suggest::FailedConnection {
            address,
            used_tls: self.endpoints.iter().any(|it| it.address == *address && it.has_tls),
            has_ca: self.settings.ca.is_some(),
            has_client_certificate: self.settings.client.is_some(),
        };

        let next = suggest::command(Path::new("/"), &failed, Request::of_process())?;
        Some(Next { message: format!("{error:#}; {}", next.message), ..next })
    }

    async fn receive<'r>(&self, receiver: &'r Receiver<'_>) -> Result<Transfer<'r>> {
        let (mut asked, mut attempt) = (Vec::new(), 1);
        loop {
            let error = match self.attempt(receiver, &mut asked).await {
                Ok(transfer) => return Ok(transfer),
                Err(error) => error,
            };
            // A member that has answered before may be restarting.
            let is_broken = matches!(error.downcast_ref(), Some(Failure::Broken(_)));
            if !is_broken && (attempt == 1 || error.is::<etcdsnap_engine::Error>()) {
                return Err(error);
            }
            if attempt == ATTEMPTS {
                let message = format!("nothing was written after {ATTEMPTS} attempts: {error:#}");
                return Err(FlattenedError::new(message, SystemFault::of(error.as_ref())).into());
            }
            self.context
                .warn(&format!("warning: attempt {attempt} of {ATTEMPTS} failed: {error:#}"));
            sleep(Duration::from_millis(500 * attempt)).await;
            attempt += 1;
        }
    }

    /// Receives one snapshot, and adds its endpoint to `asked`.
    async fn attempt<'r>(
        &self,
        receiver: &'r Receiver<'_>,
        asked: &mut Vec<String>,
    ) -> Result<Transfer<'r>> {
        let (mut client, mut sender, mut peers) = self.choose_and_compare(asked).await?;
        let is_outvoted = peers.disagreement.as_ref().is_some_and(Disagreement::is_outvoted);
        if is_outvoted && self.endpoints.len() > 1 {
            (client, sender, peers) = self.choose_and_compare(asked).await?;
        }
        let (endpoint, settings) = (sender.endpoint.clone(), &*self.settings);
        sender.leader_revision = sender.leader_revision.or(peers.leader_revision);
        for id in peers.unreachable.iter().filter(|id| sender.leader != Some(**id)) {
            self.context
                .warn(&format!("note: member {id} did not respond, so it was skipped when the members' data was compared"));
        }
        let mut transfer = receiver.begin(sender)?;
        if peers.is_behind_proxy {
            self.context.warn("note: the members cannot be compared through a gRPC proxy. To check that the snapshot is current, pass their own endpoints");
            transfer.set_behind_proxy();
        }
        if let Some(disagreement) = peers.disagreement {
            transfer.set_disagreement(disagreement);
        }
        let received = async {
            // Tokens can have a very short life.
            client.sign_in(settings).await?;
            client.snapshot(|part| Ok(transfer.push(part)?)).await?;
            ensure!(
                transfer.is_complete(),
                Failure::Broken("the snapshot does not match its SHA-256 checksum".to_owned())
            );
            Ok(())
        };
        received.await.context(endpoint).map(|()| transfer)
    }

    /// Chooses a member, adds its endpoint to `asked`, and compares it with the other members.
    async fn choose_and_compare(&self, asked: &mut Vec<String>) -> Result<(Client, Sender, Peers)> {
        let (client, sender) = self.choose(asked).await?;
        asked.push(sender.endpoint.clone());
        let peers = peers::ask(&client, &sender, &self.settings).await;
        Ok((client, sender, peers))
    }

    /// Asks all members at once, and returns the healthiest. Those that have `failed` before come last.
    async fn choose(&self, failed: &[String]) -> Result<(Client, Sender)> {
        let ask = |endpoint: &Endpoint| {
            let (endpoint, settings) = (endpoint.clone(), Arc::clone(&self.settings));
            tokio::spawn(async move {
                let mut client = Client::connect(&endpoint, &settings).await?;
                client.sign_in(&settings).await?;
                client.sender().await.map(|sender| (client, sender))
            })
        };
        let (mut members, mut errors) = (Vec::new(), Vec::new());
        let asked: Vec<_> = self.endpoints.iter().map(ask).collect();
        for (endpoint, asked) in self.endpoints.iter().zip(asked) {
            match asked.await? {
                Ok(member) => members.push(member),
                Err(error) => errors.push(error.context(endpoint.given.clone())),
            }
        }
        let last = errors.pop_if(|_| members.is_empty());
        errors.iter().for_each(|error| self.context.warn(&format!("warning: {error:#}")));
        let is_one = members.is_sorted_by(|(_, one), (_, next)| one.cluster_id == next.cluster_id);
        ensure!(is_one, "the endpoints belong to different clusters");
        let rank = |(_, one): &(Client, Sender)| (!failed.contains(&one.endpoint), one.health());
        members
            .into_iter()
            .max_by_key(rank)
            .ok_or_else(|| last.unwrap_or_else(|| anyhow!("no endpoint")))
    }
}
