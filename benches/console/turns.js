// Measures two things in alternating order, so that a change in the machine's load meets both.

/**
 * @template Side
 * @param {number} turns An odd number.
 * @param {[Side, Side]} sides
 * @param {(side: Side) => Promise<number>} measure
 * @returns {Promise<number[]>} The median of each side.
 */
export async function mediansInTurns(turns, sides, measure) {
  /** @type {number[][]} */
  const readings = [[], []];
  for (let turn = 0; turn < turns; turn++) {
    for (const side of turn % 2 === 0 ? [0, 1] : [1, 0]) readings[side].push(await measure(sides[side]));
  }
  return readings.map((values) => values.sort((a, b) => a - b)[(turns - 1) / 2]);
}
