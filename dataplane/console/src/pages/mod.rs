//! The web pages. maud escapes every value, and nothing here bypasses that.

mod chart;
mod parts;

use crate::{
    query::{Query, encode},
    tables::{
        self,
        format::{count, dollars, percent, size},
    },
    views::{
        DatasetDetails, DatasetRow, Explained, Files, JobRow, LimitRow, MasterRow, Minute,
        Overview, Paged, Usage, WorkerRow,
    },
};
use chart::Chart;
use forebay_proto::v1::Traffic;
use http::StatusCode;
use maud::{Markup, html};
use parts::{actions, page, pager, problems, table, tile};

/// Datasets in the overview.
const BUSIEST: usize = 8;
/// Pages that one can go back, before the way leads to the first.
const TRAIL: usize = 20;
const NO_DATASETS: &str = "No Datasets here. Create one, or mount a store with 'forebay fs mount'.";

pub(crate) fn refusal(status: StatusCode, message: &str) -> Markup {
    let title = status.canonical_reason().unwrap_or("Error");
    page(
        title,
        status.is_server_error(),
        &html! { h1 { (title) } },
        &html! { p.problem role="alert" { (message) } },
    )
}

/// The tiles and charts of the last hour, after a tile about the cache.
fn last_hour(cached: &Markup, history: &[Minute]) -> Markup {
    // The masters have not answered, or have nothing to count yet.
    if history.is_empty() {
        return html! {};
    }
    let hour: Traffic = history.iter().map(|minute| minute.traffic).sum();
    let minutes = history
        .iter()
        .map(|minute| minute.seconds)
        .sum::<u32>()
        .div_ceil(60);
    let period = match minutes {
        59.. => "last hour".to_owned(),
        _ => format!("last {minutes} min"),
    };
    let read = format!("of {} read, {period}", size(hour.bytes_read));
    let opens = format!("of {} opens found the whole file", count(hour.opens));
    html! {
        div.tiles {
            (cached)
            (tile("Byte hits", &percent(hour.bytes_hit(), hour.bytes_read), &read))
            (tile("Open hits", &percent(hour.opens_whole, hour.opens), &opens))
            (tile("From stores", &size(hour.bytes_from_store), &format!("in {} requests", count(hour.requests()))))
        }
        @if (1..59).contains(&minutes) { p.note { "The traffic is that of the " (period) ", since the present master leads." } }
        (chart::traffic(history))
    }
}

fn limits(rows: &[LimitRow]) -> Markup {
    html! { @if !rows.is_empty() { h2 { "Limits" } (table(&tables::limits(rows), "")) } }
}

pub(crate) fn overview(view: &Overview, query: &Query) -> Markup {
    let capacity = view
        .capacity_bytes
        .map(|all| format!("{} of {}", percent(view.cached_bytes, all), size(all)));
    let busiest = &view.datasets.rows[..view.datasets.rows.len().min(BUSIEST)];
    let body = html! {
        @if view.problems.total == 0 { p.healthy { strong { "Healthy." } " Nothing needs your attention." } }
        (problems(&view.problems.rows))
        (pager(&view.problems, query))
        (last_hour(&tile("Cached", &size(view.cached_bytes), capacity.as_deref().unwrap_or("with every copy")), &view.history))
        h2 { "Datasets" @if view.datasets.total > BUSIEST { a href="datasets" { "All " (count(view.datasets.total as u64)) } } }
        (table(&tables::datasets(busiest), NO_DATASETS))
        (limits(&view.limits))
    };
    page("Overview", true, &html! { h1 { "Overview" } }, &body)
}

pub(crate) fn datasets(view: &Paged<DatasetRow>, query: &Query) -> Markup {
    let name = query.text("name");
    let head = html! {
        h1 { "Datasets" }
        form role="search" {
            input type="search" name="name" value=(name) placeholder="Part of a name" aria-label="Part of a name";
            button { "Filter" }
        }
    };
    let empty = if name.is_empty() {
        NO_DATASETS
    } else {
        "No Dataset has such a name."
    };
    page(
        "Datasets",
        true,
        &head,
        &html! { (table(&tables::datasets(&view.rows), empty)) (pager(view, query)) },
    )
}

