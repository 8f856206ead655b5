//! The console's port on a standby. The proxy of the API server takes only Services that select pods, and so may choose any
//! replica.

use crate::plan::dataset::events::SERVICE;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{Api, Client};
use std::{
    convert::Infallible,
    future::pending,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::{
    io::copy_bidirectional,
    net::TcpStream,
    task::JoinSet,
    time::{sleep, timeout},
};

const MAX_CONNECTIONS: usize = 256;
const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// The leader closes idle connections long before, unless its node is lost.
const LIFETIME: Duration = Duration::from_hours(1);
/// After a connection could not be accepted.
const PAUSE: Duration = Duration::from_secs(1);

/// Passes connections on to the leader, still encrypted, until this is dropped.
pub(crate) async fn relay(
    client: &Client,
    namespace: &str,
    listen: SocketAddr,
    own: Option<IpAddr>,
) -> Infallible {
    let Some(own) = own else {
        match pending::<Infallible>().await {}
    };
    let listener = match forebay_service::listen::tcp(&listen.to_string()).await {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!(%error, %listen, "cannot pass connections to the console on");
            match pending::<Infallible>().await {}
        }
    };
    let slices = Api::namespaced(client.clone(), namespace);
    let mut connections = JoinSet::new();
    loop {
        let accepted = listener.accept().await;
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok((stream, _)) if connections.len() < MAX_CONNECTIONS => {
                connections.spawn(timeout(
                    LIFETIME,
                    pass(stream, slices.clone(), own, listen.port()),
                ));
            }
            _ => sleep(PAUSE).await,
        }
    }
}

async fn pass(
    mut stream: TcpStream,
    slices: Api<EndpointSlice>,
    own: IpAddr,
    port: u16,
) -> Option<()> {
    // The leader has written its address there.
    let slice = slices.get(SERVICE).await.ok()?;
    let leader = slice
        .endpoints
        .first()?
        .addresses
        .first()?
        .parse()
        .ok()
        .filter(|ip: &IpAddr| *ip != own)?;
    let mut onward = timeout(CONNECT_LIMIT, TcpStream::connect((leader, port)))
        .await
        .ok()?
        .ok()?;
    copy_bidirectional(&mut stream, &mut onward)
        .await
        .ok()
        .map(drop)
}
