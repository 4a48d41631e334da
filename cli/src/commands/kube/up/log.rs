//! Reads the log of an API server while it grows, and keeps what explains a failed start.

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
    time::Instant,
};

use etcdsnap_engine::serve::Error;

use super::calls::SOCKET;

/// Words in the lines of the start-up steps that create built-in objects. Other writes, such as those of leases, are refused all
/// the time and do no harm.
const STEPS: [&str; 6] = [
    "unable to reconcile",
    "unable to persist",
    "bootstrap ensurer",
    "perform initial",
    "PostStartHook",
    "PriorityClass",
];

/// What the log has said so far.
pub struct Log {
    file: BufReader<File>,
    /// The beginning of a line whose end is not written yet.
    rest: Vec<u8>,
    last: String,
    /// The line with which the API server gave up. Older ones print all their stacks after it.
    fatal: Option<String>,
    /// Whether the API server has met an object that it cannot decrypt.
    pub cannot_decrypt: bool,
    /// Whether it was kept from calling a conversion webhook.
    pub cannot_convert: bool,
    /// When a start-up step first complained about a refused write, and its line.
    pub refused: Option<(Instant, String)>,
}

impl Log {
    pub fn new(file: File) -> Self {
        let (file, last) = (BufReader::new(file), "nothing".to_owned());
        Self {
            file,
            rest: Vec::new(),
            last,
            fatal: None,
            cannot_decrypt: false,
            cannot_convert: false,
            refused: None,
        }
    }

    /// Reads the lines that were added.
    pub fn read(&mut self) {
        let read_only = Error::ReadOnly.to_string();
        while self.file.read_until(b'\n', &mut self.rest).is_ok() && self.rest.ends_with(b"\n") {
            let line = String::from_utf8_lossy(&self.rest).trim_end().to_owned();
            self.rest.clear();
            self.cannot_decrypt |= line.contains("unable to transform key");
            self.cannot_convert |= line.contains("conversion webhook") && line.contains(SOCKET);
            if line.contains(&read_only) && STEPS.iter().any(|step| line.contains(step)) {
                self.refused.get_or_insert_with(|| (Instant::now(), line.clone()));
            }
            // klog begins a line with its severity and the date.
            if line.strip_prefix('F').is_some_and(|rest| rest.starts_with(['0', '1'])) {
                self.fatal.get_or_insert_with(|| line.clone());
            }
            if !line.is_empty() {
                self.last = line;
            }
        }
    }

    /// Returns the line that best tells why the API server does not run.
    pub fn last_words(&self) -> String {
        match &self.fatal {
            Some(line) => line.clone(),
            None if self.rest.is_empty() => self.last.clone(),
            None => String::from_utf8_lossy(&self.rest).into_owned(),
        }
    }
}
