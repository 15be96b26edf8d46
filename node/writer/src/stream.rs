//! One stream of a writer at this node: its role's phase, its numbering, its account. It says what it wants of producer and relay;
//! the writer, which has them for all its streams, decides when.
//!
//! Here are what feed and relay bring, and the look; `roles` changes phases, `takeover` makes an owner of an opening, `stand_in` reads
//! the feed twice where no standby does, `outside` writes what no line has brought, `limit` keeps a stream from holding too much,
//! `spilling` keeps a backlog on disk, `sifting` takes one over.

mod limit;
mod outside;
mod roles;
mod sifting;
mod spilling;
mod stand_in;
mod takeover;

use std::sync::Arc;

use twinfeed_dedup::{FrameCounts, MergeStatus, Side};

use self::{limit::Limit, sifting::Sifting, spilling::Copying, stand_in::StandIn};
use crate::{
    NodeId, StreamId,
    account::Account,
    entropy::Entropy,
    frame::FeedEvent,
    inbox::Inbox,
    numbering::Numbering,
    order::Order,
    owner::{Owner, Resubscription},
    phase::Phase,
    port::{Committed, Failure, LineSight, Message, Now, Remedy, Unwritten},
    record::OutRecord,
    relay::{OwnerMessage, StandbyMessage},
    renewal::{Compared, Renewal},
    rivals::{Away, Rivals},
    settings::Settings,
    spill::Spill,
    standby::Heard,
    trail::Trail,
};

#[derive(Debug)]
pub(crate) struct Stream {
    settings: Settings,
    pub(crate) account: Account,
    numbering: Numbering,
    phase: Phase,
    inbox: Inbox,
    renewal: Renewal,
    stand_in: StandIn,
    limit: Limit,
    spill: Spill,
    copying: Copying,
    sifting: Option<Box<Sifting>>,
    rivals: Rivals,
    away: Away,
    /// The sequence numbers of the own subscription while it is not the owner's: a takeover reports the holes that are still open.
    numbers: Option<Order>,
    /// Since when the stream may have been read, here or elsewhere, in milliseconds since 1970; `None` before its first start.
    read_since_ms: Option<u64>,
    /// It is no part of its writer any more, as soon as nothing of it is under way.
    is_leaving: bool,
}

/// What a look at a stream asks of the writer.
#[derive(Debug, Default)]
pub(crate) struct Wishes {
    /// Whether Kafka can be reached.
    pub(crate) ask_kafka: bool,
    /// The own connection is to be made anew, and why.
    pub(crate) reconnect: Option<String>,
    /// For how long it is not to be made anew once it has ended; 0: it may be.
    pub(crate) away_ms: Option<u64>,
    /// There is something for a standby in reserve.
    pub(crate) tell_reserve: bool,
}

impl Stream {
    pub(crate) fn new(settings: Settings) -> Self {
        Self {
            account: Account::new(&settings),
            settings,
            numbering: Numbering::default(),
            phase: Phase::Deposed,
            inbox: Inbox::default(),
            renewal: Renewal::default(),
            stand_in: StandIn::default(),
            limit: Limit::default(),
            spill: Spill::default(),
            copying: Copying::default(),
            sifting: None,
            rivals: Rivals::default(),
            away: Away::default(),
            numbers: None,
            read_since_ms: None,
            is_leaving: false,
        }
    }

    pub(crate) fn id(&self) -> StreamId {
        self.settings.stream
    }

    /// It goes on under other settings: role, epoch, merge, retention and counts stay as they are. Its connection is one of the former
    /// settings, and nothing more that it brings is heard.
    pub(crate) fn configure(&mut self, settings: Settings, now: Now) {
        self.disconnected(now);
        // The new connection has been told nothing yet.
        (self.inbox, self.away) = (Inbox::default(), Away::default());
        match &mut self.phase {
            Phase::Standing(standby) => standby.retention.configure(settings.merge.clone()),
            Phase::Opening(opening) => opening.retention.configure(settings.merge.clone()),
            Phase::Owning(owner) => owner.configure(&settings),
            Phase::Deposed => {}
        }
        self.account.configure(&settings);
        self.stand_in.configure();
        let Settings { since, node, identity, .. } = &mut self.settings;
        let (since, node, identity) = (settings.since.max(*since), std::mem::take(node), std::mem::take(identity));
        self.settings = Settings { since, node, identity, ..settings };
    }

