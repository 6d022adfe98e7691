// The size and the last write of each bucket. A board has to list a bucket for that, so they are reused.

import { Failure, call } from './wire.js';

/** @typedef {{files: number, bytes: number, writtenMs: number}} Total */

const AGE_MS_MIN = 10000;
/** A total is reused for this many times as long as it took. */
const AGE_FACTOR = 100;
/** @type {Map<string, {total?: Total, untilMs: number}>} */
const known = new Map();
/** Buckets are listed one at a time. */
let queue = Promise.resolve();

/**
 * Returns the last known total, and fetches it again if it is old.
 * @param {string} bucket
 * @param {() => void} onFetched
 */
export function totalOf(bucket, onFetched) {
  const entry = known.get(bucket) ?? { untilMs: 0 };
  known.set(bucket, entry);
  if (entry.untilMs <= performance.now()) {
    entry.untilMs = Infinity;
    queue = queue.then(async () => {
      const begin = performance.now();
      entry.total = await sum(bucket);
      entry.untilMs = begin + Math.max(AGE_MS_MIN, AGE_FACTOR * (performance.now() - begin));
      onFetched();
    });
  }
  return entry.total;
}

/** @param {string} bucket */
export const forgetTotal = (bucket) => known.delete(bucket);

/** @param {string} bucket */
async function sum(bucket) {
  const total = { files: 0, bytes: 0, writtenMs: 0 };
  let page;
  try {
    do {
      page = await call('sum_objects', { bucket, after: page?.next });
      total.files += page.files;
      total.bytes += page.bytes;
      total.writtenMs = Math.max(total.writtenMs, page.written_ms);
    } while (page.next);
  } catch (error) {
    if (error instanceof Failure) return undefined;
    throw error;
  }
  return total;
}
