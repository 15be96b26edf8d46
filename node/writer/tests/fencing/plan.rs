//! The parameters of a run, drawn from its seed: streams and feeds, network and channel behaviour, and faults.

use twinfeed_dedup::{Distinct, MergeOptions, MessageIdentity};

use super::broker::{PartitionFault, PartitionNo};
use super::bug::Bug;
use super::bursts::CYCLE_US;
use super::feed::FeedParams;
use super::inbox::Pace;
use super::net::{StreamNo, WriterNo};
use super::prng::Prng;
use super::stream::all_but_tags;

pub(crate) const NODES: usize = 3;

/// Number of epochs per producer id: Kafka's value, and one small enough to be exhausted within a run.
const EPOCHS: u32 = 32_767;
const EPOCHS_FEW: u32 = 4;

/// The release that a run's nodes stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The daemon: marks, ledger messages, completeness in the headers, and checkpoints.
    WithMarks,
    /// An old release, which has none of them.
    WithoutMarks,
}

impl Mode {
    /// Returns the mode of a seed. Seeds that end in 9 have no marks.
    pub(crate) fn of(seed: u64) -> Self {
        if seed % 10 == 9 { Self::WithoutMarks } else { Self::WithMarks }
    }
}

/// A node failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeFailure {
    Crash,
    /// The node freezes. If `noticed`, the leader considers it dead.
    Pause {
        lasts_us: u64,
        noticed: bool,
    },
}

/// Steps of a writer at which a node failure can be injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Applied,
    Initialised,
    Confirmed,
    TailRead,
    Live,
    Begun,
    Produced,
    EndTxnSent,
    Committed,
}

impl Step {
    const INIT_STEPS: [Self; 5] = [Self::Applied, Self::Initialised, Self::Confirmed, Self::TailRead, Self::Live];
    const WRITING: [Self; 4] = [Self::Begun, Self::Produced, Self::EndTxnSent, Self::Committed];
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    StrikeOwner(NodeFailure),
    StrikeStandby(NodeFailure),
    StrikeReserve(NodeFailure),
    /// The failure hits the first node to reach the step.
    AmbushAny(Step, NodeFailure),
    /// The leader is wrong: it promotes the standby of a healthy owner.
    Promote,
    ReplaceStandby,
    FlapOwner,
    FlapStandby,
    /// A subscription is lost and its attempts are used up. It stays down until an operator replaces its node.
    GiveUpOwner,
    GiveUpStandby,
    BreakRelay,
    /// The owner forgets its standby: frames were missing, or it has not confirmed for too long.
    ForgetStandby,
    StallKafka {
        lasts_us: u64,
    },
    /// The partition has no leader for `lasts_us` from when the next marker is due. `blow` hits the owner at a step of the
    /// following transaction.
    ForgetMarker {
        lasts_us: u64,
        blow: Option<(Step, NodeFailure)>,
    },
    /// A stream's partition refuses requests for this many microseconds.
    Refuse(PartitionFault, u64),
    /// The failure hits the owner when it reaches the step.
    Ambush(Step, NodeFailure),
    /// The leader promotes the standby, which then fails at a step of its producer initialisation.
    AmbushOpening(Step, NodeFailure),
}

/// Settings shared by all writers of a node.
#[derive(Debug, Clone)]
pub(crate) struct WriterSetup {
    pub(crate) bug: Bug,
    pub(crate) has_marks: bool,
    pub(crate) ping_interval_ms: u64,
    /// Number of nodes that read a stream's feed.
    pub(crate) feeds: u8,
    /// How copies of a message are recognised.
    pub(crate) identity: MessageIdentity,
    pub(crate) options: MergeOptions,
    pub(crate) buffer_bytes_max: usize,
    /// The rate at which feed inboxes are drained; `None` means immediately.
    pub(crate) pace: Option<Pace>,
    /// The partition of each stream.
    pub(crate) partitions: Vec<PartitionNo>,
    /// Share of refused transactions that the node abandons instead of aborting.
    pub(crate) hasty_rate: f64,
    /// Share of refusals that the node cannot attribute to a stream.
    pub(crate) unnamed_rate: f64,
}

/// How similar the feeds of streams that share a topic are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// The same feed, configured several times.
    Same,
    /// Equal bytes at different times, as with heartbeats.
    Alike,
    Own,
}

/// Behaviour of the simulated network.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NetworkBehaviour {
    /// Share of the requests to Kafka whose connection breaks.
    pub(crate) break_rate: f64,
    /// Capacity of a relay session in each direction, in messages.
    pub(crate) relay_messages_max: usize,
    /// Latency range from standby to owner, and back.
    pub(crate) up_ms: (f64, f64),
    pub(crate) down_ms: (f64, f64),
}

