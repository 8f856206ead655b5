//! `top`: the growth of the counters between two answers.

use super::client::Client;
use crate::{failure::Failure, output};
use forebay_console::{
    tables::format::{count, percent, size},
    views::{Top, TopRow},
};
use forebay_proto::v1::Traffic;
use std::{cmp::Reverse, collections::BTreeMap, io::IsTerminal as _, time::Duration};
use tokio::time::sleep;

const INTERVAL: Duration = Duration::from_secs(2);
/// Rows of each table.
const ROWS: usize = 10;
/// Moves the cursor to the top, and erases the screen.
const CLEAR: &str = "\x1b[H\x1b[J";

pub(super) async fn run(
    client: &Client,
    subject: &str,
    updates: Option<u64>,
    json: bool,
) -> Result<(), Failure> {
    let (route, is_terminal) = (format!("top?{subject}"), std::io::stdout().is_terminal());
    let mut before: Top = client.get(&route).await?;
    for _ in 0..updates.unwrap_or(if is_terminal { u64::MAX } else { 1 }) {
        sleep(INTERVAL).await;
        let now: Top = client.get(&route).await?;
        let seconds = ((now.time_ns - before.time_ns) as f64 / 1e9).max(1.0);
        let (datasets, workers) = (
            growth(&before.datasets, &now.datasets),
            growth(&before.workers, &now.workers),
        );
        let mut files = growth(&before.files, &now.files);
        files.retain(|file| file.traffic.opens > 0);
        if json {
            println!(
                "{}",
                serde_json::json!({ "seconds": seconds, "datasets": datasets, "workers": workers, "files": files })
            );
        } else {
            println!(
                "{}{}, per second",
                if is_terminal { CLEAR } else { "" },
                output::time(now.time_ns)
            );
            print("DATASET", &datasets, seconds, 8);
            print("WORKER", &workers, seconds, 8);
            print("FILE", &files, seconds, 3);
        }
        before = now;
    }
    Ok(())
}

/// The busiest first. A name that is new has no known growth.
fn growth(before: &[TopRow], now: &[TopRow]) -> Vec<TopRow> {
    let [before, now] = [before, now].map(|rows| {
        // A node may have workers of several clusters.
        let mut sums = BTreeMap::<&str, Traffic>::new();
        for row in rows {
            *sums.entry(&row.name).or_default() += row.traffic;
        }
        sums
    });
    let grown = now.iter().map(|(name, now)| TopRow {
        name: (*name).to_owned(),
        traffic: now.since(before.get(name).unwrap_or(now)),
    });
    let mut rows: Vec<_> = grown.collect();
    rows.sort_by_key(|row| Reverse(row.traffic.bytes_opened.max(row.traffic.bytes_from_store)));
    rows.truncate(ROWS);
    rows
}

fn print(first: &str, rows: &[TopRow], seconds: f64, columns: usize) {
    let header = [
        first,
        "OPENS",
        "OPENED",
        "BYTE HITS",
        "OPEN HITS",
        "FROM PEERS",
        "FROM STORE",
        "REQUESTS",
    ];
    let mut table = output::table(&header[..columns], &[1, 2, 3, 4, 5, 6, 7]);
    let rate = |total: u64| (total as f64 / seconds).ceil() as u64;
    for TopRow { name, traffic } in rows {
        let cells = [
            name.clone(),
            count(rate(traffic.opens)),
            size(rate(traffic.bytes_opened)),
            percent(traffic.bytes_hit(), traffic.bytes_read),
            percent(traffic.opens_whole, traffic.opens),
            size(rate(traffic.bytes_from_peers)),
            size(rate(traffic.bytes_from_store)),
            count(rate(traffic.requests())),
        ];
        table.add_row(&cells[..columns]);
    }
    println!();
    output::print(&table);
}
