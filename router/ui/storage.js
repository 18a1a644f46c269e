// Keeps JSON in the browser's storage. What is read back may be anything, so callers check it.

/**
 * One proxy may serve several clusters under different prefixes. None of them gets the token or the queries of another.
 * @param {string} name
 * @returns {string}
 */
export function storageKey(name) {
  return `meridian-${name} ${new URL("..", location.href).pathname}`;
}

/**
 * @param {Storage} storage
 * @param {string} name
 * @returns {any} Null if nothing is stored, or no JSON.
 */
export function readStored(storage, name) {
  try {
    return JSON.parse(storage.getItem(storageKey(name)) ?? "null");
  } catch {
    return null;
  }
}

/**
 * @param {Storage} storage
 * @param {string} name
 * @param {unknown} value
 * @returns {boolean} False if the storage is full.
 */
export function store(storage, name, value) {
  try {
    storage.setItem(storageKey(name), JSON.stringify(value));
    return true;
  } catch {
    return false;
  }
}
