//! Finds the container that runs etcd in the pod of a manifest.

use serde_json::Value;

use super::{Error, settings::Settings};
use crate::{base::staging::Owner, kubernetes::yaml};

/// The manifest of a static pod that runs etcd.
#[derive(Clone, Debug)]
pub struct Manifest {
    pub(super) text: String,
    pub(super) pod: Value,
    /// Index of the container that runs etcd.
    pub(super) container: usize,
    pub(super) settings: Settings,
}

impl Manifest {
    /// Parses a manifest in YAML or JSON. Like the kubelet, it reads only the first document.
    ///
    /// # Errors
    /// If the text is not an etcd manifest, or contains `--config-file` or `--force-new-cluster`.
    pub fn parse(text: String) -> Result<Self, Error> {
        let pod = yaml::read(&text)?;
        let kind = pod["kind"].as_str().unwrap_or_default();
        if kind != "Pod" {
            return Err(Error::Kind { found: kind.to_owned() });
        }
        let containers = pod["spec"]["containers"].as_array().map_or(&[][..], Vec::as_slice);
        let (container, settings) = etcd_container(containers)?;
        if let Some(path) = settings.literal_value("--config-file").filter(|path| !path.is_empty())
        {
            return Err(Error::ConfigFile { path: path.to_owned() });
        }
        if settings.literal_value("--force-new-cluster").is_some_and(is_true) {
            return Err(Error::ForceNewCluster);
        }
        Ok(Self { text, pod, container, settings })
    }

    /// Returns the flags and volumes of the container in `pod` that runs `program`, or is named
    /// after it. The result has no text, so it cannot be copied.
    pub(crate) fn running(pod: &Value, program: &str) -> Option<Self> {
        pod["spec"]["containers"].as_array()?.iter().enumerate().find_map(|(container, spec)| {
            let settings = Settings::of(container, spec);
            let runs = settings.program.as_deref().and_then(|path| path.rsplit('/').next());
            (spec["name"] == program || runs == Some(program)).then(|| Self {
                text: String::new(),
                pod: pod.clone(),
                container,
                settings,
            })
        })
    }

    /// Returns the flags and volumes of each container in `pod`. The results have no text either.
    pub(crate) fn containers(pod: &Value) -> Vec<Self> {
        let specs = pod["spec"]["containers"].as_array().into_iter().flatten().enumerate();
        specs
            .map(|(container, spec)| Self {
                text: String::new(),
                pod: pod.clone(),
                container,
                settings: Settings::of(container, spec),
            })
            .collect()
    }

    /// Returns the value of a flag, or of its environment variable; `None` if neither is set.
    ///
    /// # Errors
    /// If only the kubelet knows the value.
    pub fn setting(&self, flag: &'static str) -> Result<Option<&str>, Error> {
        self.settings.get(flag)
    }

    /// The name of the pod.
    pub(crate) fn name(&self) -> Option<&str> {
        self.pod["metadata"]["name"].as_str()
    }

    /// Returns the user that etcd runs as, if the manifest names one. This user must own the data
    /// dir.
    pub fn owner(&self) -> Option<Owner> {
        let spec = &self.pod["spec"];
        let contexts =
            [&spec["containers"][self.container]["securityContext"], &spec["securityContext"]];
        // The container's context takes precedence over that of the pod.
        let number = |field: &str| {
            let numbers = contexts.iter().filter_map(|context| context[field].as_u64());
            numbers.filter_map(|number| u32::try_from(number).ok()).next()
        };
        // Without a group, container runtimes use that of root.
        number("runAsUser").map(|uid| Owner { uid, gid: number("runAsGroup").unwrap_or_default() })
    }
}

/// Returns the image of the container that runs etcd, whatever its settings are.
pub(crate) fn image(text: &str) -> Result<String, Error> {
    let pod = yaml::read(text)?;
    let containers = &pod["spec"]["containers"];
    let (container, _) = etcd_container(containers.as_array().map_or(&[][..], Vec::as_slice))?;
    Ok(containers[container]["image"].as_str().unwrap_or_default().to_owned())
}

/// Returns the index of the only container that runs etcd, and its settings.
fn etcd_container(containers: &[Value]) -> Result<(usize, Settings), Error> {
    let mut found = Vec::new();
    let mut other_program = None;
    for (index, container) in containers.iter().enumerate() {
        let settings = Settings::of(index, container);
        let is_named = container["name"] == "etcd";
        match &settings.program {
            Some(program) if program.rsplit('/').next() == Some("etcd") => {
                found.push((index, settings));
            }
            // Without a command, the image starts etcd.
            None if is_named => found.push((index, settings)),
            Some(program) if is_named => other_program = Some(program.clone()),
            _ => {}
        }
    }
    match (found.len(), found.pop(), other_program) {
        (1, Some(only), _) => Ok(only),
        (_, None, Some(found)) => Err(Error::Program { found }),
        (_, None, None) => Err(Error::NoEtcd),
        (found, ..) => Err(Error::Several { found }),
    }
}

/// Returns whether Go's `flag` package parses the value as true.
pub(super) fn is_true(value: &str) -> bool {
    matches!(value, "" | "1" | "t" | "T" | "true" | "TRUE" | "True")
}
