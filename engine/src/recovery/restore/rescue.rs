//! The two changes that let a user back into a store: authentication off, and the version marks of
//! an earlier release.

use std::str::FromStr;

use super::Error;
use crate::{
    base::raw::Raw,
    keyspace::rewrite::Records,
    keyspace::schema::{MetaRecords, SETTINGS, Store, auth, bucket, meta::Version, servers::Line},
};

impl Line {
    fn is_older_than(self, version: &str) -> bool {
        Version::parse(version)
            .is_some_and(|version| (version.major, version.minor) > self.numbers())
    }

    /// Lowers the versions in `meta` to this line, as a downgrade does. No record changed its form
    /// between these lines. Source: etcd `server/storage/schema/schema.go`.
    pub(super) fn lower_versions(self, meta: &mut MetaRecords) {
        let target_version = format!("{self}.0");
        if meta.storage_version.as_deref().is_some_and(|version| self.is_older_than(version)) {
            meta.storage_version = (self >= Self::V3_6).then(|| target_version.clone());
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
        if let Some(version) = versions.find(|version| Self::V3_7.is_older_than(version)) {
            return unsupported(format!("the format of etcd {version}"));
        }

        for item in store.db().root().items() {
            let name = item?.key;
            if bucket::find(name).is_none_or(|known| known.since > self) {
                return unsupported(format!("the bucket \"{}\"", name.escape_ascii()));
            }
        }

        for name in bucket::names(|known| known.has_settings) {
            let Some(settings) = store.bucket(name)? else { continue };
            for item in settings.items() {
                let key = item?.key;
                if SETTINGS.iter().all(|known| known.as_bytes() != key) {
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

impl FromStr for Line {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::of_version(text).ok_or(Error::UnknownRelease)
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
