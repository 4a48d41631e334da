//! The errors of decoding.

use crate::formats::protobuf::Fault;

use super::{Encrypted, encryption::Refused};

/// Describes why a stored value could not be decoded to an object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The API server encrypted the value.
    #[error("encrypted with key {key:?} of provider {provider}")]
    Encrypted {
        /// The provider, as in the API server's encryption configuration: `aescbc`, `secretbox`,
        /// `kms v2`.
        provider: String,
        /// The name of the key, or of the KMS plugin.
        key: String,
    },
    /// The encryption configuration cannot decrypt the value.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The value has no format in which API servers store objects.
    #[error("not a Kubernetes object")]
    NotObject,
    /// The value is compressed in a format of newer API servers.
    #[error("compressed in an encoding that etcdsnap does not support")]
    UnsupportedEncoding,
    /// The value begins like an object but cannot be decoded.
    #[error("damaged {format} at byte {offset}: {found}")]
    Damaged {
        /// The encoding: `protobuf`, `JSON` or `CBOR`.
        format: &'static str,
        /// The offset of the damage in the value, in bytes.
        offset: usize,
        /// What was found at this offset.
        found: String,
    },
    /// The object has more values than any etcd request can contain.
    #[error("an object with more than {values} values")]
    TooLarge {
        /// The maximum number of values.
        values: usize,
    },
    /// The value is longer than any that an API server can store.
    #[error("longer than {bytes} bytes")]
    TooLong {
        /// The maximum length in bytes.
        bytes: usize,
    },
}

impl From<Encrypted<'_>> for Error {
    fn from(encrypted: Encrypted<'_>) -> Self {
        let Encrypted { provider, version, key, .. } = encrypted;
        // An encryption configuration only distinguishes versions for KMS.
        let provider =
            if provider == "kms" { format!("kms {version}") } else { provider.to_owned() };
        Self::Encrypted { provider, key: key.to_owned() }
    }
}

impl Error {
    #[cold]
    pub(super) fn protobuf(offset: usize, found: &'static str) -> Self {
        Self::Damaged { format: "protobuf", offset, found: found.into() }
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        let (offset, found) = match fault {
            Fault::Integer(offset) | Fault::Overlong(offset) => {
                (offset, "an unterminated or overlong number")
            }
            Fault::Fixed(offset) => (offset, "a number that extends beyond the end of its message"),
            Fault::Bytes(_, key) => (key.offset, "a field longer than its message"),
            Fault::Number(offset, _) => (offset, "an invalid field number"),
            Fault::WireType(key) => (key.offset, "a wire type that Kubernetes does not use"),
        };
        Self::protobuf(offset, found)
    }
}
