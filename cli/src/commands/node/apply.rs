//! `restore --apply` and `recover --apply`: make this node a cluster of its own, with new data.

use anyhow::{Context as _, Result, bail, ensure};
use etcdsnap_engine::{
    finding::{Code, Severity, counted},
    jobs::node::{Data, Goal, NewerWrites, Node, Order, Phase, Voter},
    jobs::node_files::Placement,
};

use super::{
    machine,
    next_data::{NextData, Source},
};
use crate::{
    again,
    args::{Apply, Connection},
    context::Context,
    exit::Answer,
    node::{Console, Host, Journal, Run, Staging, fingerprint},
    output::{self, for_terminal},
};

/// One run of `--apply`.
struct Applying<'h> {
    host: &'h Host<'h>,
    console: Console<'h>,
    source: Source<'h>,
    flags: &'h Apply,
    placement: Option<&'h Placement<'h>>,
}

/// Checks all that it can, shows the plan, asks, and executes it.
pub fn apply(context: &Context, connection: &Connection, source: Source<'_>) -> Result<Answer> {
    let (flags, manifest, owner, is_dry_run) = source.flags();
    let console = || Console::new(context, flags.yes, is_dry_run);
    let files;
    let (mut host, placement) = match source.with_node_files() {
        Some(args) => {
            files = machine::read(context, console()?, args)?;
            if args.machine.files_only {
                return machine::place_only(context, console()?, args, &files);
            }
            machine::require_usable(&files)?;
            let allowed = &args.machine.allow_path;
            let host =
                Host::of(context, connection, Node::in_files(&files, allowed)?, !is_dry_run)?;
            (host, Some(files.plan("/".as_ref(), allowed)?))
        }
        None => {
            let chosen = (manifest.map(AsRef::as_ref), flags.unit.as_deref());
            (Host::find(context, connection, chosen, !is_dry_run)?, None)
        }
    };
    if let Some((given, needed)) = owner.zip(host.node.owner.filter(|it| it.uid != 0)) {
        ensure!(
            given.uid == needed.uid,
            "etcd runs as user {}, who must own the data: leave out --owner",
            needed.uid
        );
    }
    host.node.owner = owner.or(host.node.owner);
    let (host, console) = (&host, console()?);
    host.require_control()?;
    host.require_exchangeable()?;
    console.say("node: ", &host.describe());

    let applying = Applying { host, console, source, flags, placement: placement.as_ref() };
    let (last, request) = (Journal::read(&host.node)?, source.request()?);
    match last {
        Some(last) if applying.resumes(&last, &request)? => {
            require_others_still_stopped(host, &last)?;
            last.losses.iter().for_each(|loss| console.say("accepted: ", loss));
            Run::resumed(host, console, last)
                .placing(applying.placement)
                .agreed()?
                .finish_with(&mut |journal| applying.confirm(journal))
        }
        last => {
            if let Some(last) =
                last.as_ref().filter(|it| it.request == request && it.phase == Phase::Finished)
            {
                console.say(
                    "warning: ",
                    &format!(
                        "the same command of {} has finished; this one exchanges the data again",
                        last.began
                    ),
                );
            }
            applying.begin(Journal::new(host, last.as_ref(), Goal::NewCluster, request)?)
        }
    }
}

/// Refuses to start the new cluster of an interrupted run beside a member of the old one.
pub(super) fn require_others_still_stopped(host: &Host<'_>, journal: &Journal) -> Result<()> {
    let is_exchanged = journal.phase == Phase::Exchanged;
    if journal.goal != Goal::NewCluster || (is_exchanged && host.is_serving()) {
        return Ok(());
    }
    let rejoined = host.data()?.others.filter(|_| is_exchanged).unwrap_or_default();
    require_silence(
        host,
        journal.others.iter().filter(|url| !rejoined.iter().any(|it| it.peer_urls.contains(url))),
    )
}

fn require_silence<'u>(host: &Host<'_>, urls: impl IntoIterator<Item = &'u String>) -> Result<()> {
    match urls.into_iter().find(|url| host.dialer.is_listening(url)) {
        Some(url) => bail!(
            "another member answers at {url}, and this command would make a second cluster. Run `etcdsnap node stop` on every other \
             node; or, if they have the right data and a majority, `etcdsnap node rejoin` here"
        ),
        None => Ok(()),
    }
}

