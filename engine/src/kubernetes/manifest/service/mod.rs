//! Reads the settings of an etcd that runs as a service, and writes a changed copy of their files.
//!
//! The settings can be in a systemd unit, in an env file, and in etcd's YAML configuration, and
//! each can name the next. Two rules of etcd decide where a change goes: it exits if a flag and its
//! variable are both set, and with a configuration file it ignores both.

mod change;
mod env_file;
mod syntax;
mod unit;

use std::{
    collections::BTreeMap,
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use serde_json::Value;

pub(crate) use self::{change::Copied, env_file::EnvFile};
use self::{env_file::Assignment, unit::Unit};
use super::Error;
use crate::kubernetes::yaml;

/// The size that Linux usually allows for a program's arguments and variables.
const MAX_SETTINGS_BYTES: usize = 2 << 20;

/// What the settings need to know about their machine.
pub(crate) struct Machine<'m> {
    /// The host name.
    pub host: &'m str,
    /// The program that a unit must start.
    pub program: &'m str,
    /// The name of the unit, if it is known.
    pub unit: Option<&'m str>,
    /// The root of the tree in which the unit is installed.
    pub root: Option<&'m Path>,
    /// Reads a file that another one names. For a pattern, it gives the first match and the text of
    /// all.
    pub read: &'m dyn Fn(&Path) -> io::Result<(PathBuf, String)>,
}

/// The kind of a file with settings: a systemd unit, an env file, or etcd's YAML configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Unit,
    Env,
    Config,
}

impl Kind {
    /// Recognises the kind of `text`. Returns `None` if it is none of these, such as the manifest
    /// of a pod.
    pub(crate) fn of(text: &str) -> Option<Self> {
        let mut lines = text.lines().map(|line| line.trim().trim_start_matches(['#', ' ']));
        let document = yaml::read(text).ok().filter(Value::is_object);
        let has_any = |keys: &[&str]| {
            document
                .as_ref()
                .is_some_and(|it| keys.iter().any(|key| config_value(it, key).is_some()))
        };
        // Many programs have a `name` or a `data-dir`, so one of them alone proves nothing.
        let is_config = has_any(&[
            "advertise-client-urls",
            "initial-advertise-peer-urls",
            "initial-cluster",
            "listen-client-urls",
            "listen-peer-urls",
            "quota-backend-bytes",
            "wal-dir",
        ]) || has_any(&["name"]) && has_any(&["data-dir"]);

        if text.lines().any(|line| line.trim() == "[Service]") {
            Some(Self::Unit)
        } else if has_any(&["kind", "apiVersion"]) {
            None
        } else if is_config {
            Some(Self::Config)
        } else {
            lines
                .any(|line| line.trim_start_matches("export ").starts_with("ETCD_"))
                .then_some(Self::Env)
        }
    }

    /// The extension for the name of a copy.
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Self::Unit => ".service",
            Self::Env => ".env",
            Self::Config => ".yaml",
        }
    }
}

/// A file with settings.
#[derive(Clone, Debug)]
struct File {
    kind: Kind,
    path: PathBuf,
    text: String,
    /// For an env file that a unit names: the byte range of its path in the unit.
    named_at: Option<Range<usize>>,
}

/// A variable of etcd's environment.
#[derive(Clone, Debug)]
struct Variable {
    value: String,
    /// The index of the file that sets it, and the byte range of `NAME=value` there.
    file: usize,
    place: Range<usize>,
}

/// The settings of a service.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    /// The file that the caller gave, and then those that it names.
    files: Vec<File>,
    unit: Option<Unit>,
    variables: BTreeMap<String, Variable>,
    /// The configuration, and the index of its file.
    config: Option<(usize, Value)>,
    /// Warnings about settings that are ignored, or that may not mean what they seem to.
    pub(crate) doubts: Vec<String>,
}

impl Service {
    /// Refuses `what` if it has grown to more than [`MAX_SETTINGS_BYTES`].
    pub(crate) fn limit(what: &str, len_bytes: usize) -> Result<(), Error> {
        if len_bytes <= MAX_SETTINGS_BYTES {
            return Ok(());
        }
        let problem =
            format!("{what} are larger than 2 MiB: pass a copy that contains only etcd's settings");
        Err(Error::Service { problem })
    }

