//! The machine of somebody who reads the book: the files, programs and servers that its examples assume.

use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use crate::support::{
    authority::Authority,
    declared,
    fixtures::Fixture,
    markdown::repository,
    ours,
    peers::{Line, bbolt, kube, programs, tool},
    server::{Member, Spec, free_url, tied},
    serving::Serving,
    workdir::Desk,
};

const FILES: &str = r#"
    mkdir -p bin opt backup backups var/lib/prometheus/node-exporter etc/kubernetes/pki/etcd copy/member/snap
    rm fixture/data/member/wal/0.tmp; mv fixture/data var/lib/etcd; mv fixture/encryption.json etc/kubernetes/enc.yaml
    for name in backup.db backup/night.db broken.db copy/member/snap/db IN; do cp fixture/snapshot.db $name; done
    for n in 1 2 3; do cp "$TESTDATA/kubeadm/1.36.3-cp$n.yaml" cp$n.yaml; done
    tar xf "$TESTDATA/cases/learner-promotion-3515"/*.zst --exclude '*.tmp'; truncate -s 64K n?/member/*/*
    tar xf "$TESTDATA/cases/several-incidents"/*.zst; truncate -s 1M m1/member/wal/*
    echo 'SET autoinstall_known_extensions = false;' > .duckdbrc
    cp -r n1 DIR; mv n1 cp1; mv n2 cp2; mv n3 cp3"#;
/// A member with a damaged db, its older backups, one that is cut short, and a disk with a deleted db.
const ACCIDENT: &str = "test -d crashed && exit; cp -r var/lib/etcd crashed; mkdir nightly
    dd if=/dev/zero of=crashed/member/snap/db bs=4096 seek=200 count=4 conv=notrunc; cp crashed/member/snap/db damaged.db
    for index in 400 600; do etcdsnap save var/lib/etcd nightly/ --to $index; done
    etcdsnap save var/lib/etcd last.db --to 600; head -c 5000 last.db > cut.db
    head -c 1M /dev/zero | cat - var/lib/etcd/member/snap/db > partition.img";
const PKI: &str = "etc/kubernetes/pki/etcd";
/// Words that begin with a slash and stay as they are. All others become paths in the test's directory.
const KEPT: [&str; 4] = ["/registry", "/app/", "/shop/", "/bin/sh"];

pub struct Reader {
    desk: Desk,
    /// A real etcd, and its URL with TLS. It starts when a command needs it, and so does the API server.
    etcd: Option<(Member, String)>,
    apiserver: Option<Server>,
}

/// A running `serve` or `kube up`.
struct Server {
    serving: Option<Serving>,
    /// The command that directs clients to it.
    export: String,
}

impl Drop for Server {
    fn drop(&mut self) {
        // SIGKILL would leave the API server running.
        let _ = self.serving.take().map(|serving| serving.stop(Signal::INT));
    }
}

impl Reader {
    pub fn new(dir: &Path) -> Result<Self> {
        Fixture::unpack("kube-36", dir)?;
        let mut desk = Desk::new(dir);
        desk.variables = vec![
            ("TESTDATA", repository().join("testdata").display().to_string()),
            ("PATH", format!("{}/bin:{}", dir.display(), declared::path())),
            ("HOME", dir.display().to_string()),
        ];
        desk.ok(FILES)?;
        symlink(ours::command().get_program(), dir.join("bin/etcdsnap"))?;
        symlink(&programs(Line::V37)?.etcd, dir.join("bin/etcd"))?;
        symlink(&programs(Line::V37)?.etcdctl, dir.join("bin/etcdctl"))?;
        symlink(&programs(Line::V37)?.etcdutl, dir.join("bin/etcdutl"))?;
        symlink(programs(Line::V37)?.etcd.with_file_name(""), dir.join("opt/etcd-3.7"))?;
        symlink(bbolt()?, dir.join("bin/bbolt"))?;
        if let Some(kube) = declared::optional(kube) {
            symlink(&kube.kubectl, dir.join("bin/kubectl"))?;
            symlink(&kube.apiserver, dir.join("kube-apiserver"))?;
        }
        for name in ["duckdb", "helm"] {
            declared::optional(|| tool(name))
                .iter()
                .try_for_each(|program| symlink(program, dir.join("bin").join(name)))?;
        }
        Ok(Self { desk, etcd: None, apiserver: None })
    }

    /// Fills `/backups/nightly` with three earlier states of the cluster.
    fn fill_shelf(&self) -> Result<String> {
        self.desk.ok("test -d backups/nightly && exit; mkdir backups/nightly
            for night in 1:100 2:500 3:0; do day=2026-11-2${night%:*}
              SOURCE_DATE_EPOCH=$(date -ud $day +%s) etcdsnap save backup.db backups/nightly/$day.db.zst --rev ${night#*:}
            done")
    }

    /// Runs a block of commands, and returns what they print. A server runs until "after Ctrl-C" or the block's end.
    pub fn paste(&mut self, commands: &[String]) -> Result<String> {
        let (mut printed, mut server) = (String::new(), None);
        for command in commands {
            let command = localised(command);
            if command.starts_with("etcdsnap serve ") || command.starts_with("etcdsnap kube up ") {
                server = Some(self.serve(&command)?);
                continue;
            }
            if command.contains("/backups/nightly ") {
                self.fill_shelf()?;
            }
            if [" crashed ", " damaged.db "].iter().any(|name| command.contains(name)) {
                self.desk.ok(ACCIDENT)?;
            }
            if command.ends_with("# after Ctrl-C") {
                server = None;
            }
            let script = match &server {
                Some(server) => format!("{}\n{command}", server.export),
                None => self.connected(&command)?,
            };
            let ran = self.desk.run(&script)?;
            let is_announced = ran.code == Some(1) && command.contains("# exit code 1 if");
            ensure!(ran.code == Some(0) || is_announced, "{ran}");
            printed += &ran.stdout_text();
        }
        Ok(printed)
    }

    fn serve(&self, command: &str) -> Result<Server> {
        let command = command.replace("etcdsnap serve ", "etcdsnap serve --listen 127.0.0.1:0 ");
        let words = command.split_whitespace().skip(1).take_while(|word| *word != "#");
        let mut program = ours::command();
        program.args(words.filter(|word| *word != "\\")).current_dir(&self.desk.dir);
        let (serving, line) = Serving::spawn(&mut program, &self.desk.dir.join("book"))?;
        let url = line.split(' ').find(|word| word.starts_with("http://"));
        let export = url.map_or(line.clone(), |url| format!("export ETCDCTL_ENDPOINTS={url}"));
        ensure!(export.starts_with("export "), "{command} printed {line:?}");
        Ok(Server { serving: Some(serving), export })
    }

    /// Directs `command` to the reader's cluster, if it needs one.
    fn connected(&mut self, command: &str) -> Result<String> {
        if needs_api_server(command) {
            let up = "etcdsnap kube up backup.db --apiserver ./kube-apiserver --scratch --encryption-config etc/kubernetes/enc.yaml";
            let server = self.apiserver.take().map_or_else(|| self.serve(up), Ok)?;
            return Ok(format!("{}\n{command}", self.apiserver.insert(server).export));
        }
        if !["etcdctl ", "snapshot save", ":2379"].iter().any(|word| command.contains(word)) {
            return Ok(command.to_owned());
        }
        let etcd = self.etcd.take().map_or_else(|| self.start_etcd(), Ok)?;
        let (member, secure) = self.etcd.insert(etcd);
        let plain = member.client_url.strip_prefix("http://").context("a URL")?;
        Ok(if command.contains(":2379") {
            command.replace("127.0.0.1:2379", plain).replace(&format!("https://{plain}"), secure)
        } else {
            format!("export ETCDCTL_ENDPOINTS={plain}\n{command}")
        })
    }

    fn start_etcd(&self) -> Result<(Member, String)> {
        let dir = &self.desk.dir;
        Authority::new(dir)?.issue(&dir.join(PKI), &["127.0.0.1".to_owned()])?;
        self.desk.ok(&format!(
            "etcdsnap restore backup.db --data-dir running --bump-revision 0; cd {PKI}
            mv peer.crt healthcheck-client.crt; mv peer.key healthcheck-client.key"
        ))?;
        let (plain, peer, secure) =
            (free_url()?, free_url()?, free_url()?.replace("http", "https"));
        let flags = format!(
            "--data-dir running --listen-client-urls {plain},{secure} --advertise-client-urls {plain} --listen-peer-urls {peer} \
             --heartbeat-interval 10 --election-timeout 100 \
             --cert-file {PKI}/server.crt --key-file {PKI}/server.key --trusted-ca-file {PKI}/ca.crt"
        );
        let mut command = tied(&programs(Line::V37)?.etcd);
        command.current_dir(dir).args(flags.split_whitespace());
        let spec = Spec::single(Line::V37, &dir.join("running"), &peer);
        let mut member = Member::spawn_command(spec, plain, command)?;
        member.wait_until_healthy()?;
        Ok((member, secure))
    }
}

pub fn needs_api_server(command: &str) -> bool {
    command.contains("kubectl ") || command.starts_with("helm ")
}

/// Makes absolute paths relative, so that no example touches the real machine.
fn localised(command: &str) -> String {
    let words = command.split_inclusive([' ', '=', '>', '"', '\'']).flat_map(|word| {
        let is_path = word.starts_with('/') && !KEPT.iter().any(|kept| word.starts_with(kept));
        [if is_path { "." } else { "" }, word]
    });
    words.collect()
}
