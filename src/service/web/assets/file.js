// The Files tab of the Data view: the buckets, or one folder a page at a time. The route names the folder.

import { Failure, call } from './wire.js';
import { bytes, count, draw, keyText, make, many, moment, say } from './word.js';
import { button, byId, render, report } from './dom.js';
import { folderOf, routeOf, titleOf, urlOf } from './object.js';
import * as access from './access.js';
import * as change from './change.js';
import * as job from './job.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as space from './space.js';
import * as upload from './upload.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {{name: string, public: boolean, time_ms: number}} Bucket
 * @typedef {object} Row
 * @property {'bucket' | 'folder' | 'file'} kind
 * @property {Place} place
 * @property {string} name
 * @property {string} [detail] The size of a file, or who may read a bucket.
 * @property {number} [timeMs]
 */

const PAGE_ROWS = innerWidth < 700 ? 20 : 50;
/** The folder is loaded again after this time, or later if loading it is slow. */
const REFRESH_MS = 2000;
/** Only `/cas/chunks` writes to this bucket. */
const CHUNK_BUCKET = 'cas';
const NO_NAME = '(no name)';
const ICONS = {
  bucket: 'M4 6c0-4 16-4 16 0s-16 4-16 0l2 13c0 3 12 3 12 0l2-13',
  folder: 'M3 5h7l2 3h9v11H3z',
  file: 'M6 3h8l5 5v13H6zM14 3v5h5',
};
/** @type {Place} */
let folder = { bucket: '', key: '' };
/** @type {?Bucket[]} Those that the reader may list. Null until they are known. */
let buckets = null;
/** @type {(string | undefined)[]} The names after which the pages up to the current one begin. */
let starts = [undefined];
/** @type {?string} */
let next = null;
/** Counts the loads, so that the answer to an earlier one is dropped. */
let loads = 0;

export const isOpen = () => /^files(\/|$)/.test(router.subpath());
const isShown = () => router.isShown('data') && isOpen();
const currentBucket = () => buckets?.find((it) => it.name === folder.bucket);
const mayChange = (bucket = folder.bucket) => owner.writes() && bucket !== CHUNK_BUCKET;
const mayUpload = () => mayChange() && folder.bucket !== '' && (buckets === null || currentBucket() !== undefined);

export function start() {
  const reload = () => isShown() && Promise.all([list(), space.load()]);
  job.start(reload);
  change.start(reload);
  byId('file-new-bucket').onclick = change.newBucket;
  byId('file-new-folder').onclick = () => change.newFolder(folder);
  byId('file-public').onclick = () => change.setPublic(folder.bucket, !currentBucket()?.public);
  byId('file-connect').onclick = () => access.newS3Key('backup');
  byId('file-back').onclick = () => turn(starts.slice(0, -1));
  byId('file-on').onclick = () => turn([...starts, next ?? undefined]);
  for (const id of ['file-upload', 'file-upload-folder']) {
    const input = /** @type {HTMLInputElement} */ (byId(`${id}-input`));
    byId(id).onclick = () => input.click();
    input.onchange = () => {
      upload.chosen(folder, [...input.files ?? []]);
      input.value = '';
    };
  }
  acceptDrops();
  refresh();
}

/** The whole window takes drops, because a browser leaves the page to open a file that misses. */
function acceptDrops() {
  /** @param {DragEvent} event */
  const handle = (event) => {
    const transfer = event.dataTransfer;
    if (!isShown() || !transfer?.types.includes('Files')) return;
    event.preventDefault();
    const isAccepted = mayUpload() && !document.querySelector('dialog[open]');
    transfer.dropEffect = isAccepted ? 'copy' : 'none';
    byId('files').classList.toggle('dropping', isAccepted && event.type === 'dragover');
    if (isAccepted && event.type === 'drop') upload.dropped(folder, transfer);
  };
  addEventListener('dragover', handle);
  addEventListener('dragleave', handle);
  addEventListener('drop', handle);
}

