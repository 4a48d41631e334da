//! Recognises the formats that need a Cargo feature, so that a build without it does not take such
//! a file for a damaged db.

use super::{Error, stream::is_database};
use crate::{formats::magic::Magic, input::datadir::is_tar};

const ENABLED: [(&str, bool); 3] = [
    ("archives", cfg!(feature = "archives")),
    ("deflate", cfg!(feature = "deflate")),
    ("zstd", cfg!(feature = "zstd")),
];

/// Returns the error for a file that begins with `head`, if its format was not compiled in.
pub(super) fn missing_feature(head: &[u8]) -> Option<Error> {
    missing_among(head, &ENABLED)
}

fn missing_among(head: &[u8], enabled: &[(&str, bool)]) -> Option<Error> {
    let (format, feature) = match Magic::of(head) {
        _ if is_tar(head) => ("tar", "archives"),
        Some(Magic::Gzip) => ("gzip", "deflate"),
        Some(Magic::Zip) => ("zip", "deflate"),
        Some(Magic::Xz) => ("xz", "archives"),
        Some(Magic::Bzip2) => ("bzip2", "archives"),
        Some(Magic::Zstd) => ("zstd", "zstd"),
        // The headers that zlib writes for its four groups of levels.
        None if matches!(head, [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..]) && !is_database(head) => {
            ("zlib", "deflate")
        }
        _ => return None,
    };
    (!enabled.contains(&(feature, true))).then_some(Error::MissingFeature { format, feature })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_that_was_left_out_is_no_damage_and_names_its_feature() {
        let (gzip, default_features) = (b"\x1f\x8b\x08", [("deflate", false), ("zstd", true)]);
        let error = missing_among(gzip, &default_features).unwrap();
        assert!(!error.is_damage() && error.to_string().contains("`deflate`"), "{error}");

        assert!(missing_among(gzip, &[("deflate", true)]).is_none());
        assert!(missing_among(b"\x28\xb5\x2f\xfd", &default_features).is_none());
        assert!(missing_among(&[0; 64], &default_features).is_none());
    }
}
