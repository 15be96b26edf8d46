//! Draws the chart of docs/performance.md. Pure.

/// The x coordinate at which the bars begin, and the length of the longest.
const LEFT: f64 = 190.0;
const LONGEST: f64 = 440.0;
const TOP: usize = 50;
const BAR_STEP: usize = 26;
const GROUP_STEP: usize = 66;
const TITLE: &str = "CPU time relative to a bare Kafka client; shorter is better";
const SERIES: [(&str, &str); 2] = [("Twinfeed", "#0969da"), ("Connect", "#afb8c1")];

/// Returns an SVG document. Each load has a ratio for each of [`SERIES`], unless that did not keep up.
pub(super) fn draw(loads: &[(String, [Option<f64>; 2])]) -> String {
    let unit = LONGEST / loads.iter().flat_map(|(_, ratios)| ratios).flatten().copied().fold(1.0, f64::max);
    let bottom = TOP + GROUP_STEP * loads.len();
    let bare = LEFT + unit;
    let text = |x: f64, y: usize, anchor: &str, text: &str| {
        format!(r#"<text x="{x:.0}" y="{y}" text-anchor="{anchor}">{text}</text>"#)
    };
    let style = r#"role="img" font-family="system-ui, sans-serif" font-size="14""#;
    let mut lines = vec![
        format!(r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 760 {}" {style}>"#, bottom + 32),
        format!(r#"<title>{TITLE}</title><rect width="100%" height="100%" fill="white"/>"#),
        text(20.0, 28, "start", TITLE),
    ];
    for ((load, ratios), top) in loads.iter().zip((TOP..).step_by(GROUP_STEP)) {
        lines.push(text(LEFT - 8.0, top + 29, "end", load));
        for ((ratio, (name, colour)), y) in ratios.iter().zip(SERIES).zip((top..).step_by(BAR_STEP)) {
            let width = unit * ratio.unwrap_or(0.0);
            let label = ratio.map_or(format!("{name} does not keep up"), |ratio| format!("{name} {ratio:.1}"));
            lines.push(format!(r#"<rect x="{LEFT}" y="{y}" width="{width:.0}" height="22" fill="{colour}"/>"#));
            lines.push(text(bare.max(LEFT + width) + 8.0, y + 16, "start", &label));
        }
    }
    lines.push(format!(r#"<path d="M{bare:.0} 42V{bottom}" stroke="black" stroke-dasharray="5 4"/>"#));
    lines.push(text(bare, bottom + 18, "middle", "bare client 1.0"));
    lines.join("\n  ") + "\n</svg>\n"
}

#[cfg(test)]
mod tests {
    #[test]
    fn bars_are_in_proportion_and_a_missing_one_is_explained() {
        let chart = super::draw(&[("slow".to_owned(), [Some(2.0), Some(4.0)]), ("fast".to_owned(), [Some(3.0), None])]);
        for part in
            [r#"y="50" width="220""#, r#"y="76" width="440""#, "Twinfeed 3.0", "Connect does not keep up", "M300 "]
        {
            assert!(chart.contains(part), "{part} is not in {chart}");
        }
    }
}
