//! Reads the flags and environment variables of a container that runs etcd.

use serde_json::Value;

use super::Error;

/// The settings in a container's manifest.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    /// The program; `None` if the image determines it.
    pub(super) program: Option<String>,
    /// The settings in order of precedence: the flags in reverse order, then the variables.
    settings: Vec<Setting>,
}

/// A flag with its value, or an environment variable under the name of its flag.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    /// The flag with two dashes.
    pub(super) flag: String,
    pub(super) value: String,
    /// Path of the value in the pod.
    pub(super) path: Vec<String>,
    /// The text before the value, such as `--name=`.
    pub(super) prefix: String,
    /// Whether the value comes from `valueFrom`.
    is_reference: bool,
}

impl Settings {
    /// Reads the settings of a container from its `command`, `args` and `env`.
    pub(super) fn of(container_index: usize, container: &Value) -> Self {
        let path_in_pod = |path: &[&str]| -> Vec<String> {
            let container_index = container_index.to_string();
            ["spec", "containers", &container_index]
                .iter()
                .chain(path)
                .map(|step| (*step).to_owned())
                .collect()
        };

        let mut words = Vec::new();
        for field in ["command", "args"] {
            for (index, word) in container[field].as_array().into_iter().flatten().enumerate() {
                let word = word.as_str().unwrap_or_default().to_owned();
                words.push((word, path_in_pod(&[field, &index.to_string()])));
            }
        }
        let program = words.first().map(|(word, _)| word.clone());
        let program = program.filter(|word| !word.starts_with('-'));

        let mut words = words.into_iter().skip(usize::from(program.is_some())).peekable();
        let mut settings = Vec::new();
        while let Some((word, path)) = words.next() {
            let name = word.trim_start_matches('-');
            if name.len() == word.len() {
                continue;
            }
            let flag = |name: &str| format!("--{name}");
            let is_reference = false;
            settings.push(match name.split_once('=') {
                Some((name, value)) => {
                    let prefix = word[..word.len() - value.len()].to_owned();
                    Setting {
                        flag: flag(name),
                        value: value.to_owned(),
                        path,
                        prefix,
                        is_reference,
                    }
                }
                // A flag without `=` is a switch, or the next word is its value.
                None => {
                    let (value, path) = words
                        .next_if(|(next, _)| !next.starts_with('-'))
                        .unwrap_or((String::new(), path));
                    Setting { flag: flag(name), value, path, prefix: String::new(), is_reference }
                }
            });
        }

        // The last one of several equal flags takes precedence, and a flag takes precedence over
        // its variable.
        settings.reverse();
        for (index, variable) in container["env"].as_array().into_iter().flatten().enumerate() {
            let Some(name) = variable["name"].as_str().and_then(|name| name.strip_prefix("ETCD_"))
            else {
                continue;
            };
            settings.push(Setting {
                flag: format!("--{}", name.to_lowercase().replace('_', "-")),
                value: variable["value"].as_str().unwrap_or_default().to_owned(),
                path: path_in_pod(&["env", &index.to_string(), "value"]),
                prefix: String::new(),
                is_reference: !variable["valueFrom"].is_null(),
            });
        }
        Self { program, settings }
    }

    /// Returns the setting that determines a flag.
    pub(super) fn find(&self, flag: &str) -> Option<&Setting> {
        self.settings.iter().find(|setting| setting.flag == flag)
    }

    /// Returns the value of a flag as written in the manifest.
    pub(super) fn literal_value(&self, flag: &str) -> Option<&str> {
        self.find(flag).map(|setting| setting.value.as_str())
    }

    /// Returns the value of a flag that etcd receives. Fails if the kubelet fills it in.
    pub(super) fn get(&self, flag: &'static str) -> Result<Option<&str>, Error> {
        let Some(Setting { value, is_reference, .. }) = self.find(flag) else { return Ok(None) };
        if *is_reference || value.contains("$(") {
            let value = if *is_reference { "valueFrom" } else { value }.to_owned();
            return Err(Error::FilledIn { flag, value });
        }
        Ok(Some(value))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Setting> {
        self.settings.iter()
    }
}
