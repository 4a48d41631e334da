//! Runs all contenders of each job in turn, round by round.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow};
use etcdsnap_engine::{
    jobs, member, mvcc::KeySpace, progress::Progress, schema::Store, snapshot::Digest,
};

use super::{
    answer::{Answer, Failure, FileAnswer, JobAnswer},
    cache::Cache,
    command,
    contender::Contender,
    form::Form,
    jobs::{CRASH, Input, Job, KUBE, jobs},
    limits::Limits,
    machine::{Machine, load_average},
    measured::Measured,
    peers::Peers,
    server::{NotServing, Server},
    serving::{self, names},
    synthetic::Synthetic,
    tables::label,
};

/// The numbers of threads that show how a job scales.
const THREADS: [usize; 5] = [1, 2, 4, 8, 16];

/// What to measure with.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A snapshot or a db file, which may be compressed or encrypted, or a data dir.
    File(PathBuf),
    /// Several synthetic snapshots.
    Synthetic(Vec<Synthetic>),
}

/// How to measure.
#[derive(Clone, Debug)]
pub struct Options {
    /// The path of this program.
    pub program: PathBuf,
    /// Directories with one installation of etcd each; empty for the one on `PATH`.
    pub installations: Vec<PathBuf>,
    /// Whether to measure every job a second time, with its input evicted from the page cache.
    pub cold: bool,
    /// Whether to measure the warm jobs with several numbers of threads too.
    pub scaling: bool,
    /// Number of times to run each job.
    pub rounds: usize,
    /// Names of the jobs to run, from [`names`]; empty for all.
    pub jobs: Vec<String>,
    /// Where to create the working directory. It needs two to five times the size of the file.
    pub dir: PathBuf,
    /// How to open the file.
    pub reading: member::Options,
    /// More flags for the commands of this program that read an encrypted file.
    pub decrypting_flags: Vec<OsString>,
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
    if let Some(job) = options.jobs.iter().find(|job| !names().contains(&job.as_str())) {
        return Err(anyhow!("no job {job}; there are {}", names().join(", ")));
    }
    // Other programs write the content of the input here, with their usual permissions.
    let work = tempfile::Builder::new()
        .prefix("etcdsnap-bench-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(&options.dir)
        .with_context(|| format!("work in {}", options.dir.display()))?;
    let peers = Peers::find(&options.installations)?;
    for name in peers.missing() {
        tell(&format!("note: {name} was not found, so it is not compared"));
    }
    let machine = Machine::here(work.path(), &options.program, &peers);
    let threads = THREADS.into_iter().filter(|count| options.scaling && *count <= machine.cores);
    let bench =
        Bench { options, peers, threads: threads.collect(), work: work.path(), progress, tell };
    let mut files = Vec::new();
    let ended = bench.subject(subject, &mut files).err();
    files.retain(|file| !file.jobs.is_empty());
    match ended {
        Some(error) if files.is_empty() => Err(error),
        None if files.is_empty() => Err(anyhow!("nothing was measured: no etcd serves the data")),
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
    peers: Peers,
    threads: Vec<usize>,
    work: &'b Path,
    progress: &'b dyn Progress,
    tell: &'b dyn Fn(&str),
}

impl Bench<'_> {
    fn subject(&self, subject: &Subject, files: &mut Vec<FileAnswer>) -> Result<()> {
        match subject {
            Subject::File(path) => {
                let (file, form) = self.opened(path)?;
                files.push(file);
                self.file(path, &form, files)
            }
            Subject::Synthetic(all) => all.iter().try_for_each(|synthetic| {
                let path = self.work.join("input.db");
                synthetic.write(&path, self.progress)?;
                files.push(FileAnswer { path: None, ..self.opened(&path)?.0 });
                self.file(&path, &Form::Plain, files)
            }),
        }
    }

    /// Describes the input at `path` before anything is measured.
    fn opened(&self, path: &Path) -> Result<(FileAnswer, Form)> {
        let opened = jobs::Input::open(path, &self.options.reading, self.progress)?;
        let form = Form::of(path, &opened, &self.options.reading)?;
        let db = opened.db()?;
        let space = KeySpace::open(&Store::new(db))?;
        let file = FileAnswer {
            path: Some(path.display().to_string()),
            bytes: db.size_bytes(),
            sha256: sha256(&form.files(path), self.progress)?,
            revision: space.last_record(),
            compact_revision: space.compact_revision(),
            jobs: Vec::new(),
            failures: Vec::new(),
        };
        Ok((file, form))
    }

    /// Writes the state of the input to `bare`, as a db file without a digest.
    fn write_bare(&self, path: &Path, bare: &Path) -> Result<()> {
        let mut reading = self.options.reading.clone();
        reading.no_wal = false;
        let opened = jobs::Input::open(path, &reading, self.progress)?;
        fs::write(bare, opened.image().database())
            .with_context(|| format!("copy {}", path.display()))?;
        Ok(opened.check()?)
    }

    /// Runs all requested jobs with the file at `path`, which is the last one in `files`.
    fn file(&self, path: &Path, form: &Form, files: &mut [FileAnswer]) -> Result<()> {
        let Some(file) = files.last_mut() else { return Ok(()) };
        let Options { program, cold, .. } = self.options;
        // No program takes an absolute path for a flag or a subcommand.
        let path = &std::path::absolute(path)?;
        let is_wanted = |name| self.is_wanted(name);
        // A copy takes time and space, and not every job needs one.
        let copied =
            ["hashkv", "hashkv-skip-hash", "diff", "save", "compact"].into_iter().any(is_wanted);
        let bare = self.work.join("bare.db");
        let is_bare = *form == Form::Plain && fs::metadata(path)?.len() <= file.bytes;
        let db =
            if copied && !is_bare { self.write_bare(path, &bare).map(|()| &bare)? } else { path };
        let input = Input { given: path, db, form };
        let mut jobs = jobs(program, &self.peers, input, self.work);
        jobs.extend(serving::jobs(program, &self.peers, path, self.work)?);
        jobs.retain(|job| job.rows().any(is_wanted));
        for job in jobs {
            let mut job = form.adapt(job, path, self.work, &self.options.decrypting_flags);
            if is_bare {
                job.ours = job.ours.accepting_db_file();
            }
            let job = &job;
            self.job(job, Cache::Warm, input, file)?;
            // A running server maps its db, so that cannot be cold.
            if *cold && job.beside.is_none() {
                self.job(job, Cache::Cold, input, file)?;
            }
        }
        Ok(())
    }

    fn is_wanted(&self, name: &str) -> bool {
        match self.options.jobs.as_slice() {
            [] => !KUBE.contains(&name) && !CRASH.contains(&name),
            names => names.iter().any(|wanted| wanted == name),
        }
    }

    fn job(&self, job: &Job, cache: Cache, input: Input<'_>, file: &mut FileAnswer) -> Result<()> {
        let is_warm = cache == Cache::Warm;
        // A server only runs while it is measured, so that it does not slow down other jobs.
        let _server = match self.serve(job) {
            Ok(server) => server,
            Err(error) => {
                let (who, why) =
                    (format!("etcd {}", job.etcd().unwrap_or_default()), self.excuse(&error)?);
                file.failures.push(Failure { job: job.name.to_owned(), who, why });
                return Ok(());
            }
        };
        let threads = self.threads.iter().filter(|_| is_warm && job.etcd().is_none());
        let ours = [job.ours.clone()].into_iter().chain(threads.map(|n| job.ours.with_threads(*n)));
        let contenders = ours.chain(job.peers.clone());
        let mut measured: Vec<_> = contenders.map(|one| (one, Measured::default())).collect();
        let mut limits = Limits::new(&self.peers);
        let ended = self.rounds(job, cache, input, &mut measured, &mut limits);
        file.failures.extend(measured.iter().filter_map(|(one, measured)| {
            let why = measured.failure.clone()?;
            Some(Failure { job: label(job.name, job.etcd(), cache), who: one.label(), why })
        }));
        for (number, name) in job.rows().enumerate().filter(|(_, name)| self.is_wanted(name)) {
            let row = measured.iter().map(|(one, measured)| (one.clone(), measured.row(number)));
            file.jobs.extend(JobAnswer::new(
                name,
                job,
                cache,
                file.bytes,
                row.collect(),
                limits.of(name),
            ));
        }
        ended
    }

    /// Runs all contenders in each round. The first one of a round is the last one of the next.
    fn rounds(
        &self,
        job: &Job,
        cache: Cache,
        input: Input<'_>,
        measured: &mut [(Contender, Measured)],
        limits: &mut Limits,
    ) -> Result<()> {
        let name = label(job.name, job.etcd(), cache);
        let mut files = input.form.files(input.given);
        files.extend((input.db != input.given).then_some(input.db));
        for round in 1..=self.options.rounds {
            let order: Box<dyn Iterator<Item = _>> = match round % 2 {
                1 => Box::new(measured.iter_mut()),
                _ => Box::new(measured.iter_mut().rev()),
            };
            for (contender, measured) in order.filter(|(_, measured)| measured.failure.is_none()) {
                self.progress.go_on()?;
                (self.tell)(&format!("round {round}: {name} by {}", contender.label()));
                contender.prepare(&files, cache)?;
                match contender.run(measured, self.progress) {
                    Ok(()) => {}
                    Err(error) if contender.is_ours() && !error.is::<NotServing>() => {
                        return Err(error);
                    }
                    // One release that cannot read the file must not cost the results of all others.
                    Err(error) => {
                        let failure = Some(self.excuse(&error)?);
                        *measured = Measured { failure, ..Measured::default() };
                    }
                }
                contender.clear()?;
            }
            self.progress.go_on()?;
            if cache == Cache::Warm && *input.form == Form::Plain {
                limits.measure(job.name, input, self.work, self.progress)?;
            }
        }
        Ok(())
    }

    /// Starts the server that runs beside `job`, if it has one.
    fn serve(&self, job: &Job) -> Result<Option<Server>> {
        let Some((etcd, member, restore)) = &job.beside else { return Ok(None) };
        (self.tell)(&format!("starting etcd {} with the data", etcd.version()));
        command::run(restore, false, self.progress)?;
        let mut server = Server::spawn(etcd, member)?;
        // A server that refuses a write without a password refuses a snapshot too.
        server.wait_for_write(self.progress)?;
        server.wait_for_compaction(self.progress).map(|()| Some(server))
    }

    /// Reports the error of another program, and returns its first line. Fails if the caller has cancelled.
    fn excuse(&self, error: &anyhow::Error) -> Result<String> {
        self.progress.go_on()?;
        let why = format!("{error:#}").lines().next().unwrap_or_default().to_owned();
        (self.tell)(&format!("note: not compared: {why}"));
        Ok(why)
    }
}

/// Returns the SHA-256 of the files, one after the other, in hex.
fn sha256(paths: &[&Path], progress: &dyn Progress) -> Result<String> {
    let digest = Digest::of_reader(Files { file: None, rest: paths, progress });
    progress.go_on()?;
    Ok(digest?.to_string())
}

/// Reads several files as one.
struct Files<'f> {
    file: Option<File>,
    rest: &'f [&'f Path],
    progress: &'f dyn Progress,
}

impl Read for Files<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            self.progress.go_on().map_err(io::Error::other)?;
            if let Some(len @ 1..) = self.file.as_mut().map(|file| file.read(buffer)).transpose()? {
                return Ok(len);
            }
            let Some(next) = self.rest.split_off_first() else { return Ok(0) };
            self.file = Some(File::open(next)?);
        }
    }
}
