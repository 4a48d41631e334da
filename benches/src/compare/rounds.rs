//! Runs all contenders of each job in turn, round by round.

use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Read, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow, ensure};
use etcdsnap_engine::{
    internal::archive::is_url, jobs, member, mvcc::KeySpace, progress::Progress, schema::Store,
    snapshot::Digest,
};

use super::{
    answer::{Answer, Failure, FileAnswer, JobAnswer},
    cache::Cache,
    command::{self, Launch},
    contender::Contender,
    form::{self, Form},
    jobs::{COMPRESS, DEFAULT, Input, Job, KUBE, SAVE, jobs},
    limits::Limits,
    live::{self, DIRECT, LIVE, LiveMember, Probe},
    machine::{Machine, load_average},
    measured::Measured,
    peers::{Peers, YARDSTICKS},
    saving::{Output, Saving, private_dir},
    scaled,
    server::{NotServing, Server},
    serving::{self, names},
    stages,
    synthetic::Synthetic,
    tables::label,
};

/// The numbers of threads that show how a job scales.
const THREADS: [usize; 5] = [1, 2, 4, 8, 16];

/// What to measure with.
#[derive(Clone, Debug)]
pub enum Subject<'s> {
    /// A snapshot or a db file, which may be compressed, encrypted or in a bucket, or a data dir.
    File(PathBuf),
    /// Snapshots that are so many times as large as such an input.
    Scaled(PathBuf, Vec<u16>),
    /// A running member, of which only the backup is measured.
    Live(LiveMember<'s>),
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
    /// Names of the jobs to run, from [`names`]; empty for those that an operator needs.
    pub jobs: Vec<String>,
    /// Where to create the working directory. It needs two to five times the size of the file.
    pub dir: PathBuf,
    /// How to open the file.
    pub reading: member::Options,
    /// More flags for the commands of this program that read an encrypted file.
    pub decrypting_flags: Vec<OsString>,
    /// The options for the jobs that save a snapshot.
    pub saving: Saving,
    /// Whether the user has allowed unencrypted copies of encrypted data in `dir`.
    pub allows_plaintext: bool,
}

