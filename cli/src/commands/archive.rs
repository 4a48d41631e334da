//! `archive`: writes a continuous archive until a signal stops the command.

use std::{
    sync::mpsc::{RecvTimeoutError, channel},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    archive::Recipients,
    jobs::archive::{Event, Incident, Monitor, Options, archive},
    progress::Progress as _,
};

use super::Context;
use crate::{
    args::{self, Connection, Reading},
    exit::{Answer, engine_sentence, say},
    input,
    live::{Session, listen},
    output::escape,
};

/// How long requests to an object store may continue after the signal. Kubernetes kills a container
/// after 30 seconds.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(15);
/// How often to check whether a signal has arrived.
const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the archiver, and reports its events on standard error. `--quiet` leaves only the warnings.
pub fn run(context: &Context, args: &args::Archive, connection: &Connection) -> Result<Answer> {
    let mut options = Options::default();
    options.reading =
        input::options(context, &Reading { wal_dir: args.wal_dir.clone(), ..Reading::default() })?;
    options.recipients =
        (!args.encrypt.is_empty()).then(|| Recipients::parse(&args.encrypt)).transpose()?;
    (options.interval, options.base_every, options.keep) =
        (args.interval, args.base_every, args.keep);
    (options.metrics, options.labels) = (args.metrics.clone(), args.metrics_label.clone());
    (options.standby, options.accepted_cluster) = (args.standby, args.accept_cluster);
    options.released_histories.clone_from(&args.release_history);

    let member = Session::new(context, connection)?;
    ensure!(
        member.has_one_endpoint(),
        "multiple endpoints were specified: pass only the endpoint of the member that uses this data dir"
    );

    let listening = args.listen_metrics.map(|address| {
        listen(address, options.monitor.insert(Monitor::default()).clone()).with_context(|| {
            format!(
                "cannot listen on {address}: --listen-metrics requires a free port on this machine"
            )
        })
    });
    let _listening = listening.transpose()?.inspect(|listening| {
        context.warn(&format!("serving /metrics and /health at http://{}", listening.address));
    });

    let print_event = |event: Event<'_>| match event {
        Event::Note(text) => context.warn(text),
        Event::Alert(text) => say(&escape(&format!("warning: {text}"))),
        Event::Trouble(work, error) => say(&escape(&format!(
            "warning: {work} failed and will be retried: {}",
            engine_sentence(error)
        ))),
        Event::Incident(Incident::OtherCluster { cluster, .. }) => say(&format!(
            "if this cluster has replaced the one that was being archived and should use the same archive, add --accept-cluster {cluster}"
        )),
        Event::Incident(Incident::HistoryKept { history, .. }) => say(&format!(
            "when you no longer need to restore from timeline {history} and want --keep to remove it, add --release-history {history}"
        )),
        _ => {}
    };

    std::thread::scope(|scope| {
        // This thread ends the transfers when the grace period is over. It exits when `archive`
        // returns, because that drops the sender.
        let (_running, ended) = channel::<()>();
        scope.spawn(move || {
            let mut interrupted_at = None;
            while ended.recv_timeout(SIGNAL_POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if context.ui.interrupted() {
                    context.ui.allow_transfers(
                        interrupted_at.get_or_insert_with(Instant::now).elapsed() < SHUTDOWN_GRACE,
                    );
                }
            }
        });
        archive(&args.path, &args.dest, &member, &options, &context.ui, &print_event)
    })?;
    context.warn("stopped");
    Ok(Answer::success(""))
}
