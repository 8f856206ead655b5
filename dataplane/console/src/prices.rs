//! What traffic costs, and what the cache saves. Pure.

use crate::scope::Price;
use forebay_proto::v1::Traffic;

const GIB: f64 = (1_u64 << 30) as f64;
/// Bytes of a GET of a reader without a cache, as of a worker.
const RANGE: u64 = 8 << 20;

/// The prices of one store, in dollars.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    million_gets: f64,
    million_lists: f64,
    egress_per_gib: f64,
}

impl Rates {
    /// Those of `docs/operate/costs.md`.
    pub const AMAZON_S3: Rates = Rates {
        million_gets: 0.40,
        million_lists: 5.0,
        egress_per_gib: 0.0,
    };

    pub fn of(uri: &str, prices: &[Price]) -> Rates {
        let is_bucket = ["s3://", "gs://", "az://"]
            .iter()
            .any(|scheme| uri.starts_with(scheme));
        let usual = if is_bucket {
            Rates::AMAZON_S3
        } else {
            Rates::default()
        };
        let matching = prices.iter().filter(|price| uri.starts_with(&price.uri));
        matching
            .max_by_key(|price| price.uri.len())
            .map_or(usual, |price| Rates {
                million_gets: price.million_gets.unwrap_or(usual.million_gets),
                million_lists: price.million_lists.unwrap_or(usual.million_lists),
                egress_per_gib: price.egress_per_gib.unwrap_or(usual.egress_per_gib),
            })
    }

    pub fn spent(&self, traffic: &Traffic) -> f64 {
        let (cheap, dear) = (
            traffic.gets as f64 + traffic.heads as f64,
            traffic.lists as f64 + traffic.writes as f64,
        );
        (cheap * self.million_gets + dear * self.million_lists) / 1e6
            + traffic.bytes_from_store as f64 / GIB * self.egress_per_gib
    }

    /// What reading each opened file whole from the store would have cost more. Negative if the cache has fetched more.
    pub fn saved_at_most(&self, traffic: &Traffic) -> f64 {
        let without_cache = Traffic {
            gets: traffic.opens.max(traffic.bytes_opened / RANGE),
            bytes_from_store: traffic.bytes_opened,
            ..*traffic
        };
        self.spent(&without_cache) - self.spent(traffic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_prefix_sets_the_price_and_directories_are_free() {
        let price = |uri: &str, egress| Price {
            uri: uri.into(),
            egress_per_gib: Some(egress),
            ..Price::default()
        };
        let prices = [price("s3://far", 0.09), price("s3://", 0.02)];
        let traffic = Traffic {
            opens: 3_000_000,
            bytes_opened: 300 << 30,
            gets: 1_000_000,
            lists: 200_000,
            bytes_from_store: 100 << 30,
            ..Traffic::default()
        };
        let dollars = |uri| {
            let rates = Rates::of(uri, &prices);
            format!(
                "{:.2} {:.2}",
                rates.spent(&traffic),
                rates.saved_at_most(&traffic)
            )
        };
        assert_eq!(
            ["s3://far/x", "s3://near", "gs://b", "file:///d"].map(dollars),
            ["10.40 18.80", "3.40 4.80", "1.40 0.80", "0.00 0.00"]
        );
    }
}
