//! `doctor` without a path: examines this node, and names the cause and one next step. It changes
//! nothing.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    finding::{Code, Severity, counted},
    jobs::doctor::{Options, Verdict},
    progress::Progress as _,
    time::Time,
};
use serde_json::{Value, json};

use crate::{
    args::{self, Connection, Format},
    commands::doctor::{self as path_doctor, CliWords, render},
    context::Context,
    exit::{Answer, Exit},
    node::{
        Diagnosis, Host, Observation,
        observation::{Alternative, FaultKind, Probed},
        observe,
        plan::{
            CheckReport, CheckResult, JournalStatus, ListedAddress, NextStep, NodeAdvice,
            NodeState, ServingPeer, advise, run_health_checks,
        },
    },
    output::{self, Table, Tone, visible, wrapped},
};

/// The time that a starting member usually needs to find a leader.
const STARTUP_TIME: Duration = Duration::from_secs(12);
const CHECK_NETWORK: &str =
    "run doctor on the other nodes. If any is HEALTHY, fix the network and skip the other steps";
const MANUAL_RECOVERY_STEPS: [&str; 4] = [
    "stop every node with `etcdsnap node stop`",
    "copy the data dirs of all nodes to one node",
    "recover on that node with `etcdsnap recover COPY… BACKUP --apply --others-stopped`",
    "rejoin the other nodes, one at a time, with `etcdsnap node rejoin`",
];

/// Everything that `doctor` has found out about this node.
struct Report<'r> {
    host: &'r Host<'r>,
    observation: Observation,
    diagnosis: Diagnosis,
    advice: NodeAdvice,
    checks: Vec<CheckReport>,
}

/// Examines this node, and waits a little if etcd is starting. If k3s or RKE2 manages etcd, it only
/// examines the data dir. Otherwise, the exit code is 0 only if the node is healthy.
pub fn doctor(
    context: &Context,
    connection: &Connection,
    mut args: args::Doctor,
) -> Result<Answer> {
    ensure!(
        args.evidence.wal_dir.is_empty(),
        "--wal-dir requires a data dir argument. Without a path, doctor uses the WAL dir from this node's settings"
    );
    let host = &match Host::find(
        context,
        connection,
        (args.manifest.as_deref(), args.unit.as_deref()),
        false,
    ) {
        Ok(host) => host,
        Err(error) => {
            let managed = super::find_distribution(&error).ok_or_else(|| {
                error.context("no path was specified, so doctor tried to examine etcd on this node")
            })?;
            ensure!(
                managed.data_dir.join("member").exists(),
                "{} has no etcd data in {}. It may be using a different datastore. If the etcd data is lost and other servers are running, see `etcdsnap node rejoin`",
                managed.program,
                managed.data_dir.display()
            );
            (args.evidence.paths, args.manifest) = (vec![managed.data_dir], None);
            return path_doctor::run(context, &args);
        }
    };

    let mut options = Options::default();
    (options.release, options.quota_bytes) = (args.for_etcd, args.evidence.quota_backend_bytes);
    let started = Instant::now();
    let report = loop {
        // The time is checked first: a slow observation may span an election, and must be repeated.
        let is_last_attempt = started.elapsed() > STARTUP_TIME;
        let diagnosis = Diagnosis::new(host, options.clone(), &CliWords(context))?;
        let observation = observe(host, Some(&diagnosis))?;
        let advice = advise(&observation, &host.request);
        if advice.state != NodeState::Starting || is_last_attempt || context.ui.interrupted() {
            let checks = run_health_checks(&observation, &host.request);
            break Report { host, observation, diagnosis, advice, checks };
        }
        std::thread::sleep(Duration::from_secs(1));
    };

    let NodeAdvice { state, cause, step, .. } = &report.advice;
    let fields = [
        ("State", state.name()),
        ("Cause", shorten(cause)),
        ("Command", step.command().unwrap_or_default()),
    ];
    let text = match (context.global.format, &report.diagnosis.0) {
        (Format::Json, _) => output::json(&report.json())?,
        (Format::Fields, _) => output::fields(&fields),
        (Format::Table, _) => Table::of_fields(fields).render(),
        (Format::Simple, Ok(files)) if output::is_verbose() => {
            let files = render(Format::Simple, files, Exit::Success, None)?.text;
            report.text() + &report.checklist() + "\n" + &String::from_utf8_lossy(&files)
        }
        (Format::Simple, _) if output::is_verbose() => report.text() + &report.checklist(),
        (Format::Simple, _) => report.text(),
    };
    Ok(Answer::new(text, Exit::success_if(*state == NodeState::Healthy)))
}

