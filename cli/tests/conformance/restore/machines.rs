//! Three nodes that are directories, each with a shell and with a kubelet or systemd that starts a real etcd whenever it may.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use fastrand::Rng;

use crate::{
    manual::estate::{SIDE_DOOR, free_network},
    restore::manifests::Container,
    support::{
        authority::Authority,
        peers::{Line, programs, tool},
        run::{Ran, run},
        server::{Member, Spec, tied},
    },
};

/// Ends the user's shell after a program, unless that has run with these arguments before. So a line that is repeated until it
/// succeeds is interrupted after each change that it makes.
const CUT: &str = r#"test -z "$CUT" || grep -qsxF "$0 $*" "$NODE/seen" || { echo "$0 $*" >> "$NODE/seen"; kill -9 "$CUT"; }"#;

const STAND_INS: [(&str, &str); 8] = [
    ("mv", r#"/bin/mv "$@""#),
    ("cp", r#"/bin/cp "$@""#),
    ("mkdir", r#"/bin/mkdir "$@""#),
    ("sync", ":"),
    ("crictl", r#"test "$*" = ps"#),
    ("ssh", r#"shift; sh -c "$*""#),
    // The first copy of a data dir ends before its WAL.
    (
        "rsync",
        r#"to=${3#*:}
        if test -d "$2/member" && test ! -e "$to"; then /bin/mkdir "$to" "$to/member"; /bin/cp -a "$2/member/snap" "$to/member"
        else /bin/cp -aT --sparse=always "$2" "$to"; fi"#,
    ),
    (
        "systemctl",
        r#"case "$*" in
        daemon-reload) cat "$NODE"/etc/systemd/system/etcd.service.d/*.conf > "$NODE/loaded" ;;
        "stop etcd") touch "$NODE/stop" ;;
        "start --no-block etcd") ;;
        *) exit 5 ;; esac"#,
    ),
];

/// The settings of the unit in Debian's package `etcd-server`.
const UNIT: &str = "[Service]\nEnvironment=DAEMON_ARGS=\nEnvironment=ETCD_NAME=%H\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/default\n\
                    EnvironmentFile=-/etc/default/%p\nType=notify\nUser=etcd\nExecStart=/usr/bin/etcd $DAEMON_ARGS\nRestart=on-abnormal\n";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    Kubeadm,
    Unit,
    UnitWithWalDir,
}

pub struct Machine {
    pub name: String,
    pub root: PathBuf,
    pub etcd: Option<Member>,
    /// Whether etcd must find the files that [`Machine::remember`] saw, or none of them.
    pub expects_old: bool,
    old: Option<[u64; 2]>,
    host: String,
    line: Line,
    setup: Setup,
}

/// Sets up three machines that have never run.
pub fn machines(line: Line, setup: Setup, dir: &Path) -> Result<Vec<Machine>> {
    fs::create_dir(dir.join("bin"))?;
    symlink(&programs(line)?.etcdctl, dir.join("bin/etcdctl"))?;
    for (name, body) in STAND_INS {
        let file = dir.join("bin").join(name);
        fs::write(&file, format!("#!/bin/sh\nset -e\n{body}\n{CUT}\n"))?;
        fs::set_permissions(&file, fs::Permissions::from_mode(0o755))?;
    }
    let (network, authority) = (free_network(&mut Rng::new())?, Authority::new(dir)?);
    let cluster = [1, 2, 3].map(|n| format!("cp{n}=https://{network}.1{n}:2380")).join(",");
    let made = (1..=3).map(|n| {
        let (name, host) = (format!("cp{n}"), format!("{network}.1{n}"));
        let root = dir.join(&name);
        fs::create_dir_all(root.join("pki/etcd"))?;
        fs::create_dir_all(root.join("srv"))?;
        let machine =
            Machine { name, root, etcd: None, expects_old: true, old: None, host, line, setup };
        if setup == Setup::Kubeadm {
            authority.issue(
                &machine.root.join("pki/etcd"),
                &[machine.host.clone(), "127.0.0.1".into()],
            )?;
            machine.kubeadm(Some(&cluster))?;
            machine.write("etc/kubernetes/manifests/kube-apiserver.yaml", "kind: Pod\n")?;
        } else {
            machine.install(&cluster.replace("https", "http"))?;
        }
        Ok(machine)
    });
    made.collect()
}

impl Machine {
    pub fn door(&self) -> String {
        format!("http://{}:{SIDE_DOOR}", self.host)
    }

    /// The file that the user gives to `--manifest`.
    pub fn settings(&self) -> PathBuf {
        self.root.join(match self.setup {
            Setup::Kubeadm => "etc/kubernetes/manifests/etcd.yaml",
            Setup::Unit | Setup::UnitWithWalDir => "lib/systemd/system/etcd.service",
        })
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.root.join(name);
        fs::create_dir_all(path.with_file_name(""))?;
        Ok(fs::write(path, text)?)
    }

    /// Lets kubeadm write the manifest, inside this node and without a network. Without `cluster` it lists only this member, as
    /// in an upgrade. kubeadm refuses a loopback address for the API server, so each URL of etcd is given.
    pub fn kubeadm(&self, cluster: Option<&str>) -> Result<()> {
        let (name, host, root) = (&self.name, &self.host, self.root.display());
        let (peer, client) = (format!("https://{host}:2380"), format!("https://{host}:2379"));
        let flags = [
            ("initial-cluster", cluster.map_or(format!("{name}={peer}"), str::to_owned)),
            ("initial-advertise-peer-urls", peer.clone()),
            ("listen-peer-urls", peer),
            ("listen-client-urls", format!("{client},{}", self.door())),
            ("advertise-client-urls", client),
            ("listen-metrics-urls", format!("http://{host}:2381")),
        ];
        let flags =
            flags.map(|(flag, value)| format!("{{name: {flag}, value: '{value}'}}")).join(", ");
        let config = format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nlocalAPIEndpoint: {{advertiseAddress: 192.0.2.1}}\n\
             nodeRegistration: {{name: {name}, criSocket: 'unix:///none.sock'}}\n---\n\
             apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nkubernetesVersion: v1.34.3\ncertificatesDir: {root}/pki\n\
             etcd: {{local: {{dataDir: '{root}/srv/etcd', extraArgs: [{flags}]}}}}\n"
        );
        self.write("kubeadm.yaml", &config)?;
        let mut kubeadm = Command::new("unshare");
        kubeadm.arg("-rn").arg(tool("kubeadm")?).args(["init", "phase", "etcd", "local"]);
        let ran = run(kubeadm.args(["--config", "/kubeadm.yaml", "--rootfs"]).arg(&self.root))?;
        ensure!(ran.code == Some(0), "{ran}");
        ensure!(!fs::read_to_string(self.settings())?.contains("=https://192."), "not on loopback");
        Ok(())
    }

    fn install(&self, cluster: &str) -> Result<()> {
        let (name, host, root, door) = (&self.name, &self.host, self.root.display(), self.door());
        let mut drop_in = format!("[Service]\nEnvironment=ETCD_DATA_DIR={root}/srv/etcd\n");
        if self.setup == Setup::UnitWithWalDir {
            drop_in += &format!("Environment=ETCD_WAL_DIR={root}/srv/wal\n");
        }
        let env = format!(
            "ETCD_NAME={name}\nETCD_INITIAL_CLUSTER={cluster}\nETCD_LISTEN_PEER_URLS=http://{host}:2380\n\
             ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{host}:2380\nETCD_LISTEN_CLIENT_URLS={door}\nETCD_ADVERTISE_CLIENT_URLS={door}\n"
        );
        self.write("lib/systemd/system/etcd.service", UNIT)?;
        self.write("etc/systemd/system/etcd.service.d/override.conf", &drop_in)?;
        self.write("loaded", &drop_in)?;
        self.write("etc/default/etcd", &env)
    }

    /// The inodes of the db and the log that etcd would find.
    fn files(&self) -> Result<[u64; 2]> {
        let wal = if self.setup == Setup::UnitWithWalDir { "wal" } else { "etcd/member/wal" };
        let segment = format!("srv/{wal}/0000000000000000-0000000000000000.wal");
        let [db, log] = ["srv/etcd/member/snap/db", &segment].map(|file| self.root.join(file));
        ensure!(db.exists() && log.exists(), "{} would start without its db or log", self.name);
        Ok([db.metadata()?.ino(), log.metadata()?.ino()])
    }

    /// Notes the present files as the old ones. Every later start is checked.
    pub fn remember(&mut self) -> Result<()> {
        self.old = Some(self.files()?);
        Ok(())
    }

    /// Runs a printed line, with the system's directories inside this node.
    pub fn run(&mut self, line: &str, is_interrupted: bool) -> Result<Ran> {
        let mut line = line.to_owned();
        for own in ["/etc/", "/root/manifests"] {
            line = line.replace(&format!(" {own}"), &format!(" .{own}"));
        }
        let cut = if is_interrupted { "$$" } else { "" };
        let path = format!("{}:/usr/bin:/bin", self.root.with_file_name("bin").display());
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("export CUT={cut}; {line}")]).current_dir(&self.root);
        let ran = run(shell.env_clear().env("PATH", path).env("NODE", &self.root))?;
        self.supervise()?;
        Ok(ran)
    }

    /// Stops etcd if it should, and starts it unless something prevents that, as after a reboot.
    pub fn supervise(&mut self) -> Result<()> {
        let (must_stop, may_start) = if self.setup == Setup::Kubeadm {
            (!self.settings().exists(), self.settings().exists())
        } else {
            let loaded = fs::read_to_string(self.root.join("loaded"))?;
            let mut absent = loaded.lines().filter_map(|it| it.strip_prefix("AssertPathExists=!"));
            (
                fs::remove_file(self.root.join("stop")).is_ok(),
                !absent.any(|it| Path::new(it).exists()),
            )
        };
        drop(self.etcd.take_if(|_| must_stop));
        if may_start && self.etcd.is_none() {
            if let Some(old) = self.old {
                let is_right = self.files()?.iter().all(|it| old.contains(it) == self.expects_old);
                ensure!(is_right, "{} starts on the wrong db or log", self.name);
            }
            self.etcd = Some(self.start()?);
        }
        Ok(())
    }

    fn start(&self) -> Result<Member> {
        let mut command = tied(&programs(self.line)?.etcd);
        command.arg("--unsafe-no-fsync").current_dir(&self.root);
        if self.setup == Setup::Kubeadm {
            command.args(Container::of(&self.settings())?.arguments);
        } else {
            // These files override all that the unit itself sets.
            let drop_ins = fs::read_to_string(self.root.join("loaded"))?;
            let env = fs::read_to_string(self.root.join("etc/default/etcd"))?;
            let own = drop_ins.lines().filter_map(|line| line.strip_prefix("Environment="));
            command.envs(own.chain(env.lines()).filter_map(|line| line.split_once('=')));
        }
        Member::spawn_command(Spec::single(self.line, &self.root, &self.host), self.door(), command)
    }
}