async function refresh() {
  const begin = performance.now();
  if (isShown() && !byId('files').hasAttribute('aria-busy')) await list();
  setTimeout(refresh, Math.max(REFRESH_MS, 4 * (performance.now() - begin)));
}

/** Shows the folder that the route names. */
export async function load() {
  const wanted = folderOf(router.subpath().slice('files/'.length));
  if (routeOf(wanted) !== routeOf(folder)) {
    [folder, starts, next] = [wanted, [undefined], null];
    say(byId('file-done'), '');
    report('file-fault', '');
    showRows(null);
  }
  showControls();
  await list();
}

/** @param {(string | undefined)[]} to */
async function turn(to) {
  [starts, next] = [to, null];
  showControls();
  await list();
  byId('file-path').focus();
}

async function list() {
  loads += 1;
  const mine = loads;
  byId('files').setAttribute('aria-busy', 'true');
  try {
    /** @type {{buckets: Bucket[], synced_ms?: number}} */
    const { buckets: all, synced_ms: syncedMs } = await call('_list_objects', { degraded: true });
    if (mine !== loads) return;
    buckets = all;
    const page = folder.bucket === '' ? bucketPage(all) : currentBucket() ? await folderPage(folder) : { rows: [], next: null };
    if (mine !== loads) return;
    if (page.rows.length === 0 && starts.length > 1) {
      await turn(starts.slice(0, -1));
      return;
    }
    next = page.next;
    report('file-fault', syncedMs === undefined ? ''
      : `Only this board answers. Files that the others have received since ${moment(syncedMs)} are not listed.`);
    showRows(page.rows);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (mine === loads) report('file-fault', error.message);
  } finally {
    if (mine === loads) byId('files').removeAttribute('aria-busy');
    showControls();
  }
}

/**
 * @param {Bucket[]} all
 * @returns {{rows: Row[], next: ?string}}
 */
function bucketPage(all) {
  const rest = all.filter((it) => it.name > (starts.at(-1) ?? ''));
  return {
    rows: rest.slice(0, PAGE_ROWS).map(({ name, public: isPublic, time_ms: timeMs }) => (
      { kind: 'bucket', place: { bucket: name, key: '' }, name, detail: isPublic ? 'Public' : 'Private', timeMs })),
    next: rest.length > PAGE_ROWS ? rest[PAGE_ROWS - 1].name : null,
  };
}

/**
 * @param {Place} place
 * @returns {Promise<{rows: Row[], next: ?string}>}
 */
async function folderPage({ bucket, key: prefix }) {
  /** @type {import('./object.js').Listing} */
  const page = await call('_list_objects', { bucket, prefix, delimiter: '/', after: starts.at(-1), limit: PAGE_ROWS, degraded: true });
  /** @type {(kind: Row['kind'], key: string) => Row} */
  const row = (kind, key) => ({ kind, place: { bucket, key }, name: key.slice(prefix.length) });
  const files = page.objects.map((it) => ({ ...row('file', it.key), detail: bytes(it.size), timeMs: it.time_ms }));
  return { rows: [...page.folders.map((key) => row('folder', key)), ...files], next: page.next };
}

function showControls() {
  const bucket = currentBucket();
  const isKeyed = owner.current().access === 'keyed';
  byId('file-new-bucket').hidden = !owner.writes() || folder.bucket !== '';
  for (const id of ['file-upload', 'file-upload-folder', 'file-new-folder']) byId(id).hidden = !mayUpload();
  byId('file-public').hidden = !bucket || folder.key !== '' || !owner.rules() || !isKeyed;
  say(byId('file-public'), bucket?.public ? 'Make private…' : 'Make public…');
  byId('file-connect').hidden = isKeyed ? !owner.rules() : !owner.writes();
  byId('file-visitor').hidden = owner.writes() || bucket !== undefined;
  byId('file-pager').hidden = starts.length === 1 && next === null;
  byId('file-back').toggleAttribute('disabled', starts.length === 1);
  byId('file-on').toggleAttribute('disabled', next === null);
  byId('file-access').hidden = !bucket?.public;
  render(byId('file-crumbs'), folder, crumbs);
}

