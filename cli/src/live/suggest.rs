//! Suggests the certificate files of the usual distributions. They are never used unless the user
//! names them.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{request::Request, suggest::Next};

/// Each row has a distribution's name, its certificate directory, and two paths in that directory:
/// that of the CA, and the prefix of that of a client certificate.
const DISTRIBUTIONS: [[&str; 4]; 5] = [
    ["kubeadm", "etc/kubernetes/pki/etcd", "ca.crt", "healthcheck-client"],
    ["k3s", "var/lib/rancher/k3s/server/tls/etcd", "server-ca.crt", "client"],
    ["RKE2", "var/lib/rancher/rke2/server/tls/etcd", "server-ca.crt", "client"],
    ["OpenShift", OPENSHIFT, "configmaps/etcd-all-bundles/server-ca-bundle.crt", OPENSHIFT_PEER],
    ["OpenShift", OPENSHIFT, "configmaps/etcd-serving-ca/ca-bundle.crt", OPENSHIFT_PEER],
];
const OPENSHIFT: &str = "etc/kubernetes/static-pod-resources/etcd-certs";
/// The prefix of OpenShift's peer certificates, which the name of a node follows.
const OPENSHIFT_PEER: &str = "secrets/etcd-all-certs/etcd-peer-";

/// A connection that failed because of TLS.
pub struct FailedConnection<'f> {
    pub address: &'f str,
    pub used_tls: bool,
    /// Whether a flag or a variable named a CA.
    pub has_ca: bool,
    /// Whether flags or variables named a client certificate.
    pub has_client_certificate: bool,
}

/// Corrects the `typed` command: it adds the certificates below `root` that the user has not
/// passed, and replaces the scheme `http`. Returns `None` if neither would change anything.
pub fn command(root: &Path, failed: &FailedConnection<'_>, typed: Request) -> Option<Next> {
    let rest = typed.without(&["--endpoints", "--discovery-srv", "--discovery-srv-name"]);
    let mut next = Request::new("save", &rest.operands)
        .with("--endpoints", format!("https://{}", failed.address));
    let mut change = (!failed.used_tls).then(|| "with https".to_owned());

    // Certificates that were passed with the wrong scheme have not been tried yet.
    let may_add_files = match failed.used_tls {
        true => !failed.has_ca || !failed.has_client_certificate,
        false => !failed.has_ca && !failed.has_client_certificate,
    };
    for [name, dir, ca, client] in DISTRIBUTIONS.iter().filter(|_| may_add_files) {
        let dir = root.join(dir);
        let Some(client) = find_certificate(&dir.join(client)).filter(|_| dir.join(ca).is_file())
        else {
            continue;
        };

        if !failed.has_ca {
            next = next.with("--cacert", dir.join(ca));
        }
        if !failed.has_client_certificate {
            next = next.with("--cert", &client).with("--key", client.with_extension("key"));
        }
        change = Some(format!("with the {name} certificates on this machine"));
        break;
    }

    next.flags.extend(rest.flags);
    Some(Next { message: format!("try again {}", change?), command: next.to_string() })
}

/// Finds the first certificate whose path begins with `prefix`.
fn find_certificate(prefix: &Path) -> Option<PathBuf> {
    let files = fs::read_dir(prefix.parent()?).ok()?.flatten().map(|entry| entry.path());
    let prefix = prefix.to_str()?;
    files
        .filter(|file| {
            file.to_str().is_some_and(|path| path.starts_with(prefix) && path.ends_with(".crt"))
        })
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITHOUT_FILES: FailedConnection<'_> = FailedConnection {
        address: "127.0.0.1:1",
        used_tls: true,
        has_ca: false,
        has_client_certificate: false,
    };

    #[test]
    fn a_wrong_scheme_keeps_the_certificates_and_the_other_flags_but_no_password() {
        let typed = "snapshot save --user=root --endpoints e --encrypt R --password pw --cert=c --node-files save";
        let failed =
            FailedConnection { used_tls: false, has_client_certificate: true, ..WITHOUT_FILES };

        let next = command(Path::new("none"), &failed, Request::parse(typed.split(' ')).unwrap());

        assert_eq!(
            next.unwrap().command,
            "etcdsnap save --endpoints https://127.0.0.1:1 --user root --encrypt R --cert c --node-files=/ save"
        );
    }

    #[test]
    fn the_files_of_each_distribution_are_found() {
        for [name, dir, ca, client] in DISTRIBUTIONS {
            let root = tempfile::tempdir().unwrap();
            let suggested =
                |failed| command(root.path(), &failed, Request::parse(["save", "a b.db"]).unwrap());
            assert!(suggested(WITHOUT_FILES).is_none());
            for file in [ca.to_owned(), format!("{client}n1.example.crt")] {
                let file = root.path().join(dir).join(file);
                fs::create_dir_all(file.parent().unwrap()).unwrap();
                fs::write(file, "").unwrap();
            }
            let with_files =
                FailedConnection { has_ca: true, has_client_certificate: true, ..WITHOUT_FILES };
            assert!(suggested(with_files).is_none());
            let Next { message, command: line } = suggested(WITHOUT_FILES).unwrap();
            assert_eq!(message, format!("try again with the {name} certificates on this machine"));
            assert!(line.contains(ca), "{line}");
            assert!(line.ends_with(&format!("{client}n1.example.key 'a b.db'")), "{line}");
        }
    }
}
