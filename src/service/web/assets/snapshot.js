// The requests for what is inside a backup. The board decrypts it, and answers in lines of JSON.

import { Failure, failureOf } from './wire.js';

/**
 * @typedef {{day: string, time_ms: number, host: string, folder: string, may_lack_files: boolean}} Day
 * @typedef {{name: string, kind: 'file' | 'folder' | 'link', size: ?number, time_ms: number, target?: string, day?: string}} Entry
 * @typedef {{day: string, path: string, reason: string}} FailedFile
 * @typedef {{open: boolean, downloads?: number, failures?: FailedFile[]}} State
 * @typedef {Record<string, string | undefined>} Parameters
 */

/** The HTTP statuses that the page acts on. */
export const DOWNLOADING = 409;
export const NOT_OPEN = 423;
const NO_ANSWER = 'The board has stopped answering. Try again.';

/**
 * @param {string} name
 * @param {string} backup A bucket, or a bucket and a folder.
 * @param {Parameters} [parameters]
 */
export const urlOf = (name, backup, parameters) => `/backups/${name}?${Object.entries({ backup, ...parameters })
  .flatMap(([key, value]) => (value === undefined ? [] : `${key}=${encodeURIComponent(value)}`)).join('&')}`;

/**
 * Sends a request. A failure has the HTTP status as its code.
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function send(url, options) {
  const response = await fetch(url, options).catch(() => null);
  if (response?.ok) return response;
  const error = (await response?.json().catch(() => null))?.error;
  throw Object.assign(error ? failureOf(error) : new Failure(NO_ANSWER), { code: response?.status });
}

/**
 * @param {string} url
 * @param {object} body
 */
const post = (url, body) => send(url, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) });

/** @type {(backup: string, password: string) => Promise<unknown>} */
export const open = (backup, password) => post(urlOf('open', backup), { password });

/** @type {(backup: string, isForced: boolean) => Promise<unknown>} */
export const close = (backup, isForced) => post(urlOf('close', backup, { force: isForced ? '' : undefined }), {});

/** @type {(backup: string) => Promise<State>} */
export const stateOf = async (backup) => (await send(urlOf('state', backup))).json().catch(() => { throw new Failure(NO_ANSWER); });

/**
 * Reads a list. Returns its rows and its last line, which proves that it is complete.
 * @param {string} url
 * @param {AbortSignal} [signal]
 * @param {(rows: any[]) => void} [onProgress] Gets the rows so far.
 * @returns {Promise<[any[], any]>}
 */
export async function list(url, signal, onProgress) {
  const reader = (await send(url, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  /** @type {any[]} */
  const rows = [];
  let rest = '';
  for (;;) {
    const text = (await reader?.read().catch(() => null))?.value;
    if (text === undefined) throw new Failure(NO_ANSWER);
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    for (const row of lines.map((it) => JSON.parse(it))) {
      if (row.end) return [rows, row];
      // An empty one only shows progress.
      if (Object.keys(row).length > 0) rows.push(row);
    }
    onProgress?.(rows);
  }
}

/**
 * Returns the route at which the page shows a folder of a backup. Without a path, that is the first folder of interest.
 * @param {string} backup
 * @param {string} [day]
 * @param {string} [path]
 */
export const routeOf = (backup, day, path) => ['backups', backup, ...day ? [day] : [], ...path?.split('/') ?? []].map(encodeURIComponent).join('/');

/**
 * The reverse of `routeOf`.
 * @param {string} text The route after `backups/`.
 * @returns {{backup: string, day?: string, path?: string}}
 */
export function placeOf(text) {
  try {
    const [backup, day, ...segments] = text.split('/').map(decodeURIComponent);
    return { backup, day, path: segments.length ? segments.join('/') : undefined };
  } catch {
    return { backup: '' };
  }
}
