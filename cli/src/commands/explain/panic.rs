//! Tells whether a panic of Go's runtime is about the db. Any bug has the same words, so only the
//! stack trace shows it.

use super::line::Line;

/// How many lines after a panic may belong to the top of its stack.
const STACK_LINES: u64 = 40;

/// A panic whose stack has not shown bbolt yet.
pub struct Panic {
    /// The line of the log at which the panic begins.
    pub line_number: u64,
    /// The number of goroutines whose stack traces have followed. The first is the one that
    /// panicked.
    goroutines: u64,
}

impl Panic {
    pub fn new(line_number: u64) -> Self {
        Self { line_number, goroutines: 0 }
    }

    /// Reads the line of the panic or a later one. Returns whether bbolt has panicked, once that is
    /// known.
    pub fn read(&mut self, line: &Line, number: u64) -> Option<bool> {
        self.goroutines += u64::from(line.has(&["goroutine ", "]:"]));
        if self.goroutines > 1 || number - self.line_number > STACK_LINES {
            return Some(false);
        }
        ["/bbolt", "boltdb/bolt"].iter().any(|path| line.has(&[path])).then_some(true)
    }

    /// Returns whether a stack trace has begun. Without one, nothing rules bbolt out.
    pub fn has_stack(&self) -> bool {
        self.goroutines > 0
    }
}
