//! Asks the other members of a cluster, to tell whether the one that sends a snapshot lags or has diverged.

use std::{sync::Arc, time::Duration};

use etcdsnap_engine::{
    ids::MemberId,
    internal::receive::{Disagreement, Reading, Sender},
    pb::rpcpb::Member,
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{client::Client, settings::Settings};

/// The pause before the reading that confirms a difference.
const PAUSE: Duration = Duration::from_millis(300);

/// What the other members say.
#[derive(Default)]
pub struct Peers {
    pub leader_revision: Option<i64>,
    pub disagreement: Option<Disagreement>,
    /// The other members that did not answer.
    pub unreachable: Vec<MemberId>,
    /// Whether the endpoint is etcd's gRPC proxy, which hides the members.
    pub is_behind_proxy: bool,
}

/// Compares `sender`, which `client` talks to, with each member that answers within the dial timeout.
pub async fn ask(client: &Client, sender: &Sender, settings: &Arc<Settings>) -> Peers {
    let members = timeout(settings.dial_timeout, client.clone().members()).await;
    let members = members.ok().flatten().unwrap_or_default();
    // A proxy lists itself instead of the members, without an ID.
    if members.iter().any(|member| member.id == 0) {
        return Peers { is_behind_proxy: true, ..Peers::default() };
    }

    let voters = members.iter().filter(|member| !member.is_learner).count();
    let others = members.into_iter().filter(|member| member.id != sender.member_id.0);
    let others: Vec<Member> = others.collect();
    if others.is_empty() {
        return Peers::default();
    }
    let mut connecting = JoinSet::new();
    for member in others.iter().cloned() {
        let (client, settings) = (client.clone(), Arc::clone(settings));
        let is_leader = sender.leader == Some(MemberId(member.id));
        connecting.spawn(async move {
            let connected = client.connect_to_peer(&member, is_leader, &settings);
            timeout(settings.dial_timeout, connected).await.ok().flatten()
        });
    }
    let mut clients = vec![client.clone()];
    clients.extend(connecting.join_all().await.into_iter().flatten());

    let first = read(&clients, settings).await;
    let reading_of = |id: MemberId| first.iter().find(|reading| reading.member_id == id);
    let ids = others.iter().map(|member| MemberId(member.id));
    let mut peers = Peers {
        leader_revision: sender.leader.and_then(reading_of).map(|leader| leader.revision),
        disagreement: None,
        is_behind_proxy: false,
        unreachable: ids.filter(|id| reading_of(*id).is_none()).collect(),
    };
    let own = reading_of(sender.member_id);
    if own.is_some_and(|own| first.iter().any(|other| own.contradicts(other))) {
        sleep(PAUSE).await;
        let second = read(&clients, settings).await;
        peers.disagreement = Disagreement::find(sender.member_id, voters, [&first, &second]);
    }
    peers
}

/// Reads all members at the same time, so that few entries lie between their answers.
async fn read(clients: &[Client], settings: &Settings) -> Vec<Reading> {
    let mut reading = JoinSet::new();
    for mut client in clients.iter().cloned() {
        let patience = settings.dial_timeout;
        reading.spawn(async move { timeout(patience, client.reading()).await.ok().flatten() });
    }
    let mut readings = Vec::from_iter(reading.join_all().await.into_iter().flatten());
    readings.sort_by_key(|reading| reading.member_id);
    readings
}
