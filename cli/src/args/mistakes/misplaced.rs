//! Recognises a secret in the place of a path. The answer or the name of a file would show it.

use std::{
    any::TypeId,
    path::{Path, PathBuf},
};

use clap::Arg;

use super::{
    super::{line::Line, secrets},
    is_among,
};

/// Returns why `line` must not run, if clap has accepted a secret as a path.
pub(in super::super) fn misplaced_secret(line: &Line<'_>) -> Option<String> {
    let (flags, operands) = line.split();
    // The pattern of a search may be an identity.
    let takes_only_paths = line.command.get_positionals().all(takes_path);
    let operand_paths = operands.iter().filter(|_| takes_only_paths).map(|(_, word)| *word);
    let flag_paths = flags
        .iter()
        .filter(|flag| line.flag(&flag.name).is_some_and(takes_path))
        .filter_map(|flag| flag.value.as_deref());
    if operand_paths.chain(flag_paths).any(|path| secrets::identity_in(path).is_some()) {
        let tip =
            "one of the paths is a secret key: save it to a file, and pass that file to --identity";
        return Some(tip.to_owned());
    }

    let word = operand_after(line, "--passphrase")?;
    (!is_clearly_path(word)).then(|| {
        format!(
            "{}. If the next argument is a path, put it before the flag",
            secrets::TAKES_NO_VALUE
        )
    })
}

/// Whether `word` cannot reasonably be a passphrase, which may well contain a dot or a slash.
fn is_clearly_path(word: &str) -> bool {
    let path = Path::new(word);
    let is_url = word.contains("://");
    let is_backup_name = [".age", ".db", ".zst"].iter().any(|ending| word.ends_with(ending));
    let is_in_directory = path.parent().is_some_and(|dir| dir != Path::new("/") && dir.is_dir());
    word == "-" || is_url || is_backup_name || is_in_directory || path.exists()
}

fn takes_path(argument: &Arg) -> bool {
    argument.get_value_parser().type_id() == TypeId::of::<PathBuf>()
}

/// Whether an operand may be a password, or a part of one, that was meant for the flag before it.
/// clap's error would repeat it.
pub(super) fn may_have_stray_password(line: &Line<'_>) -> bool {
    operand_after(line, "--user --password").is_some()
}

/// Finds an operand that directly follows one of the flags `names`, which are separated by spaces.
fn operand_after<'l>(line: &'l Line<'_>, names: &str) -> Option<&'l str> {
    let (flags, operands) = line.split();
    let follows_flag = |index: usize| {
        flags.iter().any(|flag| is_among(&flag.name, names) && flag.words.end == index)
    };
    operands.into_iter().find_map(|(index, word)| follows_flag(index).then_some(word))
}
