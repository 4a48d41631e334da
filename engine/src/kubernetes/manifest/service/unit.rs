//! Reads the section `[Service]` of a systemd unit. Source: `systemd.service(5)`,
//! `systemd.exec(5)`.

use std::{ops::Range, path::Path};

use super::{Error, File, Kind, Machine, Service, Variable, read_named_file, syntax};

const MAX_ENV_FILES: usize = 100;
/// The values with which systemd switches a setting off.
const OFF: [&str; 7] = ["", "0", "n", "no", "f", "false", "off"];
/// What the error names if the expanded variables exceed the size limit.
const EXPANDED: &str = "the variables that ExecStart expands";

/// What a unit says about etcd, besides its variables.
#[derive(Clone, Debug, Default)]
pub(super) struct Unit {
    pub program: String,
    /// The shell that starts the program. A copy cannot change the flags then.
    pub shell: Option<String>,
    pub flags: Vec<Flag>,
    /// The offset after the last word of the command.
    pub command_end: usize,
    pub user: Option<String>,
    pub group: Option<String>,
    pub working_directory: Option<String>,
}

/// A flag of etcd.
#[derive(Clone, Debug)]
pub(super) struct Flag {
    /// Its name, with two dashes.
    pub name: String,
    pub value: String,
    /// The byte range of its words in the unit, or `None` if they come from a variable.
    pub place: Option<Range<usize>>,
}

impl Unit {
    /// Returns the flag with this name. If there are several, the last one counts.
    pub fn flag(&self, name: &str) -> Option<&Flag> {
        self.flags.iter().rfind(|flag| flag.name == name)
    }
}

impl Service {
    /// Reads the unit and its env files as systemd does, and sets the variables and the flags that
    /// etcd receives. Fails if the unit starts another program.
    pub(super) fn read_unit(&mut self, file: &File, machine: &Machine<'_>) -> Result<(), Error> {
        let text = &file.text;
        let expand =
            |word: &str| expand_specifiers(word, machine.unit.unwrap_or("etcd"), machine.host);
        if machine.unit.is_none() && (text.contains("%p") || text.contains("%N")) {
            self.doubts
                .push("the unit name is unknown, so %p and %N are expanded to \"etcd\"".to_owned());
        }

        // Collect the settings of `[Service]`. An empty value resets a list.
        let mut unset = Vec::new();
        let (mut unit, mut command, mut env_files, mut in_service) =
            (Unit::default(), None, Vec::new(), false);
        for line in syntax::lines(text) {
            let line_text = text.get(line.clone()).unwrap_or_default();
            in_service =
                if line_text.starts_with('[') { line_text == "[Service]" } else { in_service };
            let Some((key, value)) = line_text.split_once('=').filter(|_| in_service) else {
                continue;
            };
            let (value, place) = (value.trim(), line.end - value.trim_start().len()..line.end);
            match key.trim() {
                "ExecStart" => command = (!value.is_empty()).then_some(place),
                "Environment" if value.is_empty() => self.variables.clear(),
                "Environment" => {
                    for (word, place) in syntax::words(text, place) {
                        let Some((name, value)) = word.split_once('=') else { continue };
                        self.variables.insert(
                            name.to_owned(),
                            Variable { value: expand(value)?, file: 0, place },
                        );
                    }
                }
                "EnvironmentFile" if value.is_empty() => env_files.clear(),
                "EnvironmentFile" => env_files.push((expand(value)?, place)),
                "UnsetEnvironment" if value.is_empty() => unset.clear(),
                "UnsetEnvironment" => unset.extend(syntax::words(text, place)),
                key @ ("RootDirectory" | "RootImage" | "BindPaths" | "DynamicUser"
                | "PassEnvironment")
                    if !OFF.iter().any(|off| value.eq_ignore_ascii_case(off)) =>
                {
                    self.doubts.push(format!(
                        "{key}={value} is not taken into account, but may cause etcd to use a different directory"
                    ));
                }
                "User" => unit.user = Some(expand(value)?).filter(|user| !user.is_empty()),
                "Group" => unit.group = Some(expand(value)?),
                "WorkingDirectory" => {
                    unit.working_directory = Some(expand(value.trim_start_matches('-'))?)
                }
                _ => {}
            }
        }

        if env_files.len() > MAX_ENV_FILES {
            let problem = format!(
                "the unit lists more than {MAX_ENV_FILES} env files: pass a copy that lists only etcd's env files"
            );
            return Err(Error::Service { problem });
        }
        // Env files override the unit's own variables, wherever they stand. A leading `-` marks a
        // file as optional.
        for (named, place) in env_files {
            match read_named_file(&file.path, Path::new(named.trim_start_matches('-')), machine) {
                Ok((path, text)) => {
                    self.read_variables(self.files.len(), &path, &text)?;
                    self.files.push(File { kind: Kind::Env, path, text, named_at: Some(place) });
                    let len_bytes = self.files.iter().map(|file| file.text.len()).sum();
                    Self::limit("the unit and its env files", len_bytes)?;
                }
                Err(Error::Named { problem, .. })
                    if problem.is_empty() && named.starts_with('-') =>
                {
                    let doubt = format!(
                        "EnvironmentFile={named} was not found. If it exists on the node, put a copy next to the unit file"
                    );
                    self.doubts.extend(machine.root.is_none().then_some(doubt));
                }
                Err(error) => return Err(error),
            }
        }

        // `UnsetEnvironment` removes a variable by its name, or only if it has the given value.
        for (word, _) in unset {
            let name = word.split('=').next().unwrap_or_default();
            if self
                .variables
                .get(name)
                .is_some_and(|it| word == name || word.split_once('=') == Some((name, &it.value)))
            {
                self.variables.remove(name);
            }
        }

        let mut words = syntax::words(text, command.unwrap_or_default());
        if let Some(script_words) = shell_command(&words, machine.program) {
            unit.shell = std::mem::replace(&mut words, script_words)
                .into_iter()
                .next()
                .map(|(shell, _)| shell);
        }
        let program = words
            .first()
            .map_or("", |(word, _)| word.trim_start_matches(['-', '@', '+', '!', ':']));
        if program.rsplit('/').next() != Some(machine.program) {
            return Err(other_program_error(program));
        }
        program.clone_into(&mut unit.program);
        unit.command_end = words.last().map_or(0, |(_, place)| place.end);

        // `$NAME` as a word of its own is split into words, but `${NAME}` stays within its word.
        let (mut arguments, mut expanded_bytes) = (Vec::new(), 0);
        for (word, place) in words.into_iter().skip(1) {
            match word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
                Some(name) => {
                    let value = self.variables.get(name).map_or("", |variable| &variable.value);
                    expanded_bytes += value.len();
                    Self::limit(EXPANDED, expanded_bytes)?;
                    arguments.extend(
                        syntax::words(value, 0..value.len())
                            .into_iter()
                            .map(|(word, _)| (word, None)),
                    );
                }
                None => arguments.push((
                    self.expand_variables(&expand(&word)?, &mut expanded_bytes)?,
                    Some(place),
                )),
            }
        }
        unit.flags = parse_flags(arguments);
        self.unit = Some(unit);
        Ok(())
    }

    /// Replaces each `${NAME}` in `word`, and adds the lengths of the values to `total_bytes`.
    fn expand_variables(&mut self, word: &str, total_bytes: &mut usize) -> Result<String, Error> {
        let mut parts = word.split("${");
        let first = parts.next().unwrap_or_default().to_owned();
        parts.try_fold(first, |text, part| {
            let (name, rest) = part.split_once('}').unwrap_or(("", part));
            if !self.variables.contains_key(name) {
                self.doubts.push(format!("no file sets ${{{name}}}, so it is treated as empty"));
            }
            let value = self.variables.get(name).map_or("", |variable| &variable.value);
            *total_bytes += value.len();
            Self::limit(EXPANDED, *total_bytes)?;
            Ok(text + value + rest)
        })
    }
}

