//! `save` and `convert` write to the name of an earlier backup.

use std::{path::Path, thread};

use anyhow::{Result, ensure};

use crate::{
    recovery::wiped::put_keys,
    support::{
        peers::{Line, Needs},
        server::{Spec, start_cluster},
        suite::Suite,
        workdir::Desk,
    },
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&[Line::V36]);
    suite.for_gate().add(
        "replacing::saves_from_a_busy_cluster_leave_one_file",
        needs(),
        busy_cluster,
    );
    suite.for_gate().add(
        "replacing::a_higher_revision_is_kept_in_each_format",
        needs(),
        dropped_revision,
    );
}

fn busy_cluster(dir: &Path) -> Result<()> {
    let members = start_cluster(Spec::cluster(Line::V36, dir, 3)?)?;
    put_keys(&members[0], "/app/", 200)?;
    let urls = Vec::from_iter(members.iter().map(|member| member.client_url.clone()));
    let desk = Desk::new(dir);
    desk.ok("mkdir backups")?;

    thread::scope(|scope| {
        let saves = scope.spawn(|| {
            urls.iter().cycle().take(100).try_for_each(|url| {
                // A follower that lags behind the existing file is refused.
                let save =
                    format!("etcdsnap save --dial-timeout 60s --endpoints {url} backups/last.db");
                desk.ok(&format!("{save} 2> said || grep 'has a later revision' said")).map(drop)
            })
        });
        while !saves.is_finished() {
            let _may_time_out = put_keys(&members[0], "/app/", 2);
            thread::sleep(std::time::Duration::from_millis(50));
        }
        saves.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })?;

    ensure!(desk.ok("ls backups")? == "last.db\n");
    Ok(())
}

fn dropped_revision(dir: &Path) -> Result<()> {
    let member = start_cluster(Spec::cluster(Line::V36, dir, 1)?)?.remove(0);
    put_keys(&member, "/app/", 29)?;
    member.sigterm()?;
    let mut desk = Desk::new(dir);
    desk.variables.push(("ETCDSNAP_PASSPHRASE", "sesame".to_owned()));
    desk.ok("etcdsnap save m0 low.db --rev 5; etcdsnap save m0 lagging.db --rev 29")?;

    for (extension, flags) in [("db", ""), ("db.zst", ""), ("db.zst.age", "--passphrase")] {
        desk.ok(&format!(
            "last=b/last.{extension} kept=b/last.kept-r30.{extension} bundle=.node.tar.zst.age
            rm -rf b; mkdir b; etcdsnap save m0 $last {flags}; cp $last good; echo keys > $last$bundle
            etcdsnap convert low.db $last {flags} --quiet 2> said
            grep $kept said; cmp good $kept; cmp $last$bundle $kept$bundle"
        ))?;
    }

    // Within five minutes, a member that lags explains a small drop.
    desk.ok("rm -r b; mkdir b; etcdsnap save m0 b/last.db; etcdsnap save lagging.db b/last.db")?;
    desk.ok("etcdsnap save low.db b/last.db --dry-run")?;
    ensure!(desk.ok("ls b")? == "last.db\n");

    for _ in 0..2 {
        desk.ok("etcdsnap save m0 b/last.db; touch -d '2 days ago' b/last.db; etcdsnap save lagging.db b/last.db")?;
    }
    desk.ok("etcdsnap verify b --max-age 1h; etcdsnap prune b --keep-last 1")?;
    desk.expect("etcdsnap save m0 b/last.kept-r30.db", 2, &["choose another name"])?;
    ensure!(desk.ok("LC_ALL=C ls b")? == "last.db\nlast.kept-r30-2.db\nlast.kept-r30.db\n");
    Ok(())
}
