//! Reads the log of an API server while it grows, and keeps what explains a failed start.

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
    time::Instant,
};

use etcdsnap_engine::serve::Error;

use super::calls::SOCKET;

/// Words in the lines of the start-up steps that create built-in objects. Other writes, such as
/// those of leases, are refused all the time and do no harm.
const STARTUP_STEPS: [&str; 6] = [
    "unable to reconcile",
    "unable to persist",
    "bootstrap ensurer",
    "perform initial",
    "PostStartHook",
    "PriorityClass",
];

/// An open log, and what its lines have shown so far.
pub struct Log {
    file: BufReader<File>,
    /// The beginning of a line whose end is not written yet.
    partial_line: Vec<u8>,
    /// The last complete line that is not empty.
    last_line: String,
    /// The line with which the API server gave up. Older versions print all their stack traces
    /// after it.
    fatal: Option<String>,
    /// Whether the API server has met an object that it cannot decrypt.
    pub cannot_decrypt: bool,
    /// Whether it was kept from calling a conversion webhook.
    pub cannot_convert: bool,
    /// When a start-up step first complained about a refused write, and its line.
    pub refused_write: Option<(Instant, String)>,
}

impl Log {
    pub fn new(file: File) -> Self {
        let (file, last_line) = (BufReader::new(file), "nothing".to_owned());
        Self {
            file,
            partial_line: Vec::new(),
            last_line,
            fatal: None,
            cannot_decrypt: false,
            cannot_convert: false,
            refused_write: None,
        }
    }

    /// Reads the lines that were added.
    pub fn read(&mut self) {
        let read_only = Error::ReadOnly.to_string();
        while self.file.read_until(b'\n', &mut self.partial_line).is_ok()
            && self.partial_line.ends_with(b"\n")
        {
            let line = String::from_utf8_lossy(&self.partial_line).trim_end().to_owned();
            self.partial_line.clear();
            self.cannot_decrypt |= line.contains("unable to transform key");
            self.cannot_convert |= line.contains("conversion webhook") && line.contains(SOCKET);
            if line.contains(&read_only) && STARTUP_STEPS.iter().any(|step| line.contains(step)) {
                self.refused_write.get_or_insert_with(|| (Instant::now(), line.clone()));
            }
            // klog begins a line with its severity, which is `F` for fatal, and the two digits of
            // the month.
            if line.strip_prefix('F').is_some_and(|date| date.starts_with(['0', '1'])) {
                self.fatal.get_or_insert_with(|| line.clone());
            }
            if !line.is_empty() {
                self.last_line = line;
            }
        }
    }

    /// Returns the line that best tells why the API server does not run.
    pub fn failure_line(&self) -> String {
        match &self.fatal {
            Some(line) => line.clone(),
            None if self.partial_line.is_empty() => self.last_line.clone(),
            None => String::from_utf8_lossy(&self.partial_line).into_owned(),
        }
    }
}
