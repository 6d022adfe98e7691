// The chart of a key's history: the mean as a line, in a band from the minimum to the maximum.
// A slider that covers it lets a keyboard and a screen reader go through the steps.

import { clock, draw, make, many, moment, say } from './word.js';

/** @typedef {{time_ms: number, count: number, min: number, mean: number, max: number}} Step */
/** @typedef {{steps: Step[], stepMs: number, fromMs: number, toMs: number}} Series */

const HEIGHT = 220;
/** The plot's distances from the edges, and the width of a label's character, in pixels. */
const [TOP, RIGHT, BOTTOM, CHARACTER] = [8, 4, 24, 7];
const TIME_LABEL_WIDTH = 52;
/** The distances between the labels of the time axis. */
const TICK_MINUTES = [5, 10, 15, 30, 120, 180, 360, 720, 2880, 7200, 10080, 20160];
const DAY_MINUTES = 1440;

const picture = draw('svg', { height: HEIGHT, role: 'img' });
const slider = /** @type {HTMLInputElement} */ (make('input', { type: 'range', min: 0, 'aria-label': 'Time in the chart' }));
const readout = make('p', { class: 'quiet', 'aria-hidden': 'true' });
const cursor = draw('path', { class: 'cursor' });
export const element = make('div', { class: 'chart' }, make('div', {}, picture, slider), readout);

/** @type {Series} */
let series = { steps: [], stepMs: 1, fromMs: 0, toMs: 1 };
/** The time that the cursor is nearest to. */
let chosenMs = Infinity;
let left = 0;
let width = 0;

/** @type {(value: number, digits?: number) => string} */
const figure = (value, digits = 6) => value.toLocaleString('en', {
  maximumSignificantDigits: digits,
  notation: value !== 0 && (Math.abs(value) >= 1e9 || Math.abs(value) < 1e-4) ? 'scientific' : 'standard',
});

/** @param {number} ms */
const xOf = (ms) => left + (ms - series.fromMs) / (series.toMs - series.fromMs) * (width - left - RIGHT);

/** @param {Step} step */
const middleOf = (step) => xOf(step.time_ms + series.stepMs / 2).toFixed(1);

/** @param {Series} next */
export function show(next) {
  if (next.stepMs !== series.stepMs) chosenMs = Infinity;
  series = next;
  element.hidden = series.steps.length === 0;
  paint();
}

function paint() {
  const { steps } = series;
  width = picture.getBoundingClientRect().width;
  if (width === 0 || steps.length === 0) return;
  const [min, max] = [Math.min(...steps.map((it) => it.min)), Math.max(...steps.map((it) => it.max))];
  const levels = levelsOf(min, max);
  const [low, high] = [levels[0], levels[levels.length - 1]];
  left = CHARACTER * Math.max(...levels.map((it) => figure(it, 12).length)) + 8;
  // The difference of two large numbers could overflow.
  const yOf = (/** @type {number} */ value) => (TOP + (high / 2 - value / 2) / (high / 2 - low / 2) * (HEIGHT - TOP - BOTTOM)).toFixed(1);
  /** @type {(run: Step[], name: 'min' | 'mean' | 'max') => string} */
  const line = (run, name) => run.map((it) => `${middleOf(it)} ${yOf(it[name])}`).join('L');
  const runs = runsOf(series);
  picture.replaceChildren(
    ...levels.flatMap((it) => [draw('path', { class: 'grid', d: `M${left} ${yOf(it)}H${width - RIGHT}` }),
      draw('text', { x: left - 6, y: yOf(it), dy: 4, 'text-anchor': 'end' }, figure(it, 12))]),
    ...timeAxis(),
    draw('path', { class: 'spread', d: runs.map((run) => `M${line(run, 'max')}L${line(run.toReversed(), 'min')}Z`).join('') }),
    draw('path', { class: 'mean', d: runs.map((run) => `M${line(run, 'mean')}`).join('') }),
    draw('path', { class: 'mean dots', d: runs.filter((run) => run.length === 1).map((run) => `M${line(run, 'mean')}h0`).join('') }),
    cursor);
  picture.ariaLabel = `Chart of ${many(steps.reduce((sum, it) => sum + it.count, 0), 'value')} since ${moment(steps[0].time_ms)}, `
    + `from ${figure(min)} to ${figure(max)}, with ${many(runs.length - 1, 'gap')}`;
  point(chosenMs);
}

/**
 * Returns round numbers that enclose a range, in ascending order.
 * @param {number} min
 * @param {number} max
 */
