//! Days since 1970 in both calendars.

use crate::connection::{Calendar, CivilDate};

#[test]
fn the_legacy_calendar_is_julian_before_the_reform() {
    for (calendar, days, (year, month, day)) in [
        (Calendar::Legacy, 19_782, (2024, 2, 29)),
        (Calendar::Legacy, -141_427, (1582, 10, 15)),
        (Calendar::Legacy, -141_428, (1582, 10, 4)),
        (Calendar::Legacy, -719_164, (1, 1, 1)),
        (Calendar::Gregorian, -141_428, (1582, 10, 14)),
        (Calendar::Gregorian, -719_162, (1, 1, 1)),
    ] {
        assert_eq!(calendar.date(days), CivilDate { year, month, day });
    }
    for calendar in [Calendar::Legacy, Calendar::Gregorian] {
        (-800_000..200_000).for_each(|days| assert_eq!(calendar.days(calendar.date(days)), days));
    }
}
