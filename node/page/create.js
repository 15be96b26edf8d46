// The form that creates a connector, with the main keys of each class.

import { field, open } from "./dialog.js";
import { h } from "./elements.js";
import { ask, name } from "./node.js";

/** @typedef {[label: string, key: string, attributes: Record<string, any>, hint?: string]} Field */

const required = { required: true };
/** @type {Field[]} */
const DATABASE = [
  ["JDBC URL", "connection.url", { ...required, placeholder: "jdbc:postgresql://db.example/trades" }],
  ["User", "connection.user", {}],
  ["Password", "connection.password", { type: "password" }, "Preferably a reference, such as ${env:TWINFEED_SECRET_DB}."],
];
/** @type {Field[]} */
const FILE = [
  ["File", "file", required, "A path below the node's files.allow."],
  ["Node", "twinfeed.node", {}, "The node that has the file. Optional in a cluster of one node."],
];
/** @type {Field} */
const TOPICS = ["Topics", "topics", required, "Separated by commas."];

/** @type {Record<string, { title: string, purpose: string, fields: Field[] }>} */
const CLASSES = {
  "io.conduktor.connect.websocket.WebSocketSourceConnector": {
    title: "WebSocket feed to Kafka",
    purpose: "Two nodes will subscribe to the feed, and one of them will write each of its messages once to the topic.",
    fields: [
      ["WebSocket URL", "websocket.url", { ...required, placeholder: "wss://feed.example/ws" }],
      ["Second URL", "twinfeed.websocket.secondary.url", {}, "Optional: another endpoint of the same feed, for the secondary subscription."],
      ["Topic", "kafka.topic", required],
      ["Subscription message", "websocket.subscription.message", {}, "Optional: the message to send after connecting."],
    ],
  },
  "io.confluent.connect.jdbc.JdbcSinkConnector": {
    title: "Kafka to a database",
    purpose: "Each record of the topics is written once to a table.",
    fields: [TOPICS, ...DATABASE, ["Table", "table.name.format", { placeholder: "${topic}" }, "It must exist, unless you add auto.create=true."]],
  },
  "io.confluent.connect.jdbc.JdbcSourceConnector": {
    title: "Database to Kafka",
    purpose: "The rows of each table are written to the topic with its name.",
    fields: [
      ...DATABASE,
      ["Tables", "table.whitelist", {}, "Separated by commas. Default: all tables."],
      ["Mode", "mode", { ...required, value: "incrementing" }, "incrementing, timestamp, timestamp+incrementing or bulk."],
      ["Incrementing column", "incrementing.column.name", {}],
      ["Timestamp column", "timestamp.column.name", {}],
      ["Topic prefix", "topic.prefix", {}],
    ],
  },
  "org.apache.kafka.connect.file.FileStreamSourceConnector": {
    title: "File to Kafka",
    purpose: "Each line of the file is written once to the topic.",
    fields: [...FILE, ["Topic", "topic", required]],
  },
  "org.apache.kafka.connect.file.FileStreamSinkConnector": {
    title: "Kafka to a file",
    purpose: "Each record of the topics is appended once to the file, as a line.",
    fields: [TOPICS, ...FILE],
  },
};

export function create() {
  const options = Object.entries(CLASSES).map(([value, { title }]) => h("option", { value }, title));
  const kind = /** @type {HTMLSelectElement} */ (h("select", { id: "field-class", name: "connector.class" }, options));
  const ofClass = h("div", { class: "fields" });
  kind.onchange = () => {
    const { purpose, fields } = CLASSES[kind.value];
    ofClass.replaceChildren(...h("div", {}, h("small", {}, purpose), fields.map((one) => field(...one))).childNodes);
  };
  kind.dispatchEvent(new Event("change"));
  const content = [
    field("Name", "name", required),
    h("label", { for: kind.id }, "Kind"),
    kind,
    ofClass,
    field("Other keys", "others", { rows: 3, placeholder: "key=value" }, "One per line, as in Kafka Connect."),
  ];
  /** @param {FormData} form */
  const act = async (form) => {
    const made = await ask("../connectors", { method: "POST", body: { name: String(form.get("name")).trim(), config: configOf(form) } });
    location.hash = `#/streams/${name(made.name)}`;
    return `${made.name} is created.`;
  };
  return open({ title: "Create a connector", action: "Create", content, act });
}

/** @param {FormData} form */
function configOf(form) {
  /** @type {Record<string, string>} */
  const config = {};
  form.forEach((value, key) => {
    if (String(value).trim() && !["name", "others"].includes(key)) config[key] = String(value).trim();
  });
  for (const line of String(form.get("others")).split("\n").filter((text) => text.trim())) {
    const at = line.indexOf("=");
    if (at < 1) throw new Error(`“${line}” is not key=value`);
    config[line.slice(0, at).trim()] = line.slice(at + 1).trim();
  }
  return config;
}
