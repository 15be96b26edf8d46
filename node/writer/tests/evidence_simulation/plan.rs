//! What a seed decides: the venue, its archive, the connector's configuration, and the faults.

use std::{borrow::Cow, sync::Arc};

use twinfeed_dedup::{Distinct, MergeOptions, MessageIdentity, Predecessor, SequenceFields};
use twinfeed_writer::{
    Epoch, SequenceWaits, StreamConfig, WhenFull,
    fill::{Addressing, ArchiveRules, PageOrder},
    reader::{PartitionNames, Reader, TextReader},
    snapshots::{BookRules, UpdateNumbers},
};

use crate::{
    cluster::{Cluster, START_MS, STREAM},
    kafka::TOPIC,
    prng::Prng,
    venue::{NAMES, member, number},
};

/// The venue has traded for this long when the stream is created.
pub(crate) const CREATED_MS: u64 = 20_000;
const DRAWN_SYMBOLS_MAX: usize = 4;
/// The longest pause between two attempts of a fill is ten minutes, and a fill may need several.
const SETTLING_MS_MAX: u64 = 45 * 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Misbehaving,
    /// The archive behaves after the last fault, and retention removes nothing.
    Recovering,
    /// Checkpoint records are lost, and the nodes' clocks are set.
    LosingEvidence,
    /// Only the clocks are set, so the filled gaps are judged too.
    WrongClocks,
    /// The archive always behaves, and the server greets with old trades.
    Greeting,
    /// As `Recovering`, with pages that overlap and long runs of trades with one time.
    Overlapping,
}

/// What a page's token names.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Token {
    /// The item that is this many before the first item of the next page.
    Item { overlap: usize },
    /// The time of the page's last item. The last page has a token too.
    Time,
}

impl Mode {
    pub(crate) fn fills_all(self) -> bool {
        matches!(self, Self::Recovering | Self::Greeting | Self::Overlapping)
    }

    pub(crate) fn sets_clocks(self) -> bool {
        matches!(self, Self::LosingEvidence | Self::WrongClocks)
    }
}

/// How the archive is asked.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Access {
    pub(crate) addressing: Addressing,
    pub(crate) paging: PageOrder,
    pub(crate) is_per_symbol: bool,
    /// The most items in a response.
    pub(crate) limit: usize,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct SymbolPlan {
    /// The mean time between two trades, and the time before which there is none.
    pub(crate) interval_ms: u64,
    pub(crate) listed_ms: u64,
    /// The number of trades from days ago.
    pub(crate) old_trades: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) mode: Mode,
    pub(crate) access: Access,
    pub(crate) symbols: Vec<SymbolPlan>,
    pub(crate) feeds: u8,
    pub(crate) buffer_bytes_max: usize,
    pub(crate) partitions: usize,
    pub(crate) latency_ms: [u64; 2],
    pub(crate) distinct: Distinct,
    pub(crate) has_books: bool,
    /// The configuration says which messages the archive has.
    pub(crate) names_archived: bool,
    /// The share of the responses that are wrong.
    pub(crate) misbehaviour: f64,
    /// These four describe the archive at its best.
    pub(crate) delay_ms: u64,
    pub(crate) is_newest_first: bool,
    pub(crate) excludes_bounds: [bool; 2],
    pub(crate) blocks_max: u64,
    pub(crate) period_ms_max: Option<u64>,
    /// A new connection gets this many of each symbol's last trades, however old they are.
    pub(crate) greeted_trades: usize,
    pub(crate) token: Token,
    /// The most trades of a symbol that have one time, at least 2.
    pub(crate) run_max: usize,
    pub(crate) requests_per_minute: u64,
}

pub(crate) fn pick<T: Copy>(prng: &mut Prng, values: &[T]) -> T {
    values[prng.below(values.len())]
}