impl Report<'_> {
    /// Formats the state and its cause, the next steps, and then the facts about the node.
    fn text(&self) -> String {
        const MAX_WARNINGS: usize = 3;
        let Self { observation, advice, .. } = self;
        let verdict = match advice.state {
            NodeState::Healthy if self.are_files_unchecked() => "SERVING".to_owned(),
            NodeState::Healthy => output::coloured(&advice.state.title(), Tone::Good),
            state => output::coloured(&state.title(), Tone::Bad),
        };
        let mut text = wrapped(&format!("{verdict}: "), &shorten(&advice.cause));

        let printable = |text: &str| visible(text.as_bytes());
        text += &match (&advice.step, self.unreachable_voters().join(", ")) {
            (NextStep::Manual(task), _) => wrapped("to do by hand: ", &printable(task)),
            (NextStep::Nothing, unreachable) if !unreachable.is_empty() => wrapped(
                "to do: ",
                &format!(
                    "run `etcdsnap doctor` on {}, or on the machine that replaces it",
                    printable(&unreachable)
                ),
            ),
            (NextStep::Nothing, _) if self.are_files_unchecked() => wrapped(
                "to do: ",
                "to check the db, save a snapshot of this member with `etcdsnap save`",
            ),
            (step, _) => {
                output::next_line(&printable(step.command().as_deref().unwrap_or("nothing")))
            }
        };
        text.extend(advice.choices.iter().map(Alternative::lines));
        let without_backup = advice.without_backup.as_deref().map(printable);
        text.extend(without_backup.map(|it| output::command_line("without a backup: ", &it)));
        text.extend(advice.question.map(|question| wrapped("first: ", question)));
        if matches!(advice.step, NextStep::Playbook(_)) {
            text += &wrapped(
                "where: ",
                "run that command on a machine that has Ansible, the etcdsnap package and SSH access to every node. List your backups in the etcd_backups variable, and set credentials in etcd_environment",
            );
            let has_moved = observation.listed_address() == ListedAddress::Changed;
            let steps =
                (!has_moved).then_some(CHECK_NETWORK).into_iter().chain(MANUAL_RECOVERY_STEPS);
            let numbered = (1..).zip(steps).filter(|_| !observation.client.has_playbook);
            text.extend(
                numbered.map(|(number, step)| wrapped("by hand: ", &format!("{number}. {step}"))),
            );
        }

        let etcd = match observation.local_etcd.status() {
            Some(local) => format!(
                "cluster {}, revision {}, {} leader",
                local.cluster,
                local.revision,
                if local.has_leader { "with a" } else { "no" }
            ),
            None if observation.local_etcd.is_port_closed() => match &observation.last_exit {
                Some(exit) => format!("is not listening, and its last process {exit}"),
                None => "is not listening".to_owned(),
            },
            None => "is listening, but does not answer".to_owned(),
        };
        let files = self.diagnosis.0.as_ref().map_or_else(ToString::to_string, |files| {
            let local = files.members.first();
            let keys = local
                .and_then(|it| it.keys)
                .map(|keys| format!(", {}", counted(keys, "key", "keys")));
            let verdict = match local.map_or(Some(files.verdict), |it| it.verdict) {
                Some(Verdict::SalvageOnly) => {
                    "damaged (full recovery requires a backup or another member's data)"
                }
                _ => local.map_or(files.verdict.as_str(), |it| it.verdict_name()),
            };
            verdict.to_owned() + &keys.unwrap_or_default()
        });
        let others = match observation.peers.len() {
            0 => "none known".to_owned(),
            peer_count => {
                format!(
                    "{} of {peer_count} respond and have a leader",
                    observation.serving_peers().count()
                )
            }
        };

        let mut facts = vec![
            ("node: ", self.host.describe()),
            ("etcd: ", etcd),
            ("files: ", files),
            ("others: ", others),
        ];
        match &observation.etcd_log {
            _ if observation.local_etcd.status_if_serving().is_some()
                || observation.is_kept_stopped => {}
            Probed::Known(log) => facts.push(("etcd's output: ", log.reason.clone())),
            Probed::Unknown(why) => facts.push(("etcd's output: ", format!("unknown: {why}"))),
            Probed::Skipped => {}
        }
        if advice.state == NodeState::Healthy {
            let notes = self.diagnosis.findings().filter(|it| it.severity == Severity::Note);
            let bootstrap = notes.filter(|it| it.code == Code::NewlyFounded);
            facts.extend(bootstrap.map(|it| ("note: ", it.message.clone())));

            // The lines for the files and the warnings already cover these two checks.
            let unchecked = self.checks.iter().filter(|check| {
                check.result == CheckResult::NotChecked
                    && !["files", "control-plane"].contains(&check.name)
            });
            facts.extend(
                unchecked
                    .map(|check| ("not checked: ", format!("whether {}", describe_check(check)))),
            );
        }
        facts.extend(self.warnings().into_iter().take(MAX_WARNINGS).map(|it| ("warning: ", it)));
        text + &String::from_iter(facts.iter().map(|(label, fact)| wrapped(label, &shorten(fact))))
    }

    /// Formats the result of each health check, for `--verbose`.
    fn checklist(&self) -> String {
        let line = |check: &CheckReport| {
            let label = match check.result {
                CheckResult::Passed => "  passed       ",
                CheckResult::Failed => "  FAILED       ",
                CheckResult::NotChecked => "  not checked  ",
            };
            wrapped(label, &visible(describe_check(check).as_bytes()))
        };
        "checks:\n".to_owned() + &String::from_iter(self.checks.iter().map(line))
    }

    fn are_files_unchecked(&self) -> bool {
        self.observation.file_diagnosis.known().is_none()
    }

    fn unreachable_voters(&self) -> Vec<String> {
        self.observation.quorum_margin().unwrap_or_default().unreachable_voters
    }

    /// Collects the warnings. Most are only included for a healthy node; one about another etcd, an
    /// old dir or stray data always is.
    fn warnings(&self) -> Vec<String> {
        let (observation, is_healthy) =
            (&self.observation, self.advice.state == NodeState::Healthy);
        let mut warnings = Vec::from_iter(observation.unidentified_peer_urls.first().map(|url| format!("another etcd is connecting to this node but did not return its member list. If that etcd belongs to this node's cluster, add --endpoints {url}")));
        warnings.extend(observation.old_dir_warnings().into_iter().map(|warning| warning.text));

        if is_healthy {
            let latent_faults = observation.faults.iter().filter(|it| {
                matches!(
                    it.kind,
                    FaultKind::UnitCannotStart
                        | FaultKind::BrokenControlPlaneManifest
                        | FaultKind::WrongDataOwner
                )
            });
            warnings.extend(
                latent_faults
                    .map(|it| &it.cause)
                    .chain(&observation.control_plane.unchecked)
                    .cloned(),
            );
            warnings.extend(
                observation
                    .failed_queries()
                    .into_iter()
                    .map(|query| format!("failed to query a member: {}", query.error)),
            );
            let foreign_peers = observation.serving_peers().filter(|other| {
                observation
                    .local_etcd
                    .status()
                    .is_some_and(|local| !local.is_in_cluster_with(other.status))
            });
            warnings.extend(foreign_peers.map(|ServingPeer { peer, status }| {
                format!("{} serves another {}", peer.name, status.describe())
            }));
        }

        let file_warnings = self
            .diagnosis
            .findings()
            .filter(|it| it.severity == Severity::Warning && it.code != Code::Running);
        warnings.extend(
            file_warnings
                .filter(|it| is_healthy || it.code == Code::StrayData)
                .map(|it| it.message.clone()),
        );
        warnings
    }

    fn json(&self) -> Value {
        let Self { observation, advice, .. } = self;
        let journal = match JournalStatus::of(observation) {
            JournalStatus::Abandoned { journal, reason } => Some(journal.abandoned(reason)),
            JournalStatus::Unfinished(_) | JournalStatus::NothingPending => {
                observation.last_data_dir_swap.clone()
            }
        };
        json!({
            "state": advice.state,
            "cause": advice.cause,
            "command": advice.step.command(),
            "task": if let NextStep::Manual(task) = &advice.step { Some(task) } else { None },
            "commandWithoutBackup": advice.without_backup,
            "choices": advice.choices,
            "warnings": self.warnings(),
            "name": observation.settings.name,
            "dataDir": observation.settings.data_dir,
            "walDir": observation.settings.wal_dir,
            "clientUrl": self.host.advertised_url(),
            "hasData": observation.data.has_db || observation.data.has_log,
            "etcdRuns": !observation.local_etcd.is_port_closed(),
            "servesUnsavedDb": observation.serves_unsaved_db(),
            "keysSinceBootstrap": observation.bootstrap_with_client_writes().map(|it| &it.keys),
            "hasLeader": observation.local_etcd.status_if_serving().is_some(),
            "clusterId": observation.cluster(),
            "revision": observation.revision(),
            "voters": observation.voter_count(),
            "silentVoters": self.unreachable_voters(),
            "unasked": Vec::from_iter(observation.failed_queries().iter().map(|query| json!({ "url": query.target, "why": query.error }))),
            "unreachablePeers": Vec::from_iter(observation.peers.iter().filter_map(|peer| {
                let fault = peer.network_fault()?;
                Some(json!({ "name": peer.name, "cause": fault.cause, "task": fault.task }))
            })),
            "unidentifiedCallers": observation.unidentified_peer_urls,
            "oldDirs": Vec::from_iter(observation.old_dirs_to_recover_from().iter().filter(|it| !it.is_file).map(|it| it.path.to_string_lossy())),
            "dbCopies": Vec::from_iter(observation.old_dirs_to_recover_from().iter().filter(|it| it.is_file).map(|it| it.path.to_string_lossy())),
            "oldDirsWritten": observation.old_dirs_to_recover_from().iter().filter(|it| !it.is_file).map(|it| Time::from_seconds(it.modified)).max(),
            "restoredAt": self.host.node.restore_after(Time::from_seconds(0), &self.host.reading).ok().flatten().map(|it| it.time.whole()),
            "listedAddress": observation.listed_address(),
            "otherDirs": Vec::from_iter(observation.old_dirs.iter().map(|dir| json!({
                "path": dir.path.to_string_lossy(),
                "clusterId": dir.cluster,
                "revision": dir.revision,
                "relation": dir.relation,
                "inUse": dir.is_running,
            }))),
            "checks": self.checks,
            "lastExchange": journal,
            "lastExit": observation.last_exit.as_ref().map(|exit| format!("etcd {exit}")),
            "files": self.diagnosis.0.as_ref().ok(),
        })
    }
}

fn describe_check(check: &CheckReport) -> String {
    match &check.detail {
        Some(detail) => format!("{}: {detail}", check.claim),
        None => check.claim.to_owned(),
    }
}

/// Cuts a text after a word, so that a line with its label has at most 200 characters. The JSON has
/// the whole text.
fn shorten(text: &str) -> String {
    const MAX_CHARS: usize = 180;
    let text = visible(text.as_bytes());
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &text[..text[..end].rfind(' ').unwrap_or(end)]),
        None => text,
    }
}