/// Returns the error for a unit that starts `program` instead of etcd.
pub(super) fn other_program_error(program: &str) -> Error {
    let problem = format!(
        "the unit starts {program:?}, not etcd itself: specify etcd's env file or configuration file"
    );
    Error::Service { problem }
}

/// Returns the words of the command in `sh -c "NAME=VALUE program …"`, as Red Hat's unit has it.
/// Returns `None` if the shell does anything else.
fn shell_command(
    words: &[(String, Range<usize>)],
    program: &str,
) -> Option<Vec<(String, Range<usize>)>> {
    let [(shell, _), (option, _), (script, _)] = words else { return None };
    let is_prelude =
        |word: &str| word == "exec" || (word.contains('=') && !word.starts_with("ETCD_"));
    let inner = Vec::from_iter(
        syntax::words(script, 0..script.len()).into_iter().skip_while(|(word, _)| is_prelude(word)),
    );
    let is_plain = matches!(shell.rsplit('/').next(), Some("sh" | "bash" | "dash"))
        && option == "-c"
        && !script.contains([';', '&', '|', '<', '>'])
        && !inner.iter().any(|(word, _)| word.replace("${", "").contains(['$', '`']));
    (is_plain && inner.first()?.0.rsplit('/').next() == Some(program)).then_some(inner)
}

/// Pairs each flag with its value. A flag without `=` is a switch, or the next word is its value.
fn parse_flags(arguments: Vec<(String, Option<Range<usize>>)>) -> Vec<Flag> {
    let (mut flags, mut arguments) = (Vec::new(), arguments.into_iter().peekable());
    while let Some((word, place)) = arguments.next() {
        let bare = word.trim_start_matches('-');
        let (name, value, place) = match bare.split_once('=') {
            _ if bare.len() == word.len() => continue,
            Some((name, value)) => (name, value.to_owned(), place),
            None => match arguments.next_if(|(next, _)| !next.starts_with('-')) {
                Some((value, last)) => {
                    (bare, value, place.zip(last).map(|(first, last)| first.start..last.end))
                }
                None => (bare, String::new(), place),
            },
        };
        flags.push(Flag { name: format!("--{name}"), value, place });
    }
    flags
}

/// Replaces the systemd specifiers that units of etcd use, such as `%H`, and fails for any other.
fn expand_specifiers(word: &str, unit_name: &str, host: &str) -> Result<String, Error> {
    let (mut text, mut chars) = (String::new(), word.chars());
    while let Some(ch) = chars.next() {
        match (ch, (ch == '%').then(|| chars.next()).flatten()) {
            (ch, None | Some('%')) => text.push(ch),
            (_, Some('H')) => text += host,
            (_, Some('l')) => text += host.split('.').next().unwrap_or_default(),
            (_, Some('p' | 'N')) => text += unit_name,
            (_, Some('S')) => text += "/var/lib",
            (_, Some('E')) => text += "/etc",
            (_, Some(other)) => {
                let problem = format!(
                    "only systemd can expand %{other} in {word:?}: replace the specifier with its value in a copy of the unit"
                );
                return Err(Error::Service { problem });
            }
        }
    }
    Ok(text)
}
