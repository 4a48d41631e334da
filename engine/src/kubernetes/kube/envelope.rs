//! Recognises the formats in which API servers store objects, by their first bytes.

/// The prefix of an object in protobuf, which `runtime/serializer/protobuf` of k8s.io/apimachinery
/// writes.
const PROTOBUF_PREFIX: &[u8] = b"k8s\0";
/// CBOR's tag 55799, which only means "this is CBOR".
const CBOR_PREFIX: &[u8] = &[0xd9, 0xd9, 0xf7];
/// The prefix of an encrypted value.
const ENCRYPTED_PREFIX: &[u8] = b"k8s:enc:";

/// A stored value, classified by its format. Protobuf and CBOR are given without their prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored<'a> {
    /// The protobuf message `runtime.Unknown`, which contains the object and its type.
    Protobuf(&'a [u8]),
    /// JSON, which is used for custom resources, their definitions, and APIServices.
    Json(&'a [u8]),
    /// CBOR, which newer API servers can use for custom resources.
    Cbor(&'a [u8]),
    /// An encrypted value.
    Encrypted(Encrypted<'a>),
    /// Another format, which is not an object.
    Other(&'a [u8]),
}

/// The parts of an encrypted value, which is stored as `k8s:enc:PROVIDER:VERSION:KEY:` followed by
/// the ciphertext.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encrypted<'a> {
    /// The encryption provider: `aescbc`, `aesgcm`, `secretbox` or `kms`.
    pub provider: &'a str,
    /// The version of the provider's format: `v1`, and `v2` for newer KMS plugins.
    pub version: &'a str,
    /// The name of the key, or of the KMS plugin.
    pub key: &'a str,
    /// The bytes after the name.
    pub ciphertext: &'a [u8],
}

impl<'a> Stored<'a> {
    /// Recognises the format of `value`.
    pub fn of(value: &'a [u8]) -> Self {
        if let Some(message) = value.strip_prefix(PROTOBUF_PREFIX) {
            Self::Protobuf(message)
        } else if let Some(item) = value.strip_prefix(CBOR_PREFIX) {
            Self::Cbor(item)
        } else if let Some(encrypted) = Encrypted::parse(value) {
            Self::Encrypted(encrypted)
        } else if value.trim_ascii_start().starts_with(b"{") {
            Self::Json(value)
        } else {
            Self::Other(value)
        }
    }
}

/// Returns whether `value` has the prefix that KEP-6264 proposes for compressed objects.
pub(crate) fn is_compressed(value: &[u8]) -> bool {
    value.starts_with(b"\0k8s")
}

impl<'a> Encrypted<'a> {
    /// Splits an encrypted value into its parts. Returns `None` if `value` is not encrypted.
    pub fn parse(value: &'a [u8]) -> Option<Self> {
        let mut parts = value.strip_prefix(ENCRYPTED_PREFIX)?.splitn(4, |byte| *byte == b':');
        let mut name = || std::str::from_utf8(parts.next()?).ok();
        let (provider, version, key) = (name()?, name()?, name()?);
        Some(Self { provider, version, key, ciphertext: parts.next()? })
    }

    /// Returns the bytes after `name:` if the value's key has this name. A name may contain colons,
    /// so [`Encrypted::key`] can be only its beginning.
    pub(crate) fn encrypted_with(&self, name: &str) -> Option<&'a [u8]> {
        match name.strip_prefix(self.key)? {
            "" => Some(self.ciphertext),
            rest => {
                let rest = rest.strip_prefix(':')?;
                self.ciphertext.strip_prefix(rest.as_bytes())?.strip_prefix(b":")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encrypted_value_names_its_provider_and_key() {
        let value = b"k8s:enc:kms:v2:cloud:\x00:\xff";
        let found =
            Encrypted { provider: "kms", version: "v2", key: "cloud", ciphertext: b"\x00:\xff" };
        assert_eq!(Stored::of(value), Stored::Encrypted(found));
        assert_eq!(Stored::of(b"k8s:enc:aescbc:v1"), Stored::Other(b"k8s:enc:aescbc:v1"));
    }

    #[test]
    fn the_first_bytes_tell_the_forms_apart() {
        assert_eq!(Stored::of(b"k8s\0\n"), Stored::Protobuf(b"\n"));
        assert_eq!(Stored::of(b"\xd9\xd9\xf7\xa0"), Stored::Cbor(b"\xa0"));
        assert_eq!(Stored::of(b" {}\n"), Stored::Json(b" {}\n"));
        assert_eq!(Stored::of(b"3"), Stored::Other(b"3"));
    }
}
