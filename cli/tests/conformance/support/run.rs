//! Runs a program and collects its output.

use std::fmt;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::support::declared::confine;

/// The exit code and output of a program.
#[derive(Clone, Debug)]
pub struct Ran {
    /// `None` if a signal ended the program.
    pub code: Option<i32>,
    pub signal: Option<i32>,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
    line: String,
}

impl Ran {
    pub fn stdout_text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    pub fn stderr_text(&self) -> String {
        String::from_utf8_lossy(&self.stderr).into_owned()
    }
}

/// Maximum number of characters to print from the beginning of an output, and from its end.
const SHOWN: usize = 2000;

impl fmt::Display for Ran {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ended with ", self.line)?;
        match (self.code, self.signal) {
            (Some(code), _) => write!(f, "exit code {code}")?,
            (None, signal) => write!(f, "signal {signal:?}")?,
        }
        // The steps of `doctor` come before the members in its answer.
        let ends = |text: String| -> String {
            let letters: Vec<char> = text.chars().collect();
            if letters.len() <= 2 * SHOWN {
                return text;
            }
            let (first, last) = (&letters[..SHOWN], &letters[letters.len() - SHOWN..]);
            format!("{} […] {}", String::from_iter(first), String::from_iter(last))
        };
        write!(f, "\n--- stdout\n{}", ends(self.stdout_text()))?;
        write!(f, "\n--- stderr\n{}", ends(self.stderr_text()))
    }
}

/// Whether a script has a command that would find the etcd of this machine.
pub fn works_on_node(script: &str) -> bool {
    script.replace("\\\n", " ").split(['\n', ';', '&', '|', '#']).any(|command| {
        let words =
            command.split_whitespace().skip_while(|word| !word.ends_with("etcdsnap")).skip(1);
        let words = Vec::from_iter(words);
        let finds = match words.as_slice() {
            ["node", ..] => true,
            ["doctor", rest @ ..] => {
                rest.iter().all(|word| ["-q", "-v", "--verbose", "-w", "json"].contains(word))
            }
            _ => words.contains(&"--apply"),
        };
        finds && !words.contains(&"--help")
    })
}

/// Runs `command` without input.
pub fn run(command: &mut Command) -> Result<Ran> {
    let line = std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ");
    ensure!(!works_on_node(&line), "this only runs in the nodes of testdata/lab: {line}");
    let output = confine(command)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("running {line}"))?;
    Ok(Ran {
        code: output.status.code(),
        signal: output.status.signal(),
        stdout: output.stdout,
        stderr: output.stderr,
        line,
    })
}
