//! A protocol-aware proxy in front of one Kafka broker. It delays, duplicates or misaddresses selected requests, or
//! drops their responses. It parses only request headers and the broker list. The broker advertises the proxy's address
//! on a separate listener (`BrokerOptions::proxy`), which directs clients back here.
//!
//! A held request is delivered even after its client has disconnected, as on a slow network. Later requests on the same
//! connection wait behind it.

pub use crate::deprecated::harness_kafka_proxy::*;
use std::{
    collections::{HashMap, VecDeque},
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Result;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::proxy_listener::{ProxyListener, dial, reset};

/// Maximum size of a request or response.
const FRAME_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum number of requests in flight per connection; librdkafka has far fewer.
const REQUESTS_MAX: usize = 1024;
/// Timeout for outstanding responses after a client has disconnected. They prove that the broker processed the requests.
const LAST_RESPONSES_MAX: Duration = Duration::from_secs(5);
/// Number of request types counted; Kafka has fewer than a hundred.
const APIS: usize = 128;

/// Request types that scenarios use, by Kafka's `api_key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Api {
    Produce = 0,
    Metadata = 3,
    InitProducerId = 22,
    AddPartitionsToTxn = 24,
    EndTxn = 26,
}

/// The fault applied to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestFault {
    /// Delivered after this time.
    Hold(Duration),
    /// Delivered when `release` is called.
    HoldUntilReleased,
    /// Delivered at once, and again after this time. The second response is dropped.
    Duplicate(Duration),
    /// Delivered; instead of the response the client gets a reset.
    LoseResponse,
    /// Delivered with this topic name misspelt, so that the broker rejects it like one that does not know the topic yet.
    Misaddress(&'static str),
    /// For `Metadata`: the response lists no brokers, as happens when Kafka has just resumed from a pause.
    ListNobody,
}

/// A running proxy.
#[derive(Debug)]
pub struct KafkaProxy {
    gate: ProxyListener,
    shared: Arc<Shared>,
}

/// State shared by all connections.
#[derive(Debug)]
struct Shared {
    /// `None` until the broker is up; until then connections are closed.
    target: watch::Sender<Option<SocketAddr>>,
    rules: Mutex<HashMap<i16, Rule>>,
    /// Number of the last release.
    released: watch::Sender<u64>,
    seen: [AtomicU64; APIS],
    /// Client connections that are open now.
    connections: AtomicU64,
    touched: AtomicU64,
    /// Requests held now.
    held: AtomicU64,
    /// Held requests and copies that reached the broker, and were answered by it.
    late: AtomicU64,
    response_bytes: AtomicU64,
}

#[derive(Debug, Clone, Copy)]
struct Rule {
    /// Number of requests to let through before the rule applies.
    passed: u32,
    action: RequestFault,
    times: u32,
    /// The rule ignores a `Produce` outside a transaction, such as that of a checkpoint.
    is_for_transactions: bool,
}

impl KafkaProxy {
    /// Listens on a free port of `listen`. Connections are served once `set_target` has set the broker.
    pub fn start(listen: SocketAddr) -> Result<Self> {
        let shared = Arc::new(Shared {
            target: watch::Sender::new(None),
            rules: Mutex::default(),
            released: watch::Sender::new(0),
            seen: [const { AtomicU64::new(0) }; APIS],
            connections: AtomicU64::new(0),
            touched: AtomicU64::new(0),
            held: AtomicU64::new(0),
            late: AtomicU64::new(0),
            response_bytes: AtomicU64::new(0),
        });
        let accepting = Arc::clone(&shared);
        let gate = ProxyListener::open(listen, move |client| run(client, Arc::clone(&accepting)))?;
        Ok(Self { gate, shared })
    }

    pub fn address(&self) -> SocketAddr {
        self.gate.address()
    }

    /// Sets the broker listener to forward to.
    pub fn set_target(&self, target: SocketAddr) {
        self.shared.target.send_replace(Some(target));
    }

    /// Applies `action` to the next `times` requests of this type, replacing any previous rule.
    pub fn set(&self, api: Api, action: RequestFault, times: u32) {
        self.set_after(0, api, action, times);
    }

    /// Like `set`, but first lets `passed` requests of this type through.
    pub fn set_after(&self, passed: u32, api: Api, action: RequestFault, times: u32) {
        self.shared.rules().insert(api as i16, Rule { passed, action, times, is_for_transactions: false });
    }

