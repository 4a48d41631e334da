//! Recognises the formats of other programs by their first bytes.

/// A format that begins with a magic number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Magic {
    Gzip,
    Zstd,
    Xz,
    Bzip2,
    Lz4,
    Zip,
    SevenZip,
    /// The binary form of age. Source: <https://age-encryption.org/v1>.
    Age,
    /// What `openssl enc` writes.
    OpenSsl,
    Luks,
    Sqlite,
}

impl Magic {
    /// Returns the format of the data that begins with `head`.
    pub(crate) fn of(head: &[u8]) -> Option<Self> {
        Some(match head {
            [0x1f, 0x8b, ..] => Self::Gzip,
            // pzstd begins with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Zstd,
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Self::Xz,
            // The level is followed by a block, or by the end of the stream.
            [b'B', b'Z', b'h', b'1'..=b'9', b'1' | 0x17, ..] => Self::Bzip2,
            [0x04, 0x22, 0x4d, 0x18, ..] => Self::Lz4,
            [b'P', b'K', 3, 4, ..] => Self::Zip,
            [b'7', b'z', 0xbc, 0xaf, 0x27, 0x1c, ..] => Self::SevenZip,
            [b'L', b'U', b'K', b'S', 0xba, 0xbe, ..] => Self::Luks,
            _ if head.starts_with(b"age-encryption.org/") => Self::Age,
            _ if head.starts_with(b"Salted__") => Self::OpenSsl,
            _ if head.starts_with(b"SQLite format 3\0") => Self::Sqlite,
            _ => return None,
        })
    }
}
