//! The commands that print one answer of the console.

use super::client::Client;
use crate::{
    args::{FilterArgs, UsageArgs},
    failure::Failure,
    output,
};
use forebay_console::{
    encode,
    tables::{
        self, Style, Table,
        format::{count, dollars},
    },
    views::{Explained, Files, Outcome, Usage},
};
use hyper::Method;
use serde_json::json;

fn print(table: &Table) {
    let Some(first) = table.rows.first() else {
        return;
    };
    let header: Vec<_> = table
        .columns
        .iter()
        .map(|name| name.to_uppercase())
        .collect();
    let right: Vec<_> = (0..first.len())
        .filter(|at| matches!(first[*at].style, Style::Number | Style::Meter(_)))
        .collect();
    let mut drawn = output::table(
        &header.iter().map(String::as_str).collect::<Vec<_>>(),
        &right,
    );
    drawn.add_rows(
        table
            .rows
            .iter()
            .map(|row| row.iter().map(|cell| &cell.text)),
    );
    output::print(&drawn);
    println!();
}

pub(super) async fn action(client: &Client, name: &str, json: bool) -> Result<(), Failure> {
    let done: Outcome = client.call(Method::POST, name).await?;
    println!(
        "{}",
        if json {
            json!(done).to_string()
        } else {
            done.message
        }
    );
    Ok(())
}

pub(super) async fn explain(client: &Client, subject: &str, json: bool) -> Result<(), Failure> {
    let found: Explained = client.get(&format!("explain?{subject}")).await?;
    if json {
        println!("{}", json!(found));
        return Ok(());
    }
    println!("{}  {}", found.subject, found.summary);
    let width = found
        .places
        .iter()
        .map(|place| place.name.len())
        .fold("strict".len(), usize::max);
    if !found.rule.is_empty() {
        println!("{:width$}  {}", "rule", found.rule);
    }
    if !found.strict.is_empty() {
        println!("{:width$}  {}", "strict", found.strict);
    }
    for place in &found.places {
        println!("{:width$}  {}", place.name, place.state);
    }
    println!("{}", found.advice);
    Ok(())
}

pub(super) async fn find(
    client: &Client,
    subject: &str,
    filter: &FilterArgs,
    json: bool,
) -> Result<(), Failure> {
    let [name, kind, age] = [&filter.name, &filter.kind, &filter.newer_than]
        .map(|it| encode(it.as_deref().unwrap_or_default().as_bytes()));
    let [least, most] = [filter.min_size, filter.max_size]
        .map(|size| size.map_or_else(String::new, |size| size.0.to_string()));
    let query = format!(
        "search?{subject}&name={name}&type={kind}&newer_than={age}&min_size={least}&max_size={most}&limit=1000"
    );
    let mut cursor = String::new();
    let mut unlisted = 0;
    let mut price = 0.0;
    loop {
        let found: Files = client.get(&format!("{query}&cursor={cursor}")).await?;
        for file in found.entries {
            let line = json!({ "path": file.name, "is_directory": file.is_directory, "size": file.size, "mtime_ns": file.mtime_ns });
            println!("{}", if json { line.to_string() } else { file.name });
        }
        (cursor, unlisted, price) = (
            found.cursor,
            unlisted + found.unlisted,
            price + found.listing_dollars,
        );
        if cursor.is_empty() {
            break;
        }
    }
    if unlisted > 0 {
        let load = if matches!(client, Client::Direct(_)) {
            "forebay fs load"
        } else {
            "kubectl forebay load"
        };
        eprintln!(
            "{} directories were never listed, so files may be missing: '{load} --metadata-only PATH' lists them, for a request each or at least {}",
            count(unlisted),
            dollars(price)
        );
    }
    Ok(())
}

pub(super) async fn usage(
    client: &Client,
    subject: &str,
    args: &UsageArgs,
    json: bool,
) -> Result<(), Failure> {
    let query = format!("{subject}&since={}", encode(args.since.as_bytes()));
    if args.csv {
        if json {
            return Err(Failure::usage(
                "--csv and --json exclude each other: choose one",
            ));
        }
        print!(
            "{}",
            client
                .text(Method::GET, &format!("/usage.csv?{query}"))
                .await?
        );
        return Ok(());
    }
    let usage: Usage = client
        .get(&format!("usage?{query}&page={}", args.page))
        .await?;
    if json {
        println!("{}", json!(usage));
        return Ok(());
    }
    let mut rows = usage.datasets.rows;
    let mut days = usage.days;
    if usage.datasets.total > rows.len() {
        println!(
            "page {} of {} (--page) of {} Datasets, by what they have spent; --csv has all",
            usage.datasets.page, usage.datasets.pages, usage.datasets.total
        );
    }
    rows.push(usage.total);
    days.retain(|day| {
        day.cached_byte_hours > 0 || day.traffic.opens > 0 || day.traffic.requests() > 0
    });
    print(&tables::usage("Dataset", &rows));
    if usage.namespaces.len() > 1 {
        print(&tables::usage("Namespace", &usage.namespaces));
    }
    print(&tables::usage("Day", &days));
    print(&tables::limits(&usage.limits));
    print(&tables::unread(&usage.unread));
    print(&tables::predictions(&usage.predictions));
    println!("Savings are an upper bound: each open counts as a read of the whole file.");
    Ok(())
}
