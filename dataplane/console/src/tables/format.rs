//! Figures for people.

use forebay_proto::v1::Traffic;
use forebay_types::ByteSize;
use jiff::Timestamp;

pub fn size(bytes: u64) -> String {
    ByteSize(bytes).to_string()
}

/// With commas between the thousands.
pub fn count(number: u64) -> String {
    if number < 1000 {
        number.to_string()
    } else {
        format!("{},{:03}", count(number / 1000), number % 1000)
    }
}

/// Rounded down, so that 100 % is all. A dash if `whole` is zero.
pub fn percent(part: u64, whole: u64) -> String {
    (u128::from(part.min(whole)) * 100)
        .checked_div(whole.into())
        .map_or_else(|| "–".to_owned(), |it| format!("{it} %"))
}

/// A [`percent`] of files of which more may exist.
pub fn share_of_known(part: u64, whole: u64, is_partial: bool) -> String {
    let about = if is_partial && part > 0 {
        " of known"
    } else {
        ""
    };
    percent(part, whole) + about
}

/// Amounts below ten cents get two more digits.
pub fn dollars(amount: f64) -> String {
    let sign = if amount <= -0.000_05 { "-" } else { "" };
    let digits = if (0.000_05..0.1).contains(&amount.abs()) {
        4
    } else {
        2
    };
    format!("{sign}${:.digits$}", amount.abs())
}

/// `never` for 0.
pub fn ago(time_ns: i64) -> String {
    match Timestamp::now().as_second() - time_ns / 1_000_000_000 {
        _ if time_ns == 0 => "never".to_owned(),
        ..1 => "just now".to_owned(),
        seconds @ 1..120 => format!("{seconds} s ago"),
        seconds @ 120..7_200 => format!("{} min ago", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h ago", seconds / 3_600),
        seconds => format!("{} days ago", seconds / 86_400),
    }
}

/// Of a day since the Unix epoch.
pub fn date(day: u32) -> String {
    Timestamp::from_second(i64::from(day) * 86_400)
        .unwrap_or_default()
        .strftime("%F")
        .to_string()
}

/// Bytes from the cache of the reader's node (at most), from other workers, and from the store.
pub fn sources(traffic: &Traffic) -> [u64; 3] {
    let peers = traffic.bytes_from_peers;
    let node = traffic.bytes_hit().saturating_sub(peers);
    [node, peers, traffic.bytes_from_store]
}
