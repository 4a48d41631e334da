//! `serve`: answers etcd's clients from a file.

use std::{io::Write as _, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use etcdsnap_engine::{
    internal::writing::{OutputKind, require_outside_input, require_replaceable, sources},
    jobs::serve::{Options, Saved, save, serve},
    progress::{Progress as _, Silent},
};

use super::Context;
use crate::{
    args::{Clients, Format, Serve},
    exit::Answer,
    input,
    output::{self, escape},
    serve::{AccessLog, Admits, Listen, Running, Settings, Tls},
};

const SIGNAL_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Serves the store until a signal ends it.
pub fn run(context: &Context, args: &Serve) -> Result<Answer> {
    let path = &args.input.path;
    let tls = match (&args.cert_file, &args.key_file) {
        (Some(certificate), Some(key)) => {
            Some(Tls { certificate, key, client_ca: args.trusted_ca_file.as_deref() })
        }
        _ => None,
    };
    let listen = Listen::Tcp(args.listen, admits(args)?);

    let mut options = Options::default();
    options.reading = input::options(context, &args.input.reading)?;
    options.revision =
        input::select_revision(context, path, &mut options.reading, (args.rev, args.at))?;
    options.auth = args.auth;
    let (running, revision) = start(context, path, &mut options, &args.clients, (listen, tls))?;

    let (path_text, url) = (path.display().to_string(), &running.url);
    let line = match context.global.format {
        Format::Json => output::json(
            &serde_json::json!({ "path": path_text, "url": url, "revision": revision }),
        )?,
        _ => format!("serving {} at {url} (revision {revision})\n", escape(&path_text)),
    };
    let mut out = std::io::stdout().lock();
    // Clients are served even if nobody reads this line.
    let _ = out.write_all(line.as_bytes()).and_then(|()| out.flush());
    drop(out);

    while !context.ui.interrupted() {
        std::thread::sleep(SIGNAL_POLL_INTERVAL);
    }
    finish(context, path, &options, running)
}

/// Decides whose connections are served. Fails if the data or a password would be open to the
/// network.
fn admits(args: &Serve) -> Result<Admits> {
    let (address, has_client_certificates) = (args.listen, args.trusted_ca_file.is_some());
    if args.insecure || has_client_certificates {
        return Ok(Admits::Everybody);
    }
    if address.ip().to_canonical().is_loopback() {
        return Ok(if args.auth { Admits::Everybody } else { Admits::Owner });
    }

    ensure!(
        args.auth,
        "{address}: anyone who can reach this address could read the whole store, including all Secrets. Use TLS (--cert-file and --key-file) with either --trusted-ca-file or --auth, or pass --insecure to admit everybody"
    );
    ensure!(
        args.cert_file.is_some(),
        "{address}: without TLS, anyone on the network between a client and this machine can read passwords; pass --cert-file and --key-file, or --insecure"
    );
    Ok(Admits::Everybody)
}

/// Opens the access log and the store, and starts the server. Returns the server and the revision
/// of the store.
pub fn start(
    context: &Context,
    path: &Path,
    options: &mut Options,
    clients: &Clients,
    (listen, tls): (Listen<'_>, Option<Tls<'_>>),
) -> Result<(Running, i64)> {
    context.ui.catch_hangup()?;
    let log = clients.access_log.as_deref().map(|log| {
        require_outside_input(&sources(path, &options.reading), log)?;
        require_replaceable(log, OutputKind::AccessLog)?;
        let opened = AccessLog::open(log)
            .with_context(|| format!("{}: open the access log", log.display()))?;
        ensure!(
            clients.save.iter().all(|out| require_outside_input(&[log], out).is_ok()),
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

/// Stops the server. With `--save`, it then writes a snapshot that includes the clients' changes.
pub fn finish(
    context: &Context,
    path: &Path,
    options: &Options,
    running: Running,
) -> Result<Answer> {
    let served = running.stop()?;
    let Some(out) = &options.save else { return Ok(Answer::success("")) };

    // The signal that ended the server must not cancel the save or its upload.
    context.ui.allow_transfers(true);
    let saved = save(path, options, &served, out, &Silent)?;
    context.warn_if_file_replaced(&saved.output);
    let Saved { output, bytes, digest, revision, .. } = &saved;
    Ok(Answer::success(match context.global.format {
        Format::Json => output::json(&saved)?,
        _ => format!(
            "Snapshot saved at {}\nrevision: {revision}\nsize: {} ({bytes} bytes)\netcd's embedded SHA-256 checksum: {digest}\n",
            escape(&output.path.display().to_string()),
            output::size(*bytes)
        ),
    }))
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn only_credentials_or_insecure_admit_other_users() {
        let decide = |address: &str, flags: &str| {
            let words =
                ["serve", "a.db", "--listen", address].into_iter().chain(flags.split_whitespace());
            let matches =
                Serve::augment_args(clap::Command::new("serve")).try_get_matches_from(words);
            admits(&Serve::from_arg_matches(&matches.unwrap()).unwrap()).ok()
        };
        let (owner, everybody) = (Some(Admits::Owner), Some(Admits::Everybody));
        for (flags, on_loopback, elsewhere) in [
            ("", owner, None),
            ("--cert-file c --key-file k", owner, None),
            ("--auth", everybody, None),
            ("--cert-file c --key-file k --auth", everybody, everybody),
            ("--cert-file c --key-file k --trusted-ca-file ca", everybody, everybody),
            ("--insecure", everybody, everybody),
        ] {
            for address in ["127.0.0.2:0", "[::1]:0", "[::ffff:127.0.0.1]:0"] {
                assert_eq!(decide(address, flags), on_loopback, "{address} {flags}");
            }
            for address in ["0.0.0.0:0", "[::]:0"] {
                assert_eq!(decide(address, flags), elsewhere, "{address} {flags}");
            }
        }
    }
}
