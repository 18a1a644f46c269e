// Gives each of 100 series a pair of colour and marker of its own. Lines are never dashed: that would look like gaps.

const COLORS = 10;

/** A circle, a square, two triangles and a diamond. Each is a marker when filled, and another when hollow. */
const SHAPES = [
  "M-3 0a3 3 0 0 0 6 0a3 3 0 0 0-6 0",
  "M-2.7-2.7h5.4v5.4h-5.4z",
  "M0-3.6l3.5 6h-7z",
  "M0 3.6l3.5-6h-7z",
  "M0-3.7L3.7 0L0 3.7L-3.7 0z",
];

/**
 * @param {number} id
 * @returns {{stroke: string, fill: string, shape: string}} Two CSS variables and an SVG path.
 */
export function styleOf(id) {
  const stroke = `--series-${id % COLORS}`;
  const marker = (id + Math.floor(id / COLORS)) % (2 * SHAPES.length);
  return { stroke, fill: marker % 2 === 0 ? stroke : "--surface", shape: SHAPES[marker % SHAPES.length] };
}

/**
 * @param {number} id
 * @returns {SVGElement} A piece of the line with its marker.
 */
export function swatch(id) {
  const { stroke, fill, shape } = styleOf(id);
  const [svg, path] = ["svg", "path"].map((tag) => document.createElementNS("http://www.w3.org/2000/svg", tag));
  path.setAttribute("d", `M-9 0h6M3 0h6${shape}`);
  svg.setAttribute("viewBox", "-9 -9 18 18");
  svg.classList.add("chart-swatch");
  svg.ariaHidden = "true";
  svg.style.stroke = `var(${stroke})`;
  svg.style.fill = `var(${fill})`;
  svg.append(path);
  return svg;
}
