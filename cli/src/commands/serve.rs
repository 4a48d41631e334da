//! `serve`: answers etcd's clients from a file.

use std::{io::Write as _, net::SocketAddr, path::Path, time::Duration};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::{
    jobs::{
        serve::{Options, Saved, save, serve},
        writing::{apart, require_own, sources},
    },
    progress::{Progress as _, Silent},
};

use super::Context;
use crate::{
    args::{Clients, Format, Serve},
    exit::Answer,
    input,
    output::{self, escape},
    serve::{AccessLog, Running, Settings, Tls},
};

/// Serves the store until a signal ends it.
pub fn run(context: &Context, args: &Serve) -> Result<Answer> {
    let path = &args.input.path;
    let tls = match (&args.cert_file, &args.key_file) {
        (Some(certificate), Some(key)) => {
            Some(Tls { certificate, key, client_ca: args.trusted_ca_file.as_deref() })
        }
        _ => None,
    };
    if tls.is_none() && !args.insecure && !args.listen.ip().is_loopback() {
        let danger = match args.auth {
            true => "anyone on the network between a client and this machine can read passwords",
            false => {
                "anyone who can reach this address can read the whole store, including all Secrets"
            }
        };
        return Err(anyhow!(
            "{}: without TLS, {danger}; pass --cert-file and --key-file, or --insecure",
            args.listen
        ));
    }
    let mut options = Options::default();
    options.reading = input::options(context, &args.input.reading)?;
    options.revision =
        input::select_revision(context, path, &mut options.reading, (args.rev, args.at))?;
    options.auth = args.auth;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let (running, revision) =
        start(context, path, &mut options, &args.clients, (args.listen, tls))?;
    let (shown, url) = (path.display().to_string(), format!("{scheme}://{}", running.address));
    let line = match context.global.format {
        Format::Json => {
            output::json(&serde_json::json!({ "path": shown, "url": url, "revision": revision }))?
        }
        _ => format!("serving {} at {url} (revision {revision})\n", escape(&shown)),
    };
    let mut out = std::io::stdout().lock();
    // Clients are served even if nobody reads this line.
    let _ = out.write_all(line.as_bytes()).and_then(|()| out.flush());
    drop(out);
    while !context.ui.interrupted() {
        std::thread::sleep(Duration::from_millis(20));
    }
    finish(context, path, &options, running)
}

/// Opens the store and starts the server. Also returns the revision of the store.
pub fn start(
    context: &Context,
    path: &Path,
    options: &mut Options,
    clients: &Clients,
    (listen, tls): (SocketAddr, Option<Tls<'_>>),
) -> Result<(Running, i64)> {
    context.ui.catch_hangup()?;
    let log = clients.access_log.as_deref().map(|log| {
        apart(&sources(path, &options.reading), log)?;
        require_own(log, AccessLog::BEGINNING)?;
        let opened = AccessLog::open(log)
            .with_context(|| format!("{}: open the access log", log.display()))?;
        ensure!(
            clients.save.iter().all(|out| apart(&[log], out).is_ok()),
            "--save would overwrite the access log"
        );
        Ok(opened)
    });
    let settings =
        Settings { listen, tls, log: log.transpose()?, expires_leases: clients.expire_leases };
    (options.scratch, options.save) = (clients.scratch, clients.save.clone());
    options.max_request_bytes = clients.max_write_bytes;
    let served = context.with_input_notes_printed(serve(path, options, &context.ui)?).answer;
    context.ui.complete();
    let revision = served.revision();
    Ok((Running::start(served, settings)?, revision))
}

/// Stops the server, and saves what clients have made of the store if that was asked for.
pub fn finish(
    context: &Context,
    path: &Path,
    options: &Options,
    running: Running,
) -> Result<Answer> {
    let served = running.stop()?;
    let Some(out) = &options.save else { return Ok(Answer::success("")) };
    // The signal that ended the server must not end this too.
    context.ui.allow_transfers(true);
    let saved = save(path, options, &served, out, &Silent)?;
    context.warn_if_file_replaced(&saved.output);
    let Saved { output, bytes, digest, revision, .. } = &saved;
    Ok(Answer::success(match context.global.format {
        Format::Json => output::json(&saved)?,
        _ => format!(
            "Snapshot saved at {}\nrevision: {revision}\nsize: {} ({bytes} bytes)\nsha256: {digest}\n",
            escape(&output.path.display().to_string()),
            output::bytes(*bytes)
        ),
    }))
}
