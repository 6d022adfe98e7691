// Names, URLs and listings of stored files. A key is never normalised: `a//b`, `a/` and `..` are valid.

import { call } from './wire.js';
import { count, keyText } from './word.js';
import { BROWSER_ZONE } from './zone.js';

/**
 * @typedef {{bucket: string, key: string, query?: string, url?: string}} Place A file, or a folder if the key is a
 * prefix. The list of buckets has an empty `bucket`. The query selects an earlier version. A file inside a backup has a URL.
 * @typedef {{key: string, size: number, etag: string, time_ms: number, modified_ms?: number, early_ms?: number}} Entry
 * @typedef {{objects: Entry[], folders: string[], next: ?string}} Listing
 * @typedef {{key: string, kind: ?('file' | 'folder'), below_file: ?string}} Found `below_file` is a file where the path needs a folder.
 */

/** The most entries that a board lists at once. */
export const LIST_ENTRIES_MAX = 1000;
const RESOLVED_PATHS_MAX = 250;
const KEY_BYTES_MAX = 1024;
const NAMES_SHOWN_MAX = 5;

/**
 * Returns whether a file only keeps a folder in existence, as on the drive and in S3.
 * @param {{key: string, size?: number}} file
 */
export const isMarker = ({ key, size }) => size === 0 && key.endsWith('/');

/** @param {string} path */
const encode = (path) => path.split('/').map(encodeURIComponent).join('/');

/**
 * Returns the URL of a file's content.
 * @param {Place} file
 * @param {boolean} [isDownload]
 */
export function urlOf({ bucket, key, query, url }, isDownload) {
  if (url) return isDownload ? `${url}&download` : url;
  // Browsers resolve the segments `.` and `..` of a path, even if they are percent-encoded.
  const isInQuery = key.split('/').some((segment) => segment === '.' || segment === '..');
  const parameters = [isInQuery && `key=${encodeURIComponent(key)}`, query, isDownload && 'download'].filter(Boolean).join('&');
  return `/files/${encodeURIComponent(bucket)}${isInQuery ? '' : `/${encode(key)}`}${parameters && `?${parameters}`}`;
}

/**
 * Returns the URL of a folder as a ZIP archive.
 * @param {Place} folder
 * @param {string[]} only The names to include, or none for all.
 */
export const zipUrlOf = ({ bucket, key }, only) => `/files/${encodeURIComponent(bucket)}?zip=${encodeURIComponent(key)}&zone=${encodeURIComponent(BROWSER_ZONE)}`
  + (only.length ? `&only=${encodeURIComponent(JSON.stringify(only))}` : '');

/**
 * Returns the route at which the page shows a folder.
 * @param {Place} folder
 */
export const routeOf = ({ bucket, key }) => `files${bucket && `/${encode(`${bucket}/${key}`)}`}`;

/**
 * Returns the folder that the part of a route after `files/` names.
 * @param {string} text
 * @returns {Place}
 */
export function folderOf(text) {
  try {
    const [bucket, ...segments] = decodeURIComponent(text).split('/');
    const key = segments.join('/');
    return { bucket, key: key === '' || key.endsWith('/') ? key : `${key}/` };
  } catch {
    return { bucket: '', key: '' };
  }
}

/**
 * Returns a name for titles and messages.
 * @param {Place} place
 * @returns {string}
 */
export const titleOf = ({ bucket, key }) => keyText(key === '' ? bucket : `${bucket}/${key}`, 80);

/**
 * Returns the first of some names, and the number of the others.
 * @param {string[]} names
 */
export const namesText = (names) => names.slice(0, NAMES_SHOWN_MAX).map((it) => keyText(it, 60)).join(', ')
  + (names.length > NAMES_SHOWN_MAX ? ` and ${count(names.length - NAMES_SHOWN_MAX)} more` : '');

/**
 * Lists the first files whose keys begin with the key of `place`, including those in subfolders.
 * @param {Place} place
 * @param {number} limit
 * @returns {Promise<Listing>}
 */
export const listFirst = ({ bucket, key }, limit) => call('list_objects', { bucket, prefix: key, delimiter: '', limit });

/**
 * Returns, for each path, its stored spelling and what is there. The board applies the rule of the drive and the command line.
 * @param {string} bucket
 * @param {string[]} paths
 * @returns {Promise<{found: Found[], isChecked: boolean}>} While too few boards are online to check, each path is as typed, and seems free.
 */
export async function resolve(bucket, paths) {
  // The board answers sorted paths with fewer reads. A path that is too long fails alone, when it is written.
  const sorted = paths.filter((it) => new TextEncoder().encode(it).length <= KEY_BYTES_MAX).sort();
  /** @type {Map<string, Found>} */
  const known = new Map();
  let isChecked = true;
  for (let first = 0; first < sorted.length; first += RESOLVED_PATHS_MAX) {
    /** @type {{paths: Found[], checked: boolean}} */
    const page = await call('resolve_paths', { bucket, paths: sorted.slice(first, first + RESOLVED_PATHS_MAX) });
    page.paths.forEach((it, at) => known.set(sorted[first + at], it));
    isChecked &&= page.checked;
  }
  return { found: paths.map((key) => known.get(key) ?? { key, kind: null, below_file: null }), isChecked };
}

/**
 * Yields, a page at a time, the files whose keys begin with the key of `place`.
 * @param {Place} place
 * @param {AbortSignal} signal Ends the listing early.
 * @param {boolean} [degraded] Whether the answer of the only board that is left suffices.
 * @returns {AsyncGenerator<Entry[]>}
 */
export async function* pagesOf({ bucket, key }, signal, degraded) {
  /** @type {string | undefined} */
  let after;
  do {
    /** @type {Listing} */
    const page = await call('list_objects', { bucket, prefix: key, delimiter: '', after, limit: LIST_ENTRIES_MAX, degraded });
    yield page.objects;
    after = page.next ?? undefined;
  } while (after !== undefined && !signal.aborted);
}
