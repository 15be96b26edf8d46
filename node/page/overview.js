// The first page: the cluster, what is wrong, and the streams, fifty at a time.

import { Chart } from "./charts.js";
import { create } from "./create.js";
import * as dialogs from "./dialogs.js";
import { h, show } from "./elements.js";
import { Events } from "./events.js";
import { marketRow, openGaps } from "./markets.js";
import { ask, name } from "./node.js";
import { tasks } from "./tasks.js";
import { look } from "./watch.js";
import { count, marked, percent, rate, redundancy, silence, some, span, state } from "./words.js";

const at = (id) => document.getElementById(id);
const form = at("wanted");

// Of the list: what the address of the page does not say is as the node has it.
const wanted = { sort: "state", reverse: false, page: 0, task_page: 0, tasks_apart: true, markets_apart: true, market: "" };

const COLUMNS = [
  { sort: "name", title: "Stream" },
  { sort: "state", title: "State" },
  { title: "Redundancy" },
  { title: "Primary", wide: true },
  { title: "Secondary", wide: true },
  { sort: "rate", title: "Rate/s", number: true },
  { sort: "copies", title: "Copies", number: true, wide: true, hint: "Share of the received frames that were duplicates" },
  { sort: "skew", title: "Skew", number: true, wide: true, hint: "Usual delay between the two copies of a message" },
  { sort: "waiting", title: "Waiting", number: true, hint: "Records waiting for Kafka" },
  { sort: "silence", title: "Silent", number: true, wide: true, hint: "Time since the last message on any subscription" },
];

let charts;
let events;

export function asked(signal) {
  const query = new URLSearchParams({ ...wanted, search: form.elements.search.value, show: form.elements.show.value });
  return ask(`api/status?${query}`, { signal });
}

export function told(answer) {
  const { head, totals } = answer;
  charts ??= {
    rate: new Chart(at("cluster-rate"), "Written", ["--accent"], ([value]) => `${rate(value)} /s`),
    waiting: new Chart(at("cluster-waiting"), "Waiting for Kafka", ["--accent"], ([value]) => some(value, "record")),
  };
  events ??= new Events(at("events"), at("events-filter"), at("takeovers"));
  charts.rate.add(head.now_ms, [totals.rate]);
  charts.waiting.add(head.now_ms, [totals.waiting]);
  events.follow(head.events, head.node);
  show(at("problems"), problems(answer), openGaps(answer.gaps, totals.open_gaps));
  show(at("nodes"), nodes(head));
  show(at("found"), found(answer));
  show(at("streams"), streams(answer));
  show(at("pages"), pages(answer, "page"));
  at("task-section").hidden = totals.tasks === 0;
  show(at("tasks"), tasks(answer.tasks.rows));
  show(at("task-pages"), pages(answer.tasks, "task_page"));
  at("create").hidden = head.caller.role === "read";
}

function problems({ problems }) {
  return problems.length > 0 && h("ul", { class: "problems" }, problems.map((text) => h("li", {}, marked("bad", text))));
}

function nodes({ members, leader, caller }) {
  const mayMove = caller.role !== "read" && caller.connectors === "";
  const action = (node) => {
    const [text, act] = node.draining ? ["Undrain", () => dialogs.undrain(node)] : ["Drain", () => dialogs.drain(node, members)];
    return h("button", { type: "button", class: "small", "aria-label": `${text} ${node.name}`, onclick: act }, text);
  };
  const row = (node) => {
    const said = node.unknown ? marked("warn", "unknown") : !node.up ? marked("bad", `down for ${span(node.last_contact_ms)}`) : node.draining ? marked("off", "draining") : marked("good", node.role);
    return h("tr", { "data-key": node.name }, [
      h("th", { scope: "row" }, node.name),
      h("td", {}, said),
      h("td", { class: "number", title: "Raft log entries that the leader has and this node has not applied" }, node.up && leader ? count(node.lag) : "–"),
      h("td", { class: "number" }, count(node.owned)),
      h("td", { class: "number" }, count(node.standing_by)),
      mayMove && h("td", { class: "actions" }, action(node)),
    ]);
  };
  const titles = ["Node", "State", "Lag", "Owned", "Standby"];
  const head = titles.map((title, column) => h("th", { scope: "col", class: column > 1 && "number" }, title));
  return h("table", {}, h("thead", {}, h("tr", {}, head, mayMove && h("td"))), h("tbody", {}, members.map(row)));
}

