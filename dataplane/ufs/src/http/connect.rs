//! Connections to the host of an endpoint: directly or through a proxy, in clear text or with TLS.

use super::{endpoint::Endpoint, network::Network, tls};
use crate::{
    address_filter::AddressFilter,
    error::{Error, Result},
};
use forebay_types::Code;
use futures::{StreamExt as _, stream::FuturesUnordered};
use http::{HeaderValue, Request, Uri, header::PROXY_AUTHORIZATION};
use hyper_util::{
    client::{legacy::connect::proxy::Tunnel, proxy::matcher::Matcher},
    rt::TokioIo,
};
use rand::seq::SliceRandom as _;
use rustls::pki_types::ServerName;
use std::{future::pending, io, net::SocketAddr, time::Duration};
use tokio::{
    net::{TcpStream, lookup_host},
    time::sleep,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_util::either::Either;
use tower::Service as _;

/// Pause before the next address of a host is tried as well (RFC 8305, section 5).
const NEXT_ADDRESS: Duration = Duration::from_millis(250);

/// Opens connections to one host.
pub(crate) struct Connector {
    endpoint: Endpoint,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    proxy: Option<Proxy>,
    filter: AddressFilter,
}

/// An HTTP proxy.
struct Proxy {
    uri: Uri,
    host: String,
    port: u16,
    authorization: Option<HeaderValue>,
}

impl Connector {
    /// Connections to `endpoint`, through a proxy if `network` names one for it.
    pub(crate) fn new(endpoint: Endpoint, network: &Network) -> Result<Connector> {
        let tls = if endpoint.https {
            let name = ServerName::try_from(endpoint.host.clone()).map_err(|e| {
                let message = format!("invalid host name '{}' in the endpoint", endpoint.host);
                Error::caused(Code::InvalidArgument, message, e)
            })?;
            Some((
                TlsConnector::from(tls::config(&network.certificates)?),
                name,
            ))
        } else {
            None
        };
        let proxy = Proxy::of(&endpoint, &network.proxies)?;
        Ok(Connector {
            endpoint,
            tls,
            proxy,
            filter: network.filter.clone(),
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
        let Endpoint { host, port, .. } = &self.endpoint;
        if self.proxy.is_some() {
            self.filter.check(host, *port).await?;
        }
        let tcp = match &self.proxy {
            None => connect_any(self.filter.resolve(host, *port).await?).await?,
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