    pub(crate) fn resumes(&mut self, since_ms: u64) {
        self.read_since_ms = Some(since_ms);
    }

    /// Its records are made under another revision; nothing else of it has changed.
    pub(crate) fn revise(&mut self, revision: u64) {
        self.settings.revision = revision;
        self.account.revise(revision);
    }

    pub(crate) fn resubscribes(&mut self) {
        if let Some(owner) = self.owner() {
            owner.resubscription = Some(Resubscription::StandbyFirst);
        }
    }

    pub(crate) fn retarget(&mut self, topic: String) {
        self.account.retarget(&topic);
        self.settings.topic = topic;
    }

    pub(crate) fn set_feeds(&mut self, feeds: u8) {
        self.account.set_feeds(feeds);
        self.settings.feeds = feeds;
    }

    pub(crate) fn topic(&self) -> &str {
        &self.settings.topic
    }

    pub(crate) fn commit_interval_us(&self) -> Option<u64> {
        self.settings.commit_interval_us
    }

    pub(crate) fn leave(&mut self, now: Now) {
        if std::mem::replace(&mut self.is_leaving, true) {
            return;
        }
        // The standby first: a line that waits for a match would count when its reference is gone, and what it brings is for whoever
        // comes after this stream. One that went on taking it in would never be done.
        if let Phase::Owning(owner) = &mut self.phase {
            owner.end_stand_in();
            owner.forget_standby();
        }
        self.disconnected(now);
        self.complete_spill();
    }

    /// It has left: nothing of it can be committed any more, or is under way.
    pub(crate) fn has_left(&self) -> bool {
        let is_under_way =
            matches!(&self.phase, Phase::Owning(owner) if owner.merge.has_ready() || !owner.in_flight.is_empty());
        self.is_leaving && !is_under_way
    }

    /// The state of the merge while it owns one.
    pub(crate) fn merge_status(&self) -> Option<MergeStatus> {
        match &self.phase {
            Phase::Owning(owner) => Some(owner.merge.status()),
            _ => None,
        }
    }

    /// The frame counters of the merge while it owns one.
    pub(crate) fn frame_counts(&self) -> Option<FrameCounts> {
        match &self.phase {
            Phase::Owning(owner) => Some(owner.merge.counts()),
            _ => None,
        }
    }

    // --- writing ---------------------------------------------------------------------------------------------------

    fn owner(&mut self) -> Option<&mut Owner> {
        match &mut self.phase {
            Phase::Owning(owner) => Some(owner),
            _ => None,
        }
    }

    pub(crate) fn has_ready(&self) -> bool {
        matches!(&self.phase, Phase::Owning(owner) if owner.merge.has_ready()) || self.has_cut()
    }

    /// A batch is cut and not known to be in the topic. While the producer has none, it is to be written again.
    pub(crate) fn has_cut(&self) -> bool {
        matches!(&self.phase, Phase::Owning(owner) if !owner.in_flight.is_empty())
    }

    /// Records that wait to be written.
    pub(crate) fn ready_records(&self) -> usize {
        match &self.phase {
            Phase::Owning(owner) => owner.merge.ready_records(),
            _ => 0,
        }
    }

    /// Cuts a batch of at most so many records and bytes, but of one record at least; whether something of it is for Kafka, and in flight from here on.
    pub(crate) fn cut(&mut self, limits: (usize, usize), now: Now) -> bool {
        let Phase::Owning(owner) = &mut self.phase else { return false };
        let Some(oversize) = owner.cut(limits, now.ms()) else { return false };
        oversize.iter().for_each(|record| self.account.left_out(record));
        if owner.in_flight.is_empty() {
            // Nothing of it is for Kafka, so it is as done as it will ever be.
            owner.committed([]);
            return false;
        }
        true
    }

