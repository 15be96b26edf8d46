// A dialog with the newest records of a connector, or with its newest dead letters.

import { messageOf, open } from "./dialog.js";
import { h, show } from "./elements.js";
import { ask, name } from "./node.js";
import { time } from "./words.js";

/** @typedef {{ topic: string, partition: number, offset: number, at_ms: number | null, key: string | null, value: string | null, error: string | null, stamp: Stamp | null, headers: [string, string | null][] }} KafkaRecord */
/** @typedef {{ kind: string, epoch: number, sequence: number, received_ms: number, complete_through_ms: number | null }} Stamp The header `tf`. */

/** A string, a short list without nested values, or a piece of JSON's punctuation. */
const TOKENS = /"(?:[^"\\]|\\.)*"?|\[(?:"[^"\\]{0,40}"|[^"[\]{}]){0,40}\]|\{\}|[[\]{},:]|\s+/g;
const INDENT_MAX = 10;

/**
 * @param {{ name: string }} connector
 * @param {boolean} isDeadLetters
 */
export function records(connector, isDeadLetters) {
  const box = h("div", { class: "records", tabindex: "0", role: "region", "aria-label": "Records" }, "Reading from Kafka …");
  ask(`api/streams/${name(connector.name)}/${isDeadLetters ? "dead-letters" : "records"}`).then(
    (answer) => show(box, answer.records.length > 0 ? h("ol", { class: "events" }, answer.records.map(entry)) : "It has no records among the newest of its topics."),
    (error) => show(box, h("p", { class: "refusal" }, messageOf(error))),
  );
  return open({ title: `Newest ${isDeadLetters ? "dead letters" : "messages"} of ${connector.name}`, content: box, wide: true });
}

/** @param {KafkaRecord} record */
function entry({ topic, partition, offset, at_ms, key, value, error, stamp, headers }) {
  return h("li", {}, [
    h("small", {}, isDate(at_ms) && [time(at_ms), " "], `${topic}-${partition} at offset ${offset}`, key !== null && `, key ${key}`),
    stamp && h("small", {}, decoded(stamp)),
    headers.map(([header, text]) => h("small", {}, `${header}: ${text ?? "(no value)"}`)),
    h("code", {}, value === null ? "(no value)" : formatted(value)),
    error !== null && h("p", { class: "refusal" }, error),
  ]);
}

/**
 * @param {number | null} atMs
 * @returns {atMs is number}
 */
const isDate = (atMs) => atMs !== null && !Number.isNaN(new Date(atMs).getTime());

/** @param {Stamp} stamp */
function decoded({ kind, epoch, sequence, received_ms, complete_through_ms: throughMs }) {
  return [h("b", {}, kind), `, epoch ${epoch}, sequence ${sequence}, received `, time(received_ms), isDate(throughMs) && [", complete through ", time(throughMs)]];
}

/**
 * Indents JSON. It works on the text, because parsing would round large integers. Other text, or JSON that is cut, stays as it is.
 * @param {string} text
 */
function formatted(text) {
  try {
    JSON.parse(text);
  } catch {
    return text;
  }
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, INDENT_MAX))}`;
  return text.replace(TOKENS, (token) => {
    const [opens, closes] = [["[", "{"].includes(token), ["]", "}"].includes(token)];
    depth += Number(opens) - Number(closes);
    if (closes) return newLine() + token;
    if (opens || token === ",") return token + newLine();
    return token === ":" ? ": " : token.trim();
  });
}
