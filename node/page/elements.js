// Makes elements, and brings a part of the page up to date without making it anew: focus, selection and scrolling stay.
// Texts become text nodes: what a feed or a configuration says is never markup.

/**
 * An element; `on…` attributes are functions, null and false children are left out.
 * @param {string} tag
 * @param {Record<string, any> | null} [attributes]
 * @param {...any} children
 */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) Object.assign(element, { [name]: value });
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, escaped(value));
  }
  element.append(...present(children));
  return element;
}

/**
 * Makes these the children of an element.
 * @param {Element} parent
 * @param {...any} children
 */
export function show(parent, ...children) {
  adopt(parent, present(children).map((child) => (child instanceof Node ? child : document.createTextNode(child))));
}

/**
 * Texts that are empty are nothing, too.
 * @param {any[]} children
 */
const present = (children) => children.flat(Infinity).filter((child) => child != null && child !== false && child !== "").map(escaped);

/** Control characters other than tabs and line feeds, and the characters that change the direction of other text. */
const CONTROLS = /(?![\t\n])[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu;

/**
 * Returns a text with its control characters written as `\uXXXX`, and any other value unchanged.
 * @param {any} value
 */
export function escaped(value) {
  if (typeof value !== "string") return value;
  return value.replace(CONTROLS, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 */
function adopt(parent, wanted) {
  wanted.forEach((child, at) => {
    const former = parent.childNodes[at];
    if (!former) parent.append(child);
    else if (isSame(former, child)) update(former, child);
    else former.replaceWith(child);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/**
 * A row of another stream is another one, so that a click or a key never lands on the wrong stream.
 * @param {Node & { dataset?: DOMStringMap }} former
 * @param {Node & { dataset?: DOMStringMap }} wanted
 */
function isSame(former, wanted) {
  return former.nodeName === wanted.nodeName && former.dataset?.key === wanted.dataset?.key;
}

/**
 * @param {any} former A text or an element.
 * @param {any} wanted A node of the same kind.
 */
function update(former, wanted) {
  if (former.nodeType === Node.TEXT_NODE) {
    if (former.data !== wanted.data) former.data = wanted.data;
    return;
  }
  for (const { name } of [...former.attributes]) if (!wanted.hasAttribute(name)) former.removeAttribute(name);
  for (const { name, value } of wanted.attributes) if (former.getAttribute(name) !== value) former.setAttribute(name, value);
  former.onclick = wanted.onclick;
  adopt(former, [...wanted.childNodes]);
}
