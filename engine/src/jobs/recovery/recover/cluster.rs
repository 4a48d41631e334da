//! Plans the cluster that a recovery creates. It is the old one, except for what the caller
//! overrides.

use std::path::PathBuf;

use super::{Found, founding};
#[cfg(feature = "kube")]
use crate::jobs::recovery::restore_nodes;
use crate::{
    base::{progress::Progress, staging::Owner},
    error::{Cause, Error},
    jobs::recovery::restore,
    keyspace::schema::Store,
    recovery::diagnose::fingerprint,
    recovery::restore::{Contents, InitialCluster, Target},
    recovery::voters::{Address, Settings, decide},
};

/// Where the data dirs go, and what differs from the old cluster. With `None`, the recovery
/// chooses.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Cluster {
    /// The directory for the data dirs of all members, each with the member's name.
    pub root: Option<PathBuf>,
    /// Without `root`: the data dir of one member.
    pub data_dir: Option<PathBuf>,
    /// The directory for its WAL, or with `root` for all WAL dirs; `None` for `member/wal` in each
    /// data dir.
    pub wal_dir: Option<PathBuf>,
    /// The name of that member. By default, it is the only voter, or else the member whose log is
    /// the newest.
    pub name: Option<String>,
    /// Its peer URLs, separated by commas.
    pub initial_advertise_peer_urls: Option<String>,
    /// All members, as `name=url,…`. By default, they are the old voters.
    pub initial_cluster: Option<String>,
    /// The token. By default, it is a hash of the old cluster id, the members and the state: equal
    /// states form one cluster on every node, and different ones cannot join each other. Without
    /// `bump_revision`, that hash is appended to a token.
    pub initial_cluster_token: Option<String>,
    /// How much to raise the revision. With 0, the history stays.
    pub bump_revision: Option<u64>,
    /// Which parts of the state to write. Alarms are always left out.
    pub contents: Contents,
    /// The owner of the created files.
    pub owner: Option<Owner>,
    /// Whether to check everything without writing anything.
    pub dry_run: bool,
}

#[cfg(feature = "kube")]
impl Cluster {
    /// Describes the nodes of `manifests` as they are, without reading any input.
    ///
    /// # Errors
    /// As [`restore_nodes::nodes`].
    pub fn describe(&self, manifests: &[PathBuf]) -> Result<restore_nodes::Nodes, Error> {
        restore_nodes::nodes(&self.node_options(manifests))
    }

    /// The options for these nodes, without a token and without the restore.
    fn node_options(&self, manifests: &[PathBuf]) -> restore_nodes::Options {
        let unless_root = |path: &Option<PathBuf>| path.clone().filter(|_| self.root.is_none());
        let given = restore_nodes::Given {
            name: self.name.clone(),
            initial_advertise_peer_urls: self.initial_advertise_peer_urls.clone(),
            initial_cluster: self.initial_cluster.clone(),
            initial_cluster_token: None,
            data_dir: unless_root(&self.data_dir),
            wal_dir: unless_root(&self.wal_dir),
        };
        let (root, wal_root) = (self.root.clone(), self.root.as_ref().and(self.wal_dir.clone()));
        restore_nodes::Options {
            manifests: manifests.to_vec(),
            given,
            root,
            wal_root,
            ..Default::default()
        }
    }
}

impl Found {
    /// Returns the options of the restore, still without its members and its token.
    pub(super) fn restore_options(&self, cluster: &Cluster) -> Result<restore::Options, Error> {
        let bump = cluster.bump_revision.unwrap_or(self.state()?.1.bump_revision);
        let mut options = restore::Options {
            reading: self.reading.clone(),
            dry_run: cluster.dry_run,
            ..Default::default()
        };
        // An alarm belongs to a member of the old cluster, and all new members have the same db.
        options.plan.contents = Contents {
            clear_alarms: true,
            compact: true,
            keep_revision: true,
            ..cluster.contents.clone()
        };
        options.plan.bump_revision = bump;
        options.plan.owner = cluster.owner;
        Ok(options)
    }