    /// What is in flight, with the timestamps that `stamp` gives it.
    pub(crate) fn in_flight(&mut self, stamp: impl Fn(i64) -> i64) -> Option<Arc<Vec<OutRecord>>> {
        let owner = self.owner()?;
        for record in Arc::make_mut(&mut owner.in_flight) {
            record.timestamp_ms = stamp(record.timestamp_ms);
        }
        Some(Arc::clone(&owner.in_flight))
    }

    pub(crate) fn committed(
        &mut self,
        offsets: &[(i32, i64)],
        (committed, unwritten): (&Committed, Option<&Unwritten>),
        now: Now,
    ) {
        let Some(owner) = self.owner() else { return };
        let records = owner.committed(offsets.iter().copied());
        self.account.committed(&records, Some(committed), now);
        unwritten.iter().for_each(|unwritten| self.account.unwritten(unwritten));
        self.account.delivers_again(now);
        self.release_spilled();
    }

    /// A write failed in which this stream had records, by no fault of its own. `is_told`: it is more than a moment's delay.
    pub(crate) fn write_failed(&mut self, failure: &Failure, is_told: bool, now: Now) {
        let Some(owner) = self.owner() else { return };
        let epoch = owner.epoch;
        if is_told {
            self.account.write_failed(epoch, failure, now);
        }
        if failure.remedy == Remedy::Restamp {
            self.account.timestamps_refused(now);
        }
    }

    /// Kafka refuses one record of what is in flight; whether there is such a one.
    pub(crate) fn leave_out(&mut self, sequence: u64) -> bool {
        let Some(owner) = self.owner() else { return false };
        let record = owner.leave_out(sequence);
        if record.is_some() && owner.in_flight.is_empty() {
            // Nothing of the batch is for Kafka, so it is as done as it will ever be.
            owner.committed([]);
        }
        record.iter().for_each(|record| self.account.left_out(record));
        record.is_some()
    }

    // --- feed and relay --------------------------------------------------------------------------------------------

    pub(crate) fn fed(&mut self, event: FeedEvent, now: Now) {
        self.inbox.given();
        if self.is_leaving {
            return;
        }
        match event {
            FeedEvent::Opened { subscription, .. } => {
                let id = self.numbering.opened(subscription);
                self.renewal.opened(now.ms());
                self.rivals.own_began(now.ms());
                self.account.subscription_opened(subscription, now);
                match &mut self.phase {
                    Phase::Standing(standby) => {
                        standby.subscribed(id);
                        // The owner's subscription covers the numbers between two connections.
                        self.numbers = Order::of(&self.settings.identity, self.settings.order);
                    }
                    Phase::Opening(opening) => opening.retention.subscribed(id),
                    Phase::Owning(owner) => owner.own_subscription(Some(id), now.ms()),
                    Phase::Deposed => {}
                }
            }
            FeedEvent::Closed { kind, reason, .. } => {
                self.rivals.own_ended(kind, now.ms());
                self.account.subscription_lost(kind, &reason, now);
                self.disconnected(now);
            }
            FeedEvent::ConnectFailed { kind, reason, attempt, retry_in_ms } => {
                self.rivals.own_ended(kind, now.ms());
                self.account.connect_failed(kind, (&reason, attempt), retry_in_ms, now);
            }
            FeedEvent::GaveUp { reason } => self.account.gave_up(&reason, now),
            FeedEvent::Frames { subscription, frames } => {
                let bytes = frames.iter().map(|frame| frame.payload.len()).sum();
                self.account.received(frames.len(), bytes, now);
                let (numbering, identity) = (&mut self.numbering, &self.settings.identity);
                let frames = frames.into_iter().filter_map(|frame| numbering.number(subscription, frame, identity));
                if let Phase::Owning(owner) = &mut self.phase {
                    owner.frames(frames, now.ms());
                } else if let Some(retention) = self.phase.retention() {
                    for frame in frames {
                        self.numbers.iter_mut().for_each(|numbers| numbers.observe(&frame.payload, now.ms()));
                        retention.frame(frame);
                    }
                }
            }
        }
    }

    /// Nothing more will come.
    pub(crate) fn end_waits(&mut self, now: Now) {
        if let Phase::Owning(owner) = &mut self.phase {
            owner.end_waits(now.ms());
        }
        self.complete_spill();
    }

