// The coverage of a stream or a market: a calendar, and the timeline of a day or a recent period. The node searches Kafka for them, so they are read rarely.

import { DAY_MS, calendar, dateOf, mondayOf } from "./calendar.js";
import { messageOf, open } from "./dialog.js";
import { h, show } from "./elements.js";
import { ask, name } from "./node.js";
import { timeline } from "./timeline.js";
import { marked, some, time } from "./words.js";

const REFRESH_MS = 30_000;
const PROGRESS_MS = 1000;
const WEEK_MS = 7 * DAY_MS;
const PAGE_MS = 5 * WEEK_MS;

/** @typedef {import("./timeline.js").Covered} Covered */

export class Coverage {
  #collection;
  #kind;
  #days;
  #box;
  #select;
  #dayOption = h("option", { value: "day", hidden: true });
  #stream = { name: "", created_ms: 0, open_gaps: 0 };
  #mayFill = false;
  #nowMs = 0;
  /** The calendar's page, counted back from today's. */
  #page = 0;
  /** @type {number | null} */
  #dayMs = null;
  #request = new AbortController();
  #nextAt = 0;

  /**
   * @param {"streams" | "markets"} collection
   * @param {HTMLElement} days
   * @param {HTMLElement} box
   * @param {HTMLSelectElement} select Chooses the length of the timeline, in seconds.
   * @param {HTMLSelectElement} [kind] Chooses a market's kind of message.
   */
  constructor(collection, days, box, select, kind) {
    this.#collection = collection;
    this.#kind = kind;
    kind?.addEventListener("change", () => this.#choose(this.#dayMs));
    this.#days = days;
    this.#box = box;
    this.#select = select;
    select.append(this.#dayOption);
    select.addEventListener("change", () => this.#choose(null));
  }

  /**
   * Shows this stream, and reads its coverage again if that is due or its gaps have changed.
   * @param {{ name: string, created_ms: number, open_gaps: number }} stream
   * @param {number} nowMs
   * @param {boolean} mayFill
   */
  follow(stream, nowMs, mayFill) {
    const before = this.#stream;
    [this.#stream, this.#nowMs, this.#mayFill] = [stream, nowMs, mayFill];
    if (before.name !== stream.name || before.created_ms !== stream.created_ms) {
      this.#page = 0;
      show(this.#days);
      this.#choose(null);
    } else if (Date.now() >= this.#nextAt || (before.open_gaps !== stream.open_gaps && this.#nextAt < Infinity)) {
      this.#read();
    }
  }

  /** @param {number | null} dayMs */
  #choose(dayMs) {
    this.#dayMs = dayMs;
    if (dayMs !== null) {
      show(this.#dayOption, `${dateOf(dayMs)} (UTC)`);
      this.#select.value = "day";
    } else if (this.#select.value === "day") {
      this.#select.value = String(DAY_MS / 1000);
    }
    show(this.#box, h("p", { class: "empty" }, "Reading the topics …"));
    this.#read();
  }

  async #read() {
    this.#request.abort();
    this.#request = new AbortController();
    const { signal } = this.#request;
    this.#nextAt = Infinity;
    /** @type {(box: HTMLElement, query: string, draw: (covered: Covered) => any) => Promise<void>} */
    const load = async (box, query, draw) => {
      const content = await ask(`api/${this.#collection}/${name(this.#stream.name)}/coverage?${query}&since_creation=true&kind=${this.#kind?.value ?? ""}`, { signal }).then(draw, (error) => warning(`The coverage cannot be read: ${messageOf(error)}.`));
      if (!signal.aborted) show(box, content);
    };
    const period = this.#dayMs === null ? `seconds=${this.#select.value}` : `from_ms=${this.#dayMs}&to_ms=${this.#dayMs + DAY_MS}`;
    const endMs = mondayOf(this.#nowMs) + WEEK_MS - this.#page * PAGE_MS;
    await Promise.all([load(this.#box, period, (it) => this.#timeline(it)), load(this.#days, `from_ms=${endMs - PAGE_MS}&to_ms=${endMs}`, (it) => this.#calendar(it))]);
    if (!signal.aborted) this.#nextAt = Date.now() + REFRESH_MS;
  }

  /** @param {Covered} covered */
  #timeline(covered) {
    const problem = covered.checkpoint_problem;
    return [timeline(covered, this.#mayFill ? (gap) => this.#fill(gap) : null), problem && warning(`Only the records' headers were read: ${problem}.`)];
  }

  /** @param {Covered} covered */
  #calendar(covered) {
    /** @type {(label: string, pages: number) => HTMLElement} */
    const turn = (label, pages) => {
      const page = this.#page + pages;
      const onclick = () => {
        this.#page = page;
        this.#read();
      };
      return h("button", { type: "button", class: "small", "data-key": label, onclick }, label);
    };
    const turns = [covered.from_ms > this.#stream.created_ms && turn("Earlier", 1), this.#page > 0 && turn("Later", -1)];
    return [calendar(covered, this.#dayMs, (dayMs) => this.#choose(dayMs)), h("p", { class: "legend" }, turns)];
  }

  /** @param {import("./timeline.js").Period} gap */
  #fill({ from_ms, to_ms, fillable }) {
    const streams = fillable ?? [this.#stream.name];
    const progress = h("p", { role: "status" });
    const act = async () => {
      const counts = [];
      for (const stream of streams) {
        const timer = setInterval(() => showProgress(progress, stream), PROGRESS_MS);
        show(progress, `Filling ${stream} …`);
        const filling = ask(`api/streams/${name(stream)}/backfill?from_ms=${from_ms}&to_ms=${Math.max(to_ms, from_ms + 1)}`, { method: "POST" });
        const end = () => {
          clearInterval(timer);
          show(progress);
        };
        counts.push((await filling.finally(end)).written);
      }
      this.#read();
      const written = counts.reduce((sum, one) => sum + one, 0);
      return counts.includes(null) ? `The fill of ${this.#stream.name} goes on, and its status shows the progress.` : `${some(written, "message")} written from the archive.`;
    };
    const content = h("p", {}, "The owner asks the archive for the messages from ", time(from_ms), " to ", time(to_ms), ", and writes those that the topic lacks.");
    return open({ title: `Fill a gap of ${this.#stream.name}?`, action: "Fill", content: [content, progress], act });
  }
}

/**
 * Shows what a stream's status says about its fill, unless the fill has ended meanwhile.
 * @param {HTMLElement} progress
 * @param {string} stream
 */
async function showProgress(progress, stream) {
  /** @type {string | null} */
  const note = await ask(`api/streams/${name(stream)}`).then((answer) => answer.stream.fill, () => null);
  if (note && progress.textContent) show(progress, `${stream}: ${note}`);
}

/** @param {string} text */
const warning = (text) => h("p", {}, marked("warn", h("span", {}, text)));
