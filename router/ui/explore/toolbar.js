// The controls above the editor: database, language, time range and time zone.

import { messageOf } from "../api.js";
import { element } from "../dom.js";
import { LANGUAGES } from "./languages.js";
import { inZone, resolveRange, toRfc3339 } from "./time.js";

/** @import { ExploreState } from "./link.js" */

const RANGES = {
  "now-5m": "Last 5 minutes",
  "now-15m": "Last 15 minutes",
  "now-1h": "Last hour",
  "now-6h": "Last 6 hours",
  "now-24h": "Last 24 hours",
  "now-7d": "Last 7 days",
  "now-30d": "Last 30 days",
  "now-365d": "Last year",
  custom: "Custom",
};

export class QueryToolbar {
  #database = select("Database", []);
  #language = select(
    "Language",
    Object.entries(LANGUAGES).map(([name, { TITLE }]) => [name, TITLE]),
  );
  #range = select("Time range", Object.entries(RANGES));
  #zone = select("Time zone", Object.entries({ utc: "UTC", local: "Local" }));
  #from = element("input", { type: "datetime-local", step: "any", required: true, "aria-label": "From" });
  #to = element("input", { type: "datetime-local", step: "any", required: true, "aria-label": "To" });
  #custom = element("form", { class: "row end" }, [this.#from, this.#to].map(labelled), element("button", {}, "Apply"));
  #onChange;

  /** @param {(change: Partial<ExploreState>) => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
    this.#database.addEventListener("change", () => onChange({ db: this.#database.value }));
    this.#language.addEventListener("change", () => onChange({ lang: this.#language.value }));
    this.#zone.addEventListener("change", () => onChange({ tz: this.#zone.value }));
    this.#range.addEventListener("change", () => {
      if (this.#range.value === "custom") this.#custom.hidden = false;
      else onChange({ from: this.#range.value, to: "now" });
    });
    this.#custom.addEventListener("input", () => this.#to.setCustomValidity(""));
    this.#custom.addEventListener("submit", (event) => {
      event.preventDefault();
      this.#applyCustomRange();
    });
    const controls = [this.#database, this.#language, this.#range, this.#zone].map(labelled);
    this.root = element("div", { class: "row query-toolbar" }, controls, this.#custom);
  }

  /** @param {ExploreState} state */
  show(state) {
    const listed = Array.from(this.#database.options, ({ value }) => value);
    this.showDatabases(listed, state.db);
    this.#language.value = state.lang;
    this.#zone.value = state.tz;
    const isPreset = state.to === "now" && state.from in RANGES;
    this.#range.value = isPreset ? state.from : "custom";
    this.#custom.hidden = isPreset;
    const { startMs, endMs } = resolveRange(state, Math.ceil(Date.now() / 1000) * 1000);
    [this.#from.value, this.#to.value] = [startMs, endMs].map((ms) =>
      inZone(toRfc3339(ms), state.tz === "utc").replace(/Z$|[+-]\d\d:\d\d$/, ""),
    );
    this.#to.setCustomValidity("");
  }

  /**
   * @param {string[]} names
   * @param {string} chosen
   */
  showDatabases(names, chosen) {
    const all = [...new Set([...names, chosen])].filter(Boolean);
    this.#database.replaceChildren(...all.map((name) => new Option(name, name)));
    this.#database.value = chosen;
  }

  #applyCustomRange() {
    const zone = this.#zone.value === "utc" ? "Z" : "";
    try {
      const [from, to] = [this.#from, this.#to].map(({ value }) => toRfc3339(Date.parse(value + zone)));
      resolveRange({ from, to }, Date.now());
      this.#onChange({ from, to });
    } catch (error) {
      this.#to.setCustomValidity(messageOf(error));
      this.#to.reportValidity();
    }
  }
}

/**
 * @param {string} label
 * @param {string[][]} choices Values with their texts.
 * @returns {HTMLSelectElement}
 */
function select(label, choices) {
  return element("select", { "aria-label": label }, ...choices.map(([value, text]) => new Option(text, value)));
}

/**
 * @param {HTMLElement} control
 * @returns {HTMLElement}
 */
function labelled(control) {
  return element("label", {}, element("small", {}, control.ariaLabel), control);
}