    fn disconnected(&mut self, now: Now) {
        self.numbering.closed();
        match &mut self.phase {
            Phase::Standing(standby) => standby.disconnected(),
            Phase::Opening(opening) => opening.disconnected(now.wall_ms()),
            Phase::Owning(owner) => owner.own_subscription(None, now.ms()),
            Phase::Deposed => {}
        }
    }

    /// Acts on a message of the standby at `node`. False: it cannot be, the session must end, and the standby starts over.
    pub(crate) fn hear_standby(&mut self, message: StandbyMessage, node: NodeId, now: Now) -> bool {
        let Phase::Owning(owner) = &mut self.phase else { return true };
        if self.is_leaving {
            return true;
        }
        if let StandbyMessage::Hello { incarnation } = message {
            if owner.standby_greets(node, incarnation) {
                self.account.standby_joined(now);
            }
            return true;
        }
        let heard = owner.heard(message, now.ms());
        if let Err(missing) = heard {
            owner.forget_standby();
            self.account.relay_broken(&missing.to_string(), now);
        }
        heard.is_ok() && !owner.holds_back_too_much()
    }

    /// A relay session with the standby stands already.
    pub(crate) fn ask_who(&mut self) {
        if let Phase::Owning(owner) = &mut self.phase {
            owner.ask_who();
        }
    }

    /// A relay session to the owner began.
    pub(crate) fn owner_connected(&mut self, in_reserve: bool) {
        if let Phase::Standing(standby) = &mut self.phase {
            if in_reserve {
                standby.retention.in_reserve();
            }
            standby.owner_connected();
        }
    }

    /// Acts on a message of the owner. False: the session must end; the next one repeats what is missing.
    pub(crate) fn hear_owner(&mut self, message: OwnerMessage, entropy: &mut Entropy, now: Now) -> bool {
        let Phase::Standing(standby) = &mut self.phase else { return true };
        match standby.heard(message, now.ms()) {
            Ok(Heard::Nothing) => {}
            Ok(Heard::Forgotten) => match self.numbering.renew(entropy) {
                Some(id) if standby.retention.keeps_place() => self.numbering.renamed(id, standby.renamed(id)),
                renewed => standby.start_over(renewed),
            },
            Err(why) => {
                standby.session_ended();
                self.account.trouble(&why.to_string(), now);
                return false;
            }
        }
        true
    }

    /// The relay session is gone.
    pub(crate) fn relay_ended(&mut self, now: Now) {
        let stood = match &mut self.phase {
            Phase::Owning(owner) => {
                let stood = owner.connected_standby().is_some();
                owner.session_ended(now.ms());
                stood
            }
            Phase::Standing(standby) => standby.session_ended(),
            Phase::Opening(_) | Phase::Deposed => return,
        };
        if stood {
            self.account.relay_broken("the session is gone", now);
        }
    }

    /// Another relay session has begun, whether or not the end of the former one was heard.
    pub(crate) fn standby_connected(&mut self, now: Now) {
        if let Phase::Owning(owner) = &mut self.phase {
            owner.session_ended(now.ms());
        }
    }

    /// The next message for the relay session that is open.
    pub(crate) fn next_message(&mut self) -> Option<Message> {
        let id = self.id();
        match &mut self.phase {
            Phase::Owning(owner) => owner.next_message().map(|message| Message::ToStandby(id, message)),
            Phase::Standing(standby) => standby.next_message().map(|message| Message::ToOwner(id, message)),
            Phase::Opening(_) | Phase::Deposed => None,
        }
    }

    /// A standby in reserve listens from here on. A dual stream has one only while its standby is replaced, so its trail starts now.
    pub(crate) fn reserve_connected(&mut self) {
        self.owner().map(|owner| owner.trail.get_or_insert_default()).into_iter().for_each(Trail::begin);
    }

    /// The next message for that one.
    pub(crate) fn next_for_reserve(&mut self, now: Now) -> Option<Message> {
        let (id, owner) = (self.id(), self.owner()?);
        let said = owner.trail.as_mut()?.tell(&owner.offsets, now.ms())?;
        Some(Message::ToStandby(id, said))
    }

