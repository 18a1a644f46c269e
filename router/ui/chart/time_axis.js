// Puts the ticks of the time axis on round times of the calendar, in UTC or in the browser's zone.
//
// A wall time is the time at which a clock in UTC shows what the zone's clock shows. All its days have 24 hours.

/** @import {Interval} from "./scale.js" */

/** @typedef {{timeMs: number, label: string, context: string}} TimeTick `context` is a date or year that changed. */

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const MONTH = 30 * DAY;
const YEAR = 12 * MONTH;
const FIRST_MONDAY = 4 * DAY;
const DECIMAL_STEPS = [1, 2, 5, 10, 20, 50, 100, 200, 500];
const STEPS_MS = [
  ...DECIMAL_STEPS,
  ...[SECOND, MINUTE].flatMap((unit) => [1, 2, 5, 10, 15, 30].map((count) => count * unit)),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 4, 7, 14].map((count) => count * DAY),
  ...[1, 2, 3, 6].map((count) => count * MONTH),
  ...DECIMAL_STEPS.map((count) => count * YEAR),
];

/**
 * @param {Interval} range
 * @param {number} stepsMax
 * @param {boolean} utc
 * @returns {TimeTick[]}
 */
export function timeTicks([startMs, endMs], stepsMax, utc) {
  const stepMinMs = (endMs - startMs) / stepsMax;
  const stepMs = STEPS_MS.find((step) => step >= stepMinMs) ?? Math.ceil(stepMinMs / YEAR) * YEAR;
  const ticks = tickTimes([startMs, endMs], stepMs, utc)
    .filter((timeMs) => timeMs >= startMs && timeMs <= endMs)
    .map((timeMs) => tickAt(timeMs, stepMs, utc));
  return ticks.map((tick, index) => (tick.context === ticks[index - 1]?.context ? { ...tick, context: "" } : tick));
}

/**
 * @param {number} timeMs
 * @param {boolean} utc
 * @returns {string} Such as `2024-03-31 14:05:00 UTC` or `2024-03-31 16:05:00.250 +02:00`.
 */
export function formatTime(timeMs, utc) {
  const offsetMs = offsetAt(timeMs, utc);
  const zone = utc ? "UTC" : (offsetMs < 0 ? "-" : "+") + new Date(Math.abs(offsetMs)).toISOString().slice(11, 16);
  const wall = new Date(Math.floor(timeMs) + offsetMs).toISOString();
  return `${wall.replace("T", " ").replace(/(\.000)?Z/, "")} ${zone}`;
}

/**
 * @param {Interval} range
 * @param {number} stepMs
 * @param {boolean} utc
 * @returns {number[]} Ascending. The first may be before the range.
 */
function tickTimes([startMs, endMs], stepMs, utc) {
  const offsets = [offsetAt(startMs, utc), offsetAt(endMs, utc)];
  if (stepMs >= DAY) {
    const midnights = roundWallTimes(startMs + offsets[0], endMs + offsets[1], stepMs);
    // A time without a zone is parsed as local.
    return utc ? midnights : midnights.map((wallMs) => Date.parse(new Date(wallMs).toISOString().slice(0, -1)));
  }
  // Where the clocks change, a wall time may occur twice or never.
  const times = [...new Set(offsets)].flatMap((offsetMs) =>
    roundWallTimes(startMs + offsetMs, endMs + offsetMs, stepMs)
      .map((wallMs) => wallMs - offsetMs)
      .filter((timeMs) => offsetAt(timeMs, utc) === offsetMs),
  );
  return times.filter((timeMs, index) => index === 0 || timeMs - times[index - 1] > stepMs / 2);
}

/**
 * @param {number} startMs
 * @param {number} endMs
 * @param {number} stepMs
 * @returns {number[]}
 */
function roundWallTimes(startMs, endMs, stepMs) {
  const times = [];
  if (stepMs < MONTH) {
    const firstMs = FIRST_MONDAY + Math.ceil((startMs - FIRST_MONDAY) / stepMs) * stepMs;
    for (let wallMs = firstMs; wallMs <= endMs; wallMs += stepMs) times.push(wallMs);
    return times;
  }
  const years = Math.ceil(stepMs / YEAR);
  const date = new Date(0);
  date.setUTCFullYear(Math.floor(new Date(startMs).getUTCFullYear() / years) * years);
  for (; date.getTime() <= endMs; date.setUTCMonth(date.getUTCMonth() + stepMs / MONTH)) times.push(date.getTime());
  return times;
}

/**
 * @param {number} timeMs
 * @param {number} stepMs
 * @param {boolean} utc
 * @returns {TimeTick}
 */
function tickAt(timeMs, stepMs, utc) {
  const wall = new Date(timeMs + offsetAt(timeMs, utc));
  const [, , month, year] = wall.toUTCString().split(" ");
  const day = `${month} ${wall.getUTCDate()}`;
  if (stepMs >= YEAR) return { timeMs, label: year, context: "" };
  if (stepMs >= DAY) return { timeMs, label: stepMs >= MONTH ? month : day, context: year };
  const pattern = stepMs >= MINUTE ? "hh:mm" : stepMs >= SECOND ? "hh:mm:ss" : "hh:mm:ss.sss";
  return { timeMs, label: wall.toISOString().split("T")[1].slice(0, pattern.length), context: `${day}, ${year}` };
}

/**
 * @param {number} timeMs
 * @param {boolean} utc
 * @returns {number} The wall time minus the time, in ms.
 */
function offsetAt(timeMs, utc) {
  if (utc) return 0;
  // `getTimezoneOffset` drops the seconds that zones had before standard time.
  const date = new Date(timeMs);
  const wall = new Date(0);
  wall.setUTCFullYear(date.getFullYear(), date.getMonth(), date.getDate());
  return wall.setUTCHours(date.getHours(), date.getMinutes(), date.getSeconds(), date.getMilliseconds()) - +date;
}
