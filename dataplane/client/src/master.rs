//! The clients of the masters' services. Finds the leader, and keeps one connection to each master
//! in use.
//!
//! Calls go to the master that answered last. A master that is not the leader returns the leader's
//! address; one that does not respond is skipped. Calls that may be repeated continue through an
//! election.

use crate::{
    Calls, Error, Result, Voter, call::error_of, liveness::LivenessProbe, voter::VoterChoice,
};
use backon::{BackoffBuilder, ExponentialBuilder};
use forebay_proto::{
    convert::{code_of, leader_of},
    v1::{
        admin_client::AdminClient, gateways_client::GatewaysClient, keys_client::KeysClient,
        locations_client::LocationsClient, locks_client::LocksClient,
        metadata_client::MetadataClient, recovery_client::RecoveryClient,
        registry_client::RegistryClient, scratch_client::ScratchClient,
        write_back_client::WriteBackClient,
    },
};
use forebay_rpc::{Dialer, MAX_MESSAGE};
use forebay_types::{Address, Addresses, Code};
use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use parking_lot::{Mutex, RwLock};
use std::{
    future::Future,
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use tonic::{Status, transport::Channel};

/// How long a failing call is retried: long enough for a restart or an election, short enough to
/// report that all masters are down.
const LIMIT: Duration = Duration::from_secs(12);

/// How long a failing call is retried for callers that would not retry themselves: long enough to move a single master
/// to another node.
pub const LONG_LIMIT: Duration = Duration::from_mins(1);

/// Longest pause between attempts with a single master, before jitter …
const WAIT_MAX: Duration = Duration::from_secs(1);

/// … and with several, because another one may be the leader by now.
const WAIT_MAX_IN_GROUP: Duration = Duration::from_millis(100);

/// Shortest and longest pause between attempts in the background.
const BACKGROUND_WAITS: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(2)];

/// Known masters at most, including those from hints.
const MAX_MASTERS: usize = 16;

/// The masters of a cluster. Cheap to clone; clones share the connections and the knowledge about
/// the leader.
#[derive(Clone, Debug)]
pub struct Master {
    group: Arc<Group>,
    /// How long a failing call is retried.
    limit: Duration,
}

#[derive(Debug)]
struct Group {
    dialer: Dialer,
    addresses: Addresses,
    members: RwLock<Members>,
    /// The voter that answers queries; `None`: the leader.
    choice: Option<Mutex<VoterChoice>>,
}

#[derive(Debug)]
struct Members {
    /// The configured masters, followed by those learned from hints.
    known: Vec<Arc<Member>>,
    /// Index of the master that calls go to.
    current: usize,
}

#[derive(Debug)]
struct Member {
    address: Address,
    channel: Arc<Channel>,
    calls: Calls,
    /// For queries that any voter may answer.
    questions: Calls,
    liveness: LivenessProbe,
}

impl Member {
    /// With the channel to its address.
    fn new(address: &Address, channel: Channel) -> Arc<Member> {
        Arc::new(Member {
            address: address.clone(),
            calls: Calls::new(channel.clone()),
            questions: Calls::to_any_voter(channel.clone()),
            liveness: LivenessProbe::new(channel.clone()),
            channel: Arc::new(channel),
        })
    }

    fn leader(&self) -> Voter {
        Voter {
            calls: self.calls.clone(),
            channel: self.channel.clone(),
            any: false,
        }
    }
}

/// An attempt of a call, which keeps the answer.
type Attempt<'a> = BoxFuture<'a, std::result::Result<(), Status>>;

const KEPT: &str = "a successful attempt keeps its answer";

fn keep<'a, T: Send>(
    call: impl Future<Output = std::result::Result<T, Status>> + Send + 'a,
    answer: &'a Mutex<Option<T>>,
) -> Attempt<'a> {
    // An `async` block would hold the call twice.
    call.map_ok(|received| *answer.lock() = Some(received))
        .boxed()
}

impl Master {
    /// Connects on first use. The leader answers all queries. Must be called within a tokio
    /// runtime.
    pub fn new(dialer: &Dialer, addresses: impl Into<Addresses>) -> Master {
        Master::with_choice(dialer, addresses.into(), |_| None)
    }

    /// Like [`Master::new`], but queries go to a randomly chosen master, which spreads the clients
    /// over all masters. An answer is just as fresh, and takes one more round trip between the
    /// masters.
    pub fn spreading_reads(dialer: &Dialer, addresses: impl Into<Addresses>) -> Master {
        let choose = |voters: usize| {
            let lot = RandomState::new().hash_one(0);
            (voters > 1).then(|| Mutex::new(VoterChoice::new(lot, voters)))
        };
        Master::with_choice(dialer, addresses.into(), choose)
    }

