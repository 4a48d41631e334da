//! `kube up`: starts an API server that reads its objects from a file.

mod calls;
mod log;

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_benches::compare::on_path;
use etcdsnap_engine::{
    internal::shell,
    jobs::{kube::clusters, serve::Options},
    progress::Progress as _,
};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use serde_json::json;

use self::log::Log;
use super::{super::serve, Context, objects};
use crate::{
    args::kube::Up,
    exit::{Answer, say_error},
    input,
    serve::{Listen, Running, https_status, random_word},
};

/// How long an API server may take to start.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the start may take after a write that the API server needs was refused. By itself, it
/// would retry for 30 seconds or for ever.
const REFUSED_WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often to check whether the API server is ready or has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the API server until a signal ends it.
pub fn run(context: &Context, args: &Up) -> Result<Answer> {
    let (path, objects) = (&args.input.path, &args.input.objects);
    let mut options = Options::default();
    options.reading = input::options(context, &objects.reading)?;
    options.revision =
        input::select_revision(context, path, &mut options.reading, (objects.rev, objects.at))?;

    // Only its owner can read the directory. It is removed at the end.
    let dir = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .prefix("etcdsnap-kube-")
        .tempdir()?;
    let listen = Listen::PrivateDir(dir.path());
    let (running, _) = serve::start(context, path, &mut options, &args.clients, (listen, None))?;
    let outcome = serve_objects(context, args, dir.path(), &running);
    // Save what clients have written even if the API server failed.
    let finished = serve::finish(context, path, &options, running);
    match (outcome, finished) {
        // The second error may name the file that has the writes.
        (Err(server_error), Err(save_error)) => {
            say_error(&server_error);
            Err(save_error)
        }
        (outcome, finished) => outcome.and(finished),
    }
}

