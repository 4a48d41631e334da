//! Compares output byte for byte with the files in `tests/golden`.

use std::path::Path;

/// Compares `found` with the file `name`, or writes the file if `ETCDSNAP_BLESS` is set.
pub fn assert_golden(name: &str, found: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name);
    if std::env::var_os("ETCDSNAP_BLESS").is_some() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, found).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        expected == found,
        "{name} differs; ETCDSNAP_BLESS=1 rewrites it\nexpected:\n{}\nfound:\n{}",
        shown(&expected, found),
        shown(found, &expected)
    );
}

/// All of a short `text`, and of a long one only the lines that `other` lacks.
fn shown(text: &str, other: &str) -> String {
    let is_short = text.lines().count() < 300;
    let lines = text.lines().filter(|line| is_short || !other.lines().any(|it| it == *line));
    Vec::from_iter(lines).join("\n")
}
