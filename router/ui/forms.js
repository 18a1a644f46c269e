// Labelled controls for forms.

import { element } from "./dom.js";

/** A duration as statements and flags take it. Nothing that matches needs quotes. */
export const DURATION = { pattern: "\\s*(\\d+(ms|[smhdw]))+\\s*", title: "A duration such as 12h, 30d or 52w." };

/**
 * @param {string} label
 * @param {Parameters<typeof element>[1]} attributes
 * @returns {HTMLInputElement}
 */
export function textInput(label, attributes = {}) {
  return element("input", { "aria-label": label, autocomplete: "off", spellcheck: "false", ...attributes });
}

/**
 * @param {string} label
 * @param {string[][]} choices Values with their texts.
 * @returns {HTMLSelectElement}
 */
export function select(label, choices) {
  return element("select", { "aria-label": label }, ...choices.map(([value, text]) => new Option(text, value)));
}

/**
 * @param {HTMLElement} control
 * @returns {HTMLElement} The control with its `aria-label` as visible text.
 */
export function labelled(control) {
  if (control.getAttribute("type") === "checkbox")
    return element("label", { class: "check" }, control, control.ariaLabel);
  return element("label", { class: "field" }, element("small", {}, control.ariaLabel), control);
}

/**
 * @param {string} label
 * @param {Record<string, string>} names The text of each value.
 * @param {(value: string) => void} onChoice
 * @returns {{root: HTMLElement, show(value: string): void}} Buttons of which one is pressed.
 */
export function segments(label, names, onChoice) {
  const buttons = Object.entries(names).map(([value, name]) =>
    element("button", { value, onclick: () => onChoice(value) }, name),
  );
  return {
    root: element("div", { class: "segments", role: "group", "aria-label": label }, buttons),
    show: (value) => buttons.forEach((button) => (button.ariaPressed = String(button.value === value))),
  };
}
