//! Decides on the cause and the next command.

use std::path::Path;

use etcdsnap_engine::{
    finding::{Code, Severity},
    jobs::node::Phase,
    shell,
};

use super::{Advice, Seen};
use crate::{
    commands::doctor::cause,
    exit::engine_sentence,
    live::Silence,
    node::{Host, Serving, host_of, patiently, reason},
};

/// Where the Debian package has the playbook.
const PLAYBOOK: &str = "/usr/share/doc/etcdsnap/deploy/ansible/recover.yaml";

fn advise(state: &'static str, cause: impl Into<String>, command: String) -> Advice {
    Advice { state, cause: cause.into(), command: Some(command) }
}

impl Seen<'_> {
    pub(super) fn advice(&self) -> Advice {
        let led_own = self.own.as_ref().ok().filter(|own| own.has_leader);
        let known = self.of_machine().or_else(|| self.of_other_cluster());
        known
            .unwrap_or_else(|| led_own.map_or_else(|| self.of_silence(), |own| self.of_server(own)))
    }

    /// What would fail every other command too.
    fn of_machine(&self) -> Option<Advice> {
        let (host, node) = (self.host, &self.host.node);
        let at =
            |error: &etcdsnap_engine::Error| shell::quote(error.path().unwrap_or(&node.data_dir));
        if Host::is_busy() {
            return Some(advise(
                "busy",
                "another etcdsnap is changing this node; ask again when it has ended",
                host.command(["doctor"]),
            ));
        }
        if let Err(error) = node.require_mounted() {
            return Some(advise(
                "not-mounted",
                engine_sentence(&error),
                format!("mount {}", at(&error)),
            ));
        }
        if let Err(error) = node.require_space(None) {
            let largest =
                format!("du -xah \"$(findmnt -no TARGET -T {})\" | sort -h | tail -20", at(&error));
            return Some(advise("disk-full", error.cause().to_string(), largest));
        }
        if let Err(error) = host.require_runtime() {
            let is_crio = node.kubelet.iter().any(|it| it.runtime.contains("crio"));
            let start = format!("systemctl start {}", if is_crio { "crio" } else { "containerd" });
            return Some(advise("runtime", format!("{error:#}"), start));
        }
        if let Some(problem) = host.bad_certificate() {
            let command = match &node.unit {
                None if Path::new("/etc/kubernetes/pki/ca.key").exists() => {
                    format!(
                        "kubeadm certs renew all && {} && {}",
                        host.command(["node", "stop"]),
                        host.command(["node", "start", "--yes"])
                    )
                }
                _ => host.command(["node", "start"]),
            };
            return Some(advise(
                "certificate",
                format!("{problem}; renew it before the start"),
                command,
            ));
        }
        let last = self.journal.as_ref().filter(|last| last.phase != Phase::Finished)?;
        Some(advise(
            "unfinished",
            format!("a command of {} has not finished", last.began),
            last.command(host),
        ))
    }

    /// If the others have a leader, and this node is not with them.
    fn of_other_cluster(&self) -> Option<Advice> {
        let data = &self.data;
        let is_with = |other: &Serving<'_>| match &self.own {
            Ok(own) => own.is_with(other),
            Err(_) => other.counts(data.cluster, data.member) && !self.is_alone(),
        };
        let other = self
            .led
            .iter()
            .max_by_key(|it| it.revision)
            .filter(|_| !self.led.iter().any(is_with))?;
        let (url, own) = (other.remote.url(), self.revision());
        if let Some(own) = own.filter(|own| *own > other.revision) {
            let cause = format!(
                "{url} serves another cluster at revision {}, and this node has revision {own}: stop the other cluster",
                other.revision
            );
            return Some(advise(
                "two-clusters",
                cause,
                shell::line(["ssh", "-t", "--", bare_host(url), "etcdsnap", "node", "stop"]),
            ));
        }
        let (state, what) = match data.has_log {
            false => ("no-data", "this node has lost its data"),
            true if self.is_alone() => ("left-behind", "this node has a cluster of its own"),
            true => {
                ("left-behind", "this node's member was removed, or belongs to an earlier cluster")
            }
        };
        Some(advise(
            state,
            format!("{what}, and the others go on at revision {}", other.revision),
            self.rejoin(Some(other)),
        ))
    }

    /// etcd answers, and has a leader.
    fn of_server(&self, own: &Serving<'_>) -> Advice {
        let (host, node) = (self.host, &self.host.node);
        let alarms = own.status.as_ref().map_or(&[][..], |status| &status.errors);
        let alarm = |name: &str| alarms.iter().find(|alarm| alarm.contains(name));
        let is_alone = own.voters().map_or(self.is_alone(), |all| all.len() == 1);
        let replace = |state, cause: String| match is_alone {
            true => advise(state, cause, host.command(["recover", "--apply"])),
            false => advise(state, cause, self.rejoin(None)),
        };
        if !self.data.has_db || !self.data.has_log {
            let cause = "etcd still serves, but its files are gone".to_owned();
            return if is_alone {
                advise(
                    "no-data",
                    cause + "; save its data before anything stops it",
                    self.save(own),
                )
            } else {
                replace("no-data", cause)
            };
        }
        if own.status.as_ref().is_some_and(|status| status.is_learner) {
            return advise(
                "learner",
                "this member is a learner, which nobody has promoted",
                self.rejoin(None),
            );
        }
        if let Some(damage) = self.damage() {
            return replace("damaged", damage);
        }
        match (alarm("CORRUPT"), alarm("NOSPACE")) {
            (Some(alarm), _) if alarm.contains(&own.member.0.to_string()) => {
                return replace(
                    "alarm",
                    "the alarm CORRUPT says that this member's data differs from the others'"
                        .to_owned(),
                );
            }
            (Some(_), _) => {
                return advise(
                    "alarm",
                    "the alarm CORRUPT stops all requests; run doctor on the other nodes too",
                    "etcdsnap explain 'etcdserver: corrupt cluster'".to_owned(),
                );
            }
            (_, Some(_)) if is_alone => {
                return replace(
                    "alarm",
                    "the db has reached its quota, and the alarm NOSPACE stops all writes"
                        .to_owned(),
                );
            }
            (_, Some(_)) => {
                return advise(
                    "alarm",
                    "a db has reached its quota, and the alarm NOSPACE stops all writes",
                    "etcdsnap explain 'mvcc: database space exceeded'".to_owned(),
                );
            }
            (None, None) => {}
        }
        let waits = node
            .kubelet
            .iter()
            .any(|it| it.clients.iter().any(|pod| pod.file.starts_with(&it.waiting)));
        if host.is_held() || waits {
            return advise(
                "stopped",
                "etcd serves, but a stop or a start of this node has not finished",
                host.command(["node", "start"]),
            );
        }
        if is_alone && self.has_founded_by_itself(own) {
            return self.restore("etcd lacks kubeadm-config, so it has founded an empty cluster");
        }
        if host.lacks_kubelet() {
            return advise(
                "down",
                "etcd serves, but the kubelet does not run",
                "systemctl start kubelet".to_owned(),
            );
        }
        let mut cause = "etcd serves, and has a leader".to_owned();
        if self.files.is_err() {
            cause += "; doctor could not check its files";
        }
        if own.status.is_none() {
            cause += "; doctor could not read its alarms, which may need --user root";
        }
        self.of_api_server().unwrap_or(Advice { state: "healthy", cause, command: None })
    }

    /// kubeadm stores its configuration in every cluster that it founds.
    fn has_founded_by_itself(&self, own: &Serving<'_>) -> bool {
        let node = &self.host.node;
        let manifest = std::fs::read_to_string(&node.manifest).unwrap_or_default();
        let kubelet = node.kubelet.iter().find(|it| it.etcd.iter().any(|pod| pod.name == "etcd"));
        let lease =
            kubelet.and_then(|it| it.api_server.as_ref()?.leases.first()?.rsplit_once("/leases/"));
        let is_restored = self
            .journal
            .iter()
            .any(|last| last.cluster_id == Some(own.cluster) && last.revision <= own.revision);
        manifest.contains("kubeadm.kubernetes.io/")
            && !is_restored
            && lease.is_some_and(|(prefix, _)| {
                own.lacks(&format!("{prefix}/configmaps/kube-system/kubeadm-config"))
            })
    }

    fn of_api_server(&self) -> Option<Advice> {
        let (host, kubelet) = (self.host, self.host.node.kubelet.as_ref()?);
        let Some(pod) = kubelet.clients.iter().find(|pod| pod.is_api_server) else {
            let cause = format!(
                "{} has no manifest of the API server: find it, and put it back",
                kubelet.manifests.display()
            );
            let find = "find / -xdev -name 'kube-apiserver*.yaml*'".to_owned();
            return (!kubelet.clients.is_empty()).then(|| advise("api-server", cause, find));
        };
        let server = kubelet.api_server.as_ref()?;
        let ready = || match host.dialer.readiness(server) {
            Ok(200 | 401 | 403) => Ok(()),
            other => Err(other),
        };
        // It may be starting.
        let (what, command) = match patiently(ready, |_| true).err()? {
            Ok(_) => (
                "is not ready",
                format!("etcdsnap kube check {} --no-wal", shell::quote(&host.node.data_dir)),
            ),
            // This ends its back-off.
            Err(_) => ("does not answer", "systemctl restart kubelet".to_owned()),
        };
        let said = host.log_of(pod).map_or_else(|error| error.to_string(), |log| reason(&log));
        Some(advise(
            "api-server",
            format!("etcd serves, but the API server {what}: {said}"),
            command,
        ))
    }

    /// etcd does not answer, or has no leader.
    fn of_silence(&self) -> Advice {
        let (host, data) = (self.host, &self.data);
        if let Err(Silence::Certificates(why)) = &self.own {
            const EXPORTED: [&str; 3] = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];
            if EXPORTED.iter().any(|name| std::env::var_os(name).is_some()) {
                let again = format!("unset {}; {}", EXPORTED.join(" "), host.command(["doctor"]));
                return advise(
                    "unknown",
                    format!("the exported certificates do not work: {why}"),
                    again,
                );
            }
            return advise(
                "unknown",
                format!("etcd cannot be asked: {why}"),
                host.command(["doctor", "--insecure-skip-tls-verify"]),
            );
        }
        let lacks_entries =
            self.log.as_ref().is_ok_and(|log| log.contains("is out of range [lastIndex"));
        let broken = match self.damage() {
            _ if !data.has_log && data.revision <= Some(1) => {
                Some(("no-data", "this node has lost its data".to_owned()))
            }
            Some(damage) => Some(("damaged", damage)),
            None => lacks_entries.then(|| {
                ("damaged", "this member lacks entries that it has acknowledged".to_owned())
            }),
        };
        let has_others = !self.asked.is_empty() && (!self.is_alone() || lacks_entries);
        match broken {
            Some((state, cause)) if !self.led.is_empty() => {
                advise(state, cause, self.rejoin(self.led.first()))
            }
            Some((_, cause)) if has_others => advise(
                "no-majority",
                format!("the others have no leader, and {cause}"),
                self.playbook(),
            ),
            Some(("no-data", cause)) => self.restore(&cause),
            Some((state, cause)) => {
                let is_enough = self
                    .files
                    .as_ref()
                    .is_ok_and(|it| it.recovery.as_ref().is_some_and(|it| it.is_whole()));
                advise(
                    state,
                    cause,
                    host.command(
                        ["recover"]
                            .into_iter()
                            .chain((!is_enough).then_some("BACKUP"))
                            .chain(["--apply"]),
                    ),
                )
            }
            None if host.is_held() => advise(
                "stopped",
                "`node stop` keeps this node stopped",
                host.command(["node", "start"]),
            ),
            None if !data.is_running => {
                advise("down", "etcd does not run", host.command(["node", "start"]))
            }
            None if host.lacks_kubelet() => {
                advise("down", "the kubelet does not run", host.command(["node", "start"]))
            }
            None if has_others && self.led.is_empty() => advise(
                "no-majority",
                "etcd runs, but too few of the other members do",
                self.playbook(),
            ),
            None => advise(
                "starting",
                "etcd runs, and has no leader yet; if that stays, check the way to its peer port",
                host.command(["doctor"]),
            ),
        }
    }

    /// Whether the data lists this member and no other.
    fn is_alone(&self) -> bool {
        self.data.others.as_ref().is_some_and(Vec::is_empty)
    }

    /// What keeps etcd from starting on its files, or from serving them rightly.
    fn damage(&self) -> Option<String> {
        let hinders =
            [Code::SnapshotAhead, Code::FileOwner, Code::RefusingRelease, Code::NextSegmentMissing];
        let is_down = !self.data.is_running;
        let first = self.findings().find(|it| {
            it.severity == Severity::Damage
                || (is_down && it.severity == Severity::Warning && hinders.contains(&it.code))
        });
        first.map(|finding| cause(finding).message)
    }

    /// For a node that has lost its data, and knows no other member.
    fn restore(&self, cause: &str) -> Advice {
        // A restore beside this node's running cluster would give two.
        if let Some(url) = self.unidentified.first() {
            let cause = format!(
                "{cause}; go on only if {url} is a member of its cluster, and otherwise restore your newest backup"
            );
            return advise("no-data", cause, self.host.command(["doctor", "--endpoints", url]));
        }
        if let Some(dir) = self.host.node.renamed_member() {
            let dir = dir.to_string_lossy();
            let cause = format!(
                "{cause}; {dir} may be its data. If other members still run, give one to `doctor --endpoints` instead"
            );
            return advise("no-data", cause, self.host.command(["restore", &dir, "--apply"]));
        }
        let cause = format!(
            "{cause}; name your newest backup. If other members still run, give one to `doctor --endpoints` instead"
        );
        advise("no-data", cause, self.host.command(["restore", "BACKUP", "--apply"]))
    }

    fn rejoin(&self, other: Option<&Serving<'_>>) -> String {
        let is_needed = |other: &&Serving<'_>| {
            self.needs_endpoint || self.led.iter().any(|it| !it.is_with(other))
        };
        let endpoint = other
            .filter(is_needed)
            .into_iter()
            .flat_map(|other| ["--endpoints", other.remote.url()]);
        self.host.command(["node", "rejoin"].into_iter().chain(endpoint))
    }

    /// Only the data of all nodes shows whether a majority can start.
    fn playbook(&self) -> String {
        let urls = self.host.node.peer_urls.first().into_iter().chain(&self.asked);
        let hosts = String::from_iter(std::collections::BTreeSet::from_iter(
            urls.map(|url| format!("{},", bare_host(url))),
        ));
        shell::line([
            "ansible-playbook",
            &format!("--inventory={hosts}"),
            "-e",
            "etcd_hosts=all",
            PLAYBOOK,
        ])
    }

    /// A flag would conflict with a variable that the user has exported, so this sets the variables.
    fn save(&self, own: &Serving<'_>) -> String {
        let (url, tls) = (own.remote.url(), &self.host.node.certificates);
        let pair =
            tls.clients.first().map(|(certificate, key)| [("CERT", certificate), ("KEY", key)]);
        let files =
            tls.authority.iter().map(|file| ("CACERT", file)).chain(pair.into_iter().flatten());
        let files = files.map(|(name, file)| format!("ETCDCTL_{name}={} ", shell::quote(file)));
        format!(
            "ETCDCTL_ENDPOINTS={} {}etcdsnap save rescued.db",
            shell::quote(url),
            String::from_iter(files)
        )
    }
}

fn bare_host(url: &str) -> &str {
    host_of(url).unwrap_or(url).trim_matches(['[', ']'])
}
