//! Makes all decisions about a restore that do not depend on the input.

use std::path::{Path, PathBuf};

use super::{
    Cluster, Error, IdentityError, InitialCluster, Member, PeerUrl,
    owner::dir_owner_if_run_as_root,
    place::{MemberPaths, TargetLayout},
};
use crate::keyspace::schema::servers::Line;
use crate::{
    base::ids::StableHasher,
    base::staging::{Owner, check_parent, followed},
    keyspace::mvcc::{LeaseOrphans, Prefixes},
};

/// The new cluster and its data dirs. Options that etcdutl has too have etcdutl's names.
#[derive(Clone, Debug)]
pub struct Options {
    /// All members of the new cluster, such as `m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380`.
    /// The default is `default=http://localhost:2380`.
    pub initial_cluster: String,
    /// The cluster's token, on which all ids depend. If it is empty, which is the default, the ids
    /// are derived from the restored data and the members, so that no old member can join.
    pub initial_cluster_token: String,
    /// Which members get a data dir, and where.
    pub target: Target,
    /// Which parts of the input are restored.
    pub contents: Contents,
    /// How much to raise the revision. With 0, the default, the bump is chosen automatically,
    /// unless [`Contents::keep_revision`] is set. An automatic bump also changes the cluster id.
    pub bump_revision: u64,
    /// Whether to fail if the revision is not raised. A raised revision is always marked as
    /// compacted, and the restore then writes only the newest record of each live key.
    pub mark_compacted: bool,
    /// Owner of all created files and directories, and of an empty target that exists. `None` for
    /// the user of this process; if that is root, for the owner of such a target.
    pub owner: Option<Owner>,
}

impl Options {
    /// Restores a cluster with a single member, which listens for peers on `peer_url`.
    pub fn one_member(name: &str, peer_url: &str, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            initial_cluster: format!("{name}={peer_url}"),
            target: Target::One {
                name: name.to_owned(),
                initial_advertise_peer_urls: peer_url.to_owned(),
                data_dir: data_dir.into(),
                wal_dir: None,
            },
            ..Self::default()
        }
    }
}

impl Default for Options {
    /// Returns one member named `default`, in `default.etcd`, as etcdutl does.
    fn default() -> Self {
        Self {
            initial_cluster: "default=http://localhost:2380".to_owned(),
            initial_cluster_token: String::new(),
            target: Target::One {
                name: "default".to_owned(),
                initial_advertise_peer_urls: "http://localhost:2380".to_owned(),
                data_dir: "default.etcd".into(),
                wal_dir: None,
            },
            contents: Contents::default(),
            bump_revision: 0,
            mark_compacted: false,
            owner: None,
        }
    }
}

/// Which members get a data dir, and where.
#[derive(Clone, Debug)]
pub enum Target {
    /// One member.
    One {
        /// The member's name, which must be one of the names in [`Options::initial_cluster`].
        name: String,
        /// The member's peer URLs, separated by commas. They must be those in
        /// [`Options::initial_cluster`].
        initial_advertise_peer_urls: String,
        /// The data dir to create. It must not exist.
        data_dir: PathBuf,
        /// The directory for the WAL; `None` for `member/wal` in the data dir.
        wal_dir: Option<PathBuf>,
    },
    /// All members, each with a data dir that has the member's name.
    All {
        /// The directory in which the data dirs are created.
        root: PathBuf,
        /// The directory in which the WAL dirs are created; `None` for `member/wal` in each data
        /// dir.
        wal_root: Option<PathBuf>,
    },
}

/// Which parts of the input are restored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// The revision at which to restore the key space; `None` for the latest.
    pub revision: Option<i64>,
    /// How to treat keys attached to leases that no longer exist. With `None` such keys are an
    /// error if `revision` is given, and are restored unchanged otherwise.
    pub orphans: Option<LeaseOrphans>,
    /// Which keys to restore.
    pub keys: Prefixes,
    /// Whether to write the live pages only.
    pub compact: bool,
    /// Whether to leave the compaction of [`Options::mark_compacted`] to the server, as etcdutl
    /// does.
    pub keep_history: bool,
    /// Whether to turn the automatic revision bump off.
    pub keep_revision: bool,
    /// Whether to leave out alarms.
    pub clear_alarms: bool,
    /// Whether to end a downgrade that is under way.
    pub cancel_downgrade: bool,
    /// Whether to turn authentication off. Users and roles stay.
    pub disable_auth: bool,
    /// Whether to accept a redacted copy, whose values are not the real ones.
    pub allow_redacted: bool,
    /// The release that must start on the data, although a later one wrote it. This also ends a
    /// downgrade.
    pub for_etcd: Option<Line>,
    /// The oldest release that the manifests of the nodes name.
    pub(crate) server: Option<Line>,
}

