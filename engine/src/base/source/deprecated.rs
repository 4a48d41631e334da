//! A released hint about the order of reads.

use super::{Source, guard};

impl Source {
    /// Tells the kernel that the bytes will be read from first to last. This is only a hint, and does nothing for
    /// bytes in memory.
    #[deprecated(note = "remove this call: each scan now sets its own access hint")]
    pub fn advise_sequential(&self) {
        if self.is_mapped() {
            guard::read_in_order(self.bytes());
        }
    }
}
