//! The shell commands that stop etcd, keep it from starting, and start it again. Each can be repeated.

use crate::base::shell::quote;

/// Directory from which the kubelet reads static-pod manifests, and the one for manifests of stopped pods.
pub(super) const ACTIVE: &str = "/etc/kubernetes/manifests";
pub(super) const ASIDE: &str = "/root/manifests";
const API_SERVER: &str = "kube-apiserver.yaml";

/// What starts etcd on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Control {
    /// The kubelet, from the manifest with this name.
    Pod(String),
    /// systemd, with the unit of this name, if the files show it.
    Unit(Option<String>),
}

impl Control {
    /// What the user does in order to stop etcd, and the commands.
    pub fn stop(&self) -> (&'static str, Vec<String>) {
        match self {
            Self::Pod(file) => (
                "stop etcd and the API server",
                vec![
                    format!("mkdir -p {ASIDE}"),
                    moved(API_SERVER, ACTIVE, ASIDE),
                    format!("{}; ls {ASIDE}/{} >/dev/null", moved(file, ACTIVE, ASIDE), quote(file)),
                    "crictl ps | grep -E 'etcd|kube-apiserver'      # wait until this prints nothing"
                        .to_owned(),
                ],
            ),
            // A unit in /etc cannot be masked. This drop-in works for any unit, and survives a reboot.
            Self::Unit(name) => {
                let (unit, hold) = (unit(name), hold(name));
                let what = match name {
                    Some(_) => "stop etcd and its clients, and keep systemd from starting it",
                    None => {
                        "set UNIT to the name of this etcd's unit, without .service: it is unknown, because the files do not show it. \
                         Then stop etcd and its clients, and keep systemd from starting it"
                    }
                };
                let commands = vec![
                    format!("mkdir -p /etc/systemd/system/{unit}.service.d"),
                    format!("printf '[Unit]\\nAssertPathExists=!/\\n' > {hold}"),
                    format!("systemctl daemon-reload && systemctl stop {unit}"),
                ];
                (what, commands)
            }
        }
    }

    /// Succeeds if etcd cannot start.
    pub fn is_held(&self) -> String {
        match self {
            Self::Pod(file) => format!("test ! -e {ACTIVE}/{}", quote(file)),
            Self::Unit(name) => format!("test -s {}", hold(name)),
        }
    }

    pub fn start(&self) -> String {
        match self {
            Self::Pod(file) => put_back(file),
            // The unit has `Type=notify`, and etcd is only ready once a majority runs.
            Self::Unit(name) => format!(
                "{{ test ! -e {hold} || mv {hold} {hold}.off; }} && systemctl daemon-reload && systemctl start --no-block {}",
                unit(name),
                hold = hold(name)
            ),
        }
    }

    /// Starts the API server, if [`Control::stop`] has stopped one. A node of an external etcd has none.
    pub fn start_api_server(&self) -> Option<String> {
        matches!(self, Self::Pod(_))
            .then(|| format!("{{ test ! -e {ASIDE}/{API_SERVER} || {}; }}", put_back(API_SERVER)))
    }
}

fn moved(file: &str, from: &str, to: &str) -> String {
    format!("test ! -e {from}/{file} || mv -b {from}/{file} {to}/", file = quote(file))
}

fn put_back(file: &str) -> String {
    format!("{{ test -e {ACTIVE}/{file} || mv {ASIDE}/{file} {ACTIVE}/; }}", file = quote(file))
}

/// The name of a unit as a word. A shell refuses that of an unknown one until the user has set the variable.
fn unit(name: &Option<String>) -> String {
    name.as_ref().map_or_else(|| "\"${UNIT:?}\"".to_owned(), quote)
}

fn hold(name: &Option<String>) -> String {
    format!("/etc/systemd/system/{}.service.d/zz-restore.conf", unit(name))
}
