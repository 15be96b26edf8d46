//! Date parsing, as lenient as `SimpleDateFormat`: month 13 falls in the next year, and text after the last field is
//! ignored. Week-based fields are not supported.

use super::{
    calendar::{CalendarFields, DAY_MS, days_of},
    mistakes::MILLISECOND_DIGITS,
    pattern::{DateFormat, MONTHS, Part, SHORT, WEEKDAYS},
};
use crate::data::number::digit;

/// Start of the 100-year window for two-digit years, in years before the message.
const CENTURY_FROM_YEARS: i64 = 80;
/// Pattern letters that can be formatted but not parsed.
const UNREAD: [char; 5] = ['Y', 'w', 'W', 'F', 'u'];

/// The fields parsed so far. If two fields conflict, the later one in the pattern wins.
#[derive(Debug, Default)]
struct ParsedDateFields {
    is_before_christ: bool,
    year: Option<i64>,
    /// True if the two-digit year is the window's first year, so that it may belong to either century.
    is_ambiguous: bool,
    month: Option<i64>,
    day: Option<(usize, i64)>,
    day_of_year: Option<(usize, i64)>,
    weekday: Option<i64>,
    hour: Option<(usize, i64)>,
    half_day_hour: Option<(usize, i64)>,
    half_day: Option<(usize, i64)>,
    /// The hour of the half day was written as 12.
    has_twelve: bool,
    minute: i64,
    second: i64,
    millisecond: i64,
    offset_ms: i64,
    /// A field has got another meaning than a reader of the text would give it.
    is_misread: bool,
}

/// One field of a pattern.
#[derive(Clone, Copy)]
struct PatternField {
    /// Index among the parts of the pattern.
    position: usize,
    letter: char,
    count: usize,
    /// Set if another number follows without a separator.
    digits_max: Option<usize>,
}

/// The remaining input.
struct Cursor<'a> {
    text: &'a str,
}

impl DateFormat {
    /// Returns the first pattern letter that can be formatted but not parsed.
    pub(crate) fn unread_letter(&self) -> Option<char> {
        self.parts.iter().find_map(|part| match part {
            Part::Field(letter, _) if UNREAD.contains(letter) => Some(*letter),
            _ => None,
        })
    }

    /// Parses `text` to milliseconds since 1970, and returns whether that is the time that the text shows. Java picks the century of a
    /// two-digit year by the clock; this uses `now_ms`, the time of the message, so that the result is the same after a takeover.
    pub(crate) fn parse(&self, text: &str, now_ms: i64) -> Option<(i64, bool)> {
        let century_from = century_start(now_ms);
        let mut fields = ParsedDateFields { is_misread: self.has_minutes_for_month(), ..ParsedDateFields::default() };
        let mut cursor = Cursor { text };
        for (position, part) in self.parts.iter().enumerate() {
            match part {
                Part::Literal(literal) => cursor.text = cursor.text.strip_prefix(literal.as_str())?,
                Part::Field(letter, count) => {
                    let digits_max = self.parts.get(position + 1).is_some_and(is_number).then_some(*count);
                    let field = PatternField { position, letter: *letter, count: *count, digits_max };
                    let before = cursor.text.len();
                    fields.read(&mut cursor, field, century_from)?;
                    let digits = before - cursor.text.len();
                    fields.is_misread |=
                        self.is_fraction(position) && digits != MILLISECOND_DIGITS && fields.millisecond != 0;
                }
            }
        }
        // In the window's first year, the exact date decides the century.
        if fields.is_ambiguous && fields.moment() < century_from {
            fields.year = fields.year.map(|year| year + 100);
        }
        Some((fields.moment(), !fields.is_misread && fields.is_in_calendar()))
    }
}

fn century_start(now_ms: i64) -> i64 {
    let now = CalendarFields::of(now_ms);
    let day = if (now.month, now.day) == (2, 29) { 28 } else { now.day };
    days_of(now.year - CENTURY_FROM_YEARS, now.month.into(), day.into()) * DAY_MS + i64::from(now.ms_of_day)
}

/// Returns true for a numeric field. A number directly before one takes only as many digits as the pattern specifies.
fn is_number(part: &Part) -> bool {
    match part {
        Part::Field('M' | 'L', count) => *count < SHORT,
        Part::Field(letter, _) => !matches!(letter, 'G' | 'E' | 'a' | 'z' | 'Z' | 'X'),
        Part::Literal(_) => false,
    }
}