pub(crate) fn dataset(view: &DatasetDetails, query: &Query) -> Markup {
    let DatasetRow {
        name,
        id,
        bytes,
        files,
        unique_bytes,
        is_listed,
        ..
    } = &view.summary;
    let note = format!(
        "of {} in {} files{}",
        size(*bytes),
        count(*files),
        if *is_listed {
            ""
        } else {
            "; some directories were never listed"
        }
    );
    let head = html! { h1 { (name) } div.tools { a.button href={ "files?path=" (id) } { "Files" } (actions(id, name)) } };
    let body = html! {
        (problems(&view.problems))
        (last_hour(&tile("Cached", &percent(*unique_bytes, *bytes), &note), &view.history))
        h2 { "Mounts" }
        @if view.mounts.is_empty() { p.card.empty { "Nothing is mounted yet." } }
        @for mount in &view.mounts {
            dl.card {
                dt { "Path" } dd { code { (mount.path) } }
                @if !mount.uri.is_empty() { dt { "Store" } dd { code { (mount.uri) } } }
                @for (name, fact) in &mount.facts { dt { (name) } dd { (fact) } }
            }
        }
        @if view.pods.total > 0 { h2 { "Pods" } (table(&tables::pods(&view.pods.rows), "")) (pager(&view.pods, query)) }
        @if !view.warmups.is_empty() { h2 { "Warm-ups" } (table(&tables::jobs(&view.warmups), "")) }
    };
    page("Datasets", true, &head, &body)
}

fn files_head(view: &Files, query: &Query) -> Markup {
    html! {
        h1.crumbs {
            a href="files" { "Files" }
            @for (name, id) in &view.above { span aria-hidden="true" { "›" } a href={ "files?path=" (id) } { (name) } }
        }
        @if !view.above.is_empty() { div.tools { (actions(&view.id, &view.path)) } }
        form.wide action="search" role="search" {
            input type="hidden" name="path" value=(query.text("path"));
            input type="search" name="q" value=(query.text("q")) placeholder="Part of a name, or *.parquet" aria-label="Name";
            input name="min_size" value=(query.text("min_size")) placeholder="At least: 10MiB" aria-label="Minimum size";
            input name="newer_than" value=(query.text("newer_than")) placeholder="Newer than: 7d" aria-label="Maximum age";
            button.primary { "Search" }
        }
    }
}

/// The links to the next page and to the one before. `trail` has the cursors of the last pages.
fn more(view: &Files, query: &Query, label: &str) -> Markup {
    let cursor = encode(query.bytes("cursor"));
    let trail = query.text("trail");
    let trail: Vec<_> = trail.split(',').collect();
    let previous = query
        .and("trail", trail[1..].join(",").as_bytes())
        .with("cursor", trail[0]);
    let onward = [&[cursor.as_str()], &trail[..trail.len().min(TRAIL)]]
        .concat()
        .join(",");
    let next = query
        .and("trail", onward.as_bytes())
        .with("cursor", &view.cursor);
    html! {
        @if !cursor.is_empty() || !view.cursor.is_empty() {
            nav.pager aria-label="Pages" {
                @if !cursor.is_empty() { a.button href=(previous) { "Previous" } }
                @if !view.cursor.is_empty() { a.button href=(next) { (label) } }
            }
        }
    }
}

pub(crate) fn files(view: &Files, query: &Query) -> Markup {
    let empty = if view.above.is_empty() {
        NO_DATASETS
    } else {
        "This directory is empty."
    };
    page(
        "Files",
        true,
        &files_head(view, query),
        &html! { (table(&tables::files(&view.entries), empty)) (more(view, query, "Next")) },
    )
}

pub(crate) fn invalid_search(view: &Files, query: &Query, message: &str) -> Markup {
    page(
        "Files",
        false,
        &files_head(view, query),
        &html! { p.problem role="alert" { (message) } },
    )
}

pub(crate) fn search(view: &Files, query: &Query) -> Markup {
    let nothing = match (query.bytes("cursor").is_empty(), view.cursor.is_empty()) {
        (true, true) => "No name matches.",
        (false, true) => "No further name matches.",
        (_, false) => "No match among these names.",
    };
    let body = html! {
        p.note { (count(view.entries.len() as u64)) " found"
            @if view.cursor.is_empty() { " among " (count(view.scanned)) " names" } @else { " so far" }
            ", without a request to a store." }
        @if view.unlisted > 0 {
            p.advice {
                "Files may be missing. Directories that were never listed: " (count(view.unlisted)) ". Listing them costs at least "
                (dollars(view.listing_dollars)) ". "
                @if view.above.is_empty() { "Search in one Dataset to list it." } @else {
                    button data-action={ "load?metadata_only=true&path=" (view.id) } { "List them" }
                }
            }
        }
        (table(&tables::files(&view.entries), nothing))
        (more(view, query, "Search further"))
    };
    page("Files", false, &files_head(view, query), &body)
}

