//! Decides to which addresses a mount may connect. Tenants choose endpoints, and must not make masters
//! and workers send requests to internal services.

use crate::{
    error::{Error, Result},
    options::Options,
};
use forebay_types::Code;
use forebay_ufs_spec::NETWORKS;
use ipnet::IpNet;
use std::{
    env, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use tokio::{net::lookup_host, time::timeout};

/// Metadata services outside of the link-local ranges: Alibaba Cloud, Azure, and AWS, EKS Pod Identity and Google Cloud with IPv6.
const METADATA_SERVICES: [IpAddr; 5] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
];

/// The rules of the option `networks`. Without it, only metadata services are refused.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressFilter(Option<Vec<Rule>>);

#[derive(Clone, Debug)]
enum Rule {
    Class(Class),
    Range(IpNet),
    Host(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Public,
    Private,
    /// This machine or the API server of Kubernetes: allowed only by range or name.
    Own,
    /// Hands out the credentials of the machine: never allowed.
    Metadata,
}

impl AddressFilter {
    pub(crate) fn of(options: &Options) -> Result<AddressFilter> {
        let text = options.text(NETWORKS.key);
        text.map_or(Ok(AddressFilter(None)), |text| AddressFilter::parse(&text))
    }

    fn parse(text: &str) -> Result<AddressFilter> {
        let rule = |word: &str| match word {
            "public" => Ok(Rule::Class(Class::Public)),
            "private" => Ok(Rule::Class(Class::Private)),
            range if range.contains('/') => range.parse().map(Rule::Range).map_err(|_| {
                let text = format!(
                    "invalid address range '{}': use one such as 10.2.0.0/16",
                    range.escape_debug()
                );
                Error::new(Code::InvalidArgument, text)
            }),
            host => Ok(Rule::Host(host.to_owned())),
        };
        Ok(AddressFilter(Some(
            text.split(',').map(rule).collect::<Result<_>>()?,
        )))
    }

    /// The allowed addresses of a host. The caller must connect to these, and not resolve the name again.
    /// `InvalidInput`: it has only others.
    pub(crate) async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let found = lookup_host((host, port)).await?;
        let (allowed, refused): (Vec<_>, Vec<_>) =
            found.partition(|address| self.allows(host, address.ip()));
        let (None, Some(refused)) = (allowed.first(), refused.first()) else {
            return Ok(allowed);
        };
        let text = if class(refused.ip()) == Class::Metadata {
            format!(
                "{} is link-local or a metadata service, which cannot be an under store",
                refused.ip()
            )
        } else {
            format!(
                "{host} is an internal address: add it to spec.allowedEndpoints of the CacheCluster"
            )
        };
        Err(io::Error::new(io::ErrorKind::InvalidInput, text))
    }

    /// For connections whose name a proxy or a library resolves: refuses a host that is known to be internal.
    pub(crate) async fn check(&self, host: &str, port: u16) -> io::Result<()> {
        if self.0.is_none() {
            return Ok(());
        }
        // Behind a proxy, name servers may not answer for other domains.
        match timeout(Duration::from_secs(1), self.resolve(host, port)).await {
            Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidInput => Err(error),
            _ => Ok(()),
        }
    }

    fn allows(&self, host: &str, address: IpAddr) -> bool {
        let found = class(address);
        let matches = |rule: &Rule| match rule {
            Rule::Class(class) => *class == found,
            Rule::Range(range) => range.contains(&address.to_canonical()),
            Rule::Host(name) => name.eq_ignore_ascii_case(host),
        };
        found != Class::Metadata
            && self
                .0
                .as_ref()
                .is_none_or(|rules| rules.iter().any(matches))
    }
}

/// The ranges are those of RFC 6890.
fn class(address: IpAddr) -> Class {
    let address = address.to_canonical();
    if METADATA_SERVICES.contains(&address) {
        return Class::Metadata;
    }
    let is_api_server =
        env::var("KUBERNETES_SERVICE_HOST").is_ok_and(|host| host.parse() == Ok(address));
    if is_api_server || address.is_loopback() || address.is_unspecified() {
        return Class::Own;
    }
    match address {
        IpAddr::V4(address) => match address.octets() {
            [169, 254, ..] => Class::Metadata,
            [0 | 10 | 224..=255, ..]
            | [100, 64..=127, ..]
            | [172, 16..=31, ..]
            | [192, 0, 0, _]
            | [192, 168, ..]
            | [198, 18 | 19, ..] => Class::Private,
            _ => Class::Public,
        },
        IpAddr::V6(address) => match address.segments() {
            // NAT64 (RFC 6052).
            [0x64, 0xff9b, 0, 0, 0, 0, ..] => {
                class(Ipv4Addr::from_bits(address.to_bits() as u32).into())
            }
            [0xfe80..=0xfebf, ..] => Class::Metadata,
            [0x2000..=0x3fff, ..] => Class::Public,
            _ => Class::Private,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn internal_addresses_are_refused_however_they_are_spelled() {
        let rules = [
            "public",
            "public,private",
            "localhost,10.0.0.0/8,169.254.0.0/16",
        ];
        let [public, private, named] = rules.map(|rules| AddressFilter::parse(rules).unwrap());
        let filters = [AddressFilter::default(), public, private, named];
        for (hosts, expected) in [
            (
                "169.254.169.254 2852039166 ::ffff:169.254.170.2 fe80::1 fd00:ec2::254 fd00:ec2::23 169.254.170.23 100.100.100.200",
                "----",
            ),
            ("127.0.0.1 0.0.0.0 ::1 ::", "+---"),
            ("localhost", "+--+"),
            ("10.0.0.1 ::ffff:10.0.0.1", "+-++"),
            ("172.31.0.1 100.64.0.1 fd00::1 64:ff9b::192.168.0.1", "+-+-"),
            ("203.0.113.1 2001:db8::1 64:ff9b::203.0.113.1", "+++-"),
        ] {
            for host in hosts.split(' ') {
                let mut found = String::new();
                for filter in &filters {
                    found.push(filter.resolve(host, 80).await.map_or('-', |_| '+'));
                }
                assert_eq!(found, expected, "{host}");
            }
        }
    }
}
