//! Arranges views as tables, which pages and terminals draw in their own ways.

pub mod format;

use crate::{
    scope::Pod,
    views::{
        DatasetRow, FileRow, JobRow, LimitRow, MasterRow, Prediction, TierRow, Unread, UsageRow,
        WorkerRow,
    },
};
use format::{ago, count, dollars, percent, size};

pub struct Table {
    pub columns: Vec<&'static str>,
    pub rows: Vec<Vec<Cell>>,
}

#[derive(Default)]
pub struct Cell {
    pub text: String,
    pub style: Style,
    /// Further lines.
    pub notes: Vec<String>,
}

#[derive(Default, PartialEq)]
pub enum Style {
    #[default]
    Text,
    Number,
    Code,
    /// With its relative URL.
    Link(String),
    /// With its share, from 0 to 1.
    Meter(f64),
    /// The text is a state, such as `ready`.
    State,
}

fn cell(style: Style, text: impl Into<String>) -> Cell {
    Cell {
        text: text.into(),
        style,
        notes: Vec::new(),
    }
}

fn text(text: impl Into<String>) -> Cell {
    cell(Style::Text, text)
}

fn number(text: String) -> Cell {
    cell(Style::Number, text)
}

fn meter(part: u64, whole: u64) -> Cell {
    cell(
        Style::Meter(part as f64 / whole.max(1) as f64),
        percent(part, whole),
    )
}

/// `is_partial`: not all files are known.
fn cached(part: u64, whole: u64, is_partial: bool) -> Cell {
    Cell {
        text: format::share_of_known(part, whole, is_partial),
        ..meter(part, whole)
    }
}

