//! Wherever `doctor` calls data dirs healthy for a release, a real server of that release starts on them.
//!
//! A majority must serve clients. A member without one must apply every entry that it knows to be committed, and campaign.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::ward::{Node, eventually};
use crate::support::{
    files::{copy_tree, entries},
    gateway::{Reply, key, list},
    holes,
    markdown::repository,
    ours,
    peers::{self, Line, Needs},
    restore_flags::RestoreFlags,
    server::free_url,
    suite::{Suite, is_long},
};

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::lines(&Line::ALL);
    for line in Line::ALL {
        for plot in ["calm1", "calm3", "forced3", "rough1", "rough3"] {
            if is_long() || (plot, line) == ("forced3", Line::V36) {
                let name = format!("starting::dirs_of_{plot}_{}_start_as_said", line.tag());
                suite.add_isolated(name, needs(), move |dir| life(plot, line, dir));
            }
        }
        if is_long() || line == Line::V34 {
            let name = format!("starting::restores_by_{}_start_as_said", line.tag());
            suite.add_isolated(name, needs(), move |dir| restores(line, dir));
        }
    }
}

/// Unpacks a life, and returns its files and folders.
pub(super) fn unpacked(plot: &str, line: Line, dir: &Path) -> Result<Vec<PathBuf>> {
    let name = format!("{plot}-{}", line.tag());
    holes::unpack(&repository().join(format!("testdata/lives/{name}.tar.zst")), &dir.join(&name))?;
    let paths = Vec::from_iter(entries(&dir.join(name))?.into_iter().map(|(path, _)| path));
    // The recording has trimmed all zeros, also those that pad the last record.
    for segment in paths.iter().filter(|path| path.extension().is_some_and(|end| end == "wal")) {
        let file = std::fs::File::options().write(true).open(segment)?;
        file.set_len(file.metadata()?.len().next_multiple_of(4096) + 4096)?;
    }
    Ok(paths)
}

fn life(plot: &str, line: Line, dir: &Path) -> Result<()> {
    let mut dirs = unpacked(plot, line, dir)?;
    dirs.retain(|path| path.join("member").is_dir());
    let mut starts = 0;
    for release in Line::ALL.into_iter().filter(|other| (*other as u8).abs_diff(line as u8) <= 1) {
        for one in dirs.chunks(1) {
            let started = held(one, release, dir)?;
            ensure!(
                started || release != line || !plot.starts_with("calm"),
                "{one:?} is not healthy"
            );
            starts += usize::from(started);
        }
    }
    let mut majorities = 0;
    for pair in dirs.windows(2).filter(|_| plot.ends_with('3')) {
        majorities += usize::from(held(pair, line, dir)?);
    }
    eprintln!("starting: {} dirs, {starts} starts, {majorities} pairs", dirs.len());
    ensure!(starts > 0, "nothing is healthy");
    Ok(())
}

/// Restores the backup of three members for one: under a new id, and under the id that it had.
fn restores(tool: Line, dir: &Path) -> Result<()> {
    let (mut dirs, mut starts, mut downgrades) = (0, 0, 0);
    for from in Line::swept(&[Line::V36]) {
        let files = unpacked("calm3", from, dir)?;
        let backup = files.iter().find(|path| path.ends_with("backup.db")).context("no backup")?;
        let old = ours::members(backup, &[])?;
        for token in ["life", "another"] {
            let data_dir = dir.join(format!("{token}-{}", from.tag()));
            let flags = RestoreFlags {
                token: token.into(),
                ..RestoreFlags::single(data_dir, &old[0].peer_urls[0])
            };
            let ran = peers::restore(tool, backup, &flags)?;
            ensure!(ran.code == Some(0), "{ran}");
            dirs += 1;
            for release in Line::ALL {
                starts += usize::from(held(std::slice::from_ref(&flags.data_dir), release, dir)?);
            }
            downgrades += usize::from(is_downgrade(&flags.data_dir, tool)?);
        }
    }
    eprintln!("starting: {dirs} dirs, {starts} starts, 0 pairs");
    ensure!(starts + downgrades >= dirs, "a restored dir suits no release");
    Ok(())
}

/// Whether `doctor` says that `release` would be an unsupported downgrade, as after a restore with the tool of an older release.
fn is_downgrade(dir: &Path, release: Line) -> Result<bool> {
    let words = ours::words(&["doctor", "-w", "json", "--for-etcd", release.release()], dir, &[]);
    let ran = ours::etcdsnap(&words)?;
    let said: Value = serde_json::from_slice(&ran.stdout).with_context(|| ran.to_string())?;
    Ok(said["members"][0]["start"]["outcome"] == "unsupported")
}

/// Returns whether `doctor` calls the dirs healthy. If so, checks that with servers on copies.
fn held(dirs: &[PathBuf], release: Line, place: &Path) -> Result<bool> {
    let mut words =
        ours::words(&["doctor", "-w", "json", "--for-etcd", release.release()], &dirs[0], &[]);
    words.extend(dirs[1..].iter().map(|dir| dir.as_os_str()));
    let ran = ours::etcdsnap(&words)?;
    let said: Value = serde_json::from_slice(&ran.stdout).with_context(|| ran.to_string())?;
    if said["verdict"] != "healthy" || dirs.len() > 1 && said["quorum"]["intact"] != dirs.len() {
        return Ok(false);
    }
    let (copies, mut nodes) = (tempfile::tempdir_in(place)?, Vec::new());
    for (number, dir) in dirs.iter().enumerate() {
        let (copy, metrics) = (copies.path().join(number.to_string()), free_url()?);
        copy_tree(dir, &copy)?;
        let mut node = Node::recorded(release, &copy)?;
        node.spec.extra = [
            "--heartbeat-interval=30",
            "--election-timeout=300",
            "--listen-metrics-urls",
            &metrics,
        ]
        .map(String::from)
        .into();
        node.start()?;
        nodes.push((node, metrics));
    }
    for ((node, metrics), member) in nodes.iter_mut().zip(list(&said["members"])) {
        let gateway = node.gateway();
        let server = node.server.as_mut().context("no server")?;
        let outcome = eventually(|| {
            if server.has_ended()? {
                return Ok(false);
            }
            if said["quorum"]["majority"] == true {
                if let Reply::Refused(why) = gateway.send("kv/put", &json!({"key": key(b"k")}))? {
                    ensure!(why.contains("user name is empty"), "{why}");
                }
            } else {
                ensure!(
                    has_applied(metrics)? && server.log()?.contains("starting a new election"),
                    "it is not ready"
                );
            }
            Ok(true)
        });
        let log = server.log()?;
        let tail = Vec::from_iter(
            log.lines().rev().filter(|line| line.starts_with(['{', '2', 'p'])).take(4),
        );
        ensure!(
            matches!(outcome, Ok(true)),
            "{release} on {} of {dirs:?}: {outcome:?}\n{tail:#?}",
            member["path"]
        );
    }
    Ok(true)
}

fn has_applied(metrics: &str) -> Result<bool> {
    let text = ureq::get(format!("{metrics}/metrics")).call()?.body_mut().read_to_string()?;
    let count = |what: &str| -> Result<f64> {
        let name = format!("etcd_server_proposals_{what}_total ");
        Ok(text
            .lines()
            .find_map(|line| line.strip_prefix(&name))
            .context("no such metric")?
            .parse()?)
    };
    Ok(count("applied")? >= count("committed")?)
}
