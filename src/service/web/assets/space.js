// The space that files take and the state of their replicas, for the Files view and the verdict.

import { call, poll } from './wire.js';
import { bytes, icon, make, named } from './word.js';
import { button, byId, render } from './dom.js';
import { ask } from './dialog.js';
import * as key from './key.js';
import * as owner from './owner.js';
import * as router from './router.js';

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
 * @property {number[]} [bytes_by_replicas] The bytes with one replica, with two, and so on.
 * @property {boolean} [accepts_two_replicas]
 * @property {{id: string, name: string}[]} awaited The boards without which no space is freed.
 * @property {string[]} damaged_buckets
 */

const REFRESH_MS = 5000;
/** The owner is warned when less than this share of the space for files is left. */
const ROOM_SHARE_MIN = 0.05;
/** During uploads, the last replica lags by up to this many bytes. */
const LAG_BYTES_MAX = 32e6;
/** @type {import('./dom.js').Action[]} */
const SHOW_FILES = [['Show files', () => router.go('files')]];
/** @type {?FileState} Null while the ring has not stored any file, or its state is not known. */
let state = null;
/** Whether the missing replicas are only those of uploads in progress. */
let isLagging = false;
let onChange = () => {};

/** @param {() => void} showVerdict */
export function start(showVerdict) {
  onChange = showVerdict;
  setInterval(() => document.hidden || load(), REFRESH_MS);
}

export async function load() {
  /** @type {?FileState} */
  const answer = await poll('_get_file_state');
  if (answer === null) return;
  isLagging = answer.bytes > (state?.bytes ?? Infinity) && answer.under_replicated_bytes <= LAG_BYTES_MAX && answer.awaited.length === 0;
  state = answer.raised ? answer : null;
  show();
  onChange();
}

/** Returns the number of bytes that can still be stored with the replicas that the owner wants. */
export const roomBytes = () => (state?.accepts_two_replicas ? state.writable_bytes : state?.room_bytes) ?? Infinity;
export const storedBytes = () => state?.bytes ?? 0;
export const isLow = () => roomBytes() < ROOM_SHARE_MIN * (storedBytes() + roomBytes());

/**
 * Returns whether one small disk limits the room, so that much more fits with two replicas.
 * @param {FileState} now
 */
const isUnequal = (now) => (now.bytes_by_replicas?.length ?? 0) >= 3 && 0.9 * now.writable_bytes > now.room_bytes;

/** @param {number} replicas */
const wantReplicas = (replicas) => call('_check_data', { action: 'file_replicas', replicas }).then(load);
const acceptTwo = () => ask('Accept two replicas for files?', ['Files that do not fit the smallest disk are kept on two boards. '
  + 'They survive the loss of one of those, but not of both. Keys keep three replicas.'], 'Accept', () => wantReplicas(2));

/** @param {FileState} now */
function describeReplicas(now) {
  const counts = ['one replica', 'two replicas', 'three replicas'].map((name, index) => {
    const amount = now.bytes_by_replicas?.[index];
    return amount ? `${bytes(amount)} with ${name}` : '';
  });
  return counts.filter(Boolean).reverse().join(' · ');
}

/** @returns {import('./verdict.js').Finding[]} */
export function findings() {
  if (state === null) return [];
  const [room, { under_replicated_bytes: lacking, awaited }] = [roomBytes(), state];
  /** @type {import('./verdict.js').Finding[]} */
  const all = state.damaged_buckets.map((name) => ({
    tone: 'bad',
    text: `The bucket ${name} has damaged files. Plug in any board that is missing, or upload them again.`,
    actions: SHOW_FILES,
  }));
  if (state.bytes > 0 && owner.current().access === 'provisional') {
    all.push({ tone: 'warn', text: 'Anyone on this LAN can read and delete your files until you confirm this ring.' });
  }
  if (isLow()) {
    const text = `Only ${bytes(room)} of room is left for files${isUnequal(state) && !state.accepts_two_replicas ? ' with three replicas' : ''}. `
      + `Remove some, or give ${state.limited_by ?? 'the boards'} more storage.`
      + (state.unfinished_bytes > 0 ? ` Unfinished uploads take ${bytes(state.unfinished_bytes)}.` : '');
    all.push({ tone: 'warn', text, actions: SHOW_FILES });
  }
  const isAccepted = state.accepts_two_replicas && state.bytes_by_replicas?.[0] === 0 && awaited.length === 0;
  if (lacking > 0 && !isLagging && !isAccepted) {
    const text = `${bytes(lacking)} of files lack a replica. They are copied while all boards are online and have room.`;
    all.push({ tone: 'warn', canWait: true, text });
  }
  if (awaited.length > 0 && state.bytes > 0) {
    const text = `The space of removed files is not freed without ${awaited.map((it) => it.name).join(', ')}. `
      + 'If a board is lost for good, the owner can remove it on the Overview.';
    /** @type {import('./dom.js').Action[]} */
    const actions = awaited.slice(0, 3).map(({ id, name }) => [`Remove ${name}…`, () => key.forget({ hash: id, name })]);
    all.push({ tone: 'warn', canWait: true, text, actions: owner.rules() ? actions : [] });
  }
  return all;
}

const dropUploads = () => ask('Drop unfinished uploads?', ['A program that is uploading a large file right now must start again. '
  + 'Stored files stay as they are.'], 'Drop', () => call('_drop_uploads', {}).then(load));

function show() {
  const now = state;
  render(byId('space-state'), [now, isLagging, owner.current().access, owner.writes(), owner.rules()], () => {
    if (now === null) return [make('p', {}, 'No files are stored yet.')];
    const limit = now.limited_by ? `, limited by ${named(now.limited_by)}` : '';
    return [
      make('p', {}, make('b', {}, bytes(now.bytes)), ' stored · ', make('b', {}, bytes(now.room_bytes)), ` of room left${limit}`,
        ...(isUnequal(now) ? [' · ', make('b', {}, bytes(now.writable_bytes)), ' with two replicas'] : [])),
      make('progress', { value: now.bytes / (now.bytes + roomBytes()) || 0, 'aria-label': 'Space used by files' }),
      ...(now.under_replicated_bytes > 0 && !isLagging ? [make('p', { id: 'space-replicas' }, describeReplicas(now))] : []),
      make('p', { class: 'quiet' }, 'Removed files count until their space is freed.'),
      ...(now.history_bytes ? [make('p', { id: 'space-history' }, `Removed and replaced files take ${bytes(now.history_bytes)} in the history.`)] : []),
      ...(now.unfinished_bytes > 0 ? [make('p', {}, `Unfinished uploads take ${bytes(now.unfinished_bytes)}. `,
        ...(owner.writes() ? [button('Drop them…', dropUploads, 'plain')] : []))] : []),
      ...findings().map(({ tone, text }) => make('div', { class: 'fact' },
        icon(tone === 'bad' ? 'cross' : 'diamond', tone), make('p', {}, named(text)))),
      ...(owner.rules() && (isUnequal(now) || now.accepts_two_replicas) ? [make('div', { class: 'buttons' }, now.accepts_two_replicas
        ? button('Warn about two replicas again', () => wantReplicas(3)) : button('Accept two replicas…', acceptTwo))] : []),
    ];
  });
}