impl NetworkBehaviour {
    fn draw(prng: &mut Prng) -> Self {
        // With capacity 2 the slow direction carries about 70 messages a second, fewer than there are batches.
        let mut relay_ms = || if prng.chance(0.2) { (5.0, 40.0) } else { (0.2, 3.0) };
        let up_ms = relay_ms();
        let down_ms = relay_ms();
        let break_rate = [0.0, 0.005, 0.02][prng.below(3)];
        Self { break_rate, relay_messages_max: [2, 16, 256][prng.below(3)], up_ms, down_ms }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) has_marks: bool,
    /// The time between two pings that the writer has not requested.
    pub(crate) ping_interval_ms: u64,
    /// All three nodes read the feeds, and two fail at a time. Nothing may be lost, whatever was reported.
    pub(crate) is_triple: bool,
    pub(crate) streams: usize,
    /// The partition of each stream.
    pub(crate) partitions: Vec<PartitionNo>,
    /// The only fault is that Kafka refuses a partition for a while. Other streams must be unaffected.
    pub(crate) calm: bool,
    /// The streams of each writer.
    pub(crate) writers: Vec<Vec<StreamNo>>,
    /// Times at which a stream alternately joins and leaves. With an odd number of times it is absent at the start.
    pub(crate) comings: Vec<(StreamNo, Vec<u64>)>,
    pub(crate) content: Content,
    /// Each connection adds its own field to every message.
    pub(crate) is_tagged: bool,
    /// The writers start with different owners.
    pub(crate) is_spread: bool,
    /// Shape of each stream's feed. The more streams there are, the slower each is.
    pub(crate) feed: FeedParams,
    /// A fifth of the frames is late by up to this much.
    pub(crate) reorder_ms: f64,
    pub(crate) faults: u32,
    /// Faults also occur during recovery from another. Losses may then be unavoidable, and only safety is checked.
    pub(crate) rough: bool,
    /// Subscriptions may end permanently.
    pub(crate) gives_up: bool,
    pub(crate) behaviour: NetworkBehaviour,
    pub(crate) paces: [Option<Pace>; NODES],
    pub(crate) epoch_max: u32,
    pub(crate) expires_us: u64,
    pub(crate) bug: Bug,
    pub(crate) options: MergeOptions,
}

/// Values for one, two and three streams, chosen to give about the same total of messages in about the same time.
const MESSAGES: [usize; 3] = [700, 380, 260];
const GAP_MS: [f64; 3] = [1.5, 2.8, 4.0];

impl Plan {
    pub(crate) fn draw(bug: Bug, prng: &mut Prng) -> Self {
        let repeats = [0.0, 0.0, 0.3, 0.7][prng.below(4)];
        // With many repeats, connections that interleave differently leave a residue (docs/adr/0004).
        let reorder_ms = if repeats <= 0.3 && prng.chance(0.4) { 3.0 } else { 0.0 };
        let rough = prng.chance(0.3);
        let mut behaviour = NetworkBehaviour::draw(prng);
        // A run with a seeded bug gets the conditions that expose it; a run without one gets all conditions.
        let forgets = bug.is_about_markers();
        if bug.is_about_storms() {
            behaviour.break_rate = 0.1;
        }
        let streams = match [1, 1, 1, 2, 2, 3][prng.below(6)] {
            _ if forgets => 1,
            streams if bug.is_about_streams() || bug.is_about_refusals() => streams.max(2),
            streams => streams,
        };
        // Most faults between streams require a shared topic.
        let is_divided = bug.is_about_refusals() || !bug.is_about_streams() && prng.chance(0.4);
        let partitions: Vec<PartitionNo> = (0..streams).map(|stream| if is_divided { stream } else { 0 }).collect();
        let calm = is_divided && streams > 1 && !forgets && (bug.is_about_refusals() || prng.chance(0.4));
        if calm {
            behaviour.break_rate = 0.0;
        }
        let rough = rough && !calm;
        let writers = divide(streams, bug, prng);
        let comings = if calm { Vec::new() } else { draw_joins(streams, bug, prng) };
        let content = [Content::Same, Content::Alike, Content::Own][prng.below(3)];
        let is_tagged = prng.clone().chance(0.4) || bug == Bug::TagsMatter;
        // The mode makes no difference if no message repeats.
        let distinct = if repeats == 0.0 && bug == Bug::None && prng.clone().below(2) == 0 {
            Distinct::All
        } else {
            Distinct::None
        };
        let are_slow = prng.chance(0.3);
        let mut pace = || {
            let pace = Pace::draw(prng);
            (are_slow && !calm || bug == Bug::FullInboxDrops).then_some(pace)
        };
        Self {
            has_marks: false,
            ping_interval_ms: 0,
            is_triple: false,
            streams,
            partitions,
            calm,
            writers,
            comings,
            content,
            is_tagged,
            paces: [pace(), pace(), pace()],
            is_spread: prng.chance(0.6),
            feed: FeedParams { messages: MESSAGES[streams - 1], gap_ms: GAP_MS[streams - 1], repeats },
            reorder_ms: if bug == Bug::PrefixAcks { 10.0 } else { reorder_ms },
            faults: 1 + prng.below(if rough { 6 } else { 3 }) as u32,
            rough,
            gives_up: prng.chance(0.3) && !calm || bug == Bug::GiveUpEndsStream,
            behaviour,
            epoch_max: if forgets { EPOCHS } else { [EPOCHS_FEW, EPOCHS][prng.below(2)] },
            expires_us: [700_000, 2_000_000, 10_000_000][prng.below(3)],
            bug,
            options: MergeOptions { span_ms: 2_000, distinct, ..MergeOptions::default() },
        }
    }

