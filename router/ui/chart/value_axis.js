// Chooses the ends and ticks of the value axis, for any finite numbers.

import { clamp } from "./scale.js";

/** @import {Interval} from "./scale.js" */

const SI_PREFIXES = ["", "k", "M", "G", "T", "P", "E"];

/**
 * Returns ticks at multiples of 1, 2 or 5 times a power of ten, and a domain with a margin around the values.
 * @param {Interval} extent
 * @param {number} stepsMax At least 5, so that there are two ticks.
 * @returns {{domain: Interval, ticks: {value: number, label: string}[]}}
 */
export function valueAxis(extent, stepsMax) {
  const [min, max] = withMargin(extent);
  const stepMin = max / stepsMax - min / stepsMax;
  const exponent = exponentOf(stepMin * 2);
  const factor = [1, 2].find((candidate) => candidate * 10 ** exponent >= stepMin) ?? 5;
  const step = factor * 10 ** exponent;
  const values = [];
  for (let multiple = Math.ceil(min / step); multiple <= max / step; multiple++) {
    // Parsing gives 0.3 where multiplying gives 0.30000000000000004.
    values.push(Number(`${multiple * factor}e${exponent}`));
  }
  const largest = exponentOf(Math.max(...values.map(Math.abs)));
  return { domain: [min, max], ticks: values.map((value) => ({ value, label: tickLabel(value, exponent, largest) })) };
}

/**
 * The margin does not cross zero. Values that differ by no more than rounding errors count as constant.
 * @param {Interval} extent
 * @returns {Interval}
 */
function withMargin([min, max]) {
  const magnitude = Math.max(-min, max);
  if (magnitude === 0) return [-1, 1];
  const isConstant = max - min < magnitude * 1e-13;
  const margin = Math.max(isConstant ? magnitude / 8 : max / 16 - min / 16, 1e-320);
  const lowest = min < 0 ? -Number.MAX_VALUE : 0;
  const highest = max > 0 ? Number.MAX_VALUE : 0;
  return [clamp(min - margin, lowest, highest), clamp(max + margin, lowest, highest)];
}

/**
 * All labels of an axis have one notation, and enough digits to differ.
 * @param {number} value
 * @param {number} stepExponent
 * @param {number} largestExponent
 * @returns {string}
 */
function tickLabel(value, stepExponent, largestExponent) {
  if (value === 0) return "0";
  const thousands = largestExponent < 4 || stepExponent < 1 ? 0 : Math.floor(largestExponent / 3);
  if (largestExponent < -4 || thousands >= SI_PREFIXES.length) return value.toExponential().replace("+", "");
  return (value / 1000 ** thousands).toFixed(Math.max(0, 3 * thousands - stepExponent)) + SI_PREFIXES[thousands];
}

/**
 * @param {number} value
 * @returns {number}
 */
function exponentOf(value) {
  return Number(value.toExponential().split("e")[1]);
}