    /// Applies `action` to one `Produce` of a transaction, after `passed` others of transactions.
    #[doc(hidden)]
    pub fn set_in_transaction(&self, passed: u32, action: RequestFault) {
        self.shared.rules().insert(Api::Produce as i16, Rule { passed, action, times: 1, is_for_transactions: true });
    }

    /// Resets the connection of the next consumer that fetches records, which then requests metadata again.
    pub fn disconnect_next_fetcher(&self) {
        const FETCH: i16 = 1;
        let rule = Rule { passed: 0, action: RequestFault::LoseResponse, times: 1, is_for_transactions: false };
        self.shared.rules().insert(FETCH, rule);
    }

    /// Removes all rules. Held requests stay held.
    pub fn clear(&self) {
        self.shared.rules().clear();
    }

    /// Delivers the requests that are currently held.
    pub fn release(&self) {
        self.shared.released.send_modify(|number| *number += 1);
    }

    /// Returns the number of requests of this type so far.
    pub fn seen(&self, api: Api) -> u64 {
        self.shared.seen[api as usize].load(Ordering::Relaxed)
    }

    /// Returns the number of requests of all types so far.
    pub fn requests(&self) -> u64 {
        self.shared.seen.iter().map(|seen| seen.load(Ordering::Relaxed)).sum()
    }

    /// Returns the number of open connections.
    pub fn connections(&self) -> u64 {
        self.shared.connections.load(Ordering::Relaxed)
    }

    /// Returns the number of requests that a rule has affected, which proves that the fault occurred.
    pub fn touched(&self) -> u64 {
        self.shared.touched.load(Ordering::Relaxed)
    }

    /// Returns the number of requests currently held.
    pub fn held(&self) -> u64 {
        self.shared.held.load(Ordering::Relaxed)
    }

    /// Returns the number of held and duplicated requests that the broker has answered.
    pub fn late(&self) -> u64 {
        self.shared.late.load(Ordering::Relaxed)
    }

    /// Returns the size of all responses so far.
    #[doc(hidden)]
    pub fn response_bytes(&self) -> u64 {
        self.shared.response_bytes.load(Ordering::Relaxed)
    }
}

impl Shared {
    fn rules(&self) -> std::sync::MutexGuard<'_, HashMap<i16, Rule>> {
        // The rules are always consistent, even if the lock is poisoned.
        self.rules.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a request and returns the action to apply.
    fn action_for(&self, api_key: i16, frame: &[u8]) -> Option<RequestFault> {
        if let Some(seen) = usize::try_from(api_key).ok().and_then(|key| self.seen.get(key)) {
            seen.fetch_add(1, Ordering::Relaxed);
        }
        let mut rules = self.rules();
        let rule = rules.get_mut(&api_key).filter(|rule| !rule.is_for_transactions || is_transactional(frame))?;
        if rule.passed > 0 {
            rule.passed -= 1;
            return None;
        }
        rule.times = rule.times.checked_sub(1)?;
        self.touched.fetch_add(1, Ordering::Relaxed);
        Some(rule.action)
    }
}

/// A request on its way to the broker.
struct Request {
    frame: Vec<u8>,
    correlation_id: i32,
    wait: Wait,
    handling: ResponseHandling,
}

enum Wait {
    None,
    Until(Instant),
    Release,
}

/// Handling of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ResponseHandling {
    Deliver,
    /// Response to a held request, whose client may still be connected.
    DeliverLate,
    WithoutBrokers,
    Swallow,
    Lose,
}

/// Outstanding responses, by correlation id. A duplicate shares the id of its original.
#[derive(Debug, Default)]
struct PendingResponses {
    handlings: Mutex<HashMap<i32, VecDeque<ResponseHandling>>>,
    count: watch::Sender<usize>,
}

impl PendingResponses {
    fn expect_response(&self, correlation_id: i32, handling: ResponseHandling) {
        self.handlings().entry(correlation_id).or_default().push_back(handling);
        self.count.send_modify(|count| *count += 1);
    }

    fn take_response(&self, correlation_id: i32) -> ResponseHandling {
        let mut handlings = self.handlings();
        let Some(queue) = handlings.get_mut(&correlation_id) else { return ResponseHandling::Deliver };
        let handling = queue.pop_front().unwrap_or(ResponseHandling::Deliver);
        if queue.is_empty() {
            handlings.remove(&correlation_id);
        }
        self.count.send_modify(|count| *count -= 1);
        handling
    }

