//! Says that a file is of the wrong kind, and which file to give instead.

use super::kind::Kind;

/// What a file is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    not(all(feature = "age", feature = "kube")),
    expect(dead_code, reason = "each of the two features asks for some of the files")
)]
pub(crate) enum Wanted {
    Identity,
    Recipients,
    Encryption,
    /// The file from which a node starts etcd.
    Manifest,
    /// A file that such a file names. It may be empty.
    Named,
}

impl Wanted {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Identity => "an age identity",
            Self::Recipients => "a file of public keys",
            Self::Encryption => "EncryptionConfiguration",
            Self::Manifest => "etcd's static pod manifest",
            Self::Named => "a file with settings",
        }
    }

    /// Returns the message for the file that begins with `bytes`, if it is certainly something else.
    pub(crate) fn mistaken(self, bytes: &[u8]) -> Option<String> {
        let found = Kind::of(bytes)?;
        let next = match (self, &found) {
            (Self::Identity, Kind::Identity)
            | (Self::Recipients, Kind::Recipients)
            | (Self::Manifest | Self::Named, Kind::Settings(_))
            | (Self::Named, Kind::Empty) => return None,
            (Self::Manifest, Kind::Object(kind, _)) if kind == "Pod" => return None,
            (Self::Encryption, Kind::Object(kind, _)) if kind.starts_with("EncryptionConfig") => {
                return None;
            }
            (Self::Identity, Kind::SshPrivateKey) => {
                "an SSH key works only without a passphrase, and in a build with the feature `ssh`"
            }
            (Self::Identity, _) => {
                "pass the file that `age-keygen` wrote, with a line that begins with AGE-SECRET-KEY-"
            }
            (Self::Recipients, Kind::SshPrivateKey) => "pass the file whose name ends in .pub",
            (Self::Recipients, _) => "`age-keygen -y FILE` prints the public key of an identity",
            (Self::Encryption, _) => {
                "pass the file that the API server reads as its encryption-provider-config"
            }
            (Self::Manifest, _) => {
                "pass the static pod manifest, systemd unit, env file or configuration file from which etcd starts"
            }
            (Self::Named, _) => "correct the path",
        };
        Some(format!("this is {found}, expected {}; {next}", self.name()))
    }
}