impl Applying<'_> {
    fn resumes(&self, last: &Journal, request: &[String]) -> Result<bool> {
        let node = &self.host.node;
        Ok(last.request == request
            && match last.phase {
                // The input may be gone after a power cut. What depends on the node's own data is decided again.
                Phase::Planned => {
                    let staged = etcdsnap_engine::datadir::raft_identity(
                        &node.staging_dir().join("member/wal"),
                    );
                    self.host.is_held()
                        && !self.source.reads_own(self.host)
                        && staged.is_some_and(|it| Some(it.cluster) == last.cluster_id)
                }
                // The new data may have been wiped since.
                Phase::Exchanged => self.host.data()?.cluster == last.cluster_id,
                _ => last.is_under_way(request),
            })
    }

    fn begin(&self, mut journal: Journal) -> Result<Answer> {
        let Self { host, console, source, flags, placement } = *self;
        if placement.is_none() {
            host.require_certificates()?;
        }
        let (data, own) = (host.data()?, host.own().ok());
        let others = host.other_voters(&data, own.as_ref());
        journal.others =
            others.iter().flat_map(|it| it.peer_urls.clone()).chain(host.named_others()).collect();
        require_silence(host, &journal.others)?;
        self.require_flag(&others, "this node")?;
        if data.others.is_none() && own.is_none() && !flags.others_stopped {
            console.say("warning: ", "this node's files do not show whether it had other members. If any still run, use `etcdsnap node rejoin` instead");
        }
        // An open connection would delay the stop.
        let served = own.map(|own| own.revision);
        journal.highest_revision = journal.highest_revision.max(served.unwrap_or_default());
        journal.flags = again::given(
            &[
                "--identity",
                "--wal-dir",
                "--source-wal-dir",
                "--max-unpacked",
                "--allow-path",
                "--node-files-sha256",
            ],
            &["--skip-hash-check", "--others-stopped", "--accept-loss"],
        );

        let reads_own = source.reads_own(host);
        let is_preview = reads_own && data.is_running;
        ensure!(
            !is_preview || !source.inputs().contains(&"-".into()),
            "standard input cannot be read again once etcd has stopped: save it to a file"
        );
        let staging = (!console.is_dry_run)
            .then(|| Staging::begin(&host.node, source.inputs()))
            .transpose()?;
        let before = fingerprint(&host.node)?;
        let mut order = Order::default();
        (order.revision, order.earlier_revision) =
            (served.or(data.revision), journal.highest_revision);
        order.restore.dry_run = console.is_dry_run || is_preview;
        let mut next = source.stage(host, &order)?;
        if let Some(next) = &mut next {
            self.require_flag(
                &host.node.others(next.staged.voters.clone(), data.member),
                "an input",
            )?;
            next.losses.extend(served.and_then(|revision| {
                unsaved(host, &data, revision, next.staged.restored.source_revision)
            }));
        }
        let next = next.filter(|next| !next.is_partial);
        let newer_writes = match &next {
            Some(next) => {
                self.show(next);
                adopt(&mut journal, next);
                self.show_set_aside(&data, served, next)
            }
            None => {
                console.say(
                    "new data: ",
                    "the best state once etcd has stopped; etcd writes too often for a preview",
                );
                None
            }
        };
        if host.node.release.is_none() {
            console.say("warning: ", "the settings show no release of etcd from 3.4 to 3.7, so it is unknown whether it starts on this data");
        }
        let fits =
            next.iter().flat_map(|it| &it.staged.fit).all(|it| it.severity != Severity::Damage);
        ensure!(
            journal.losses.is_empty() || flags.accept_loss || console.is_dry_run,
            if fits { UNACCEPTED } else { MISFIT }
        );

        let mut run = Run::exchange(host, console, journal).placing(placement).agreed()?;
        staging.into_iter().for_each(Staging::keep);
        run.newer_writes = newer_writes;
        order.restore.dry_run = false;
        run.finish_with(&mut |journal| {
            if reads_own && (is_preview || next.is_none() || fingerprint(&host.node)? != before) {
                self.decide_again(journal, &order, next.as_ref())?;
            }
            self.confirm(journal)
        })
    }

    /// Silence never proves a stop, so only the user can vouch for other voters.
    fn require_flag(&self, others: &[Voter], lister: &str) -> Result<()> {
        let names = Vec::from_iter(others.iter().map(|voter| voter.name.as_str())).join(", ");
        ensure!(
            others.is_empty() || self.flags.others_stopped,
            "{lister} lists other voters ({names}), and the new cluster has this node alone. Run `etcdsnap node stop` on each that still \
             exists, and add --others-stopped"
        );
        Ok(())
    }

    /// Writes the state of the stopped node. The user has agreed to the state `shown`.
    fn decide_again(
        &self,
        journal: &mut Journal,
        order: &Order,
        shown: Option<&NextData>,
    ) -> Result<()> {
        let host = self.host;
        Staging::begin(&host.node, &[])?.keep();
        let next = self.source.stage(host, order)?.context("the data still changes")?;
        self.require_flag(
            &host.node.others(next.staged.voters.clone(), host.data()?.member),
            "an input",
        )?;
        let is_worse = next.losses.iter().any(|loss| !journal.losses.contains(loss));
        if is_worse || shown.is_none() {
            self.show(&next);
        }
        if is_worse {
            let is_covered = self.flags.accept_loss
                && shown.is_none_or(|shown| next.kinds.is_subset(&shown.kinds));
            ensure!(
                is_covered || !self.console.has_agreed,
                "the stopped node shows a loss or a doubt that the plan did not name"
            );
            self.console.ask()?;
        }
        adopt(journal, &next);
        Ok(())
    }

    /// Repeats the checks whose answers may have changed while the user read the plan.
    fn confirm(&self, journal: &mut Journal) -> Result<String> {
        let data = self.host.data()?;
        let others = self.host.other_voters(&data, None);
        self.require_flag(&others, "this node")?;
        let new = Vec::from_iter(
            others
                .into_iter()
                .flat_map(|it| it.peer_urls)
                .filter(|url| !journal.others.contains(url)),
        );
        journal.others.extend(new);
        require_silence(self.host, &journal.others)?;
        ensure!(
            data.revision < Some(journal.revision),
            "this node has got other data since the plan was made"
        );
        Ok(format!("the plan holds: the new cluster begins at revision {}", journal.revision))
    }

    fn show(&self, next: &NextData) {
        let (console, restored) = (self.console, &next.staged.restored);
        let (keys, size) =
            (counted(restored.keys, "key", "keys"), output::bytes(restored.db_bytes));
        console.say(
            "new data: ",
            &format!("revision {} of {}; {keys}, {size}", next.staged.revision, next.origin),
        );
        console.say(
            "new cluster: ",
            &format!("this node alone, with a new id, from revision {}", restored.revision),
        );
        let findings = next
            .warnings
            .iter()
            .chain(restored.findings.iter().filter(|it| it.severity == Severity::Warning));
        for finding in findings.filter(|it| it.code != Code::Running) {
            console.say("warning: ", &finding.message);
        }
        if let Some(content) = restored.v2.content() {
            console
                .say("warning: ", &format!("the new cluster does not get {content} of the v2 API"));
        }
        next.losses.iter().for_each(|loss| console.say("loss or doubt: ", loss));
    }

    /// Names the writes of this node that the next data lacks. For the newest state of a recovery, its ledger has done so.
    fn show_set_aside(
        &self,
        data: &Data,
        served: Option<i64>,
        next: &NextData,
    ) -> Option<NewerWrites> {
        const NAMED: usize = 5;
        let (host, revision) = (self.host, next.staged.revision);
        if (self.source.reads_own(host) && revision == next.staged.restored.source_revision)
            || !(data.has_db || data.has_log)
        {
            return None;
        }
        let newer = host.node.newer_writes(revision, &host.reading, &host.context.ui);
        let line = match (&newer, served.or(data.revision)) {
            (Some(newer), _) if newer.writes == 0 => format!(
                "this node's data at revision {}, which shows no write after revision {revision}",
                newer.revision
            ),
            (Some(newer), _) => format!(
                "this node's data at revision {}, with at least {} to {}: {}{}",
                newer.revision,
                counted(newer.writes, "newer write", "newer writes"),
                counted(newer.keys_written, "key", "keys"),
                Vec::from_iter(newer.keys.iter().take(NAMED).map(|key| for_terminal(&key.0)))
                    .join(" "),
                if newer.keys.len() > NAMED { " …" } else { "" }
            ),
            (None, Some(own)) => format!(
                "this node's data at revision {own} or later; its newer writes could not be counted"
            ),
            (None, None) => {
                "this node's data, which is damaged; `recover --apply` may keep its newer writes"
                    .to_owned()
            }
        };
        self.console.say("sets aside: ", &line);
        newer
    }
}

pub(super) const MISFIT: &str = "the node's CA or keys do not fit the data, so nothing was changed: bring back the right ones, as `restore --node-files` does from a backup that has them, or add --accept-loss";
const UNACCEPTED: &str = "the new data has a loss or a doubt, so nothing was changed: name more inputs, or add --accept-loss";

fn adopt(journal: &mut Journal, next: &NextData) {
    let restored = &next.staged.restored;
    (journal.cluster_id, journal.revision) = (Some(restored.cluster_id), restored.revision);
    journal.losses.clone_from(&next.losses);
}

/// A server goes on with files that were deleted. They are gone once it stops, and nothing can set them aside.
fn unsaved(host: &Host<'_>, data: &Data, served: i64, kept: i64) -> Option<String> {
    (!data.has_db && served > kept).then(|| {
        format!(
            "etcd serves revision {served} from a db that is not in {}: if that was deleted, its stop ends the writes after revision {kept}. \
             `etcdsnap save --endpoints` still gets them",
            host.node.data_dir.display()
        )
    })
}
