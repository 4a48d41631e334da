//! Changes settings in copies of the files that contain them.

use std::{
    ops::Range,
    path::{Path, PathBuf},
};

use serde_json::Value;

use super::{EnvFile, Error, Kind, Service, syntax::quoted, variable_name};
use crate::{
    kubernetes::manifest::{Change, copy::yaml_scalar},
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

/// The index of a file, a byte range in it, and the text that replaces this range.
type Edit = (usize, Range<usize>, String);

impl Service {
    /// Copies the caller's file, and each other file that must change to set these `flags`. The
    /// first copy is that of the caller's file. On the node, each copy is named `base` plus its
    /// suffix, and the copies refer to each other by these names.
    pub(crate) fn changed(
        &self,
        flags: &[(&str, String)],
        base: &Path,
    ) -> Result<(Vec<Copied>, Vec<Change>), Error> {
        if let Some(shell) = self.unit.as_ref().and_then(|unit| unit.shell.as_ref()) {
            return Err(super::unit::other_program_error(shell));
        }

        // If there are several files of one kind, the later ones are numbered.
        let suffix = |file: usize, kind: Kind| match self
            .files
            .iter()
            .take(file)
            .filter(|other| other.kind == kind)
            .count()
        {
            0 => kind.suffix().to_owned(),
            earlier => format!(".{earlier}{}", kind.suffix()),
        };
        let copy_path =
            |file: usize, kind: Kind| format!("{}{}", base.display(), suffix(file, kind));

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

        // Refer to the copies instead of the original configuration and env files.
        if let Some((file, _, text)) = config {
            edits.push((file, 0..self.text(file).len(), text));
            if file > 0 {
                let (flag, after) = ("--config-file", copy_path(file, Kind::Config));
                edits.push(self.edit(flag, &after));
                changes.push(Change {
                    what: flag.to_owned(),
                    before: self.flag_or_variable(flag).map(str::to_owned),
                    after,
                });
            }
        }
        for (index, file) in self.files.iter().enumerate() {
            let Some(place) =
                file.named_at.clone().filter(|_| edits.iter().any(|edit| edit.0 == index))
            else {
                continue;
            };
            let (before, after) =
                (self.text(0).get(place.clone()).map(str::to_owned), copy_path(index, file.kind));
            edits.push((0, place, after.replace('%', "%%")));
            changes.push(Change { what: "EnvironmentFile".to_owned(), before, after });
        }

        // Edits are applied from the end, so that the other ranges stay valid. Of two additions at
        // one place, the later goes in first.
        edits.sort_by_key(|(_, place, _)| place.start);
        let mut copies = Vec::new();
        for (index, file) in self.files.iter().enumerate() {
            let file_edits = Vec::from_iter(edits.iter().rev().filter(|edit| edit.0 == index));
            if index > 0 && file_edits.is_empty() {
                continue;
            }
            let mut text = file.text.clone();
            file_edits.iter().for_each(|(_, place, new)| text.replace_range(place.clone(), new));
            if file.kind == Kind::Env {
                require_applied(&file_edits, &text, &file.path)?;
            }
            copies.push(Copied { of: file.path.clone(), suffix: suffix(index, file.kind), text });
        }
        Ok((copies, changes))
    }

    fn text(&self, file: usize) -> &str {
        self.files.get(file).map_or("", |file| &file.text)
    }

    /// Returns the edit that sets `flag` where it is already set, so that a flag and its variable
    /// are never both set. A new setting is appended to the unit's command, or else to the env
    /// file.
    fn edit(&self, flag: &str, value: &str) -> Edit {
        let name = variable_name(flag);
        let escape_for_unit = |word: String| quoted(&word).replace('%', "%%");
        let flag_word = escape_for_unit(format!("{flag}={}", value.replace('$', "$$")));
        let by_flag = self.unit.as_ref().and_then(|unit| unit.flag(flag));
        match (by_flag.map(|flag| flag.place.clone()), self.variables.get(&name), &self.unit) {
            (Some(Some(place)), ..) => (0, place, flag_word),
            (None, Some(variable), Some(_)) if variable.file == 0 => {
                (0, variable.place.clone(), escape_for_unit(format!("{name}={value}")))
            }
            (None, Some(variable), _) => {
                (variable.file, variable.place.clone(), format!("{name}={}", quoted(value)))
            }
            // The last of several equal flags counts.
            (.., Some(unit)) => (0, unit.command_end..unit.command_end, format!(" {flag_word}")),
            (.., None) => {
                let end = self.text(0).trim_suffix('\n').len();
                (0, end..end, format!("\n{name}={}", quoted(value)))
            }
        }
    }
}

/// Refuses the `copy` of the env file at `path` unless each edit has its effect. An open quote or a
/// backslash can swallow an edit, and a later line can override it.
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

/// Sets a flag in a configuration and in its text, which otherwise stays as it is. Tries several
/// ways to edit the text, and takes the first that parses to the new configuration.
fn set_in_config(
    config: &mut Value,
    text: &mut String,
    flag: &str,
    value: &str,
) -> Result<(), Error> {
    let key = flag.trim_start_matches('-');
    let refused = || Error::Unchangeable { place: key.to_owned() };
    config.as_object_mut().ok_or_else(refused)?.insert(key.to_owned(), value.into());

    let line = format!("{key}: {}", yaml_scalar(value, true));
    let in_place = yaml::place(text, &[key]).and_then(|place| {
        Some(format!(
            "{}{}{}",
            text.get(..place.start)?,
            yaml_scalar(value, true),
            text.get(place.end..)?
        ))
    });
    // `yaml::place` does not find a key without a value, so its whole line is replaced.
    let sets_key = |old: &str| old.strip_prefix(key).is_some_and(|rest| rest.starts_with(':'));
    let by_line = text
        .lines()
        .map(|old| if sets_key(old) { line.as_str() } else { old })
        .collect::<Vec<_>>()
        .join("\n")
        + "\n";
    let appended = format!("{}\n{line}\n", text.trim_end());
    let in_braces =
        text.replacen('{', &format!("{{{}: {}, ", Value::from(key), Value::from(value)), 1);

    let mut candidates = in_place.into_iter().chain([by_line, appended, in_braces]);
    *text = candidates
        .find(|new| yaml::read(new).is_ok_and(|parsed| parsed == *config))
        .ok_or_else(refused)?;
    Ok(())
}
