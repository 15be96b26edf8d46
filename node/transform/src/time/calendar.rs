//! Java's `GregorianCalendar` in UTC: Julian until 4 October 1582, and Gregorian from the next day, 15 October. The only
//! difference is that the weeks of that month are counted as in any other month.

/// 15 October 1582, in days since 1970.
const GREGORIAN_FROM_DAY: i64 = -141_427;
pub(super) const DAY_MS: i64 = 86_400_000;

/// A timestamp split into calendar fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CalendarFields {
    /// 0 is the year before 1.
    pub(super) year: i64,
    /// From 1.
    pub(super) month: u8,
    pub(super) day: u8,
    /// From 1.
    pub(super) day_of_year: u16,
    /// Sunday is 0.
    pub(super) weekday: u8,
    pub(super) ms_of_day: u32,
}

/// Returns 1 March of `year` in days since 1970. From March onwards, month lengths follow a simple formula.
fn march_first(year: i64, is_gregorian: bool) -> i64 {
    let leap_days = year.div_euclid(4) - if is_gregorian { year.div_euclid(100) - year.div_euclid(400) } else { 0 };
    // The constant is 1 March of year 0 in the respective calendar.
    365 * year + leap_days - if is_gregorian { 719_468 } else { 719_470 }
}

/// Converts a date to days since 1970. Out-of-range months and days roll over, as in a lenient calendar.
pub(super) fn days_of(year: i64, month: i64, day: i64) -> i64 {
    let months = month - 3;
    let (year, month) = (year + months.div_euclid(12), months.rem_euclid(12));
    let days = (153 * month + 2) / 5 + day - 1;
    let gregorian = march_first(year, true) + days;
    if gregorian >= GREGORIAN_FROM_DAY { gregorian } else { march_first(year, false) + days }
}

impl CalendarFields {
    pub(super) fn of(ms: i64) -> Self {
        let days = ms.div_euclid(DAY_MS);
        let is_gregorian = days >= GREGORIAN_FROM_DAY;
        // An estimate that is close enough in either calendar.
        let mut march_year = (days * 400).div_euclid(146_097) + 1970;
        while march_first(march_year, is_gregorian) > days {
            march_year -= 1;
        }
        while march_first(march_year + 1, is_gregorian) <= days {
            march_year += 1;
        }
        let since_march = days - march_first(march_year, is_gregorian);
        let month_index = (5 * since_march + 2) / 153;
        let day = since_march - (153 * month_index + 2) / 5 + 1;
        let (year, month) =
            if month_index < 10 { (march_year, month_index + 3) } else { (march_year + 1, month_index - 9) };
        Self {
            year,
            month: month as u8,
            day: day as u8,
            day_of_year: (days - days_of(year, 1, 1) + 1) as u16,
            weekday: (days + 4).rem_euclid(7) as u8,
            ms_of_day: ms.rem_euclid(DAY_MS) as u32,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn date(days: i64) -> (i64, u8, u8) {
        let moment = CalendarFields::of(days * DAY_MS);
        (moment.year, moment.month, moment.day)
    }

    #[test]
    fn each_day_survives_a_round_trip() {
        for days in (-1_000_000..3_000_000).step_by(97).chain(-141_440..-141_410) {
            let (year, month, day) = date(days);
            assert_eq!(days_of(year, month.into(), day.into()), days, "{year}-{month}-{day}");
        }
    }

    #[test]
    fn october_1582_lacks_ten_days() {
        assert_eq!((date(-141_427), date(-141_428)), ((1582, 10, 15), (1582, 10, 4)));
        assert_eq!((date(0), date(-719_165)), ((1970, 1, 1), (0, 12, 31)));
    }

    #[test]
    fn months_and_days_roll_over() {
        assert_eq!(date(days_of(2023, 13, 32)), (2024, 2, 1));
        assert_eq!(date(days_of(2024, 0, 0)), (2023, 11, 30));
    }
}