function levelsOf(min, max) {
  const rough = Math.max(max / 4 - min / 4, Math.abs(max) / 1e9) || 1;
  const least = min === max ? Math.abs(max) / 100 || 1 : rough;
  const unit = 10 ** Math.floor(Math.log10(least));
  const distance = unit * ([1, 2, 5].find((it) => it * unit >= least) ?? 10);
  const margin = min === max ? 1 : 0;
  const [first, last] = [Math.floor(min / distance) - margin, Math.ceil(max / distance) + margin];
  const levels = Array.from({ length: Math.min(last - first + 1, 8) }, (_, at) => (first + at) * distance);
  return levels.length > 1 && levels.every(Number.isFinite) ? levels : [Math.min(min, -1), Math.max(max, 1)];
}

/**
 * Splits the steps at their gaps. Empty steps are no gap if the key is usually written that rarely.
 * @param {Series} series
 */
function runsOf({ steps, stepMs }) {
  const intervals = steps.slice(1).map((it, at) => (it.time_ms - steps[at].time_ms) / it.count).sort((a, b) => a - b);
  const usualMs = intervals.length < 3 ? 0 : intervals[(intervals.length - 1) >> 1];
  /** @type {Step[][]} */
  const runs = [];
  steps.forEach((step, at) => {
    if (at === 0 || step.time_ms - steps[at - 1].time_ms - stepMs > 1.5 * usualMs) runs.push([]);
    runs[runs.length - 1].push(step);
  });
  return runs;
}

/** Returns marks at round local times. They are counted from midnight, and so follow daylight saving time. */
function timeAxis() {
  const { fromMs, toMs } = series;
  const minutes = TICK_MINUTES.find((it) => xOf(fromMs + it * 60000) - left >= TIME_LABEL_WIDTH) ?? 20160;
  const end = new Date(toMs);
  const length = Math.ceil(((toMs - fromMs) / 60000 + DAY_MINUTES) / minutes);
  const times = Array.from({ length }, (_, at) => new Date(end.getFullYear(), end.getMonth(), end.getDate(), 0,
    (Math.floor((end.getHours() * 60 + end.getMinutes()) / minutes) - at) * minutes));
  return times.filter((it) => it.getTime() >= fromMs && it.getTime() <= toMs).flatMap((time) => {
    const x = xOf(time.getTime());
    const label = minutes < DAY_MINUTES ? clock(time.getTime()).slice(0, 5) : time.toLocaleDateString('en', { month: 'short', day: 'numeric' });
    return [draw('path', { class: 'grid', d: `M${x} ${TOP}V${HEIGHT - BOTTOM + 4}` }),
      draw('text', { x: Math.min(x, width - 18), y: HEIGHT - 5, 'text-anchor': 'middle' }, label)];
  });
}

/** @param {number} ms The cursor goes to the step that is nearest to this time. */
function point(ms) {
  const { steps, stepMs, toMs } = series;
  if (steps.length === 0) return;
  const distances = steps.map((it) => Math.abs(it.time_ms - Math.min(ms, toMs)));
  const at = distances.indexOf(Math.min(...distances));
  const step = steps[at];
  const text = `${moment(step.time_ms).slice(0, stepMs < 60000 ? undefined : -3)}: ${step.count === 1 ? figure(step.mean, 15)
    : `mean ${figure(step.mean)}, minimum ${figure(step.min)}, maximum ${figure(step.max)}`}`;
  chosenMs = ms;
  cursor.setAttribute('d', `M${middleOf(step)} ${TOP}V${HEIGHT - BOTTOM}`);
  Object.assign(slider, { max: steps.length - 1, value: at, ariaValueText: text });
  say(readout, text);
}

// With the focus, the cursor stays at its step, so that a screen reader does not announce each new one.
for (const name of ['input', 'focus']) slider.addEventListener(name, () => point(series.steps[slider.valueAsNumber].time_ms));
for (const name of ['pointerdown', 'pointermove']) {
  picture.addEventListener(name, (/** @type {PointerEvent} */ event) => {
    const part = (event.clientX - picture.getBoundingClientRect().left - left) / (width - left - RIGHT);
    point(series.fromMs + part * (series.toMs - series.fromMs) - series.stepMs / 2);
  });
}
picture.addEventListener('pointerleave', (/** @type {PointerEvent} */ event) => event.pointerType === 'mouse' && point(Infinity));
new ResizeObserver(paint).observe(element);
