//! Suggests the certificate files of the usual distributions. They are never used unless the user names them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::request::Request;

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

/// Returns a sentence, and the `typed` command for `address` with the files below `root`. If there are none, the command is
/// that for kubeadm.
pub fn command(root: &Path, address: &str, typed: Request) -> (String, String) {
    let found = KNOWN.iter().find_map(|[name, dir, ca, client]| {
        let (ca, client) = (root.join(dir).join(ca), certificate(&root.join(dir).join(client))?);
        ca.is_file().then(|| (format!("with the {name} certificates on this machine"), ca, client))
    });
    let (sentence, ca, client) = found.unwrap_or_else(|| {
        let [[_, dir, ca, client], ..] = KNOWN;
        let dir = root.join(dir);
        (
            "on a control plane node of a kubeadm cluster".to_owned(),
            dir.join(ca),
            dir.join(client).with_extension("crt"),
        )
    });
    let files =
        [("--cacert", ca), ("--cert", client.clone()), ("--key", client.with_extension("key"))];
    let rest = typed.without(&[
        "--endpoints",
        "--discovery-srv",
        "--discovery-srv-name",
        "--cacert",
        "--cert",
        "--key",
    ]);
    let next =
        Request::new("save", &rest.operands).with("--endpoints", format!("https://{address}"));
    let mut next = files.into_iter().fold(next, |next, (flag, file)| next.with(flag, file));
    next.flags.extend(rest.flags);
    (sentence, next.to_string())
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
        let typed = "snapshot save --user=root --endpoints e --encrypt R --password pw --cert=c --node-files save";
        let (_, line) =
            command(Path::new("none"), "h:1", Request::parse(typed.split(' ')).unwrap());
        assert!(line.ends_with("client.key --user root --encrypt R --node-files=/ save"), "{line}");
    }

    #[test]
    fn the_files_of_each_distribution_are_found() {
        for [name, dir, ca, client] in KNOWN {
            let root = tempfile::tempdir().unwrap();
            let suggested = || {
                command(root.path(), "10.0.0.1:2379", Request::parse(["save", "a b.db"]).unwrap())
            };
            assert!(suggested().0.starts_with("on a control plane node"));
            for file in [ca.to_owned(), format!("{client}n1.example.crt")] {
                let file = root.path().join(dir).join(file);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "").unwrap();
            }
            let (sentence, line) = suggested();
            assert_eq!(sentence, format!("with the {name} certificates on this machine"));
            assert!(line.contains(ca), "{line}");
            assert!(line.ends_with(&format!("{client}n1.example.key 'a b.db'")), "{line}");
        }
    }
}
