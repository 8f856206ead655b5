//! The NameNodes of a cluster, of which one is active.

use super::{configuration::addresses, failure::failure};
use crate::{
    address_filter::AddressFilter,
    error::{Error, Result},
    location::Location,
    options::Options,
    retry::{Failure, Retry, RetryPolicy},
};
use forebay_types::Code;
use hdfs_native::{Client, ClientBuilder};
use std::{
    future::Future,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
use tokio::{sync::OnceCell, time::timeout};

/// Clients of all NameNodes. Each connects when it is first used.
///
/// The library can fail over by itself, but it waits for a machine that is switched off as long as the
/// kernel does, and tries it first again in the next request.
pub(super) struct NameNodes {
    clients: Vec<Client>,
    addresses: Vec<String>,
    filter: AddressFilter,
    /// Set once the filter has allowed all addresses.
    allowed: OnceCell<()>,
    /// Index of the one that is asked first.
    active: AtomicUsize,
    timeout: Duration,
    pub(super) policy: RetryPolicy,
}

impl NameNodes {
    pub(super) fn new(location: &Location, options: &Options) -> Result<NameNodes> {
        let idle = options.duration("idle_timeout").as_millis().to_string();
        let client = |address: String| {
            let mut builder = ClientBuilder::new()
                .with_url(format!("hdfs://{address}"))
                .with_config([
                    ("dfs.client.failover.max.attempts", "0"),
                    ("dfs.client.socket-timeout", &idle),
                    // Ask each server how it authenticates, also without Hadoop's configuration files.
                    ("hadoop.security.authentication", "kerberos"),
                    ("ipc.client.fallback-to-simple-auth-allowed", "true"),
                    ("dfs.data.transfer.protection", "authentication"),
                ]);
            if let Some(user) = options.text("user") {
                builder = builder.with_user(user);
            }
            builder.build().map_err(|error| {
                let text = format!("cannot use {}: {error}", location.root());
                Error::new(Code::InvalidArgument, text)
            })
        };
        let addresses = addresses(&location.authority)?;
        let clients = addresses.iter().cloned().map(client);
        Ok(NameNodes {
            clients: clients.collect::<Result<_>>()?,
            addresses,
            filter: AddressFilter::of(options)?,
            allowed: OnceCell::new(),
            active: AtomicUsize::new(0),
            timeout: options.duration("request_timeout"),
            policy: RetryPolicy::new(options.number("retries"), options.number("retry_budget")),
        })
    }

    /// Sends the request `action` to the NameNode that responded last. If it is not usable, the next
    /// request goes to another one.
    pub(super) async fn request<T, F>(
        &self,
        action: &str,
        request: impl FnOnce(Client) -> F + Send,
    ) -> Result<T, Failure>
    where
        F: Future<Output = hdfs_native::Result<T>> + Send,
    {
        self.allowed
            .get_or_try_init(|| self.check_addresses())
            .await?;
        let mut attempt = self.attempt();
        let request = request(self.clients[attempt.index].clone());
        let mut failure = match timeout(self.timeout, request).await {
            Ok(Ok(response)) => {
                attempt.answered = true;
                self.policy.succeeded();
                return Ok(response);
            }
            Ok(Err(error)) => failure(action, &error),
            Err(_) => {
                let text = format!("cannot {action}: no response in {:?}", self.timeout);
                Failure {
                    error: Error::new(Code::Timeout, text),
                    retry: Retry::Backoff,
                }
            }
        };
        attempt.answered = failure.retry == Retry::Never;
        if !attempt.answered && self.clients.len() > 1 {
            failure.retry = Retry::Immediately;
        }
        Err(failure)
    }

    async fn check_addresses(&self) -> Result<(), Failure> {
        for address in &self.addresses {
            let host = address.split(':').next().unwrap_or_default();
            self.filter.check(host, 0).await.map_err(|error| Failure {
                error: Error::new(Code::InvalidArgument, error.to_string()),
                retry: Retry::Never,
            })?;
        }
        Ok(())
    }

    fn attempt(&self) -> Attempt<'_> {
        let index = self.active.load(Relaxed);
        Attempt {
            active: &self.active,
            index,
            next: (index + 1) % self.clients.len(),
            answered: false,
        }
    }
}

/// A request to a NameNode. If it ends without an answer, also because its caller stopped waiting, the
/// next one goes to another NameNode.
struct Attempt<'a> {
    active: &'a AtomicUsize,
    index: usize,
    next: usize,
    answered: bool,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if !self.answered {
            // Unless another request has moved on already.
            let _ = self
                .active
                .compare_exchange(self.index, self.next, Relaxed, Relaxed);
        }
    }
}
