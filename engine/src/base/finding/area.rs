//! Areas: the parts of the data that findings are about.

/// The part of the data that a finding is about. The catalogue lists the areas in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Area {
    /// The length and the digest of a snapshot.
    Snapshot,
    /// The pages of the db.
    Pages,
    /// Single records of the db.
    Records,
    /// The history of the keys.
    History,
    /// The files of one member: its db, its WAL and its snapfiles.
    Member,
    /// The members of a cluster, compared with each other.
    Cluster,
    /// Problems after a restore.
    Restore,
}

impl Area {
    /// Every area, in order.
    pub const ALL: [Area; 7] = [
        Area::Snapshot,
        Area::Pages,
        Area::Records,
        Area::History,
        Area::Member,
        Area::Cluster,
        Area::Restore,
    ];

    /// Returns the heading of the area.
    pub const fn title(self) -> &'static str {
        match self {
            Area::Snapshot => "The file and its checksum",
            Area::Pages => "Pages of the db",
            Area::Records => "Records of the db",
            Area::History => "Keys and their history",
            Area::Member => "Files of one member",
            Area::Cluster => "Members of a cluster",
            Area::Restore => "After a restore",
        }
    }

    /// Returns the modules that create these findings.
    pub const fn modules(self) -> &'static [&'static str] {
        match self {
            Area::Snapshot => &["snapshot", "container", "archive"],
            Area::Pages => &["bolt"],
            Area::Records => &["schema", "snapshot"],
            Area::History => &["mvcc", "clock"],
            Area::Member => &["diagnose", "v2store"],
            Area::Cluster => &["diagnose"],
            Area::Restore => &["restore"],
        }
    }
}
