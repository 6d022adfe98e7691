// The dialog with a key's history: a chart if it has numbers, its last values, and the download.

import { Failure, call, callText, elementsOf, failureOf, membersOf } from './wire.js';
import { cut, keyText, make, moment, say } from './word.js';
import { byId, download, render, report } from './dom.js';
import { edit, reveal } from './dialog.js';
import * as chart from './chart.js';
import * as rules from './history-rules.js';

/** @typedef {{time_ms: string, value?: string, value_base64?: string}} Reading Each member as JSON text. */

const MINUTE_MS = 60000;
/** @type {Record<string, {spanMs: number, stepMs: number}>} */
const RANGES = {
  hour: { spanMs: 60 * MINUTE_MS, stepMs: MINUTE_MS / 4 },
  day: { spanMs: 1440 * MINUTE_MS, stepMs: 10 * MINUTE_MS },
  month: { spanMs: 30 * 1440 * MINUTE_MS, stepMs: 180 * MINUTE_MS },
};
/** A buffered value arrives up to ten minutes late. An update reads only the steps of this time again. */
const LATE_MS = 11 * MINUTE_MS;
const LAST_VALUES = 10;
const FIELDS_MAX = 100;
const FIELD_DEPTH_MAX = 4;
const CSV_PAGES_MAX = 1000;
const NOT_FOUND = -32004;

const dialog = /** @type {HTMLDialogElement} */ (byId('readings'));
const fieldList = /** @type {HTMLSelectElement} */ (byId('readings-field'));
let key = '';
/** @type {string | undefined} The member that is drawn, '' for the value itself, or undefined without a number. */
let field;
/** @type {import('./chart.js').Step[]} */
let steps = [];
/** When `steps` were read, or 0 if all must be read again. */
let readMs = 0;
let isChanged = false;
/** The number of the last load, and whether it still runs. */
let [asked, isLoading] = [0, false];

const rangeName = () => /** @type {HTMLInputElement} */ (dialog.querySelector(':checked[name=range]')).value;

export function start() {
  byId('readings-note').before(chart.element);
  byId('readings-close').onclick = () => dialog.close();
  byId('readings-purge').onclick = () => rules.purge(key, true);
  byId('readings-csv').onclick = saveCsv;
  byId('readings-choices').onchange = () => {
    field = fieldList.value;
    restart();
  };
  byId('histories-open').onclick = () => edit({
    title: 'Open a key’s history',
    texts: ['A key keeps its past values after it is removed or has expired.'],
    word: 'Open',
    fields: [{ name: 'key', label: 'Key' }],
    submit: async (values) => open(values.key),
  });
}

/** @param {string} name */
export function open(name) {
  [key, field] = [name, undefined];
  say(byId('readings-title'), keyText(key, 100));
  showValues([], []);
  dialog.showModal();
  restart();
}

function restart() {
  [steps, readMs] = [[], 0];
  paint();
  say(byId('readings-note'), 'Loading…');
  report('readings-fault', '');
  load();
}

/** @param {?string[]} keys The keys that have changed, or null if the past of any key may have. */
export function note(keys) {
  if (!keys) [readMs, asked, isLoading] = [0, asked + 1, false];
  isChanged ||= keys?.includes(key) ?? true;
}

/** @param {boolean} isLive Whether `note` learns of every change. */
export async function refresh(isLive) {
  if (!dialog.open || isLoading) return;
  // The time axis moves on without new values too.
  if (isChanged || !isLive || Date.now() - readMs > MINUTE_MS) await load();
}

