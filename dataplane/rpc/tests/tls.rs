//! Who gets in over TLS, and who does not.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail their test")]

use forebay_ca::{Authority, Holder, LIFETIME};
use forebay_rpc::{Certificate, Dialer, Identity, Server, Transport, caller};
use forebay_service::Shutdown;
use forebay_types::{Address, Principal};
use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tonic::{
    Code, Request, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
    service::Routes,
    transport::Channel,
};
use tonic_prost::ProstCodec;

/// Answers with the name of the caller.
#[derive(Clone)]
struct WhoAmI;

impl NamedService for WhoAmI {
    const NAME: &'static str = "test.WhoAmI";
}

impl Service<http::Request<Body>> for WhoAmI {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let request = Request::from_http(request);
        let name = caller(&request).map_or("nobody".to_owned(), ToString::to_string);
        Box::pin(async move { Ok(Status::aborted(name).into_http()) })
    }
}

fn holder(principal: Principal, hosts: &[&str]) -> Holder {
    Holder {
        principal,
        hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
    }
}

fn master() -> Holder {
    let cluster = "c".to_owned();
    holder(Principal::Master { cluster, id: 1 }, &["127.0.0.1"])
}

fn node() -> Holder {
    holder(Principal::Node("n".to_owned()), &[])
}

fn certificate(authority: &Authority, holder: &Holder, lifetime: Duration) -> Certificate {
    let [chain, key] = authority.equip(holder, lifetime).unwrap();
    Certificate {
        chain,
        key,
        authorities: authority.certificate().to_owned(),
    }
}

fn transport(certificate: &Certificate) -> Transport {
    let identity = Identity::default();
    identity.show(certificate).unwrap();
    Transport::Tls(Arc::new(identity))
}

/// Only masters and nodes may call.
fn rule(method: &str, caller: Option<&Principal>, own: &Principal) -> bool {
    assert!(method.starts_with("/test.WhoAmI/"), "{method}");
    assert!(matches!(own, Principal::Master { .. }), "{own}");
    matches!(caller, Some(Principal::Master { .. } | Principal::Node(_)))
}

async fn serve(transport: &Transport, open: bool, shutdown: &Shutdown) -> Address {
    let server = Server::bind(&"127.0.0.1:0".parse().unwrap(), transport).await;
    let server = server.unwrap().guarded(rule);
    let server = if open { server.open() } else { server };
    let address = server.address().clone();
    server.serve(Routes::new(WhoAmI), Duration::ZERO, shutdown);
    address
}

/// What the server says to a caller.
async fn ask(dialer: &Dialer, address: &Address) -> Status {
    ask_through(dialer.channel(address)).await
}

async fn ask_through(channel: Channel) -> Status {
    let mut client = tonic::client::Grpc::new(channel);
    if let Err(error) = client.ready().await {
        return Status::unavailable(forebay_types::error::chain(&error));
    }
    let path = http::uri::PathAndQuery::from_static("/test.WhoAmI/Ask");
    let codec = ProstCodec::<(), ()>::default();
    let answer = client.unary(Request::new(()), path, codec).await;
    answer.unwrap_err()
}

#[tokio::test]
async fn a_certificate_says_who_calls_and_who_answers() {
    let authority = Authority::generate().unwrap();
    let reopened = Authority::from_pem(authority.certificate(), &authority.key()).unwrap();
    let shutdown = Shutdown::new();
    let address = serve(
        &transport(&certificate(&authority, &master(), LIFETIME)),
        false,
        &shutdown,
    )
    .await;
    let known = transport(&certificate(&reopened, &node(), LIFETIME));
    let answer = ask(&Dialer::over(known.clone()), &address).await;
    assert_eq!(answer.message(), "spiffe://forebay/node/n");

    // Certified, and not allowed.
    let operator = certificate(&authority, &holder(Principal::Operator, &[]), LIFETIME);
    let answer = ask(&Dialer::over(transport(&operator)), &address).await;
    assert_eq!(answer.code(), Code::PermissionDenied);
    assert!(
        answer
            .message()
            .contains("spiffe://forebay/operator may not call /test.WhoAmI/Ask")
    );

    // Without a certificate, in clear text, by another authority.
    let stranger = Identity::stranger(authority.certificate()).unwrap();
    let elsewhere = Authority::generate().unwrap();
    let mut foreign = certificate(&elsewhere, &node(), LIFETIME);
    foreign.authorities = authority.certificate().to_owned();
    for transport in [
        Transport::Tls(Arc::new(stranger)),
        Transport::Local,
        transport(&foreign),
    ] {
        let clear = matches!(transport, Transport::Local);
        let channel = Dialer::over(transport).channel(&address);
        // The first attempt may see no more than that the connection is closed.
        ask_through(channel.clone()).await;
        let answer = ask_through(channel).await;
        assert!(
            [Code::Unavailable, Code::Unknown, Code::Internal].contains(&answer.code()),
            "{answer:?}"
        );
        let why = forebay_types::error::chain(&answer);
        assert_eq!(
            why.contains("only processes with a certificate"),
            clear,
            "{why}"
        );
    }

    // A server that is not the one that was wanted.
    let Address::Tcp(at) = &address else { panic!() };
    let other = Address::Tcp(at.replace("127.0.0.1", "localhost"));
    let answer = ask(&Dialer::over(known), &other).await;
    assert!(
        answer.message().contains("not valid for name"),
        "{answer:?}"
    );
    shutdown.finish().await;
}

