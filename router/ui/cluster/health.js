// The line that says how healthy the cluster is.

import { requestJson } from "../api.js";
import { element, update } from "../dom.js";
import { POLL_TIMEOUT_MS } from "../poll.js";

/** @type {Record<string, import("../dom.js").Tone>} */
const TONES = { healthy: "good", degraded: "warning", unavailable: "danger" };

export class HealthBanner {
  root = element("p", { role: "status", class: "notice verdict" }, "Checking the nodes…");
  #lastSummary = "";

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<import("./status.js").ClusterStatus>}
   */
  async refresh(signal) {
    try {
      const status = await requestJson("api/status", { signal, timeoutMs: POLL_TIMEOUT_MS });
      this.#lastSummary = status.summary;
      this.#show(status.summary);
      return status;
    } catch (error) {
      this.#show(this.#lastSummary ? `unknown; last status: ${this.#lastSummary}` : "unknown");
      throw error;
    }
  }

  /** @param {string} summary */
  #show(summary) {
    this.root.className = `notice verdict ${TONES[summary.split(":")[0]] ?? ""}`;
    update(this.root, summary[0].toUpperCase() + summary.slice(1));
  }
}
