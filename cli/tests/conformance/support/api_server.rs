//! Runs a real API server and kubectl.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::support::{
    markdown::repository,
    peers::{Kube, Line, kube},
    run::run,
    server::{Member, Spec, free_url, tied},
    workdir::Desk,
};

/// Maximum time for an API server to start.
const PATIENCE: Duration = Duration::from_secs(120);

/// Gives Services addresses on loopback.
pub const LOOPBACK_SERVICES: &str = "--service-cluster-ip-range=127.0.1.0/24";

/// Unpacks a case of `testdata/cases` to `dir`.
pub fn case(name: &str, dir: &Path) -> Result<Desk> {
    let (desk, case) = (Desk::new(dir), repository().join("testdata/cases").join(name));
    desk.ok(&match case.join("input.tar.zst") {
        tar if tar.exists() => format!("tar xf {tar:?}"),
        _ => format!("zstd -dc {:?} > snapshot.db", case.join("snapshot.db.zst")),
    })?;
    Ok(desk)
}

/// A running API server with its etcd.
pub struct Cluster {
    dir: PathBuf,
    programs: Kube,
    apiserver: Process,
    /// `None` if somebody else runs it.
    etcd: Option<Member>,
}

impl Cluster {
    /// Starts etcd with `dir/data` and an API server with that etcd. `dir/encryption.json` is the API server's
    /// encryption configuration.
    pub fn start(dir: &Path) -> Result<Self> {
        Self::of(dir, kube()?.clone())
    }

    /// Like [`Cluster::start`], with the programs of a certain release.
    pub fn of(dir: &Path, programs: Kube) -> Result<Self> {
        let etcd = Member::start(Spec::single(Line::V36, &dir.join("data"), &free_url()?))?;
        let url = etcd.client_url.clone();
        Self::with_etcd(dir, programs, &url, Some(etcd), &[])
    }

    /// Starts an API server with the etcd at `url`, which goes on when the cluster ends.
    pub fn above(dir: &Path, url: &str) -> Result<Self> {
        Self::with_flags(dir, url, &[])
    }

    /// Like [`Cluster::above`], with `flags` that override the usual ones.
    pub fn with_flags(dir: &Path, url: &str, flags: &[&str]) -> Result<Self> {
        Self::with_etcd(dir, kube()?.clone(), url, None, flags)
    }

    fn with_etcd(
        dir: &Path,
        programs: Kube,
        etcd_url: &str,
        etcd: Option<Member>,
        flags: &[&str],
    ) -> Result<Self> {
        let key = dir.join("service-account.key");
        let made = run(Command::new("openssl").args(["genrsa", "-out"]).arg(&key).arg("2048"))?;
        ensure!(made.code == Some(0), "{made}");
        fs::write(dir.join("tokens"), "token,admin,admin,system:masters\n")?;
        let policy = r#"{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [{"level": "RequestResponse"}]}"#;
        fs::write(dir.join("audit-policy.yaml"), policy)?;
        let url = free_url()?.replacen("http", "https", 1);
        let port = url.rsplit(':').next().context("a URL has a port")?;
        let log = File::create(dir.join("apiserver.log"))?;
        let apiserver = tied(&programs.apiserver)
            .current_dir(dir)
            .args(["--etcd-servers", etcd_url, "--secure-port", port])
            .args(["--bind-address=127.0.0.1", "--cert-dir=certificates"])
            .args(["--service-account-issuer=https://conformance"])
            .args(["--service-account-key-file=service-account.key"])
            .args(["--service-account-signing-key-file=service-account.key"])
            .args(["--service-cluster-ip-range=10.96.0.0/16", "--endpoint-reconciler-type=none"])
            .args(["--authorization-mode=RBAC", "--token-auth-file=tokens"])
            .args(["--encryption-provider-config=encryption.json"])
            .args(["--audit-policy-file=audit-policy.yaml", "--audit-log-path=audit.log"])
            .args(flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let config = format!(
            "{{clusters: [{{name: c, cluster: {{server: '{url}', insecure-skip-tls-verify: true}}}}], \
             users: [{{name: u, user: {{token: token}}}}], \
             contexts: [{{name: x, context: {{cluster: c, user: u}}}}], current-context: x}}"
        );
        fs::write(dir.join("kubeconfig"), config)?;
        let mut cluster =
            Self { dir: dir.to_path_buf(), programs, apiserver: Process(apiserver), etcd };
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    fn wait_until_ready(&mut self) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < PATIENCE {
            if let Some(status) = self.apiserver.0.try_wait()? {
                bail!("the API server ended at once with {status}; see apiserver.log");
            }
            if self.kubectl(&["get", "--raw", "/readyz"]).is_ok() {
                return Ok(());
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        bail!("the API server is not ready after {PATIENCE:?}; see apiserver.log")
    }

    /// Starts a controller manager, which runs until the result is dropped.
    pub fn controller_manager(&self) -> Result<Process> {
        let log = File::create(self.dir.join("controller-manager.log"))?;
        let child = tied(&self.programs.controller_manager)
            .current_dir(&self.dir)
            .args(["--kubeconfig=kubeconfig", "--secure-port=0"])
            // It creates this directory, which is in /usr by default.
            .arg("--flex-volume-plugin-dir=plugins")
            .arg("--root-ca-file=certificates/apiserver.crt")
            .arg("--service-account-private-key-file=service-account.key")
            .arg("--pvclaimbinder-sync-period=1s")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Process(child))
    }

    /// Runs kubectl and returns its output.
    pub fn kubectl(&self, args: &[&str]) -> Result<String> {
        let ran = run(Command::new(&self.programs.kubectl)
            .env("HOME", &self.dir)
            .arg("--kubeconfig")
            .arg(self.dir.join("kubeconfig"))
            .args(args))?;
        ensure!(ran.code == Some(0), "{ran}");
        Ok(ran.stdout_text())
    }

    /// Takes a snapshot from the cluster's own etcd. Its files change too often to be read.
    pub fn save(&self, desk: &Desk, file: &str) -> Result<()> {
        let url = &self.etcd.as_ref().context("somebody else runs etcd")?.client_url;
        desk.ok(&format!("etcdsnap save --endpoints {url} {file}")).map(drop)
    }

    /// Returns the definition of a shell function `kubectl` for this cluster.
    pub fn kubectl_function(&self) -> String {
        let (dir, kubectl) = (&self.dir, &self.programs.kubectl);
        let config = dir.join("kubeconfig");
        format!("kubectl() {{ HOME={dir:?} {kubectl:?} --kubeconfig {config:?} \"$@\"; }}")
    }

    /// Returns the objects of all resources as kubectl shows them.
    pub fn objects(&self) -> Result<Value> {
        let resources = self.kubectl(&["api-resources", "--verbs=list", "-o", "name"])?;
        // This resource is not stored.
        let stored = resources.lines().filter(|one| *one != "componentstatuses");
        let all = stored.collect::<Vec<_>>().join(",");
        Ok(serde_json::from_str(&self.kubectl(&[
            "get",
            &all,
            "-A",
            "-o",
            "json",
            "--show-managed-fields",
        ])?)?)
    }

    /// Stops both servers and keeps the data.
    pub fn stop(self) -> Result<()> {
        drop(self.apiserver);
        self.etcd.map(Member::sigterm).transpose()?;
        Ok(())
    }
}

/// A process that is killed when the test ends.
pub struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
