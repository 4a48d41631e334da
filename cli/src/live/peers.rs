//! Asks the other members of a cluster, to tell whether the one that sends a snapshot lags or has
//! diverged.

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
const CONFIRMATION_DELAY: Duration = Duration::from_millis(300);

/// The result of comparing a member with the other members.
#[derive(Default)]
pub struct Peers {
    pub leader_revision: Option<i64>,
    pub disagreement: Option<Disagreement>,
    /// The other members that did not answer.
    pub unreachable: Vec<MemberId>,
    /// Whether the endpoint is etcd's gRPC proxy, which hides the members.
    pub is_behind_proxy: bool,
}

/// Compares `sender`, which `client` talks to, with each member that answers within the dial
/// timeout.
pub async fn compare(client: &Client, sender: &Sender, settings: &Arc<Settings>) -> Peers {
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

    let first_readings = read_all(&clients, settings).await;
    let reading_of = |id: MemberId| first_readings.iter().find(|reading| reading.member_id == id);
    let ids = others.iter().map(|member| MemberId(member.id));
    let mut peers = Peers {
        leader_revision: sender.leader.and_then(reading_of).map(|leader| leader.revision),
        disagreement: None,
        is_behind_proxy: false,
        unreachable: ids.filter(|id| reading_of(*id).is_none()).collect(),
    };

    // A difference only counts if a second reading confirms it.
    let own = reading_of(sender.member_id);
    if own.is_some_and(|own| first_readings.iter().any(|other| own.contradicts(other))) {
        sleep(CONFIRMATION_DELAY).await;
        let second_readings = read_all(&clients, settings).await;
        peers.disagreement =
            Disagreement::find(sender.member_id, voters, [&first_readings, &second_readings]);
    }
    peers
}

/// Reads all members at the same time, so that few entries lie between their answers.
async fn read_all(clients: &[Client], settings: &Settings) -> Vec<Reading> {
    let mut reading = JoinSet::new();
    for mut client in clients.iter().cloned() {
        let time_limit = settings.dial_timeout;
        reading.spawn(async move { timeout(time_limit, client.reading()).await.ok().flatten() });
    }
    let mut readings = Vec::from_iter(reading.join_all().await.into_iter().flatten());
    readings.sort_by_key(|reading| reading.member_id);
    readings
}
