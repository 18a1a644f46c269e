// Keeps a page's data fresh, and says so when it is not.

import { messageOf, RequestError } from "./api.js";
import { element, notice, update } from "./dom.js";
import { formatAge } from "./format.js";
import { signIn } from "./session.js";

const POLL_EVERY_MS = 2000;

/** Longest wait for an answer. It exceeds the router's own wait for silent nodes. */
export const POLL_TIMEOUT_MS = 8000;

/** Refreshes a page while it is visible. After a failure the last data stays, under a message with its age. */
export class Poll {
  /** Shows the reason while refreshes fail. */
  failure = element("div");
  /** Shows the age of the data. */
  age = element("span", { class: "muted" });
  /** @type {number | null} */
  #dataTimeMs = null;
  /** @type {unknown} */
  #error = null;

  /**
   * Runs until `signal` aborts or access is denied.
   * @param {() => Promise<number | void>} refresh Loads and shows the data. It may return the data's age in ms.
   * @param {AbortSignal} signal
   * @param {number} everyMs
   * @returns {Promise<void>}
   */
  async run(refresh, signal, everyMs = POLL_EVERY_MS) {
    const ticker = setInterval(() => this.#show(), 1000);
    do {
      if (!document.hidden || this.#dataTimeMs === null) await this.#attempt(refresh);
      await new Promise((resolve) => setTimeout(resolve, everyMs));
    } while (!signal.aborted && !isDenied(this.#error));
    clearInterval(ticker);
    this.age.textContent = "";
  }

  /**
   * @param {() => Promise<number | void>} refresh
   * @returns {Promise<void>}
   */
  async #attempt(refresh) {
    try {
      const ageMs = (await refresh()) ?? 0;
      this.#dataTimeMs = Date.now() - ageMs;
      this.#error = null;
    } catch (error) {
      this.#error = error;
    }
    this.#show();
  }

  /** @returns {void} */
  #show() {
    const age = this.#dataTimeMs !== null && formatAge(Date.now() - this.#dataTimeMs);
    update(this.age, age && `Updated ${age} ago`);
    if (!this.#error) return update(this.failure);
    if (isDenied(this.#error)) return update(this.failure, denial(messageOf(this.#error)));
    const remark = element("span", { "aria-live": "off" }, age && ` The data below is ${age} old.`, " Trying again…");
    update(this.failure, notice("danger", element("strong", {}, messageOf(this.#error)), remark));
  }
}

/**
 * @param {unknown} error
 * @returns {boolean}
 */
export function isDenied(error) {
  return error instanceof RequestError && [401, 403].includes(error.status);
}

/**
 * @param {string} reason
 * @returns {HTMLElement}
 */
export function denial(reason) {
  const button = element("button", { type: "button", onclick: changeToken }, "Enter a token");
  const explore = element("a", { href: "#/explore" }, "Explore your data");
  return element("div", { class: "stack" }, notice("danger", reason), element("p", { class: "row" }, button, explore));
}

/** @returns {Promise<void>} */
async function changeToken() {
  if (await signIn("")) location.reload();
}
