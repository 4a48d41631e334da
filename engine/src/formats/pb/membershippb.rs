//! Package membershippb: requests about the cluster (`api/membershippb/membership.proto`). Since
//! 3.5.

/// Attributes that a member publishes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Attributes {
    /// The member's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// URLs for clients.
    #[prost(string, repeated, tag = "2")]
    pub client_urls: Vec<String>,
}

/// Sets the cluster version.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClusterVersionSetRequest {
    /// The version, such as `3.6.0`.
    #[prost(string, tag = "1")]
    pub ver: String,
}

/// Publishes the attributes of a member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClusterMemberAttrSetRequest {
    /// The member; etcd's `member_ID`.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    /// The attributes; etcd's `member_attributes`.
    #[prost(message, optional, tag = "2")]
    pub member_attributes: Option<Attributes>,
}

/// Starts or ends a downgrade.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DowngradeInfoSetRequest {
    /// Whether a downgrade is in progress.
    #[prost(bool, tag = "1")]
    pub enabled: bool,
    /// The target version.
    #[prost(string, tag = "2")]
    pub ver: String,
}

/// Has no effect. Since 3.6.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DowngradeVersionTestRequest {
    /// A version.
    #[prost(string, tag = "1")]
    pub ver: String,
}
