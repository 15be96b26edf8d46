// A stream's coverage by day. Days are in UTC, like those of `twinfeed export --date`.

import { h } from "./elements.js";
import { marked } from "./words.js";

export const DAY_MS = 86_400_000;
const WEEKDAYS = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
const dayName = new Intl.DateTimeFormat("en-GB", { day: "numeric", month: "short", timeZone: "UTC" });

/** @param {number} atMs */
export const dateOf = (atMs) => new Date(atMs).toISOString().slice(0, 10);
/** @param {number} atMs */
export const mondayOf = (atMs) => atMs - (atMs % DAY_MS) - ((new Date(atMs).getUTCDay() + 6) % 7) * DAY_MS;

/**
 * Returns the worst that is true of a day. Only a whole day with evidence throughout is called complete.
 * @param {import("./timeline.js").Covered} covered
 * @param {number} dayMs
 * @returns {["good" | "warn" | "bad" | "off", string]}
 */
export function verdict({ periods, from_ms, to_ms }, dayMs) {
  const ofDay = periods.filter((period) => period.from_ms < dayMs + DAY_MS && Math.max(period.to_ms, period.from_ms + 1) > dayMs);
  /** @param {string} word */
  const has = (word) => ofDay.some((period) => period.state === word || period.unknown_reason === word);
  if (has("gap")) return ["bad", "gap"];
  if (has("no_evidence") || !(has("complete") || has("filled"))) return ["off", "unknown"];
  if (ofDay.some((period) => period.expired)) return ["off", "expired"];
  if (from_ms > dayMs || has("not_started")) return ["off", "partial"];
  const soFar = to_ms < dayMs + DAY_MS || has("unknown") ? " so far" : "";
  return has("filled") ? ["warn", `filled${soFar}`] : ["good", `complete${soFar}`];
}

/**
 * @param {import("./timeline.js").Covered} covered
 * @param {number | null} chosenMs
 * @param {(dayMs: number) => void} choose
 */
export function calendar(covered, chosenMs, choose) {
  const cells = WEEKDAYS.map((weekday) => h("small", { "aria-hidden": "true" }, weekday));
  for (let dayMs = mondayOf(covered.from_ms); dayMs < covered.to_ms; dayMs += DAY_MS) {
    const [level, word] = verdict(covered, dayMs);
    const attributes = { type: "button", class: level, "data-key": dateOf(dayMs), "aria-pressed": String(dayMs === chosenMs), onclick: () => choose(dayMs) };
    cells.push(dayMs + DAY_MS <= covered.from_ms ? h("span") : h("button", attributes, dayName.format(dayMs), " ", marked(level, h("span", { class: "word" }, word))));
  }
  return h("div", { class: "calendar", role: "group", "aria-label": "Days in UTC" }, cells);
}
