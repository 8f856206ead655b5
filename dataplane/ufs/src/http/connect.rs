//! Connections to the host of an endpoint: directly or through a proxy, in clear text or with TLS.

use super::{endpoint::Endpoint, tls};
use crate::error::{Error, Result};
use forebay_types::Code;
use futures::{StreamExt as _, stream::FuturesUnordered};
use http::{HeaderValue, Request, Uri, header::PROXY_AUTHORIZATION};
use hyper_util::{
    client::{legacy::connect::proxy::Tunnel, proxy::matcher::Matcher},
    rt::TokioIo,
};
use rand::seq::SliceRandom as _;
use rustls::pki_types::{CertificateDer, ServerName};
use std::{
    future::pending,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};
use tokio::{
    net::{TcpStream, lookup_host},
    time::sleep,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;
use tower::Service as _;

/// Pause before the next address of a host is tried as well (RFC 8305, section 5).
const NEXT_ADDRESS: Duration = Duration::from_millis(250);

/// Metadata services outside of the link-local ranges: Alibaba Cloud, Azure, and AWS and Google Cloud with IPv6.
const METADATA_SERVICES: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
];

/// Opens connections to one host.
pub(crate) struct Connector {
    endpoint: Endpoint,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    proxy: Option<Proxy>,
}

/// An HTTP proxy.
struct Proxy {
    uri: Uri,
    host: String,
    port: u16,
    authorization: Option<HeaderValue>,
}

