//! The result of SHA-256.

use std::{fmt, io};

use serde::{Serialize, Serializer};

use super::Sha256Hasher;

/// A SHA-256 digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Computes the digest of `bytes`.
    pub fn of(bytes: &[u8]) -> Digest {
        let mut hashed = Sha256Hasher::default();
        hashed.add(bytes);
        hashed.digest()
    }

    /// Computes the digest of everything that `reader` returns.
    ///
    /// # Errors
    /// If the reader fails.
    pub fn of_reader(reader: impl io::Read) -> io::Result<Digest> {
        let mut hashed = Sha256Hasher::default();
        io::copy(&mut io::BufReader::with_capacity(256 << 10, reader), &mut hashed)?;
        Ok(hashed.digest())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Serialises the digest as hexadecimal text.
impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