pub(crate) fn explain(view: &Explained) -> Markup {
    let head = html! {
        h1 { (view.subject) }
        @if let Some((directory, _)) = view.id.rsplit_once('/') {
            div.tools { a.button href={ "files?path=" (directory) } { "Directory" } (actions(&view.id, &view.subject)) }
        }
    };
    let body = html! {
        p.note { (view.summary) }
        p.advice { (view.advice) }
        dl.card {
            @if !view.rule.is_empty() { dt { "Cache rule" } dd { code { (view.rule) } } }
            @if !view.strict.is_empty() { dt { "Strict metadata" } dd { (view.strict) } }
            @for place in &view.places { dt { (place.name) } dd { (place.state) } }
        }
    };
    page("Files", true, &head, &body)
}

pub(crate) fn workers(view: &Paged<WorkerRow>, query: &Query) -> Markup {
    let empty =
        "No workers to show. On Kubernetes, they show in the namespace of their CacheCluster.";
    page(
        "Workers",
        true,
        &html! { h1 { "Workers" } },
        &html! { (table(&tables::workers(&view.rows), empty)) (pager(view, query)) },
    )
}

pub(crate) fn masters(view: &Paged<MasterRow>, query: &Query) -> Markup {
    let empty =
        "No masters to show. On Kubernetes, they show in the namespace of their CacheCluster.";
    page(
        "Masters",
        true,
        &html! { h1 { "Masters" } },
        &html! { (table(&tables::masters(&view.rows), empty)) (pager(view, query)) },
    )
}

pub(crate) fn jobs(view: &Paged<JobRow>, query: &Query) -> Markup {
    let empty = "No jobs. Loads, warm-ups, copies and moves show here.";
    page(
        "Jobs",
        true,
        &html! { h1 { "Jobs" } },
        &html! { (table(&tables::jobs(&view.rows), empty)) (pager(view, query)) },
    )
}

pub(crate) fn usage(view: &Usage, query: &Query) -> Markup {
    let since = |days: usize| query.with("since", &format!("{days}d"));
    let head = html! {
        h1 { "Usage" }
        div.tools {
            @for days in [7, 30, 90] {
                a.button href=(since(days)) aria-current=[(days == view.days.len()).then_some("true")] { (days) " days" }
            }
            a.button href={ "usage.csv" (since(view.days.len())) } download { "CSV" }
        }
    };
    let chart = Chart {
        title: "Dollars per day",
        series: [("Spent", "third"), ("Saved at most", "first")],
        bars: view
            .days
            .iter()
            .map(|day| {
                (
                    day.name.clone(),
                    [day.spent_dollars, day.saved_at_most_dollars.max(0.0)],
                )
            })
            .collect(),
        format: dollars,
        axis: chart::decimal,
    };
    let total = &view.total;
    let traffic = view.total.traffic;
    let body = html! {
        div.tiles {
            (tile("Spent", &dollars(total.spent_dollars), "on requests and egress"))
            (tile("Saved at most", &dollars(total.saved_at_most_dollars), "if each open reads a whole file"))
            (tile("Read", &size(traffic.bytes_read), &format!("in {} opens", count(traffic.opens))))
            (tile("From stores", &size(traffic.bytes_from_store), &format!("in {} requests", count(traffic.requests()))))
        }
        (chart.draw())
        @if view.namespaces.len() > 1 { h2 { "By namespace" } (table(&tables::usage("Namespace", &view.namespaces), "")) }
        h2 { "By Dataset" }
        (table(&tables::usage("Dataset", &view.datasets.rows), NO_DATASETS))
        (pager(&view.datasets, query))
        (limits(&view.limits))
        h2 { "Would a larger cache help?" }
        (table(&tables::predictions(&view.predictions), "No file was opened since the workers started."))
        h2 { "Cached and never read" }
        (table(&tables::unread(&view.unread), "Every cached Dataset was read in the last 30 days."))
    };
    page("Usage", false, &head, &body)
}
