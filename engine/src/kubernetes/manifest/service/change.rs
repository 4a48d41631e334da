//! Changes settings in copies of the files that have them.

use std::{
    ops::Range,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{EnvFile, Error, Kind, Service, syntax::quoted, variable};
use crate::{
    base::collections::StableSort,
    kubernetes::manifest::{Change, copy::written},
    kubernetes::yaml,
};

/// The copy of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Copied {
    /// The file that it is a copy of.
    pub of: PathBuf,
    /// The end of its name.
    pub suffix: String,
    pub text: String,
}

/// The text that replaces a part of a file, by the index of that file.
type Edit = (usize, Range<usize>, String);

impl Service {
    /// Copies the file that the caller gave with these flags changed, and each other file that changes. On the node, the
    /// copies are named `base` and their suffix, and name each other. The first copy is that of the caller's file.
    pub(crate) fn changed(
        &self,
        flags: &[(&str, String)],
        base: &Path,
    ) -> Result<(Vec<Copied>, Vec<Change>), Error> {
        if let Some(shell) = self.unit.as_ref().and_then(|unit| unit.shell.as_ref()) {
            return Err(super::unit::other_program(shell));
        }
        let suffix = |file: usize, kind: Kind| match self
            .files
            .iter()
            .take(file)
            .filter(|one| one.kind == kind)
            .count()
        {
            0 => kind.suffix().to_owned(),
            earlier => format!(".{earlier}{}", kind.suffix()),
        };
        let on_node = |file: usize, kind: Kind| format!("{}{}", base.display(), suffix(file, kind));
        let (mut edits, mut changes) = (Vec::new(), Vec::new());
        let mut config =
            self.config.clone().map(|(file, value)| (file, value, self.text(file).to_owned()));
        for (flag, after) in
            flags.iter().filter(|(flag, after)| self.setting(flag).as_ref() != Some(after))
        {
            match &mut config {
                Some((_, value, text)) => set_in_config(value, text, flag, after)?,
                None => edits.push(self.edit(flag, after)),
            }
            changes.push(Change {
                what: (*flag).to_owned(),
                before: self.setting(flag),
                after: after.clone(),
            });
        }
        if let Some((file, _, text)) = config {
            edits.push((file, 0..self.text(file).len(), text));
            if file > 0 {
                let (flag, after) = ("--config-file", on_node(file, Kind::Config));
                edits.push(self.edit(flag, &after));
                changes.push(Change {
                    what: flag.to_owned(),
                    before: self.passed(flag).map(str::to_owned),
                    after,
                });
            }
        }
        for (number, file) in self.files.iter().enumerate() {
            let Some(place) =
                file.named_at.clone().filter(|_| edits.iter().any(|edit| edit.0 == number))
            else {
                continue;
            };
            let (before, after) =
                (self.text(0).get(place.clone()).map(str::to_owned), on_node(number, file.kind));
            edits.push((0, place, after.replace('%', "%%")));
            changes.push(Change { what: "EnvironmentFile".to_owned(), before, after });
        }
        // From the end, so that each place is still right. Of two additions at one place, the later goes in first.
        edits.stable_sort_by_key(|(_, place, _)| place.start);
        let mut copies = Vec::new();
        for (number, file) in self.files.iter().enumerate() {
            let own = Vec::from_iter(edits.iter().rev().filter(|edit| edit.0 == number));
            if number > 0 && own.is_empty() {
                continue;
            }
            let mut text = file.text.clone();
            own.iter().for_each(|(_, place, new)| text.replace_range(place.clone(), new));
            if file.kind == Kind::Env {
                require_applied(&own, &text, &file.path)?;
            }
            copies.push(Copied { of: file.path.clone(), suffix: suffix(number, file.kind), text });
        }
        Ok((copies, changes))
    }

    fn text(&self, file: usize) -> &str {
        self.files.get(file).map_or("", |file| &file.text)
    }

    /// Sets a flag where it is set now, so that no flag meets its variable.
    fn edit(&self, flag: &str, value: &str) -> Edit {
        let name = variable(flag);
        let in_unit = |word: String| quoted(&word).replace('%', "%%");
        let word = in_unit(format!("{flag}={}", value.replace('$', "$$")));
        let by_flag = self.unit.as_ref().and_then(|unit| unit.flag(flag));
        match (by_flag.map(|flag| flag.place.clone()), self.variables.get(&name), &self.unit) {
            (Some(Some(place)), ..) => (0, place, word),
            (None, Some(old), Some(_)) if old.file == 0 => {
                (0, old.place.clone(), in_unit(format!("{name}={value}")))
            }
            (None, Some(old), _) => {
                (old.file, old.place.clone(), format!("{name}={}", quoted(value)))
            }
            // The last of several equal flags counts.
            (.., Some(unit)) => (0, unit.end..unit.end, format!(" {word}")),
            (.., None) => {
                let end = self.text(0).strip_suffix('\n').unwrap_or(self.text(0)).len();
                (0, end..end, format!("\n{name}={}", quoted(value)))
            }
        }
    }
}

/// Refuses the `copy` of the env file at `path` unless each edit has its effect. An odd line can swallow or override one.
fn require_applied(edits: &[&Edit], copy: &str, path: &Path) -> Result<(), Error> {
    let copy = EnvFile::parse(copy).unwrap_or_default();
    for (file, _, new) in edits {
        let wanted = EnvFile::parse(new).unwrap_or_default().assignments;
        if let Some(lost) = wanted.iter().find(|it| !copy.applies(it, *file == 0)) {
            let problem = format!(
                "systemd would ignore a new value of {} in a copy of {}: close any open quote, remove any backslash at the end of the file, and set the variable only once",
                lost.name,
                path.display()
            );
            return Err(Error::Service { problem });
        }
    }
    Ok(())
}

/// Sets a flag in a configuration and in its text, which otherwise stays as it is.
fn set_in_config(
    config: &mut Value,
    text: &mut String,
    flag: &str,
    value: &str,
) -> Result<(), Error> {
    let key = flag.trim_start_matches('-');
    let refused = || Error::Unchangeable { place: key.to_owned() };
    config.as_object_mut().ok_or_else(refused)?.insert(key.to_owned(), value.into());
    let line = format!("{key}: {}", written(value, true));
    let in_place = yaml::place(text, &[key]).and_then(|place| {
        Some(format!(
            "{}{}{}",
            text.get(..place.start)?,
            written(value, true),
            text.get(place.end..)?
        ))
    });
    // A key without a value has no place.
    let is_own = |old: &str| old.strip_prefix(key).is_some_and(|rest| rest.starts_with(':'));
    let by_line = text
        .lines()
        .map(|old| if is_own(old) { line.as_str() } else { old })
        .collect::<Vec<_>>()
        .join("\n")
        + "\n";
    let added = format!("{}\n{line}\n", text.trim_end());
    let in_braces =
        text.replacen('{', &format!("{{{}: {}, ", Value::from(key), Value::from(value)), 1);
    let mut tried = in_place.into_iter().chain([by_line, added, in_braces]);
    *text =
        tried.find(|new| yaml::read(new).is_ok_and(|read| read == *config)).ok_or_else(refused)?;
    Ok(())
}