/// Starts the API server, waits until it is ready, and prints the path of a kubeconfig for it.
/// Returns after a signal, and fails if the API server exits.
fn serve_objects(context: &Context, args: &Up, dir: &Path, etcd: &Running) -> Result<()> {
    let token = random_word()?;
    let address = free_address()?;
    let mut server = spawn_api_server(args, dir, &token, etcd, address)?;

    let certificate = dir.join("certificates/apiserver.crt");
    let started = Instant::now();
    while https_status(address, &certificate, &token, "/readyz").ok() != Some(200) {
        if context.ui.interrupted() {
            return Ok(());
        }
        server.require_running()?;
        // The API server never gets ready if it cannot read one of its resources.
        if server.log.cannot_decrypt {
            bail!(
                "the API server cannot decrypt the objects in the file: specify the encryption configuration with --encryption-config"
            );
        }
        if let Some((since, line)) = &server.log.refused_write
            && since.elapsed() > REFUSED_WRITE_TIMEOUT
        {
            return Err(refused_write_error(line));
        }
        if started.elapsed() > START_TIMEOUT {
            let log_line = server.log.failure_line();
            bail!(
                "the API server is not ready after {START_TIMEOUT:?}; run `etcdsnap kube check` to find unreadable objects. The API server's log says: {log_line}"
            );
        }
        sleep(POLL_INTERVAL);
    }

    let config = dir.join("kubeconfig");
    let authority = STANDARD.encode(fs::read(&certificate)?);
    let text = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "file", "cluster": {
            "server": format!("https://{address}"),
            "certificate-authority-data": authority,
        }}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "file", "context": {"cluster": "file", "user": "admin"}}],
        "current-context": "file",
    });
    fs::write(&config, text.to_string())?;

    say_connection_policy(context, args);
    let mut out = std::io::stdout().lock();
    writeln!(out, "export KUBECONFIG={}", shell::line([config.as_os_str()]))?;
    out.flush()?;
    drop(out);
    server.is_ready = true;
    context.warn("the API server is ready; press Ctrl-C to stop it");

    let mut conversion_note = Some(
        "note: the API server could not call a conversion webhook, so the affected custom resources can only be listed in their stored API version. Specify that version as TYPE.VERSION.GROUP, or use `etcdsnap kube get`",
    );
    while !context.ui.interrupted() {
        server.require_running()?;
        if let Some(note) = conversion_note.take_if(|_| server.log.cannot_convert) {
            context.warn(note);
        }
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Says whether the API server may connect to the addresses that are stored in the input.
fn say_connection_policy(context: &Context, args: &Up) {
    if args.allow_calls {
        return context
            .warn("warning: the API server will connect to the webhooks, aggregated APIs, nodes and Pods defined in the input file");
    }
    context.warn("note: the API server will not connect to any webhook, aggregated API, node or Pod defined in the input file; pass --allow-calls to allow these connections");
    if args.clients.scratch {
        context.warn("note: this API server runs without the admission webhooks, so it may accept writes that the real cluster would reject or modify");
    }
}

/// Explains that the API server cannot start on read-only data. `line` is from its log.
fn refused_write_error(line: &str) -> anyhow::Error {
    anyhow!(
        "the API server must write built-in objects before it starts, because the input was written by another version of Kubernetes or by an API server with different flags. \
         Add --scratch to keep writes in memory, or specify a kube-apiserver of the matching version with --apiserver. The API server's log says: {line}"
    )
}

/// Returns the value for the API server's `--etcd-prefix`: the prefix that the user chose, or else
/// that of the only cluster in the input. Returns `None` if the user passes that flag directly, or
/// if there is neither a choice nor a cluster.
fn etcd_prefix(args: &Up, etcd: &Running) -> Result<Option<String>> {
    let is_passed = args.more.iter().any(|flag| flag.split('=').next() == Some("--etcd-prefix"));
    if is_passed {
        return Ok(None);
    }

    let mut prefixes = clusters(etcd.served())?;
    let shown = objects::short_list(&prefixes, objects::MAX_PREFIXES);
    let Some(chosen) = &args.input.objects.etcd_prefix else {
        ensure!(
            prefixes.len() < 2,
            "the file contains clusters under the prefixes {shown}: choose one with --etcd-prefix"
        );
        // The API server would take an empty prefix for a missing one.
        return Ok(prefixes
            .pop()
            .map(|prefix| if prefix.is_empty() { "/".to_owned() } else { prefix }));
    };
    let is_chosen = |prefix: &String| prefix.trim_matches('/') == chosen.trim_matches('/');
    ensure!(
        prefixes.is_empty() || prefixes.iter().any(is_chosen),
        "no cluster found under the prefix {chosen} (available prefixes: {shown}); check --etcd-prefix"
    );
    Ok(Some(chosen.clone()))
}

/// Starts kube-apiserver with its files in `dir`. It listens at `address`, and accepts `token` as
/// an administrator's.
fn spawn_api_server(
    args: &Up,
    dir: &Path,
    token: &str,
    etcd: &Running,
    address: SocketAddr,
) -> Result<ApiServer> {
    fs::write(dir.join("tokens"), format!("{token},admin,admin,system:masters\n"))?;
    write_signing_keys(dir)?;
    let log = File::create(dir.join("apiserver.log"))?;
    let log_reader = Log::new(File::open(dir.join("apiserver.log"))?);

    let program = find_program(args)?;
    let mut command = Command::new(&program);
    command
        .current_dir(dir)
        .args([format!("--etcd-servers={}", etcd.url), format!("--secure-port={}", address.port())])
        // The advertised address is unused, but the API server searches for one if it is not given.
        .args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"])
        .args(["--cert-dir=certificates", "--token-auth-file=tokens", "--authorization-mode=RBAC"])
        // The roles in the file may grant access to anonymous requests, which any local user can
        // send.
        .arg("--anonymous-auth=false")
        .args(["--service-account-issuer=https://kubernetes.default.svc.cluster.local"])
        .args(["--service-account-key-file=public.pem"])
        .args(["--service-account-signing-key-file=private.pem"])
        .args(["--endpoint-reconciler-type=none"])
        .args(etcd_prefix(args, etcd)?.map(|prefix| format!("--etcd-prefix={prefix}")));
    if let Some(config) = &args.input.objects.encryption_config {
        let config = config.canonicalize().with_context(|| config.display().to_string())?;
        command.arg("--encryption-provider-config").arg(config);
    }
    if !args.allow_calls {
        calls::forbid(&mut command, dir, &args.more)?;
    }

    let child = command
        .args(&args.more)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .with_context(|| format!("start {}", program.display()))?;
    Ok(ApiServer { child, log: log_reader, is_ready: false })
}

/// Finds kube-apiserver. Its path is absolute, because it runs in another directory.
fn find_program(args: &Up) -> Result<PathBuf> {
    let program = args.apiserver.clone().or_else(|| on_path("kube-apiserver"));
    let program = program
        .context("kube-apiserver was not found in PATH; specify its location with --apiserver")?;
    program.canonicalize().with_context(|| program.display().to_string())
}

/// A running API server, which is killed when this value is dropped. It does not always obey
/// SIGTERM, and has no state to save.
struct ApiServer {
    child: Child,
    log: Log,
    is_ready: bool,
}

impl ApiServer {
    /// Reads the new lines of the log. Fails with the most likely reason if the API server has
    /// exited.
    fn require_running(&mut self) -> Result<()> {
        let status = self.child.try_wait()?;
        self.log.read();
        match (status, &self.log.refused_write) {
            (None, _) => Ok(()),
            (Some(_), Some((_, line))) if !self.is_ready => Err(refused_write_error(line)),
            (Some(_), _) if self.log.failure_line().contains("egress") => bail!(
                "cannot prevent this API server from connecting to the addresses stored in the input file. Use kube-apiserver 1.20 or later, or add --allow-calls. The API server's log says: {}",
                self.log.failure_line()
            ),
            (Some(status), _) => {
                bail!(
                    "the API server exited with {status}; its log says: {}",
                    self.log.failure_line()
                )
            }
        }
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a loopback address with a port that is currently free.
fn free_address() -> Result<SocketAddr> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?)
}

/// Writes a new pair of keys, with which the API server signs and checks tokens of service
/// accounts.
fn write_signing_keys(dir: &Path) -> Result<()> {
    // The DER bytes of a `SubjectPublicKeyInfo` for the curve P-256 that precede the key itself.
    const P256_SPKI_HEADER: [u8; 26] = [
        0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08,
        0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
    ];

    let (curve, random) = (&ECDSA_P256_SHA256_ASN1_SIGNING, SystemRandom::new());
    let failed = || anyhow!("cannot create a private key");
    let private = EcdsaKeyPair::generate_pkcs8(curve, &random).map_err(|_| failed())?;
    let pair = EcdsaKeyPair::from_pkcs8(curve, private.as_ref(), &random).map_err(|_| failed())?;
    let public = [&P256_SPKI_HEADER, pair.public_key().as_ref()].concat();

    fs::write(dir.join("private.pem"), pem("PRIVATE KEY", private.as_ref()))?;
    fs::write(dir.join("public.pem"), pem("PUBLIC KEY", &public))?;
    Ok(())
}

fn pem(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
}
