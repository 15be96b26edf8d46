//! An archive of trades that misbehaves at random. It notes what it has withheld, so that the oracle knows the two exceptions.

use std::collections::{BTreeSet, HashMap};

use twinfeed_writer::fill::{
    Addressing, ArchiveItem, ArchivePage, ArchiveRange, ArchiveRequest, FetchError, PageOrder,
};

use crate::{
    plan::{Plan, Token, pick},
    prng::Prng,
    venue::{Message, Venue, symbol_named},
};

/// A fill that has failed waits for longer than this before its next attempt.
const REPEAT_MS_MAX: u64 = 1_000;
const OUTAGE_PAUSE_MS_MAX: u64 = 8_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Whim {
    None,
    Late(u64),
    Empty,
    CutAtStart,
    CutAtEnd,
    Reversed,
    /// Both bounds are moved by these numbers of seconds, blocks or sequence numbers.
    OtherBounds(i64, i64),
    Error {
        concerns_all: bool,
    },
}

/// Messages are named by their positions in [`Venue::messages`].
#[derive(Debug, Default)]
pub(crate) struct Archive {
    pub(crate) behaves: bool,
    /// The symbols and the numbers of the trades that no answer has.
    pub(crate) withheld: Vec<(usize, u64)>,
    /// How many answers have lacked a message that their request covered.
    pub(crate) denials: HashMap<usize, u32>,
    /// The messages that an answer has lacked between two that it had.
    pub(crate) skipped: BTreeSet<usize>,
    /// The messages that two answers in a row to the same request have lacked. Only the parts of a divided request are repeated
    /// at once. They share no item, so these messages are missing from the middle of the whole answer.
    denied_in_a_part: BTreeSet<usize>,
    /// The first request of the present answer, and when its last page was asked for.
    asked: Option<(ArchiveRequest, u64)>,
    /// What the previous answer has lacked, if it was one to the same request.
    lacked: Vec<usize>,
    /// What the first request of the present answer covers, and what its pages have had.
    covered: Vec<usize>,
    sent: BTreeSet<usize>,
}

impl Archive {
    pub(crate) fn whim(&self, plan: &Plan, prng: &mut Prng) -> Whim {
        if self.behaves || !prng.chance(plan.misbehaviour) {
            return Whim::None;
        }
        match prng.below(7) {
            0 => Whim::Late(pick(prng, &[5_000, 20_000, 60_000])),
            1 => Whim::Empty,
            2 => Whim::CutAtStart,
            3 => Whim::CutAtEnd,
            4 => Whim::Reversed,
            5 => Whim::OtherBounds(pick(prng, &[-25, -5, 0, 5]), pick(prng, &[-5, 0, 5, 25])),
            _ => Whim::Error { concerns_all: prng.chance(0.5) },
        }
    }

    pub(crate) fn answer(
        &mut self,
        request: &ArchiveRequest,
        (whim, now_ms): (Whim, u64),
        (plan, venue): (&Plan, &Venue),
        prng: &mut Prng,
    ) -> Result<ArchivePage, FetchError> {
        let error =
            |reason: &str, concerns_all| FetchError { reason: reason.to_owned(), concerns_all, retry_after_ms: None };
        let (mut from, mut to) = bounds(request, plan);
        let asked_ms = self.asked.as_mut().map(|(_, at_ms)| std::mem::replace(at_ms, now_ms));
        if let Whim::Error { concerns_all } = whim {
            // The pause after an error does not end a series.
            self.asked.iter_mut().for_each(|(_, at_ms)| *at_ms += if concerns_all { OUTAGE_PAUSE_MS_MAX } else { 0 });
            return Err(error("HTTP 500", concerns_all));
        }
        if plan.access.addressing == Addressing::Cursor && to.saturating_sub(from) > plan.blocks_max {
            return Err(error("HTTP 400: too many blocks", false));
        }
        if request.page.is_none() {
            let is_repeat = self.asked.replace((request.clone(), now_ms)).is_some_and(|(last, _)| last == *request)
                && asked_ms.is_some_and(|at_ms| now_ms < at_ms + REPEAT_MS_MAX);
            self.denied_in_a_part.extend(self.lacked.iter().filter(|it| !self.sent.contains(it)));
            self.lacked = self.covered.iter().filter(|it| is_repeat && !self.sent.contains(it)).copied().collect();
            // A request without a last block covers the present, although the answer stops at the archive's limit.
            let is_open = plan.access.addressing == Addressing::Cursor
                && matches!(&request.range, ArchiveRange::Window(window) if window.to_cursor.is_none());
            self.covered = select(request, (from, if is_open { u64::MAX } else { to }), u64::MAX, plan, venue);
            self.covered.iter().for_each(|index| *self.denials.entry(*index).or_default() += 1);
            self.sent.clear();
        }
        let page = request.page.as_ref().map(|page| page.parse::<u64>().expect("a number"));
        if let Some(at_ms) = page.filter(|_| plan.access.paging == PageOrder::LastItem) {
            *(if plan.is_newest_first { &mut to } else { &mut from }) = at_ms;
        }
        if plan.access.addressing != Addressing::Numbers {
            from += u64::from(plan.excludes_bounds[0]);
            to -= u64::from(plan.excludes_bounds[1] && !plan.excludes_bounds[0]);
        }
        if let Whim::OtherBounds(start, end) = whim {
            let unit = if plan.access.addressing == Addressing::Period { 1_000 } else { 1 };
            (from, to) = (from.saturating_add_signed(start * unit), to.saturating_add_signed(end * unit));
        }
        let delay_ms = plan.delay_ms.max(if let Whim::Late(by_ms) = whim { by_ms } else { 0 });
        let mut all = select(request, (from, to), now_ms - delay_ms, plan, venue);
        all.retain(|index| !self.withheld.contains(&(venue.messages[*index].symbol, venue.messages[*index].number)));
        let (mut items, mut next) = page_of(all, page, plan, venue);
        match whim {
            Whim::Empty => (items, next) = (Vec::new(), None),
            Whim::CutAtStart => drop(items.drain(..prng.below(items.len() + 1))),
            Whim::CutAtEnd => {
                items.truncate(prng.below(items.len() + 1));
                next = None;
            }
            Whim::Reversed => items.reverse(),
            _ => {}
        }
        self.note_sent(&items);
        let item = |index: &usize| {
            let Message { payload, sent_ms, .. } = &venue.messages[*index];
            ArchiveItem { digest: *index as u64, message: Some(payload.clone()), page_value: Some(sent_ms.to_string()) }
        };
        let first_page = if plan.access.paging == PageOrder::Numbered { "1" } else { "" };
        let page = request.page.clone().unwrap_or_else(|| first_page.to_owned());
        Ok(ArchivePage { items: items.iter().map(item).collect(), page, next, ..ArchivePage::default() })
    }