    fn with_choice(
        dialer: &Dialer,
        addresses: Addresses,
        choice: impl FnOnce(usize) -> Option<Mutex<VoterChoice>>,
    ) -> Master {
        let dialer = dialer.for_one_cluster();
        let choice = choice(addresses.as_slice().len());
        let known = addresses.as_slice().iter();
        let known = known
            .map(|address| Member::new(address, dialer.channel(address)))
            .collect();
        let members = RwLock::new(Members { known, current: 0 });
        Master {
            group: Arc::new(Group {
                dialer,
                addresses,
                members,
                choice,
            }),
            limit: LIMIT,
        }
    }

    /// A client of these masters that retries calls for a minute.
    #[must_use]
    pub fn patient(&self) -> Master {
        Master {
            limit: LONG_LIMIT,
            ..self.clone()
        }
    }

    /// The configured masters.
    pub fn addresses(&self) -> &Addresses {
        &self.group.addresses
    }

    /// The master that the next call goes to.
    pub fn address(&self) -> Address {
        self.group.current().address.clone()
    }

    /// Sends a query: to the chosen voter if reads are spread and it responds, else to the leader
    /// like [`Master::retrying`].
    pub async fn ask<T, F, Fut>(&self, what: &str, mut question: F) -> Result<T>
    where
        T: Send,
        F: FnMut(Voter) -> Fut + Send,
        Fut: Future<Output = std::result::Result<T, Status>> + Send,
    {
        let answer = Mutex::new(None);
        self.ask_any(what, &mut |voter| keep(question(voter), &answer))
            .await?;
        Ok(answer.into_inner().expect(KEPT))
    }

    fn ask_any<'a, 'f: 'a>(
        &'a self,
        what: &'a str,
        question: &'a mut (dyn FnMut(Voter) -> Attempt<'f> + Send),
    ) -> BoxFuture<'a, Result<()>> {
        async move {
            if let Some((at, voter, liveness)) = self.group.voter() {
                match liveness.during(question(voter)).await {
                    Ok(()) => return Ok(()),
                    Err(status) if code_of(&status).is_transient() => {
                        if code_of(&status) != Code::NotLeader {
                            self.group.leave_voter(at);
                        }
                    }
                    Err(status) => {
                        let address = &self.group.addresses.as_slice()[at];
                        return Err(error_of(address, what, &status));
                    }
                }
            }
            let mut call = || question(self.group.current().leader());
            self.search(what, &mut call, self.waits()).await
        }
        .boxed()
    }

    /// Queries about single inodes, and changes (which [`crate::Session`] numbers).
    pub fn calls(&self) -> Calls {
        self.group.current().calls.clone()
    }

    /// To the master that is taken for the leader.
    pub fn channel(&self) -> Channel {
        Channel::clone(&self.group.current().channel)
    }

    /// The rest of the namespace service: sessions, listings, invalidations.
    pub fn metadata(&self) -> MetadataClient<Channel> {
        MetadataClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub fn registry(&self) -> RegistryClient<Channel> {
        RegistryClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub fn write_back(&self) -> WriteBackClient<Channel> {
        WriteBackClient::new(self.channel())
    }

    pub fn locks(&self) -> LocksClient<Channel> {
        LocksClient::new(self.channel())
    }

    pub fn keys(&self) -> KeysClient<Channel> {
        KeysClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub fn gateways(&self) -> GatewaysClient<Channel> {
        GatewaysClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE)
    }

    pub fn locations(&self) -> LocationsClient<Channel> {
        LocationsClient::new(self.channel())
    }

    pub fn scratch(&self) -> ScratchClient<Channel> {
        ScratchClient::new(self.channel())
    }

    pub fn recovery(&self) -> RecoveryClient<Channel> {
        RecoveryClient::new(self.channel())
    }

    pub fn admin(&self) -> AdminClient<Channel> {
        AdminClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE)
    }

    /// Repeats an idempotent call until it succeeds, fails permanently, or times out. `call` must
    /// obtain the client ([`Master::metadata`] etc.) each time, because the leader may have
    /// changed.
    pub async fn retrying<T, F, Fut>(&self, what: &str, call: F) -> Result<T>
    where
        T: Send,
        F: FnMut() -> Fut + Send,
        Fut: Future<Output = std::result::Result<T, Status>> + Send,
    {
        self.repeat(what, call, self.waits()).await
    }

    /// [`Master::retrying`] for background calls that thousands of clients make at the same time.
    /// The pauses are longer, so that recovering masters are not overloaded.
    pub async fn retrying_in_background<T, F, Fut>(&self, what: &str, call: F) -> Result<T>
    where
        T: Send,
        F: FnMut() -> Fut + Send,
        Fut: Future<Output = std::result::Result<T, Status>> + Send,
    {
        self.repeat(what, call, BACKGROUND_WAITS).await
    }

    async fn repeat<T, F, Fut>(&self, what: &str, mut call: F, waits: [Duration; 2]) -> Result<T>
    where
        T: Send,
        F: FnMut() -> Fut + Send,
        Fut: Future<Output = std::result::Result<T, Status>> + Send,
    {
        let answer = Mutex::new(None);
        self.search(what, &mut || keep(call(), &answer), waits)
            .await?;
        Ok(answer.into_inner().expect(KEPT))
    }

    /// Shortest and longest pause between attempts.
    fn waits(&self) -> [Duration; 2] {
        let longest = if self.group.is_alone() {
            WAIT_MAX
        } else {
            WAIT_MAX_IN_GROUP
        };
        [Duration::from_millis(20), longest]
    }

    /// Finds the leader for a call. Not generic, because it would be compiled again for each of the
    /// hundred kinds of calls in every crate.
    fn search<'a, 'f: 'a>(
        &'a self,
        what: &'a str,
        call: &'a mut (dyn FnMut() -> Attempt<'f> + Send),
        waits: [Duration; 2],
    ) -> BoxFuture<'a, Result<()>> {
        async move {
            let started = Instant::now();
            let mut search = LeaderSearch::new(&self.group, waits);
            loop {
                let member = self.group.current();
                let answer = if self.group.is_alone() {
                    call().await
                } else {
                    // Another master may be the leader by now.
                    member.liveness.during(call()).await
                };
                let status = match answer {
                    Ok(()) => return Ok(()),
                    Err(status) => status,
                };
                let error = error_of(&member.address, what, &status);
                let pause = search.turn(&member.address, &error, leader_of(&status));
                let over = started.elapsed() >= self.limit;
                if over || !error.code.is_transient() {
                    return Err(error);
                }
                sleep(pause).await;
            }
        }
        .boxed()
    }

    /// The liveness of the master that calls go to.
    pub(crate) fn liveness(&self) -> LivenessProbe {
        self.group.current().liveness.clone()
    }
}

