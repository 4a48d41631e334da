//! Computes the SHA-256 checksum of bulk data with the fastest instructions that the processor has.
//!
//! Each block needs the state after the block before it, so one stream cannot use a second core.
//! [`Sha256Hasher`] therefore keeps the state after each *span* of 64 KiB. A reader with these
//! [`Sha256IntermediateStates`] hashes all spans at once, on all threads and vector lanes.
//!
//! The crate `sha2` hashes one stream on processors with SHA instructions. For everything else on
//! x86-64 we have our own code, because the libraries with fast code neither expose the state nor
//! hash several spans at once.
//!
//! Without SHA instructions, `verify` of a plain snapshot takes 0.64 times as long with our AVX2
//! code as with `sha2`, and 0.80 times with SSSE3. That with AVX2 is 0.9 times what OpenSSL needs
//! to hash the file. `benches/scripts.md` has the method.

mod constants;
mod digest;
mod hashed;
mod kernel;
mod states;
#[cfg(test)]
mod tests;
#[cfg(target_arch = "x86_64")]
mod x86;

pub use digest::Digest;
pub(crate) use hashed::Sha256Hasher;
pub use kernel::Instructions;
pub(crate) use states::{PrehashedSpans, Sha256IntermediateStates};

const BLOCK_BYTES: usize = 64;
/// The compressed snapshot stores states at this distance, so it cannot change.
const SPAN_BYTES: usize = 64 << 10;
const SPAN_BLOCKS: usize = SPAN_BYTES / BLOCK_BYTES;

type State = [u32; 8];
type Block = [u8; BLOCK_BYTES];
type Span = [Block; SPAN_BLOCKS];