fn table<T, const N: usize>(
    columns: [&'static str; N],
    rows: &[T],
    cells: impl Fn(&T) -> [Cell; N],
) -> Table {
    Table {
        columns: columns.into(),
        rows: rows.iter().map(|row| cells(row).into()).collect(),
    }
}

pub(crate) fn datasets(rows: &[DatasetRow]) -> Table {
    table(
        [
            "Dataset",
            "State",
            "Cached",
            "Size",
            "Files",
            "Byte hits",
            "Open hits",
            "Read",
            "From store",
        ],
        rows,
        |row| {
            let more = if row.is_listed { "" } else { "+" };
            [
                cell(Style::Link(format!("dataset?path={}", row.id)), &row.name),
                cell(
                    Style::State,
                    if row.problems == 0 {
                        "ready"
                    } else {
                        "problem"
                    },
                ),
                cached(row.unique_bytes, row.bytes, !row.is_listed),
                number(size(row.bytes) + more),
                number(count(row.files) + more),
                number(percent(row.traffic.bytes_hit(), row.traffic.bytes_read)),
                number(percent(row.traffic.opens_whole, row.traffic.opens)),
                number(size(row.traffic.bytes_read)),
                number(size(row.traffic.bytes_from_store)),
            ]
        },
    )
}

pub(crate) fn files(rows: &[FileRow]) -> Table {
    let mut table = table(["Name", "Size", "Modified", "Cached"], rows, |row| {
        let (page, slash) = if row.is_directory {
            ("files", "/")
        } else {
            ("explain", "")
        };
        let size = match (row.is_directory, row.cached_bytes, row.is_partial) {
            (true, None, _) => String::new(),
            (_, _, true) if row.size == 0 => "not listed".to_owned(),
            (_, _, true) => size(row.size) + "+",
            _ => size(row.size),
        };
        [
            cell(
                Style::Link(format!("{page}?path={}", row.id)),
                format!("{}{slash}", row.name),
            ),
            number(size),
            number(if row.is_directory {
                String::new()
            } else {
                ago(row.mtime_ns)
            }),
            row.cached_bytes
                .map_or_default(|bytes| cached(bytes, row.size, row.is_partial)),
        ]
    });
    table
        .columns
        .pop_if(|_| rows.iter().all(|row| row.cached_bytes.is_none()));
    table
}

pub(crate) fn pods(rows: &[Pod]) -> Table {
    table(["Pod", "Claim", "Node"], rows, |pod| {
        [
            cell(
                Style::Link(format!("explain?pod={}/{}", pod.namespace, pod.name)),
                &pod.name,
            ),
            text(&pod.claim),
            text(&pod.node),
        ]
    })
}

pub(crate) fn workers(rows: &[WorkerRow]) -> Table {
    table(
        [
            "Worker",
            "State",
            "Tiers",
            "Byte hits",
            "Open hits",
            "From peers",
            "From store",
            "Scrub",
        ],
        rows,
        |row| {
            let tiers = || row.tiers.iter();
            let taken = |it: &TierRow| {
                if it.bound.is_empty() {
                    it.used_bytes
                } else {
                    it.quota_bytes
                }
            };
            let notes = tiers().map(|it| {
                format!(
                    "{} {}: {} of {} {}",
                    it.medium,
                    it.dir,
                    size(it.used_bytes),
                    size(it.quota_bytes),
                    if it.fault.is_empty() {
                        &it.bound
                    } else {
                        &it.fault
                    }
                )
            });
            let version = match row.version.as_str() {
                "" => "unknown version".to_owned(),
                version => format!("version {version}"),
            };
            [
                Cell {
                    notes: [&row.cluster, &row.address, &version]
                        .into_iter()
                        .filter(|it| **it != row.name)
                        .cloned()
                        .collect(),
                    ..text(&row.name)
                },
                cell(Style::State, &row.state),
                Cell {
                    notes: notes.collect(),
                    ..meter(
                        tiers().map(taken).sum(),
                        tiers().map(|it| it.quota_bytes).sum(),
                    )
                },
                number(percent(row.traffic.bytes_hit(), row.traffic.bytes_read)),
                number(percent(row.traffic.opens_whole, row.traffic.opens)),
                number(size(row.traffic.bytes_from_peers)),
                number(size(row.traffic.bytes_from_store)),
                Cell {
                    notes: vec![format!("{} corrupt pages", count(row.corrupt_pages))],
                    ..number(row.scrub.clone())
                },
            ]
        },
    )
}

pub(crate) fn masters(rows: &[MasterRow]) -> Table {
    table(["Master", "State", "Role", "Address"], rows, |row| {
        [
            Cell {
                notes: vec![row.cluster.clone()],
                ..text(row.id.to_string())
            },
            cell(Style::State, &row.state),
            text(&row.role),
            cell(Style::Code, &row.address),
        ]
    })
}

pub(crate) fn jobs(rows: &[JobRow]) -> Table {
    table(
        [
            "Subject", "Kind", "State", "Progress", "Files", "Size", "Started",
        ],
        rows,
        |row| {
            [
                Cell {
                    notes: row.errors.iter().take(5).cloned().collect(),
                    ..text(&row.subject)
                },
                text(&row.kind),
                cell(Style::State, &row.state),
                meter(row.files_done, row.files_total),
                number(count(row.files_done)),
                number(size(row.bytes_done)),
                number(ago(row.started_ns)),
            ]
        },
    )
}

/// `first` names what the rows are of.
pub fn usage(first: &'static str, rows: &[UsageRow]) -> Table {
    table(
        [
            first,
            "Opens",
            "Read",
            "From store",
            "Requests",
            "Cached GiB·h",
            "Spent",
            "Saved at most",
        ],
        rows,
        |row| {
            [
                text(&row.name),
                number(count(row.traffic.opens)),
                number(size(row.traffic.bytes_read)),
                number(size(row.traffic.bytes_from_store)),
                number(count(row.traffic.requests())),
                number(format!(
                    "{:.2}",
                    row.cached_byte_hours as f64 / f64::from(1 << 30)
                )),
                number(dollars(row.spent_dollars)),
                number(dollars(row.saved_at_most_dollars)),
            ]
        },
    )
}

pub fn limits(rows: &[LimitRow]) -> Table {
    table(
        ["Namespace", "Cluster", "Limit", "Used", "Of", "Share"],
        rows,
        |row| {
            let (figure, unit): (fn(u64) -> String, _) = match row.name.as_str() {
                "cache" | "pinned" => (size, " on a worker"),
                "requests" => (count, " a second"),
                _ => (count, ""),
            };
            [
                text(&row.namespace),
                text(&row.cluster),
                text(format!("{}{unit}", row.name)),
                number(row.used.map_or_else(|| "fewer".to_owned(), figure)),
                number(figure(row.limit)),
                row.used.map_or_default(|used| meter(used, row.limit)),
            ]
        },
    )
}

pub fn unread(rows: &[Unread]) -> Table {
    table(
        ["Never read", "Cached", "Days", "What frees it"],
        rows,
        |row| {
            [
                text(&row.name),
                number(size(row.cached_bytes)),
                number(row.days.to_string()),
                cell(Style::Code, &row.remedy),
            ]
        },
    )
}

pub fn predictions(rows: &[Prediction]) -> Table {
    table(
        ["Cache size", "Cluster", "Opens without a fetch"],
        rows,
        |row| {
            let size = if row.percent == 100 {
                "as now".to_owned()
            } else {
                format!("{} ×", f64::from(row.percent) / 100.0)
            };
            [
                text(size),
                text(&row.cluster),
                meter((row.hit_ratio * 1e4) as u64, 10_000),
            ]
        },
    )
}
