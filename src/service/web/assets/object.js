// Names, URLs and listings of stored files. A key is never normalised: `a//b`, `a/` and `..` are valid.

import { call } from './wire.js';
import { keyText } from './word.js';

/**
 * @typedef {{bucket: string, key: string, query?: string, url?: string}} Place A file, or a folder if the key is a
 * prefix. The list of buckets has an empty `bucket`. The query selects an earlier version. A file inside a backup has a URL.
 * @typedef {{key: string, size: number, etag: string, time_ms: number, modified_ms?: number}} Entry
 * @typedef {{objects: Entry[], folders: string[], next: ?string}} Listing
 */

/** The most entries that a board lists at once. */
export const LIST_ENTRIES_MAX = 1000;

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
export const zipUrlOf = ({ bucket, key }, only) => `/files/${encodeURIComponent(bucket)}?zip=${encodeURIComponent(key)}`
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
 * Lists the first files whose keys begin with the key of `place`, including those in subfolders.
 * @param {Place} place
 * @param {number} limit
 * @returns {Promise<Listing>}
 */
export const listFirst = ({ bucket, key }, limit) => call('_list_objects', { bucket, prefix: key, delimiter: '', limit });

/**
 * Yields, a page at a time, the files whose keys begin with the key of `place`.
 * @param {Place} place
 * @param {AbortSignal} signal Ends the listing early.
 * @param {string} [delimiter] `/` leaves out the files in subfolders.
 * @returns {AsyncGenerator<Entry[]>}
 */
export async function* pagesOf({ bucket, key }, signal, delimiter = '') {
  /** @type {string | undefined} */
  let after;
  do {
    /** @type {Listing} */
    const page = await call('_list_objects', { bucket, prefix: key, delimiter, after, limit: LIST_ENTRIES_MAX });
    yield page.objects;
    after = page.next ?? undefined;
  } while (after !== undefined && !signal.aborted);
}
