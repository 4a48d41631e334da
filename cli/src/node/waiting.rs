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

/// How long a running server may take to become ready. etcd reads its whole db first, and a learner
/// must receive it.
pub(super) const START_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the kubelet may take to create a container, with a pull of its image.
const CREATION_TIMEOUT: Duration = Duration::from_secs(90);
/// How long the kubelet gets to create a container before its log is searched for a failed pull.
const PULL_CHECK_DELAY: Duration = Duration::from_secs(3);
/// How long to wait for other nodes that somebody starts at the same time.
const PEER_START_GRACE: Duration = Duration::from_secs(15);

impl Host<'_> {
    /// Repeats `attempt` until it returns a value or fails, or the user interrupts. `attempt` gets
    /// the time since its first call.
    pub(super) fn poll<T>(
        &self,
        mut attempt: impl FnMut(Duration) -> Result<Option<T>>,
    ) -> Result<T> {
        let began = Instant::now();
        loop {
            self.context.ui.go_on()?;
            if let Some(found) = attempt(began.elapsed())? {
                return Ok(found);
            }
            std::thread::sleep(Duration::from_millis(100) + began.elapsed() / 100);
        }
    }

    /// Waits until etcd has a leader, or answers as a learner. Returns `None` if it runs, but too
    /// few other voters do. `old_containers` are the ids of the containers from before its start.
    pub(super) fn await_etcd(&self, old_containers: &[String]) -> Result<Option<Reply>> {
        let mut tls_failures = 0;
        self.poll(|waited| {
            match self.local_member().map(|it| Reply::Status(it.status.into())) {
                Ok(reply) if reply.status_if_serving().is_some() || reply.is_learner() => {
                    return Ok(Some(Some(reply)));
                }
                Err(ProbeError::Learner) => {
                    return Ok(Some(Some(Reply::Silent(ProbeError::Learner))));
                }
                // A server that exits during a handshake gives this error too, so it must recur.
                Err(ProbeError::Certificates(why)) if tls_failures > 2 => {
                    bail!("etcd is running, but cannot be checked: {why}")
                }
                Err(ProbeError::Certificates(_)) => tls_failures += 1,
                _ => {}
            }

            match (&self.node.unit, self.etcd_pod()) {
                (Some(unit), _) if systemd::has_ended(unit)? => {
                    bail!("etcd {}", describe_exit(self.last_exit(), &systemd::log(unit)?))
                }
                (_, Some(pod)) => self.require_alive(pod, old_containers, waited, 1)?,
                _ => {}
            }

            if waited > PEER_START_GRACE && self.lacks_running_quorum()? {
                return Ok(Some(None));
            }
            if waited > START_TIMEOUT {
                bail!("etcd has no leader after {START_TIMEOUT:?}: {}", reason(&self.log()?));
            }
            Ok(None)
        })
    }

    /// Returns whether etcd runs, but too few other voters for a quorum are reachable, with a
    /// certificate that is still valid.
    fn lacks_running_quorum(&self) -> Result<bool> {
        let data = self.data()?;
        let others = data.others.unwrap_or_default();
        let is_current = |url: &String| self.dialer.outdated_certificate(url).is_none();
        let running = others.iter().filter(|voter| {
            self.dialer.peer_port(&voter.peer_urls).is_usable()
                && voter.peer_urls.iter().any(is_current)
        });
        Ok(data.is_running && 2 * running.count() < others.len())
    }

    /// Waits for the API server. Returns true once it is ready, or false if it answers, but keeps
    /// denying access to `/readyz`.
    pub(super) fn await_api_server(
        &self,
        pod: &StaticPod,
        server: &ApiServer,
        old_containers: &[String],
    ) -> Result<bool> {
        self.poll(|waited| {
            match control_plane::readiness(self, server).map(|(status, _)| status) {
                Ok(200) => Ok(Some(true)),
                // An early denial means nothing, because a starting API server knows no roles yet.
                Ok(401 | 403) if waited > CREATION_TIMEOUT => Ok(Some(false)),
                _ if waited > START_TIMEOUT => bail!(
                    "the API server is not ready after {START_TIMEOUT:?}: {}",
                    reason(&self.log_of(pod)?)
                ),
                // One exit is tolerated, because it may be due to an election.
                _ => self.require_alive(pod, old_containers, waited, 2).map(|()| None),
            }
        })
    }

    /// Waits until the check of the control plane finds no trouble. Only a component that is down
    /// is given time; any other trouble fails at once.
    pub(super) fn await_control_plane(&self, old_containers: &[String]) -> Result<ControlPlane> {
        self.poll(|waited| {
            let is_late = waited > 2 * CREATION_TIMEOUT;
            if is_late || !control_plane::is_starting(self) {
                let state = control_plane::check(self);
                let Some(trouble) = &state.trouble else { return Ok(Some(state)) };
                if trouble.kind != ControlPlaneTroubleKind::ComponentDown || is_late {
                    bail!("{}", trouble.cause);
                }
            }
            let mut clients = self.node.kubelet.iter().flat_map(|it| &it.clients);
            clients
                .try_for_each(|pod| self.require_alive(pod, old_containers, waited, 2))
                .map(|()| None)
        })
    }

    /// Fails if `pod` has had at least `max_attempts` containers since its start and the last one
    /// has failed, or if the kubelet does not create one.
    fn require_alive(
        &self,
        pod: &StaticPod,
        old_containers: &[String],
        waited: Duration,
        max_attempts: usize,
    ) -> Result<()> {
        let (pods, name) = (self.pods()?, &pod.name);
        let mut containers = pods.containers()?;
        containers.retain(|(pod_name, container)| {
            pod_name == name && (container.runs() || !old_containers.contains(&container.id))
        });
        match containers.last() {
            Some((_, last))
                if containers.len() >= max_attempts && pods.failure_of(last).is_some() =>
            {
                bail!("{name} {}", describe_exit(pods.failure_of(last), &pods.log(last)?))
            }
            None if waited > PULL_CHECK_DELAY => {
                let log = systemd::log("kubelet")?;
                let mut pod_errors = log
                    .lines()
                    .filter(|it| it.contains("Error syncing pod") && it.contains(name.as_str()));
                // The line may be from before somebody imported the image.
                if let Some(image) = pod_errors.clone().filter_map(named_image).next_back()
                    && pods.lacks_image(image)
                {
                    bail!(
                        "{name} requires the image {image}, which is not on this node and could not be pulled by the kubelet. Pull or import the image"
                    );
                }
                if waited > CREATION_TIMEOUT
                    || (waited > PEER_START_GRACE && systemd::keeps_failing("kubelet")?)
                {
                    let why = reason(pod_errors.next_back().unwrap_or(&log));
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

    /// Returns how etcd's last process has failed, if it has and that is known.
    pub(super) fn last_exit(&self) -> Option<ProcessExit> {
        if let Some(unit) = &self.node.unit {
            return systemd::last_exit(unit).ok()?;
        }

        let name = &self.etcd_pod()?.name;
        let pods = self.pods().ok()?;
        let (_, last) = pods.containers().ok()?.into_iter().rfind(|(pod, _)| pod == name)?;
        pods.failure_of(&last)
    }

    /// Returns the end of the log of etcd's last run.
    pub fn log(&self) -> Result<String> {
        match &self.node.unit {
            Some(unit) => systemd::log(unit),
            None => self.log_of(self.etcd_pod().context("no pod")?),
        }
    }

    /// Returns the end of the log of the newest container of `pod`.
    pub fn log_of(&self, pod: &StaticPod) -> Result<String> {
        let pods = self.pods()?;
        let last = pods.containers()?.into_iter().rfind(|(name, _)| *name == pod.name);
        pods.log(&last.with_context(|| format!("{} has no container", pod.name))?.1)
    }
}

/// Extracts the image name from an error in the kubelet's log. Each layer of the error escapes its
/// quotes once more.
fn named_image(line: &str) -> Option<&str> {
    line.split(" image ")
        .skip(1)
        .find_map(|rest| rest.trim_start_matches('\\').strip_prefix('"')?.split(['\\', '"']).next())
}

/// Repeats `read` for up to five seconds while it fails with a transient error, such as one that
/// etcd's writes cause.
pub fn retry<T, E>(
    mut read: impl FnMut() -> Result<T, E>,
    is_transient: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let deadline = Instant::now() + Duration::from_secs(5);
    loop {
        match read() {
            Err(error) if is_transient(&error) && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(50));
            }
            result => return result,
        }
    }
}

/// Says how and why a program has ended, as the rest of a sentence that begins with its name.
fn describe_exit(exit: Option<ProcessExit>, log: &str) -> String {
    const ROUTINE_MARKERS: [&str; 4] = [r#""level":"info""#, " I | ", " N | ", " INFO: "];

    let how = match exit {
        Some(exit) if exit.was_killed() => return exit.to_string(),
        Some(exit) => exit.to_string(),
        None => "has exited".to_owned(),
    };
    match ROUTINE_MARKERS.iter().any(|marker| fatal_or_last_line(log).contains(marker)) {
        true => format!("{how}, and its log does not end with an error"),
        false => format!("{how}: {}", reason(log)),
    }
}

/// Returns the last line with the first fatal marker that occurs in `log`, or else its last line
/// that is not empty.
fn fatal_or_last_line(log: &str) -> &str {
    const FATAL_MARKERS: [&str; 10] = [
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
    let fatal =
        FATAL_MARKERS.iter().find_map(|marker| log.lines().rfind(|line| line.contains(marker)));
    fatal
        .or_else(|| log.lines().rfind(|line| !line.trim().is_empty()))
        .unwrap_or("its log is empty")
}

/// Returns the message in a log that says why its program ended, or else the last one. Of a line in
/// JSON, it keeps only `msg` and `error`.
pub fn reason(log: &str) -> String {
    const MAX_CHARS: usize = 400;
    let line = fatal_or_last_line(log);
    let fields: serde_json::Value = serde_json::from_str(line).unwrap_or_default();
    let message =
        Vec::from_iter(["msg", "error"].iter().filter_map(|field| fields[field].as_str()))
            .join(": ");
    if message.is_empty() { line } else { &message }.chars().take(MAX_CHARS).collect()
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
