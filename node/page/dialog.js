// A modal dialog that confirms an action, its form fields, and the notice that follows it.

import { h, show } from "./elements.js";

const NEWS_MS = 12_000;

/** @type {ReturnType<typeof setTimeout> | undefined} */
let newsTimer;

/**
 * @typedef {object} Dialog
 * @property {string} title
 * @property {any} content
 * @property {string} [action] The label of the confirming button. Without one, the dialog only shows its content.
 * @property {(form: FormData, button: HTMLElement) => Promise<string | undefined>} [act] Returns the notice, or nothing to stay open.
 * @property {boolean} [danger]
 * @property {boolean} [wide]
 */

/**
 * Opens a dialog, and resolves when it is closed. If the action fails, the dialog stays open and shows why.
 * @param {Dialog} options
 * @returns {Promise<void>}
 */
export function open({ title, action, content, act, danger, wide }) {
  const refusal = h("p", { class: "refusal", role: "alert" });
  const confirm = h("button", { class: danger ? "danger" : "main" }, action);
  const cancel = h("button", { type: "button", onclick: () => dialog.close() }, action ? "Cancel" : "Close");
  const footer = h("footer", {}, cancel, action && confirm);
  const form = /** @type {HTMLFormElement} */ (h("form", {}, h("h2", { id: "dialog-title" }, title), content, refusal, footer));
  const dialog = /** @type {HTMLDialogElement} */ (h("dialog", { "aria-labelledby": "dialog-title", class: wide && "large" }, form));
  form.onsubmit = async (event) => {
    event.preventDefault();
    confirm.toggleAttribute("disabled", true);
    show(refusal);
    try {
      const news = await act?.(new FormData(form), confirm);
      if (news) {
        announce(news);
        dialog.close();
      }
    } catch (error) {
      show(refusal, messageOf(error));
      refusal.scrollIntoView({ block: "center" });
    }
    confirm.toggleAttribute("disabled", false);
    dispatchEvent(new Event("clusterchange"));
  };
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove();
      resolve();
    };
  });
}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

/** @param {string} text */
function announce(text) {
  const news = /** @type {HTMLElement} */ (document.getElementById("news"));
  show(news, text);
  clearTimeout(newsTimer);
  newsTimer = setTimeout(() => show(news), NEWS_MS);
}

/**
 * Returns a label, its input and its hint. With `rows`, the input is a text area.
 * @param {string} label
 * @param {string} key
 * @param {Record<string, any>} attributes
 * @param {string} [hint]
 * @returns {[HTMLElement, HTMLInputElement, HTMLElement | null]}
 */
export function field(label, key, attributes, hint) {
  const id = `field-${key}`;
  const described = hint ? { "aria-describedby": `${id}-hint` } : {};
  const input = h(attributes.rows ? "textarea" : "input", { id, name: key, autocomplete: "off", spellcheck: "false", ...described, ...attributes });
  return [h("label", { for: id }, label), /** @type {HTMLInputElement} */ (input), hint ? h("small", { id: `${id}-hint` }, hint) : null];
}
