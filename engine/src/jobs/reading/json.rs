//! Serializers for fields that need another form than serde's default.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose};
use serde::Serializer;

use crate::input::v2store::Summary;

/// Encodes `bytes` as base64, with vector instructions on x86-64.
pub(crate) fn to_base64(bytes: &[u8]) -> String {
    #[cfg(target_arch = "x86_64")]
    static ENGINE: std::sync::LazyLock<base64::engine::Simd> =
        std::sync::LazyLock::new(|| base64::engine::Simd::standard(general_purpose::PAD));
    #[cfg(not(target_arch = "x86_64"))]
    static ENGINE: general_purpose::GeneralPurpose = general_purpose::STANDARD;
    ENGINE.encode(bytes)
}

/// Writes bytes as base64.
pub(crate) fn base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&to_base64(bytes))
}

/// Writes bytes as base64, or `null`.
pub(crate) fn base64_or_null<S: Serializer>(
    bytes: &Option<Vec<u8>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    match bytes {
        Some(bytes) => base64(bytes, serializer),
        None => serializer.serialize_none(),
    }
}

/// Writes a path as text. Bytes that are not UTF-8 are replaced.
pub(crate) fn path<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&path.display())
}

/// Writes the number of keys of the v2 API.
pub(crate) fn v2_keys<S: Serializer>(v2: &Summary, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(v2.keys)
}
