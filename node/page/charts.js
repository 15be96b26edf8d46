// Lines over time: what this page has seen since it was opened. Nodes keep no history; Prometheus does.

import { h, show } from "./elements.js";
import { plot } from "./plot.js";

const SAMPLES_MAX = 600;
// After a longer pause there is no line: nobody has looked.
const PAUSE_S = 5;

export class Chart {
  #title;
  #describe;
  #lines;
  #samples = [];
  #box;

  /** `describe` makes a text of the present values, one for each of `lines`: names of colours. */
  constructor(figure, title, lines, describe) {
    this.#title = h("figcaption");
    this.#describe = (values) => [title, " ", h("b", {}, describe(values))];
    this.#box = h("div", { role: "img", "aria-label": `${title}, over the last minutes` });
    this.#lines = lines;
    figure.replaceChildren(this.#title, this.#box);
    this.#draw();
    new ResizeObserver(() => this.#draw()).observe(figure);
  }

  add(atMs, values) {
    show(this.#title, this.#describe(values));
    const at = atMs / 1000;
    const last = this.#samples.at(-1)?.at;
    if (at <= last) return;
    if (at - last > PAUSE_S) this.#push(last + 1, values.map(() => null));
    this.#push(at, values);
    this.#draw();
  }

  /** Something else is shown from now on. */
  clear() {
    this.#samples = [];
    this.#draw();
  }

  #push(at, values) {
    this.#samples.push({ at, values });
    if (this.#samples.length > SAMPLES_MAX) this.#samples.shift();
  }

  #draw() {
    this.#box.replaceChildren(plot(this.#samples, this.#lines, this.#box.clientWidth));
  }
}
