//! Mistakes whose correction needs a new name for the output. That name is never one of an existing file.

use std::{fs, path::Path};

use super::{
    super::line::Line,
    Advice, is_among,
    operands::{is_data_dir, is_input},
};

pub(super) const ONLY_HTML: &str =
    "`report` writes only HTML. Specify the output file with --output";

/// Applies the first rule that fits, whether or not the parser accepts the line.
pub(super) fn advice(line: &Line<'_>) -> Option<Advice> {
    let advice = match line.verb().as_str() {
        "recover" => data_dir_as_output(line),
        "salvage" => data_dir_to_salvage(line),
        "save" | "convert" => other_compression(line),
        "report" => other_report_format(line),
        "compact" => revision_as_path(line),
        _ => None,
    };
    Some(Advice { is_guess: true, ..advice? })
}

/// Joins `stem` and `extension`, with a number between them if that path exists.
fn unused(stem: &str, extension: &str) -> Option<String> {
    let numbered = (2..100).map(|number| format!("{stem}-{number}{extension}"));
    let mut names = [format!("{stem}{extension}")].into_iter().chain(numbered);
    names.find(|name| fs::symlink_metadata(name).is_err())
}

/// Finds the damaged data dir in the place of the output. To merely choose another output would lose its writes.
fn data_dir_as_output(line: &Line<'_>) -> Option<Advice> {
    let flag = line.given(&["--data-dir", "--output", "--all-members"])?;
    let (name, dir) = (flag.name.as_str(), flag.value.as_deref()?);
    let real = fs::canonicalize(dir).ok().filter(|it| is_data_dir(it))?;
    let is_read =
        line.operands().iter().any(|(_, it)| fs::canonicalize(it).is_ok_and(|it| it == real));
    if is_read || line.given(&["--apply"]).is_some() {
        return None;
    }
    let new = unused("recovered", if name == "--output" { ".db" } else { "" })?;
    let others = Line::new(line.program, line.replaced(flag.words.clone(), &[name, &new]));
    let advice = Advice::new(format!(
        "{name} sets the output, but {dir} is an existing data dir. To recover the writes in {dir}, specify it as an input and choose a new output"
    ));
    Some(advice.corrected(others.replaced(0..0, &[dir])))
}

/// Finds an existing data dir after --data-dir, a flag that `salvage` does not have.
fn data_dir_to_salvage(line: &Line<'_>) -> Option<Advice> {
    let flag = line.given(&["--data-dir"])?;
    let dir = flag.value.as_deref().filter(|dir| is_data_dir(Path::new(dir)))?;
    let operands = line.operands();
    if let Some(&(_, other)) = operands.iter().find(|(_, it)| *it != dir && is_input(it)) {
        let new = unused("recovered", "")?;
        let dry_run = line.given(&["--dry-run"]).map(|it| it.name);
        let words = ["recover", dir, other, "--data-dir", &new].map(str::to_owned);
        let advice = Advice::new(format!(
            "`salvage` reads only one input and cannot write to the existing data dir {dir}. To combine {dir} with {other}, use `etcdsnap recover`"
        ));
        return Some(advice.corrected(words.into_iter().chain(dry_run).collect()));
    }
    // Another flag may already name the output.
    if !operands.is_empty() || line.split().0.len() > 1 {
        return None;
    }
    let new = unused("salvaged", "")?;
    let advice = Advice::new(
        "unexpected argument '--data-dir': specify the damaged data dir as a positional argument, and a new directory with --output",
    );
    Some(advice.corrected(line.replaced(flag.words.clone(), &[dir, "--output", &new])))
}

/// Finds an output that is named for a compression format that we only read.
fn other_compression(line: &Line<'_>) -> Option<Advice> {
    let (at, output) = match line.operands()[..] {
        [(_, input), output] if is_input(input) => output,
        [output] if line.given(&["--endpoints", "--data-dir"]).is_some() => output,
        _ => return None,
    };
    let (stem, extension) = output.rsplit_once('.')?;
    if !is_among(&extension.to_lowercase(), "gz zip xz bz2") || output.contains("://") {
        return None;
    }
    let new = unused(stem.trim_end_matches(".tar").trim_end_matches(".db"), ".db.zst")?;
    let advice = Advice::new(format!("etcdsnap compresses with zstd, so name the output {new}"));
    Some(advice.corrected(line.replaced(at..at + 1, &[&new])))
}

/// Finds the name of a document that is not HTML after the inputs of `report`.
fn other_report_format(line: &Line<'_>) -> Option<Advice> {
    let [_, .., (at, output)] = line.operands()[..] else { return None };
    let (stem, extension) = output.rsplit_once('.')?;
    if !is_among(extension, "pdf md txt docx") || line.given(&["-o", "--output"]).is_some() {
        return None;
    }
    let new = unused(stem, ".html")?;
    let advice = Advice::new(ONLY_HTML);
    Some(advice.corrected(line.replaced(at..at + 1, &["--output", &new])))
}

/// Finds the revision as the first operand, as `etcdctl compact` takes it.
fn revision_as_path(line: &Line<'_>) -> Option<Advice> {
    let operands = line.operands();
    let [(at, revision), (_, input), ..] = operands[..] else { return None };
    if revision.parse::<u64>().is_err() || Path::new(revision).exists() || !is_input(input) {
        return None;
    }
    let mut corrected = line.replaced(at..at + 1, &[]);
    if operands.len() == 2 && line.given(&["-o", "--output"]).is_none() {
        corrected.push(unused("compacted", ".db")?);
    }
    corrected.extend(["--compaction", revision].map(str::to_owned));
    let advice = Advice::new(
        "`compact` takes an input and an output file. Specify the revision with --compaction",
    );
    Some(advice.corrected(corrected))
}
