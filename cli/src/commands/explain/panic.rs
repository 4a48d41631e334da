//! Tells whether a panic of Go's runtime is about the db. Any bug has the same words, so only the stack trace shows it.

use super::line::Line;

/// How many lines after a panic may belong to the top of its stack.
const STACK_LINES: u64 = 40;

/// A panic whose stack has not shown bbolt yet.
pub struct Panic {
    /// The number of its line.
    pub at: u64,
    /// How many goroutines have followed. The first one has panicked.
    stacks: u64,
}

impl Panic {
    pub fn new(at: u64) -> Self {
        Self { at, stacks: 0 }
    }

    /// Reads the line of the panic or a later one. Returns whether bbolt has panicked, once that is known.
    pub fn read(&mut self, line: &Line, number: u64) -> Option<bool> {
        self.stacks += u64::from(line.has(&["goroutine ", "]:"]));
        if self.stacks > 1 || number - self.at > STACK_LINES {
            return Some(false);
        }
        ["/bbolt", "boltdb/bolt"].iter().any(|path| line.has(&[path])).then_some(true)
    }

    /// Whether a stack has begun. Without one, nothing rules bbolt out.
    pub fn has_stack(&self) -> bool {
        self.stacks > 0
    }
}
