// Sends one file, and sends it again after a gap in the network or the failure of a board.

import { Failure, ask, call, failureOf } from './wire.js';
import { bytes } from './word.js';
import { urlOf } from './object.js';
import * as failover from './failover.js';
import * as space from './space.js';

/** A board that has lost its power closes no connection, so a transfer without progress ends after this time. */
const SILENCE_MS_MAX = 60000;
const PAUSE_MS = 3000;
/** Of two writes to a name that are closer together than this, the later one wins unasked. */
const NAME_CHECK_MS = 1000;
/** Attempts while a board answers. Their growing pauses outlast the minute that a failover can take. */
const ATTEMPTS_MAX = 8;
const TRANSIENT_STATUSES = [0, 401, 408, 429, 502, 503, 504];

/** @type {(ms: number, signal: AbortSignal) => Promise<void>} */
const pause = (ms, signal) => new Promise((resolve) => {
  setTimeout(resolve, ms);
  signal.addEventListener('abort', () => resolve(), { signal: AbortSignal.timeout(ms) });
});

/**
 * Returns once a board accepts this browser's writes, or the user has cancelled.
 * @param {AbortSignal} signal
 * @param {(reason: string) => void} onWait
 */
export async function untilWritable(signal, onWait) {
  while (!signal.aborted) {
    const session = await ask('session').catch(() => null);
    if (['write', 'admin'].includes(session?.may)) return;
    const other = !location.hostname.endsWith('.local') && failover.address() !== location.host && failover.address();
    onWait(session ? 'Log in again, and the upload continues.' : `The board does not answer. The upload continues when it does, after a restart once you log in.${
      other ? ` If it has died, upload the same files at https://${other}, and skip those that exist.` : ''}`);
    await pause(PAUSE_MS, signal);
  }
}

/**
 * @param {{bucket: string, key: string, mayReplace?: boolean}} target
 * @param {File} file
 * @param {AbortSignal} signal
 * @param {(bytes: number) => void} onSent Receives the bytes sent since its last call. A new attempt takes them back.
 * @param {(reason: string) => void} onWait
 */
export async function send({ bucket, key, mayReplace }, file, signal, onSent, onWait) {
  const [taken, url] = [new AbortController(), urlOf({ bucket, key })];
  // A conditional write would need the strong keys, which one board of two may lack.
  const checkName = async () => {
    const page = mayReplace ? null : await call('list_objects', { bucket, prefix: key, delimiter: '', limit: 1, degraded: true }).catch(() => null);
    const found = page?.objects.find((/** @type {any} */ it) => it.key === key);
    // With this size and date, it is the result of an own attempt.
    if (found && (found.size !== file.size || (found.early_ms ?? found.modified_ms) !== file.lastModified)) taken.abort();
  };
  for (let attempt = 1; !signal.aborted; attempt += 1) {
    await checkName();
    const timer = setInterval(checkName, NAME_CHECK_MS);
    const { status, response } = await put(url, file, [signal, taken.signal], onSent).finally(() => clearInterval(timer));
    if (status >= 200 && status < 300) return;
    if (taken.signal.aborted) throw new Failure('Another file got this name meanwhile. Upload yours again to replace it.');
    if (signal.aborted) break;
    const failure = response?.error ? failureOf(response.error) : new Failure('The transfer was interrupted. Try again.');
    // A browser may discard a refusal that arrives while it is still sending.
    if (status === 0 && file.size > space.roomBytes()) throw new Failure(`Only ${bytes(space.roomBytes())} of room is left. Remove some files first.`);
    if (attempt === ATTEMPTS_MAX || !TRANSIENT_STATUSES.includes(status)) throw failure;
    await file.slice(0, 1).arrayBuffer().catch(() => {
      throw new Failure('The file has changed, or cannot be read. Choose it again.');
    });
    onWait('The transfer was interrupted, and continues in a moment.');
    await pause(attempt * PAUSE_MS, signal);
    await untilWritable(signal, onWait);
    onWait('');
  }
  throw new Failure('Cancelled.');
}

/**
 * Unlike `fetch`, XMLHttpRequest reports the progress of a request's body.
 * @param {string} url
 * @param {File} file
 * @param {AbortSignal[]} signals
 * @param {(bytes: number) => void} onSent
 * @returns {Promise<XMLHttpRequest>}
 */
function put(url, file, signals, onSent) {
  return new Promise((resolve) => {
    const request = new XMLHttpRequest();
    if (signals.some((it) => it.aborted)) {
      resolve(request);
      return;
    }
    const abort = () => request.abort();
    let [reported, timer] = [0, setTimeout(abort, SILENCE_MS_MAX)];
    request.upload.onprogress = ({ loaded }) => {
      clearTimeout(timer);
      onSent(loaded - reported);
      [reported, timer] = [loaded, setTimeout(abort, SILENCE_MS_MAX)];
    };
    request.onloadend = () => {
      clearTimeout(timer);
      for (const it of signals) it.removeEventListener('abort', abort);
      if (request.status < 200 || request.status >= 300) onSent(-reported);
      resolve(request);
    };
    for (const it of signals) it.addEventListener('abort', abort);
    request.open('PUT', url);
    request.setRequestHeader('x-amz-meta-mtime', String(file.lastModified / 1000));
    request.responseType = 'json';
    request.send(file);
  });
}
