//! Recognises a secret in the place of a path. The answer or the name of a file would show it.

use std::{
    any::TypeId,
    path::{Path, PathBuf},
};

use super::{
    super::{line::Line, secrets},
    is_among,
};

/// Returns why `line` must not run, if clap has accepted a secret as a path.
pub(in super::super) fn misplaced_secret(line: &Line<'_>) -> Option<String> {
    // The pattern of a search may be an identity.
    let takes_only_paths = line
        .command
        .get_positionals()
        .all(|operand| operand.get_value_parser().type_id() == TypeId::of::<PathBuf>());
    let has_identity = line.operands().iter().any(|(_, word)| secrets::identity_in(word).is_some());
    if takes_only_paths && has_identity {
        let tip =
            "one of the paths is a secret key: save it to a file, and pass that file to --identity";
        return Some(tip.to_owned());
    }

    let word = operand_after(line, "--passphrase")?;
    let is_path = word == "-" || word.contains(['/', '.']) || Path::new(word).exists();
    (!is_path).then(|| {
        format!(
            "{}. If the next argument is a path, put it before the flag",
            secrets::TAKES_NO_VALUE
        )
    })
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
