// The dialogs that edit a connector's configuration and its offsets, stop it, and delete it.

import { field, messageOf, open } from "./dialog.js";
import { escaped, h, show } from "./elements.js";
import { configForm } from "./form.js";
import { ask, askText, name } from "./node.js";
import { marked } from "./words.js";

/** @typedef {{ name: string, class: string, state: string, etag: string, tasks: object[] }} Connector */
/** @typedef {{ key: string, before: string | null, after: string | null }} Change */

/**
 * The first confirmation validates the form and shows what would change. The second applies it, unless it was edited since.
 * @param {Connector} connector
 * @param {Record<string, string>} config
 */
export function edit(connector, config) {
  const form = configForm(connector.class, config);
  const hint = h("small", {}, "Empty a field to remove its key. A value with [hidden] keeps its secret as long as you leave it unchanged.");
  const review = h("div", { class: "fields", role: "status" });
  let isReviewed = false;
  /** @type {NonNullable<import("./dialog.js").Dialog["act"]>} */
  const act = async (_, button) => {
    const body = { config: form.read(), etag: connector.etag, is_dry_run: !isReviewed };
    const plan = await ask(`api/streams/${name(connector.name)}/config`, { method: "POST", body });
    if (!body.is_dry_run) return `${connector.name} is configured.`;
    if (JSON.stringify(form.read()) !== JSON.stringify(body.config)) return;
    show(review, changes(plan.changes), h("p", {}, h("b", {}, plan.effect)), plan.warnings.map((/** @type {string} */ it) => marked("warn", h("span", {}, it))));
    isReviewed = plan.changes.length > 0;
    show(button, isReviewed ? "Apply" : "Review");
    review.scrollIntoView({ block: "center" });
    form.element.oninput = () => {
      isReviewed = false;
      show(review);
      show(button, "Review");
    };
  };
  return open({ title: `Edit ${connector.name}`, action: "Review", content: [hint, form.element, review], act, wide: true });
}

/** @param {Change[]} all */
function changes(all) {
  const rows = all.map(({ key, before, after }) => h("tr", {}, h("th", { scope: "row" }, key), h("td", {}, before ?? "(not set)"), h("td", {}, after ?? "(not set)", before === after && " (secret changed)")));
  const titles = ["Key", "Before", "After"].map((title) => h("th", { scope: "col" }, title));
  return all.length > 0 && h("table", { class: "wrapped" }, h("thead", {}, h("tr", {}, titles)), h("tbody", {}, rows));
}

/**
 * Offsets are handled as text, because JavaScript would round their large integers.
 * @param {Connector} connector
 * @param {boolean} mayChange
 */
export function offsets(connector, mayChange) {
  const path = `../connectors/${name(connector.name)}/offsets`;
  const isEditable = mayChange && connector.state === "stopped";
  const advice = isEditable ? "An earlier offset writes records again, and a later one skips records." : "Offsets can be changed while the connector is stopped.";
  const [label, text, hint] = field("Offsets", "offsets", { rows: 10, readonly: true, placeholder: "Reading …" }, advice);
  askText(path).then(
    (stored) => {
      text.value = escaped(stored.replaceAll('},{"', '},\n{"'));
      text.readOnly = !isEditable;
    },
    (error) => text.setAttribute("placeholder", messageOf(error)),
  );
  const reset = isEditable && h("label", {}, h("input", { type: "checkbox", name: "reset" }), " Remove all offsets, and start from the beginning");
  /** @param {FormData} form */
  const act = async (form) => {
    await askText(path, form.has("reset") ? { method: "DELETE" } : { method: "PATCH", body: text.value });
    return `The offsets of ${connector.name} are ${form.has("reset") ? "removed" : "changed"}.`;
  };
  const action = isEditable ? "Change offsets" : undefined;
  return open({ title: `Offsets of ${connector.name}`, action, content: [label, text, hint, reset], act, danger: true, wide: true });
}

/** @param {Connector} connector */
export function stop(connector) {
  const act = async () => {
    await ask(`../connectors/${name(connector.name)}/stop`, { method: "PUT" });
    return `${connector.name} is stopped.`;
  };
  const content = h("p", {}, "The tasks end, and continue from their offsets when you resume. Until then you can change the offsets.");
  return open({ title: `Stop ${connector.name}?`, action: "Stop", content, act });
}

/** @param {Connector} connector */
export function remove(connector) {
  const effect = connector.tasks.length > 0 ? "Its offsets are kept for the next connector with this name." : "Messages that the feed sends from now on are lost.";
  const act = async () => {
    await ask(`../connectors/${name(connector.name)}`, { method: "DELETE" });
    location.hash = "#/";
    return `${connector.name} is deleted.`;
  };
  const content = h("p", {}, "The connector and its configuration are deleted, and its topics are kept. ", h("b", {}, effect));
  return open({ title: `Delete ${connector.name}?`, action: "Delete", content, act, danger: true });
}
