//! The result of SHA-256.

use std::{fmt, io};

use serde::{Serialize, Serializer};

use super::Sha256Hasher;

/// A SHA-256 digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// SHA-256 of `bytes`.
    pub fn of(bytes: &[u8]) -> Digest {
        let mut hashed = Sha256Hasher::default();
        hashed.add(bytes);
        hashed.digest()
    }

    /// SHA-256 of all that `reader` gives.
    ///
    /// # Errors
    /// Those of the reader.
    pub fn of_reader(reader: impl io::Read) -> io::Result<Digest> {
        let mut hashed = Sha256Hasher::default();
        io::copy(&mut io::BufReader::with_capacity(256 << 10, reader), &mut hashed)?;
        Ok(hashed.digest())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// As text: hex digits.
impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
