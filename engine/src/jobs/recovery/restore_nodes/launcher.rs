//! Reads what starts etcd on a node: a static pod, or the files of a service.

use std::path::{Path, PathBuf};

use super::{Site, refused, service};
use crate::{
    error::Error,
    jobs::reading::text::read_config_file,
    keyspace::schema::servers::Release,
    kubernetes::manifest::{self, Kind, Manifest, Service},
};

/// How a node starts etcd.
pub(crate) enum Launcher {
    /// A static pod, with the release that its image names or the reason why that is unknown.
    Pod(Box<Manifest>, Result<Release, String>),
    /// A systemd service, with the kind of file that was read and the name of its unit, if known.
    Service(Box<Service>, Kind, Option<String>),
}

impl Launcher {
    /// Reads a file of this machine, and those that it names.
    pub(crate) fn read(path: &Path) -> Result<Self, Error> {
        Self::read_at(path, &Site::of_node())
    }

    /// Reads the file at `path` as the settings of a service, or else as the manifest of a pod.
    pub(super) fn read_at(path: &Path, site: &Site<'_>) -> Result<Self, Error> {
        let text = read_config_file(path)?;
        if let Some(kind) = Kind::of(&text) {
            let (service, unit) =
                service::read(kind, path, text, site).map_err(|error| error.at(path))?;
            return Ok(Self::Service(Box::new(service), kind, unit));
        }
        Self::of_pod(path, text)
    }

    /// Parses `text`, the manifest of a static pod at `path`.
    pub(crate) fn of_pod(path: &Path, text: String) -> Result<Self, Error> {
        let release = release_in(&text);
        let pod = Manifest::parse(text).map_err(|error| match error {
            manifest::Error::NoEtcd => format!("{error}: pass etcd's manifest instead"),
            _ => error.to_string(),
        });
        Ok(Self::Pod(Box::new(pod.map_err(|why| refused(why).at(path))?), release))
    }

    /// Returns the value of etcd's `flag`, or `None` if it is not set.
    pub(crate) fn setting(&self, flag: &'static str) -> Result<Option<String>, manifest::Error> {
        match self {
            Self::Pod(manifest, _) => Ok(manifest.setting(flag)?.map(str::to_owned)),
            Self::Service(service, ..) => Ok(service.setting(flag)),
        }
    }

    /// The path on the node of the file that `flag` names.
    pub(crate) fn file(&self, flag: &'static str) -> Option<PathBuf> {
        match self {
            Self::Pod(manifest, _) => manifest.file(flag),
            Self::Service(service, ..) => service.directory(flag).ok()?,
        }
    }

    /// The name of the unit without `.service`, if the files show it.
    pub(crate) fn unit(&self) -> Option<&str> {
        match self {
            Self::Pod(..) => None,
            Self::Service(.., unit) => unit.as_deref(),
        }
    }
}

/// The release of etcd that a static pod runs, or why that is unknown.
pub(crate) fn release_in(pod: &str) -> Result<Release, String> {
    let image = manifest::image(pod).map_err(|error| error.to_string())?;
    let name_and_tag =
        image.split('@').next().and_then(|name| name.rsplit('/').next()?.split_once(':'));
    name_and_tag.and_then(|(_, tag)| Release::of_version(tag)).ok_or_else(|| {
        format!("the image {image:?} is not tagged with an etcd release from 3.4 to 3.7")
    })
}