    /// Returns the new `--initial-cluster`, the members that get a data dir, and a description of
    /// each difference from the stored members.
    pub(super) fn plan_members(
        &self,
        cluster: &Cluster,
    ) -> Result<(String, Target, Vec<String>), Error> {
        let old = &self.state()?.1.initial_cluster;
        let members = cluster.initial_cluster.as_ref().unwrap_or(old);
        if let Some(root) = &cluster.root {
            let changes = cluster
                .initial_cluster
                .is_none()
                .then(|| self.old_membership.default_new_membership().changes());
            return Ok((
                members.clone(),
                Target::All { root: root.clone(), wal_root: cluster.wal_dir.clone() },
                changes.unwrap_or_default(),
            ));
        }

        let listed = parse_members(members)?;
        let names: Vec<&str> = listed.names().collect();
        let newest_name = self.name.as_deref().filter(|name| names.contains(name));
        let only_name = names.first().copied().filter(|_| names.len() == 1);
        let Some(name) = cluster.name.as_deref().or(only_name).or(newest_name) else {
            let message = format!(
                "the cluster members are {}: specify the member name for this data dir",
                names.join(", ")
            );
            return Err(Cause::Option(message.into()).into());
        };

        let own_urls = joined_urls(&listed, name).or_else(|| joined_urls(&listed, only_name?));
        let advertised =
            cluster.initial_advertise_peer_urls.clone().or(own_urls).unwrap_or_default();
        let own = Address {
            name: name.to_owned(),
            urls: advertised.split(',').map(str::to_owned).collect(),
        };
        let (members, changes) = match cluster.initial_cluster {
            Some(_) => (members.clone(), Vec::new()),
            None => self.members_for_node(&Settings {
                own,
                others: Vec::new(),
                is_from_joining: false,
            })?,
        };
        let target = Target::One {
            name: name.to_owned(),
            initial_advertise_peer_urls: advertised,
            data_dir: cluster.data_dir.clone().unwrap_or_else(|| format!("{name}.etcd").into()),
            wal_dir: cluster.wal_dir.clone(),
        };
        Ok((members, target, changes))
    }

    /// Returns the new `--initial-cluster` for a node with these `settings`, and a description of
    /// each difference from the stored members.
    fn members_for_node(&self, settings: &Settings) -> Result<(String, Vec<String>), Error> {
        let decided = decide(&self.old_membership, Some(settings))
            .map_err(|why| Cause::Option(why.into()))?;
        Ok((decided.initial_cluster(), decided.changes()))
    }

    /// Returns the cluster token for `members`. The caller's token is used as it is only if the
    /// caller also gave the bump. Otherwise the token is, or ends with, a hash of the members and
    /// the state.
    pub(super) fn token(
        &self,
        cluster: &Cluster,
        members: &str,
        progress: &dyn Progress,
    ) -> Result<String, Error> {
        let given = cluster.initial_cluster_token.as_ref().filter(|token| !token.is_empty());
        if let (Some(token), Some(_)) = (given, cluster.bump_revision) {
            return Ok(token.clone());
        }

        let (state, recovery) = self.state()?;
        let bump = cluster.bump_revision.unwrap_or(recovery.bump_revision);
        let hashed = state.db().and_then(|db| Ok(fingerprint(&Store::new(db), progress)?));
        let state_hash = hashed.map_err(|error| state.replace_with_root_cause(error))?;
        let derived = founding::token(
            (self.cluster, &self.old_membership),
            members,
            (state_hash, bump),
            &cluster.contents,
        );
        // Each node computes the bump from its own inputs, and nodes that disagree must not join.
        Ok(match given {
            Some(token) => format!("{token}-{derived}"),
            _ => derived,
        })
    }

    /// The options for the nodes of `manifests`, and what differs from the stored members. A single
    /// node keeps the others.
    #[cfg(feature = "kube")]
    pub(super) fn node_options(
        &self,
        cluster: &Cluster,
        manifests: &[PathBuf],
        progress: &dyn Progress,
    ) -> Result<(restore_nodes::Options, Vec<String>), Error> {
        let cluster = &self.cluster_at_moment(cluster, progress)?;
        let mut options = restore_nodes::Options {
            restore: self.restore_options(cluster)?,
            ..cluster.node_options(manifests)
        };
        let described = restore_nodes::nodes(&options)?;
        let (members, changes) =
            match (described.nodes.as_slice(), &cluster.initial_cluster, &cluster.root) {
                ([node], None, None) => self.members_for_node(&node.settings)?,
                _ => (described.initial_cluster, Vec::new()),
            };
        options.given.initial_cluster_token = Some(self.token(cluster, &members, progress)?);
        options.given.initial_cluster = Some(members);
        Ok((options, changes))
    }
}

fn parse_members(members: &str) -> Result<InitialCluster, Error> {
    Ok(InitialCluster::parse(members).map_err(crate::recovery::restore::Error::from)?)
}

/// The peer URLs of a member, separated by commas.
fn joined_urls(members: &InitialCluster, name: &str) -> Option<String> {
    Some(members.peer_urls(name)?.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
}
