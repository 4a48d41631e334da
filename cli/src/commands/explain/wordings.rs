//! Searches a line for hundreds of wordings in one pass.

use super::line::Line;

/// The index has two to the power of this many slots.
const SLOT_BITS: u32 = 13;

/// Words that a line may contain, and what they mean.
pub struct Wording<T> {
    pub meaning: T,
    /// The parts in lower case, which a line must contain in this order.
    pub parts: Vec<String>,
    /// The longest part.
    anchor: String,
}

/// A list of wordings, indexed by the first four bytes of their anchors.
pub struct Wordings<T> {
    all: Vec<Wording<T>>,
    /// The positions in `all`, for each hash of four bytes.
    slots: Vec<Vec<usize>>,
}

impl<T> Wordings<T> {
    /// Indexes texts in which `…` stands for any text.
    pub fn new(texts: impl Iterator<Item = (T, &'static str)>) -> Self {
        let (mut all, mut slots) = (Vec::new(), vec![Vec::new(); 1 << SLOT_BITS]);
        for (meaning, text) in texts {
            let parts = Vec::from_iter(text.split('…').map(str::to_ascii_lowercase));
            let anchor = parts.iter().max_by_key(|part| part.len()).cloned().unwrap_or_default();
            let start = anchor.as_bytes().first_chunk().expect("no wording is that short");
            slots[slot(*start)].push(all.len());
            all.push(Wording { meaning, parts, anchor });
        }
        Self { all, slots }
    }

    /// Returns how many ASCII letters a line needs to contain any wording.
    pub fn fewest_letters(&self) -> usize {
        let letters = |text: String| text.bytes().filter(u8::is_ascii_alphabetic).count();
        self.all.iter().map(|wording| letters(wording.parts.concat())).min().unwrap_or(0)
    }

    /// Returns the first wording of the list that `line` contains.
    pub fn first_in(&self, line: &Line) -> Option<&Wording<T>> {
        let (mut rest, mut candidates) = (line.text.as_bytes(), Vec::new());
        while let [a, b, c, d, ..] = *rest {
            for &position in &self.slots[slot([a, b, c, d])] {
                if rest.starts_with(self.all[position].anchor.as_bytes())
                    && !candidates.contains(&position)
                {
                    candidates.push(position);
                }
            }
            rest = &rest[1..];
        }
        candidates.sort_unstable();
        let mut candidates = candidates.into_iter().map(|position| &self.all[position]);
        candidates.find(|wording| wording.parts.len() == 1 || line.has(&wording.parts))
    }
}

/// Hashes four bytes by multiplying them with the golden ratio.
fn slot(bytes: [u8; 4]) -> usize {
    (u32::from_le_bytes(bytes).wrapping_mul(0x9e37_79b1) >> (u32::BITS - SLOT_BITS)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_wording_of_the_list_wins_wherever_it_is_in_the_line() {
        let wordings = Wordings::new((1..).zip(["open…Denied", "cannot open", "can't"]));
        for (line, expected) in [
            (r#"Cannot  open \"db\": denied"#, Some(1)),
            ("denied: cannot\u{a0}\topen", Some(2)),
            (r"can\u0027t", Some(3)),
            ("denied to open", None),
        ] {
            let found = wordings.first_in(&Line::new(line.as_bytes()));
            assert_eq!(found.map(|wording| wording.meaning), expected, "{line}");
        }
    }
}
