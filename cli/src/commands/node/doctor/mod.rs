//! `doctor` without a path: examines this node, and names the cause and one next command. It changes nothing.

mod advice;
mod shown;

use anyhow::{Result, ensure};
use etcdsnap_engine::{
    finding::Finding,
    jobs::{
        doctor::{self as files, doctor_with},
        node::Data,
    },
};
use serde::Serialize;

use self::shown::short;
use super::callers::{callers, is_related};
use crate::{
    args::{self, Connection, Format},
    commands::doctor::{Told, render},
    context::Context,
    exit::{Answer, Exit, engine_sentence},
    live::Silence,
    node::{Host, Journal, Serving, patiently},
    output::{self, Table},
};

/// All that the node shows.
struct Seen<'h> {
    host: &'h Host<'h>,
    journal: Option<Journal>,
    data: Data,
    own: Result<Serving<'h>, Silence>,
    /// The client URLs of the other members, and those of them that have a leader.
    asked: Vec<String>,
    led: Vec<Serving<'h>>,
    /// The client URLs of callers that name their members only to a user who signs in.
    unidentified: Vec<String>,
    /// Whether `node rejoin` would find no other member by itself.
    needs_endpoint: bool,
    /// The diagnosis of the files, or why there is none.
    files: Result<files::Answer, String>,
    log: Result<String>,
}

/// What is wrong, and what to do.
#[derive(Serialize)]
struct Advice {
    state: &'static str,
    cause: String,
    command: Option<String>,
}

/// The exit code is 0 only if the node is healthy.
pub fn doctor(context: &Context, connection: &Connection, args: &args::Doctor) -> Result<Answer> {
    ensure!(
        args.evidence.wal_dir.is_empty(),
        "--wal-dir needs a path; without one, the node's settings name it"
    );
    let host =
        Host::find(context, connection, (args.manifest.as_deref(), args.unit.as_deref()), false);
    let host = &host.map_err(|error| error.context("without a path, doctor examines this node"))?;
    let seen = Seen::of(host, args)?;
    let advice = seen.advice();
    let command = advice.command.clone().unwrap_or_default();
    let fields =
        [("State", advice.state.to_owned()), ("Cause", short(&advice.cause)), ("Command", command)];
    let text = match (context.global.format, &seen.files) {
        (Format::Json, _) => output::json(&seen.json(&advice))?,
        (Format::Fields, _) => output::fields(&fields),
        (Format::Table, _) => Table::of_fields(fields).render(),
        (Format::Simple, Ok(files)) if args.evidence.verbose => {
            seen.text(&advice) + "\n" + &render(Format::Simple, files, true)?
        }
        (Format::Simple, _) => seen.text(&advice),
    };
    Ok(Answer::new(text, if advice.command.is_none() { Exit::Sound } else { Exit::Damage }))
}

impl<'h> Seen<'h> {
    fn of(host: &'h Host<'h>, args: &args::Doctor) -> Result<Self> {
        let (context, node) = (host.context, &host.node);
        let (data, own, log) = (host.data()?, host.own(), host.log());
        let mut asked = host.client_urls(&host.other_voters(&data, own.as_ref().ok()));
        let mut led = host.led(&asked);
        let needs_endpoint = led.is_empty();
        if needs_endpoint {
            let mut more = host.named_others();
            more.retain(|url| !asked.contains(url));
            led = host.led(&more);
            asked.extend(more);
        }
        let mut unidentified = Vec::new();
        if needs_endpoint && data.others.as_ref().is_none_or(Vec::is_empty) {
            let cluster = own.as_ref().ok().map(|own| own.cluster).or(data.cluster);
            let log = log.as_deref().unwrap_or_default();
            let mut guessed = callers(host, log);
            guessed.retain(|url| !asked.contains(url));
            for url in guessed {
                let caller = host.guessed(&url).ok();
                match caller.as_ref().map(|caller| is_related(host, caller, cluster, log)) {
                    Some(Some(false)) => {}
                    Some(None) => unidentified.push(url),
                    // A member without a leader answers nothing.
                    Some(Some(true)) | None => {
                        led.extend(caller.filter(|it| it.has_leader));
                        asked.push(url);
                    }
                }
            }
        }
        let mut options = files::Options::default();
        (options.reading, options.release) = (host.reading.clone(), args.for_etcd.or(node.release));
        options.quota_bytes = args.evidence.quota_backend_bytes.or(Some(node.quota_bytes));
        // Without `member`, a snapshot in the data dir would pass for the node's data.
        let paths =
            [if node.member_dir().exists() { node.data_dir.clone() } else { node.member_dir() }];
        let examine = || doctor_with(&paths, &options, &context.ui, &Told(context));
        let files = patiently(examine, etcdsnap_engine::Error::has_moved);
        let files = match files {
            Err(_) if !data.has_db && !data.has_log => Err("there are none".to_owned()),
            Err(error) if error.has_moved() => {
                Err("not checked, because etcd keeps writing".to_owned())
            }
            files => files.map_err(|error| engine_sentence(&error)),
        };
        Ok(Self {
            host,
            journal: Journal::read(node)?,
            data,
            own,
            asked,
            led,
            unidentified,
            needs_endpoint,
            files,
            log,
        })
    }

    fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.files.iter().flat_map(|files| &files.members).flat_map(|member| &member.findings)
    }

    fn revision(&self) -> Option<i64> {
        let stored = self.files.as_ref().ok().and_then(|files| files.members.first()?.revision);
        self.own.as_ref().ok().map(|own| own.revision).or(stored).or(self.data.revision)
    }
}
