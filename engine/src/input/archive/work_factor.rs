//! What a passphrase costs. The work factor of scrypt is a power of two, and each unit takes 1 KiB
//! of memory.

use std::hint::black_box;

use age_core::format::Stanza;

use super::Error;
use crate::base::os::free_memory;

/// The factor that the program `age` uses, which needs 256 MiB.
pub(super) const USUAL: u8 = 18;
/// The highest factor that the program `age` accepts. The library's own limit depends on how busy
/// the machine is.
pub(super) const HIGHEST: u8 = 22;

/// The factor that a stanza demands, unless it is for another kind of key, or the library will
/// refuse it.
pub(super) fn of(stanza: &Stanza) -> Option<u8> {
    let factor = stanza.args.get(1).filter(|_| stanza.tag == "scrypt")?.parse().ok()?;
    (factor <= HIGHEST).then_some(factor)
}

/// Refuses a `factor` whose memory is not there. scrypt would abort the process, or the kernel
/// would kill it.
pub(super) fn require_memory(factor: u8) -> Result<(), Error> {
    let bytes = 1024_u64 << factor;
    // A limit of the address space fails the reservation, while that of a control group only counts
    // the pages in use.
    let can_reserve = |len| black_box(&mut Vec::<u8>::new()).try_reserve_exact(len).is_ok();
    if free_memory().is_none_or(|free| bytes <= free)
        && usize::try_from(bytes).is_ok_and(can_reserve)
    {
        return Ok(());
    }
    let message = format!(
        "decrypting with the passphrase requires {} MiB of memory (scrypt work factor {factor})",
        bytes >> 20
    );
    Err(Error::out_of_memory(message))
}
