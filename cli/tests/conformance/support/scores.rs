//! Counts shares, and prints them as Markdown tables.

/// Shares by row and column, in the order of their first use.
pub struct Scores {
    title: &'static str,
    columns: &'static [&'static str],
    /// The figures of each cell.
    figures: &'static [&'static str],
    /// For each column and figure, the number of hits and of all cases.
    rows: Vec<(&'static str, Vec<(usize, usize)>)>,
}

impl Scores {
    pub fn new(
        title: &'static str,
        columns: &'static [&'static str],
        figures: &'static [&'static str],
    ) -> Self {
        Self { title, columns, figures, rows: Vec::new() }
    }

    /// Counts one case. Ignores it if the table has no such column.
    pub fn count(&mut self, row: &'static str, column: &str, figure: &str, is_hit: bool) {
        self.add(row, column, figure, (usize::from(is_hit), 1));
    }

    /// Counts `all` cases.
    pub fn add(
        &mut self,
        row: &'static str,
        column: &str,
        figure: &str,
        (hits, all): (usize, usize),
    ) {
        let column = self.columns.iter().position(|it| *it == column);
        let figure = self.figures.iter().position(|it| *it == figure);
        let Some((column, figure)) = column.zip(figure) else { return };
        let at = self.rows.iter().position(|(name, _)| *name == row).unwrap_or_else(|| {
            self.rows.push((row, vec![(0, 0); self.columns.len() * self.figures.len()]));
            self.rows.len() - 1
        });
        let share = &mut self.rows[at].1[column * self.figures.len() + figure];
        *share = (share.0 + hits, share.1 + all);
    }

    pub fn table(&self) -> String {
        let mut text = format!("{}, in percent: {}\n\n", self.title, self.figures.join(" / "));
        text += &format!("| damage | {} |\n", self.columns.join(" | "));
        text += &format!("| --- |{}\n", " ---: |".repeat(self.columns.len()));
        for (row, shares) in &self.rows {
            let shares: Vec<_> = shares.iter().copied().map(percent).collect();
            let cells: Vec<_> =
                shares.chunks(self.figures.len()).map(|it| it.join(" / ")).collect();
            text += &format!("| {} | {} |\n", row.replace('_', " "), cells.join(" | "));
        }
        text
    }
}

/// Writes `0` and `100` without decimals only if they are exact.
fn percent((hits, all): (usize, usize)) -> String {
    match hits {
        _ if all == 0 => "–".to_owned(),
        0 => "0".to_owned(),
        _ if hits == all => "100".to_owned(),
        _ => format!("{:.2}", 100.0 * hits as f64 / all as f64),
    }
}