impl Plan {
    pub(crate) fn draw(mode: Mode, prng: &mut Prng) -> Self {
        use Addressing::{Cursor, Numbers, Period};
        let addressing = pick(prng, &[Period, Period, Period, Period, Numbers, Numbers, Cursor]);
        let pagings = [PageOrder::None, PageOrder::Token, PageOrder::Numbered, PageOrder::LastItem];
        let paging = if addressing == Period { pick(prng, &pagings) } else { PageOrder::None };
        let limit = pick(prng, if paging == PageOrder::None { &[40, 1_000, 1_000] } else { &[12, 25, 100] });
        let is_per_symbol = addressing == Period && prng.chance(0.75);
        let symbol = |index: usize, prng: &mut Prng| SymbolPlan {
            interval_ms: pick(
                prng,
                if index == 0 { &[700, 1_500, 1_500, 20_000] } else { &[2_000, 15_000, 60_000, 600_000] },
            ),
            listed_ms: if index > 0 && prng.chance(0.3) { CREATED_MS + prng.below(120_000) as u64 } else { 0 },
            old_trades: if prng.chance(0.03) { 1_500 } else { pick(prng, &[0, 5]) },
        };
        let numbered = [Distinct::None, Distinct::All, Distinct::Numbered];
        let plan = Self {
            mode,
            access: Access { addressing, paging, is_per_symbol, limit },
            symbols: (0..=prng.below(DRAWN_SYMBOLS_MAX)).map(|index| symbol(index, prng)).collect(),
            feeds: pick(prng, &[1, 2, 2, 2]),
            buffer_bytes_max: 1 << 28,
            partitions: pick(prng, &[1, 1, 3]),
            latency_ms: [0; 2].map(|_| 1 + prng.below(150) as u64),
            distinct: if addressing == Numbers { Distinct::Numbered } else { pick(prng, &numbered) },
            has_books: prng.chance(0.3),
            names_archived: prng.chance(0.5),
            misbehaviour: pick(prng, &[0.1, 0.3, 0.6]),
            delay_ms: pick(prng, &[0, 0, 2_000, 60_000]),
            is_newest_first: addressing == Period && prng.chance(0.3),
            excludes_bounds: [prng.chance(0.3), prng.chance(0.3)],
            blocks_max: pick(prng, &[10, u64::MAX]),
            period_ms_max: (addressing == Period && prng.chance(0.15)).then_some(30_000),
            greeted_trades: 0,
            token: Token::Item { overlap: 0 },
            run_max: 4,
            requests_per_minute: 300,
        };
        if mode == Mode::Overlapping {
            let limit = pick(prng, &[25, 100]);
            let paging = pick(prng, &[PageOrder::Token, PageOrder::Token, PageOrder::Token, PageOrder::LastItem]);
            let access = Access { addressing: Period, paging, is_per_symbol: true, limit };
            let token = if prng.chance(0.5) { Token::Time } else { Token::Item { overlap: prng.below(limit - 4) } };
            // A run that fills a page cannot be passed by its time.
            return Self { access, token, run_max: limit / 2 + 5, ..plan };
        }
        if mode != Mode::Greeting {
            return plan;
        }
        Self { greeted_trades: pick(prng, &[1, 1, 5]), misbehaviour: 0.0, ..plan }
    }

    pub(crate) fn config(&self, node: usize) -> StreamConfig {
        let identity = match self.distinct {
            Distinct::Numbered => MessageIdentity::Numbered(
                SequenceFields::new("/n", Predecessor::Nothing, &["/s"]).expect("pointers").into(),
            ),
            Distinct::None | Distinct::All => MessageIdentity::Content,
        };
        let update = Reader::new(|message| {
            let (first, last) = (Some(number(message, "first")?), number(message, "last")?);
            Some(UpdateNumbers { symbol: member(message, "s")?.to_owned(), first, last })
        });
        StreamConfig {
            connector: "feed".to_owned(),
            topic: TOPIC.to_owned(),
            feeds: self.feeds,
            stream: STREAM,
            since: Epoch(0),
            node: format!("n{node}"),
            revision: 1,
            identity,
            merge: MergeOptions { distinct: self.distinct, ..MergeOptions::default() },
            order: SequenceWaits { holdback_ms: 0, lost_wait_ms: 5_000 },
            commit_interval_us: Some(100_000),
            read_delay_ms: 0,
            behind_ms_max: 5_000,
            age_ms_max: 0,
            buffer_bytes_max: self.buffer_bytes_max,
            when_full: WhenFull::DropOldest,
            tells_gaps: false,
            symbol_gaps: Default::default(),
            has_history: true,
            partitions: Some(PartitionNames::new(|partition| Some((TOPIC.to_owned(), partition)))),
            symbols: NAMES[..self.symbols.len()].iter().map(|name| (*name).into()).collect(),
            symbol: self.has_books.then(|| TextReader::new(|message| member(message, "s").map(Cow::Borrowed))),
            event_times: None,
            cursor: None,
            archive: Some(Arc::new(self.archive_rules())),
            books: self.has_books.then_some(BookRules {
                update,
                requests_per_minute: 120,
                interval_ms: 60_000,
                digest: 1,
            }),
            refresh: None,
            description: None,
        }
    }

