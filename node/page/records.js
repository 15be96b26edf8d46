// A dialog with the newest records of a connector's topics, or with its newest dead letters.

import { messageOf, open } from "./dialog.js";
import { h, show } from "./elements.js";
import { ask, name } from "./node.js";
import { time } from "./words.js";

/** @typedef {{ topic: string, partition: number, offset: number, at_ms: number | null, key: string | null, value: string | null, error: string | null }} KafkaRecord */

/**
 * @param {{ name: string }} connector
 * @param {boolean} isDeadLetters
 */
export function records(connector, isDeadLetters) {
  const box = h("div", { class: "records", tabindex: "0", role: "region", "aria-label": "Records" }, "Reading from Kafka …");
  ask(`api/streams/${name(connector.name)}/${isDeadLetters ? "dead-letters" : "records"}`).then(
    (answer) => show(box, answer.records.length > 0 ? h("ol", { class: "events" }, answer.records.map(entry)) : "No recent records."),
    (error) => show(box, h("p", { class: "refusal" }, messageOf(error))),
  );
  return open({ title: `Newest ${isDeadLetters ? "dead letters" : "messages"} of ${connector.name}`, content: box, wide: true });
}

/** @param {KafkaRecord} record */
function entry({ topic, partition, offset, at_ms, key, value, error }) {
  const isDate = at_ms !== null && !Number.isNaN(new Date(at_ms).getTime());
  return h("li", {}, [
    h("small", {}, isDate && [time(at_ms), " "], `${topic}-${partition} at offset ${offset}`, key !== null && `, key ${key}`),
    h("code", {}, value ?? "(no value)"),
    error !== null && h("p", { class: "refusal" }, error),
  ]);
}
