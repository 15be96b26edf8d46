// The overview's table of file and database connectors.

import { h } from "./elements.js";
import { name } from "./node.js";
import { count, rate, state } from "./words.js";

const SVG = "http://www.w3.org/2000/svg";
// One sample is taken each second.
const SAMPLES_MAX = 60;

/**
 * @typedef {object} Connector
 * @property {string} name
 * @property {string} class
 * @property {string} state
 * @property {string} topic
 * @property {string} message
 * @property {string} note
 * @property {number} rate
 * @property {number | null} lag
 * @property {{ node: string }[]} tasks
 */

const COLUMNS = [["Connector"], ["State"], ["Class", "wide"], ["Topics", "wide"], ["Node"], ["Rate/s", "number"], ["Lag", "number"]];

/**
 * The recent lags of the connectors that are shown.
 * @type {Map<string, number[]>}
 */
let lags = new Map();

/** @param {Connector[]} connectors */
export function tasks(connectors) {
  lags = new Map(connectors.map(({ name, lag }) => [name, lag === null ? [] : [...(lags.get(name) ?? []), lag].slice(-SAMPLES_MAX)]));
  if (connectors.length === 0) return h("p", { class: "empty" }, "No matching connectors.");
  const titles = COLUMNS.map(([title, kind]) => h("th", { scope: "col", class: kind }, title));
  return h("table", { class: "tasks" }, h("thead", {}, h("tr", {}, titles)), h("tbody", {}, connectors.map(row)));
}

/** @param {Connector} connector */
function row(connector) {
  const nodes = new Set(connector.tasks.map((task) => task.node).filter(Boolean));
  const reason = connector.message || connector.note;
  return h("tr", { "data-key": connector.name }, [
    h("th", { scope: "row" }, h("a", { href: `#/streams/${name(connector.name)}` }, connector.name), reason && h("small", {}, reason)),
    h("td", {}, state(connector)),
    h("td", { class: "wide" }, connector.class),
    h("td", { class: "wide topics" }, connector.topic.replaceAll(",", ", ") || "–"),
    h("td", {}, [...nodes].sort().join(", ") || "–"),
    h("td", { class: "number" }, connector.state === "running" ? rate(connector.rate) : "–"),
    h("td", { class: "number" }, connector.lag === null ? "–" : [sparkline(lags.get(connector.name) ?? []), count(connector.lag)]),
  ]);
}

/**
 * Draws the lag of the last minute, scaled to its maximum.
 * @param {number[]} samples
 */
function sparkline(samples) {
  const [chart, line] = [document.createElementNS(SVG, "svg"), document.createElementNS(SVG, "polyline")];
  const highest = Math.max(1, ...samples);
  line.setAttribute("points", samples.map((lag, at) => `${SAMPLES_MAX - samples.length + at},${15 - (14 * lag) / highest}`).join(" "));
  chart.setAttribute("class", "sparkline wide");
  chart.setAttribute("viewBox", `0 0 ${SAMPLES_MAX} 16`);
  chart.setAttribute("aria-hidden", "true");
  chart.append(line);
  return chart;
}
