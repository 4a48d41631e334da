//! Mistakes in a line that the parser accepts. The command reports what has failed, and these rules add the fix.
//!
//! They do not see the command's error, so each sentence must be true whatever has failed.

use std::path::Path;

use etcdsnap_engine::internal::kube::view::Resources;

use super::{super::line::Line, Advice, is_among};

/// Applies the first rule that fits.
pub(super) fn advice(line: &Line<'_>) -> Option<Advice> {
    let advice = match line.verb().as_str() {
        "list" | "prune" => of_backup_directory(line),
        "restore" => of_member_flags(line).or_else(|| of_output(line)),
        "kube get" | "kube history" | "kube deleted" => of_resource(line),
        _ => of_output(line),
    };
    let advice = of_text_file(line).or(advice).or_else(|| of_range(line));
    Some(Advice { is_guess: true, ..advice? })
}

fn value(line: &Line<'_>, flag: &str) -> Option<String> {
    line.given(&[flag])?.value
}

/// Finds a manifest, a log or the output of kubectl in the place of the input.
fn of_text_file(line: &Line<'_>) -> Option<Advice> {
    let path = Path::new(line.operands().first()?.1);
    let reads_db = is_among(
        line.verb().split(' ').next()?,
        "info status verify check keys get find kube top history log diff members hashkv restore compact",
    );
    let is_text = is_among(path.extension()?.to_str()?, "json yaml yml txt log conf crt pem key");
    (reads_db && is_text && path.is_file()).then(|| {
        Advice::new("specify an etcd snapshot (such as backup.db) or a data dir (such as /var/lib/etcd) as the input").with_examples_of(line)
    })
}

/// Finds a range of revisions as git takes it.
fn of_range(line: &Line<'_>) -> Option<Advice> {
    let (at, word) = *line.operands().get(1)?;
    let (from, to) = word.split_once("..")?;
    let is_range = [from, to].iter().all(|it| it.parse::<u64>().is_ok());
    (is_range && line.command.get_name() == "diff").then(|| {
        Advice::new("pass two revisions with --from and --to")
            .corrected(line.replaced(at..at + 1, &["--from", from, "--to", to]))
    })
}

fn of_backup_directory(line: &Line<'_>) -> Option<Advice> {
    let (flags, operands) = line.split();
    let is_file = Path::new(operands.first()?.1).is_file();
    let has_rule =
        flags.iter().any(|it| it.name.starts_with("--keep-") && it.value.as_deref() != Some("0"));
    let sentence = match line.verb().as_str() {
        "list" if is_file => {
            "`list` requires a directory of backups. To list the keys in a file, use `etcdsnap keys FILE`"
        }
        "prune" if is_file => {
            "`prune` requires a directory of backups. To write a smaller copy of a file, use `etcdsnap compact FILE OUT`"
        }
        "prune" if !has_rule => {
            "specify a rule that keeps at least one backup, such as --keep-last 7, and test the rule with --dry-run first"
        }
        _ => return None,
    };
    Some(Advice::new(sentence))
}

/// Finds a member that is only partly described, so that the other flags keep etcd's defaults.
fn of_member_flags(line: &Line<'_>) -> Option<Advice> {
    if line.given(&["--apply", "--manifest", "--plan-from", "--all-members"]).is_some() {
        return None;
    }
    let values = ["--name", "--initial-advertise-peer-urls", "--initial-cluster"]
        .map(|flag| value(line, flag));
    if values.iter().all(Option::is_some) {
        return None;
    }
    let [name, urls, cluster] = values.each_ref().map(Option::as_deref);
    let url = urls.unwrap_or("http://localhost:2380").split(',').next()?;
    let member = format!("{}={url}", name.unwrap_or("default"));
    if cluster.unwrap_or("default=http://localhost:2380").contains(&member) {
        return None;
    }
    Some(Advice::new(
        "specify the member using all three flags: --name NAME --initial-cluster NAME=https://HOST:2380 --initial-advertise-peer-urls https://HOST:2380. In --initial-cluster, list every member, separated by commas",
    ))
}

fn of_output(line: &Line<'_>) -> Option<Advice> {
    let (verb, operands) = (line.verb(), line.operands());
    let output = match verb.as_str() {
        "save" | "compact" | "convert" | "redact" => operands.get(1)?.1.to_owned(),
        "restore" | "recover" | "salvage" | "report" => {
            line.given(&["--output", "-o", "--data-dir"])?.value?
        }
        _ => return None,
    };
    let (input, path) = (Path::new(operands.first()?.1), Path::new(&output));
    if !input.exists() || output.contains("://") || line.given(&["--apply"]).is_some() {
        return None;
    }
    if path == input {
        return Some(Advice::new(
            "this command cannot modify its input in place: pass a new path for the output",
        ));
    }
    // The parents of a new data dir are created with it.
    if is_among(&verb, "restore salvage") || line.given(&["--data-dir"]).is_some() {
        return None;
    }
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty())?;
    matches!(parent.try_exists(), Ok(false)).then(|| {
        Advice::new(format!(
            "create the directory {} first, or specify a different output path",
            parent.display()
        ))
    })
}

fn of_resource(line: &Line<'_>) -> Option<Advice> {
    let operands = line.operands();
    let &(_, word) = operands.get(1)?;
    if word.starts_with('/') {
        return Some(Advice::new(
            "specify the object as TYPE/NAME -n NAMESPACE. To read an etcd key, use `etcdsnap get FILE KEY`",
        ));
    }
    let resources = Resources::default();
    let is_known = |word: &str| resources.named(word.split('/').next().unwrap_or(word)).is_ok();
    let has_namespace = word.matches('/').count() == 2
        || operands
            .get(2)
            .is_some_and(|(_, name)| !word.contains('/') && name.contains('/') && !is_known(name));
    if has_namespace {
        return Some(Advice::new("pass the namespace with -n, as in TYPE/NAME -n NAMESPACE"));
    }
    if is_known(word) {
        return None;
    }
    let typed = word.split('/').next()?;
    let mut names = resources.iter().flat_map(|it| [&it.plural, &it.singular]);
    let similar = names.find(|name| strsim::osa_distance(typed, name) == 1)?;
    Some(Advice::new(format!("did you mean {similar}?")))
}
