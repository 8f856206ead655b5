//! The URL of an object store.

use crate::error::{Error, Result};
use forebay_types::Code;
use std::{fmt, net::IpAddr};

/// The host that serves a bucket, and where the bucket is on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub(crate) https: bool,
    /// Without the brackets of an IPv6 address.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// What a path begins with: `/` or `/bucket/`, after the endpoint's own path.
    pub(crate) base: String,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}://{}",
            if self.https { "https" } else { "http" },
            self.authority()
        )
    }
}

impl Endpoint {
    /// This endpoint for one bucket, which requests name in the path or in the host name.
    #[must_use]
    pub(crate) fn bucket(mut self, name: &str, in_path: bool) -> Endpoint {
        if in_path {
            self.base = format!("{}{name}/", self.base);
        } else {
            self.host = format!("{name}.{}", self.host);
        }
        self
    }

    /// Whether it is on this machine.
    pub(crate) fn is_loopback(&self) -> bool {
        let address = self.host.parse::<IpAddr>();
        self.host == "localhost" || address.is_ok_and(|address| address.is_loopback())
    }

    /// The Host header.
    pub(crate) fn authority(&self) -> String {
        let host = if self.host.contains(':') {
            format!("[{}]", self.host)
        } else {
            self.host.clone()
        };
        let default = if self.https { 443 } else { 80 };
        if self.port == default {
            host
        } else {
            format!("{host}:{}", self.port)
        }
    }
}

/// Reads a URL without user and query.
pub(crate) fn parse(url: &str) -> Result<Endpoint> {
    let bad = |why: &str| {
        // What stands before an @ may be a secret.
        let shown = url.split('?').next().unwrap_or_default();
        let shown = shown
            .rsplit_once('@')
            .map_or(shown, |(_, after)| after)
            .escape_debug();
        Error::new(
            Code::InvalidArgument,
            format!("invalid endpoint '{shown}': {why}; use https://host:port or http://host:port"),
        )
    };
    let (https, rest) = match url.split_once("://") {
        Some(("https", rest)) => (true, rest),
        Some(("http", rest)) => (false, rest),
        _ => return Err(bad("http:// or https:// is missing")),
    };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    if authority.contains('@') {
        return Err(bad("it must not contain credentials"));
    }
    let default = if https { 443 } else { 80 };
    let (host, port) = match authority.strip_prefix('[') {
        Some(rest) => {
            let (host, rest) = rest
                .split_once(']')
                .ok_or_else(|| bad("the ] is missing"))?;
            host.parse::<std::net::Ipv6Addr>()
                .map_err(|_| bad("invalid IPv6 address"))?;
            (host, rest.strip_prefix(':'))
        }
        None => authority
            .split_once(':')
            .map_or((authority, None), |(h, p)| (h, Some(p))),
    };
    let port = match port {
        None => default,
        Some(port) => port.parse().map_err(|_| bad("invalid port"))?,
    };
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_' | ':');
    if host.is_empty() || !host.chars().all(plain) {
        return Err(bad("the host name is missing or invalid"));
    }
    if !path.chars().all(|c| plain(c) || c == '/') {
        return Err(bad("it contains a query or invalid characters"));
    }
    let path = path.trim_matches('/');
    let base = if path.is_empty() {
        "/".to_owned()
    } else {
        format!("/{path}/")
    };
    Ok(Endpoint {
        https,
        host: host.to_owned(),
        port,
        base,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bucket_is_in_the_host_or_in_the_path() {
        for (url, in_path, host, base) in [
            ("https://h", false, "https://b.h", "/"),
            ("http://[::1]:90/", true, "http://[::1]:90", "/b/"),
            ("http://h:80/p/", true, "http://h", "/p/b/"),
        ] {
            let endpoint = parse(url).unwrap().bucket("b", in_path);
            assert_eq!(
                (endpoint.to_string(), &*endpoint.base),
                (host.to_owned(), base)
            );
        }
    }

    #[test]
    fn this_machine_is_recognized() {
        for (url, is_loopback) in [
            ("http://localhost:9000", true),
            ("http://127.1.2.3", true),
            ("https://[::1]", true),
            ("http://10.0.0.1", false),
            ("http://localhost.example", false),
        ] {
            assert_eq!(parse(url).unwrap().is_loopback(), is_loopback, "{url}");
        }
    }

    #[test]
    fn bad_endpoints_are_refused_without_their_secrets() {
        for url in [
            "host:80",
            "ftp://h",
            "http://",
            "http://h:x",
            "http://h:99999",
            "http://[x]",
            "http://[::1",
            "http://u:hunter2@h",
            "http://h/?hunter2",
            "http://h h",
        ] {
            let error = parse(url).unwrap_err();
            assert_eq!(error.code(), Code::InvalidArgument, "{url}");
            assert!(error.message.contains("http://host:port"), "{error}");
            assert!(!error.message.contains("hunter2"), "{error}");
        }
    }
}
