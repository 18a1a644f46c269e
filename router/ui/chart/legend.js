// The buttons that choose the visible series. Together they are one tab stop, and arrow keys move between them.

import { element } from "../dom.js";
import { clamp } from "./scale.js";
import { swatch } from "./styles.js";

/** @import {ChartLine} from "./series.js" */
/** @typedef {{onChange: () => void, onEmphasis: (line?: ChartLine) => void}} LegendListener */

export const LEGEND_HINT = "← → series · Enter show alone · Shift+Enter show or hide";

const KEY_STEPS = new Map(
  Object.entries({ ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1, Home: -Infinity, End: Infinity }),
);

export class ChartLegend {
  element = element("div", {
    class: "chart-legend",
    role: "toolbar",
    "aria-label": "Series",
    "aria-description": LEGEND_HINT,
  });
  /** @type {ChartLine[]} */
  visible = [];
  /** @type {ChartLine[]} */
  #lines = [];
  /** @type {HTMLElement[]} */
  #buttons = [];
  #listener;

  /** @param {LegendListener} listener */
  constructor(listener) {
    this.#listener = listener;
  }

  /**
   * An isolated series stays isolated, and hidden ones stay hidden.
   * @param {ChartLine[]} lines
   * @returns {void}
   */
  setLines(lines) {
    const wasVisible = new Map(this.#lines.map((line) => [line.label, this.visible.includes(line)]));
    const isIsolated = this.visible.length === 1 && this.#lines.length > 1;
    if (lines.length !== this.#lines.length || lines.some(({ id, label }) => label !== this.#lines[id].label)) {
      this.#buttons = lines.map((line) => this.#button(line));
      this.element.replaceChildren(...this.#buttons);
    }
    this.#lines = lines;
    this.#choose(lines.filter(({ label }) => wasVisible.get(label) ?? !isIsolated));
  }

  /**
   * @param {ChartLine} line
   * @returns {HTMLElement}
   */
  #button({ id, label }) {
    const button = element("button", {
      type: "button",
      title: label,
      tabindex: id === 0 ? 0 : -1,
      onclick: (event) => this.#click(this.#lines[id], event),
      onkeydown: (event) => this.#moveFocus(id, event),
      onpointerenter: () => this.#listener.onEmphasis(this.#lines[id]),
      onpointerleave: () => this.#listener.onEmphasis(),
      onfocus: () => {
        for (const other of this.#buttons) other.tabIndex = other === button ? 0 : -1;
        this.#listener.onEmphasis(this.#lines[id]);
      },
      onblur: () => this.#listener.onEmphasis(),
    });
    button.append(swatch(id), element("span", { class: "chart-label" }, label));
    return button;
  }

  /**
   * Isolates a series, or toggles it with a modifier key. Touch screens have none, so the swatch toggles too.
   * @param {ChartLine} line
   * @param {MouseEvent} event
   * @returns {void}
   */
  #click(line, { shiftKey, ctrlKey, metaKey, target }) {
    const toggled = this.#lines.filter((other) => this.visible.includes(other) !== (other === line));
    const isToggle = shiftKey || ctrlKey || metaKey || target instanceof SVGElement;
    this.#choose(isToggle || toggled.length === 0 ? toggled : [line]);
    this.#listener.onChange();
  }

  /**
   * @param {ChartLine[]} lines None means all.
   * @returns {void}
   */
  #choose(lines) {
    this.visible = lines.length > 0 ? lines : this.#lines;
    const ids = new Set(this.visible.map(({ id }) => id));
    this.#buttons.forEach((button, id) => (button.ariaPressed = String(ids.has(id))));
  }

  /**
   * @param {number} id
   * @param {KeyboardEvent} event
   * @returns {void}
   */
  #moveFocus(id, event) {
    const step = KEY_STEPS.get(event.key);
    if (!step || event.altKey || event.metaKey) return;
    event.preventDefault();
    this.#buttons[clamp(id + step, 0, this.#buttons.length - 1)].focus();
  }
}