impl Contents {
    /// The earlier revision to restore, or `None` for the newest one.
    pub(crate) fn chosen_revision(&self) -> Option<i64> {
        self.revision.filter(|revision| *revision > 0)
    }

    pub(super) fn ends_downgrade(&self) -> bool {
        self.cancel_downgrade || self.for_etcd.is_some()
    }

    /// Adds the options that select or change the data, except `clear_alarms`. Cluster ids depend
    /// on the result, so it must never change.
    pub(crate) fn hash_changes(&self, hasher: &mut StableHasher) {
        hasher.optional(self.revision.map(i64::to_le_bytes));
        hasher.optional(self.orphans.map(|orphans| match orphans {
            LeaseOrphans::Keep => [0],
            LeaseOrphans::DropKeys => [1],
            LeaseOrphans::Detach => [2],
        }));
        for prefixes in [&self.keys.keep, &self.keys.drop] {
            hasher.length(prefixes.len());
            for prefix in prefixes {
                hasher.bytes(prefix);
            }
        }
        hasher.fixed(&[self.cancel_downgrade.into()]);
        // Without these two options, the hash stays that of the releases that lacked them.
        if self.disable_auth || self.for_etcd.is_some() {
            hasher.fixed(&[self.disable_auth.into()]);
            hasher.optional(self.for_etcd.map(|line| line.numbers().1.to_le_bytes()));
        }
    }
}

/// A checked restore. The ids and the bump may still depend on the input, so read them from
/// [`Prepared::plan`](super::Prepared::plan).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The new cluster.
    pub cluster: Cluster,
    /// The members that get a data dir, by name. There is at least one.
    pub members: Vec<Restoring>,
    /// The part of the input to restore.
    pub contents: Contents,
    /// By how much to raise the revision; 0 keeps it.
    pub bump_revision: u64,
    /// The owner of all created files; `None` for the current user.
    pub owner: Option<Owner>,
    pub(super) layout: TargetLayout,
    pub(super) initial_cluster: InitialCluster,
    /// Empty until it is derived, unless the caller has passed one.
    pub(crate) token: String,
    /// Whether the cluster id depends on the data.
    pub(crate) derives_id: bool,
    /// Whether the bump was chosen because the caller passed none.
    pub(crate) is_bump_automatic: bool,
    /// Set if a backup or a data dir shows a revision that the usual bump would not exceed.
    pub(crate) served: Option<ServedRevision>,
}

/// A revision that clients may have seen, and the backup or data dir that has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServedRevision {
    pub revision: i64,
    pub path: PathBuf,
}

/// A member that gets a data dir.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restoring {
    /// The member's name, id and URLs.
    pub member: Member,
    /// The data dir.
    pub data_dir: PathBuf,
    /// The WAL dir, if it is not in the usual place.
    pub wal_dir: Option<PathBuf>,
    pub(super) member_paths: MemberPaths,
}

impl Plan {
    /// Makes all checks that do not need the input, in etcdutl's order.
    ///
    /// # Errors
    /// If the options contradict each other or do not describe a valid cluster, or if a target
    /// already exists.
    pub fn new(options: &Options) -> Result<Self, Error> {
        if options.mark_compacted && options.bump_revision == 0 && options.contents.keep_revision {
            return Err(Error::MarkWithoutBump);
        }

        let PlacedCluster { cluster, members, layout } = match &options.target {
            Target::One { name, initial_advertise_peer_urls, data_dir, wal_dir } => {
                place_one_member(
                    options,
                    name,
                    initial_advertise_peer_urls,
                    data_dir,
                    wal_dir.as_deref(),
                )?
            }
            Target::All { root, wal_root } => {
                place_all_members(options, root, wal_root.as_deref())?
            }
        };
        for unit in layout.units() {
            check_parent(&unit.target)?;
        }

        let owner =
            options.owner.or_else(|| dir_owner_if_run_as_root(layout.existing_dirs().last()?));

        Ok(Self {
            cluster,
            members,
            contents: options.contents.clone(),
            bump_revision: options.bump_revision,
            owner,
            layout,
            initial_cluster: InitialCluster::parse(&options.initial_cluster)?,
            token: options.initial_cluster_token.clone(),
            derives_id: options.initial_cluster_token.is_empty(),
            is_bump_automatic: false,
            served: None,
        })
    }

