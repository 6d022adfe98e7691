// When keys expire, and when the strong keys were written. For strong keys, only the leader of their voters knows both.

import { callText, elementsOf, membersOf } from './wire.js';
import { duration, moment } from './word.js';

/**
 * @typedef {object} Times
 * @property {string} version
 * @property {string} written
 * @property {string} [lease] The number as text, because it may be too large for JavaScript.
 * @property {number} [endMs] By this browser's monotonic clock.
 */

/** @type {Map<string, Times>} */
let known = new Map();
/** @type {string | undefined} */
let leader;

/** @param {string} version */
export const isStrong = (version) => /-0+$/.test(version);

/** @type {(keys: string[], dest?: string) => Promise<?Record<string, string>>} */
const ask = (keys, dest) => callText('get_strong_times', { keys }, dest).then((text) => /** @type {any} */ (membersOf(text)), () => null);

/** @param {string[]} keys The times of other keys are dropped. */
export async function load(keys) {
  let answer = await ask(keys, leader);
  const named = JSON.parse(answer?.leader ?? 'null') ?? undefined;
  if (answer?.keys === '[]' && named && named !== leader) answer = await ask(keys, named);
  leader = answer ? named : undefined;
  known = new Map(elementsOf(answer?.keys ?? '[]').map((/** @type {string} */ text) => {
    const { key, version, age_ms: ageMs, is_older: isOlder, left_ms: leftMs } = JSON.parse(text);
    // The time of a write is worked out once, so that the delays of the answers do not move it.
    const written = timesOf(key, version)?.written ?? `${isOlder ? 'before ' : ''}${moment(Date.now() - ageMs)}`;
    return [key, { version, written, ...leftMs === null ? {} : { lease: /** @type {any} */ (membersOf(text)).lease, endMs: performance.now() + leftMs } }];
  }));
}

/** @type {(key: string, version: string) => Times | undefined} */
export const timesOf = (key, version) => (known.get(key)?.version === version ? known.get(key) : undefined);

/** @type {(times?: Times) => number | undefined} */
export const secondsLeft = (times) => (times?.endMs === undefined ? undefined : Math.max(1, Math.ceil((times.endMs - performance.now()) / 1000)));

/** @param {number} expiresMs The deadline of an ordinary key. */
export const secondsUntil = (expiresMs) => Math.max(1, Math.ceil((expiresMs - Date.now()) / 1000));

/**
 * @param {Times | undefined} times
 * @param {number} ttlS The time that the key was given.
 */
export function textOf(times, ttlS) {
  const left = secondsLeft(times);
  return left ? `expires in ${duration(left * 1000)}` : `expires within ${duration(ttlS * 1000)}`;
}
