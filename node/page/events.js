// What has happened: the log of events and the takeovers in it, read again when the node has heard of new ones.

import { h, show } from "./elements.js";
import { ask, name } from "./node.js";
import { millis, some, time } from "./words.js";

const BAD = ["gap", "writer.failed", "task.failed", "record.rejected", "subscription.gave_up", "node.down", "events.forgotten"];
const WARN = ["at_risk", "subscription.lost", "subscription.refused", "writer.trouble", "task.waiting", "writer.interrupted", "line.behind", "line.excluded", "feeds.differ", "stream.apart", "audit.denied", "certificate.refused", "certificate.expires"];
const REASONS = { owner_dead: "the owner did not respond", cannot_deliver: "the owner could not write", requested: "a planned move" };

/** Events of one stream, or of everything, in a list that is kept up to date. */
export class Events {
  #list;
  #takeovers;
  #stream;
  #heard;
  #filter;

  constructor(list, filter, takeovers) {
    this.#filter = filter;
    filter.addEventListener("input", () => dispatchEvent(new Event("clusterchange")));
    this.#list = list;
    this.#takeovers = takeovers;
  }

  /** `heard` moves with every event that the node hears of; it begins anew with the node. */
  async follow(heard, node, stream = "") {
    if (this.#stream !== stream) this.#filter.value = "";
    const search = this.#filter.value;
    const now = `${node} ${heard} ${search}`;
    if (this.#heard === now && this.#stream === stream) return;
    if (this.#stream !== stream) show(this.#list);
    [this.#heard, this.#stream] = [now, stream];
    try {
      const { events, takeovers } = await ask(`api/events?connector=${name(stream)}&search=${name(search)}`);
      if (this.#stream !== stream || this.#filter.value !== search) return;
      show(this.#list, events.length ? h("ol", { class: "events" }, events.map((event) => line(event, stream))) : search ? "No matching events." : "No events yet.");
      if (this.#takeovers) show(this.#takeovers, takeovers.length ? h("ol", { class: "events" }, takeovers.map(takeover)) : "No recent takeovers.");
    } catch {
      // Whoever watches the node says what is the matter with it.
      this.#heard = undefined;
    }
  }
}

function line(event, stream) {
  const level = BAD.includes(event.kind) ? "bad" : WARN.includes(event.kind) ? "warn" : "";
  const about = event.connector && event.connector !== stream && h("a", { href: `#/streams/${name(event.connector)}` }, event.connector);
  return h("li", {}, time(event.at_ms), " ", h("span", { class: `kind ${level}` }, event.kind), " ", event.node && h("span", { class: "at" }, event.node, " "), about, about && " ", h("span", {}, event.message));
}

function takeover({ at_ms, node, streams, stream, reason, longest_ms }) {
  const what = streams === 1 ? h("a", { href: `#/streams/${name(stream)}` }, stream) : some(streams, "stream");
  const took = streams === 1 ? " in " : ", the slowest in ";
  const title = "Time from assigning the new owner to its first delivery";
  return h("li", {}, time(at_ms), " ", h("b", {}, node), " took over ", what, took, h("b", { title }, millis(longest_ms)), ": ", REASONS[reason] ?? reason);
}
