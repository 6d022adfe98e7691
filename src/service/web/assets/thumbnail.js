// Square thumbnails, made in the browser for the pictures that are in view. Until one is drawn, an icon shows through it.

import { previewOf } from './exif.js';
import { urlOf } from './object.js';

/** @typedef {import('./listing.js').Row} Row */

/** The largest Exif segment, and a few small ones before it. */
const HEAD_BYTES = 68000;
/** A larger picture without a preview keeps its icon. */
const FILE_BYTES_MAX = 40e6;
/** A browser opens six connections to a board, and the rest of the page needs some of them. */
const LOADS_AT_ONCE = 3;
const RETRY_MS = 10000;
const SIDE_PIXELS_MAX = 256;
const KEPT_MAX = 240;
/** The transform for each Exif orientation. */
const TURNS = [[1, 0, 0, 1], [-1, 0, 0, 1], [-1, 0, 0, -1], [1, 0, 0, -1], [0, 1, 1, 0], [0, 1, -1, 0], [0, -1, -1, 0], [0, -1, 1, 0]];
/** Only Apple's browsers decode HEIC, so the others do not download it. */
const DECODED = navigator.vendor.startsWith('Apple') ? /./ : /\.(?!heic$)\w+$/i;

/** @type {Map<string, HTMLCanvasElement>} The least recently used one is first. */
const kept = new Map();
/** @type {WeakMap<Element, Row>} */
const rows = new WeakMap();
/** @type {Set<Element>} */
const waiting = new Set();
/** @type {Map<Element, AbortController>} */
const loading = new Map();

const observer = new IntersectionObserver((entries) => {
  for (const { target, isIntersecting } of entries) {
    waiting[isIntersecting ? 'add' : 'delete'](target);
    if (!isIntersecting) loading.get(target)?.abort();
  }
  loadNext();
});

/** @param {Row} row */
export const isPicture = ({ kind, name }) => kind === 'file' && /\.(jpe?g|png|gif|webp|avif|bmp|heic)$/i.test(name);

/** @param {Row} row */
export function thumbnailOf(row) {
  if (!isPicture(row) || !row.size || !DECODED.test(row.name)) return null;
  const key = `${row.etag} ${urlOf(row.place)}`;
  const canvas = kept.get(key) ?? Object.assign(document.createElement('canvas'), { width: 0, height: 0 });
  if (!kept.delete(key)) observer.observe(canvas);
  rows.set(canvas, row);
  kept.set(key, canvas);
  if (kept.size > KEPT_MAX) {
    const [[oldest, unused]] = kept;
    kept.delete(oldest);
    stopWaiting(unused);
  }
  return canvas;
}

/** @param {Element} canvas */
function stopWaiting(canvas) {
  observer.unobserve(canvas);
  waiting.delete(canvas);
}

function loadNext() {
  for (const canvas of waiting) {
    if (loading.size >= LOADS_AT_ONCE || loading.has(canvas)) continue;
    const controller = new AbortController();
    loading.set(canvas, controller);
    load(/** @type {HTMLCanvasElement} */ (canvas), controller.signal)
      .catch(() => setTimeout(() => observer.observe(canvas), controller.signal.aborted ? 0 : RETRY_MS))
      .finally(() => {
        stopWaiting(canvas);
        loading.delete(canvas);
        loadNext();
      });
  }
}

/**
 * Draws the embedded preview, or else the picture itself. Fails if it is worth trying again.
 * @param {HTMLCanvasElement} canvas
 * @param {AbortSignal} signal
 */
async function load(canvas, signal) {
  const { place, size = 0 } = /** @type {Row} */ (rows.get(canvas));
  /** @param {string} range */
  const read = async (range) => {
    const response = await fetch(urlOf(place), { headers: { Range: `bytes=${range}` }, cache: 'no-store', signal });
    if ([401, 429, 503].includes(response.status)) throw new Error('The picture cannot be read now.');
    return response.arrayBuffer();
  };
  /** @param {ArrayBuffer[]} parts */
  const decode = (...parts) => createImageBitmap(new Blob(parts)).catch(() => null);
  const head = await read(`0-${HEAD_BYTES - 1}`);
  const preview = size > HEAD_BYTES && previewOf(head);
  const small = preview && await decode(preview.jpeg);
  if (small) paint(canvas, small, preview.orientation, preview.aspect);
  if (small || size > FILE_BYTES_MAX) return;
  const whole = await (size > HEAD_BYTES ? decode(head, await read(`${HEAD_BYTES}-`)) : decode(head));
  if (whole) paint(canvas, whole, 1, 1);
}

/**
 * @param {HTMLCanvasElement} canvas
 * @param {ImageBitmap} bitmap
 * @param {number} orientation
 * @param {number} aspect Cameras pad the preview of a wider photo with black bars, which are cut off.
 */
function paint(canvas, bitmap, orientation, aspect) {
  const { width, height } = bitmap;
  const crop = Math.min(width, height, Math.floor(Math.max(width, height) / aspect) || width);
  const side = Math.min(crop, SIDE_PIXELS_MAX);
  [canvas.width, canvas.height, canvas.className] = [side, side, 'drawn'];
  const context = /** @type {CanvasRenderingContext2D} */ (canvas.getContext('2d'));
  const [a, b, c, d] = TURNS[orientation - 1] ?? TURNS[0];
  context.setTransform(a, b, c, d, side / 2, side / 2);
  context.imageSmoothingQuality = 'high';
  context.drawImage(bitmap, (width - crop) / 2, (height - crop) / 2, crop, crop, -side / 2, -side / 2, side, side);
  bitmap.close();
}
