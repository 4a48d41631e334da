//! `kube up`: starts an API server that reads its objects from a file.

use std::{
    fs::{self, File, Permissions},
    io::{BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use etcdsnap_benches::compare::on_path;
use etcdsnap_engine::{jobs::serve::Options, progress::Progress as _, shell};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _},
};
use serde_json::json;

use super::{super::serve, Context};
use crate::{
    args::kube::Up,
    exit::Answer,
    input,
    serve::{https_status, random_word},
};

/// How long an API server may take to start.
const PATIENCE: Duration = Duration::from_secs(120);
/// How often to look whether it is ready or has ended.
const PAUSE: Duration = Duration::from_millis(100);

/// Runs the API server until a signal ends it.
pub fn run(context: &Context, args: &Up) -> Result<Answer> {
    let (path, objects) = (&args.input.path, &args.input.objects);
    let mut options = Options::default();
    options.reading = input::options(context, &objects.reading)?;
    options.revision = input::revision(context, path, &objects.reading, (objects.rev, objects.at))?;
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (running, _) = serve::start(context, path, &mut options, &args.clients, (listen, None))?;
    // Only its owner can read the directory. It is removed at the end.
    let dir = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o700))
        .prefix("etcdsnap-kube-")
        .tempdir()?;
    let outcome = serve_objects(context, args, dir.path(), running.address);
    // Save what clients have written even if the API server failed.
    let finished = serve::finish(context, path, &options, running);
    outcome.and(finished)
}

/// Starts the API server, prints how to reach it, and waits for the end.
fn serve_objects(context: &Context, args: &Up, dir: &Path, etcd: SocketAddr) -> Result<()> {
    let token = random_word()?;
    let address = free_address()?;
    let mut server = start(args, dir, &token, etcd, address)?;
    let certificate = dir.join("certificates/apiserver.crt");
    let started = Instant::now();
    while https_status(address, &certificate, &token, "/readyz").ok() != Some(200) {
        if context.ui.interrupted() {
            return Ok(());
        }
        server.require_running()?;
        // The API server never gets ready if it cannot read one of its resources.
        if server.log.has_new("unable to transform key") {
            bail!(
                "the API server cannot decrypt the objects in the file: give its configuration with --encryption-config"
            );
        }
        if started.elapsed() > PATIENCE {
            bail!(
                "the API server is not ready after {PATIENCE:?}; it says: {}",
                server.log.last_line()
            );
        }
        sleep(PAUSE);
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
    let mut out = std::io::stdout().lock();
    writeln!(out, "export KUBECONFIG={}", shell::line([config.as_os_str()]))?;
    out.flush()?;
    drop(out);
    context.warn("the API server is ready; Ctrl-C ends it");
    while !context.ui.interrupted() {
        server.require_running()?;
        sleep(PAUSE);
    }
    Ok(())
}

/// Starts the program with its files in `dir`.
fn start(
    args: &Up,
    dir: &Path,
    token: &str,
    etcd: SocketAddr,
    address: SocketAddr,
) -> Result<ApiServer> {
    fs::write(dir.join("tokens"), format!("{token},admin,admin,system:masters\n"))?;
    write_keys(dir)?;
    let log = File::create(dir.join("apiserver.log"))?;
    let said =
        Log { file: BufReader::new(File::open(dir.join("apiserver.log"))?), line: Vec::new() };
    let program = program(args)?;
    let mut command = Command::new(&program);
    command
        .current_dir(dir)
        .args([
            format!("--etcd-servers=http://{etcd}"),
            format!("--secure-port={}", address.port()),
        ])
        // Nobody uses the second address, but the program looks for one if it is not given.
        .args(["--bind-address=127.0.0.1", "--advertise-address=192.0.2.1"])
        .args(["--cert-dir=certificates", "--token-auth-file=tokens", "--authorization-mode=RBAC"])
        .args(["--service-account-issuer=https://kubernetes.default.svc.cluster.local"])
        .args(["--service-account-key-file=public.pem"])
        .args(["--service-account-signing-key-file=private.pem"])
        .args(["--endpoint-reconciler-type=none"]);
    if let Some(config) = &args.input.objects.encryption_config {
        let config = config.canonicalize().with_context(|| config.display().to_string())?;
        command.arg("--encryption-provider-config").arg(config);
    }
    let child = command
        .args(&args.more)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .spawn()
        .with_context(|| format!("start {}", program.display()))?;
    Ok(ApiServer { child, log: said })
}

/// Finds kube-apiserver. Its path is absolute, because it runs in another directory.
fn program(args: &Up) -> Result<PathBuf> {
    let program = args.apiserver.clone().or_else(|| on_path("kube-apiserver"));
    let program = program.context("kube-apiserver is not on PATH: give it with --apiserver")?;
    program.canonicalize().with_context(|| program.display().to_string())
}

/// A running API server. It does not always heed SIGTERM, so it is killed at the end. It has nothing to lose.
struct ApiServer {
    child: Child,
    log: Log,
}

impl ApiServer {
    fn require_running(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            None => Ok(()),
            Some(status) => Err(anyhow!(
                "the API server ended with {status}; it said: {}",
                self.log.last_line()
            )),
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

/// The log of the API server, which is read once while it grows.
struct Log {
    file: BufReader<File>,
    /// The last line. Its end may not be written yet.
    line: Vec<u8>,
}

impl Log {
    /// Reads the next line, or more of the last one. Returns false if there is nothing new.
    fn advance(&mut self) -> bool {
        let has_more = self.file.fill_buf().is_ok_and(|more| !more.is_empty());
        if has_more && self.line.ends_with(b"\n") {
            self.line.clear();
        }
        has_more && self.file.read_until(b'\n', &mut self.line).is_ok()
    }

    /// Returns whether a line that was not read before contains `words`.
    fn has_new(&mut self, words: &str) -> bool {
        while self.advance() {
            if String::from_utf8_lossy(&self.line).contains(words) {
                return true;
            }
        }
        false
    }

    fn last_line(&mut self) -> String {
        while self.advance() {}
        String::from_utf8_lossy(&self.line).lines().next().unwrap_or("nothing").to_owned()
    }
}

/// An address that nobody listens at.
fn free_address() -> Result<SocketAddr> {
    Ok(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?)
}

/// Writes a new pair of keys, with which the API server signs and checks tokens of service accounts.
fn write_keys(dir: &Path) -> Result<()> {
    // In DER, everything before the public key itself: a key of the curve P-256.
    const PUBLIC_KEY: [u8; 26] = [
        0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08,
        0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00,
    ];
    let (curve, random) = (&ECDSA_P256_SHA256_ASN1_SIGNING, SystemRandom::new());
    let failed = || anyhow!("cannot create a private key");
    let private = EcdsaKeyPair::generate_pkcs8(curve, &random).map_err(|_| failed())?;
    let pair = EcdsaKeyPair::from_pkcs8(curve, private.as_ref(), &random).map_err(|_| failed())?;
    let public = [&PUBLIC_KEY, pair.public_key().as_ref()].concat();
    fs::write(dir.join("private.pem"), pem("PRIVATE KEY", private.as_ref()))?;
    fs::write(dir.join("public.pem"), pem("PUBLIC KEY", &public))?;
    Ok(())
}

fn pem(what: &str, der: &[u8]) -> String {
    format!("-----BEGIN {what}-----\n{}\n-----END {what}-----\n", STANDARD.encode(der))
}