#[tokio::test]
async fn an_open_server_lets_its_rule_decide_about_strangers() {
    let authority = Authority::generate().unwrap();
    let shutdown = Shutdown::new();
    let own = transport(&certificate(&authority, &master(), LIFETIME));
    let address = serve(&own, true, &shutdown).await;
    let stranger = Identity::stranger(authority.certificate()).unwrap();
    let stranger = Dialer::over(Transport::Tls(Arc::new(stranger)));
    let answer = ask(&stranger, &address).await;
    assert_eq!(answer.code(), Code::PermissionDenied);
    assert!(
        answer.message().contains("without a certificate"),
        "{answer:?}"
    );
    shutdown.finish().await;
}

#[tokio::test]
async fn a_new_certificate_counts_for_new_connections_and_an_invalid_one_never() {
    let authority = Authority::generate().unwrap();
    let shutdown = Shutdown::new();
    let own = transport(&certificate(&authority, &master(), LIFETIME));
    let address = serve(&own, false, &shutdown).await;
    let identity = Arc::new(Identity::default());
    let dialer = Dialer::over(Transport::Tls(identity.clone()));

    let expired = certificate(&authority, &node(), Duration::ZERO);
    let error = identity.show(&expired).unwrap_err().to_string();
    assert!(error.contains("renew it, or correct the clock"), "{error}");
    let mut swapped = certificate(&authority, &node(), LIFETIME);
    swapped.key = certificate(&authority, &node(), LIFETIME).key;
    identity.show(&swapped).unwrap_err();
    assert_eq!(identity.principal(), None);

    identity
        .show(&certificate(&authority, &node(), LIFETIME))
        .unwrap();
    let connected = dialer.channel(&address);
    let answer = ask_through(connected.clone()).await;
    assert_eq!(answer.message(), "spiffe://forebay/node/n");
    let second = holder(Principal::Node("second".to_owned()), &[]);
    identity
        .show(&certificate(&authority, &second, LIFETIME))
        .unwrap();
    let answer = ask_through(connected).await;
    assert_eq!(answer.message(), "spiffe://forebay/node/n");
    let answer = ask(&dialer, &address).await;
    assert_eq!(answer.message(), "spiffe://forebay/node/second");
    shutdown.finish().await;
}

#[tokio::test]
async fn a_process_with_a_certificate_talks_to_nobody_in_clear_text() {
    let authority = Authority::generate().unwrap();
    let shutdown = Shutdown::new();
    let plain = serve(&Transport::Local, false, &shutdown).await;
    let strict = transport(&certificate(&authority, &master(), LIFETIME));
    let answer = ask(&Dialer::over(strict), &plain).await;
    let why = forebay_types::error::chain(&answer);
    assert!(why.contains("it answers without TLS"), "{why}");
    shutdown.finish().await;
}

#[tokio::test]
async fn a_master_leads_nobody_to_another_cluster() {
    let authority = Authority::generate().unwrap();
    let shutdown = Shutdown::new();
    let mut servers = Vec::new();
    for cluster in ["a", "b"] {
        let cluster = cluster.to_owned();
        let master = holder(Principal::Master { cluster, id: 1 }, &["127.0.0.1"]);
        let own = transport(&certificate(&authority, &master, LIFETIME));
        servers.push(serve(&own, false, &shutdown).await);
    }
    let own = transport(&certificate(&authority, &node(), LIFETIME));
    let node = Dialer::over(own);
    for (known, other) in [(0, 1), (1, 0)] {
        let dialer = node.for_one_cluster();
        let answer = ask_through(dialer.channel(&servers[known])).await;
        assert_eq!(answer.message(), "spiffe://forebay/node/n");
        let answer = ask_through(dialer.channel_to_named(&servers[known])).await;
        assert_eq!(answer.message(), "spiffe://forebay/node/n");
        let answer = ask_through(dialer.channel_to_named(&servers[other])).await;
        let why = forebay_types::error::chain(&answer);
        assert!(why.contains("is of another cluster than"), "{why}");
    }
    // A master has a cluster of its own.
    let master = transport(&certificate(&authority, &master(), LIFETIME));
    let answer = ask(&Dialer::over(master), &servers[0]).await;
    let why = forebay_types::error::chain(&answer);
    assert!(why.contains("is of another cluster than c"), "{why}");
    shutdown.finish().await;
}
