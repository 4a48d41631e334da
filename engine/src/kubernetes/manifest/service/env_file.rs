//! Reads an env file as systemd does. Source: `EnvironmentFile=` in `systemd.exec(5)`, and the
//! behaviour of systemd 252.

use std::{collections::BTreeMap, ops::Range};

const BLANKS: [char; 2] = [' ', '\t'];
const LINE_ENDS: [char; 2] = ['\n', '\r'];

/// One `NAME=value`.
#[derive(Clone, Debug)]
pub(super) struct Assignment {
    pub name: String,
    pub value: String,
    /// The byte range from the name to the end of the value.
    pub place: Range<usize>,
    /// Whether a shell's `export` stands before it. systemd ignores such an assignment.
    pub is_exported: bool,
}

/// The content of an env file.
#[derive(Clone, Debug, Default)]
pub(crate) struct EnvFile {
    pub(super) assignments: Vec<Assignment>,
    /// The name of the last variable, if its quote is never closed. Its value is then the rest of
    /// the file.
    pub unclosed: Option<String>,
}

impl EnvFile {
    /// Parses `text` as old and new releases of systemd do. If they disagree or cannot read it, the
    /// error says why, and what to change.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.contains('\0') {
            return Err("the file contains a NUL byte, so systemd cannot read it: remove the byte"
                .to_owned());
        }

        // Before systemd 254, a comment that ends in a backslash includes the next line.
        let [old, new] = [true, false]
            .map(|continues_comments| Reader { text, offset: 0, continues_comments }.read_file());
        let (old_values, new_values) = (old.values(), new.values());
        // The second line of a list of members, such as `cp2=https://…`, looks like an assignment,
        // but is not a setting.
        let is_setting = |(name, _): &&(&str, bool)| !name.contains(char::is_lowercase);
        let mut names = old_values.keys().chain(new_values.keys()).filter(is_setting);
        match names.find(|name| old_values.get(*name) != new_values.get(*name)) {
            Some((name, _)) => Err(format!(
                "a comment ends in a backslash, so the value of {name} depends on the release of systemd: remove the backslash, and comment out the next line if it should not apply"
            )),
            None => Ok(old),
        }
    }

    /// The last value of each name, with and without `export`.
    fn values(&self) -> BTreeMap<(&str, bool), &str> {
        let mut values = BTreeMap::new();
        for Assignment { name, value, is_exported, .. } in &self.assignments {
            values.insert((name.as_str(), *is_exported), value.as_str());
        }
        values
    }

    /// Returns whether the file makes the assignment `wanted` take effect. With `may_export`, a
    /// line with `export` counts too, unless a plain assignment sets the same variable.
    pub(super) fn applies(&self, wanted: &Assignment, may_export: bool) -> bool {
        let values = self.values();
        let value = |is_exported| values.get(&(wanted.name.as_str(), is_exported)).copied();
        value(false).or(value(true).filter(|_| may_export)) == Some(&wanted.value)
    }
}

/// A cursor in the text of an env file.
struct Reader<'t> {
    text: &'t str,
    offset: usize,
    /// Whether a backslash at the end of a comment continues it on the next line.
    continues_comments: bool,
}

impl<'t> Reader<'t> {
    /// Reads all assignments. Comments and lines without `=` are skipped.
    fn read_file(mut self) -> EnvFile {
        let mut file = EnvFile::default();
        while let Some(first) = self.next_if(|_| true) {
            if matches!(first, '#' | ';') {
                self.skip_comment();
                continue;
            } else if BLANKS.contains(&first) || LINE_ENDS.contains(&first) {
                continue;
            }
            let start = self.offset - first.len_utf8();
            self.skip_while(|ch| ch != '=' && !LINE_ENDS.contains(&ch));
            let key = self.text_since(start);
            if self.next_if(|ch| ch == '=').is_none() {
                continue;
            }

            let exported = key.strip_prefix("export").filter(|rest| rest.starts_with(BLANKS));
            let name = exported.map_or(key, |rest| rest.trim_start_matches(BLANKS));
            let start = start + key.len() - name.len();
            let name = name.trim_end_matches(BLANKS).to_owned();
            let (value, end, is_closed) = self.read_value();
            file.unclosed = (!is_closed).then(|| name.clone());
            let is_exported = exported.is_some();
            file.assignments.push(Assignment { name, value, place: start..end, is_exported });
        }
        file
    }

    /// Skips to the end of the comment. A backslash escapes the next character, but a line end only
    /// if comments can be continued.
    fn skip_comment(&mut self) {
        while let Some(ch) = self.next_in_line() {
            let continues = self.continues_comments;
            self.next_if(|next| ch == '\\' && (continues || !LINE_ENDS.contains(&next)));
        }
    }

    /// Returns the value, its end in the text, and whether its quotes are closed. Quoted parts at
    /// the beginning are joined, and may span lines. In the rest of the line, quotes, spaces and
    /// `#` are ordinary characters.
    fn read_value(&mut self) -> (String, usize, bool) {
        let (mut value, mut end) = (String::new(), self.offset);
        loop {
            self.skip_while(|ch| BLANKS.contains(&ch));
            let Some(quote) = self.next_if(|ch| matches!(ch, '"' | '\'')) else { break };
            if !self.read_quoted(quote, &mut value) {
                return (value, self.offset, false);
            }
            end = self.offset;
        }

        let mut len_without_blanks = value.len();
        while let Some(ch) = self.next_in_line() {
            match ch {
                '\\' => value.extend(self.next_if(|_| true).filter(|it| !LINE_ENDS.contains(it))),
                _ => value.push(ch),
            }
            if !BLANKS.contains(&ch) {
                (len_without_blanks, end) = (value.len(), self.offset);
            }
        }
        value.truncate(len_without_blanks);
        (value, end, true)
    }

    /// Adds the text up to the next `quote` to `value`. Returns false if the file ends first.
    fn read_quoted(&mut self, quote: char, value: &mut String) -> bool {
        while let Some(ch) = self.next_if(|_| true) {
            match ch {
                _ if ch == quote => return true,
                '\\' if quote == '"' => match self.next_if(|_| true) {
                    Some(escaped @ ('"' | '\\' | '`' | '$')) => value.push(escaped),
                    Some('\n') | None => {}
                    Some(other) => value.extend(['\\', other]),
                },
                _ => value.push(ch),
            }
        }
        false
    }

    fn next_if(&mut self, is_wanted: impl Fn(char) -> bool) -> Option<char> {
        let ch = self.text.get(self.offset..)?.chars().next().filter(|it| is_wanted(*it))?;
        self.offset += ch.len_utf8();
        Some(ch)
    }

    fn next_in_line(&mut self) -> Option<char> {
        self.next_if(|ch| !LINE_ENDS.contains(&ch))
    }

    fn skip_while(&mut self, is_skipped: impl Fn(char) -> bool) {
        while self.next_if(&is_skipped).is_some() {}
    }

    fn text_since(&self, start: usize) -> &'t str {
        self.text.get(start..self.offset).unwrap_or_default()
    }
}