async function load() {
  const [mine, nowMs] = [++asked, Date.now()];
  const { spanMs, stepMs } = RANGES[rangeName()];
  [isLoading, isChanged] = [true, false];
  try {
    const last = /** @type {any} */ (membersOf(await callText('get_key_history', { key, last: LAST_VALUES })));
    if (mine !== asked) return;
    const readings = /** @type {Reading[]} */ (elementsOf(last.readings).map(membersOf).reverse());
    const found = readings.flatMap((it) => fieldsOf(it.value ? JSON.parse(it.value) : atob(JSON.parse(it.value_base64 ?? '""'))));
    if (field === undefined) [field, readMs] = [found[0], 0];
    showValues(readings, field === undefined ? [] : [...new Set([field, ...found])].slice(0, FIELDS_MAX).sort());
    const fromMs = Math.floor(Math.max(nowMs - spanMs, readMs - LATE_MS) / stepMs) * stepMs;
    // A board's clock may be ahead of this one.
    const past = field === undefined ? { steps: [] }
      : await call('get_key_history', { key, field, from_ms: fromMs, to_ms: nowMs + spanMs, step_ms: stepMs });
    if (mine !== asked) return;
    [steps, readMs] = [[...steps.filter((it) => it.time_ms < fromMs), ...past.steps], nowMs];
    paint();
    say(byId('readings-note'), [readings.length === 0 ? 'No values yet. The history begins with the next write.'
      : field !== undefined && chart.element.hidden && `No numbers in the last ${rangeName()}.`,
    (past.degraded || last.degraded === 'true') && 'Boards are offline, so values may be missing.'].filter(Boolean).join(' '));
    report('readings-fault', '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (mine === asked) showFailure(error);
  } finally {
    if (mine === asked) isLoading = false;
  }
}

/** @param {Failure} failure */
function showFailure(failure) {
  const isMissing = failure.code === NOT_FOUND;
  say(byId('readings-note'), isMissing ? 'This key has no history.' : '');
  report('readings-fault', isMissing ? '' : failure);
  isChanged ||= !isMissing;
  if (!isMissing) return;
  [steps, field, readMs] = [[], undefined, Date.now()];
  showValues([], []);
  paint();
}

/**
 * Returns the paths of the numbers in a value. As for the board, booleans and numbers in text count.
 * @param {unknown} value
 * @param {string[]} path
 * @returns {string[]}
 */
function fieldsOf(value, path = []) {
  if (typeof value !== 'object') return /^\s*(true|false|[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?)\s*$/.test(String(value)) ? [path.join('.')] : [];
  if (value === null || Array.isArray(value) || path.length === FIELD_DEPTH_MAX) return [];
  return Object.entries(value).flatMap(([name, member]) => (name ? fieldsOf(member, [...path, name]) : []));
}

/**
 * @param {Reading[]} readings
 * @param {string[]} fields
 */
function showValues(readings, fields) {
  render(fieldList, fields, () => fields.map((it) => make('option', { value: it }, keyText(it, 60) || 'The value itself')));
  if (fieldList.value !== field) fieldList.value = field ?? '';
  byId('readings-choices').hidden = fields.length === 0;
  byId('readings-fields').hidden = !fields.some(Boolean);
  for (const id of ['readings-last', 'readings-csv', 'readings-purge']) byId(id).hidden = readings.length === 0;
  render(byId('readings-values'), readings, () => readings.map((it) => make('li', {}, make('span', { class: 'when' }, moment(Number(it.time_ms))), ' ',
    make('span', { class: 'mono' }, cut((it.value ?? `base64 ${it.value_base64}`).slice(0, 400), 200)))));
}

function paint() {
  const { spanMs, stepMs } = RANGES[rangeName()];
  const toMs = Math.max(Math.floor(Date.now() / stepMs) * stepMs, steps.at(-1)?.time_ms ?? 0) + stepMs;
  steps = steps.filter((it) => it.time_ms >= toMs - spanMs);
  chart.show({ steps, stepMs, fromMs: toMs - spanMs, toMs });
}

/** Saves the values of the chart's range, or all without a chart. One response has only the newest part. */
async function saveCsv() {
  const control = /** @type {HTMLButtonElement} */ (byId('readings-csv'));
  const [path, name] = [`/kv/${encodeURIComponent(key)}`, `${[key, field].filter(Boolean).join('-').replaceAll('/', '-')}.csv`];
  const query = new URLSearchParams({ history: 'csv', ...field === undefined ? {} : { field, from_ms: String(Date.now() - RANGES[rangeName()].spanMs) } });
  const parts = [];
  control.disabled = true;
  try {
    for (let page = 0; page < CSV_PAGES_MAX; page += 1) {
      const response = await fetch(`${path}?${query}`, { signal: AbortSignal.timeout(MINUTE_MS) });
      if (!response.headers.get('Content-Type')?.startsWith('text/csv')) throw failureOf((await response.json()).error ?? {});
      const text = await response.text();
      const before = response.headers.get('Link')?.match(/\?before=(\w+)/)?.[1];
      // Only the oldest part keeps its header.
      parts.unshift(before ? text.slice(text.indexOf('\n') + 1) : text);
      if (!before) return download(name, new Blob(parts, { type: 'text/csv' }));
      query.set('before', before);
    }
    throw new Failure('The history is too large for a download here. Choose a shorter time.');
  } catch (error) {
    reveal('Nothing was downloaded', [error instanceof Failure ? error.message : 'This board does not answer. Try again in a moment.']);
  } finally {
    control.disabled = false;
  }
}
