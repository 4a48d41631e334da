//! Changes a few values in a copy of a manifest, and keeps the rest of the text unchanged.

use std::path::Path;

use serde::Serialize;
use serde_json::Value;

use super::{Directory, Error, Manifest};
use crate::kubernetes::yaml;

/// A changed copy of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edited {
    /// The text of the copy.
    pub text: String,
    /// Differences from the original, in the order in which they were made.
    pub changes: Vec<Change>,
    /// The parsed `text`.
    pod: Value,
}

/// A changed value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    /// The flag of etcd, or the name of the volume.
    pub what: String,
    /// The old value; `None` if there was none.
    pub before: Option<String>,
    /// The new value.
    pub after: String,
}

impl Manifest {
    /// Returns a copy without changes.
    pub fn copy(&self) -> Edited {
        Edited { text: self.text.clone(), changes: Vec::new(), pod: self.pod.clone() }
    }

    /// Sets the host path of the volume that contains `directory`.
    ///
    /// # Errors
    /// If the text cannot be changed at this place.
    pub fn move_volume(
        &self,
        copy: &mut Edited,
        directory: &Directory,
        host_path: &Path,
    ) -> Result<(), Error> {
        let volume = &self.pod["spec"]["volumes"][directory.volume];
        let index = directory.volume.to_string();
        let path = ["spec", "volumes", &index, "hostPath", "path"];
        let after = host_path.display().to_string();
        copy.set(&path, &after)?;
        let what = format!("volume {}", volume["name"].as_str().unwrap_or_default());
        let before = volume["hostPath"]["path"].as_str().map(str::to_owned);
        copy.changes.push(Change { what, before, after });
        Ok(())
    }

    /// Sets a flag. A missing flag is added after `neighbour`. If that is not written as
    /// `--flag=value`, or is missing too, nothing changes.
    ///
    /// # Errors
    /// If the text cannot be changed at this place.
    pub fn set_flag(
        &self,
        copy: &mut Edited,
        flag: &str,
        after: &str,
        neighbour: &str,
    ) -> Result<(), Error> {
        let before = self.settings.literal_value(flag).map(str::to_owned);
        if before.as_deref() == Some(after) {
            return Ok(());
        }
        if let Some(setting) = self.settings.find(flag) {
            let path: Vec<&str> = setting.path.iter().map(String::as_str).collect();
            copy.set(&path, &format!("{}{after}", setting.prefix))?;
        } else {
            // Only a neighbour in the form `--flag=value` has a prefix.
            let beside = self.settings.find(neighbour).filter(|beside| !beside.prefix.is_empty());
            let Some(beside) = beside else { return Ok(()) };
            let path: Vec<&str> = beside.path.iter().map(String::as_str).collect();
            copy.insert_below(&path, &format!("{flag}={after}"))?;
        }
        copy.changes.push(Change { what: flag.to_owned(), before, after: after.to_owned() });
        Ok(())
    }
}

impl Edited {
    /// Replaces the scalar at `path` with `new`. Fails unless that is the only change to the parsed
    /// Pod.
    fn set(&mut self, path: &[&str], new: &str) -> Result<(), Error> {
        let refused = || Error::Unchangeable { place: path.join(".") };
        let place = yaml::place(&self.text, path).ok_or_else(refused)?;
        let old = self.text.get(place.clone()).ok_or_else(refused)?;
        let mut expected = self.pod.clone();
        *expected.pointer_mut(&json_pointer(path)).ok_or_else(refused)? =
            Value::String(new.to_owned());

        // Try the old style first, and then quotes. In a flow sequence, a value with a comma needs
        // them.
        let styles = [!old.starts_with(['"', '\'']), false];
        let is_done = styles.into_iter().any(|may_be_plain| {
            let mut text = self.text.clone();
            text.replace_range(place.clone(), &yaml_scalar(new, may_be_plain));
            self.accept_if_equal(text, &expected)
        });
        if is_done { Ok(()) } else { Err(refused()) }
    }

    /// Adds an entry to a list, after the one at `path`.
    fn insert_below(&mut self, path: &[&str], new: &str) -> Result<(), Error> {
        let refused = || Error::Unchangeable { place: path.join(".") };
        let place = yaml::place(&self.text, path).ok_or_else(refused)?;
        let before = self.text.get(..place.start).ok_or_else(refused)?;
        let line_start = before.rfind('\n').map_or(0, |newline| newline.saturating_add(1));
        let line_prefix = before.get(line_start..).ok_or_else(refused)?;
        let rest = self.text.get(place.end..).ok_or_else(refused)?;
        let is_plain =
            !self.text.get(place.clone()).is_some_and(|old| old.starts_with(['"', '\'']));

        let (offset, added) = if line_prefix.trim() == "-" {
            let line = rest.split('\n').next().unwrap_or_default();
            let line_end = if line.ends_with('\r') { "\r\n" } else { "\n" };
            let offset = place.end.saturating_add(line.trim_end_matches('\r').len());
            (offset, format!("{line_end}{line_prefix}{}", yaml_scalar(new, is_plain)))
        } else {
            // A flow sequence, in which commas separate the entries.
            (place.end, format!(", {}", yaml_scalar(new, false)))
        };
        let mut text = self.text.clone();
        text.insert_str(offset, &added);

        let mut expected = self.pod.clone();
        let (index, list) = path.split_last().ok_or_else(refused)?;
        let index: usize = index.parse().map_err(|_| refused())?;
        let list = expected.pointer_mut(&json_pointer(list)).and_then(Value::as_array_mut);
        list.ok_or_else(refused)?.insert(index.saturating_add(1), Value::String(new.to_owned()));
        if self.accept_if_equal(text, &expected) { Ok(()) } else { Err(refused()) }
    }

    /// Accepts a changed text if it parses to exactly `expected`. Returns whether it does.
    fn accept_if_equal(&mut self, text: String, expected: &Value) -> bool {
        let is_equal = yaml::read(&text).is_ok_and(|parsed| parsed == *expected);
        if is_equal {
            self.text = text;
            self.pod.clone_from(expected);
        }
        is_equal
    }
}

/// Converts a path of plain names and numbers to a JSON pointer.
fn json_pointer(path: &[&str]) -> String {
    path.iter().map(|step| format!("/{step}")).collect()
}

/// Formats a text as YAML. Adds quotes, unless `may_be_plain` is true and the text needs none.
pub(super) fn yaml_scalar(text: &str, may_be_plain: bool) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,@%+".contains(c);
    let starts_plain = text.starts_with(|c: char| c.is_ascii_alphanumeric() || "/-".contains(c));
    if may_be_plain && starts_plain && text.chars().all(is_plain) {
        return text.to_owned();
    }
    Value::from(text).to_string()
}
