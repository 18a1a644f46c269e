// The part of the drawing benchmark that runs in the browser, where it is served beside the console's files.

/** @typedef {{elapsedMs: number, pixels: number, linePixels: number, spikes: number, labels: number}} TimedDrawing */

/** @type {[typeof import("../../router/ui/chart.js"), {default: typeof import("uplot")}]} */
const [{ LineChart }, { default: UPlot }] = await Promise.all([load("./chart.js"), load("./uplot.js")]);

const SIZE = { width: 1200, height: 380 };
const SPIKE = 150;
const TIMES = Array.from({ length: 2000 }, (_, index) => Date.UTC(2024, 0, 1) + index * 10_000);
const SERIES = Array.from({ length: 100 }, (_, id) => ({ label: `host_${id}`, times: TIMES, values: randomWalk(id) }));

/**
 * Times a new chart until it is laid out and rasterized.
 * @param {string} library
 * @returns {Promise<TimedDrawing>}
 */
export async function timeDrawing(library) {
  const parent = document.createElement("div");
  parent.style.width = `${SIZE.width}px`;
  document.body.replaceChildren(parent);
  await new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));

  const startMs = performance.now();
  const chart = library === "uplot" ? await drawUplot(parent) : drawLineChart(parent);
  const context = /** @type {CanvasRenderingContext2D} */ (parent.querySelector("canvas")?.getContext("2d"));
  parent.getBoundingClientRect();
  // A canvas only records commands until a pixel is read.
  context.getImageData(0, 0, 1, 1);
  const elapsedMs = performance.now() - startMs;

  const picture = inspect(context.getImageData(0, 0, context.canvas.width, context.canvas.height));
  const labels = parent.innerText.match(/host_\d+/g)?.length ?? 0;
  chart.destroy();
  return { elapsedMs, labels, ...picture };
}

/**
 * @param {HTMLElement} parent
 * @returns {{destroy: () => void}}
 */
function drawLineChart(parent) {
  const chart = new LineChart(parent);
  chart.draw({ series: SERIES, utc: false });
  return chart;
}

/**
 * Lines are one device pixel wide, as the console's are.
 * @param {HTMLElement} parent
 * @returns {Promise<{destroy: () => void}>}
 */
function drawUplot(parent) {
  const lines = SERIES.map(({ label }, id) => ({
    label,
    stroke: `hsl(${id * 36} 70% 45%)`,
    width: 1 / devicePixelRatio,
  }));
  const columns = SERIES.map(({ values }) => values);
  return new Promise((resolve) => {
    new UPlot({ ...SIZE, ms: 1, series: [{}, ...lines], hooks: { ready: [resolve] } }, [TIMES, ...columns], parent);
  });
}

/**
 * Counts the pixels of lines, and the spikes that cross a row above the walks. Axes and grid are fainter or grey.
 * @param {ImageData} image
 * @returns {{pixels: number, linePixels: number, spikes: number}}
 */
function inspect({ data, width, height }) {
  const spikeRow = Math.round(height * 0.27);
  let linePixels = 0;
  let spikes = 0;
  let previous = 0;
  for (let pixel = 0; pixel < width * height; pixel++) {
    const red = data[4 * pixel];
    const saturation = Math.max(Math.abs(red - data[4 * pixel + 1]), Math.abs(red - data[4 * pixel + 2]));
    if (saturation < 20 || data[4 * pixel + 3] < 64 || pixel % width < 40 * devicePixelRatio) continue;
    linePixels++;
    if (Math.floor(pixel / width) === spikeRow && pixel - previous > 3) spikes++;
    previous = pixel;
  }
  return { pixels: width * height, linePixels, spikes };
}

/**
 * Returns values from 0 to 100, with one spike at a time at which no other series has one.
 * @param {number} id
 * @returns {number[]}
 */
function randomWalk(id) {
  let random = id + 1;
  let value = id;
  return TIMES.map((_, index) => {
    random = (random * 48_271) % 2_147_483_647;
    value = Math.max(0, Math.min(value + (random % 2001) / 1000 - 1, 100));
    return index === 50 + 19 * id ? SPIKE : value;
  });
}

/**
 * Imports a module that is at this path only in the browser.
 * @param {string} path
 * @returns {Promise<any>}
 */
function load(path) {
  return import(path);
}
