// Says in words what a chart shows: its field, its step, and the meaning of its shading.

import { element } from "../dom.js";
import { formatDuration } from "./time.js";

/** The names that Flux and PromQL give to every result. */
const MEANINGLESS = /^(_?value|_result|)$/;

/**
 * @param {object} chart
 * @param {string[][]} chart.names The parts of the name of each line.
 * @param {string} [chart.expression] Takes the place of the names, which PromQL drops from most results.
 * @param {number} [chart.stepMs] Missing if the query does not use the step.
 * @param {boolean} chart.hasBands
 * @returns {HTMLElement[]}
 */
export function caption({ names, expression, stepMs, hasBands }) {
  const parts = [...new Set(names.flat())].filter((part) => !MEANINGLESS.test(part) && !/^[A-Z]:$/.test(part));
  const isShared = (/** @type {string} */ part) => names.every((own) => own.includes(part));
  const tagOf = (/** @type {string} */ part) => /^([^=(]+)=/.exec(part)?.[1];
  const subjects = parts.filter((part) => !tagOf(part) || isShared(part));
  const tags = new Set(parts.filter((part) => !isShared(part)).flatMap((part) => tagOf(part) ?? []));
  const title = expression ?? subjects.join(", ") + (tags.size > 0 ? ` by ${[...tags].join(", ")}` : "");
  const facts = [stepMs && `in steps of ${formatDuration(stepMs)}`, hasBands && "shaded from minimum to maximum"];
  return [element("h2", { title }, title), element("span", { class: "muted" }, facts.filter(Boolean).join(", "))];
}