    /// Returns this plan in a mode. With marks, streams join and leave from the second burst on.
    pub(crate) fn in_mode(mut self, mode: Mode, prng: &mut Prng) -> Self {
        if mode == Mode::WithMarks {
            self.has_marks = true;
            // The default is the longest. With the others, the "complete through" time is closer to each fault.
            self.ping_interval_ms = [250, 1_000, 10_000][prng.below(3)];
            self.comings.iter_mut().flat_map(|(_, turns)| turns).for_each(|at_us| *at_us += CYCLE_US - 400_000);
        }
        self
    }

    /// Returns the number of bursts in a run with marks: one for the start, and one for each fault or pair of faults that
    /// waits until the streams are redundant.
    pub(crate) fn cycles(&self) -> u32 {
        let waits = match self {
            Self { is_triple: true, .. } => self.faults / 2 + 1,
            Self { rough: true, .. } => self.faults.min(2),
            _ => self.faults,
        };
        1 + waits + u32::from(!self.comings.is_empty())
    }

    /// Returns this plan with a third subscription per stream, and faults in pairs.
    pub(crate) fn with_second_standbys(self, prng: &mut Prng) -> Self {
        let messages = self.feed.messages * 4;
        Self {
            is_triple: true,
            rough: false,
            calm: false,
            gives_up: false,
            comings: Vec::new(),
            feed: FeedParams { messages, ..self.feed },
            faults: 2 * (1 + prng.below(3) as u32),
            // Only an administrator can close a transaction that an exhausted producer id has left open.
            epoch_max: EPOCHS,
            ..self
        }
    }

    /// Draws the first or second fault of a pair. The second occurs at once or during recovery from the first.
    pub(crate) fn draw_of_pair(&self, is_second: bool, prng: &mut Prng) -> Fault {
        let blow = |prng: &mut Prng| if prng.chance(0.7) { NodeFailure::Crash } else { self.draw_pause(prng) };
        match prng.below(8) {
            0..3 => Fault::StrikeOwner(blow(prng)),
            3 | 4 => Fault::StrikeStandby(blow(prng)),
            5 => Fault::StrikeReserve(blow(prng)),
            // No producer is initialised before the first fault.
            6 if is_second => Fault::AmbushAny(Step::INIT_STEPS[prng.below(5)], blow(prng)),
            _ => Fault::AmbushAny(Step::WRITING[prng.below(4)], blow(prng)),
        }
    }

    /// Returns how copies of a message are recognised.
    pub(crate) fn identity(&self) -> MessageIdentity {
        if self.is_tagged { all_but_tags() } else { MessageIdentity::Content }
    }

    /// Returns true if the stream is present from the start.
    pub(crate) fn is_present_at_start(&self, stream: StreamNo) -> bool {
        self.comings.iter().all(|(known, turns)| *known != stream || turns.len() % 2 == 0)
    }

    /// Returns true if the stream need not be complete: it leaves, dropping what it has read, or joins in a rough run.
    pub(crate) fn is_restless(&self, stream: StreamNo) -> bool {
        self.comings.iter().any(|(known, turns)| *known == stream && (self.rough || turns.len() > 1))
    }

    pub(crate) fn turns(&self) -> Vec<(u64, StreamNo)> {
        let each =
            |(stream, turns): &(StreamNo, Vec<u64>)| turns.iter().map(|at_us| (*at_us, *stream)).collect::<Vec<_>>();
        self.comings.iter().flat_map(each).collect()
    }

    pub(crate) fn writer_of(&self, stream: StreamNo) -> WriterNo {
        let of = self.writers.iter().position(|streams| streams.contains(&stream));
        of.expect("each stream has a writer")
    }

