// Asks the node that has served this page.

// Of this tab alone, and gone with it.
const TOKEN = "twinfeed.token";

/** What the node does not do, in its own words. */
export class Refused extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * The answer as JSON. Throws Refused, or an error without a status when nobody answers.
 * @param {string} path
 * @param {{ method?: string, body?: object, signal?: AbortSignal }} [options]
 */
export async function ask(path, { body, ...options } = {}) {
  return JSON.parse((await askText(path, { ...options, body: body && JSON.stringify(body) })) || "{}");
}

/**
 * Like `ask`, but sends and returns JSON as text.
 * @param {string} path
 * @param {{ method?: string, body?: string, signal?: AbortSignal }} [options]
 */
export async function askText(path, { method = "GET", body, signal } = {}) {
  /** @type {Record<string, string>} */
  const headers = { accept: "application/json" };
  const token = sessionStorage.getItem(TOKEN);
  if (token) headers.authorization = `Bearer ${token}`;
  if (body) headers["content-type"] = "application/json";
  // Without credentials the browser neither asks for a password by itself nor sends one that it remembers.
  /** @type {RequestInit} */
  const options = { method, headers, signal, credentials: "omit", cache: "no-store" };
  const [response, text] = await read(path, { ...options, body });
  const isJson = response.headers.get("content-type")?.startsWith("application/json");
  if (!response.ok) throw new Refused(response.status, (isJson && JSON.parse(text).message) || `the node returned HTTP ${response.status}`);
  return isJson ? text : "";
}

/**
 * A node may die in the middle of its answer, too.
 * @param {string} path
 * @param {RequestInit} options
 * @returns {Promise<[Response, string]>}
 */
async function read(path, options) {
  try {
    const response = await fetch(path, options);
    return [response, await response.text()];
  } catch {
    throw new Error("the node is not responding");
  }
}

export const name = encodeURIComponent;

/** @param {string | null} token */
export function keepToken(token) {
  if (token) sessionStorage.setItem(TOKEN, token);
  else sessionStorage.removeItem(TOKEN);
}

export function hasToken() {
  return sessionStorage.getItem(TOKEN) !== null;
}