    /// Whether Kafka has answered a question that this stream may have asked.
    pub(crate) fn kafka_answered(&mut self, reached: bool, now: Now) {
        if let Phase::Standing(standby) = &mut self.phase {
            standby.reach.answered(reached, now.ms());
        }
    }

    /// Whatever the merge has noticed is told in the same step: a gap must be known before what follows it is written.
    pub(crate) fn take_notices(&mut self, now: Now) {
        if let Phase::Owning(owner) = &mut self.phase {
            self.account.merged(owner.take_counts());
            let (notices, gap) = owner.take_notices(now);
            gap.into_iter().for_each(|gap| self.account.gap(gap, now));
            for notice in notices {
                self.account.notice(&notice, now);
            }
            for told in owner.order.iter_mut().flat_map(|order| order.news(now)) {
                self.account.numbers(&told, now);
            }
        }
    }

    // --- time ------------------------------------------------------------------------------------------------------

    /// `producing`: the writer's producer is open.
    pub(crate) fn look(&mut self, sight: &LineSight, (kafka_connected, producing): (bool, bool), now: Now) -> Wishes {
        let (mut wishes, mut away_until_ms) = (Wishes::default(), None);
        let read_through_ms = self.inbox.look(sight.waiting, now.ms());
        match &mut self.phase {
            Phase::Owning(owner) => {
                if producing && owner.in_flight.is_empty() {
                    owner.merge.idle_cut(now.ms());
                }
                owner.merge.caught_up(Side::Own, read_through_ms);
                self.account.owning(owner, producing, now);
                owner.look(now.ms());
                wishes.tell_reserve = owner.trail.as_mut().is_some_and(|trail| trail.look(now.ms()));
                owner.release(now.ms());
                self.account.differing(&mut owner.differences, now);
                let twin = owner.standby_subscription().or(self.stand_in.subscription());
                let report = self.account.report();
                let both_deliver = report.covered || report.stand_in_covers();
                let verdict = self.rivals.look(twin, both_deliver, now.ms());
                verdict.iter().for_each(|verdict| self.account.judged(*verdict, now));
                owner.away_ms = self.rivals.away_ms(now.ms());
            }
            Phase::Standing(standby) => {
                wishes.ask_kafka = standby.look(read_through_ms, now.ms());
                away_until_ms = standby.away_until_ms(now.ms());
                self.account.standing(standby, now);
                self.numbers
                    .iter_mut()
                    .for_each(|numbers| numbers.review(|| standby.retention.surplus().collect(), now.ms()));
            }
            Phase::Opening(opening) => self.account.opening(&opening.retention, now),
            Phase::Deposed => {}
        }
        self.look_at_stand_in(sight.stand_in.as_deref(), now);
        self.limit(now);
        wishes.away_ms = self.away.news(away_until_ms, now.ms());
        wishes.reconnect = self.renew_line(now);
        self.account.look(&sight.subscription, kafka_connected, now);
        wishes
    }

    /// The twin is the reference: a live connection that has lacked for too long what the twin's has is made anew, by itself alone.
    fn renew_line(&mut self, now: Now) -> Option<String> {
        let report = self.account.report();
        let (keeps_up, for_ms) = match &self.phase {
            Phase::Owning(_) => (report.covered || report.stand_in_covers(), report.lines.own_behind_ms),
            Phase::Standing(standby) => (report.redundant, standby.behind_ms()),
            Phase::Opening(_) | Phase::Deposed => (false, 0),
        };
        let line = match for_ms {
            0 if keeps_up => Compared::KeepsUp,
            0 => Compared::Unknown,
            for_ms => Compared::Behind { for_ms },
        };
        if self.renewal.is_due(line, self.settings.behind_ms_max, now.ms()) {
            let why =
                format!("it has lacked for {for_ms} ms what its twin delivers (twinfeed.websocket.behind.timeout.ms)");
            return Some(why);
        }
        let (age_ms_max, is_owner) = (self.settings.age_ms_max, matches!(self.phase, Phase::Owning(_)));
        self.renewal.is_old(line, age_ms_max, is_owner, now).then(|| {
            format!("it is older than {age_ms_max} ms, and its twin carries the stream (twinfeed.websocket.age.max.ms)")
        })
    }
}
