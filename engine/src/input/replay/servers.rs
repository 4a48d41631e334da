//! Determines which etcd releases start on an existing data dir.
//!
//! This does not only depend on the db ([`Server`]), but also on the cluster version in the snapfile, and on the
//! requests in the part of the log that the server applies again. A release cannot apply requests that only later
//! releases know. 3.6 and later also refuse v2 requests, except that 3.7 ignores those without a path.

use super::{Line, ReadSnapfile, boot::Chosen, membership::v2};
use crate::{
    formats::pb::entry::Decoded,
    formats::wal::Log,
    keyspace::schema::{
        MetaRecords,
        meta::Downgrade,
        servers::{Obstacle, Server},
    },
};

impl From<Server> for Line {
    fn from(server: Server) -> Self {
        match server {
            Server::V3_4 => Line::V3_4,
            Server::V3_5 => Line::V3_5,
            Server::V3_6 => Line::V3_6,
            Server::V3_7 => Line::V3_7,
        }
    }
}

/// A request that not every server can apply.
#[derive(Clone, Debug)]
enum Asks {
    /// A v2 request that sets the cluster version or a member's name.
    V2 { version: Option<String> },
    /// A v2 request that 3.7 ignores.
    V2WithoutPath,
    /// Any other v2 request.
    V2Other,
    /// Sets the cluster version or a member's name. Since 3.5.
    Cluster { version: Option<String> },
    /// Starts or ends a downgrade. Since 3.5.
    Downgrade(Downgrade),
    /// Has no effect. Since 3.6.
    Test,
}

/// Everything in a log and its snapfiles that can prevent a server from starting.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// The requests with their raft indexes, ascending.
    asks: Vec<(u64, Asks)>,
    /// Index of the snapfile from which servers up to 3.6 start, or 0 for none.
    snapfile: u64,
    /// The content of the v2 store in that snapfile.
    summary: v2::StoreSummary,
    /// Index of the snapshot mark from which later servers start, or 0 for none.
    mark: u64,
}

impl Requests {
    /// Collects the requests in `log`, without overridden entries, and in `snapfiles`.
    pub fn of(log: &Log<'_>, snapfiles: &[ReadSnapfile]) -> Self {
        let snapfile = Chosen::of(log, Line::V3_6, snapfiles);
        let mark = Chosen::of(log, Line::V3_7, snapfiles).index;
        let mut asks: Vec<(u64, Asks)> = Vec::new();
        for logged in &log.entries {
            let entry = &logged.entry;
            while asks.last().is_some_and(|(index, _)| *index >= entry.index) {
                asks.pop();
            }
            // No server applies the entries before its snapshot again.
            if entry.index > mark.min(snapfile.index)
                && logged.may_concern_cluster()
                && let Some(ask) = asks_for(&Decoded::from_entry(entry))
            {
                asks.push((entry.index, ask));
            }
        }
        let v2_store = snapfile.content.and_then(|content| content.data.as_deref());
        Self {
            asks,
            snapfile: snapfile.index,
            summary: v2_store.map(v2::summary).unwrap_or_default(),
            mark,
        }
    }

    /// Index of the raft snapshot from which `server` starts.
    pub(crate) fn startup_snapshot_index(&self, server: Server) -> u64 {
        if server >= Server::V3_7 { self.mark } else { self.snapfile }
    }

    /// Whether `server` starts on this data dir if nothing is damaged. `meta` contains the settings of its db.
    ///
    /// # Errors
    /// The reason why it does not start.
    pub fn starts(&self, server: Server, meta: &MetaRecords) -> Result<(), Obstacle> {
        let contained = meta.consistent_index.unwrap_or_default();
        let start = self.startup_snapshot_index(server);
        let mut downgrade = meta.downgrade.clone();
        if server <= Server::V3_5 {
            server.accepts(self.summary.version.as_deref(), downgrade.as_ref())?;
        } else {
            server.starts_on_db(meta)?;
        }
        if server == Server::V3_6 && self.summary.used {
            return Err(Obstacle::V2Content);
        }
        for (index, ask) in self.asks.iter().filter(|(index, _)| *index > start) {
            let unknown = match ask {
                Asks::Cluster { .. } | Asks::Downgrade(_) => server < Server::V3_5,
                Asks::Test => server < Server::V3_6,
                Asks::V2 { .. } | Asks::V2WithoutPath | Asks::V2Other => false,
            };
            // A server skips entries that the db already contains without decoding them.
            if unknown && *index > contained {
                return Err(Obstacle::LaterRequest(*index));
            }
            match ask {
                _ if unknown => {}
                Asks::V2WithoutPath | Asks::V2Other if server == Server::V3_6 => {
                    return Err(Obstacle::V2Request(*index));
                }
                Asks::V2 { .. } | Asks::V2Other if server >= Server::V3_7 => {
                    return Err(Obstacle::V2Request(*index));
                }
                Asks::V2 { version: Some(version) } | Asks::Cluster { version: Some(version) } => {
                    server.accepts(Some(version), downgrade.as_ref())?;
                }
                Asks::Downgrade(new) => downgrade = Some(new.clone()),
                Asks::V2 { .. } | Asks::V2WithoutPath | Asks::V2Other => {}
                Asks::Cluster { .. } | Asks::Test => {}
            }
        }
        Ok(())
    }
}

fn asks_for(entry: &Decoded) -> Option<Asks> {
    match entry {
        Decoded::V2(request) => Some(match v2::effect(request) {
            Some(v2::Effect::Version(version)) => Asks::V2 { version: Some(version) },
            Some(v2::Effect::Attributes(..)) => Asks::V2 { version: None },
            None if request.is_passed_over() => Asks::V2WithoutPath,
            None => Asks::V2Other,
        }),
        Decoded::Request(request) => {
            if let Some(set) = &request.cluster_version_set {
                Some(Asks::Cluster { version: Some(set.ver.clone()) })
            } else if request.cluster_member_attr_set.is_some() {
                Some(Asks::Cluster { version: None })
            } else if let Some(set) = &request.downgrade_info_set {
                let target_version = if set.enabled { set.ver.clone() } else { String::new() };
                Some(Asks::Downgrade(Downgrade { target_version, enabled: set.enabled }))
            } else {
                request.downgrade_version_test.as_ref().map(|_| Asks::Test)
            }
        }
        Decoded::Empty | Decoded::ConfChange(_) | Decoded::Unknown => None,
    }
}