    fn handlings(&self) -> std::sync::MutexGuard<'_, HashMap<i32, VecDeque<ResponseHandling>>> {
        self.handlings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn run(mut client: TcpStream, shared: Arc<Shared>) {
    let target = *shared.target.borrow();
    let Some(target) = target else { return };
    let Some(mut server) = dial(&client, target).await else { return };
    shared.connections.fetch_add(1, Ordering::Relaxed);
    let whole = {
        let (client_in, client_out) = client.split();
        let (server_in, server_out) = server.split();
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let owed = PendingResponses::default();
        let up = async {
            tokio::join!(
                read_requests(client_in, sender, &shared),
                write_requests(requests, server_out, &owed, &shared)
            )
            .1
        };
        tokio::select! {
            result = up => result,
            result = read_responses(server_in, client_out, &owed, &shared) => result,
        }
    };
    shared.connections.fetch_sub(1, Ordering::Relaxed);
    if whole.is_err() {
        reset(&client);
    }
}

/// Reads requests until the client disconnects and applies the rules. Duplicates are sent later by separate tasks.
async fn read_requests(mut from: ReadHalf<'_>, to: mpsc::Sender<Request>, shared: &Shared) {
    let mut copies = JoinSet::new();
    while let Ok(mut frame) = read_frame(&mut from).await {
        // Size, api_key, api_version, correlation id: the same in every version of the header.
        let Some((api_key, correlation_id)) = header(&frame) else { break };
        let mut wait = Wait::None;
        let mut handling = ResponseHandling::Deliver;
        match shared.action_for(api_key, &frame) {
            None => {}
            Some(RequestFault::Hold(time)) => {
                (wait, handling) = (Wait::Until(Instant::now() + time), ResponseHandling::DeliverLate)
            }
            Some(RequestFault::HoldUntilReleased) => (wait, handling) = (Wait::Release, ResponseHandling::DeliverLate),
            Some(RequestFault::LoseResponse) => handling = ResponseHandling::Lose,
            Some(RequestFault::ListNobody) => handling = ResponseHandling::WithoutBrokers,
            Some(RequestFault::Misaddress(topic)) => {
                if let Some(at) = frame.windows(topic.len()).position(|bytes| bytes == topic.as_bytes()) {
                    frame[at] = b'_';
                }
            }
            Some(RequestFault::Duplicate(after)) => {
                let copy = Request {
                    frame: frame.clone(),
                    correlation_id,
                    wait: Wait::None,
                    handling: ResponseHandling::Swallow,
                };
                let to = to.clone();
                #[expect(
                    clippy::disallowed_methods,
                    reason = "the suite has no supervisor: tasks end with the runtime"
                )]
                copies.spawn(async move {
                    sleep(after).await;
                    // If the connection has closed, the duplicate is dropped.
                    let _ = to.send(copy).await;
                });
            }
        }
        if to.send(Request { frame, correlation_id, wait, handling }).await.is_err() {
            break;
        }
    }
    drop(to);
    while copies.join_next().await.is_some() {}
}

/// Writes each request when it is due, then waits for the outstanding responses.
async fn write_requests(
    mut requests: mpsc::Receiver<Request>,
    mut to: WriteHalf<'_>,
    pending: &PendingResponses,
    shared: &Shared,
) -> io::Result<()> {
    while let Some(request) = requests.recv().await {
        if !matches!(request.wait, Wait::None) {
            shared.held.fetch_add(1, Ordering::Relaxed);
            match request.wait {
                Wait::Until(due) => sleep_until(due).await,
                _ => {
                    // The sender lives in `shared`, so this cannot fail.
                    let _ = shared.released.subscribe().changed().await;
                }
            }
            shared.held.fetch_sub(1, Ordering::Relaxed);
        }
        pending.expect_response(request.correlation_id, request.handling);
        to.write_all(&request.frame).await?;
    }
    // The client has disconnected. Keep the broker connection open until the broker has processed everything.
    let _ = timeout(LAST_RESPONSES_MAX, pending.count.subscribe().wait_for(|count| *count == 0)).await;
    Ok(())
}

