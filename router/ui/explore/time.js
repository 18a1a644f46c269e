// Time ranges, the windows that suit them, and times as text. It reads no clock.

/** @typedef {{from: string, to: string, startMs: number, endMs: number, windowMs: number}} TimeRange */

/** @type {Record<string, number>} */
const UNITS_MS = { w: 604_800_000, d: 86_400_000, h: 3_600_000, m: 60_000, s: 1000, ms: 1 };
const WINDOWS = "1ms 10ms 100ms 1s 5s 10s 30s 1m 2m 5m 10m 30m 1h 2h 6h 12h 1d".split(" ");
const WINDOWS_PER_RANGE_MAX = 360;
/** A timestamp is a signed 64-bit count of nanoseconds. */
const TIME_MS_MAX = 2 ** 63 / 1e6;

/** The value of `from` that stands for the time in which there is data. */
export const ALL_TIME = "all";

/**
 * @param {{from: string, to: string, step?: string}} bounds Each is `now`, such as `now-1h`, or a time in RFC 3339.
 * @param {number} nowMs
 * @param {[number, number]} [extent] The first and last time with data. Without it, all time is the last hour.
 * @returns {TimeRange}
 */
export function resolveRange({ from, to, step }, nowMs, extent = [nowMs - UNITS_MS.h, nowMs - 1]) {
  const marginMs = extent[0] === extent[1] ? UNITS_MS.h / 2 : 0;
  const startMs = from === ALL_TIME ? extent[0] - marginMs : parseBound(from, nowMs);
  const endMs = from === ALL_TIME && to === "now" ? extent[1] + (marginMs || 1) : parseBound(to, nowMs);
  if (startMs >= endMs) throw new Error(`The range must start before it ends, but goes from ${from} to ${to}.`);
  if (step && !(parseDuration(step) > 0)) throw new Error(`Invalid step "${step}": use a duration such as 30s or 5m.`);
  const shortestMs = (endMs - startMs) / WINDOWS_PER_RANGE_MAX;
  const windowMs = step ? parseDuration(step) : WINDOWS.map(parseDuration).find((ms) => ms >= shortestMs);
  return { from, to, startMs, endMs, windowMs: windowMs ?? Math.ceil(shortestMs / UNITS_MS.d) * UNITS_MS.d };
}

/**
 * Moves both ends of a range by shares of its length. A range that ends now goes on doing so when it is widened.
 * @param {TimeRange} range
 * @param {[start: number, end: number]} shares
 * @returns {{from: string, to: string}}
 */
export function moveRange({ from, to, startMs, endMs }, [start, end]) {
  const relative = /^now-(\d+)(\D+)$/.exec(from);
  const inBounds = (/** @type {number} */ ms) =>
    toRfc3339(Math.round(Math.max(1 - TIME_MS_MAX, Math.min(ms, TIME_MS_MAX - 1))));
  const isWidened = start < 0 && end > 0 && 2 * startMs - endMs > -TIME_MS_MAX;
  if (relative && to === "now" && isWidened) return { from: `now-${2 * Number(relative[1])}${relative[2]}`, to };
  return { from: inBounds(startMs + start * (endMs - startMs)), to: inBounds(endMs + end * (endMs - startMs)) };
}

/**
 * @param {number} ms
 * @returns {string} RFC 3339 in UTC.
 */
export function toRfc3339(ms) {
  return new Date(ms).toISOString().replace(".000", "");
}

/**
 * Moves a time to the chosen zone, and keeps the nanoseconds that a `Date` would lose.
 * @param {string} time RFC 3339 in UTC.
 * @param {boolean} isUtc
 * @returns {string} RFC 3339.
 */
export function inZone(time, isUtc) {
  const parts = isUtc ? null : /^(.{19})(\.\d+)?Z$/.exec(time);
  if (!parts) return time;
  const date = new Date(`${parts[1]}Z`);
  const offsetMs = -Math.round(date.getTimezoneOffset()) * UNITS_MS.m;
  const offset = (offsetMs < 0 ? "-" : "+") + toRfc3339(Math.abs(offsetMs)).slice(11, 16);
  return toRfc3339(date.getTime() + offsetMs).slice(0, 19) + (parts[2] ?? "") + offset;
}

/**
 * @param {string} bound
 * @param {number} nowMs
 * @returns {number}
 */
function parseBound(bound, nowMs) {
  let ms = NaN;
  if (bound === "now") ms = nowMs;
  else if (bound.startsWith("now-")) ms = nowMs - parseDuration(bound.slice("now-".length));
  else if (/^\d{4}-\d\d-\d\dT.+(Z|[+-]\d\d:\d\d)$/.test(bound)) ms = Date.parse(bound);
  if (Math.abs(ms) < TIME_MS_MAX) return ms;
  throw new Error(`Invalid time "${bound}": use one from 1678 to 2261, such as now-1h or 2026-01-01T00:00:00Z.`);
}

/**
 * @param {string} duration Such as `5m`.
 * @returns {number} Milliseconds, or NaN.
 */
export function parseDuration(duration) {
  const [, count, unit] = /^(\d+)(ms|[smhdw])$/.exec(duration) ?? [];
  return Number(count) * UNITS_MS[unit];
}

/**
 * @param {number} ms A whole number.
 * @returns {string} Such as `5m`, in the largest unit that divides it.
 */
export function formatDuration(ms) {
  const [unit, unitMs] = Object.entries(UNITS_MS).find(([, unitMs]) => ms % unitMs === 0) ?? ["ms", 1];
  return `${ms / unitMs}${unit}`;
}
