//! The conversion between days since 1970 and the dates that a database shows.

/// The value of `date.calendar.system`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calendar {
    /// Julian before 1582-10-15, like `java.util.Date`.
    Legacy,
    Gregorian,
}

/// A date. Year 0 is 1 BC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CivilDate {
    pub(crate) year: i64,
    pub(crate) month: i64,
    pub(crate) day: i64,
}

/// The first day of the Gregorian calendar.
const REFORM: CivilDate = CivilDate { year: 1582, month: 10, day: 15 };
const REFORM_DAYS: i64 = -141_427;
/// The days from 1 March of year 0 to 1970. Years are counted from March here, so that a leap day ends its year.
const GREGORIAN_EPOCH_DAYS: i64 = 719_468;
const JULIAN_EPOCH_DAYS: i64 = 719_470;

impl Calendar {
    /// Returns the date of a day since 1970.
    pub(crate) fn date(self, days: i64) -> CivilDate {
        let (century, rest) = if self == Self::Legacy && days < REFORM_DAYS {
            (0, days + JULIAN_EPOCH_DAYS)
        } else {
            let quarters = 4 * (days + GREGORIAN_EPOCH_DAYS) + 3;
            (quarters.div_euclid(146_097), quarters.rem_euclid(146_097) / 4)
        };
        let year = 100 * century + (4 * rest + 3).div_euclid(1461);
        let fifths = 5 * ((4 * rest + 3).rem_euclid(1461) / 4) + 2;
        let (month, day) = (fifths / 153 + 3, fifths % 153 / 5 + 1);
        if month > 12 { CivilDate { year: year + 1, month: month - 12, day } } else { CivilDate { year, month, day } }
    }

    /// Returns the days since 1970 of a date.
    pub(crate) fn days(self, date: CivilDate) -> i64 {
        let (year, month) = if date.month > 2 { (date.year, date.month - 3) } else { (date.year - 1, date.month + 9) };
        let days = 365 * year + year.div_euclid(4) + (153 * month + 2) / 5 + date.day - 1;
        if self == Self::Legacy && date < REFORM {
            days - JULIAN_EPOCH_DAYS
        } else {
            days - year.div_euclid(100) + year.div_euclid(400) - GREGORIAN_EPOCH_DAYS
        }
    }
}
