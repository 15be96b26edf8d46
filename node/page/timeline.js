// The complete periods and the gaps of a stream or a market, as a bar and a list.

import { h } from "./elements.js";
import { marked, millis, some, span, time } from "./words.js";

const GAPS_LISTED_MAX = 10;
const SYMBOLS_LISTED_MAX = 5;
// In percent of the timeline: a gap of a second must be visible in a day.
const GAP_WIDTH_MIN = 0.3;
const SVG = "http://www.w3.org/2000/svg";

/**
 * @typedef {object} Period
 * @property {string} state
 * @property {number} from_ms
 * @property {number} to_ms
 * @property {string} cause
 * @property {boolean} [ongoing]
 * @property {string[]} [symbols]
 * @property {string} [covers]
 * @property {boolean} [has_books]
 * @property {number | null} [books_valid_ms]
 * @property {string} [problem]
 * @property {number} [written]
 * @property {boolean} [expired]
 * @property {string} [unknown_reason]
 * @property {string[]} [fillable] The connectors of a market that have this gap and an archive.
 */

/** @typedef {{ from_ms: number, to_ms: number, periods: Period[], checkpoint_problem: string | null }} Covered */
/** @typedef {((gap: Period) => void) | null} Fill It is null if the user cannot fill the stream's gaps. */

/** @param {Period} period */
const isGap = (period) => period.state === "gap" || period.state === "filled";
/** @param {Period} period */
const cause = (period) => (period.cause === "unknown" ? "unknown cause" : period.cause.replaceAll("_", " ") || "filled from the archive");

/**
 * Joins gaps that overlap, because one outage can be reported several times. An entry has the cause of its first gap.
 * @param {Period[]} gaps
 */
function joined(gaps) {
  /** @type {(one?: string[], other?: string[]) => string[] | undefined} */
  const union = (one, other) => one && other && [...new Set([...one, ...other])];
  /** @type {Period[]} */
  const entries = [];
  for (const gap of [...gaps].sort((one, other) => one.from_ms - other.from_ms)) {
    const last = entries.at(-1);
    if (!last || gap.from_ms > last.to_ms) {
      entries.push({ ...gap });
      continue;
    }
    last.to_ms = Math.max(last.to_ms, gap.to_ms);
    last.symbols = last.symbols?.length && gap.symbols?.length ? union(last.symbols, gap.symbols) : [];
    last.fillable = union(last.fillable, gap.fillable);
    last.written = (last.written ?? 0) + (gap.written ?? 0);
    last.books_valid_ms = last.books_valid_ms && gap.books_valid_ms && Math.max(last.books_valid_ms, gap.books_valid_ms);
    last.has_books ||= gap.has_books;
    last.ongoing ||= gap.ongoing;
    last.problem ||= gap.problem;
  }
  return entries;
}

/**
 * @param {Covered} covered
 * @param {Fill} fill
 */
export function timeline({ periods, from_ms: fromMs, to_ms: toMs }, fill) {
  const lengthMs = Math.max(toMs - fromMs, 1);
  /** @param {string} state */
  const inState = (state) => periods.filter((period) => period.state === state);
  /** @param {string} state */
  const total = (state) => span(inState(state).reduce((sum, period) => sum + period.to_ms - period.from_ms, 0));
  const open = joined(inState("gap")).reverse();
  // An outage that is only partly filled is one open entry.
  const filled = joined(inState("filled")).filter((part) => open.every((gap) => gap.to_ms < part.from_ms || part.to_ms < gap.from_ms)).reverse();
  const openGaps = open.length;
  const bar = document.createElementNS(SVG, "svg");
  bar.setAttribute("role", "img");
  bar.setAttribute("aria-label", `Timeline with ${some(openGaps, "open gap")}`);
  // Gaps are drawn last, so that nothing hides them.
  bar.append(...["unknown", "complete", "filled", "gap"].flatMap(inState).map((period) => segment(period, fromMs, lengthMs)));
  const gaps = [...open, ...filled];
  return [
    bar,
    h("div", { class: "ends" }, time(fromMs), time(toMs)),
    h("p", { class: "legend" }, [
      marked("good", `complete for ${total("complete")}`),
      marked(openGaps > 0 ? "bad" : "good", some(openGaps, "open gap")),
      filled.length > 0 && marked("warn", some(filled.length, "filled gap")),
      marked("off", `unknown for ${total("unknown")}`),
    ]),
    periods.some((period) => period.expired) && h("p", {}, "Retention has removed records of a complete period."),
    gaps.length > 0 && h("ol", { class: "events" }, gaps.slice(0, GAPS_LISTED_MAX).map((gap) => line(gap, fill))),
    gaps.length > GAPS_LISTED_MAX && h("small", {}, "wsctl connector coverage lists the other gaps, and the offsets of all."),
  ];
}

/**
 * @param {Period} period
 * @param {number} fromMs
 * @param {number} lengthMs
 */
function segment(period, fromMs, lengthMs) {
  /** @param {number} atMs */
  const percent = (atMs) => (Math.max(0, atMs - fromMs) / lengthMs) * 100;
  const width = Math.max(percent(period.to_ms) - percent(period.from_ms), isGap(period) ? GAP_WIDTH_MIN : 0);
  const rect = document.createElementNS(SVG, "rect");
  // Gaps are taller, for those who do not see their colour.
  const vertical = isGap(period) ? { y: "0", height: "100%" } : { y: "25%", height: "50%" };
  const attributes = { class: period.state, x: `${Math.min(percent(period.from_ms), 100 - width)}%`, width: `${width}%`, ...vertical };
  for (const [key, value] of Object.entries(attributes)) rect.setAttribute(key, value);
  const title = document.createElementNS(SVG, "title");
  title.textContent = `${period.state} from ${new Date(period.from_ms).toISOString()} to ${new Date(period.to_ms).toISOString()}`;
  if (period.unknown_reason) title.textContent += `: ${period.unknown_reason.replaceAll("_", " ")}`;
  if (period.expired) title.textContent += "; retention has removed records";
  rect.append(title);
  return rect;
}

/**
 * @param {Period} gap
 * @param {Fill} fill
 */
function line(gap, fill) {
  const button = fill && gap.state === "gap" && !gap.ongoing && gap.fillable?.length !== 0 && [" ", h("button", { type: "button", class: "small", onclick: () => fill(gap) }, "Fill")];
  const kind = h("span", { class: `kind ${gap.state === "gap" ? "bad" : "warn"}` }, gap.state);
  return h("li", {}, time(gap.from_ms), " ", kind, " ", h("span", {}, `${millis(gap.to_ms - gap.from_ms)}: ${cause(gap)}`, details(gap)), button);
}

/** @param {Period} gap */
function details(gap) {
  const symbols = gap.symbols ?? [];
  const more = symbols.length > SYMBOLS_LISTED_MAX ? ` and ${symbols.length - SYMBOLS_LISTED_MAX} more` : "";
  const books = gap.books_valid_ms ? ["books are valid again from ", time(gap.books_valid_ms)] : gap.has_books && "books are not known to be valid again";
  const parts = [
    gap.ongoing && "it still lasts",
    symbols.length > 0 && `only ${symbols.slice(0, SYMBOLS_LISTED_MAX).join(", ")}${more}`,
    gap.covers && `covers ${gap.covers}`,
    gap.written && `${some(gap.written, "message")} written from the archive`,
    books,
    gap.problem,
  ];
  return parts.filter(Boolean).map((part) => ["; ", part]);
}