/// Forwards responses until the broker disconnects or a response is deliberately lost.
async fn read_responses(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    pending: &PendingResponses,
    shared: &Shared,
) -> io::Result<()> {
    loop {
        let frame = read_frame(&mut from).await?;
        let Some(correlation_id) = frame.get(4..8).map(|id| i32::from_be_bytes([id[0], id[1], id[2], id[3]])) else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        shared.response_bytes.fetch_add(frame.len() as u64, Ordering::Relaxed);
        let handling = pending.take_response(correlation_id);
        if matches!(handling, ResponseHandling::DeliverLate | ResponseHandling::Swallow) {
            shared.late.fetch_add(1, Ordering::Relaxed);
        }
        match handling {
            // Writes to a disconnected client fail, but its responses must still be accounted for.
            ResponseHandling::Deliver | ResponseHandling::DeliverLate => drop(to.write_all(&frame).await),
            ResponseHandling::WithoutBrokers => {
                drop(to.write_all(&without_brokers(&frame).ok_or(io::ErrorKind::InvalidData)?).await);
            }
            ResponseHandling::Swallow => {}
            ResponseHandling::Lose => return Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}

/// Empties the broker list of a `Metadata` response (version 9 or later) that lists one broker without a rack.
fn without_brokers(frame: &[u8]) -> Option<Vec<u8>> {
    // The list follows size, correlation id, empty tagged fields and throttle time. Lengths are encoded plus one.
    const LIST: usize = 13;
    let [2, _, _, _, _, host, rest @ ..] = frame.get(LIST..)? else { return None };
    // Skip the host name and the port, and then the rack and the empty tagged fields.
    let [rack, rest @ ..] = rest.get(usize::from(*host).checked_sub(1)? + 4..)? else { return None };
    let rest = rest.get(usize::from(*rack).saturating_sub(1) + 1..)?;
    let size = i32::try_from(LIST - 4 + 1 + rest.len()).ok()?;
    Some([&size.to_be_bytes(), &frame[4..LIST], &[1], rest].concat())
}

/// Reads a frame, including its four-byte size prefix.
async fn read_frame(from: &mut ReadHalf<'_>) -> io::Result<Vec<u8>> {
    let size = from.read_i32().await?;
    let bytes = usize::try_from(size).ok().filter(|bytes| *bytes <= FRAME_BYTES_MAX);
    let mut frame = vec![0; 4 + bytes.ok_or(io::ErrorKind::InvalidData)?];
    frame[..4].copy_from_slice(&size.to_be_bytes());
    from.read_exact(&mut frame[4..]).await?;
    Ok(frame)
}

/// Returns the API key and correlation id of a request.
fn header(frame: &[u8]) -> Option<(i16, i32)> {
    let at = frame.get(4..12)?;
    Some((i16::from_be_bytes([at[0], at[1]]), i32::from_be_bytes([at[4], at[5], at[6], at[7]])))
}

/// Returns whether a `Produce` request has a transactional id. That is its first field, and follows the client's id.
fn is_transactional(frame: &[u8]) -> bool {
    let number = |at: usize| Some(i16::from_be_bytes(*frame.get(at..)?.first_chunk()?));
    let body = 14 + number(12).and_then(|length| usize::try_from(length).ok()).unwrap_or(0);
    // From version 9 on, empty tagged fields end the header, and the length of a null string is 0 instead of -1.
    if number(6) >= Some(9) { frame.get(body + 1) > Some(&0) } else { number(body) >= Some(0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_read_after_the_size() {
        let frame = [0, 0, 0, 9, 0, 26, 0, 3, 0, 0, 1, 2, 0xff];
        assert_eq!(header(&frame), Some((26, 258)));
        assert_eq!(header(&frame[..11]), None);
    }

    #[test]
    fn a_transactional_id_is_found_in_both_encodings() {
        let request =
            |version: u8, rest: &[u8]| [&[0, 0, 0, 0, 0, 0, 0, version, 0, 0, 0, 1, 0, 1, b'c'], rest].concat();
        assert!(is_transactional(&request(7, &[0, 1, b't'])) && is_transactional(&request(10, &[0, 2, b't'])));
        assert!(!is_transactional(&request(7, &[0xff, 0xff])) && !is_transactional(&request(10, &[0, 0])));
    }

    #[test]
    fn the_response_to_a_duplicate_is_dropped_and_the_original_delivered() {
        let owed = PendingResponses::default();
        owed.expect_response(7, ResponseHandling::Deliver);
        owed.expect_response(7, ResponseHandling::Swallow);
        assert_eq!(
            (owed.take_response(7), owed.take_response(7)),
            (ResponseHandling::Deliver, ResponseHandling::Swallow)
        );
        assert_eq!((owed.take_response(8), *owed.count.borrow()), (ResponseHandling::Deliver, 0));
    }
}
