//! Finds the fastest SHA-256 of this machine. With our own code as its limit, a job would hide that this code is slow.

use std::{ffi::OsString, hint::black_box, path::Path, time::Instant};

use anyhow::Result;
use etcdsnap_engine::{
    progress::Progress,
    snapshot::Digest,
    source::{Access, FaultGuard, Source},
};

use super::{command, measured::median, peers::Peers};

/// A candidate drops out if even its best round took this many times as long as the fastest one's median.
const HOPELESS: f64 = 1.5;

#[derive(Debug)]
enum Hash {
    Library(fn(&[u8])),
    /// The command, without the file.
    Program(Vec<OsString>),
}

#[derive(Debug)]
struct Candidate {
    what: &'static str,
    hash: Hash,
    seconds: Vec<f64>,
}

/// The implementations that may be the fastest.
#[derive(Debug)]
pub struct Hashes(Vec<Candidate>);

impl Hashes {
    pub fn new(peers: &Peers) -> Self {
        let program = |name, words: &[&str]| {
            let path = peers.named(name)?.path.clone().into();
            Some(Hash::Program(
                [path].into_iter().chain(words.iter().map(OsString::from)).collect(),
            ))
        };
        let ring = |bytes: &[u8]| _ = black_box(ring::digest::digest(&ring::digest::SHA256, bytes));
        let all = [
            (
                "SHA-256 alone, by etcdsnap",
                Some(Hash::Library(|bytes| _ = black_box(Digest::of(bytes)))),
            ),
            ("SHA-256 alone, by ring", Some(Hash::Library(ring))),
            ("SHA-256 alone, by openssl", program("openssl", &["dgst", "-sha256"])),
            ("SHA-256 alone, by sha256sum", program("sha256sum", &[])),
        ];
        Self(
            all.into_iter()
                .filter_map(|(what, hash)| {
                    Some(Candidate { what, hash: hash?, seconds: Vec::new() })
                })
                .collect(),
        )
    }

    /// Lets each candidate hash `input`, which must be in the page cache.
    pub fn measure(&mut self, input: &Path, progress: &dyn Progress) -> Result<()> {
        for Candidate { hash, seconds, .. } in &mut self.0 {
            progress.go_on()?;
            match hash {
                Hash::Library(hash) => {
                    let source = Source::open(input, Access::Map(FaultGuard::install()?))?;
                    let start = Instant::now();
                    hash(source.bytes());
                    seconds.push(start.elapsed().as_secs_f64());
                }
                Hash::Program(words) => {
                    // A program that fails gets no time, and so sets no limit.
                    let ran = command::run(
                        &[words, &[input.into()][..]].concat(),
                        command::Launch::default(),
                        progress,
                    );
                    seconds.extend(ran.map(|ran| ran.seconds));
                }
            }
        }
        if let Some((_, best)) = self.fastest() {
            self.0.retain(|one| one.seconds.iter().any(|seconds| *seconds <= HOPELESS * best));
        }
        Ok(progress.go_on()?)
    }

    /// Names the fastest candidate, with its median in seconds. Returns `None` if nothing was measured.
    pub fn fastest(&self) -> Option<(&'static str, f64)> {
        let medians = self.0.iter().filter_map(|one| Some((one.what, median(&one.seconds)?)));
        medians.min_by(|a, b| a.1.total_cmp(&b.1))
    }
}

#[cfg(test)]
mod tests {
    use etcdsnap_engine::progress::Silent;

    use super::*;

    #[test]
    fn the_lowest_median_is_the_limit_and_a_failure_is_none() {
        let candidate = |what: &'static str, program: &str, seconds: &[f64]| Candidate {
            what,
            hash: Hash::Program(vec![program.into()]),
            seconds: seconds.into(),
        };
        let mut hashes = Hashes(vec![
            candidate("ours", "true", &[900.0; 3]),
            candidate("theirs", "true", &[700.0; 3]),
            candidate("broken", "false", &[]),
        ]);
        hashes.measure(Path::new("input"), &Silent).unwrap();
        assert_eq!(hashes.fastest(), Some(("theirs", 700.0)));
        assert_eq!(Vec::from_iter(hashes.0.iter().map(|one| one.seconds.len())), [4, 4]);
    }
}
