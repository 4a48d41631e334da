//! Serialises a key, which need not be valid UTF-8, for the answer of a job.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Serialize, Serializer, ser::SerializeStruct as _};

/// A key as bytes. In JSON it is always written as `keyBase64`, and also as `key` if it is valid
/// UTF-8.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyName(pub Vec<u8>);

impl KeyName {
    /// Returns the key as text, or `None` if it is not valid UTF-8.
    pub fn text(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }

    /// Returns the key in base64.
    pub fn base64(&self) -> String {
        STANDARD.encode(&self.0)
    }
}

impl From<&[u8]> for KeyName {
    fn from(key: &[u8]) -> Self {
        Self(key.to_vec())
    }
}

impl Serialize for KeyName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_struct("KeyName", 2)?;
        match self.text() {
            Some(text) => map.serialize_field("key", text)?,
            None => map.skip_field("key")?,
        }
        map.serialize_field("keyBase64", &self.base64())?;
        map.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_text_where_it_is_utf_8_and_always_base64() {
        let json = |key: &[u8]| serde_json::to_string(&KeyName(key.to_vec())).unwrap();
        assert_eq!(json(b"a"), r#"{"key":"a","keyBase64":"YQ=="}"#);
        assert_eq!(json(&[0xff]), r#"{"keyBase64":"/w=="}"#);
    }
}
