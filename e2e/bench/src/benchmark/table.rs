//! Rows of the benchmark, as a table and as JSON.

use super::Scale;
use anyhow::Context;
use comfy_table::CellAlignment;
use forebay_testkit::report::markdown_table;
use serde::{Serialize, Serializer};
use std::{collections::BTreeMap, fs, path::Path};

/// What a figure counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Unit {
    #[serde(rename = "MiB/s")]
    MibPerS,
    #[serde(rename = "1/s")]
    PerS,
    #[serde(rename = "files/s")]
    FilesPerS,
    #[serde(rename = "names/s")]
    NamesPerS,
    #[serde(rename = "objects/s")]
    ObjectsPerS,
    #[serde(rename = "MiB")]
    Mib,
    #[serde(rename = "times")]
    Times,
    #[serde(rename = "requests")]
    Count,
    #[serde(rename = "s")]
    Seconds,
    #[serde(rename = "ms")]
    Milliseconds,
    #[serde(rename = "%")]
    Percent,
}

impl Unit {
    fn show(self, figure: f64) -> String {
        let unit = match self {
            Unit::MibPerS => "MiB/s",
            Unit::PerS => "/s",
            Unit::FilesPerS => "files/s",
            Unit::NamesPerS => "names/s",
            Unit::ObjectsPerS => "objects/s",
            Unit::Mib => "MiB",
            Unit::Times => "x",
            Unit::Count => "",
            Unit::Seconds => "s",
            Unit::Milliseconds => "ms",
            Unit::Percent => "%",
        };
        format!("{} {unit}", thousands(figure))
            .trim_end()
            .to_owned()
    }
}

/// A rounded figure with commas between thousands; small ones keep a decimal.
fn thousands(figure: f64) -> String {
    if figure < 100.0 && figure.fract() != 0.0 {
        return format!("{figure:.1}");
    }
    let digits = format!("{figure:.0}");
    let mut out = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// How a row ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The target is met.
    Pass,
    /// It is not.
    Miss,
    /// Not measured: not root.
    Skipped,
    /// Nothing was promised.
    Info,
}

/// One row.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    name: String,
    what: String,
    unit: Unit,
    target: Target,
    #[serde(serialize_with = "with_native")]
    rounds: Vec<Round>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Target {
    /// Ours over native, at least.
    Ratio(f64),
    /// Our figure, at most.
    AtMost(f64),
    /// Our figure, at least.
    AtLeast(f64),
    /// Nothing promised.
    None,
}

/// Where a figure was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Side {
    Native,
    Ours,
    Rclone,
    /// Forebay with `write=back`.
    Writable,
    /// The directory of `--beside`.
    Beside,
}

/// The figures of the sides that took part.
pub(super) type Round = BTreeMap<Side, f64>;

/// Each round has the field `native`, which is null where there is nothing to compare with.
fn with_native<S: Serializer>(rounds: &[Round], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(rounds.iter().map(|round| {
        let mut fields = BTreeMap::from([(Side::Native, None)]);
        fields.extend(round.iter().map(|(side, figure)| (*side, Some(figure))));
        fields
    }))
}

impl Row {
    /// A row that compares rates.
    pub(super) fn ratio(name: &str, what: &str, unit: Unit, target: f64) -> Row {
        Row {
            name: name.to_owned(),
            what: what.to_owned(),
            unit,
            target: Target::Ratio(target),
            rounds: Vec::new(),
        }
    }

    /// A figure that must not exceed a limit.
    pub(super) fn bound(name: &str, what: &str, unit: Unit, figure: f64, limit: f64) -> Row {
        Row {
            target: Target::AtMost(limit),
            ..Row::figure(name, what, unit, figure)
        }
    }

    /// A figure that must reach a limit.
    pub(super) fn least(name: &str, what: &str, unit: Unit, figure: f64, limit: f64) -> Row {
        Row {
            target: Target::AtLeast(limit),
            ..Row::figure(name, what, unit, figure)
        }
    }

    /// A figure for information.
    pub(super) fn figure(name: &str, what: &str, unit: Unit, figure: f64) -> Row {
        Row {
            name: name.to_owned(),
            what: what.to_owned(),
            unit,
            target: Target::None,
            rounds: vec![Round::from([(Side::Ours, figure)])],
        }
    }

    /// This row with a least figure as its target.
    pub(super) fn reaching(mut self, least: f64) -> Row {
        self.target = Target::AtLeast(least);
        self
    }

    /// Adds one round of both sides.
    pub(super) fn round(&mut self, native: f64, ours: f64) {
        self.round_of(Round::from([(Side::Native, native), (Side::Ours, ours)]));
    }

    /// Adds one round of any sides.
    pub(super) fn round_of(&mut self, round: Round) {
        self.rounds.push(round);
    }

    fn median_of(&self, side: Side) -> Option<f64> {
        median(
            self.rounds
                .iter()
                .filter_map(|round| round.get(&side).copied()),
        )
    }

    /// The median of the rounds' ratios, `side` over native.
    fn ratio_of(&self, side: Side) -> Option<f64> {
        let ratio = |round: &Round| Some(round.get(&side)? / round.get(&Side::Native)?);
        median(self.rounds.iter().filter_map(ratio))
    }

    /// How it ended.
    pub fn outcome(&self) -> Outcome {
        let met = match self.target {
            Target::None => return Outcome::Info,
            Target::Ratio(least) => self.ratio_of(Side::Ours).map(|ratio| ratio >= least),
            Target::AtMost(most) => self.median_of(Side::Ours).map(|figure| figure <= most),
            Target::AtLeast(least) => self.median_of(Side::Ours).map(|figure| figure >= least),
        };
        match met {
            None => Outcome::Skipped,
            Some(true) => Outcome::Pass,
            Some(false) => Outcome::Miss,
        }
    }
}