    pub(crate) fn is_denied_in_a_part(&self, index: usize) -> bool {
        self.denied_in_a_part.contains(&index) || self.lacked.contains(&index) && !self.sent.contains(&index)
    }

    fn note_sent(&mut self, items: &[usize]) {
        for index in items {
            if self.sent.insert(*index) && self.covered.contains(index) {
                self.denials.entry(*index).and_modify(|count| *count -= 1);
            }
        }
        if let Some((first, last)) = self.sent.first().zip(self.sent.last()) {
            self.skipped.extend(self.covered.iter().filter(|it| (first..last).contains(it) && !self.sent.contains(it)));
        }
    }
}

fn bounds(request: &ArchiveRequest, plan: &Plan) -> (u64, u64) {
    let block = |cursor: &Option<String>| cursor.as_ref().map(|text| text.parse::<u64>().expect("a block"));
    match &request.range {
        ArchiveRange::Numbers(from, to) => (*from, *to),
        ArchiveRange::Latest => unreachable!("the rules do not offer it"),
        ArchiveRange::Window(window) if plan.access.addressing == Addressing::Cursor => {
            let from = block(&window.cursor).expect("a request by cursor has one");
            (from, block(&window.to_cursor).unwrap_or(from.saturating_add(plan.blocks_max)))
        }
        ArchiveRange::Window(window) => (window.from_ms, window.to_ms),
    }
}

/// Returns the trades between two inclusive bounds that were sent by `until_ms`, in the archive's order.
fn select(request: &ArchiveRequest, (from, to): (u64, u64), until_ms: u64, plan: &Plan, venue: &Venue) -> Vec<usize> {
    let symbol = symbol_named(&request.symbol);
    let is_wanted = |message: &Message| {
        let place = match plan.access.addressing {
            Addressing::Numbers => message.number,
            Addressing::Period => message.sent_ms,
            Addressing::Cursor => message.block(),
        };
        let is_of_symbol = request.symbol.is_empty() || symbol == Some(message.symbol);
        message.is_trade && is_of_symbol && (from..=to).contains(&place) && message.sent_ms <= until_ms
    };
    let mut all: Vec<usize> = (0..venue.messages.len()).filter(|index| is_wanted(&venue.messages[*index])).collect();
    if plan.is_newest_first {
        all.reverse();
    }
    all
}

/// Returns the items of one page, and the token of the next.
fn page_of(mut all: Vec<usize>, page: Option<u64>, plan: &Plan, venue: &Venue) -> (Vec<usize>, Option<String>) {
    let limit = plan.access.limit;
    let place = |index: &usize| match plan.token {
        Token::Item { .. } => *index as u64,
        Token::Time => venue.messages[*index].sent_ms,
    };
    match (plan.access.paging, page) {
        (PageOrder::Token, Some(first)) => {
            all.retain(|it| if plan.is_newest_first { place(it) <= first } else { place(it) >= first })
        }
        (PageOrder::Numbered, Some(number)) => drop(all.drain(..all.len().min((number as usize - 1) * limit))),
        _ => {}
    }
    let next = match plan.token {
        _ if plan.access.paging != PageOrder::Token => None,
        Token::Item { overlap } => all.get(limit).and_then(|_| all.get(limit - overlap)),
        Token::Time => all.iter().take(limit).next_back(),
    };
    let next = next.map(|index| place(index).to_string());
    all.truncate(limit);
    (all, next)
}
