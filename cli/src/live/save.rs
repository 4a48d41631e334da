//! Chooses a member, and receives its snapshot in at most three attempts.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use etcdsnap_engine::{
    FlattenedError, SystemFault,
    internal::{
        datadir::OpenDb,
        node_files::NodeFiles,
        receive::{
            DIRECT_COPY_WINDOW_BYTES, Disagreement, Received, Receiver, Sender, Transfer,
            is_copied_directly,
        },
    },
    jobs::save::Options,
    progress::Progress as _,
};
use tokio::{task::yield_now, time::sleep};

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

const MAX_ATTEMPTS: u64 = 3;
/// The pause after a failed attempt grows by this many milliseconds each time.
const BACKOFF_STEP_MS: u64 = 500;
/// How often to look for Ctrl-C while a member is silent.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Saves the snapshot of a running member. `answer` formats the result, and also gets labelled
/// facts about the member.
pub fn save(
    context: &Context,
    args: &Save,
    connection: &Connection,
    options: &Options,
    answer: impl FnOnce(&Received, Vec<(&'static str, String)>) -> Result<Answer>,
) -> Result<Answer> {
    let receiver = Receiver::new(args.out(), options, &context.ui)?;
    let cluster = Cluster::new(context, connection, args.any, args.data_dir.as_deref())?;
    if options.dry_run {
        let (sender, direct_copy) = cluster.predict()?;
        let is_direct = direct_copy.unwrap_or_else(|reason| {
            cluster.warn_of_stream(&reason);
            false
        });
        let expected = receiver.expect(sender, is_direct)?;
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
                for (label, value) in source_facts(
                    &expected.sender,
                    None,
                    args.data_dir.as_deref().filter(|_| is_direct),
                ) {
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
    let copied_from = args.data_dir.as_deref().filter(|_| received.direct_copy);
    answer(&received, source_facts(&received.sender, received.member_name.as_deref(), copied_from))
}

/// Describes the member that sends the snapshot, as labels with values.
fn source_facts(
    sender: &Sender,
    name: Option<&str>,
    copied_from: Option<&Path>,
) -> Vec<(&'static str, String)> {
    let Sender { member_id, cluster_id, endpoint, etcd_version, .. } = sender;
    let name = name.map(|name| format!(" ({name})")).unwrap_or_default();
    let member = escape(&format!("{member_id}{name} at {endpoint}, etcd {etcd_version}"));
    let copied =
        copied_from.map(|dir| ("copied", escape(&format!("directly from {}", dir.display()))));
    [("member", member), ("cluster", cluster_id.to_string())].into_iter().chain(copied).collect()
}

/// The members that the user named.
pub(super) struct Cluster<'c> {
    context: &'c Context,
    pub settings: Arc<Settings>,
    endpoints: Vec<Endpoint>,
    /// The data dir from which the user wants the db to be copied directly.
    data_dir: Option<&'c Path>,
}

impl<'c> Cluster<'c> {
    /// Reads the flags. They may only name several members if `any` (`--any`) is set.
    pub fn new(
        context: &'c Context,
        connection: &Connection,
        any: bool,
        data_dir: Option<&'c Path>,
    ) -> Result<Self> {
        let mut settings = Settings::new(connection, |line| context.warn(line))?;
        if data_dir.is_some() {
            settings.window_bytes = DIRECT_COPY_WINDOW_BYTES;
        }
        let settings = Arc::new(settings);
        let endpoints = settings.parsed_endpoints()?;
        ensure!(
            endpoints.len() == 1 || any,
            "a snapshot is taken from one member, but several endpoints were specified ({}): pass only one, or add --any to use the healthiest member",
            settings.endpoints.join(", ")
        );
        // Like etcdctl, refuse unusable files even if no endpoint needs them.
        settings.prefers_tls.then(|| Trust::new(&settings)).transpose()?;
        Ok(Self { context, settings, endpoints, data_dir })
    }

    /// Returns the member that a save would ask first, and whether it would copy the db directly. The
    /// inner error says why it cannot.
    pub fn predict(&self) -> Result<(Sender, Result<bool>)> {
        self.run(async {
            let (client, sender) = self.choose(&[]).await?;
            let is_direct = self.data_dir.map_or(Ok(false), |dir| {
                Ok(is_copied_directly(&OpenDb::open(dir)?, client.route.peer(), sender.db_bytes)?)
            });
            Ok((sender, is_direct))
        })
    }

    fn warn_of_stream(&self, reason: &anyhow::Error) {
        let Some(data_dir) = self.data_dir.map(Path::display) else { return };
        self.context.warn(&format!(
            "warning: the db in {data_dir} is not copied directly, so the member sends the whole snapshot: {reason:#}"
        ));
    }

    /// Does `work` until the command timeout or Ctrl-C ends it.
    fn run<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        // The other thread reads the connection and answers pings while this one hashes and writes.
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let time_limit = self.settings.command_timeout.unwrap_or(Duration::MAX);
        let interrupted = async {
            while !self.context.ui.interrupted() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let result = runtime.block_on(async {
            tokio::select! {
                result = work => result,
                () = sleep(time_limit) => bail!("the snapshot took longer than the --command-timeout of {time_limit:?}"),
                () = interrupted => bail!("interrupted"),
            }
        });
        // Do not wait for a name server that does not answer.
        runtime.shutdown_background();
        result.map_err(|error| self.suggested_command(&error).map_or(error, Into::into))
    }

    /// Suggests a corrected command if `error` is about certificates.
    fn suggested_command(&self, error: &anyhow::Error) -> Option<Next> {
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

    /// Receives a snapshot. The first attempt is only repeated after a [`Failure::Broken`]. Later
    /// attempts are repeated after any error that does not come from the engine.
    async fn receive<'r>(&self, receiver: &'r Receiver<'_>) -> Result<Transfer<'r>> {
        let (mut tried, mut attempt) = (Vec::new(), 1);
        loop {
            let error = match self.attempt(receiver, &mut tried).await {
                Ok(transfer) => return Ok(transfer),
                Err(error) => error,
            };

            // A member that has answered before may be restarting.
            let is_broken = matches!(error.downcast_ref(), Some(Failure::Broken(_)));
            if !is_broken && (attempt == 1 || error.is::<etcdsnap_engine::Error>()) {
                return Err(error);
            }
            if attempt == MAX_ATTEMPTS {
                let message =
                    format!("nothing was written after {MAX_ATTEMPTS} attempts: {error:#}");
                return Err(FlattenedError::new(message, SystemFault::of(error.as_ref())).into());
            }
            self.context
                .warn(&format!("warning: attempt {attempt} of {MAX_ATTEMPTS} failed: {error:#}"));
            sleep(Duration::from_millis(BACKOFF_STEP_MS * attempt)).await;
            attempt += 1;
        }
    }

    /// Receives one snapshot, and adds its endpoint to `tried`. If the other members outvote the
    /// chosen one and there are several endpoints, it chooses once more.
    async fn attempt<'r>(
        &self,
        receiver: &'r Receiver<'_>,
        tried: &mut Vec<String>,
    ) -> Result<Transfer<'r>> {
        let (mut client, mut sender, mut peers) = self.choose_and_compare(tried).await?;
        let is_outvoted = peers.disagreement.as_ref().is_some_and(Disagreement::is_outvoted);
        if is_outvoted && self.endpoints.len() > 1 {
            (client, sender, peers) = self.choose_and_compare(tried).await?;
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
            self.fill(&mut transfer, &mut client).await?;
            ensure!(
                transfer.is_complete(),
                Failure::Broken("the snapshot does not match its SHA-256 checksum".to_owned())
            );
            Ok(())
        };
        received.await.context(endpoint).map(|()| transfer)
    }

    /// Passes the member's snapshot to `transfer`, from its db file if that is requested and safe.
    async fn fill(&self, transfer: &mut Transfer<'_>, client: &mut Client) -> Result<()> {
        let open = |dir| OpenDb::open(dir).map_err(|it| self.warn_of_stream(&it.into())).ok();
        let mut unexamined_db = self.data_dir.and_then(open);

        let mut stream = client.request_snapshot().await?;
        while let Some(part) = stream.next().await? {
            transfer.push(&part)?;
            let Some(db) = unexamined_db.take_if(|_| transfer.has_meta_pages()) else {
                continue;
            };
            let copy = transfer.begin_direct_copy(&db, client.route.peer());
            let Ok(Some(mut copy)) = copy.map_err(|reason| self.warn_of_stream(&reason.into()))
            else {
                continue;
            };

            while copy.step()? {
                // The command timeout can only take effect here.
                yield_now().await;
            }
            while let Some(part) = stream.next().await? {
                if copy.confirm(&part)? {
                    break;
                }
            }
            break;
        }
        Ok(())
    }

    /// Chooses a member, adds its endpoint to `tried`, and compares it with the other members.
    async fn choose_and_compare(&self, tried: &mut Vec<String>) -> Result<(Client, Sender, Peers)> {
        let (client, sender) = self.choose(tried).await?;
        tried.push(sender.endpoint.clone());
        let peers = peers::compare(&client, &sender, &self.settings).await;
        Ok((client, sender, peers))
    }

    /// Asks all members at once, and returns the healthiest. Endpoints in `tried` rank last.
    async fn choose(&self, tried: &[String]) -> Result<(Client, Sender)> {
        let ask = |endpoint: &Endpoint| {
            let (endpoint, settings) = (endpoint.clone(), Arc::clone(&self.settings));
            tokio::spawn(async move {
                let mut client = Client::connect(&endpoint, &settings).await?;
                client.sign_in(&settings).await?;
                client.sender().await.map(|sender| (client, sender))
            })
        };
        let (mut members, mut errors) = (Vec::new(), Vec::new());
        let tasks: Vec<_> = self.endpoints.iter().map(ask).collect();
        for (endpoint, task) in self.endpoints.iter().zip(tasks) {
            match task.await? {
                Ok(member) => members.push(member),
                Err(error) => errors.push(error.context(endpoint.given.clone())),
            }
        }

        // If no member has answered, the last error is returned. All other errors become warnings.
        let last_error = errors.pop_if(|_| members.is_empty());
        errors.iter().for_each(|error| self.context.warn(&format!("warning: {error:#}")));
        let is_one_cluster =
            members.is_sorted_by(|(_, sender), (_, next)| sender.cluster_id == next.cluster_id);
        ensure!(is_one_cluster, "the endpoints belong to different clusters");

        let rank =
            |(_, sender): &(Client, Sender)| (!tried.contains(&sender.endpoint), sender.health());
        members
            .into_iter()
            .max_by_key(rank)
            .ok_or_else(|| last_error.unwrap_or_else(|| anyhow!("no endpoint")))
    }
}
