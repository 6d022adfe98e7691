// The Files view: the buckets, or one folder a page at a time. The route names the folder.

import { Failure, call } from './wire.js';
import { count, keyText, make, many, moment, say } from './word.js';
import { byId, render, report } from './dom.js';
import { folderOf, routeOf, zipUrlOf } from './object.js';
import { matcher, rowsOf, sort } from './listing.js';
import { forgetTotal, totalOf } from './total.js';
import { NO_NAME, rowOf } from './row.js';
import { isPicture } from './thumbnail.js';
import { view } from './viewer.js';
import * as change from './change.js';
import * as drive from './drive.js';
import * as earlier from './earlier.js';
import * as job from './job.js';
import * as owner from './owner.js';
import * as repository from './repository.js';
import * as retention from './retention.js';
import * as router from './router.js';
import * as space from './space.js';
import * as unlock from './unlock.js';
import * as upload from './upload.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {{name: string, public: boolean, isRemoved?: boolean}} Bucket
 * @typedef {import('./listing.js').Row} Row
 */

/** A ZIP archive takes a selection of at most 100 names. */
const [PAGE_ROWS, PAGE_TILES] = [50, 96];
/** The folder is loaded again after this time, or later if loading it is slow. */
const REFRESH_MS = 2000;
const TYPING_MS = 250;
/** Only `/cas/chunks` writes to this bucket. */
const CHUNK_BUCKET = 'cas';
/** @type {Place} */
let folder = { bucket: '', key: '' };
/** @type {?Bucket[]} Those that the reader may list. Null until they are known. */
let buckets = null;
/** @type {?Row[]} The sorted rows. Null until the first ones have arrived. */
let rows = null;
let isComplete = false;
let isGrid = false;
/** The folder is a restic repository, whose parts are not among the rows. */
let isBackup = false;
/** That backup is an encrypted copy. */
let isCopy = false;
/** @type {?boolean} The user's choice for this bucket. Without one, a folder of mostly pictures is a grid. */
let wantsGrid = null;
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
const pageRows = () => (isGrid ? PAGE_TILES : PAGE_ROWS);
const shownRows = () => rows?.slice(first, first + pageRows()) ?? [];
const selection = () => shownRows().filter((it) => selected.has(it.name));
const currentBucket = () => buckets?.find((it) => it.name === folder.bucket);
const mayChange = (bucket = folder.bucket) => owner.storesFiles() && bucket !== CHUNK_BUCKET && !earlier.isShown();
const mayUpload = () => mayChange() && folder.bucket !== '' && !isBackup && (buckets === null || currentBucket() !== undefined);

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
  byId('file-open').onclick = () => unlock.open(repository.nameOf(isCopy ? { ...folder, key: repository.ENCRYPTED } : folder));
  byId('file-drive').onclick = drive.connect;
  byId('file-layout').onclick = () => {
    wantsGrid = !isGrid;
    showRows();
  };
  byId('file-back').onclick = () => turn(-1);
  byId('file-on').onclick = () => turn(1);
  byId('file-remove').onclick = () => change.remove(selection());
  byId('file-move').onclick = () => change.moveAll(selection(), folder.key);
  selectAll.onchange = () => select(shownRows(), selectAll.checked);
  let typing = 0;
  search.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(() => {
      if (!isShown()) return;
      router.setSearch(search.value.trim());
      reset();
      list();
    }, TYPING_MS);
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
  if (routeOf(wanted) !== routeOf(folder) || router.search() !== searched) {
    if (wanted.bucket !== folder.bucket) {
      earlier.leave();
      wantsGrid = null;
    }
    isBackup = false;
    [folder, search.value] = [wanted, router.search()];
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
  first += pages * pageRows();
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
    const [{ buckets: all, synced_ms: syncedMs }] = await Promise.all([call('list_objects', { degraded: true }), retention.load()]);
    all.push(...await removedBuckets(all));
    if (mine !== loads) return;
    buckets = all;
    const found = folder.bucket === '' ? all.map(bucketRow).filter(matcher(text)) : [];
    const isRemoved = currentBucket()?.isRemoved;
    const repositoryOf = isRemoved ? async () => undefined : repository.finder(folder.bucket);
    const [above, own, copy] = currentBucket() ? await Promise.all([folder.key, `${folder.key}config`, folder.key + repository.ENCRYPTED].map(repositoryOf)) : [];
    if (mine !== loads) return;
    if (above !== undefined) return location.replace(`#/${routeOf({ ...folder, key: above })}`);
    // An emptied backup keeps its way back.
    const isEmptied = own === undefined && folder.key === '' && Boolean(retention.of(folder.bucket)) && await repository.wasRestic(folder.bucket);
    if (mine !== loads) return;
    isCopy = own === undefined && copy !== undefined;
    isBackup = own !== undefined || isEmptied || isCopy;
    say(byId('file-backup-text'), isCopy ? 'This is an encrypted copy from another ring. Open it with the key from that ring’s recovery sheet, or its owner’s password.'
      : isEmptied ? 'The files of this backup were removed. Undo damage brings them back.' : 'This is a backup. Open it with its password to see its days and files.');
    byId('file-open').hidden = isEmptied && !isCopy;
    if (isBackup || !currentBucket()) earlier.leave();
    else if (isRemoved) earlier.enter();
    for await (const page of currentBucket() && !(isBackup && isRemoved) ? rowsOf(folder, text, earlier.current()) : []) {
      const owners = await Promise.all(page.map((it) => repositoryOf(it.place.key)));
      if (mine !== loads) return;
      found.push(...page.filter((_, at) => owners[at] === undefined));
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
    if (mine !== loads) return;
    report('file-fault', error);
    if (!isComplete) say(byId('file-range'), '');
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
  const names = retention.all().filter((it) => it.keep_s > 0).map((it) => it.name).filter((name) => !existing.some((it) => it.name === name));
  const pages = await Promise.all(names.map((bucket) => call('list_versions', { bucket, removed: true, limit: 1 }).catch(() => null)));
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
  const [shown, names, total] = [shownRows(), selection().map((it) => it.name), rows?.length ?? 0];
  for (const name of selected) if (!names.includes(name)) selected.delete(name);
  byId('file-rows').querySelectorAll('input').forEach((box, at) => { box.checked = selected.has(shown[at].name); });
  byId('file-selection').hidden = folder.bucket === '' || shown.length === 0 || earlier.isShown();
  selectAll.checked = names.length === shown.length;
  selectAll.indeterminate = names.length > 0 && !selectAll.checked;
  say(byId('file-selected'), names.length ? `${count(names.length)} selected` : total > shown.length ? 'Select this page' : 'Select all');
  for (const id of ['file-move', 'file-remove']) byId(id).hidden = names.length === 0 || !mayChange();
  say(byId('file-zip'), names.length ? 'Download as ZIP' : 'Download this folder');
  byId('file-zip').setAttribute('href', zipUrlOf(folder, names));
}

function showControls() {
  const bucket = currentBucket();
  const isKeyed = !owner.isOpen();
  byId('file-new-bucket').hidden = !owner.storesFiles() || folder.bucket !== '';
  for (const id of ['file-upload', 'file-upload-folder', 'file-new-folder']) byId(id).hidden = !mayUpload();
  byId('file-public').hidden = !bucket || bucket.isRemoved === true || folder.key !== '' || !owner.rules() || !isKeyed;
  say(byId('file-public'), bucket?.public ? 'Make private…' : 'Make public…');
  byId('file-drive').hidden = isKeyed ? !owner.rules() : !owner.storesFiles();
  byId('file-more').hidden = !bucket || !owner.storesFiles() || earlier.isShown();
  byId('file-layout').hidden = !bucket;
  byId('file-visitor').hidden = owner.storesFiles() || bucket !== undefined;
  byId('file-access').hidden = !bucket?.public;
  render(byId('file-crumbs'), folder, crumbs);
  say(byId('file-time'), earlier.current().isTrash ? 'Removed' : 'Modified');
  byId('file-backup').hidden = !isBackup;
  byId('file-filter').hidden = isBackup && !rows?.length && !searched;
  earlier.show(bucket ? folder : { bucket: '', key: '' }, { isBackup, isRemoved: bucket?.isRemoved });
}

function crumbs() {
  const segments = folder.key.split('/').slice(0, -1);
  const trail = [{ name: 'All files', bucket: '', key: '' }];
  if (folder.bucket !== '') trail.push({ name: folder.bucket, bucket: folder.bucket, key: '' });
  segments.forEach((name, at) => trail.push({ name, bucket: folder.bucket, key: `${segments.slice(0, at + 1).join('/')}/` }));
  return trail.map((it, at) => make('li', {}, make(at === trail.length - 1 ? 'b' : 'a',
    at === trail.length - 1 ? { 'aria-current': 'location' } : { href: `#/${routeOf(it)}` }, keyText(it.name, 40) || NO_NAME)));
}

function showRows() {
  const total = rows?.length ?? 0;
  isGrid = wantsGrid ?? (!earlier.current().isTrash && 2 * (rows?.filter(isPicture).length ?? 0) > total);
  first -= first % pageRows();
  while (first > 0 && first >= total) first -= pageRows();
  const shown = shownRows();
  const body = byId('file-rows');
  const hadFocus = body.contains(document.activeElement);
  render(body, [shown, isGrid, owner.storesFiles(), earlier.current(), Boolean(retention.of(folder.bucket))], () => shown.map((row) => rowOf(row, {
    isTile: isGrid, mayChange: mayChange(row.place.bucket), onSelect: (isSelected) => select([row], isSelected), onView: () => view(rows ?? [], row),
  })));
  if (hadFocus && !body.contains(document.activeElement)) byId('file-path').focus({ preventScroll: true });
  byId('file-table').hidden = total === 0;
  byId('file-table').className = `files ${isGrid ? 'tiles' : 'lines'}`;
  say(byId('file-layout'), isGrid ? 'List' : 'Grid');
  report('file-empty', rows?.length === 0 ? emptyText() : '');
  const range = total > pageRows() ? `${count(first + 1)} to ${count(first + shown.length)} of ` : '';
  say(byId('file-range'), !isComplete ? 'Loading …' : total ? range + many(total, folder.bucket === '' ? 'folder' : 'item') : '');
  byId('file-pager').hidden = total <= pageRows();
  byId('file-back').toggleAttribute('disabled', first === 0);
  byId('file-on').toggleAttribute('disabled', first + pageRows() >= total);
  showSelection();
}

function emptyText() {
  if (isBackup) return '';
  if (searched) return folder.bucket === '' ? 'No folder has this name. Open one to search its files.' : 'No name here has this text.';
  if (earlier.isShown()) return earlier.current().isTrash ? 'The trash has nothing from here.' : 'Nothing was stored here then.';
  if (currentBucket()) return `Nothing is stored here.${mayUpload() ? ' Drop files or folders on this page, or choose Upload files.' : ''}`;
  if (!owner.storesFiles()) return '';
  return folder.bucket === '' ? 'No files are stored yet. Choose New folder to make a place for photos, recordings or backups.'
    : `There is no folder named ${keyText(folder.bucket, 63)}. Choose All files to see those that exist.`;
}