impl Group {
    fn current(&self) -> Arc<Member> {
        let members = self.members.read();
        members.known[members.current].clone()
    }

    /// The voter that answers queries, if reads are spread.
    fn voter(&self) -> Option<(usize, Voter, LivenessProbe)> {
        let at = self.choice.as_ref()?.lock().now(Instant::now())?;
        let member = self.members.read().known[at].clone();
        let voter = Voter {
            calls: member.questions.clone(),
            channel: member.channel.clone(),
            any: true,
        };
        Some((at, voter, member.liveness.clone()))
    }

    fn leave_voter(&self, at: usize) {
        if let Some(choice) = &self.choice {
            let voters = self.addresses.as_slice().len();
            choice.lock().fail(at, voters, Instant::now());
        }
    }

    /// Switches to the next master, unless another call has done so.
    fn leave(&self, address: &Address) {
        let mut members = self.members.write();
        if members.known[members.current].address == *address {
            members.current = (members.current + 1) % members.known.len();
        }
    }

    /// Switches to the master that is said to be the leader.
    fn follow(&self, leader: &Address) {
        let mut members = self.members.write();
        let known = members.known.iter().position(|m| m.address == *leader);
        members.current = known.unwrap_or_else(|| {
            if members.known.len() >= MAX_MASTERS {
                // Replaces the last hint; configured masters stay.
                members.known.pop();
            }
            let member = Member::new(leader, self.dialer.channel_to_named(leader));
            members.known.push(member);
            members.known.len() - 1
        });
    }

    fn is_alone(&self) -> bool {
        self.members.read().known.len() == 1
    }
}

/// The search for the leader during one call.
struct LeaderSearch<'a> {
    group: &'a Group,
    waits: backon::ExponentialBackoff,
    /// The master that failed last: hints to it are outdated.
    dead: Option<Address>,
    /// Whether a hint was followed since the last pause.
    hinted: bool,
}

