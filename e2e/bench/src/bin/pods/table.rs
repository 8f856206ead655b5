//! The results: for each row, the medians of its rounds and the ratio of their speeds.

use comfy_table::CellAlignment;
use forebay_testkit::report::markdown_table;
use std::fmt;

/// How the seconds of a round are shown.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    /// The round handled this many files.
    Files(u64),
    /// The round wrote this many MiB.
    Mebibytes(u64),
    Milliseconds,
}

impl Unit {
    fn show(self, seconds: f64) -> String {
        match self {
            Unit::Files(files) => format!("{:.0}/s", files as f64 / seconds),
            Unit::Mebibytes(size) => format!("{:.0} MiB/s", size as f64 / seconds),
            Unit::Milliseconds => format!("{:.3} ms", seconds * 1000.0),
        }
    }
}

struct Row {
    name: String,
    unit: Unit,
    /// The seconds of Forebay and of the baseline.
    rounds: Vec<(f64, f64)>,
}

/// Rows in the order of their first round.
#[derive(Default)]
pub(crate) struct Table {
    rows: Vec<Row>,
}

impl Table {
    /// Adds a round to the row `name`.
    pub(crate) fn add(&mut self, name: &str, unit: Unit, seconds: f64, baseline: f64) {
        match self.rows.iter_mut().find(|row| row.name == name) {
            Some(row) => row.rounds.push((seconds, baseline)),
            None => self.rows.push(Row {
                name: name.to_owned(),
                unit,
                rounds: vec![(seconds, baseline)],
            }),
        }
    }
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

fn show_ratio(ratio: f64) -> String {
    let digits = if ratio < 0.1 { 4 } else { 2 };
    format!("{ratio:.digits$}")
}

impl fmt::Display for Table {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        let mut table =
            markdown_table(["ROW", "FOREBAY", "BASELINE", "RATIO", "RATIO OF EACH ROUND"]);
        for Row { name, unit, rounds } in &self.rows {
            let ratios = rounds.iter().map(|(seconds, baseline)| baseline / seconds);
            table.add_row([
                name.clone(),
                unit.show(median(rounds.iter().map(|round| round.0))),
                unit.show(median(rounds.iter().map(|round| round.1))),
                show_ratio(median(ratios.clone())),
                ratios.map(show_ratio).collect::<Vec<_>>().join(" "),
            ]);
        }
        for column in table.column_iter_mut().skip(1).take(3) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        writeln!(formatter, "{table}\n")?;
        formatter.write_str(
            "Medians. The baseline is the emptyDir unless the row names another. \
             A ratio above 1 is faster than the baseline.",
        )
    }
}
