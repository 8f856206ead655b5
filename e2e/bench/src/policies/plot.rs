//! Hit ratio over cache size, one panel for each workload.

use super::names;
use anyhow::Context;
use plotters::prelude::*;
use std::path::Path;

/// The sizes of the cache, as shares of all bytes of a workload.
pub(super) const SHARES: [f64; 9] = [0.02, 0.05, 0.1, 0.2, 0.35, 0.5, 0.65, 0.8, 1.0];
const COLUMNS: usize = 3;
const PANEL: (u32, u32) = (440, 320);
/// Okabe and Ito's, which colour-blind people can tell apart.
const COLORS: [RGBColor; 6] = [
    RGBColor(0, 114, 178),
    RGBColor(230, 159, 0),
    RGBColor(0, 158, 115),
    RGBColor(204, 121, 167),
    RGBColor(0, 0, 0),
    RGBColor(213, 94, 0),
];

/// A title, and for each of [`SHARES`] the ratios of all policies.
pub(super) type Panel<'a> = (&'a str, [Vec<f64>; SHARES.len()]);

pub(super) fn draw(path: &Path, panels: &[Panel<'_>]) -> anyhow::Result<()> {
    let rows = panels.len().div_ceil(COLUMNS);
    let size = (PANEL.0 * COLUMNS as u32, PANEL.1 * rows as u32);
    let page = SVGBackend::new(path, size).into_drawing_area();
    page.fill(&WHITE)?;
    for (area, (title, ratios)) in page.split_evenly((rows, COLUMNS)).iter().zip(panels) {
        let mut chart = ChartBuilder::on(area)
            .caption(title, ("sans-serif", 17))
            .margin(14)
            .x_label_area_size(36)
            .y_label_area_size(44)
            .build_cartesian_2d(0.0..1.0, 0.0..1.0)?;
        let mut mesh = chart.configure_mesh();
        mesh.max_light_lines(0).x_labels(6).y_labels(6);
        mesh.x_desc("cache / data").y_desc("hit ratio").draw()?;
        for (index, (name, color)) in names().zip(COLORS.iter().cycle()).enumerate() {
            let style = color.stroke_width(2);
            let points = SHARES.into_iter().zip(ratios.iter().map(|it| it[index]));
            let line = chart.draw_series(LineSeries::new(points, style))?;
            line.label(name)
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style));
        }
        let mut legend = chart.configure_series_labels();
        legend.position(SeriesLabelPosition::LowerRight);
        legend.background_style(WHITE.mix(0.8)).draw()?;
    }
    page.present()
        .with_context(|| format!("cannot write {}", path.display()))
}