    /// Parses `text`, the file at `path`, and reads the files that it names. The text of a unit
    /// includes its drop-ins. Fails if etcd would exit, or would force a new cluster.
    pub(crate) fn parse(
        kind: Kind,
        path: &Path,
        text: String,
        machine: &Machine<'_>,
    ) -> Result<Self, Error> {
        let first = File { kind, path: path.to_owned(), text, named_at: None };
        let mut service = Self {
            files: vec![first.clone()],
            unit: None,
            variables: BTreeMap::new(),
            config: None,
            doubts: Vec::new(),
        };
        match kind {
            Kind::Unit => service.read_unit(&first, machine)?,
            Kind::Env => service.read_variables(0, path, &first.text)?,
            Kind::Config => service.config = Some((0, yaml::read(&first.text)?)),
        }
        if let Some(named) =
            service.flag_or_variable("--config-file").filter(|path| !path.is_empty())
        {
            let (path, text) = read_named_file(path, Path::new(named), machine)?;
            service.config = Some((service.files.len(), yaml::read(&text)?));
            service.files.push(File { kind: Kind::Config, path, text, named_at: None });
        }

        let flags = service.unit.iter().flat_map(|unit| &unit.flags);
        let is_set = |flag: &str| {
            service.variables.get(&variable_name(flag)).is_some_and(|it| !it.value.is_empty())
        };
        if let Some(conflict) =
            flags.filter(|_| service.config.is_none()).find(|flag| is_set(&flag.name))
        {
            let problem = format!(
                "{} and {} are both set, which causes etcd to exit: remove one of the two settings",
                conflict.name,
                variable_name(&conflict.name)
            );
            return Err(Error::Service { problem });
        }

        let is_true = |value: String| super::pod::is_true(&value) || yaml::is_true(&value.into());
        if service.setting("--force-new-cluster").is_some_and(is_true) {
            return Err(Error::ForceNewCluster);
        }
        Ok(service)
    }

    /// Returns the value that etcd uses for `flag`, or `None` for its default. With a configuration
    /// file, flags and variables are ignored.
    pub(crate) fn setting(&self, flag: &str) -> Option<String> {
        let Some((_, config)) = &self.config else {
            return self.flag_or_variable(flag).map(str::to_owned);
        };
        let key = flag.trim_start_matches('-');
        let in_tls_section = || match key.strip_prefix("peer-") {
            Some(key) => config_value(config_value(config, "peer-transport-security")?, key),
            None => config_value(config_value(config, "client-transport-security")?, key),
        };
        match config_value(config, key).or_else(in_tls_section)? {
            Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
            Value::Null => None,
            other => Some(other.to_string()),
        }
    }

    /// Returns the absolute path of the directory that `flag` names. A relative path is resolved
    /// against the unit's working directory.
    pub(crate) fn directory(&self, flag: &'static str) -> Result<Option<PathBuf>, Error> {
        let Some(path) = self.setting(flag).filter(|path| !path.is_empty()) else {
            return Ok(None);
        };
        // A service without a working directory runs in the root.
        let working_dir =
            self.unit.as_ref().map(|unit| unit.working_directory.as_deref().unwrap_or("/"));
        let resolved = Path::new(working_dir.unwrap_or_default()).join(&path);
        if !resolved.is_absolute() {
            let reason =
                "this relative path cannot be resolved without the systemd unit: specify the unit file".to_owned();
            return Err(Error::Directory { flag, path, reason });
        }
        Ok(Some(resolved.components().collect()))
    }

    /// The program that the unit starts.
    pub(crate) fn program(&self) -> Option<PathBuf> {
        self.unit.as_ref().map(|unit| unit.program.clone().into())
    }

