//! Installs the link and the wrapper that the manual gives, and runs a backup script that was written for etcd's tools.
//!
//! Guards against a wrapper that takes a command away from etcdctl, or leaves a snapshot to it.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::{
    manual::book::OTHER_TOOLS,
    support::{
        markdown::Page,
        ours,
        peers::{Line, Needs, programs},
        server::{Member, Spec, free_url},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    for line in Line::swept(&[Line::V35]) {
        let name = format!("drop_in::a_script_for_the_tools_of_{}_runs_unchanged", line.tag());
        suite.add(name, Needs::lines(&[line]), move |dir| unchanged(line, dir));
    }
}

fn unchanged(line: Line, dir: &Path) -> Result<()> {
    let (desk, etcdctl) = (Desk::new(dir), programs(line)?.etcdctl.display().to_string());
    let install = Page::read(OTHER_TOOLS)?
        .blocks("bash")
        .concat()
        .replace("/opt/etcdsnap", &dir.display().to_string())
        .replace("/usr/bin/etcdsnap", &ours::command().get_program().to_string_lossy())
        .replace("/usr/bin/etcdctl", &etcdctl);
    let path = desk.ok(&format!("{install}\necho $PATH"))?.trim_end().to_owned();
    let peer = free_url()?;
    let member = Member::start(Spec::single(line, &dir.join("old"), &peer))?;
    let url = member.client_url.clone();
    let desk = Desk { variables: vec![("PATH", path), ("ETCDCTL_API", "3".to_owned())], ..desk };

    // etcdsnap has none of these commands, although some of them have the words of one.
    let ctl = format!("etcdctl --endpoints {url}");
    desk.expect(&format!("{ctl} endpoint health"), 0, &["is healthy"])?;
    desk.ok(&format!("{ctl} member list; {ctl} put snapshot 'the snapshot save has begun'"))?;

    // Only etcdsnap prints the number of keys.
    for save in [
        format!("{ctl} snapshot save 'a b.db'"),
        format!("etcdctl snapshot save 'a b.db' --endpoints={url}"),
        format!("ETCDCTL_ENDPOINTS={url} etcdctl snapshot save 'a b.db'"),
    ] {
        desk.expect(&save, 0, &["Snapshot saved at a b.db", "keys:"])?;
    }
    drop(member);
    for tool in ["etcdctl", "etcdutl"] {
        let status = desk.ok(&format!("{tool} --write-out=json snapshot status 'a b.db'"))?;
        ensure!(status == desk.ok("etcdsnap snapshot status 'a b.db' -w json")?, "{status}");
        desk.expect(&format!("{tool} snapshot status missing.db"), 2, &["missing.db"])?;
        desk.ok(&format!(
            "{tool} snapshot restore 'a b.db' --data-dir {tool}.etcd --name m1 --initial-cluster m1={peer} \
             --initial-advertise-peer-urls {peer}; etcdutl defrag --data-dir {tool}.etcd"
        ))?;
        let restored = Member::start(Spec::single(line, &dir.join(format!("{tool}.etcd")), &peer))?;
        let get = format!("etcdctl --endpoints {} get snapshot", restored.client_url);
        desk.expect(&get, 0, &["the snapshot save has begun"])?;
    }

    desk.expect("etcdutl migrate --data-dir old --target-version 3.5", 2, &["--for-etcd"])?;
    desk.ok("mkdir linked; ln -s $PROGRAM linked/etcdctl")?;
    desk.expect(&format!("linked/{ctl} endpoint health"), 2, &[]).map(drop)
}
