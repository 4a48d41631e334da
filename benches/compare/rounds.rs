//! Runs all contenders of each job in turn, round by round.

use std::{
    fs::{self, File},
    io::Read as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow};
use etcdsnap_engine::{jobs, member, mvcc::KeySpace, progress::Progress, schema::Store};

use super::{
    answer::{Answer, FileAnswer, JobAnswer},
    contender::Contender,
    jobs::{Input, Job, KUBE, NAMES, Peers, SAVE, jobs, live},
    limits::Limits,
    machine::{Machine, load_average},
    measured::Measured,
    server::Server,
    synthetic::Synthetic,
};

/// What to measure with.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A snapshot or a db file.
    File(PathBuf),
    /// Several synthetic snapshots.
    Synthetic(Vec<Synthetic>),
}

/// How to measure.
#[derive(Clone, Debug)]
pub struct Options {
    /// The path of this program.
    pub program: PathBuf,
    /// The programs to compare with.
    pub peers: Peers,
    /// Number of times to run each job.
    pub rounds: usize,
    /// Names of the jobs to run, from [`NAMES`]; empty for all.
    pub jobs: Vec<String>,
    /// Where to create the working directory. It needs two to five times the size of the file.
    pub dir: PathBuf,
    /// How to open the file.
    pub reading: member::Options,
}

/// Measures every job with `subject`, and calls `tell` before each run. If a job fails or the caller cancels, the
/// answer contains the results so far and the reason.
///
/// # Errors
/// If there are no results.
pub fn compare(
    subject: &Subject,
    options: &Options,
    progress: &dyn Progress,
    tell: &dyn Fn(&str),
) -> Result<Answer> {
    if let Some(job) = options.jobs.iter().find(|job| !NAMES.contains(&job.as_str())) {
        return Err(anyhow!("no job {job}; there are {}", NAMES.join(", ")));
    }
    let work = tempfile::TempDir::with_prefix_in("etcdsnap-bench-", &options.dir)
        .with_context(|| format!("work in {}", options.dir.display()))?;
    let peers = options.peers.named();
    for (name, _) in peers.iter().filter(|(_, path)| path.is_none()) {
        tell(&format!("note: {name} is not on PATH, so it is not compared"));
    }
    let peers: Vec<&Path> = peers.into_iter().filter_map(|(_, path)| path).collect();
    let machine = Machine::here(work.path(), &peers);
    let bench = Bench { options, work: work.path(), progress, tell };
    let mut files = Vec::new();
    let ended = bench.subject(subject, &mut files).err();
    files.retain(|file| !file.jobs.is_empty());
    match ended {
        Some(error) if files.is_empty() => Err(error),
        ended => Ok(Answer {
            machine,
            rounds: options.rounds,
            files,
            load_average_after: load_average(),
            ended,
        }),
    }
}

/// The state that every step needs. Each step stores its results before it returns an error.
struct Bench<'b> {
    options: &'b Options,
    work: &'b Path,
    progress: &'b dyn Progress,
    tell: &'b dyn Fn(&str),
}

