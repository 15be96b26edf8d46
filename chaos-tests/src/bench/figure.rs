//! A measured figure: the median of a few short repetitions, and their spread. Pure.

use std::fmt;

/// Significant digits shown; the rest is noise.
const DIGITS: i32 = 3;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Figure {
    pub(super) median: f64,
    /// Largest distance of a repetition from the median, as a fraction of the median.
    apart: f64,
}

impl Figure {
    /// Returns `None` if no repetition is finite.
    pub(super) fn of(repetitions: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut sorted: Vec<f64> = repetitions.into_iter().filter(|figure| figure.is_finite()).collect();
        sorted.sort_by(f64::total_cmp);
        let median = *sorted.get(sorted.len() / 2)?;
        let farthest = sorted.iter().map(|figure| (figure - median).abs()).fold(0.0, f64::max);
        Some(Self { median, apart: if farthest > 0.0 { farthest / median.abs() } else { 0.0 } })
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ±{:.0} %", digits(self.median), self.apart * 100.0)
    }
}

/// Formats a table cell, with a dash for a missing measurement.
pub(super) fn cell(measured: Option<impl fmt::Display>) -> String {
    measured.map_or_else(|| "-".to_owned(), |measured| measured.to_string())
}

/// Formats `part` as a percentage of `whole`.
pub(super) fn share(part: Option<f64>, whole: Option<f64>) -> Option<String> {
    let share = part? / whole.filter(|whole| *whole > 0.0)?;
    Some(format!("{:.0} %", share * 100.0))
}

/// Formats with three significant digits and thousands separators: `412,000`, `23.4`, `0.231`.
pub(super) fn digits(value: f64) -> String {
    if value == 0.0 {
        return "0".to_owned();
    }
    let decimals = DIGITS - 1 - value.abs().log10().floor() as i32;
    if decimals > 0 {
        return format!("{value:.*}", decimals as usize);
    }
    let step = 10_f64.powi(-decimals);
    let whole = format!("{:.0}", (value / step).round() * step);
    let (sign, whole) = whole.strip_prefix('-').map_or(("", whole.as_str()), |whole| ("-", whole));
    let mut text = String::new();
    for (at, digit) in whole.chars().enumerate() {
        if at > 0 && (whole.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    format!("{sign}{text}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_is_the_median_with_the_farthest_repetition() {
        let figure = Figure::of([90_000.0, 120_000.0, 100_000.0]);
        assert_eq!(cell(figure), "100,000 ±20 %");
        assert_eq!(cell(Figure::of([])), "-");
        assert_eq!(cell(Figure::of([f64::NAN, 1.0 / 0.0])), "-", "a division by zero gives no figure");
    }

    #[test]
    fn three_significant_digits_are_shown() {
        let shown = [0.0, 0.0123, 0.5, 2.345, 99.96, 100.4, 1_234.0, 820_499.0, 5_410_000.0].map(digits);
        assert_eq!(shown, ["0", "0.0123", "0.500", "2.35", "100.0", "100", "1,230", "820,000", "5,410,000"]);
    }

    #[test]
    fn a_share_of_zero_or_of_a_missing_figure_is_none() {
        assert_eq!(share(Some(1.0), Some(4.0)).as_deref(), Some("25 %"));
        assert_eq!((share(Some(1.0), Some(0.0)), share(None, Some(1.0)), share(Some(1.0), None)), (None, None, None));
    }
}
