//! Waits for etcd and the API server, and finds out why they do not come up.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use etcdsnap_engine::{
    internal::node::{ApiServer, StaticPod},
    progress::Progress as _,
};

use super::{
    Host,
    observation::{ControlPlane, ControlPlaneTroubleKind, ProcessExit, Reply},
    observe::control_plane,
    systemd,
};
use crate::live::ProbeError;

/// How long a server that runs may take. etcd reads its whole db first, and a learner must receive it.
pub(super) const LONG: Duration = Duration::from_secs(300);
/// How long the kubelet may take to create a container, with a pull of its image.
const CREATION: Duration = Duration::from_secs(90);
/// How long the kubelet gets to create a container before its log is searched for a failed pull.
const FIRST_PULL: Duration = Duration::from_secs(3);
/// How long to wait for other nodes that somebody starts at the same time.
const TOGETHER: Duration = Duration::from_secs(15);

impl Host<'_> {
    /// Repeats `look` until it gives a result. It gets the time since the first look.
    pub(super) fn until<T>(
        &self,
        mut look: impl FnMut(Duration) -> Result<Option<T>>,
    ) -> Result<T> {
        let began = Instant::now();
        loop {
            self.context.ui.go_on()?;
            if let Some(found) = look(began.elapsed())? {
                return Ok(found);
            }
            std::thread::sleep(Duration::from_millis(100) + began.elapsed() / 100);
        }
    }

    /// Waits until etcd has a leader, or answers as a learner. Returns `None` if it runs, but too few other voters do. `old` are the ids of the containers
    /// from before its start.
    pub(super) fn await_etcd(&self, old: &[String]) -> Result<Option<Reply>> {
        let mut refusals = 0;
        self.until(|waited| {
            match self.local_member().map(|it| Reply::Status(it.status.into())) {
                Ok(reply) if reply.status_if_serving().is_some() || reply.is_learner() => {
                    return Ok(Some(Some(reply)));
                }
                Err(ProbeError::Learner) => {
                    return Ok(Some(Some(Reply::Silent(ProbeError::Learner))));
                }
                // A server that ends during a handshake looks the same once.
                Err(ProbeError::Certificates(why)) if refusals > 2 => {
                    bail!("etcd is running, but cannot be checked: {why}")
                }
                Err(ProbeError::Certificates(_)) => refusals += 1,
                _ => {}
            }
            match (&self.node.unit, self.etcd_pod()) {
                (Some(unit), _) if systemd::has_ended(unit)? => {
                    bail!("etcd {}", describe_exit(self.last_exit(), &systemd::log(unit)?))
                }
                (_, Some(pod)) => self.require_alive(pod, old, waited, 1)?,
                _ => {}
            }
            if waited > TOGETHER && self.awaits_others()? {
                return Ok(Some(None));
            }
            if waited > LONG {
                bail!("etcd has no leader after {LONG:?}: {}", reason(&self.log()?));
            }
            Ok(None)
        })
    }

    fn awaits_others(&self) -> Result<bool> {
        let data = self.data()?;
        let others = data.others.unwrap_or_default();
        let can_vote = |url: &String| {
            self.dialer.is_listening(url) && self.dialer.outdated_certificate(url).is_none()
        };
        let up = others.iter().filter(|it| it.peer_urls.iter().any(can_vote));
        Ok(data.is_running && 2 * up.count() < others.len())
    }

    /// Returns whether the API server is ready, or answers without telling us.
    pub(super) fn await_api_server(
        &self,
        pod: &StaticPod,
        server: &ApiServer,
        old: &[String],
    ) -> Result<bool> {
        self.until(|waited| {
            match control_plane::readiness(self, server).map(|(status, _)| status) {
                Ok(200) => Ok(Some(true)),
                // While it starts, it knows no roles yet.
                Ok(401 | 403) if waited > CREATION => Ok(Some(false)),
                _ if waited > LONG => bail!(
                    "the API server is not ready after {LONG:?}: {}",
                    reason(&self.log_of(pod)?)
                ),
                // One end may be due to an election.
                _ => self.require_alive(pod, old, waited, 2).map(|()| None),
            }
        })
    }

    /// Waits until the check of the control plane finds no trouble.
    pub(super) fn await_control_plane(&self, old: &[String]) -> Result<ControlPlane> {
        self.until(|waited| {
            let is_late = waited > 2 * CREATION;
            if is_late || !control_plane::is_starting(self) {
                let found = control_plane::check(self);
                let Some(trouble) = &found.trouble else { return Ok(Some(found)) };
                if trouble.kind != ControlPlaneTroubleKind::ComponentDown || is_late {
                    bail!("{}", trouble.cause);
                }
            }
            let mut clients = self.node.kubelet.iter().flat_map(|it| &it.clients);
            clients.try_for_each(|pod| self.require_alive(pod, old, waited, 2)).map(|()| None)
        })
    }

    /// Fails if `pod` has had that many `failures` since its start, or gets no container.
    fn require_alive(
        &self,
        pod: &StaticPod,
        old: &[String],
        waited: Duration,
        failures: usize,
    ) -> Result<()> {
        let (pods, name) = (self.pods()?, &pod.name);
        let mut new = pods.containers()?;
        new.retain(|(of, container)| {
            of == name && (container.runs() || !old.contains(&container.id))
        });
        match new.last() {
            Some((_, last)) if new.len() >= failures && pods.failure_of(last).is_some() => {
                bail!("{name} {}", describe_exit(pods.failure_of(last), &pods.log(last)?))
            }
            None if waited > FIRST_PULL => {
                let log = systemd::log("kubelet")?;
                let mut of_pod = log
                    .lines()
                    .filter(|it| it.contains("Error syncing pod") && it.contains(name.as_str()));
                // The line may be from before somebody imported the image.
                if let Some(image) = of_pod.clone().filter_map(named_image).next_back()
                    && pods.lacks_image(image)
                {
                    bail!(
                        "{name} requires the image {image}, which is not on this node and could not be pulled by the kubelet. Pull or import the image"
                    );
                }
                if waited > CREATION || (waited > TOGETHER && systemd::keeps_failing("kubelet")?) {
                    let why = reason(of_pod.next_back().unwrap_or(&log));
                    bail!("the kubelet is not starting {name}: {why}");
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn etcd_pod(&self) -> Option<&StaticPod> {
        self.node.kubelet.as_ref()?.etcd.as_ref()
    }

    /// How etcd's last process has failed, if it has and that is known.
    pub(super) fn last_exit(&self) -> Option<ProcessExit> {
        if let Some(unit) = &self.node.unit {
            return systemd::last_exit(unit).ok()?;
        }

        let name = &self.etcd_pod()?.name;
        let pods = self.pods().ok()?;
        let (_, last) = pods.containers().ok()?.into_iter().rfind(|(pod, _)| pod == name)?;
        pods.failure_of(&last)
    }

    /// The end of the log of etcd's last run.
    pub fn log(&self) -> Result<String> {
        match &self.node.unit {
            Some(unit) => systemd::log(unit),
            None => self.log_of(self.etcd_pod().context("no pod")?),
        }
    }

    pub fn log_of(&self, pod: &StaticPod) -> Result<String> {
        let pods = self.pods()?;
        let last = pods.containers()?.into_iter().rfind(|(name, _)| *name == pod.name);
        pods.log(&last.with_context(|| format!("{} has no container", pod.name))?.1)
    }
}

/// The image that a line of the kubelet's log names. Each layer of the error escapes its quotes once more.
fn named_image(line: &str) -> Option<&str> {
    line.split(" image ")
        .skip(1)
        .find_map(|rest| rest.trim_start_matches('\\').strip_prefix('"')?.split(['\\', '"']).next())
}

/// Repeats `read` for a few seconds, as long as something disturbs it that may pass, such as etcd's writes.
pub fn retry<T, E>(
    mut read: impl FnMut() -> Result<T, E>,
    is_disturbed: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let end = Instant::now() + Duration::from_secs(5);
    loop {
        match read() {
            Err(error) if is_disturbed(&error) && Instant::now() < end => {
                std::thread::sleep(Duration::from_millis(50));
            }
            result => return result,
        }
    }
}

/// Says how and why a program has ended, as the rest of a sentence that begins with its name.
fn describe_exit(exit: Option<ProcessExit>, log: &str) -> String {
    const ROUTINE: [&str; 4] = [r#""level":"info""#, " I | ", " N | ", " INFO: "];

    let how = match exit {
        Some(exit) if exit.was_killed() => return exit.to_string(),
        Some(exit) => exit.to_string(),
        None => "has exited".to_owned(),
    };
    match ROUTINE.iter().any(|sign| fatal_or_last_line(log).contains(sign)) {
        true => format!("{how}, and its log does not end with an error"),
        false => format!("{how}: {}", reason(log)),
    }
}

fn fatal_or_last_line(log: &str) -> &str {
    const FATAL: [&str; 10] = [
        r#""level":"fatal""#,
        r#""level":"panic""#,
        " C | ",
        "panic: ",
        "fatal error: ",
        "Error: ",
        "flag provided but",
        " for flag -",
        "failed to verify flags",
        "\"command failed\"",
    ];
    let fatal = FATAL.iter().find_map(|sign| log.lines().rfind(|line| line.contains(sign)));
    fatal
        .or_else(|| log.lines().rfind(|line| !line.trim().is_empty()))
        .unwrap_or("its log is empty")
}

/// The message in a log that says why its program ended, or else the last one.
pub fn reason(log: &str) -> String {
    const LONGEST: usize = 400;
    let line = fatal_or_last_line(log);
    let fields: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let told = Vec::from_iter(["msg", "error"].iter().filter_map(|field| fields[field].as_str()))
        .join(": ");
    if told.is_empty() { line } else { &told }.chars().take(LONGEST).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_is_found_in_each_error_of_the_kubelet() {
        for line in [
            r#"err="failed to \"StartContainer\" for \"etcd\" with ErrImagePull: \"failed to pull and unpack image \\\"a/b:1\\\": failed""#,
            r#"err="failed with ImagePullBackOff: \"Back-off pulling image \\\"a/b:1\\\"\"" pod="kube-system/etcd-cp1""#,
            r#"err="no image found: failed to get sandbox image \\\"a/b:1\\\": failed to pull""#,
        ] {
            assert_eq!(named_image(line), Some("a/b:1"), "{line}");
        }
        assert_eq!(named_image(r#"err="CrashLoopBackOff" pod="kube-system/etcd-cp1""#), None);
    }

    #[test]
    fn the_reason_is_not_the_end_of_a_stack_trace() {
        let json = r#"{"level":"fatal","msg":"discovery failed","error":"no space left","stacktrace":"main"}"#;
        assert_eq!(reason(&format!("start\n{json}\nexit\n")), "discovery failed: no space left");
        assert_eq!(
            reason("start\npanic: freepages\n\ngoroutine 1\n\tdb.go:12\n"),
            "panic: freepages"
        );
        assert_eq!(reason("start\nlast words\n\n"), "last words");
    }
}
