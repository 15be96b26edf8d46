//! The coverage of a market, or of some symbols: what a period lacks, for each kind of message.

use serde_json::{Value, json};
use twinfeed_proto::admin::{
    ExamineCoverageRequest, JudgePeriodRequest, JudgePeriodResponse, KindVerdict, Shortfall,
    market_service_client::MarketServiceClient,
};

use super::{
    Arguments, RESPONSE_BYTES_MAX,
    summary::{UNRECORDED_MS_MAX, WindowKind, length, unix_ms},
    table::{SHOWN_MAX, first_of},
};
use crate::{
    error::{EXIT_FAILURE, EXIT_OK, Error},
    invocation::Invocation,
    output::{
        Column::{self, Left, Right},
        Format, Item, Output,
    },
    text::{or_dash, rfc3339},
};

const COLUMNS: &[Column] = &[
    Left("KIND"),
    Left("FROM"),
    Left("TO"),
    Right("LENGTH"),
    Left("STATE"),
    Left("CAUSE"),
    Left("SYMBOLS"),
    Left("SOURCES"),
    Left("NOTE"),
];
/// The order in which the kinds are shown.
const KINDS: [&str; 2] = ["trades", "books"];

async fn ask(
    invocation: &mut Invocation,
    names: Vec<String>,
    symbols: &[String],
    ExamineCoverageRequest { last_seconds, start_time, end_time, .. }: ExamineCoverageRequest,
) -> Result<JudgePeriodResponse, Error> {
    let symbols = symbols.iter().map(|symbol| symbol.trim().to_owned()).collect();
    let request = JudgePeriodRequest { names, last_seconds, start_time, end_time, symbols };
    let send = async |channel, request| {
        MarketServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX).judge_period(request).await
    };
    let call = invocation.repeatable();
    invocation.connection.call(call, request, send).await
}

fn is_unfinished(answer: &JudgePeriodResponse, window: WindowKind) -> bool {
    matches!(window, WindowKind::Until(end) if unix_ms(answer.end_time) < unix_ms(Some(end)))
}

/// Returns whether whole definitions pass. Their connectors' own periods cannot show that: a deleted connector has none, and a
/// new connector has not started for some of the time.
pub(super) async fn definitions_pass(
    invocation: &mut Invocation,
    names: Vec<String>,
    request: ExamineCoverageRequest,
    (is_strict, window): (bool, WindowKind),
) -> Result<bool, Error> {
    let answer = ask(invocation, names.clone(), &[], request).await?;
    let mut shortfalls = answer.overall.iter().flat_map(|verdict| &verdict.shortfalls);
    let has_passed =
        !(is_strict && is_unfinished(&answer, window) || shortfalls.any(|it| fails(it, is_strict, window)));
    let (verb, names) = (if has_passed { "pass" } else { "fail" }, names.join(" "));
    invocation.output.progress(&format!("The market's symbols {verb}; see: wsctl connector coverage {names}"));
    Ok(has_passed)
}

pub(super) async fn run(
    invocation: &mut Invocation,
    arguments: &Arguments,
    request: ExamineCoverageRequest,
    window: WindowKind,
) -> Result<u8, Error> {
    let names = arguments.chosen.names().to_vec();
    let answer = ask(invocation, names.clone(), &arguments.symbols, request).await?;
    if let Some(kind) = arguments.kinds.iter().find(|kind| !answer.kinds.contains_key(*kind)) {
        return Err(Error::usage(
            format!("no connector of {} records {kind}", names.join(", ")),
            "leave it out of --kinds",
        ));
    }
    let is_wanted = |kind: &&str| arguments.kinds.is_empty() || arguments.kinds.iter().any(|it| it == kind);
    let kinds = KINDS.into_iter().filter(is_wanted).filter_map(|kind| Some((kind, answer.kinds.get(kind)?)));
    let kinds: Vec<(&str, &KindVerdict)> = kinds.collect();
    let judged: Vec<&KindVerdict> = if arguments.kinds.is_empty() {
        answer.overall.iter().collect()
    } else {
        kinds.iter().map(|(_, it)| *it).collect()
    };
    let is_unfinished = is_unfinished(&answer, window);
    let mut shortfalls = judged.iter().flat_map(|verdict| &verdict.shortfalls);
    let has_passed = !(arguments.strict && is_unfinished || shortfalls.any(|it| fails(it, arguments.strict, window)));
    let json = json!({
        "names": names,
        "startTime": answer.start_time.as_ref().map(rfc3339),
        "endTime": answer.end_time.as_ref().map(rfc3339),
        "overall": answer.overall.as_ref().map(verdict_json),
        "kinds": Value::from_iter(kinds.iter().map(|(kind, verdict)| (*kind, verdict_json(verdict)))),
        "passed": has_passed,
    });
    let output = invocation.output;
    output
        .one(&Item { name: format!("market/{}", names.join(",")), json, cells: Vec::new() }, &text(output, &kinds))?;
    if arguments.strict && is_unfinished {
        output.progress("--strict fails: the period has not ended yet");
    }
    Ok(if has_passed { EXIT_OK } else { EXIT_FAILURE })
}