function found({ found: streams, tasks, markets, totals }) {
  const found = markets.reduce((sum, market) => sum + market.totals.streams, streams + tasks.found);
  const trouble = () => want({ page: 0 }, "trouble");
  return [
    found === totals.streams ? count(found) : `${count(found)} of ${count(totals.streams)}`,
    totals.troubled > 0 && [", ", h("button", { class: "link", type: "button", onclick: trouble }, `${count(totals.troubled)} with problems`)],
  ];
}

function streams({ streams, markets, page, head, totals }) {
  if (totals.streams === 0) return h("p", { class: "empty" }, "No connectors yet.");
  if (totals.streams === totals.tasks) return null;
  if (streams.length + markets.length === 0) return h("p", { class: "empty" }, "No matching streams.");
  const group = (market) => [marketRow(market, () => want({ market: wanted.market === market.name ? "" : market.name })), market.members.map((stream) => row(stream, head.now_ms, "member"))];
  const rows = [page === 0 && markets.map(group), streams.map((stream) => row(stream, head.now_ms))];
  return h("table", { class: "streams" }, h("thead", {}, h("tr", {}, COLUMNS.map(heading))), h("tbody", {}, rows));
}

function heading({ sort, title, number, wide, hint }) {
  const names = { scope: "col", class: [number && "number", wide && "wide"].filter(Boolean).join(" "), title: hint };
  if (!sort) return h("th", names, title);
  const isSorted = wanted.sort === sort;
  // Names and states begin with the first, numbers with the largest.
  const isDown = Boolean(number) !== wanted.reverse;
  const act = () => want({ sort, reverse: isSorted && !wanted.reverse, page: 0 });
  const sorted = isSorted && { "aria-sort": isDown ? "descending" : "ascending" };
  return h("th", { ...names, ...sorted }, h("button", { type: "button", class: "sort", onclick: act }, title, isSorted && h("span", { "aria-hidden": "true" }, isDown ? " ↓" : " ↑")));
}

function row(stream, nowMs, kind) {
  const { level, word, text } = redundancy(stream);
  const silent = silence(stream, nowMs);
  const said = stream.message || stream.note || stream.history?.[0];
  const runs = stream.state === "running";
  const waiting = stream.state === "unknown" ? null : stream.waiting;
  const line = (role) => {
    const subscription = stream.subscriptions.find((line) => line.role === role);
    if (!subscription || ["paused", "stopped"].includes(stream.state)) return "–";
    if (subscription.unknown) return marked("warn", `${subscription.node}: unknown`);
    const unseen = h("span", { class: "unseen" }, subscription.connected ? " connected" : " not connected");
    return [marked(subscription.connected ? "good" : "bad", subscription.node), unseen];
  };
  return h("tr", { "data-key": stream.name, class: kind }, [
    h("th", { scope: "row" }, h("a", { href: `#/streams/${name(stream.name)}` }, stream.name), said && h("small", {}, said)),
    h("td", {}, state(stream)),
    h("td", { title: text }, marked(level, word)),
    h("td", { class: "wide" }, line("primary")),
    h("td", { class: "wide" }, line("secondary")),
    h("td", { class: "number" }, runs ? rate(stream.rate) : "–"),
    h("td", { class: "number wide" }, stream.received ? percent(stream.copies / stream.received) : "–"),
    h("td", { class: "number wide" }, runs ? `${stream.skew_ms} ms` : "–"),
    h("td", { class: "number" }, waiting === null ? "–" : count(waiting)),
    h("td", { class: "number wide" }, silent === null ? "–" : span(silent)),
  ]);
}

function pages({ page, pages }, key) {
  if (pages === 1) return null;
  const turn = (text, to) => h("button", { type: "button", disabled: to < 0 || to >= pages, onclick: () => want({ [key]: to }) }, text);
  return [turn("Previous", page - 1), h("span", {}, `Page ${page + 1} of ${pages}`), turn("Next", page + 1)];
}

function want(change, kind) {
  Object.assign(wanted, change);
  if (kind) form.elements.show.value = kind;
  look();
}

form.addEventListener("submit", (event) => event.preventDefault());
form.addEventListener("input", () => want({ page: 0, task_page: 0 }));
at("create").addEventListener("click", create);