impl LeaderSearch<'_> {
    fn new(group: &Group, [shortest, longest]: [Duration; 2]) -> LeaderSearch<'_> {
        let waits = ExponentialBuilder::new()
            .with_min_delay(shortest)
            .with_max_delay(longest)
            .with_factor(2.0)
            .without_max_times()
            .with_jitter()
            .with_jitter_seed(RandomState::new().hash_one(0))
            .build();
        LeaderSearch {
            group,
            waits,
            dead: None,
            hinted: false,
        }
    }

    /// Handles a failure at `asked`: chooses the next master, and returns the pause before the next
    /// attempt.
    fn turn(&mut self, asked: &Address, error: &Error, hint: Option<Address>) -> Duration {
        match (error.code, hint) {
            (Code::NotLeader, Some(leader)) if self.dead.as_ref() != Some(&leader) => {
                self.group.follow(&leader);
                if !std::mem::replace(&mut self.hinted, true) {
                    return Duration::ZERO;
                }
            }
            // It has not noticed yet that the leader is gone.
            (Code::NotLeader, Some(_)) => self.dead = None,
            (Code::NotLeader, None) => self.group.leave(asked),
            (Code::Unavailable, _) => {
                self.dead = Some(asked.clone());
                self.group.leave(asked);
            }
            _ => {}
        }
        self.hinted = false;
        self.waits.next().unwrap_or(WAIT_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_proto::convert::status;
    use std::sync::atomic::{AtomicU32, Ordering};

    fn address(n: u16) -> Address {
        format!("127.0.0.1:{n}").parse().unwrap()
    }

    fn three() -> Master {
        let addresses = Addresses::new(vec![address(1), address(2), address(3)]).unwrap();
        Master::new(&Dialer::new(), addresses)
    }

    fn failed(code: Code) -> Error {
        Error::new(code, "x")
    }

    #[tokio::test]
    async fn a_hint_is_followed_at_once_and_only_once_in_a_row() {
        let master = three();
        let mut search = LeaderSearch::new(&master.group, BACKGROUND_WAITS);
        let not_leader = failed(Code::NotLeader);
        let pause = search.turn(&address(1), &not_leader, Some(address(3)));
        assert_eq!((pause, master.address()), (Duration::ZERO, address(3)));
        let pause = search.turn(&address(3), &not_leader, Some(address(9)));
        assert!(pause > Duration::ZERO, "two that point at each other");
        assert_eq!(master.address(), address(9), "one that was not given");
        assert_eq!(master.addresses().as_slice().len(), 3);
    }

    #[tokio::test]
    async fn the_next_is_asked_when_one_is_away_and_hints_to_it_are_waited_out() {
        let master = three();
        let mut search = LeaderSearch::new(&master.group, BACKGROUND_WAITS);
        let away = failed(Code::Unavailable);
        assert!(search.turn(&address(1), &away, None) > Duration::ZERO);
        assert_eq!(master.address(), address(2));
        let old_news = search.turn(&address(2), &failed(Code::NotLeader), Some(address(1)));
        assert!(old_news > Duration::ZERO);
        assert_eq!(master.address(), address(2));
        // Another call has already switched.
        search.turn(&address(1), &away, None);
        assert_eq!(master.address(), address(2));
        search.turn(&address(2), &failed(Code::NotLeader), None);
        assert_eq!(master.address(), address(3));
        search.turn(&address(3), &failed(Code::Busy), None);
        assert_eq!(
            master.address(),
            address(3),
            "it answers: busy is no absence"
        );
    }

    #[tokio::test]
    async fn transient_failures_are_repeated_and_others_are_not() {
        let calls = AtomicU32::new(0);
        let master = Master::new(&Dialer::new(), address(1));
        let answer = master.retrying("lookup", || {
            let n = calls.fetch_add(1, Ordering::Relaxed);
            async move {
                if n < 2 {
                    Err(status(Code::Unavailable, "away"))
                } else {
                    Ok(7)
                }
            }
        });
        assert_eq!(answer.await.unwrap(), 7);
        calls.store(0, Ordering::Relaxed);
        let failed = master.retrying::<(), _, _>("lookup", || {
            calls.fetch_add(1, Ordering::Relaxed);
            async { Err(status(Code::Stale, "gone")) }
        });
        let error = failed.await.unwrap_err();
        assert_eq!(error.code, Code::Stale);
        assert_eq!(error.message, "lookup at 127.0.0.1:1: gone");
        assert_eq!(calls.load(Ordering::Relaxed), 1);
    }
}