impl Cursor<'_> {
    fn number(&mut self, digits_max: Option<usize>) -> Option<i64> {
        let limit = match digits_max {
            Some(count) => self.text.char_indices().map(|(at, letter)| at + letter.len_utf8()).nth(count - 1)?,
            None => self.text.len(),
        };
        let blank = self.text.len() - self.text.trim_start_matches([' ', '\t']).len();
        let inside = self.text.get(blank..limit)?;
        let unsigned = inside.strip_prefix('-').unwrap_or(inside);
        let digits = unsigned.find(|letter| digit(letter).is_none()).unwrap_or(unsigned.len());
        let all = unsigned[..digits].chars().filter_map(digit);
        let number = all.fold(0_i64, |number, digit| number.saturating_mul(10).saturating_add(digit.into()));
        if digits == 0 {
            return None;
        }
        let is_negative = unsigned.len() < inside.len();
        self.text = &self.text[blank + usize::from(is_negative) + digits..];
        // Java truncates to an int.
        Some(i64::from(if is_negative { -number } else { number } as i32))
    }

    /// Consumes the longest of `names`, or of their short forms, that starts the text, and returns its index.
    fn name(&mut self, names: &[&str]) -> Option<i64> {
        let forms = names
            .iter()
            .enumerate()
            .flat_map(|(position, name)| [(position, *name), (position, &name[..SHORT.min(name.len())])]);
        let fits = |(_, name): &(usize, &str)| {
            self.text.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name))
        };
        let (position, name) = forms.filter(fits).max_by_key(|(_, name)| name.len())?;
        self.text = &self.text[name.len()..];
        i64::try_from(position).ok()
    }

    /// Parses an offset (`hh`, `hhmm` or `hh:mm`) to milliseconds. After `GMT`, the hour may have one digit.
    fn offset(&mut self, has_minutes: bool, has_colon: bool, is_short: bool) -> Option<i64> {
        let sign = if self.text.starts_with('-') { -1 } else { 1 };
        self.text = self.text.strip_prefix(['+', '-'])?;
        let hours = self.two_digits(is_short).filter(|hours| *hours < 24)?;
        if has_minutes && has_colon {
            self.text = self.text.strip_prefix(':')?;
        }
        let minutes = if has_minutes { self.two_digits(false).filter(|minutes| *minutes < 60)? } else { 0 };
        Some(sign * (hours * 60 + minutes) * 60_000)
    }

    fn two_digits(&mut self, or_one: bool) -> Option<i64> {
        let count = self.text.bytes().take(2).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.text.split_at(count);
        self.text = rest;
        digits.parse().ok().filter(|_| count == 2 || or_one)
    }

    fn zone(&mut self, letter: char, count: usize) -> Option<i64> {
        let trimmed = self.text.trim_start_matches([' ', '\t']);
        let is_trimmed = trimmed.len() < self.text.len();
        self.text = trimmed;
        if letter == 'X' {
            let Some(rest) = trimmed.strip_prefix('Z') else { return self.offset(count > 1, count == 3, false) };
            self.text = rest;
            return Some(0);
        }
        if self.text.starts_with(['+', '-']) {
            return self.offset(true, false, false);
        }
        // After whitespace, Java parses GMT as a zone name, which takes no offset.
        if self.word("GMT") {
            let has_offset = self.text.starts_with(['+', '-']) && !is_trimmed;
            return if has_offset { self.offset(true, true, true) } else { Some(0) };
        }
        (self.word("Coordinated Universal Time") || self.word("UTC")).then_some(0)
    }

    fn word(&mut self, word: &str) -> bool {
        let is_next = self.text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
        self.text = &self.text[if is_next { word.len() } else { 0 }..];
        is_next
    }
}

