//! The output must be the same for any number of threads, byte for byte.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::{
    inspect::unchanged::LOOKING,
    restore::restoring::done,
    support::{
        dataset::{loaded, seed},
        files::{contents, sha256},
        ours,
        peers::{Line, Needs},
        restore_flags::RestoreFlags,
        server::free_url,
        suite::Suite,
    },
};

const THREADS: [&str; 3] = ["1", "2", "8"];

pub fn trials(suite: &mut Suite) {
    for line in Line::swept(&[Line::V37]) {
        suite.add(
            format!("threads::results_on_{}_data_do_not_depend_on_threads", line.tag()),
            Needs::lines(&[line]),
            move |dir| {
                let set = loaded(line)?;
                answers_agree(&set.snapshot, true)?;
                answers_agree(&set.db(), true)?;
                files_agree(&set.snapshot, &set.data_dir, dir)
            },
        );
    }
    suite.add(
        "threads::reports_of_damage_do_not_depend_on_threads",
        Needs::lines(&[Line::V36]),
        |dir| {
            let sound = fs::read(&loaded(Line::V36)?.snapshot)?;
            let path = dir.join("damaged.db");
            let mut rng = fastrand::Rng::with_seed(seed() ^ 0x7412);
            // One finding and many findings, whose order could depend on the scheduling of threads.
            for flips in [1, 5, 20, 80, 200] {
                let mut bytes = sound.clone();
                for _ in 0..flips {
                    let place = rng.usize(8192..bytes.len());
                    bytes[place] ^= rng.u8(1..);
                }
                fs::write(&path, &bytes)?;
                answers_agree(&path, false).with_context(|| format!("{flips} flipped bytes"))?;
            }
            Ok(())
        },
    );
}

/// Equal failures prove nothing, so each command must also give the answer that fits the input.
fn answers_agree(input: &Path, is_sound: bool) -> Result<()> {
    for command in LOOKING {
        for format in ["json", "simple"] {
            let mut answers = Vec::new();
            for threads in THREADS {
                let more = ["-w", format, "--threads", threads];
                let ran = ours::etcdsnap(&ours::words(&[command], input, &more))?;
                let has_answered = match ran.code {
                    Some(0) => !ran.stdout.is_empty() && (is_sound || command != "verify"),
                    // Damage may stop any command but those that report it.
                    Some(1) => {
                        !is_sound
                            && (!ran.stdout.is_empty() || !["check", "verify"].contains(&command))
                    }
                    _ => false,
                };
                ensure!(
                    has_answered,
                    "{command} {more:?} on {}: exit code {:?}",
                    input.display(),
                    ran.code
                );
                answers.push((ran.code, ran.stdout));
            }
            let same = answers.windows(2).all(|pair| pair[0] == pair[1]);
            ensure!(same, "{command} -w {format} on {} differs", input.display());
        }
    }
    Ok(())
}

fn files_agree(snapshot: &Path, data_dir: &Path, dir: &Path) -> Result<()> {
    let url = free_url()?;
    let (mut saved, mut restored) = (Vec::new(), Vec::new());
    for threads in THREADS {
        let out = dir.join(format!("saved-{threads}"));
        done(ours::save(data_dir, &out, &[ours::NO_WAL, "--threads", threads])?)?;
        saved.push(sha256(&out)?);
        let flags = RestoreFlags::single(dir.join(format!("restored-{threads}")), &url);
        done(ours::restore(snapshot, &flags, &["--threads", threads])?)?;
        restored.push(contents(&flags.data_dir)?);
    }
    ensure!(saved.windows(2).all(|pair| pair[0] == pair[1]), "saved files differ");
    ensure!(restored.windows(2).all(|pair| pair[0] == pair[1]), "restored files differ");
    Ok(())
}
