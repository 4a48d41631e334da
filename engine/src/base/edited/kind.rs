//! Recognises a file by its content.
//!
//! A recognised file is refused where another kind is needed, so a doubtful file has no kind, and its parser judges it.

use std::{collections::BTreeMap, fmt};

use serde_json::Value;

use super::{lines, lossy_text};
use crate::base::collections::CollectTree;

/// What a file is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Empty,
    Identity,
    Recipients,
    SshPrivateKey,
    /// YAML or JSON with this `kind`, and its name if it has one.
    Object(String, Option<String>),
    /// A unit, an env file or a configuration that can hold the settings of etcd.
    Settings(&'static str),
    Other(&'static str),
}

/// The bytes at an offset that show a format which is no text.
const MAGIC: [(usize, &[u8], &str); 7] = [
    (16, b"\xed\xda\x0c\xed", "a database or a snapshot"),
    (0, b"age-encryption.org/", "an age-encrypted file"),
    (0, b"\x28\xb5\x2f\xfd", "a zstd-compressed file"),
    (1, b"\x2a\x4d\x18", "a zstd-compressed file"),
    (0, b"\x1f\x8b", "a gzip-compressed file"),
    (0, b"PK\x03\x04", "a zip file"),
    (257, b"ustar\0", "a tar file"),
];

/// Words in the first line of a PEM block. The first that matches counts.
const PEM: [(&str, &str); 7] = [
    ("AGE ENCRYPTED FILE", "an age-encrypted file"),
    ("PGP", "a PGP key or message"),
    ("CERTIFICATE REQUEST", "a certificate request"),
    ("CERTIFICATE", "a certificate"),
    ("ENCRYPTED PRIVATE KEY", "a passphrase-protected private key"),
    ("PRIVATE KEY", "a private key in PEM"),
    ("PUBLIC KEY", "a public key in PEM"),
];

/// Top-level keys of which any one shows the program. etcd comes first, because the others share keys with it.
const CONFIGURATIONS: [(&[&str], Kind); 5] = [
    (
        &[
            "initial-cluster",
            "initial-advertise-peer-urls",
            "listen-client-urls",
            "listen-peer-urls",
        ],
        Kind::Settings("an etcd configuration file"),
    ),
    (
        &[
            "cluster-init",
            "secrets-encryption",
            "server",
            "tls-san",
            "token",
            "write-kubeconfig-mode",
        ],
        Kind::Other("a k3s or RKE2 configuration file"),
    ),
    (&["machine"], Kind::Other("a Talos machine configuration")),
    (&["nodes"], Kind::Other("an RKE cluster configuration")),
    (&["services"], Kind::Other("a Compose file")),
];

impl Kind {
    pub(super) fn of(bytes: &[u8]) -> Option<Self> {
        let has = |at: usize, magic| bytes.get(at..).is_some_and(|rest| rest.starts_with(magic));
        if let Some((.., what)) = MAGIC.iter().find(|(at, magic, _)| has(*at, magic)) {
            return Some(Self::Other(what));
        }
        match lossy_text(bytes).as_str() {
            "" => Some(Self::Empty),
            text if text.contains('\0') => Some(Self::Other("a binary file")),
            text => Self::unit(text)
                .or_else(|| Self::document(text))
                .or_else(|| lines(text).find_map(|(_, line)| Self::line(line))),
        }
    }

    fn unit(text: &str) -> Option<Self> {
        lines(text).any(|(_, line)| line == "[Service]").then_some(Self::Settings("a systemd unit"))
    }

    fn document(text: &str) -> Option<Self> {
        let fields = fields(text);
        // Only a plain name is repeated, because a file of keys may have anything after `kind:`.
        let plain = |key: &str| {
            let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-.".contains(letter);
            let value = fields.get(key).filter(|it| (1..64).contains(&it.len()))?;
            value.chars().all(is_plain).then(|| value.clone())
        };
        if fields.contains_key("kind") {
            return Some(Self::Object(plain("kind")?, plain("metadata.name")));
        }
        let has_any = |keys: &[&str]| keys.iter().any(|key| fields.contains_key(*key));
        let known =
            CONFIGURATIONS.into_iter().find(|(keys, _)| has_any(keys)).map(|(_, kind)| kind);
        known.or_else(|| {
            has_any(&["data-dir"]).then_some(Self::Settings("an etcd configuration file"))
        })
    }

    fn line(line: &str) -> Option<Self> {
        let begins = |starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
        Some(match line.strip_prefix("-----BEGIN ") {
            Some(label) if label.starts_with("OPENSSH") => Self::SshPrivateKey,
            Some(label) => Self::Other(PEM.iter().find(|(words, _)| label.contains(words))?.1),
            None if begins(&["AGE-SECRET-KEY-"]) => Self::Identity,
            None if begins(&["AGE-PLUGIN-"]) => Self::Other("an age plugin identity"),
            None if begins(&["age1", "ssh-ed25519 ", "ssh-rsa "]) => Self::Recipients,
            None if line.trim_start_matches("export ").starts_with("ETCD") => {
                Self::Settings("an env file")
            }
            None => return None,
        })
    }
}

/// Returns the top-level keys of the first document with their values, and `metadata.name`. It goes by the lines, so that
/// it needs no YAML parser and also recognises a file with a syntax error.
fn fields(text: &str) -> BTreeMap<String, String> {
    if let Ok(Value::Object(object)) = serde_json::from_str(text) {
        let name = object.get("metadata").and_then(|metadata| metadata.get("name"));
        let all = object.iter().map(|(key, value)| (key.as_str(), value));
        let all = all.chain(name.map(|name| ("metadata.name", name)));
        return all
            .map(|(key, value)| (key.into(), value.as_str().unwrap_or("").into()))
            .collect_map();
    }
    let (mut fields, mut parent) = (BTreeMap::new(), "");
    for line in text.lines() {
        if line.starts_with("---") && !fields.is_empty() {
            break;
        }
        let Some((key, value)) = line.split_once(':').filter(|_| !line.starts_with('#')) else {
            continue;
        };
        let value = value.split_whitespace().next().unwrap_or("").trim_matches(['"', '\'']);
        if !key.starts_with(char::is_whitespace) {
            parent = key;
            fields.insert(key.to_owned(), value.to_owned());
        } else if (parent, key) == ("metadata", "  name") {
            fields.insert("metadata.name".to_owned(), value.to_owned());
        }
    }
    fields
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "an empty file",
            Self::Identity => "an age identity",
            Self::Recipients => "a file of public keys",
            Self::SshPrivateKey => "a private SSH key",
            Self::Settings(what) | Self::Other(what) => what,
            Self::Object(kind, name) => match (kind.as_str(), name) {
                ("Config", _) => "a kubeconfig",
                ("EncryptionConfiguration" | "EncryptionConfig", _) => {
                    "the EncryptionConfiguration of an API server"
                }
                ("ClusterConfiguration" | "InitConfiguration" | "JoinConfiguration", _) => {
                    return write!(f, "kubeadm's {kind}");
                }
                (_, Some(name)) => return write!(f, "the manifest of the {kind} {name:?}"),
                (_, None) => return write!(f, "a file of the kind {kind:?}"),
            },
        })
    }
}
