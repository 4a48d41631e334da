//! Suggests the certificate files of the usual distributions. They are never used unless the user names them.

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use crate::request::without_secrets;

/// A distribution, its directory, and in it the CA and the beginning of the path of a client certificate.
const KNOWN: [[&str; 4]; 5] = [
    ["kubeadm", "etc/kubernetes/pki/etcd", "ca.crt", "healthcheck-client"],
    ["k3s", "var/lib/rancher/k3s/server/tls/etcd", "server-ca.crt", "client"],
    ["RKE2", "var/lib/rancher/rke2/server/tls/etcd", "server-ca.crt", "client"],
    ["OpenShift", OPENSHIFT, "configmaps/etcd-all-bundles/server-ca-bundle.crt", OPENSHIFT_PEER],
    ["OpenShift", OPENSHIFT, "configmaps/etcd-serving-ca/ca-bundle.crt", OPENSHIFT_PEER],
];
const OPENSHIFT: &str = "etc/kubernetes/static-pod-resources/etcd-certs";
/// The name of a node follows.
const OPENSHIFT_PEER: &str = "secrets/etcd-all-certs/etcd-peer-";

/// The flags that the suggestion replaces, and the password, for which the command then asks.
const DROPPED: [&str; 8] = [
    "--endpoints",
    "--discovery-srv",
    "-d",
    "--discovery-srv-name",
    "--cacert",
    "--cert",
    "--key",
    "--password",
];

/// Returns a sentence, and the `typed` command for `address` with the files below `root`. If there are none, the command is
/// that for kubeadm.
pub fn command(
    root: &Path,
    address: &str,
    typed: impl Iterator<Item = OsString>,
) -> (String, String) {
    let found = KNOWN.iter().find_map(|[name, dir, ca, client]| {
        let (ca, client) = (root.join(dir).join(ca), certificate(&root.join(dir).join(client))?);
        ca.is_file().then(|| {
            (format!("with the certificates that this machine has from {name}"), ca, client)
        })
    });
    let (sentence, ca, client) = found.unwrap_or_else(|| {
        let [[_, dir, ca, client], ..] = KNOWN;
        let dir = root.join(dir);
        (
            "on a control plane node of kubeadm".to_owned(),
            dir.join(ca),
            dir.join(client).with_extension("crt"),
        )
    });
    let files =
        [("--cacert", ca), ("--cert", client.clone()), ("--key", client.with_extension("key"))];
    let mut words = ["etcdsnap", "save", "--endpoints", &format!("https://{address}")]
        .map(OsString::from)
        .to_vec();
    words.extend(files.into_iter().flat_map(|(flag, file)| [flag.into(), file.into()]));
    words.extend(kept(typed));
    (sentence, without_secrets(words))
}

/// The other arguments. A command without them could write a backup that is not encrypted.
fn kept(mut typed: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let (mut kept, mut has_verb) = (Vec::new(), false);
    while let Some(word) = typed.next() {
        let text = word.to_string_lossy().into_owned();
        let (flag, joined) =
            text.split_once('=').map_or((&*text, None), |(flag, value)| (flag, Some(value)));
        let mut value = || joined.map(OsString::from).or_else(|| typed.next()).unwrap_or_default();
        match flag {
            "snapshot" | "save" if !has_verb => has_verb = flag == "save",
            "--user" => kept.extend(
                [flag, value().to_string_lossy().split(':').next().unwrap_or_default()]
                    .map(OsString::from),
            ),
            _ if DROPPED.contains(&flag) => drop(value()),
            "--" => kept.extend([word].into_iter().chain(typed.by_ref())),
            _ => kept.push(word),
        }
    }
    kept
}

/// Finds the first certificate whose path begins with `beginning`.
fn certificate(beginning: &Path) -> Option<PathBuf> {
    let files = fs::read_dir(beginning.parent()?).ok()?.flatten().map(|entry| entry.path());
    let beginning = beginning.to_str()?;
    files
        .filter(|file| {
            file.to_str().is_some_and(|path| path.starts_with(beginning) && path.ends_with(".crt"))
        })
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_keeps_the_other_flags_but_no_password() {
        let typed = "--user=root:pw snapshot save --endpoints e --encrypt R --password pw --cert=c --node-files save";
        let (_, line) = command(Path::new("none"), "h:1", typed.split(' ').map(OsString::from));
        assert!(line.ends_with("client.key --user root --encrypt R --node-files save"), "{line}");
    }

    #[test]
    fn the_files_of_each_distribution_are_found() {
        for [name, dir, ca, client] in KNOWN {
            let root = tempfile::tempdir().unwrap();
            let suggested = || {
                command(
                    root.path(),
                    "10.0.0.1:2379",
                    ["save", "a b.db"].into_iter().map(OsString::from),
                )
            };
            assert!(suggested().0.starts_with("on a control plane node"));
            for file in [ca.to_owned(), format!("{client}n1.example.crt")] {
                let file = root.path().join(dir).join(file);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "").unwrap();
            }
            let (sentence, line) = suggested();
            assert!(sentence.ends_with(name) && line.contains(ca), "{sentence}: {line}");
            assert!(line.ends_with(&format!("{client}n1.example.key 'a b.db'")), "{line}");
        }
    }
}