impl Bench<'_> {
    fn subject(&self, subject: &Subject, files: &mut Vec<FileAnswer>) -> Result<()> {
        match subject {
            Subject::File(path) => {
                files.push(self.opened(path)?);
                self.file(path, files)
            }
            Subject::Synthetic(all) => all.iter().try_for_each(|synthetic| {
                let path = self.work.join("input.db");
                synthetic.write(&path, self.progress)?;
                files.push(FileAnswer { path: None, ..self.opened(&path)? });
                self.file(&path, files)
            }),
        }
    }

    /// Describes the file at `path` before anything is measured.
    fn opened(&self, path: &Path) -> Result<FileAnswer> {
        let opened = jobs::Input::open(path, &self.options.reading, self.progress)?;
        if path.is_dir() {
            let path = path.display();
            return Err(anyhow!(
                "{path}: name a snapshot or a db file; `save` makes one of a data dir"
            ));
        }
        let db = opened.db()?;
        let space = KeySpace::open(&Store::new(db))?;
        Ok(FileAnswer {
            path: Some(path.display().to_string()),
            bytes: db.size_bytes(),
            revision: space.last_record(),
            compact_revision: space.compact_revision(),
            jobs: Vec::new(),
        })
    }

    /// Runs all requested jobs with the file at `path`, which is the last one in `files`.
    fn file(&self, path: &Path, files: &mut [FileAnswer]) -> Result<()> {
        let Some(file) = files.last_mut() else { return Ok(()) };
        let Options { program, peers, jobs: names, .. } = self.options;
        let is_wanted = |name: &str| names.is_empty() || names.iter().any(|wanted| wanted == name);
        // A copy takes time and space, and not every job needs one.
        let copied = ["hashkv", "diff", "save", "compact"].into_iter().any(is_wanted);
        let bare = self.work.join("bare.db");
        let db = if copied { without_digest(path, file.bytes, &bare)? } else { path };
        let input = Input { given: path, db };
        let jobs = jobs(program, peers, input, self.work);
        jobs.into_iter()
            .filter(|job| is_wanted(job.name) && !(names.is_empty() && KUBE.contains(&job.name)))
            .try_for_each(|job| self.job(job, input, file))
    }

    fn job(&self, job: Job, input: Input<'_>, file: &mut FileAnswer) -> Result<()> {
        let Job { name, ours, peers } = job;
        // The server only runs while it is measured, so that it does not slow down other jobs.
        let server = if name == SAVE { self.serve(input)? } else { None };
        let live = server.iter().map(|(server, etcdctl)| live(etcdctl, server, self.work));
        let contenders = [ours].into_iter().chain(peers).chain(live);
        let mut measured: Vec<_> = contenders.map(|one| (one, Measured::default())).collect();
        let mut limits = Limits::default();
        let ended = self.rounds(name, input, &mut measured, &mut limits);
        file.jobs.extend(JobAnswer::new(name, file.bytes, measured, limits.of(name)));
        ended
    }

    /// Runs all contenders in each round. The first one of a round is the last one of the next.
    fn rounds(
        &self,
        name: &'static str,
        input: Input<'_>,
        measured: &mut [(Contender, Measured)],
        limits: &mut Limits,
    ) -> Result<()> {
        for round in 1..=self.options.rounds {
            let order: Box<dyn Iterator<Item = _>> = match round % 2 {
                1 => Box::new(measured.iter_mut()),
                _ => Box::new(measured.iter_mut().rev()),
            };
            for (contender, measured) in order {
                self.progress.go_on()?;
                (self.tell)(&format!("round {round}: {name} by {}", contender.who));
                contender.run(&[input.given, input.db], measured, self.progress)?;
            }
            self.progress.go_on()?;
            limits.measure(name, input, self.work)?;
        }
        Ok(())
    }

    /// Starts a server with `input`, and returns it with its etcdctl. Returns `None` if no server starts on the data;
    /// `save` is then measured without one.
    fn serve(&self, input: Input<'_>) -> Result<Option<(Server, &Path)>> {
        let Options { program, peers, .. } = self.options;
        let Some((etcd, etcdctl)) = &peers.server else { return Ok(None) };
        (self.tell)("starting a server with the data");
        match Server::start(program, etcd, etcdctl, input.given, self.work, self.progress) {
            Ok(server) => Ok(Some((server, etcdctl))),
            Err(error) => {
                self.progress.go_on()?;
                (self.tell)(&format!("note: save is not compared with a server: {error:#}"));
                Ok(None)
            }
        }
    }
}

/// Returns the path of the database without a digest. This is `input` if the database of `bytes` fills the file, and
/// otherwise a copy at `bare`.
fn without_digest<'p>(input: &'p Path, bytes: u64, bare: &'p Path) -> Result<&'p Path> {
    if fs::metadata(input)?.len() <= bytes {
        return Ok(input);
    }
    let mut source = File::open(input)?.take(bytes);
    let mut copy = File::create(bare)?;
    std::io::copy(&mut source, &mut copy).with_context(|| format!("copy {}", input.display()))?;
    Ok(bare)
}