/// Measures every job with `subject`, and calls `tell` before each run. If a job fails or the caller cancels, the
/// answer contains the results so far and the reason.
///
/// # Errors
/// If there are no results.
pub fn compare(
    subject: &Subject<'_>,
    options: &Options,
    progress: &dyn Progress,
    tell: &dyn Fn(&str),
) -> Result<Answer> {
    let peers = Peers::find(&options.installations)?;
    let wanted = wanted_jobs(subject, options, &peers)?;
    let work = private_dir(&options.dir, "etcdsnap-bench-")?;
    let output = options.saving.output(work.path())?;
    let is_needed = |name: &&str| match subject {
        Subject::Live(_) => *name == "etcdctl",
        _ => name.starts_with("etcd") || !options.jobs.is_empty(),
    };
    for name in peers.missing().filter(is_needed) {
        tell(&format!("note: {name} was not found, so it is not compared"));
    }

    let machine = Machine::here(work.path(), &options.program, &peers);
    let threads = THREADS.into_iter().filter(|count| options.scaling && *count <= machine.cores);
    let bench = Bench {
        options,
        peers,
        wanted,
        output,
        threads: threads.collect(),
        work: work.path(),
        progress,
        tell,
    };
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

/// Returns the names of the jobs to run, and refuses options that would have no effect on them.
fn wanted_jobs(subject: &Subject<'_>, options: &Options, peers: &Peers) -> Result<Vec<String>> {
    let Options { jobs, saving, .. } = options;
    if let Some(job) = jobs.iter().find(|job| !names().contains(&job.as_str())) {
        return Err(anyhow!("no job {job}; there are {}", names().join(", ")));
    }
    let has = |names: &[&str]| jobs.iter().any(|job| names.contains(&job.as_str()));
    let has_save = has(&[SAVE, LIVE, DIRECT]);
    if saving.levels.len() > 1 {
        ensure!(
            !has_save && !saving.is_requested() && !matches!(subject, Subject::Live(_)),
            "a save takes one level of compression: compare several with --job {COMPRESS} on a backup"
        );
        if jobs.is_empty() {
            return Ok(vec![COMPRESS.to_owned()]);
        }
    }
    let has_unused_level = !saving.levels.is_empty() && !has(&[COMPRESS]);
    ensure!(
        jobs.is_empty() || has_save || !(saving.is_requested() || has_unused_level),
        "only the jobs {SAVE}, {LIVE} and {DIRECT} use the options of `save`: add one of them to --job"
    );

    match subject {
        Subject::Live(member) => {
            let name = live::name(member.data_dir.as_deref());
            ensure!(
                jobs.iter().all(|job| job == name),
                "the only job for a running member is {LIVE}, or {DIRECT} with --data-dir: measure the others with one of its backups"
            );
            return Ok(vec![name.to_owned()]);
        }
        Subject::Scaled(..) => ensure!(
            !has(&KUBE),
            "the keys that --scale adds are no Kubernetes objects: measure the kube jobs without it"
        ),
        Subject::File(path) => ensure!(
            !options.cold || !is_url(path),
            "an object is never in the page cache: remove --cold"
        ),
        Subject::Synthetic(_) => {}
    }
    if !jobs.is_empty() {
        return Ok(jobs.clone());
    }

    // `save-live` needs a server, and data without authentication.
    let needs_save =
        peers.named("etcd").is_none() || saving.is_requested() || !saving.levels.is_empty();
    Ok(DEFAULT.into_iter().chain(needs_save.then_some(SAVE)).map(str::to_owned).collect())
}

/// Where the data of a job comes from.
#[derive(Clone, Copy)]
enum Source<'s> {
    File(Input<'s>),
    Live(&'s dyn Probe),
}

/// The state that every step needs. Each step stores its results before it returns an error.
struct Bench<'b> {
    options: &'b Options,
    peers: Peers,
    /// The names of the jobs to run.
    wanted: Vec<String>,
    /// Where this program saves its snapshots.
    output: Output,
    threads: Vec<usize>,
    work: &'b Path,
    progress: &'b dyn Progress,
    tell: &'b dyn Fn(&str),
}

impl Bench<'_> {
    fn subject(&self, subject: &Subject<'_>, files: &mut Vec<FileAnswer>) -> Result<()> {
        let generated = self.work.join("input.db");
        match subject {
            Subject::File(path) => {
                let url = is_url(path).then_some(path.as_path());
                let local = url.map_or(Ok(path.clone()), |url| self.download(url))?;
                let (file, form) = self.opened(&local)?;
                files.push(FileAnswer { path: Some(path.display().to_string()), ..file });
                self.file(&local, url, &form, files)
            }
            Subject::Scaled(path, factors) => factors.iter().try_for_each(|&factor| {
                let name = path.display().to_string();
                (self.tell)(&format!("scaling {name} by {factor}"));
                let input = self.open_with_wal(path)?;
                scaled::write(input.sound_db(self.progress)?, factor, &generated, self.progress)
                    .with_context(|| format!("scale {name}"))?;
                input.check()?;
                drop(input);

                let (file, form) = self.opened(&generated)?;
                files.push(FileAnswer { path: Some(name), scale: Some(factor), ..file });
                self.file(&generated, None, &form, files)?;
                Ok(fs::remove_file(&generated)?)
            }),
            Subject::Synthetic(all) => all.iter().try_for_each(|synthetic| {
                synthetic.write(&generated, self.progress)?;
                files.push(self.opened(&generated)?.0);
                self.file(&generated, None, &Form::Plain, files)
            }),
            Subject::Live(member) => self.live(member, files),
        }
    }

    /// Copies an object as it is stored, for the programs that read only files.
    fn download(&self, url: &Path) -> Result<PathBuf> {
        /// Number of bytes to read at a time.
        const STEP: usize = 4 << 20;

        ensure!(!jobs::save::is_shelf(url), "{}: name one backup", url.display());
        let at = || format!("download {}", url.display());
        let object = self.options.reading.unpacking.bytes(url, self.progress).with_context(at)?;
        let path = self.work.join("downloaded");
        let mut file = File::create_new(&path).with_context(at)?;
        for offset in (0..object.size()).step_by(STEP) {
            self.progress.go_on()?;
            let mut step = vec![0; (object.size() - offset).min(STEP as u64) as usize];
            object
                .read_into(offset, &mut step)
                .and_then(|()| file.write_all(&step))
                .with_context(at)?;
        }
        Ok(path)
    }

    /// Measures the backup of the user's cluster.
    fn live(&self, member: &LiveMember<'_>, files: &mut Vec<FileAnswer>) -> Result<()> {
        let Options { program, saving, allows_plaintext, .. } = self.options;
        let mut file = FileAnswer {
            path: None,
            endpoint: Some(member.endpoint.clone()),
            scale: None,
            bytes: member.db_bytes,
            sha256: None,
            revision: member.revision,
            compact_revision: None,
            jobs: Vec::new(),
            failures: Vec::new(),
        };
        let mut job = live::job(
            program,
            self.peers.etcdctls(),
            (&[], &member.connection),
            member.data_dir.as_deref(),
            self.work,
        );
        if saving.is_encrypted && !allows_plaintext {
            file.failures.extend(job.peers.drain(..).map(|etcdctl| Failure {
                job: job.name.to_owned(),
                who: etcdctl.label(),
                why: "it would write an unencrypted snapshot. To allow that, set --dir to a trusted directory".to_owned(),
            }));
        }

        let ended =
            self.job(&self.completed(job), Cache::Warm, Source::Live(member.probe), &mut file);
        files.push(file);
        ended
    }

    /// Gives a save its output, and makes a save or a restore report its stages.
    fn completed(&self, mut job: Job) -> Job {
        if [SAVE, LIVE, DIRECT].contains(&job.name) {
            job.ours = self.options.saving.apply(job.ours, &self.output);
        }
        if [SAVE, LIVE, DIRECT, "restore"].contains(&job.name) {
            job.ours = job.ours.with([stages::FLAG]);
        }
        if self.options.jobs.is_empty() {
            job.peers.retain(|peer| !YARDSTICKS.contains(&peer.who.as_str()));
        }
        job
    }

    /// Describes the input at `path` before anything is measured.
    fn opened(&self, path: &Path) -> Result<(FileAnswer, Form)> {
        let opened = jobs::Input::open(path, &self.options.reading, self.progress)?;
        let form = Form::of(path, &opened, &self.options.reading)?;
        let db = opened.db()?;
        let space = KeySpace::open(&Store::new(db))?;
        let file = FileAnswer {
            path: None,
            endpoint: None,
            scale: None,
            bytes: db.size_bytes(),
            sha256: Some(sha256(&form.files(path), self.progress)?),
            revision: space.last_record(),
            compact_revision: Some(space.compact_revision()),
            jobs: Vec::new(),
            failures: Vec::new(),
        };
        Ok((file, form))
    }

    fn open_with_wal(&self, path: &Path) -> Result<jobs::Input> {
        let mut reading = self.options.reading.clone();
        reading.no_wal = false;
        Ok(jobs::Input::open(path, &reading, self.progress)?)
    }

    /// Writes the state of the input to `bare`, as a db file without a digest.
    fn write_bare(&self, path: &Path, bare: &Path) -> Result<()> {
        let opened = self.open_with_wal(path)?;
        fs::write(bare, opened.image().database())
            .with_context(|| format!("copy {}", path.display()))?;
        Ok(opened.check()?)
    }

    /// Runs all requested jobs with the file at `path`, which is the last one in `files`. If it was downloaded, this
    /// program reads `url` instead.
    fn file(
        &self,
        path: &Path,
        url: Option<&Path>,
        form: &Form,
        files: &mut [FileAnswer],
    ) -> Result<()> {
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
        let mut jobs = jobs(program, &self.peers, input, &self.options.saving.levels, self.work);
        jobs.extend(serving::jobs(program, &self.peers, path, self.work)?);
        jobs.retain(|job| job.rows().any(is_wanted));
        for job in jobs {
            let mut job = form.adapt(job, path, self.work, &self.options.decrypting_flags);
            if is_bare {
                job.ours = job.ours.accepting_db_file();
            }
            if let Some(url) = url.filter(|_| job.name != SAVE) {
                job.ours = form::reading(job.ours, path, url);
            }
            let (job, input) = (&self.completed(job), Source::File(input));
            self.job(job, Cache::Warm, input, file)?;
            // A running server maps its db, so that cannot be cold.
            if *cold && job.beside.is_none() {
                self.job(job, Cache::Cold, input, file)?;
            }
        }
        Ok(())
    }

    fn is_wanted(&self, name: &str) -> bool {
        self.wanted.iter().any(|wanted| wanted == name)
    }

    fn job(
        &self,
        job: &Job,
        cache: Cache,
        source: Source<'_>,
        file: &mut FileAnswer,
    ) -> Result<()> {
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
        let ended = self.rounds(job, cache, source, &mut measured, &mut limits);
        file.failures.extend(measured.iter().filter_map(|(one, measured)| {
            let why = measured.failure.clone()?;
            Some(Failure {
                job: label(job.name, job.etcd(), job.level, cache),
                who: one.label(),
                why,
            })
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
        source: Source<'_>,
        measured: &mut [(Contender, Measured)],
        limits: &mut Limits,
    ) -> Result<()> {
        let name = label(job.name, job.etcd(), job.level, cache);
        let mut files = Vec::new();
        if let Source::File(input) = source {
            files = input.form.files(input.given);
            files.extend((input.db != input.given).then_some(input.db));
        }
        for round in 1..=self.options.rounds {
            let order: Box<dyn Iterator<Item = _>> = match round % 2 {
                1 => Box::new(measured.iter_mut()),
                _ => Box::new(measured.iter_mut().rev()),
            };
            for (contender, measured) in order.filter(|(_, measured)| measured.failure.is_none()) {
                self.progress.go_on()?;
                (self.tell)(&format!("round {round}: {name} by {}", contender.label()));
                contender.prepare(&files, cache)?;
                let server_cpu = || live::server_cpu_seconds(job.server_data_dir.as_ref()?);
                let before = server_cpu();
                match self.run(contender, source, measured) {
                    Ok(()) => {
                        if let (COMPRESS, [output, ..]) = (job.name, &contender.outputs[..]) {
                            measured.saved_bytes = Some(fs::metadata(output)?.len());
                        }
                        let used = server_cpu().zip(before).map(|(after, before)| after - before);
                        // A negative time belongs to a server that has restarted.
                        measured.server_cpu_seconds.extend(used.filter(|used| *used >= 0.0));
                    }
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
            if let Source::File(input) = source
                && cache == Cache::Warm
                && *input.form == Form::Plain
            {
                limits.measure(job.name, input, self.work, self.progress)?;
            }
        }
        Ok(())
    }

    /// Runs a contender once. Its snapshot is removed even if it fails or is interrupted.
    fn run(
        &self,
        contender: &Contender,
        source: Source<'_>,
        measured: &mut Measured,
    ) -> Result<()> {
        let ran = match source {
            Source::File(_) => contender.run(measured, self.progress),
            Source::Live(probe) => {
                live::with_reads(probe, || contender.run(measured, self.progress)).map(|round| {
                    measured.reads.iter_mut().zip(round).for_each(|(all, more)| all.extend(more))
                })
            }
        };

        let Some(output) = &contender.saved else { return ran };
        match (ran, output.remove()) {
            (Ok(()), removed) => removed.map(|bytes| measured.saved_bytes = bytes),
            (Err(error), Ok(_)) => Err(error),
            (Err(error), Err(left)) => Err(anyhow!("{error:#}; {left:#}")),
        }
    }

    /// Starts the server that runs beside `job`, if it has one.
    fn serve(&self, job: &Job) -> Result<Option<Server>> {
        let Some((etcd, member, restore)) = &job.beside else { return Ok(None) };
        (self.tell)(&format!("starting etcd {} with the data", etcd.version()));
        command::run(restore, Launch::default(), self.progress)?;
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