fn length_ms(shortfall: &Shortfall) -> u64 {
    unix_ms(shortfall.end_time).saturating_sub(unix_ms(shortfall.start_time))
}

/// Applies the rules that hold for a connector's periods.
fn fails(shortfall: &Shortfall, is_strict: bool, window: WindowKind) -> bool {
    match (shortfall.state.as_str(), shortfall.cause.as_str(), window) {
        ("gap", ..) => true,
        ("expired", ..) | (_, "not_started", WindowKind::Default) => false,
        (_, "not_recorded_yet", WindowKind::Default | WindowKind::UntilNow) => {
            is_strict && length_ms(shortfall) > UNRECORDED_MS_MAX
        }
        _ => is_strict,
    }
}

fn verdict_json(KindVerdict { shortfalls }: &KindVerdict) -> Value {
    let shortfall = |it: &Shortfall| {
        json!({
            "startTime": it.start_time.as_ref().map(rfc3339),
            "endTime": it.end_time.as_ref().map(rfc3339),
            "state": it.state,
            "cause": it.cause,
            "symbols": it.symbols,
            "sources": it.sources,
            "canImprove": it.can_improve,
        })
    };
    json!({
        "complete": shortfalls.is_empty(),
        "canImprove": shortfalls.iter().any(|it| it.can_improve),
        "shortfalls": Vec::from_iter(shortfalls.iter().map(shortfall)),
    })
}

fn text(output: Output, kinds: &[(&str, &KindVerdict)]) -> String {
    let shown_max = if output.format == Format::Wide { usize::MAX } else { SHOWN_MAX };
    let row = |kind: &str, it: &Shortfall| {
        let [from, to] = [it.start_time, it.end_time].map(|time| rfc3339(&time.unwrap_or_default()));
        let [symbols, sources] =
            [&it.symbols, &it.sources].map(|names| or_dash(&first_of(names.iter().cloned(), shown_max)));
        let note = if it.can_improve { "waiting may complete it" } else { "-" }.to_owned();
        let cells = vec![
            kind.to_owned(),
            from,
            to,
            length(length_ms(it)),
            it.state.clone(),
            or_dash(&it.cause),
            symbols,
            sources,
            note,
        ];
        Item { name: String::new(), json: Value::Null, cells }
    };
    let rows: Vec<Item> =
        kinds.iter().flat_map(|(kind, verdict)| verdict.shortfalls.iter().map(|it| row(kind, it))).collect();
    let table = if rows.is_empty() { String::new() } else { output.table(COLUMNS, &rows) };
    let summary =
        |(kind, KindVerdict { shortfalls }): &(&str, &KindVerdict)| match shortfalls.iter().any(|it| it.can_improve) {
            _ if shortfalls.is_empty() => format!("Summary: the {kind} are complete\n"),
            true => format!("Summary: the {kind} lack the periods above, and waiting may complete some\n"),
            false => format!("Summary: the {kind} lack the periods above, and waiting changes nothing\n"),
        };
    if output.headers { kinds.iter().map(summary).fold(table, |text, line| text + &line) } else { table }
}
