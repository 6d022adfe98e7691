// The Files view: the buckets, or one folder a page at a time. The route names the folder.

import { Failure, call } from './wire.js';
import { bytes, count, draw, keyText, make, many, minute, moment, say } from './word.js';
import { button, byId, render, report } from './dom.js';
import { folderOf, routeOf, titleOf, urlOf, zipUrlOf } from './object.js';
import { matcher, rowsOf, sort } from './listing.js';
import { forgetTotal, totalOf } from './total.js';
import { tagOf, view } from './viewer.js';
import * as access from './access.js';
import * as change from './change.js';
import * as drive from './drive.js';
import * as earlier from './earlier.js';
import * as job from './job.js';
import * as owner from './owner.js';
import * as retention from './retention.js';
import * as router from './router.js';
import * as space from './space.js';
import * as upload from './upload.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {{name: string, public: boolean, isRemoved?: boolean}} Bucket
 * @typedef {import('./listing.js').Row} Row
 */

const PAGE_ROWS = innerWidth < 700 ? 20 : 50;
/** The folder is loaded again after this time, or later if loading it is slow. */
const REFRESH_MS = 2000;
const TYPING_MS = 250;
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
/** @type {?Row[]} The sorted rows. Null until the first ones have arrived. */
let rows = null;
let isComplete = false;
/** The index of the first row that is shown. */
let first = 0;
/** @type {Set<string>} The names of the selected rows of this page. */
const selected = new Set();
/** The text that the rows are filtered by. It follows the search field when typing pauses. */
let searched = '';
let refreshAtMs = 0;
/** Counts the loads, so that the answer to an earlier one is dropped. */
let loads = 0;

const [search, order, selectAll] = /** @type {HTMLInputElement[]} */ (['file-search', 'file-order', 'file-all'].map(byId));
const isShown = () => router.isShown('files');
const shownRows = () => rows?.slice(first, first + PAGE_ROWS) ?? [];
const selection = () => shownRows().filter((it) => selected.has(it.name));
const currentBucket = () => buckets?.find((it) => it.name === folder.bucket);
const mayChange = (bucket = folder.bucket) => owner.writes() && bucket !== CHUNK_BUCKET && !earlier.isShown();
const mayUpload = () => mayChange() && folder.bucket !== '' && (buckets === null || currentBucket() !== undefined);

export function start() {
  const reload = () => {
    forgetTotal(folder.bucket);
    return isShown() && Promise.all([list(), space.load()]);
  };
  job.start(reload);
  change.start(reload);
  earlier.start((isNewList) => {
    if (isNewList) reset();
    showControls();
    return reload();
  });
  byId('file-new-bucket').onclick = change.newBucket;
  byId('file-new-folder').onclick = () => change.newFolder(folder);
  byId('file-public').onclick = () => change.setPublic(folder.bucket, !currentBucket()?.public);
  byId('file-drive').onclick = drive.connect;
  byId('file-connect').onclick = () => access.newS3Key('backup');
  byId('file-back').onclick = () => turn(-1);
  byId('file-on').onclick = () => turn(1);
  byId('file-remove').onclick = () => change.removeAll(selection());
  byId('file-move').onclick = () => change.moveAll(folder, selection());
  selectAll.onchange = () => select(shownRows(), selectAll.checked);
  let typing = 0;
  search.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(() => { reset(); list(); }, TYPING_MS);
  };
  order.onchange = () => {
    first = 0;
    sort(rows ?? [], order.value);
    showRows();
  };
  for (const id of ['file-upload', 'file-upload-folder']) {
    const input = /** @type {HTMLInputElement} */ (byId(`${id}-input`));
    byId(id).onclick = () => input.click();
    input.onchange = () => {
      upload.chosen(folder, [...input.files ?? []]);
      input.value = '';
    };
  }
  acceptDrops();
  setInterval(() => isShown() && performance.now() >= refreshAtMs && list(), REFRESH_MS);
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

/** Shows the folder that the route names. */
export async function load() {
  const wanted = folderOf(router.subpath());
  if (routeOf(wanted) !== routeOf(folder)) {
    if (wanted.bucket !== folder.bucket) earlier.leave();
    [folder, search.value] = [wanted, ''];
    reset();
  }
  showControls();
  await list();
}

function reset() {
  [rows, isComplete, first, searched] = [null, false, 0, search.value.trim()];
  selected.clear();
  say(byId('file-done'), '');
  report('file-fault', '');
  showRows();
}

/** @param {number} pages */
function turn(pages) {
  first += pages * PAGE_ROWS;
  showRows();
  byId('file-path').focus();
}