impl Connector {
    /// Connections to `endpoint`, through a proxy if `proxies` names one for it. `certificates` are
    /// trusted besides those of the system.
    pub(crate) fn new(
        endpoint: Endpoint,
        proxies: &Matcher,
        certificates: &[CertificateDer<'static>],
    ) -> Result<Connector> {
        let tls = if endpoint.https {
            let name = ServerName::try_from(endpoint.host.clone()).map_err(|e| {
                let message = format!("invalid host name '{}' in the endpoint", endpoint.host);
                Error::caused(Code::InvalidArgument, message, e)
            })?;
            Some((TlsConnector::from(tls::config(certificates)?), name))
        } else {
            None
        };
        let proxy = Proxy::of(&endpoint, proxies)?;
        Ok(Connector {
            endpoint,
            tls,
            proxy,
        })
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Adds what a proxy needs that reads the request, because it is not encrypted: the whole URL, and
    /// the authorization.
    pub(crate) fn prepare<B>(&self, request: &mut Request<B>) -> Result<()> {
        let Some(proxy) = self.proxy.as_ref().filter(|_| self.tls.is_none()) else {
            return Ok(());
        };
        let url = format!("{}{}", self.endpoint, request.uri());
        *request.uri_mut() = Uri::try_from(url).map_err(|e| {
            let text = "the key is too long for a request through a proxy";
            Error::caused(Code::InvalidArgument, text, e)
        })?;
        if let Some(authorization) = &proxy.authorization {
            let headers = request.headers_mut();
            headers.insert(PROXY_AUTHORIZATION, authorization.clone());
        }
        Ok(())
    }

    pub(crate) async fn connect(&self) -> io::Result<Socket> {
        let tcp = match &self.proxy {
            None => connect_any(store_addresses(&self.endpoint).await?).await?,
            Some(proxy) if self.tls.is_none() => connect(&proxy.host, proxy.port).await?,
            Some(proxy) => proxy.tunnel(&self.endpoint).await?,
        };
        Ok(match &self.tls {
            None => Either::Left(tcp),
            Some((tls, name)) => Either::Right(Box::new(tls.connect(name.clone(), tcp).await?)),
        })
    }
}

impl Proxy {
    fn of(endpoint: &Endpoint, proxies: &Matcher) -> Result<Option<Proxy>> {
        let target = Uri::try_from(endpoint.to_string()).ok();
        // No proxy reaches this machine by its loopback address.
        let target = target.filter(|_| !endpoint.is_loopback());
        let Some(found) = target.and_then(|target| proxies.intercept(&target)) else {
            return Ok(None);
        };
        let uri = found.uri().clone();
        let host = uri.host().filter(|_| uri.scheme_str() == Some("http"));
        let Some(host) = host else {
            // Not printed: it may contain a password.
            let text = "the proxy in HTTP_PROXY, HTTPS_PROXY or ALL_PROXY is not supported: use a URL \
                        such as http://host:port, or exclude the store with NO_PROXY";
            return Err(Error::new(Code::Unsupported, text));
        };
        Ok(Some(Proxy {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: uri.port_u16().unwrap_or(80),
            authorization: found.basic_auth().cloned(),
            uri,
        }))
    }

    /// A connection through the proxy to `endpoint`.
    async fn tunnel(&self, endpoint: &Endpoint) -> io::Result<TcpStream> {
        let (host, port) = (self.host.clone(), self.port);
        let dial = tower::service_fn(move |_: Uri| {
            let host = host.clone();
            async move { io::Result::Ok(TokioIo::new(connect(&host, port).await?)) }
        });
        let mut tunnel = Tunnel::new(self.uri.clone(), dial);
        if let Some(authorization) = &self.authorization {
            tunnel = tunnel.with_auth(authorization.clone());
        }
        let target = Uri::try_from(endpoint.to_string()).map_err(io::Error::other)?;
        let connected = tunnel.call(target).await;
        let connected = connected.map_err(|error| {
            io::Error::other(format!("the proxy {}:{}: {error}", self.host, self.port))
        })?;
        Ok(connected.into_inner())
    }
}

/// Resolves the host of a store, without the addresses at which clouds hand out the credentials of the
/// machine: tenants choose endpoints. `InvalidInput`: it has no others.
async fn store_addresses(endpoint: &Endpoint) -> io::Result<Vec<SocketAddr>> {
    let found = lookup_host((endpoint.host.as_str(), endpoint.port)).await?;
    let (refused, allowed): (Vec<_>, Vec<_>) = found.partition(|address| {
        let address = address.ip().to_canonical();
        METADATA_SERVICES.contains(&address)
            || match address {
                IpAddr::V4(address) => address.is_link_local(),
                IpAddr::V6(address) => address.is_unicast_link_local(),
            }
    });
    if let ([address, ..], []) = (&refused[..], &allowed[..]) {
        let text = format!(
            "{} is link-local or a metadata service, which cannot be an under store",
            address.ip()
        );
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    Ok(allowed)
}

/// Connects to a proxy.
async fn connect(host: &str, port: u16) -> io::Result<TcpStream> {
    connect_any(lookup_host((host, port)).await?.collect()).await
}

/// Connects to one of the addresses of a host. One that does not respond delays the others only
/// briefly.
async fn connect_any(mut addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    // Names of stores have many addresses to spread the load.
    addresses.shuffle(&mut rand::rng());
    let mut addresses = addresses.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        if let Some(address) = addresses.next() {
            attempts.push(TcpStream::connect(address));
        } else if attempts.is_empty() {
            return Err(last);
        }
        let has_more = addresses.len() > 0;
        let next_address = async {
            if has_more {
                sleep(NEXT_ADDRESS).await;
            } else {
                pending::<()>().await;
            }
        };
        tokio::select! {
            Some(connected) = attempts.next() => match connected {
                Ok(tcp) => {
                    tcp.set_nodelay(true)?;
                    return Ok(tcp);
                }
                Err(error) => last = error,
            },
            () = next_address => {}
        }
    }
}

/// A connection without or with TLS.
pub(crate) type Socket = Either<TcpStream, Box<TlsStream<TcpStream>>>;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::endpoint::parse;

    #[tokio::test]
    async fn metadata_services_are_refused_however_they_are_spelled() {
        let resolve =
            async |host| store_addresses(&parse(&format!("http://{host}")).unwrap()).await;
        for host in [
            "169.254.169.254",
            "2852039166",
            "[::ffff:169.254.170.2]",
            "[fe80::1]",
            "[fd00:ec2::254]",
            "100.100.100.200",
        ] {
            let error = resolve(host).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{host}");
        }
        for host in ["10.0.0.1", "127.0.0.1", "[fd00::1]"] {
            assert_eq!(resolve(host).await.unwrap().len(), 1);
        }
    }
}