    pub(crate) fn draw_fault(&self, prng: &mut Prng) -> Fault {
        if self.bug == Bug::LateStamps {
            // This bug needs a crash between two messages that are sent together.
            return Fault::Ambush(Step::Committed, NodeFailure::Crash);
        }
        if self.bug.is_about_markers() {
            return self.draw_forgotten_marker(prng);
        }
        if self.calm || self.bug == Bug::None && prng.chance(0.15) {
            return self.draw_refusal(prng);
        }
        if self.gives_up && prng.chance(0.25) {
            return [Fault::GiveUpOwner, Fault::GiveUpStandby][prng.below(2)];
        }
        match prng.below(16) {
            0 | 1 => Fault::StrikeOwner(NodeFailure::Crash),
            2 => Fault::StrikeStandby(NodeFailure::Crash),
            3 => Fault::StrikeOwner(self.draw_pause(prng)),
            4 => Fault::StrikeStandby(self.draw_pause(prng)),
            5 => Fault::Promote,
            6 => Fault::ReplaceStandby,
            7 => Fault::FlapOwner,
            8 => Fault::FlapStandby,
            9 => Fault::BreakRelay,
            10 => Fault::StallKafka { lasts_us: prng.between_ms(20.0, 900.0) },
            // Only an administrator can close a transaction that an exhausted producer id has left open. A missing marker
            // is invisible behind another writer's open transaction. Both are known limits (docs/adr/0007).
            11 if self.epoch_max > EPOCHS_FEW && self.writers.len() == 1 => self.draw_forgotten_marker(prng),
            11 => Fault::BreakRelay,
            12 => Fault::ForgetStandby,
            13 | 14 => {
                let blow = if prng.chance(0.5) { NodeFailure::Crash } else { self.draw_pause(prng) };
                Fault::Ambush(Step::WRITING[prng.below(4)], blow)
            }
            _ => {
                // The crash of a new owner during producer initialisation counts as a second fault.
                let blow = match self.draw_pause(prng) {
                    _ if self.rough && prng.chance(0.3) => NodeFailure::Crash,
                    NodeFailure::Pause { lasts_us, noticed } => {
                        NodeFailure::Pause { lasts_us, noticed: noticed && self.rough }
                    }
                    NodeFailure::Crash => NodeFailure::Crash,
                };
                Fault::AmbushOpening(Step::INIT_STEPS[prng.below(5)], blow)
            }
        }
    }

    fn draw_refusal(&self, prng: &mut Prng) -> Fault {
        let lasts_us = prng.between_ms(20.0, 1_500.0);
        // A partition without a leader loses markers; see above.
        let may_forget = self.epoch_max > EPOCHS_FEW && self.shares_no_partition();
        let trouble = match prng.below(3) {
            0 if may_forget => PartitionFault::Leaderless,
            1 => PartitionFault::Deleted,
            _ => PartitionFault::Forbidden,
        };
        Fault::Refuse(trouble, lasts_us)
    }

    /// Returns true if no two writers write to the same partition.
    fn shares_no_partition(&self) -> bool {
        self.writers.len() == 1 || self.partitions.iter().enumerate().all(|(stream, partition)| stream == *partition)
    }

    fn draw_forgotten_marker(&self, prng: &mut Prng) -> Fault {
        let lasts_us = prng.between_ms(20.0, 900.0);
        let blow = prng.chance(0.5).then(|| (Step::WRITING[prng.below(4)], NodeFailure::Crash));
        Fault::ForgetMarker { lasts_us, blow }
    }

    fn draw_pause(&self, prng: &mut Prng) -> NodeFailure {
        NodeFailure::Pause { lasts_us: prng.between_ms(5.0, 1_200.0), noticed: prng.chance(0.7) }
    }
}

/// Assigns streams to writers: one writer each, one for all, or at random.
fn divide(streams: usize, bug: Bug, prng: &mut Prng) -> Vec<Vec<StreamNo>> {
    let manner = match bug {
        _ if bug.is_about_writers() => 0,
        _ if bug.is_about_refusals() => 1,
        _ => prng.below(3),
    };
    let writer_of = |stream| match manner {
        0 => stream,
        1 => 0,
        _ => prng.below(streams),
    };
    let of: Vec<WriterNo> = (0..streams).map(writer_of).collect();
    let writers = (0..streams).map(|writer| (0..streams).filter(|stream| of[*stream] == writer).collect::<Vec<_>>());
    writers.filter(|streams| !streams.is_empty()).collect()
}

/// Draws join and leave times for all streams but the first. One time is a late join; two are a leave and a rejoin.
fn draw_joins(streams: usize, bug: Bug, prng: &mut Prng) -> Vec<(StreamNo, Vec<u64>)> {
    let mut comings = Vec::new();
    for stream in 1..streams {
        let turns = if bug.is_about_comings() { 2 } else { [0, 0, 1, 2][prng.below(4)] };
        let mut at_us: Vec<u64> = (0..turns).map(|_| prng.between_ms(60.0, 700.0)).collect();
        at_us.sort_unstable();
        comings.extend((turns > 0).then_some((stream, at_us)));
    }
    comings
}
