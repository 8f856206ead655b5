//! Asks the masters about what a caller may see.

pub(crate) mod actions;
pub(crate) mod datasets;
pub(crate) mod explain;
pub(crate) mod files;
mod limits;
pub(crate) mod masters;
mod problems;
mod selection;
mod snapshot;
pub(crate) mod usage;
pub(crate) mod workers;

use crate::{query::Query, scope::Refusal, views::Paged};

pub(crate) type Result<T> = std::result::Result<T, Refusal>;

/// Rows of a page.
const PAGE: usize = 50;

/// The page that a query asks for, or the last one.
fn paged<T>(rows: Vec<T>, query: &Query) -> Result<Paged<T>> {
    let total = rows.len();
    let pages = rows.len().div_ceil(PAGE).max(1);
    let page = query
        .value("page", "a number", |text| text.parse().ok())?
        .unwrap_or(1)
        .clamp(1, pages);
    Ok(Paged {
        rows: rows
            .into_iter()
            .skip((page - 1) * PAGE)
            .take(PAGE)
            .collect(),
        total,
        page,
        pages,
    })
}

pub(crate) fn now_ns() -> i64 {
    jiff::Timestamp::now().as_nanosecond() as i64
}
