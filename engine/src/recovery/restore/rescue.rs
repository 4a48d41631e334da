//! The two changes that let a user back into a store: authentication off, and the version marks of
//! an earlier release.

use std::{fmt, str::FromStr};

use super::Error;
use crate::{
    base::raw::Raw,
    keyspace::rewrite::Records,
    keyspace::schema::{
        MetaRecords, SETTINGS, Store, auth, bucket, meta::Version, servers::Server,
    },
};

/// A release line of etcd, from 3.4 to 3.7. It is parsed from a text such as `3.6`, `3.6.16` or
/// `v3.6.5-0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReleaseLine {
    minor: u64,
}

impl ReleaseLine {
    const NEWEST: Self = Self { minor: 7 };

    /// Returns the minor version, such as 6 for etcd 3.6.
    pub(crate) fn minor(self) -> u64 {
        self.minor
    }

    fn is_older_than(self, version: &str) -> bool {
        Version::parse(version)
            .is_some_and(|version| (version.major, version.minor) > (3, self.minor))
    }

    /// Lowers the versions in `meta` to this line, as a downgrade does. No record changed its form
    /// between these lines. Source: etcd `server/storage/schema/schema.go`.
    pub(super) fn lower_versions(self, meta: &mut MetaRecords) {
        const FIRST_MINOR_WITH_STORAGE_VERSION: u64 = 6;

        let target_version = format!("{self}.0");
        if meta.storage_version.as_deref().is_some_and(|version| self.is_older_than(version)) {
            meta.storage_version =
                (self.minor >= FIRST_MINOR_WITH_STORAGE_VERSION).then(|| target_version.clone());
        }
        if meta.cluster_version.as_deref().is_some_and(|version| self.is_older_than(version)) {
            meta.cluster_version = Some(target_version);
        }
    }

    /// Refuses a store with anything that this line would ignore or misread.
    pub(super) fn refuse_unsupported_data(
        self,
        store: &Store<'_>,
        meta: &MetaRecords,
    ) -> Result<(), Error> {
        let unsupported = |what: String| Err(Error::ReleaseLacks { release: self, what });
        let mut versions = meta.storage_version.iter().chain(&meta.cluster_version);
        if let Some(version) = versions.find(|version| Self::NEWEST.is_older_than(version)) {
            return unsupported(format!("the format of etcd {version}"));
        }

        let is_among = |known_names: &[&str], key: &[u8]| {
            known_names.iter().any(|known| known.as_bytes() == key)
        };
        for item in store.db().root().items() {
            let name = item?.key;
            if !is_among(&bucket::ALL, name) {
                return unsupported(format!("the bucket \"{}\"", name.escape_ascii()));
            }
        }

        for name in [bucket::META, bucket::CLUSTER, bucket::AUTH] {
            let Some(settings) = store.bucket(name)? else { continue };
            for item in settings.items() {
                let key = item?.key;
                if !is_among(&SETTINGS, key) {
                    return unsupported(format!(
                        "the setting \"{}\" in {name}",
                        key.escape_ascii()
                    ));
                }
            }
        }
        Ok(())
    }
}

impl FromStr for ReleaseLine {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (_, minor) = Server::of_version(text).ok_or(Error::UnknownRelease)?.line();
        Ok(Self { minor })
    }
}

impl fmt::Display for ReleaseLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "3.{}", self.minor)
    }
}

/// Changes the bucket `auth` as `etcdctl auth disable` does. The new auth revision invalidates all
/// tokens.
pub(super) fn without_auth(mut records: Records) -> Records {
    let revision = records.get(auth::REVISION.as_bytes());
    let revision = revision.map_or(0, |value| Raw::new(value).u64_be(0).unwrap_or_default());
    records.insert(auth::REVISION.into(), revision.saturating_add(1).to_be_bytes().to_vec());
    records.insert(auth::ENABLED.into(), vec![0]);
    records
}