async function list() {
  loads += 1;
  const [mine, begin, text] = [loads, performance.now(), searched];
  refreshAtMs = Infinity;
  byId('files').setAttribute('aria-busy', 'true');
  try {
    /** @type {[{buckets: Bucket[], synced_ms?: number}, void]} */
    const [{ buckets: all, synced_ms: syncedMs }] = await Promise.all([call('_list_objects', { degraded: true }), retention.load()]);
    all.push(...await removedBuckets(all));
    if (mine !== loads) return;
    buckets = all;
    const found = folder.bucket === '' ? all.map(bucketRow).filter(matcher(text)) : [];
    for await (const page of currentBucket() ? rowsOf(folder, text, earlier.current()) : []) {
      if (mine !== loads) return;
      found.push(...page);
      // A large folder shows its first rows while the others load.
      if (!isComplete && found.length > 2 * (rows?.length ?? 0)) {
        rows = sort([...found], order.value);
        showRows();
      }
    }
    [rows, isComplete] = [sort(found, order.value), true];
    report('file-fault', syncedMs === undefined ? ''
      : `Only this board answers. Files that the others have received since ${moment(syncedMs)} are not listed.`);
    showRows();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (mine === loads) report('file-fault', error.message);
  } finally {
    if (mine === loads) {
      byId('files').removeAttribute('aria-busy');
      refreshAtMs = begin + 10 * (performance.now() - begin);
    }
    showControls();
  }
}

/**
 * Returns the buckets that no longer exist, and still have files in their trash.
 * @param {Bucket[]} existing
 * @returns {Promise<Bucket[]>}
 */
async function removedBuckets(existing) {
  const names = retention.all().map((it) => it.name).filter((name) => !existing.some((it) => it.name === name));
  const pages = await Promise.all(names.map((bucket) => call('_list_versions', { bucket, removed: true, limit: 1 }).catch(() => null)));
  return names.filter((_, at) => pages[at]?.versions.length).map((name) => ({ name, public: false, isRemoved: true }));
}

/**
 * @param {Bucket} bucket
 * @returns {Row}
 */
function bucketRow({ name, public: isPublic, isRemoved }) {
  /** @type {Row} */
  const row = { kind: 'bucket', place: { bucket: name, key: '' }, name, tag: isPublic ? 'Public' : undefined };
  if (isRemoved) return { ...row, tag: 'Removed' };
  const fill = () => {
    const total = totalOf(name, () => { fill(); showRows(); });
    [row.size, row.timeMs] = [total?.bytes, total?.writtenMs];
  };
  fill();
  return row;
}

/**
 * @param {Row[]} chosen
 * @param {boolean} isSelected
 */
function select(chosen, isSelected) {
  for (const { name } of chosen) selected[isSelected ? 'add' : 'delete'](name);
  showSelection();
}

function showSelection() {
  const [shown, names] = [shownRows(), selection().map((it) => it.name)];
  for (const name of selected) if (!names.includes(name)) selected.delete(name);
  byId('file-rows').querySelectorAll('input').forEach((box, at) => { box.checked = selected.has(shown[at].name); });
  byId('file-selection').hidden = folder.bucket === '' || shown.length === 0 || earlier.isShown();
  selectAll.checked = names.length === shown.length;
  selectAll.indeterminate = names.length > 0 && !selectAll.checked;
  say(byId('file-selected'), names.length ? `${count(names.length)} selected` : 'Select all on this page');
  for (const id of ['file-move', 'file-remove']) byId(id).hidden = names.length === 0 || !mayChange();
  say(byId('file-zip'), names.length ? 'Download as ZIP' : 'Download this folder');
  byId('file-zip').setAttribute('href', zipUrlOf(folder, names));
}

function showControls() {
  const bucket = currentBucket();
  const isKeyed = owner.current().access === 'keyed';
  byId('file-new-bucket').hidden = !owner.writes() || folder.bucket !== '';
  for (const id of ['file-upload', 'file-upload-folder', 'file-new-folder']) byId(id).hidden = !mayUpload();
  byId('file-public').hidden = !bucket || folder.key !== '' || !owner.rules() || !isKeyed;
  say(byId('file-public'), bucket?.public ? 'Make private…' : 'Make public…');
  byId('file-connect').hidden = isKeyed ? !owner.rules() : !owner.writes();
  byId('file-drive').hidden = byId('file-connect').hidden;
  byId('file-visitor').hidden = owner.writes() || bucket !== undefined;
  byId('file-access').hidden = !bucket?.public;
  render(byId('file-crumbs'), folder, crumbs);
  say(byId('file-time'), earlier.current().isTrash ? 'Removed' : 'Modified');
  earlier.show(bucket ? folder : { bucket: '', key: '' });
}