impl ParsedDateFields {
    fn read(&mut self, cursor: &mut Cursor<'_>, field: PatternField, century_from: i64) -> Option<()> {
        let PatternField { position, letter, count, digits_max } = field;
        match letter {
            'G' => self.is_before_christ = cursor.name(&["AD", "BC"])? == 1,
            'a' => self.half_day = Some((position, cursor.name(&["AM", "PM"])?)),
            'E' => self.weekday = Some(cursor.name(&WEEKDAYS)?),
            'M' | 'L' if count >= SHORT => self.month = Some(cursor.name(&MONTHS)? + 1),
            'z' | 'Z' | 'X' => self.offset_ms = cursor.zone(letter, count)?,
            'y' => self.read_year(cursor, count, digits_max, century_from)?,
            _ if UNREAD.contains(&letter) => return None,
            _ => {
                let number = cursor.number(digits_max)?;
                self.has_twelve |= letter == 'h' && number == 12;
                match letter {
                    'M' | 'L' => self.month = Some(number),
                    'd' => self.day = Some((position, number)),
                    'D' => self.day_of_year = Some((position, number)),
                    'H' => self.hour = Some((position, number)),
                    'k' => self.hour = Some((position, if number == 24 { 0 } else { number })),
                    'K' => self.half_day_hour = Some((position, number)),
                    'h' => self.half_day_hour = Some((position, if number == 12 { 0 } else { number })),
                    'm' => self.minute = number,
                    's' => self.second = number,
                    _ => self.millisecond = number,
                }
            }
        }
        Some(())
    }

    fn read_year(&mut self, cursor: &mut Cursor<'_>, count: usize, digits_max: Option<usize>, from: i64) -> Option<()> {
        let before = cursor.text;
        let year = cursor.number(digits_max)?;
        let read = before[..before.len() - cursor.text.len()].trim_start_matches([' ', '\t']);
        let is_short = count <= 2 && read.chars().count() == 2 && read.chars().all(|letter| digit(letter).is_some());
        let from_year = CalendarFields::of(from).year;
        self.is_ambiguous = is_short && year == from_year % 100;
        let century = from_year / 100 * 100 + if year < from_year % 100 { 100 } else { 0 };
        self.year = Some(if is_short { century + year } else { year });
        Some(())
    }

    /// Returns whether no field has overflowed into the next, as the 30th of February does, or was overruled by another.
    fn is_in_calendar(&self) -> bool {
        let date = CalendarFields::of(self.days().wrapping_mul(DAY_MS));
        let hours = if self.minute == 0 && self.second == 0 { 0..=24 } else { 0..=23 };
        self.month.is_none_or(|month| month == i64::from(date.month))
            && self.day.is_none_or(|(_, day)| day == i64::from(date.day))
            && self.day_of_year.is_none_or(|(_, day)| day == i64::from(date.day_of_year))
            && hours.contains(&self.hour_of_day())
            && (0..60).contains(&self.minute)
            // A leap second is the next minute's first.
            && (0..=60).contains(&self.second)
            && (0..1000).contains(&self.millisecond)
            // Without AM or PM, 12:30 becomes 00:30.
            && (self.half_day.is_some() || self.hour.is_some() || !self.has_twelve)
    }

    fn moment(&self) -> i64 {
        let of_day_ms = ((self.hour_of_day() * 60 + self.minute) * 60 + self.second) * 1000 + self.millisecond;
        // Java wraps around, too.
        self.days().wrapping_mul(DAY_MS).wrapping_add(of_day_ms - self.offset_ms)
    }

    fn days(&self) -> i64 {
        let year = self.year.unwrap_or(1970);
        let year = if self.is_before_christ { 1 - year } else { year };
        let month = self.month.unwrap_or(1);
        match (self.day, self.day_of_year, self.weekday) {
            (None, None, Some(weekday)) => {
                let first = days_of(year, month, 1);
                first + (weekday - (first + 4)).rem_euclid(7)
            }
            (day, Some((position, number)), _) if day.is_none_or(|(other, _)| other < position) => {
                days_of(year, 1, number)
            }
            (day, ..) => days_of(year, month, day.map_or(1, |(_, number)| number)),
        }
    }

    fn hour_of_day(&self) -> i64 {
        let half = |hour: Option<(usize, i64)>, half: Option<(usize, i64)>| {
            hour.map_or(0, |(_, hour)| hour) + 12 * half.map_or(0, |(_, half)| half)
        };
        match (self.hour, self.half_day_hour, self.half_day) {
            (Some((position, hour)), Some(of_half), Some(half_day)) => {
                if position > of_half.0.max(half_day.0) {
                    hour
                } else {
                    half(Some(of_half), Some(half_day))
                }
            }
            (Some((_, hour)), ..) => hour,
            (None, hour, half_day) => half(hour, half_day),
        }
    }
}