function crumbs() {
  const segments = folder.key.split('/').slice(0, -1);
  const trail = [{ name: 'Buckets', bucket: '', key: '' }];
  if (folder.bucket !== '') trail.push({ name: folder.bucket, bucket: folder.bucket, key: '' });
  segments.forEach((name, at) => trail.push({ name, bucket: folder.bucket, key: `${segments.slice(0, at + 1).join('/')}/` }));
  return trail.map((it, at) => make('li', {}, make(at === trail.length - 1 ? 'b' : 'a',
    at === trail.length - 1 ? { 'aria-current': 'location' } : { href: `#/${routeOf(it)}` }, keyText(it.name, 40) || NO_NAME)));
}

/** @param {?Row[]} rows Null while a folder is loading. */
function showRows(rows) {
  const body = byId('file-rows');
  const focused = body.contains(document.activeElement) ? document.activeElement?.getAttribute('aria-label') : undefined;
  render(body, [rows, owner.writes()], () => (rows ?? []).map(rowOf));
  if (focused && !body.contains(document.activeElement)) {
    const same = [...body.querySelectorAll('a, button')].find((it) => it.getAttribute('aria-label') === focused);
    /** @type {HTMLElement} */ (same ?? byId('file-path')).focus({ preventScroll: true });
  }
  const isRoot = folder.bucket === '';
  byId('file-table').hidden = !rows?.length;
  say(byId('file-detail'), isRoot ? 'Access' : 'Size');
  say(byId('file-time'), isRoot ? 'Created' : 'Modified');
  report('file-empty', rows?.length === 0 ? emptyText() : '');
  const from = (starts.length - 1) * PAGE_ROWS;
  const range = `${count(from + 1)} to ${count(from + (rows?.length ?? 0))}${next === null ? '' : ', more follow'}`;
  say(byId('file-range'), !rows?.length ? '' : from > 0 || next !== null ? range : many(rows.length, isRoot ? 'bucket' : 'item'));
}

function emptyText() {
  if (currentBucket()) return `Nothing is stored here.${mayUpload() ? ' Drop files or folders on this page, or choose Upload files.' : ''}`;
  if (!owner.writes()) return '';
  return folder.bucket === '' ? 'No files are stored yet. Choose New bucket to make a place for photos, recordings or backups.'
    : `There is no bucket named ${keyText(folder.bucket, 63)}. Choose Buckets to see those that exist.`;
}

/** @param {Row} row */
function rowOf({ kind, place, name, detail, timeMs }) {
  const isFile = kind === 'file';
  const text = keyText(name, 100) || NO_NAME;
  /** @type {(label: string, action: (place: Place) => unknown) => HTMLElement} */
  const act = (label, action) => button(label, () => action(place), 'plain', `${label} ${text}`);
  const actions = [
    isFile && make('a', { href: urlOf(place, true), download: name, 'aria-label': `Download ${text}` }, 'Download'),
    isFile && owner.writes() && act('Share link', change.share),
    kind !== 'bucket' && mayChange() && act('Rename', isFile ? change.renameFile : change.renameFolder),
    mayChange(place.bucket) && act('Remove', isFile ? change.removeFile : change.removeFolder),
  ];
  return make('tr', { role: 'row', class: kind },
    make('th', { role: 'rowheader', scope: 'row', title: titleOf(place) },
      make(isFile ? 'span' : 'a', isFile ? {} : { href: `#/${routeOf(place)}`, 'aria-label': `Open ${text}` },
        draw('svg', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, draw('path', { d: ICONS[kind] })), make('bdi', {}, text))),
    make('td', { role: 'cell', class: 'number' }, detail),
    make('td', { role: 'cell' }, timeMs ? moment(timeMs).slice(0, -3) : null),
    make('td', { role: 'cell', class: 'acts' }, ...actions.filter(Boolean)));
}
