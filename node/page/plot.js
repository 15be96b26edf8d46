// Draws time series as SVG: a grid, both axes and one path for each series.

/** @typedef {{ at: number, values: (number | null)[] }} Sample Seconds since 1970, and one value for each series; null breaks its line. */

const HEIGHT = 96;
const MARGIN = { top: 6, right: 28, bottom: 18, left: 44 };
// The first minute fills the chart from the right.
const SPAN_S_MIN = 60;
const TIME_STEPS_S = [10, 30, 60, 120, 300, 600, 1800, 3600];
// Pixels between two labels.
const TIME_SPACE = 70;
const VALUE_SPACE = 28;

const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {(Node | string)[]} children
 * @returns {SVGElement}
 */
function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/**
 * The multiples of `step` between `min` and `max`.
 * @param {number} min
 * @param {number} max
 * @param {number} step
 * @returns {number[]}
 */
function ticks(min, max, step) {
  const first = Math.ceil(min / step);
  return Array.from({ length: Math.floor(max / step) - first + 1 }, (_, n) => (first + n) * step);
}

/**
 * The smallest round step that is at least `min`.
 * @param {number} min
 * @returns {number}
 */
function roundStep(min) {
  const power = 10 ** Math.floor(Math.log10(min));
  return power * ([1, 2, 5].find((factor) => factor * power >= min) ?? 10);
}

/**
 * @param {Sample[]} samples Oldest first.
 * @param {string[]} colours The CSS variable with the colour of each series.
 * @param {number} width In pixels.
 * @returns {SVGElement}
 */
export function plot(samples, colours, width) {
  const [left, right, top, bottom] = [MARGIN.left, width - MARGIN.right, MARGIN.top, HEIGHT - MARGIN.bottom];
  const chart = svg("svg", { class: "plot", height: HEIGHT, "aria-hidden": "true" });
  const end = samples.at(-1)?.at;
  if (end === undefined || right <= left) return chart;

  const start = Math.min(samples[0].at, end - SPAN_S_MIN);
  const highest = Math.max(...samples.flatMap(({ values }) => values.map((value) => value ?? 0)));
  const ceiling = highest > 0 ? highest * 1.15 : 1;
  const x = (/** @type {number} */ at) => left + ((at - start) / (end - start)) * (right - left);
  const y = (/** @type {number} */ value) => bottom - (value / ceiling) * (bottom - top);

  // Labels have one decimal, so a smaller step would repeat them.
  for (const value of ticks(0, ceiling, roundStep(Math.max(0.1, (ceiling * VALUE_SPACE) / (bottom - top))))) {
    chart.append(
      svg("line", { x1: left, x2: right, y1: y(value), y2: y(value) }),
      svg("text", { x: left - 4, y: y(value) + 4, "text-anchor": "end" }, compact.format(value)),
    );
  }
  const timeStep = TIME_STEPS_S.find((step) => x(start + step) - left >= TIME_SPACE) ?? end - start;
  // The first tenth has no label, which would collide with those of the values.
  for (const at of ticks(start + (end - start) / 10, end, timeStep)) {
    const time = new Date(at * 1000).toLocaleTimeString("en-GB");
    chart.append(svg("text", { x: x(at), y: HEIGHT - 3, "text-anchor": "middle" }, time));
  }
  colours.forEach((colour, series) => {
    const points = samples.map(({ at, values }, n) => {
      const value = values[series];
      const continues = samples[n - 1]?.values[series] != null;
      return value == null ? "" : `${continues ? "L" : "M"}${x(at).toFixed(1)} ${y(value).toFixed(1)}`;
    });
    const path = svg("path", { d: points.join("") });
    path.style.stroke = `var(${colour})`;
    chart.append(path);
  });
  return chart;
}