/// The middle one, or the mean of the two in the middle.
fn median(figures: impl Iterator<Item = f64>) -> Option<f64> {
    let mut sorted: Vec<f64> = figures.collect();
    sorted.sort_by(f64::total_cmp);
    let half = sorted.len() / 2;
    match sorted.len() {
        0 => None,
        n if n % 2 == 0 => Some(f64::midpoint(sorted[half - 1], sorted[half])),
        _ => Some(sorted[half]),
    }
}

pub(super) fn print(rows: &[Row]) {
    let mut table = markdown_table([
        "ROW", "WHAT", "NATIVE", "FOREBAY", "RATIO", "TARGET", "OUTCOME", "RCLONE", "WRITABLE",
        "BESIDE",
    ]);
    for row in rows {
        let show = |figure: Option<f64>| figure.map_or("–".to_owned(), |f| row.unit.show(f));
        let ratio = |ratio: Option<f64>| ratio.map_or(String::new(), |ratio| format!("{ratio:.2}"));
        let target = match row.target {
            Target::Ratio(least) => format!("≥ {least:.2}"),
            Target::AtMost(most) => format!("≤ {}", row.unit.show(most)),
            Target::AtLeast(least) => format!("≥ {}", row.unit.show(least)),
            Target::None => String::new(),
        };
        let outcome = match row.outcome() {
            Outcome::Pass => "pass",
            Outcome::Miss => "MISS",
            Outcome::Skipped => "skipped: only root may drop caches",
            Outcome::Info => "",
        };
        table.add_row([
            row.name.as_str(),
            &row.what,
            &show(row.median_of(Side::Native)),
            &show(row.median_of(Side::Ours)),
            &ratio(row.ratio_of(Side::Ours)),
            &target,
            outcome,
            &ratio(row.ratio_of(Side::Rclone)),
            &ratio(row.ratio_of(Side::Writable)),
            &ratio(row.ratio_of(Side::Beside)),
        ]);
    }
    for column in [2, 3, 4, 5, 7, 8, 9] {
        if let Some(column) = table.column_mut(column) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    println!("{table}\n");
}

#[derive(Serialize)]
struct File<'a> {
    scale: &'a Scale,
    rows: Vec<Entry<'a>>,
}

#[derive(Serialize)]
struct Entry<'a> {
    #[serde(flatten)]
    row: &'a Row,
    native: Option<f64>,
    ours: Option<f64>,
    ratio: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rclone_ratio: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    writable_ratio: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    beside_ratio: Option<f64>,
    outcome: Outcome,
}

pub(super) fn write_json(rows: &[Row], scale: &Scale, path: &Path) -> anyhow::Result<()> {
    let file = File {
        scale,
        rows: rows
            .iter()
            .map(|row| Entry {
                row,
                native: row.median_of(Side::Native),
                ours: row.median_of(Side::Ours),
                ratio: row.ratio_of(Side::Ours),
                rclone_ratio: row.ratio_of(Side::Rclone),
                writable_ratio: row.ratio_of(Side::Writable),
                beside_ratio: row.ratio_of(Side::Beside),
                outcome: row.outcome(),
            })
            .collect(),
    };
    let mut text = serde_json::to_string_pretty(&file)?;
    text.push('\n');
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_judged_by_the_median_of_its_ratios() {
        let mut row = Row::ratio("r", "", Unit::PerS, 0.9);
        assert_eq!(row.outcome(), Outcome::Skipped);
        // Slow rounds of the machine hit both sides: ratios 0.95, 0.5, 0.92.
        for (native, ours) in [(100.0, 95.0), (100.0, 50.0), (10.0, 9.2)] {
            row.round(native, ours);
        }
        assert_eq!(row.outcome(), Outcome::Pass);
        assert_eq!(
            row.ratio_of(Side::Ours).map(|r| (r * 100.0).round()),
            Some(92.0)
        );
        row.round(100.0, 50.0);
        assert_eq!(row.outcome(), Outcome::Miss);
        assert_eq!(
            Row::bound("b", "", Unit::Mib, 406.0, 406.0).outcome(),
            Outcome::Pass
        );
        assert_eq!(
            Row::bound("b", "", Unit::Mib, 406.1, 406.0).outcome(),
            Outcome::Miss
        );
        assert_eq!(
            Row::figure("f", "", Unit::Mib, 1.0).outcome(),
            Outcome::Info
        );
    }

    #[test]
    fn a_round_names_its_sides_and_always_the_native_one() {
        let mut row = Row::figure("f", "", Unit::Mib, 1.0);
        row.round_of(Round::from([(Side::Native, 4.0), (Side::Beside, 1.0)]));
        assert_eq!(row.ratio_of(Side::Beside), Some(0.25));
        assert_eq!(row.ratio_of(Side::Rclone), None);
        assert_eq!(
            serde_json::to_value(&row).unwrap()["rounds"],
            serde_json::json!([{"native": null, "ours": 1.0}, {"native": 4.0, "beside": 1.0}])
        );
    }

    #[test]
    fn figures_read_well() {
        assert_eq!(thousands(1_234_567.8), "1,234,568");
        assert_eq!(thousands(999.4), "999");
        assert_eq!(thousands(1.25), "1.2");
        assert_eq!(thousands(0.0), "0");
        assert_eq!(median([3.0, 1.0, 2.0, 4.0].into_iter()), Some(2.5));
        assert_eq!(median(std::iter::empty()), None);
    }
}