function crumbs() {
  const segments = folder.key.split('/').slice(0, -1);
  const trail = [{ name: 'Buckets', bucket: '', key: '' }];
  if (folder.bucket !== '') trail.push({ name: folder.bucket, bucket: folder.bucket, key: '' });
  segments.forEach((name, at) => trail.push({ name, bucket: folder.bucket, key: `${segments.slice(0, at + 1).join('/')}/` }));
  return trail.map((it, at) => make('li', {}, make(at === trail.length - 1 ? 'b' : 'a',
    at === trail.length - 1 ? { 'aria-current': 'location' } : { href: `#/${routeOf(it)}` }, keyText(it.name, 40) || NO_NAME)));
}

function showRows() {
  const total = rows?.length ?? 0;
  while (first > 0 && first >= total) first -= PAGE_ROWS;
  const shown = shownRows();
  const body = byId('file-rows');
  const focused = body.contains(document.activeElement) ? document.activeElement?.getAttribute('aria-label') : undefined;
  render(body, [shown, owner.writes(), earlier.current(), Boolean(retention.of(folder.bucket))], () => shown.map(rowOf));
  if (focused && !body.contains(document.activeElement)) {
    const same = [...body.querySelectorAll('a, button, input')].find((it) => it.getAttribute('aria-label') === focused);
    /** @type {HTMLElement} */ (same ?? byId('file-path')).focus({ preventScroll: true });
  }
  byId('file-table').hidden = total === 0;
  byId('file-table').classList.toggle('versioned', Boolean(retention.of(folder.bucket)));
  report('file-empty', rows?.length === 0 ? emptyText() : '');
  const range = total > PAGE_ROWS ? `${count(first + 1)} to ${count(first + shown.length)} of ` : '';
  say(byId('file-range'), !isComplete ? 'Loading …' : total ? range + many(total, folder.bucket === '' ? 'bucket' : 'item') : '');
  byId('file-pager').hidden = total <= PAGE_ROWS;
  byId('file-back').toggleAttribute('disabled', first === 0);
  byId('file-on').toggleAttribute('disabled', first + PAGE_ROWS >= total);
  showSelection();
}

function emptyText() {
  if (searched) return folder.bucket === '' ? 'No bucket has this name. Open one to search its files.' : 'No name here has this text.';
  if (earlier.isShown()) return earlier.current().isTrash ? 'The trash has nothing from here.' : 'Nothing was stored here then.';
  if (currentBucket()?.isRemoved) return 'This bucket was removed. Its files are in its trash.';
  if (currentBucket()) return `Nothing is stored here.${mayUpload() ? ' Drop files or folders on this page, or choose Upload files.' : ''}`;
  if (!owner.writes()) return '';
  return folder.bucket === '' ? 'No files are stored yet. Choose New bucket to make a place for photos, recordings or backups.'
    : `There is no bucket named ${keyText(folder.bucket, 63)}. Choose Buckets to see those that exist.`;
}

/** @param {Row} row */
function rowOf(row) {
  const { kind, place, name, size, timeMs } = row;
  const isFile = kind === 'file';
  const text = keyText(name, 100) || NO_NAME;
  /** @type {(label: string, action: (place: Place) => unknown) => HTMLElement} */
  const act = (label, action) => button(label, () => action(place), 'plain', `${label} ${text}`);
  const isPast = earlier.isShown();
  const actions = row.tag === 'Removed' ? [] : [
    (isFile || !isPast) && make('a', { href: isFile ? urlOf(place, true) : zipUrlOf(place, []), download: '', 'aria-label': `Download ${text}` }, 'Download'),
    isFile && owner.writes() && !isPast && act('Share link', change.share),
    isFile && retention.of(place.bucket) && act('Versions', earlier.showVersions),
    isPast && act('Restore', (it) => earlier.restore(it)),
    kind !== 'bucket' && mayChange() && act('Rename', isFile ? change.renameFile : change.renameFolder),
    mayChange(place.bucket) && act('Remove', isFile ? change.removeFile : change.removeFolder),
  ];
  const box = kind === 'bucket' || isPast ? null : make('input', { type: 'checkbox', 'aria-label': `Select ${text}` });
  box?.addEventListener('change', () => select([row], box.checked));
  const title = tagOf(row) ? button('', () => view(rows ?? [], name), 'plain', `View ${text}`)
    : make(isFile ? 'span' : 'a', isFile ? {} : { href: `#/${routeOf(place)}`, 'aria-label': `Open ${text}` });
  title.append(draw('svg', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, draw('path', { d: ICONS[kind] })), make('bdi', {}, text));
  return make('tr', { role: 'row', class: kind },
    make('th', { role: 'rowheader', scope: 'row', title: titleOf(place) },
      make('div', {}, box, title, row.tag ? make('small', { class: 'pill' }, row.tag) : null)),
    make('td', { role: 'cell', class: 'number' }, size === undefined ? null : bytes(size)),
    make('td', { role: 'cell' }, timeMs ? minute(timeMs) : null),
    make('td', { role: 'cell', class: 'acts' }, ...actions.filter(Boolean)));
}
