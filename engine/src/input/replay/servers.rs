//! Determines which etcd releases start on an existing data dir.
//!
//! This does not only depend on the db ([`Line::starts_on_db`]), but also on the cluster version in the
//! snapfile, and on the requests in the part of the log that the server applies again. A release
//! cannot apply requests that only later releases know. 3.6 and later also refuse the v2 requests
//! of clients, except that 3.7 ignores those without a path. 3.7.0 to 3.7.3 refuse those of servers
//! too.

use super::{ReadSnapfile, boot::StartSnapshot, membership::v2};
use crate::{
    formats::pb::entry::Decoded,
    formats::wal::Log,
    keyspace::schema::{
        MetaRecords,
        meta::Downgrade,
        servers::{Line, Obstacle, Release},
    },
};

/// A kind of request that not every server can apply.
#[derive(Clone, Debug)]
enum RequestKind {
    /// A v2 request that sets the cluster version or a member's name.
    V2 { version: Option<String> },
    /// A v2 request that 3.7 ignores.
    V2WithoutPath,
    /// Any other v2 request.
    V2Other,
    /// A v3 request that sets the cluster version or a member's name. It exists since 3.5.
    Cluster { version: Option<String> },
    /// A request that starts or ends a downgrade. It exists since 3.5.
    Downgrade(Downgrade),
    /// A `DowngradeVersionTest` request, which has no effect. It exists since 3.6.
    Test,
}

/// Everything in a log and its snapfiles that can prevent a server from starting.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// The requests with their raft indexes, ascending.
    requests: Vec<(u64, RequestKind)>,
    /// Index of the snapfile from which servers up to 3.6 start, or 0 for none.
    snapfile: u64,
    /// The content of the v2 store in that snapfile.
    summary: v2::StoreSummary,
    /// Index of the snapshot mark from which later servers start, or 0 for none.
    mark: u64,
}

impl Requests {
    /// Collects the requests in `log` that a server may apply at its start, and reads the v2 store
    /// in the snapfile that it would use.
    pub fn of(log: &Log<'_>, snapfiles: &[ReadSnapfile]) -> Self {
        let snapfile = StartSnapshot::choose(log, Line::V3_6, snapfiles);
        let mark = StartSnapshot::choose(log, Line::V3_7, snapfiles).index;

        let mut requests: Vec<(u64, RequestKind)> = Vec::new();
        for logged in &log.entries {
            let entry = &logged.entry;
            // An entry overrides all earlier ones with the same or a higher index.
            while requests.last().is_some_and(|(index, _)| *index >= entry.index) {
                requests.pop();
            }
            // No server applies the entries before its snapshot again.
            if entry.index > mark.min(snapfile.index)
                && logged.may_concern_cluster()
                && let Some(kind) = request_kind(&Decoded::from_entry(entry))
            {
                requests.push((entry.index, kind));
            }
        }

        let v2_store = snapfile.content.and_then(|content| content.data.as_deref());
        Self {
            requests,
            snapfile: snapfile.index,
            summary: v2_store.map(v2::summary).unwrap_or_default(),
            mark,
        }
    }

    /// Index of the raft snapshot from which `server` starts.
    pub(crate) fn startup_snapshot_index(&self, server: Line) -> u64 {
        if server >= Line::V3_7 { self.mark } else { self.snapfile }
    }

    /// Returns what stops `release`, although it does not stop the tested release of that line. An
    /// unknown patch release may be an early one, unless the db shows that it has run on this log.
    pub(crate) fn obstacle_of_early_patch(
        &self,
        release: Release,
        meta: &MetaRecords,
    ) -> Option<Obstacle> {
        let has_3_7_run = meta.cluster_version.as_deref().and_then(Line::of) == Some(Line::V3_7);
        let skips_v2_requests = release.patch.map_or(has_3_7_run, |patch| patch >= 4);
        if release.line != Line::V3_7 || skips_v2_requests {
            return None;
        }

        let mut applied_again = self.requests.iter().filter(|(index, _)| *index > self.mark);
        let (index, _) = applied_again.find(|(_, kind)| matches!(kind, RequestKind::V2 { .. }))?;
        Some(Obstacle::V2ServerRequest(*index))
    }

    /// Checks whether `server` starts on this data dir if nothing is damaged. `meta` contains the
    /// settings of its db.
    ///
    /// # Errors
    /// The reason why it does not start.
    pub fn starts(&self, server: Line, meta: &MetaRecords) -> Result<(), Obstacle> {
        let db_index = meta.consistent_index.unwrap_or_default();
        let start = self.startup_snapshot_index(server);
        let mut downgrade = meta.downgrade.clone();
        if server <= Line::V3_5 {
            server.accepts(self.summary.version.as_deref(), downgrade.as_ref())?;
        } else {
            server.starts_on_db(meta)?;
        }
        if server == Line::V3_6 && self.summary.has_user_data {
            return Err(Obstacle::V2Content);
        }

        for (index, kind) in self.requests.iter().filter(|(index, _)| *index > start) {
            let is_unknown = match kind {
                RequestKind::Cluster { .. } | RequestKind::Downgrade(_) => server < Line::V3_5,
                RequestKind::Test => server < Line::V3_6,
                RequestKind::V2 { .. } | RequestKind::V2WithoutPath | RequestKind::V2Other => false,
            };
            // A server skips entries that the db already contains without decoding them.
            if is_unknown && *index > db_index {
                return Err(Obstacle::LaterRequest(*index));
            }
            match kind {
                _ if is_unknown => {}
                RequestKind::V2WithoutPath | RequestKind::V2Other if server == Line::V3_6 => {
                    return Err(Obstacle::V2Request(*index));
                }
                RequestKind::V2Other if server >= Line::V3_7 => {
                    return Err(Obstacle::V2Request(*index));
                }
                RequestKind::V2 { version: Some(version) }
                | RequestKind::Cluster { version: Some(version) } => {
                    server.accepts(Some(version), downgrade.as_ref())?;
                }
                RequestKind::Downgrade(new) => downgrade = Some(new.clone()),
                RequestKind::V2 { .. } | RequestKind::V2WithoutPath | RequestKind::V2Other => {}
                RequestKind::Cluster { .. } | RequestKind::Test => {}
            }
        }
        Ok(())
    }
}

/// Classifies an entry. Returns `None` if every server can apply it.
fn request_kind(entry: &Decoded) -> Option<RequestKind> {
    match entry {
        Decoded::V2(request) => Some(match v2::effect(request) {
            Some(v2::Effect::Version(version)) => RequestKind::V2 { version: Some(version) },
            Some(v2::Effect::Attributes(..)) => RequestKind::V2 { version: None },
            None if request.is_passed_over() => RequestKind::V2WithoutPath,
            None => RequestKind::V2Other,
        }),
        Decoded::Request(request) => {
            if let Some(set) = &request.cluster_version_set {
                Some(RequestKind::Cluster { version: Some(set.ver.clone()) })
            } else if request.cluster_member_attr_set.is_some() {
                Some(RequestKind::Cluster { version: None })
            } else if let Some(set) = &request.downgrade_info_set {
                let target_version = if set.enabled { set.ver.clone() } else { String::new() };
                Some(RequestKind::Downgrade(Downgrade { target_version, enabled: set.enabled }))
            } else {
                request.downgrade_version_test.as_ref().map(|_| RequestKind::Test)
            }
        }
        Decoded::Empty | Decoded::ConfChange(_) | Decoded::Unknown => None,
    }
}
