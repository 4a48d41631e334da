//! Builds the command line of each member.

use std::path::Path;

use super::urls::{client_urls, listen_urls};
use crate::{base::ids::MemberId, keyspace::schema::members};

/// etcd's default quota in bytes: above this database size it refuses writes. Source: etcd
/// `server/storage/quota.go`.
pub(crate) const DEFAULT_QUOTA: u64 = 2 << 30;

/// Whether a server with this quota has room for writes. Leaves a margin of a sixteenth of the db,
/// which grows by a few pages when the server starts.
pub(crate) fn fits_quota(db_bytes: u64, quota_bytes: u64) -> bool {
    db_bytes.saturating_add(db_bytes / 16) < quota_bytes
}

/// The largest quota that etcd recommends, in bytes.
const RECOMMENDED_QUOTA: u64 = 8 << 30;

/// Flags that https URLs need, with placeholders for the operator's files.
const PEER_CERTIFICATES: [(&str, &str); 3] = [
    ("--peer-cert-file", "/path/to/peer.crt"),
    ("--peer-key-file", "/path/to/peer.key"),
    ("--peer-trusted-ca-file", "/path/to/peer-ca.crt"),
];
const CLIENT_CERTIFICATES: [(&str, &str); 3] = [
    ("--cert-file", "/path/to/server.crt"),
    ("--key-file", "/path/to/server.key"),
    ("--trusted-ca-file", "/path/to/client-ca.crt"),
];

/// A member of the cluster to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its id, which distinguishes members with the same name.
    pub id: MemberId,
    /// Its name.
    pub name: String,
    /// Its peer URLs, at least one.
    pub peer_urls: Vec<String>,
}

/// The settings that the command lines of all members of a cluster have in common.
#[derive(Clone, Debug)]
pub struct Start<'s> {
    /// The value of `--initial-cluster`.
    pub initial_cluster: &'s str,
    /// The value of `--initial-cluster-token`, or `None` for a member that joins an existing
    /// cluster.
    pub token: Option<&'s str>,
    /// Size of the database in bytes, or 0 if unknown.
    pub db_bytes: u64,
    /// The client URLs of each member.
    clients: Vec<(MemberId, Vec<String>)>,
}

impl<'s> Start<'s> {
    /// Describes how to start `nodes`, which must include all members that share a host. `old` are
    /// the members in the data: a new member keeps the client URLs of the old member with the same
    /// name.
    pub fn new(nodes: &[Node], old: &[members::Member], initial_cluster: &'s str) -> Self {
        let clients = client_urls(nodes, old).into_iter();
        let clients = clients.map(|(node, urls)| (node.id, urls)).collect();
        Self { initial_cluster, token: None, db_bytes: 0, clients }
    }

    /// Returns the command line of `node`, one item per word. It sets `quota_bytes`, the quota of
    /// the old servers, if that is known and enough. Otherwise it only sets a quota for a large db.
    pub fn words(
        &self,
        node: &Node,
        data_dir: &Path,
        wal_dir: Option<&Path>,
        quota_bytes: Option<u64>,
    ) -> Vec<String> {
        let own_clients = self.clients.iter().find(|(id, _)| *id == node.id);
        let clients = own_clients.map_or(&[][..], |(_, urls)| urls);
        let peers = &node.peer_urls;

        let mut words = vec!["etcd".to_owned()];
        let mut flag = |name: &str, value: &str| words.extend([name.to_owned(), value.to_owned()]);
        flag("--name", &node.name);
        flag("--data-dir", &data_dir.display().to_string());
        if let Some(wal_dir) = wal_dir {
            flag("--wal-dir", &wal_dir.display().to_string());
        }
        flag("--initial-advertise-peer-urls", &peers.join(","));
        flag("--listen-peer-urls", &listen_urls(peers).join(","));
        flag("--listen-client-urls", &listen_urls(clients).join(","));
        flag("--advertise-client-urls", &clients.join(","));
        flag("--initial-cluster", self.initial_cluster);
        match self.token {
            Some(token) => flag("--initial-cluster-token", token),
            None => flag("--initial-cluster-state", "existing"),
        }

        for (urls, certificates) in
            [(&peers[..], PEER_CERTIFICATES), (clients, CLIENT_CERTIFICATES)]
        {
            if urls.iter().any(|url| url.starts_with("https:") || url.starts_with("unixs:")) {
                certificates.iter().for_each(|(name, placeholder)| flag(name, placeholder));
            }
        }

        let is_enough = |quota: &u64| fits_quota(self.db_bytes, *quota);
        if let Some(quota) = quota_bytes.filter(is_enough).or_else(|| quota(self.db_bytes)) {
            flag("--quota-backend-bytes", &quota.to_string());
        }
        words
    }
}

/// Returns the quota for a database that is too large for etcd's default, or `None` if the default
/// is enough. It is 1.5 times the db in whole GiB, and at least [`RECOMMENDED_QUOTA`].
fn quota(db_bytes: u64) -> Option<u64> {
    const GIB: u64 = 1 << 30;
    (!fits_quota(db_bytes, DEFAULT_QUOTA)).then(|| {
        let roomy = db_bytes.saturating_add(db_bytes / 2).div_ceil(GIB).saturating_mul(GIB);
        roomy.max(RECOMMENDED_QUOTA)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_above_the_default_quota_gets_a_larger_one() {
        const GIB: u64 = 1 << 30;
        assert_eq!(quota(GIB + GIB / 2), None);
        assert_eq!(quota(2 * GIB - 1), Some(8 * GIB));
        assert_eq!(quota(2 * GIB), Some(8 * GIB));
        assert_eq!(quota(8 * GIB), Some(12 * GIB));
        assert_eq!(quota(u64::MAX), Some(u64::MAX));
    }

    #[test]
    fn https_asks_for_certificates() {
        let url = "https://h:2380".to_owned();
        let node = Node { id: MemberId(1), name: "a".into(), peer_urls: vec![url] };
        let old = |clients: &str| members::Member {
            id: MemberId(9),
            peer_urls: Vec::new(),
            is_learner: false,
            name: "a".into(),
            client_urls: vec![clients.to_owned()],
        };
        let line = |clients: &str| {
            let nodes = [node.clone()];
            let mut start = Start::new(&nodes, &[old(clients)], "a=https://h:2380");
            start.token = Some("t");
            start.words(&node, "/nowhere/a".as_ref(), Some("/nowhere/wal".as_ref()), None).join(" ")
        };
        let text = line("https://h:2379");
        for (name, placeholder) in PEER_CERTIFICATES.into_iter().chain(CLIENT_CERTIFICATES) {
            assert!(text.contains(&format!(" {name} {placeholder}")), "{text}");
        }
        assert!(
            text.contains("--wal-dir /nowhere/wal --initial-advertise-peer-urls https://h:2380")
        );
        assert!(text.contains("--listen-peer-urls https://0.0.0.0:2380"), "{text}");
        let text = line("http://h:2379");
        assert!(text.contains("--peer-cert-file") && !text.contains(" --cert-file"), "{text}");
    }
}
