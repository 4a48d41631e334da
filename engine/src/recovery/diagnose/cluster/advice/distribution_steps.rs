//! The steps for k3s and RKE2, which run etcd themselves and restore only from a snapshot.
//!
//! Source: `docs.k3s.io/cli/etcd-snapshot`, `docs.rke2.io/backup_restore`, and
//! `pkg/cluster/managed.go` of k3s.

use std::{io::Read as _, path::Path};

use super::step::{Step, step};
use crate::{
    base::{os, shell},
    recovery::diagnose::cluster::comparison::facts::Facts,
    recovery::distribution::{DB_SUBDIR, K3S_OR_RKE2, KubernetesDistribution},
};

/// How much of etcd's `config` file is read.
const MAX_CONFIG_BYTES: u64 = 1 << 16;

impl KubernetesDistribution {
    /// Detects whether the inputs come from the embedded etcd of k3s or RKE2, which need their own
    /// recovery commands. The evidence, best first, is the `config` file in a data dir, an input's
    /// path, and the pattern of the member names. The names do not show which of the two it is, so
    /// the program and its systemd unit are then placeholders. `None` means plain etcd.
    pub(crate) fn detect(inputs: &[Facts]) -> Option<Self> {
        let paths = || inputs.iter().map(|input| input.path.as_path());
        paths()
            .find_map(Self::from_config_in_data_dir)
            .or_else(|| paths().find_map(Self::from_input_path))
            .or_else(|| inputs.iter().any(has_k3s_member_names).then_some(K3S_OR_RKE2))
    }

    /// Recognizes k3s or RKE2 by the `config` and `name` files that they write into etcd's
    /// `data_dir`.
    fn from_config_in_data_dir(data_dir: &Path) -> Option<Self> {
        let config_file = os::open_input(&data_dir.join("config")).ok()?;
        let has_k3s_name_file = data_dir.join("name").is_file();
        if !has_k3s_name_file {
            return None;
        }

        let mut config = String::new();
        config_file.take(MAX_CONFIG_BYTES).read_to_string(&mut config).ok()?;
        Self::from_etcd_config(&config)
    }

    /// Recognizes k3s or RKE2 by the real path of an input, provided that it names one of the two.
    fn from_input_path(path: &Path) -> Option<Self> {
        let distribution = Self::from_db_path(path.canonicalize().ok()?.to_str()?)?;
        // The path may be that of a copy.
        let with_unknown_data_dir = Self { data_dir: None, ..distribution };
        with_unknown_data_dir.is_program_known().then_some(with_unknown_data_dir)
    }

    fn is_program_known(&self) -> bool {
        self.program != K3S_OR_RKE2.program
    }

    /// Returns the data dir that k3s or RKE2 uses unless another is configured.
    fn default_data_dir(&self) -> String {
        format!("/var/lib/rancher/{}", self.program)
    }

    /// Returns the step that makes a k3s or RKE2 server join the cluster as a new etcd member, by
    /// moving its db away and restarting it. `on_which_servers` is a phrase that says where to do
    /// so, such as "on this server".
    pub(crate) fn rejoin_step(&self, on_which_servers: &str) -> Step {
        let Self { program, unit, data_dir } = self;
        let db_dir =
            data_dir.as_ref().map_or_else(|| self.default_data_dir(), shell::quote) + DB_SUBDIR;
        let path_hint = if data_dir.is_none() {
            ". If the configuration sets `data-dir:`, correct the path in the command"
        } else {
            ""
        };

        let configure = format!(
            "set `server:` (the URL of a running server) and `token:` in the configuration \
             {on_which_servers}"
        );
        let rejoin = step(
            format!(
                "rejoin the cluster {on_which_servers}. The command moves the db away and \
                 restarts the server. Without `server:` it does nothing, because the server would \
                 bootstrap a second cluster{path_hint}"
            ),
            format!(
                "grep -rqsE '^server:|--server|^(K3S|RKE2)_URL=' \
                 /etc/rancher/{program}/config.yaml /etc/rancher/{program}/config.yaml.d \
                 /etc/systemd/system/{unit}.service* && systemctl stop {unit} && {{ test ! -e \
                 {db_dir} || mv -T {db_dir} {db_dir}.old; }} && systemctl start {unit}"
            ),
        );
        rejoin.with_preparations([configure])
    }

    /// Returns the steps that restore a k3s or RKE2 cluster from the file `snapshot`: stop all
    /// servers, reset and start one, and let the others rejoin it.
    pub(crate) fn restore_steps(&self, snapshot: &Path) -> Vec<Step> {
        let Self { program, unit, data_dir } = self;
        let snapshot = std::path::absolute(snapshot).unwrap_or_else(|_| snapshot.to_owned());
        // With S3 in its configuration, the server would look for the file in the bucket.
        let mut flags = vec![
            format!("--cluster-reset-restore-path={}", snapshot.display()),
            "--etcd-s3=false".to_owned(),
        ];
        let custom_data_dir = data_dir.iter().filter(|dir| **dir != self.default_data_dir());
        flags.extend(custom_data_dir.map(|dir| format!("--data-dir={dir}")));

        let why_stop = if self.is_program_known() {
            format!("stop {program} on every server")
        } else {
            "stop every server. The files appear to be from either k3s or RKE2, so set PROGRAM \
             and UNIT in each shell. If this is plain etcd, restore the snapshot in the usual way \
             instead"
                .to_owned()
        };
        let why_reset = "restore the snapshot on that server, from a local copy. A new host also \
            needs --token with the old cluster's token";
        let reset =
            step(why_reset, format!("{program} server --cluster-reset {}", shell::line(flags)));
        vec![
            step(why_stop, format!("systemctl stop {unit}")),
            reset.with_preparations(["remove `server:` from the configuration of one server"]),
            step("start this server after the restore finishes", format!("systemctl start {unit}")),
            self.rejoin_step("on all other servers, one at a time"),
        ]
    }
}

/// Returns whether the members in `input` are named as k3s and RKE2 name them: the node name, a
/// dash and eight hex digits. Suffixes of decimal digits may be dates, so one must contain a
/// letter, unless the file is also named like a k3s snapshot.
fn has_k3s_member_names(input: &Facts) -> bool {
    let members = input.state.iter().flat_map(|state| &state.members);
    let names = members.map(|member| &member.name).filter(|name| !name.is_empty());
    let suffixes: Vec<&str> =
        names.map(|name| name.rsplit_once('-').map_or("", |(_, suffix)| suffix)).collect();
    let is_eight_hex_digits =
        |suffix: &&str| suffix.len() == 8 && suffix.bytes().all(|byte| byte.is_ascii_hexdigit());

    let file_name = input.path.file_name().unwrap_or_default().to_string_lossy();
    let is_named_like_k3s_snapshot =
        file_name.starts_with("etcd-snapshot-") || file_name.starts_with("on-demand-");
    let may_all_be_dates = suffixes.iter().all(|suffix| suffix.parse::<u32>().is_ok());
    !suffixes.is_empty()
        && suffixes.iter().all(is_eight_hex_digits)
        && (is_named_like_k3s_snapshot || !may_all_be_dates)
}
