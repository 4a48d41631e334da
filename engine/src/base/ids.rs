//! Ids of members and clusters, as all of etcd's formats use them.
//!
//! Both are 64 bits of a SHA-1 hash. Like etcd, this module prints them as lower-case hex without
//! padding. The numbers in the names of raft's files are also hex, but padded.

use std::fmt;
use std::hash::Hasher as _;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use siphasher::sip::SipHasher13;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({:x})", stringify!($name), self.0)
            }
        }

        /// An id is serialised as a hex string, because many JSON readers lose precision above
        /// 2^53.
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
            }
        }

        impl FromStr for $name {
            type Err = ParseIntError;

            /// Accepts upper-case and lower-case hex digits, padded or not.
            fn from_str(text: &str) -> Result<Self, ParseIntError> {
                // from_str_radix accepts a sign, but etcd's parser does not.
                let digits = if text.starts_with(['+', '-']) { "" } else { text };
                u64::from_str_radix(digits, 16).map(Self)
            }
        }
    };
}

id! {
    /// Identifies a member. Raft calls this a node id. 0 means "no member" and is never assigned.
    MemberId
}
id! {
    /// Identifies a cluster.
    ClusterId
}

/// Parses `<16 digits>-<16 digits>` in lower-case hex: the two numbers in the names of etcd's raft
/// files.
pub(crate) fn parse_hex_pair(text: &str) -> Option<(u64, u64)> {
    let (first, second) = text.split_once('-')?;
    Some((parse_padded_hex(first)?, parse_padded_hex(second)?))
}

/// Parses exactly 16 lower-case hex digits.
fn parse_padded_hex(text: &str) -> Option<u64> {
    let is_hex = text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    if text.len() == 16 && is_hex { u64::from_str_radix(text, 16).ok() } else { None }
}

/// Hashes the values from which a cluster id is derived. A later release must arrive at the same
/// id, so every byte that goes into the hash is written here. The trait `Hash` is no use for that:
/// Rust may change the bytes that it produces.
#[derive(Default)]
pub(crate) struct StableHasher(SipHasher13);

impl StableHasher {
    /// Adds `bytes` without their length.
    pub fn fixed(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// Adds `number` as eight little-endian bytes.
    pub fn number(&mut self, number: u64) {
        self.fixed(&number.to_le_bytes());
    }

    /// Adds a length or a count as a number.
    pub fn length(&mut self, length: usize) {
        self.number(length as u64);
    }

    /// Adds the length of `bytes`, and then the bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.length(bytes.len());
        self.fixed(bytes);
    }

    /// Adds `text` and the byte 0xff, which UTF-8 never contains.
    pub fn text(&mut self, text: &str) {
        self.fixed(text.as_bytes());
        self.fixed(&[0xff]);
    }

    /// Adds the number 0 for `None`, or else the number 1 and the bytes.
    pub fn optional<const N: usize>(&mut self, bytes: Option<[u8; N]>) {
        self.number(bytes.is_some().into());
        if let Some(bytes) = bytes {
            self.fixed(&bytes);
        }
    }

    /// Returns the SipHash-1-3 of all bytes so far, with a key of zeros.
    pub fn finish(&self) -> u64 {
        self.0.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_print_as_hex_without_padding_and_read_back() {
        assert_eq!(MemberId(0x0123_4567_89ab_cdef).to_string(), "123456789abcdef");
        assert_eq!("8e9e05c52164694d".parse(), Ok(MemberId(0x8e9e_05c5_2164_694d)));
        assert_eq!("00Ff".parse(), Ok(ClusterId(0xff)));
        assert_eq!(format!("{:?}", ClusterId(255)), "ClusterId(ff)");
    }

    #[test]
    fn a_signed_empty_or_overlong_id_is_refused() {
        for text in ["", "+1", "-1", "0x1", "10000000000000000", "g"] {
            assert!(text.parse::<MemberId>().is_err(), "{text}");
        }
    }
}
