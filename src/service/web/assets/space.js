// The space that files take and the state of their replicas.

import { call, poll } from './wire.js';
import { bytes, icon, make, named } from './word.js';
import { button, byId, quoted, render } from './dom.js';
import { ask } from './dialog.js';
import * as owner from './owner.js';

/**
 * @typedef {object} FileState The result of `get_file_state`.
 * @property {boolean} raised
 * @property {number} bytes
 * @property {number} unfinished_bytes
 * @property {number} [history_bytes]
 * @property {number} room_bytes
 * @property {number} writable_bytes
 * @property {?string} limited_by
 * @property {number} under_replicated_bytes
 * @property {boolean} [estimated]
 * @property {number[]} [bytes_by_replicas] The bytes with one replica, with two, and so on.
 * @property {number[]} [room_by_replicas] The same for the bytes that still fit.
 * @property {string[]} [full_boards]
 * @property {boolean} [accepts_two_replicas]
 * @property {string[]} damaged_buckets
 */

const REFRESH_MS = 5000;
/** The kinds of alert that the Files view repeats. */
const KINDS = ['room_low', 'ring_full', 'disk_full', 'disk_small', 'board_awaited', 'files_damaged'];
/** @type {?FileState} Null while the ring has not stored any file, or its state is not known. */
let state = null;
let isKnown = false;
/** @type {import('./remedy.js').Alert[]} */
let alerts = [];
/** Whether files are being uploaded, so that the last replica lags. */
let isLagging = false;
let onChange = () => {};

/** @param {() => void} showVerdict */
export function start(showVerdict) {
  onChange = showVerdict;
  setInterval(() => document.hidden || load(), REFRESH_MS);
}

export async function load() {
  /** @type {?FileState} */
  const answer = await poll('get_file_state');
  if (answer === null) return;
  isKnown = true;
  isLagging = answer.bytes > (state?.bytes ?? Infinity);
  state = answer.raised ? answer : null;
  show();
  onChange();
}

/** Returns the number of bytes that can still be stored. */
export const roomBytes = () => state?.room_bytes ?? Infinity;
/** Returns whether that room is on one board only, in a ring of several. */
export const isSingle = () => (state?.room_by_replicas?.length ?? 0) > 1 && roomBytes() > 0 && state?.room_by_replicas?.[0] === state?.writable_bytes;
export const absentText = () => (isKnown ? 'No files are stored yet.' : 'This board cannot show its files now.');
export const storedBytes = () => state?.bytes ?? 0;
export const isLow = () => alerts.some((it) => it.kind === 'room_low' || it.kind === 'ring_full');

/** @param {import('./remedy.js').Alert[]} all */
export function tell(all) {
  alerts = all.filter((it) => KINDS.includes(it.kind));
  show();
}

/**
 * Returns whether files get two replicas instead of three, because only two boards have room.
 * @param {FileState} now
 */
function lacksThird({ room_by_replicas: [, two = 0, three] = [], full_boards: full = [] }) {
  return full.length > 0 && two > 0 && three === 0;
}

/**
 * @param {FileState} now
 * @returns {(HTMLElement | string)[]}
 */
function describeRoom({ room_bytes: room, writable_bytes: writable, limited_by: limit }) {
  if (isSingle()) return [make('b', {}, bytes(room)), ' of room left, with one copy'];
  return [make('b', {}, bytes(room)), ` of room left${limit ? `, limited by ${named(limit)}` : ''}`,
    ...(0.9 * writable > room ? [' · ', make('b', {}, bytes(writable - room)), ' more with one copy'] : [])];
}

/** @param {number} replicas */
const wantReplicas = (replicas) => call('check_data', { action: 'file_replicas', replicas }).then(load);
const acceptTwo = () => ask('Accept two copies for files?', ['Files for which only two boards have room are kept on those two. '
  + 'They survive the loss of one of those, but not of both. Keys keep three copies.'], 'Accept', () => wantReplicas(2));

/** @param {FileState} now */
function describeReplicas(now) {
  const counts = ['one copy', 'two copies', 'three copies'].map((name, index) => {
    const amount = now.bytes_by_replicas?.[index];
    return amount ? `${bytes(amount)} with ${name}` : '';
  });
  const full = now.full_boards?.length ? [`no room on ${now.full_boards.map(named).join(', ')}`] : [];
  return [...counts.filter(Boolean).reverse(), ...now.estimated ? ['estimated'] : [], ...full].join(' · ');
}

/** Returns the buttons that make room without removing a file. */
export function remedies() {
  /** @type {import('./dom.js').Action[]} */
  const all = state?.unfinished_bytes ? [['Drop unfinished uploads…', dropUploads]] : [];
  if (state && lacksThird(state) && !state.accepts_two_replicas) all.push(['Accept two copies…', acceptTwo]);
  return all;
}

const dropUploads = () => ask('Drop unfinished uploads?', ['A program that is uploading a large file right now must start again. '
  + 'Stored files stay as they are.'], 'Drop', () => call('drop_uploads', {}).then(load));

function show() {
  const now = state;
  render(byId('space-state'), [now, alerts, isLagging, owner.storesFiles(), owner.rules()], () => {
    if (now === null) return [make('p', {}, absentText())];
    return [
      make('p', {}, make('b', {}, bytes(now.bytes)), ' stored · ', ...describeRoom(now)),
      make('progress', { value: now.bytes / (now.bytes + roomBytes()) || 0, 'aria-label': 'Space used by files' }),
      ...(now.under_replicated_bytes > 0 && !isLagging ? [make('p', { id: 'space-replicas' }, describeReplicas(now))] : []),
      make('p', { class: 'quiet' }, 'Removed files count until their space is freed.'),
      ...(now.history_bytes ? [make('p', { id: 'space-history' }, `Removed and replaced files take ${bytes(now.history_bytes)} in the trash, as of the last hourly count.`)] : []),
      ...(now.unfinished_bytes > 0 ? [make('p', {}, `Unfinished uploads take ${bytes(now.unfinished_bytes)}. `,
        ...(owner.storesFiles() ? [button('Drop them…', dropUploads, 'plain')] : []))] : []),
      ...now.damaged_buckets.map((name) => make('p', {}, `The folder ${name} has damaged files.`)),
      ...alerts.map(({ text, headline, advice }) => make('div', { class: 'fact' }, icon('diamond', 'warn'), make('p', {}, ...quoted(named(headline ? `${headline}. ${advice}` : text))))),
      ...(owner.rules() && lacksThird(now) ? [make('div', { class: 'buttons' }, now.accepts_two_replicas
        ? button('Warn about two copies', () => wantReplicas(3)) : button('Accept two copies…', acceptTwo))] : []),
    ];
  });
}
