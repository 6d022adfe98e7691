// Loads, searches and sorts the rows of a folder. A board lists in byte order, so the page needs all of them.

import { call } from './wire.js';
import { LIST_ENTRIES_MAX, isMarker } from './object.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {object} Row
 * @property {'bucket' | 'folder' | 'file' | 'link'} kind
 * @property {Place} place
 * @property {string} name
 * @property {number} [size]
 * @property {number} [timeMs]
 * @property {string} [etag]
 * @property {string} [tag] A word that is shown beside the name of a bucket.
 */

const { compare } = new Intl.Collator(undefined, { numeric: true });

/** @param {string} text */
const folded = (text) => text.normalize('NFD').replace(/\p{M}/gu, '').toLowerCase();

/**
 * Returns a test for names that have all words of a search, whatever their case and accents.
 * @param {string} search
 * @returns {(row: Row) => boolean}
 */
export function matcher(search) {
  const words = folded(search).split(/[\s*]+/).filter(Boolean);
  return (row) => words.every((word) => folded(row.name).includes(word));
}

/**
 * Yields a folder's rows, a page at a time. A search also covers its subfolders.
 * @param {Place} folder
 * @param {string} search
 * @param {import('./earlier.js').Past} past
 * @returns {AsyncGenerator<Row[]>}
 */
export async function* rowsOf({ bucket, key: prefix }, search, past) {
  const { isTrash, timeMs, isPartial } = past;
  /** @type {(kind: Row['kind'], key: string, query?: string) => Row} */
  const row = (kind, key, query) => ({ kind, place: { bucket, key, query }, name: key.slice(prefix.length) });
  /** @type {string | undefined} */
  let after;
  do {
    const params = { bucket, prefix, delimiter: search ? '' : '/', after, limit: LIST_ENTRIES_MAX };
    /** @type {import('./object.js').Listing & {versions: {key: string, version: string, size: number, removed_ms: number}[]}} */
    const page = await (isTrash ? call('list_versions', { ...params, removed: true }) : call('list_objects', { ...params, degraded: true, as_of: timeMs, partial: isPartial }));
    if ('thinned' in page) past.isThinned = true;
    const files = isTrash ? page.versions.map((it) => ({ ...row('file', it.key, `version=${it.version}`), size: it.size, timeMs: it.removed_ms }))
      : page.objects.map((it) => ({ ...row('file', it.key, timeMs ? `as_of=${timeMs}${isPartial ? '&partial=true' : ''}` : undefined), size: it.size, etag: it.etag, timeMs: it.early_ms ?? it.modified_ms ?? it.time_ms }));
    yield [...page.folders.map((key) => row('folder', key)), ...files.filter((it) => !isMarker({ key: it.place.key, size: it.size }))].filter(matcher(search));
    after = page.next ?? undefined;
  } while (after !== undefined);
}

/**
 * Sorts rows in place: folders first, then the largest, the newest, or `2.jpg` before `10.jpg`.
 * @param {Row[]} rows
 * @param {string} order `name`, `size` or `timeMs`.
 */
export function sort(rows, order) {
  /** @type {(row: Row) => number} */
  const rank = (row) => (order === 'size' || order === 'timeMs' ? row[order] ?? 0 : 0);
  return rows.sort((a, b) => Number(b.kind === 'folder') - Number(a.kind === 'folder') || rank(b) - rank(a) || compare(a.name, b.name));
}