    /// Returns whether the database is copied completely, with only a few changed pages.
    pub fn is_copy(&self) -> bool {
        !self.contents.compact && !self.filters_keys_or_revisions() && !self.drops_history()
    }

    /// Whether the db is written again record by record, instead of being copied.
    pub(crate) fn rewrites_db(&self) -> bool {
        !self.is_copy()
    }

    /// Whether the options choose among the keys or their revisions.
    pub(crate) fn filters_keys_or_revisions(&self) -> bool {
        let Contents { revision, orphans, keys, .. } = &self.contents;
        revision.is_some_and(|revision| revision != 0) || orphans.is_some() || !keys.is_empty()
    }

    /// Whether the restore compacts the history to the raised revision itself.
    pub(crate) fn drops_history(&self) -> bool {
        self.bump_revision > 0 && !self.contents.keep_history
    }

    /// Returns the paths to create. Temporary files are named after them.
    pub fn targets(&self) -> impl Iterator<Item = &Path> {
        self.layout.units().iter().map(|unit| unit.target.as_path())
    }
}

impl Restoring {
    /// Returns the path of the WAL dir.
    pub fn wal_dir(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.data_dir.join("member").join("wal"))
    }
}

/// The new cluster, and where the files of its restored members go.
struct PlacedCluster {
    cluster: Cluster,
    members: Vec<Restoring>,
    layout: TargetLayout,
}

/// Checks that the member `name` belongs to the initial cluster, computes the ids, and decides
/// where its files go.
fn place_one_member(
    options: &Options,
    name: &str,
    advertised_urls: &str,
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> Result<PlacedCluster, Error> {
    let advertised_urls = PeerUrl::parse_list(advertised_urls).map_err(Error::Advertised)?;
    let initial_cluster = InitialCluster::parse(&options.initial_cluster)?;
    initial_cluster.check_member(name, &advertised_urls)?;
    let cluster = initial_cluster.cluster(&options.initial_cluster_token)?;

    let default_wal_dir = data_dir.join("member").join("wal");
    let custom_wal_dir = wal_dir.filter(|wal_dir| *wal_dir != default_wal_dir);
    let resolved_wal_dir = custom_wal_dir.map(followed).transpose()?;
    let (layout, member_paths) =
        TargetLayout::for_one_member(&followed(data_dir)?, resolved_wal_dir.as_deref())?;

    let restoring = Restoring {
        member: find_member(&cluster, &initial_cluster, name)?,
        data_dir: data_dir.to_path_buf(),
        wal_dir: custom_wal_dir.map(Path::to_path_buf),
        member_paths,
    };
    Ok(PlacedCluster { cluster, members: vec![restoring], layout })
}

/// Computes the ids, and gives each member of the initial cluster a data dir in `root`.
fn place_all_members(
    options: &Options,
    root: &Path,
    wal_root: Option<&Path>,
) -> Result<PlacedCluster, Error> {
    let initial_cluster = InitialCluster::parse(&options.initial_cluster)?;
    let cluster = initial_cluster.cluster(&options.initial_cluster_token)?;
    let names: Vec<&str> = initial_cluster.names().collect();

    let resolved_wal_root = wal_root.map(followed).transpose()?;
    let (layout, paths_per_member) = TargetLayout::for_all_members(
        &followed(root)?,
        resolved_wal_root.as_deref(),
        names.iter().copied(),
    )?;

    let mut members = Vec::new();
    for (name, member_paths) in names.iter().zip(paths_per_member) {
        members.push(Restoring {
            member: find_member(&cluster, &initial_cluster, name)?,
            data_dir: root.join(name),
            wal_dir: wal_root.map(|wal_root| wal_root.join(name)),
            member_paths,
        });
    }
    Ok(PlacedCluster { cluster, members, layout })
}

pub(super) fn find_member(
    cluster: &Cluster,
    initial_cluster: &InitialCluster,
    name: &str,
) -> Result<Member, Error> {
    cluster.member_named(name).cloned().ok_or_else(|| {
        let known = initial_cluster.names().map(str::to_owned).collect();
        IdentityError::UnknownName { name: name.to_owned(), known }.into()
    })
}
