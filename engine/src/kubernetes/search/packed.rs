//! Recognises and opens binary content by its first bytes.

use std::io::Read as _;

use flate2::bufread::GzDecoder;

use crate::{formats::magic::Magic, kubernetes::kube::certs::Certificate};

/// How far gzip may expand what it has read so far, beyond [`STEP_BYTES`]. A bomb reaches 1,000.
const MAX_RATIO: usize = 100;
/// How much is decompressed between two checks of the ratio.
const STEP_BYTES: usize = 256 << 10;
pub(super) const TOO_LARGE: &str = "too large when decompressed";

/// Content whose bytes do not show its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Gzip,
    /// A certificate, a request for one, or a key.
    Der,
    /// A compression format that is reported by this name, but not decompressed.
    Other(&'static str),
}

impl Packing {
    /// Recognises the packing by the first bytes. Returns `None` for any other content.
    pub fn of(bytes: &[u8]) -> Option<Self> {
        Some(match (Magic::of(bytes), bytes) {
            // Two bytes also occur by chance, so the method and the flags must be valid too.
            (Some(Magic::Gzip), [_, _, 8, 0..32, ..]) => Self::Gzip,
            (Some(Magic::Zstd), _) => Self::Other("zstd"),
            (Some(Magic::Xz), _) => Self::Other("xz"),
            (Some(Magic::Bzip2), _) => Self::Other("bzip2"),
            (Some(Magic::Zip), _) => Self::Other("zip"),
            (Some(Magic::Lz4), _) => Self::Other("lz4"),
            // This is an ASN.1 sequence with a two-byte length that begins with a sequence or an
            // integer.
            (_, [0x30, 0x82, _, _, 0x30 | 2, ..]) => Self::Der,
            _ => return None,
        })
    }
}

/// Decompresses up to `max_bytes`. If it has to stop before that and before the end of the data, it
/// also returns the reason.
pub(super) fn gunzip(packed: &[u8], max_bytes: usize) -> (Vec<u8>, Option<&'static str>) {
    let (mut plain, mut rest) = (Vec::new(), packed);
    // Unlike `MultiGzDecoder`, this accepts other bytes after the last member.
    while plain.len() < max_bytes && Packing::of(rest) == Some(Packing::Gzip) {
        let mut member = GzDecoder::new(rest);
        loop {
            let room = (max_bytes - plain.len()).min(STEP_BYTES) as u64;
            let read = member.by_ref().take(room).read_to_end(&mut plain);
            rest = *member.get_ref();
            let is_bomb =
                plain.len().saturating_sub(STEP_BYTES) / MAX_RATIO > packed.len() - rest.len();
            match read {
                Err(error) if error.kind() == std::io::ErrorKind::OutOfMemory => {
                    return (plain, Some("gzip data that does not fit into memory"));
                }
                Err(_) => return (plain, Some("damaged gzip")),
                Ok(0) => break,
                Ok(_) if is_bomb => return (plain, Some(TOO_LARGE)),
                Ok(_) => {}
            }
        }
    }
    (plain, None)
}

/// The role of a name in a certificate, and the name.
type Name = (&'static str, String);

/// Returns the names in the DER certificate with which `bytes` begin, and the bytes that follow it.
pub(super) fn certificate_names(bytes: &[u8]) -> Option<(Vec<Name>, &[u8])> {
    let [_, _, high, low] = *bytes.first_chunk()?;
    let (der, rest) = bytes.split_at_checked(4 + usize::from(u16::from_be_bytes([high, low])))?;
    let Certificate { subject, issuer, names, .. } = Certificate::from_der(der)?;
    let issuer = (issuer != subject).then_some(("certificate issuer", issuer));
    // Remove prefixes such as `DNS:` and `IP:`, so that `^` matches the start of the name.
    let bare = |name: &String| Some(("certificate name", name.split_once(':')?.1.to_owned()));
    let subject_and_issuer = [("certificate subject", subject)].into_iter().chain(issuer);
    Some((subject_and_issuer.chain(names.iter().filter_map(bare)).collect(), rest))
}