    fn archive_rules(&self) -> ArchiveRules {
        let Access { addressing, paging, is_per_symbol, .. } = self.access;
        let block = TextReader::new(|message| member(message, "block").map(Cow::Borrowed));
        ArchiveRules {
            addressing,
            has_end: true,
            is_per_symbol,
            paging,
            requests_per_minute: self.requests_per_minute,
            margin_ms: 2_000,
            period_ms_max: self.period_ms_max,
            page_size: if self.mode == Mode::Overlapping { self.access.limit } else { 0 },
            age_ms_max: 24 * 60 * 60_000,
            is_archived: self.names_archived.then(|| Reader::new(|message| member(message, "n").is_some())),
            time: Some(Reader::new(|message| number(message, "time"))),
            cursor: (addressing == Addressing::Cursor).then_some(block),
            ..ArchiveRules::by_numbers()
        }
    }
}

impl Cluster {
    /// Creates the stream, applies the faults, and judges the result.
    pub(crate) fn run(&mut self) {
        self.note(|| format!("{:?}", self.plan));
        self.run_ms(CREATED_MS);
        if self.plan.mode.sets_clocks() && self.prng.chance(0.5) {
            self.set_clock();
        }
        self.start_all();
        self.run_ms(15_000);
        for _ in 0..3 + self.prng.below(3) {
            match self.plan.mode {
                Mode::LosingEvidence => self.lose_evidence(),
                Mode::WrongClocks => self.set_clock(),
                Mode::Misbehaving | Mode::Recovering | Mode::Greeting | Mode::Overlapping => {}
            }
            self.fault();
            let pause_ms = pick(&mut self.prng, &[500, 6_000, 9_000, 15_000, 40_000]);
            let pause_ms = pause_ms + self.prng.below(3_000) as u64;
            self.run_ms(pause_ms);
        }
        self.settle();
    }

    /// Lets the fills end, and judges the result.
    pub(crate) fn settle(&mut self) {
        self.note(|| "the faults are over".to_owned());
        self.archive.behaves = self.plan.mode.fills_all();
        let faults_ms = self.now_ms;
        let until_ms = faults_ms + if self.archive.behaves { SETTLING_MS_MAX } else { 150_000 };
        self.run_ms(20_000);
        while self.now_ms < until_ms && self.unsettled(faults_ms).is_some() {
            self.run_ms(10_000);
        }
        self.judge_end(faults_ms);
    }

    fn fault(&mut self) {
        let length_ms = pick(&mut self.prng, &[300, 3_000, 12_000, 40_000]);
        let symbol = self.prng.below(self.plan.symbols.len());
        match self.prng.below(13) {
            0..3 => self.outage(length_ms),
            3 => {
                self.venue.refused = Some((symbol, self.now_ms + length_ms + 12_000));
                self.outage(length_ms);
            }
            4 | 5 => self.restart_all(length_ms),
            6 | 7 => self.kill_owner(),
            8 => self.fail_over(),
            9 => {
                self.outage(length_ms / 2);
                self.kill_owner();
            }
            10 if !self.plan.mode.fills_all() => {
                let partition = self.prng.below(self.plan.partitions);
                self.note(|| format!("retention empties partition {partition}"));
                self.kafka.expire(partition);
            }
            11 if !self.plan.mode.sets_clocks() => {
                let from_ms = START_MS + CREATED_MS + self.prng.below((self.now_ms - CREATED_MS) as usize) as u64;
                self.request_fill((from_ms, (from_ms + length_ms).min(START_MS + self.now_ms)));
            }
            12 if self.plan.distinct == Distinct::Numbered => self.venue.omits_next_trade = true,
            _ => self.disconnect(self.owner),
        }
    }

    fn lose_evidence(&mut self) {
        match self.prng.below(6) {
            0..3 => self.set_clock(),
            3 => self.kafka.checkpoints.retain(|_| self.prng.chance(0.5)),
            4 => self.kafka.recreate_checkpoint_topic(),
            _ => self.kafka.refuses_checkpoints_until_ms = self.now_ms + 45_000,
        }
    }

    fn set_clock(&mut self) {
        let node = self.prng.below(2);
        self.ahead_ms[node] = pick(&mut self.prng, &[-60_000, -5_000, 0, 0, 5_000, 60_000]);
        self.note(|| format!("the clock of n{node} is {} ms ahead", self.ahead_ms[node]));
    }
}