    /// The flags that the unit passes, each as one word.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let flags = self.unit.iter().flat_map(|unit| &unit.flags);
        flags
            .map(|flag| format!("{}={}", flag.name, flag.value).trim_end_matches('=').to_owned())
            .collect()
    }

    /// The user that etcd runs as, as `USER:GROUP`, or as `USER:` with the login group.
    pub(crate) fn user(&self) -> Option<String> {
        let unit = self.unit.as_ref()?;
        Some(format!("{}:{}", unit.user.as_ref()?, unit.group.as_deref().unwrap_or_default()))
    }

    /// The value of a flag, or of its variable. etcd ignores an empty variable.
    fn flag_or_variable(&self, flag: &str) -> Option<&str> {
        let by_flag =
            self.unit.as_ref().and_then(|unit| unit.flag(flag)).map(|flag| flag.value.as_str());
        by_flag.or_else(|| {
            Some(self.variables.get(&variable_name(flag))?.value.as_str())
                .filter(|value| !value.is_empty())
        })
    }

    /// The files that were read.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &Path> {
        self.files.iter().map(|file| file.path.as_path())
    }

    /// Adds the variables of the env file with the index `file`. systemd reads the env files of a
    /// unit, and ignores lines with `export`. File 0 was given alone and may be meant for a shell,
    /// so its `export` lines count.
    fn read_variables(&mut self, file: usize, path: &Path, text: &str) -> Result<(), Error> {
        let EnvFile { assignments, unclosed } = EnvFile::parse(text)
            .map_err(|why| Error::Service { problem: format!("in {}, {why}", path.display()) })?;
        self.doubts.extend(unclosed.map(|name| {
            format!("the quote after {name} in {} is never closed, so systemd takes the rest of the file as its value", path.display())
        }));

        for Assignment { name, value, place, is_exported } in assignments {
            if is_exported {
                let treatment = if file == 0 {
                    "are interpreted as shell syntax, but"
                } else {
                    "are not used, because"
                };
                let doubt = format!(
                    "the lines with `export` in {} {treatment} systemd ignores them",
                    path.display()
                );
                if !self.doubts.contains(&doubt) {
                    self.doubts.push(doubt);
                }
                if file > 0 {
                    continue;
                }
            }
            if text.get(place.clone()).is_some_and(syntax::has_trailing_comment) {
                self.doubts.push(format!("systemd keeps the comment after {name} in {} as part of the value. Move the comment to a line of its own", path.display()));
            }
            self.variables.insert(name, Variable { value, file, place });
        }
        Ok(())
    }
}

/// The value of `key` in a configuration. etcd ignores the case of keys, and prefers lower case.
fn config_value<'v>(mapping: &'v Value, key: &str) -> Option<&'v Value> {
    let spellings = mapping.as_object()?.iter().filter(|(name, _)| name.eq_ignore_ascii_case(key));
    spellings.max_by_key(|(name, _)| *name).map(|(_, value)| value)
}

/// The variable that stands for `flag`.
fn variable_name(flag: &str) -> String {
    format!("ETCD_{}", flag.trim_start_matches('-').replace('-', "_").to_uppercase())
}

/// Reads the file `named`, to which the file `referrer` refers. It is first looked up below the
/// machine's root, if there is one. The files of another node are collected side by side, so a file
/// of that name beside `referrer` comes before `named` itself, unless `referrer` is installed in a
/// system directory.
fn read_named_file(
    referrer: &Path,
    named: &Path,
    machine: &Machine<'_>,
) -> Result<(PathBuf, String), Error> {
    // A pattern would also match the files of other nodes.
    let name = named.file_name().filter(|name| !name.to_string_lossy().contains(['*', '?', '[']));
    let beside = name.map(|name| referrer.with_file_name(name)).filter(|beside| beside != referrer);
    let is_installed =
        ["/etc", "/lib", "/usr", "/run"].iter().any(|root| referrer.starts_with(root));
    let mut paths: Vec<PathBuf> = [named.to_owned()].into_iter().chain(beside).collect();
    if !is_installed && referrer.parent() != named.parent() {
        paths.reverse();
    }
    let in_tree = machine.root.map(|root| root.join(named.strip_prefix("/").unwrap_or(named)));

    let mut problem = String::new();
    for path in in_tree.into_iter().chain(paths) {
        match (machine.read)(&path) {
            Ok(found) => return Ok(found),
            Err(error)
                if error.kind() == io::ErrorKind::NotFound
                    || error.kind() == io::ErrorKind::IsADirectory => {}
            Err(error) => problem = error.to_string(),
        }
    }
    Err(Error::Named { path: named.to_owned(), problem })
}
