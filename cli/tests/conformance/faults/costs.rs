//! Runs every command that reads a PATH on hostile inputs of at most 10 KB. Guards against a small file that takes more
//! than 64 MiB of memory or a second of processor time, and against a crash in the text that a command prints.
//!
//! A short run gives each input a seeded quarter of the commands.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use prost::Message as _;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::{
    faults::{
        costly_files::{self, Recipe},
        reading_commands::GROUPS,
    },
    support::{
        dataset::seed,
        files::{entries, names},
        markdown::repository,
        ours,
        peers::{Needs, tool},
        suite::{Suite, is_long},
        workdir::Desk,
    },
};

const INPUT_BYTES: u64 = 10_000;
/// The peak of resident memory includes the program's code and the mapped input.
const MOST_KIB: u64 = 64 << 10;
const MOST_SECONDS_PER_INPUT: f64 = 1.0;

pub fn trials(suite: &mut Suite) {
    let needs = || Needs::default().and_tools(&["time", "prlimit"]);
    suite.add("costs::of_files_that_are_made_to_be_costly", needs(), |dir| {
        fs::create_dir(dir.join("inputs"))?;
        costly_files::write(&dir.join("inputs"))?;
        measure_all(dir)
    });
    suite.add(
        "costs::a_decompression_bomb_is_refused_but_not_called_damaged",
        Needs::default(),
        |dir| {
            costly_files::write(dir)?;
            Desk::new(dir).ok("etcdsnap status 16\\ MiB*")?;
            Desk::new(dir)
                .expect("etcdsnap status 250*", 2, &["decompression bomb", "--max-unpacked"])
                .map(drop)
        },
    );
    for target in ["file_jobs", "member_jobs", "kube_jobs"] {
        suite.add(format!("costs::of_what_the_fuzzer_found_for_{target}"), needs(), move |dir| {
            unpack(target, dir)?;
            measure_all(dir)
        });
    }
}

/// Writes a sample of the corpus of a fuzz target to `inputs`. A long run also takes the target's artifacts.
fn unpack(target: &str, dir: &Path) -> Result<()> {
    let (fuzz, corpus) = (repository().join("engine/fuzz"), dir.join("corpus"));
    let packed = File::open(fuzz.join(format!("corpora/{target}.tar.zst")))?;
    tar::Archive::new(zstd::Decoder::new(packed)?).unpack(&corpus)?;
    let (sample, artifacts) = if is_long() { (100, usize::MAX) } else { (3, 0) };
    fs::create_dir(dir.join("inputs"))?;
    for (from, most) in [(corpus, sample), (fuzz.join("artifacts").join(target), artifacts)] {
        let mut taken = 0;
        for name in names(&from).unwrap_or_default() {
            if taken == most {
                break;
            }
            let (bytes, input) = (fs::read(from.join(&name))?, dir.join(&name));
            match target {
                "file_jobs" => fs::write(&input, bytes)?,
                _ => Recipe::decode(bytes.as_slice()).unwrap_or_default().write(&input)?,
            }
            if size(&input)? <= INPUT_BYTES {
                fs::rename(input, dir.join("inputs").join(name))?;
                taken += 1;
            }
        }
    }
    Ok(())
}

fn size(input: &Path) -> Result<u64> {
    if input.is_file() {
        return Ok(input.metadata()?.len());
    }
    entries(input)?
        .iter()
        .map(|(path, _)| input.join(path))
        .filter(|path| path.is_file())
        .map(|path| size(&path))
        .sum()
}

/// The command lines. The input takes the place of every other input, and it is alone on its shelf.
fn commands() -> Vec<Vec<&'static str>> {
    let rows = GROUPS.iter().flat_map(|group| group.commands).map(|row| (row.words, row.inputs));
    let more = [
        "kube get PATH -A",
        "page PATH 3",
        "find PATH . --past",
        "restore PATH --data-dir out/data --skip-hash-check",
        "save PATH out/s.zst",
    ];
    let line = |(words, inputs): (&'static str, &str)| {
        let word = |word: &'static str| match word {
            "PATH" if inputs == "shelf" => "shelf",
            _ if word == "PATH" || word.contains("in/") => "shelf/input",
            _ => word,
        };
        words.split(' ').take_while(|word| *word != "--identity").map(word).collect()
    };
    rows.chain(more.map(|words| (words, ""))).map(line).collect()
}

