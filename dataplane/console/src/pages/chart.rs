//! Stacked bars. The SVG stretches with the page, so its labels are HTML.

use crate::{
    tables::format::{ago, count, size, sources},
    views::Minute,
};
use maud::{Markup, html};

/// A short history still gets narrow bars.
const MIN_SLOTS: usize = 15;

pub(super) struct Chart<'a, const N: usize> {
    pub(super) title: &'a str,
    /// From the bottom up: the name of each, and the class that colours it.
    pub(super) series: [(&'a str, &'a str); N],
    pub(super) bars: Vec<(String, [f64; N])>,
    pub(super) format: fn(f64) -> String,
    /// Rounds the highest bar up to the end of the axis.
    pub(super) axis: fn(f64) -> f64,
}

/// The next of 2, 4, 6, 8, 10, 20 …, whose halves are round, too.
pub(super) fn decimal(value: f64) -> f64 {
    let step = 2.0 * 10_f64.powf(value.log10().floor());
    (value / step).ceil() * step
}

impl<const N: usize> Chart<'_, N> {
    pub(super) fn draw(&self) -> Markup {
        let highest = self
            .bars
            .iter()
            .map(|(_, values)| values.iter().sum())
            .fold(0.0, f64::max);
        let top = (self.axis)(highest);
        let share = |value: f64| format!("{:.2}", 100.0 * value / top);
        html! {
            figure.card {
                figcaption {
                    strong { (self.title) }
                    @for (name, class) in self.series { span class={ "key " (class) } { (name) } }
                }
                @if highest > 0.0 {
                    div.plot {
                        div.y { @for part in [1.0, 0.5, 0.0] { span { ((self.format)(top * part)) } } }
                        svg viewBox={ "0 0 " (self.bars.len()) " 100" } preserveAspectRatio="none" role="img"
                            aria-label={ (self.title) ", up to " ((self.format)(top)) } {
                            path d={ "M0 0H" (self.bars.len()) "M0 50H" (self.bars.len()) "M0 100H" (self.bars.len()) } {}
                            @for (x, (label, values)) in self.bars.iter().enumerate() {
                                @for (at, (name, class)) in self.series.iter().enumerate().filter(|(at, _)| values[*at] > 0.0) {
                                    rect class=(class) x={ (x) ".15" } width="0.7" height=(share(values[at]))
                                        y=(share(top - values[..=at].iter().sum::<f64>())) {
                                        title { (label) ", " (name) ": " ((self.format)(values[at])) }
                                    }
                                }
                            }
                        }
                        div.x { @for (label, _) in self.bars.first().into_iter().chain(self.bars.last()) { span { (label) } } }
                    }
                } @else {
                    p.empty { "Nothing in this period." }
                }
            }
        }
    }
}

/// The two charts of the last hour.
pub(super) fn traffic(history: &[Minute]) -> Markup {
    let first_ns = history.first().map_or(0, |first| first.end_ns);
    let before = (1..=MIN_SLOTS.saturating_sub(history.len()) as i64).rev();
    let before = before.map(|age| Minute {
        end_ns: first_ns - age * 60_000_000_000,
        ..Minute::default()
    });
    let minutes: Vec<_> = before.chain(history.iter().cloned()).collect();
    let bars = |of: fn(&Minute) -> [u64; 3]| {
        minutes
            .iter()
            .map(|it| (ago(it.end_ns), of(it).map(|n| n as f64)))
            .collect()
    };
    let bytes = Chart {
        title: "Bytes per minute",
        series: [("Node", "first"), ("Peers", "second"), ("Store", "third")],
        bars: bars(|it| sources(&it.traffic)),
        format: |bytes| size(bytes as u64),
        axis: |bytes| bytes.log2().ceil().exp2(),
    };
    let requests = Chart {
        title: "Store requests per minute",
        series: [
            ("Reads", "third"),
            ("Metadata", "second"),
            ("Writes", "first"),
        ],
        bars: bars(|it| {
            [
                it.traffic.gets,
                it.traffic.heads.saturating_add(it.traffic.lists),
                it.traffic.writes,
            ]
        }),
        format: |requests| count(requests.round() as u64),
        axis: decimal,
    };
    html! { div.halves { (bytes.draw()) (requests.draw()) } }
}
