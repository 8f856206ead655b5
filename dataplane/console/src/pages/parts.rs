//! What several pages show. All links are relative, so the console works below any prefix.

use crate::{
    query::Query,
    tables::{Cell, Style, Table, format::count},
    views::{Finding, Paged},
};
use maud::{DOCTYPE, Markup, html};

const SECTIONS: [(&str, &str); 7] = [
    ("Overview", "./"),
    ("Datasets", "datasets"),
    ("Files", "files"),
    ("Workers", "workers"),
    ("Masters", "masters"),
    ("Jobs", "jobs"),
    ("Usage", "usage"),
];

/// `head` stays as it is. The script replaces `body` after an action, and every few seconds if `is_live`.
pub(super) fn page(section: &str, is_live: bool, head: &Markup, body: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (section) " · Forebay" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="console.css";
                script src="console.js" defer {}
            }
            body {
                a.skip href="#main" { "Skip to content" }
                header {
                    span.brand {
                        svg viewBox="0 0 28 28" aria-hidden="true" {
                            rect width="28" height="28" rx="8" {}
                            path d="M6 11q2.5-3 5 0t5 0M6 17q2.5-3 5 0t5 0M21 7v14" {}
                        }
                        "Forebay"
                    }
                    nav aria-label="Sections" {
                        @for (name, url) in SECTIONS {
                            a href=(url) aria-current=[(name == section).then_some("page")] { (name) }
                        }
                    }
                }
                main id="main" tabindex="-1" {
                    div.head { (head) }
                    div id="body" data-live[is_live] { (body) }
                }
                p id="status" role="status" {}
            }
        }
    }
}

pub(super) fn tile(name: &str, figure: &str, note: &str) -> Markup {
    html! { div.card.tile { span { (name) } strong { (figure) } small { (note) } } }
}

/// `empty`: what to say if there are no rows.
pub(super) fn table(table: &Table, empty: &str) -> Markup {
    let Some(first) = table.rows.first() else {
        return html! { p.card.empty { (empty) } };
    };
    html! {
        div.card.rows {
            table {
                thead { tr {
                    @for (name, cell) in table.columns.iter().zip(first) {
                        th.number[cell.style == Style::Number] scope="col" { (name) }
                    }
                } }
                tbody {
                    @for row in &table.rows {
                        tr {
                            @for (name, cell) in table.columns.iter().zip(row) {
                                td.number[cell.style == Style::Number] data-name=(name) { (content(cell)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn content(Cell { text, style, notes }: &Cell) -> Markup {
    html! {
        @match style {
            Style::Text | Style::Number => { (text) }
            Style::Code => { code { (text) } }
            Style::Link(url) => { a href=(url) { (text) } }
            Style::State => { span.state data-state=(text) { (text) } }
            Style::Meter(share) => { span.meter { progress value=(format!("{share:.3}")) aria-hidden="true" {} (text) } }
        }
        @for note in notes { small { (note) } }
    }
}

pub(super) fn pager<T>(list: &Paged<T>, query: &Query) -> Markup {
    let url = |page: usize| query.with("page", &page.to_string());
    html! {
        @if list.pages > 1 {
            nav.pager aria-label="Pages" {
                span { (count(list.total as u64)) " in all, page " (list.page) " of " (list.pages) }
                @if list.page > 1 { a.button href=(url(list.page - 1)) { "Previous" } }
                @if list.page < list.pages { a.button href=(url(list.page + 1)) { "Next" } }
            }
        }
    }
}

pub(super) fn problems(problems: &[Finding]) -> Markup {
    html! {
        @for problem in problems {
            article.problem {
                h2 {
                    @if problem.id.is_empty() { (problem.subject) } @else { a href={ "dataset?path=" (problem.id) } { (problem.subject) } }
                    span.state data-state="problem" { (problem.reason) }
                }
                p { (problem.message) }
                p { strong { "What to do: " } (problem.remedy) }
            }
        }
    }
}

/// The buttons for the path with this id, which people know by `name`.
pub(super) fn actions(id: &str, name: &str) -> Markup {
    html! {
        button data-action={ "sync?path=" (id) } title="Compare names with the store now" { "Sync" }
        button data-action={ "load?path=" (id) } data-confirm={ "Load all of " (name) " from the store into the cache?" } { "Load" }
        button data-action={ "free?path=" (id) } data-confirm={ "Drop all of " (name) " from the cache? The store keeps it." } { "Free" }
    }
}
