// Writes counts, sizes, times and durations for people.

const COUNT = new Intl.NumberFormat("en", { signDisplay: "negative" });
const RATE = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3, signDisplay: "negative" });
const SIZE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/**
 * @param {number} count
 * @returns {string} Such as `1,024`.
 */
export function formatCount(count) {
  return COUNT.format(count);
}

/**
 * @param {number} count
 * @param {string} singular
 * @param {string} plural
 * @returns {string} Such as `1 shard` or `8 shards`.
 */
export function counted(count, singular, plural = `${singular}s`) {
  return `${formatCount(count)} ${count === 1 ? singular : plural}`;
}

/**
 * @param {number} bytes
 * @returns {string} Such as `3.0 MiB`.
 */
export function formatSize(bytes) {
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), SIZE_UNITS.length - 1);
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${SIZE_UNITS[power]}`;
}

/**
 * @param {number} ms
 * @returns {string} Such as `45 s` or `3 min`.
 */
export function formatAge(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}

/**
 * @param {string} time In RFC 3339 and UTC.
 * @returns {string} Such as `2026-01-01 00:00:00`.
 */
export function formatSecond(time) {
  return time.slice(0, "2026-01-01T00:00:00".length).replace("T", " ");
}

/**
 * @param {number} value
 * @returns {string} Three digits at most, such as `0.4`, `12.5` or `1.23M`.
 */
export function formatRate(value) {
  return RATE.format(value);
}

/**
 * @param {number} ms
 * @returns {string} Such as `4.2 ms` or `1.5 s`.
 */
export function formatLatency(ms) {
  return ms < 1000 ? `${Number(ms.toPrecision(3))} ms` : `${formatCount(Number((ms / 1000).toPrecision(3)))} s`;
}