fn measure_all(dir: &Path) -> Result<()> {
    let (inputs, input) = (names(&dir.join("inputs"))?, dir.join("shelf/input"));
    let (mut runs, mut random) = (Vec::new(), fastrand::Rng::with_seed(seed()));
    let stride = if is_long() { 1 } else { 8 };
    for name in &inputs {
        fs::create_dir(dir.join("shelf"))?;
        fs::rename(dir.join("inputs").join(name), &input)?;
        ensure!(size(&input)? <= INPUT_BYTES, "{name} has {} bytes", size(&input)?);
        let first = random.usize(..stride);
        for words in commands().into_iter().skip(first).step_by(stride) {
            let what = format!("`{}` of {name}", words.join(" "));
            let mut cost = measure(dir, &words).context(what.clone())?;
            if cost.seconds_per_input > MOST_SECONDS_PER_INPUT {
                // Processor time also grows on a busy machine.
                cost = measure(dir, &words)?;
            }
            runs.push((cost, what));
        }
        fs::remove_dir_all(dir.join("shelf"))?;
    }
    let slowest = runs
        .iter()
        .max_by(|one, other| one.0.seconds_per_input.total_cmp(&other.0.seconds_per_input))
        .context("no input")?;
    let largest = runs.iter().max_by_key(|run| run.0.kib).context("no input")?;
    eprintln!(
        "costs: {} runs on {} inputs; slowest {slowest:.2?}; largest {largest:.2?}",
        runs.len(),
        inputs.len()
    );
    // The code of a debug build is several times as large. A program that the caller names gets no such allowance.
    let is_given = std::env::var_os("ETCDSNAP_PROGRAM").is_some();
    let code_kib = if is_given { 0 } else { measure(dir, &["version"])?.kib };
    runs.retain(|(cost, _)| {
        cost.kib > MOST_KIB + code_kib || cost.seconds_per_input > MOST_SECONDS_PER_INPUT
    });
    ensure!(
        runs.is_empty(),
        "{}",
        runs.iter().map(|run| format!("{run:.2?}\n")).collect::<String>()
    );
    Ok(())
}

#[derive(Debug)]
struct Cost {
    seconds_per_input: f64,
    kib: u64,
}

fn measure(dir: &Path, words: &[&str]) -> Result<Cost> {
    fs::create_dir(dir.join("out"))?;
    // The hard limits only protect the machine.
    let mut command = Command::new(tool("prlimit")?);
    command
        .args(["--cpu=20", "--data=2000000000"])
        .arg(tool("time")?)
        .args(["-q", "-o", "cost", "-f", "%U %S %M"]);
    command
        .arg(ours::command().get_program())
        .args(words)
        .args(["--threads", "2"])
        .current_dir(dir)
        .process_group(0);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(File::create(dir.join("said"))?)
        .spawn()?;
    let mut output = BufReader::new(child.stdout.take().context("a pipe")?);
    if words[0] == "serve" && output.read_line(&mut String::new())? > 0 {
        // `time` ignores this signal.
        kill_process_group(Pid::from_child(&child), Signal::INT)?;
    }
    io::copy(&mut output, &mut io::sink())?;
    let status = child.wait()?;
    let said = String::from_utf8_lossy(&fs::read(dir.join("said"))?).into_owned();
    let has_failed = ["internal error", "memory allocation of", "fatal runtime error", "Usage:"]
        .iter()
        .any(|text| said.contains(text));
    ensure!(matches!(status.code(), Some(0..=2)) && !has_failed, "{status}: {said}");
    fs::remove_dir_all(dir.join("out"))?;
    let cost = fs::read_to_string(dir.join("cost"))?;
    let numbers: Vec<f64> = cost.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;

    // A command that compares inputs reads each of them in full.
    let input_count = words.iter().filter(|word| word.starts_with("shelf")).count().max(1);
    let seconds_per_input = (numbers[0] + numbers[1]) / input_count as f64;
    Ok(Cost { seconds_per_input, kib: numbers[2] as u64 })
}
