// The controls above the editor: database, language, time range, step, time zone and refresh.

import { messageOf } from "../api.js";
import { element } from "../dom.js";
import { labelled, select, textInput } from "../forms.js";
import { LANGUAGES } from "./languages.js";
import { REFRESH_INTERVALS } from "./link.js";
import { ALL_TIME, formatDuration, inZone, moveRange, resolveRange, toRfc3339 } from "./time.js";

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
  [ALL_TIME]: "All time",
  custom: "Custom",
};

/** @type {[name: string, sign: string, shares: [number, number]][]} */
const MOVES = [
  ["Earlier", "‹", [-0.5, -0.5]],
  ["Zoom out", "−", [-0.5, 0.5]],
  ["Later", "›", [0.5, 0.5]],
];

export class QueryToolbar {
  #database = select("Database", []);
  #language = select(
    "Language",
    Object.entries(LANGUAGES).map(([name, { TITLE }]) => [name, TITLE]),
  );
  #range = select("Time range", Object.entries(RANGES));
  #zone = select("Time zone", Object.entries({ utc: "UTC", local: "Local" }));
  #step = textInput("Step", {
    size: 8,
    pattern: "0*[1-9]\\d*(ms|[smhdw])",
    title: "A duration such as 30s or 5m.",
  });
  #refresh = select("Auto-refresh", [["", "Off"], ...REFRESH_INTERVALS.map((every) => [every, every])]);
  #shown = resolveRange({ from: "now-1h", to: "now" }, Date.now());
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
    this.#refresh.addEventListener("change", () => onChange({ refresh: this.#refresh.value }));
    this.#step.addEventListener("change", () => this.#step.reportValidity() && onChange({ step: this.#step.value }));
    this.#range.addEventListener("change", () => {
      if (this.#range.value === "custom") this.#custom.hidden = false;
      else onChange({ from: this.#range.value, to: "now" });
    });
    this.#custom.addEventListener("input", () => this.#to.setCustomValidity(""));
    this.#custom.addEventListener("submit", (event) => {
      event.preventDefault();
      this.#applyCustomRange();
    });
    const moves = MOVES.map(([name, sign, shares]) =>
      element(
        "button",
        { "aria-label": name, title: name, onclick: () => onChange(moveRange(this.#shown, shares)) },
        sign,
      ),
    );
    const [source, timing] = [
      [this.#database, this.#language],
      [this.#step, this.#zone, this.#refresh],
    ].map((controls) => controls.map(labelled));
    const range = [labelled(this.#range), element("div", { class: "segments" }, moves)];
    this.root = element("div", { class: "row query-toolbar" }, source, range, timing, this.#custom);
  }

  /** @param {ExploreState} state */
  show(state) {
    const listed = Array.from(this.#database.options, ({ value }) => value);
    this.showDatabases(listed, state.db);
    this.#language.value = state.lang;
    this.#zone.value = state.tz;
    const isPreset = state.to === "now" && Object.hasOwn(RANGES, state.from);
    this.#range.value = isPreset ? state.from : "custom";
    this.#custom.hidden = isPreset;
    this.#step.value = state.step;
    this.#refresh.value = state.refresh;
    this.showRange(resolveRange(state, Math.ceil(Date.now() / 1000) * 1000));
  }

  /** @param {import("./time.js").TimeRange} range The times for which the chosen range stands. */
  showRange(range) {
    this.#shown = range;
    this.#step.placeholder = this.#step.value ? "auto" : `auto: ${formatDuration(range.windowMs)}`;
    if (this.#custom.contains(document.activeElement)) return;
    [this.#from.value, this.#to.value] = [range.startMs, range.endMs].map((ms) =>
      inZone(toRfc3339(ms), this.#zone.value === "utc").replace(/Z$|[+-]\d\d:\d\d$/, ""),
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
