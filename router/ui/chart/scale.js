// Maps times or values to pixels, and back.

/** @typedef {[start: number, end: number]} Interval */

export class LinearScale {
  /**
   * @param {Interval} domain
   * @param {Interval} pixels
   */
  constructor(domain, pixels) {
    this.domain = domain;
    this.pixels = pixels;
  }

  /**
   * @param {number} value
   * @returns {number}
   */
  toPixel(value) {
    return interpolate(this.pixels, fractionOf(this.domain, value));
  }

  /**
   * @param {number} pixel
   * @returns {number} The nearest value within the domain.
   */
  toValue(pixel) {
    return interpolate(this.domain, clamp(fractionOf(this.pixels, pixel), 0, 1));
  }
}

/**
 * Returns 0 for the start and 1 for the end. It subtracts halves, whose difference cannot overflow.
 * @param {Interval} interval
 * @param {number} value
 * @returns {number}
 */
export function fractionOf(interval, value) {
  return (value / 2 - interval[0] / 2) / (interval[1] / 2 - interval[0] / 2);
}

/**
 * The inverse of `fractionOf`.
 * @param {Interval} interval
 * @param {number} fraction
 * @returns {number}
 */
export function interpolate(interval, fraction) {
  return interval[0] * (1 - fraction) + interval[1] * fraction;
}

/**
 * @param {number} value
 * @param {number} min
 * @param {number} max
 * @returns {number}
 */
export function clamp(value, min, max) {
  return Math.max(min, Math.min(value, max));
}
