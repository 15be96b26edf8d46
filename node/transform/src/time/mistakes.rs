//! Patterns that `SimpleDateFormat` accepts, but understands otherwise than their authors usually mean them.

use super::pattern::{DateFormat, Part};

pub(super) const MILLISECOND_DIGITS: usize = 3;

impl DateFormat {
    /// Returns why the pattern can give wrong times, and the remedy.
    pub(crate) fn mistake(&self) -> Option<&'static str> {
        if self.fractions().any(|count| count != MILLISECOND_DIGITS) {
            Some(
                "S counts milliseconds and is no fraction of a second, so 09.654321 means 9 s and 654321 ms; use SSS, for three digits",
            )
        } else if self.has_minutes_for_month() {
            Some("m is the minute; use M for the month")
        } else if self.has("D") && self.has("ML") && !self.has("d") {
            Some("D is the day of the year; use d for the day of the month")
        } else if self.has("hK") && !self.has("aHk") {
            Some("h and K are hours of a half day, and the pattern has no a for AM or PM; use H")
        } else if self.has("Y") && !self.has("w") {
            Some("Y is the year of the week, which differs in the last days of December; use y")
        } else {
            None
        }
    }

    /// Returns whether the milliseconds of this time would be printed as another fraction of a second, such as 0.654 s as `.000654`.
    pub(crate) fn misprints(&self, ms: i64) -> bool {
        let Some(power) = ms.rem_euclid(1000).checked_ilog10() else { return false };
        self.fractions().any(|count| count.max(power as usize + 1) != MILLISECOND_DIGITS)
    }

    /// Returns whether the part at this position has milliseconds that follow seconds and a decimal mark.
    pub(super) fn is_fraction(&self, position: usize) -> bool {
        match &self.parts[..=position] {
            [.., Part::Field('s', _), Part::Literal(mark), Part::Field('S', _)] => matches!(mark.as_str(), "." | ","),
            [.., Part::Field('s', _), Part::Field('S', _)] => true,
            _ => false,
        }
    }

    /// Returns whether the pattern has a year, a day and a minute, but no month.
    pub(super) fn has_minutes_for_month(&self) -> bool {
        self.has("y") && self.has("d") && self.has("m") && !self.has("ML")
    }

    /// Returns the number of letters of each fraction.
    fn fractions(&self) -> impl Iterator<Item = usize> {
        self.parts.iter().enumerate().filter_map(|(position, part)| match part {
            Part::Field(_, count) if self.is_fraction(position) => Some(*count),
            _ => None,
        })
    }

    fn has(&self, letters: &str) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Field(letter, _) if letters.contains(*letter)))
    }
}
