// An open backup in the Backups view: one folder of one day, or the results of a search. The route names the folder.

import { Failure } from './wire.js';
import { count, keyText, make, many, say } from './word.js';
import { button, byId, render, report } from './dom.js';
import { lastDays, strip } from './calendar.js';
import { sort } from './listing.js';
import { copyOf } from './repository.js';
import { tableRow } from './row.js';
import { isPicture } from './thumbnail.js';
import { dateOf, labelsOf, showVersions } from './version.js';
import { view } from './viewer.js';
import { BROWSER_ZONE } from './zone.js';
import * as computers from './computers.js';
import * as owner from './owner.js';
import * as ring from './ring.js';
import * as router from './router.js';
import * as snapshot from './snapshot.js';
import * as unlock from './unlock.js';

/** @typedef {import('./listing.js').Row & {entry: import('./snapshot.js').Entry, path: string, day: string}} Row */

const [PAGE_ROWS, PAGE_TILES] = [50, 96];
const POLL_MS = 3000;
const TYPING_MS = 400;
let [backup, day, path] = ['', '', ''];
/** The first folder of interest, such as the user's home. The trail begins there. */
let home = '';
/** @type {?import('./snapshot.js').Day[]} Null while the backup is closed. */
let days = null;
/** The day that is shown unless the route names one, and the number of days that cannot be read. */
let summary = { chosen: '', unreadable: 0 };
/** @type {Row[]} */
let rows = [];
let [first, isComplete] = [0, false];
/** @type {?boolean} */
let wantsGrid = null;
let loading = new AbortController();

const [search, order, daySelect, system] = /** @type {HTMLInputElement[]} */ (['opened-search', 'opened-order', 'opened-day', 'opened-system'].map(byId));
const isSearch = () => search.value.trim() !== '';
const isGrid = () => !isSearch() && (wantsGrid ?? 2 * rows.filter(isPicture).length > rows.length);
const pageRows = () => (isGrid() ? PAGE_TILES : PAGE_ROWS);
/** @param {string} id */
const dayOf = (id) => days?.find((it) => it.day === id);
/** @param {string} id A day, which may be of another folder than the one that is shown. */
const isSameFolder = (id) => dayOf(id)?.folder === dayOf(day)?.folder;
/** @type {(day: string, path: string) => string} */
const zipUrlOf = (id, folder) => snapshot.urlOf('zip', backup, { day: id, path: folder, zone: BROWSER_ZONE, system: system.value || undefined });

/** @param {string} id */
const goToDay = (id) => router.go(snapshot.routeOf(backup, id, isSameFolder(id) ? path : undefined));

export function start() {
  byId('opened-unlock').onclick = () => unlock.open(backup, load);
  byId('opened-close').onclick = () => computers.attempt('Close', () => unlock.close(backup));
  daySelect.onchange = () => goToDay(daySelect.value);
  let typing = 0;
  search.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(() => {
      if (!router.isShown('backups')) return;
      router.setSearch(search.value.trim());
      list();
    }, TYPING_MS);
  };
  order.onchange = () => showPage(0);
  system.onchange = () => {
    byId('opened-zip').setAttribute('href', zipUrlOf(day, path));
    showPage(first);
  };
  byId('opened-layout').onclick = () => {
    wantsGrid = !isGrid();
    showPage(0);
  };
  for (const [id, pages] of /** @type {const} */ ([['opened-back', -1], ['opened-on', 1]])) {
    byId(id).onclick = () => {
      showPage(first + pages * pageRows());
      byId('opened-path').focus();
    };
  }
  setInterval(() => router.isShown('backups') && days && watch().catch(() => null), POLL_MS);
}

/** Shows the backup that the route names, or else the list of backups. */
export function load() {
  const wanted = snapshot.placeOf(router.subpath()).backup;
  if (wanted !== backup) forget();
  backup = wanted;
  search.value = router.search();
  byId('opened').hidden = backup === '';
  byId('backup-list').hidden = backup !== '';
  say(byId('opened-title'), keyText(copyOf(backup) ?? backup, 60));
  return backup === '' ? computers.load() : list();
}

/** Removes everything that was read from the backup. */
function forget() {
  loading.abort();
  [days, rows, home, wantsGrid] = [null, [], '', null];
  showFailures([]);
  showControls();
  showPage(0);
}

/** Notices that the backup has closed, and shows the files that a download could not deliver. */
async function watch() {
  const asked = backup;
  const state = owner.current().owner ? await snapshot.stateOf(backup) : { open: false };
  if (asked !== backup) return false;
  if (state.open) showFailures(state.failures ?? []);
  else forget();
  return state.open;
}

async function list() {
  loading.abort();
  loading = new AbortController();
  const { signal } = loading;
  [rows, isComplete] = [[], false];
  report('opened-fault', '');
  showPage(0);
  try {
    // A search also finds what days have that arrived since, or were on a board that was offline.
    if ((!days || isSearch()) && await watch()) [days, summary] = await snapshot.list(snapshot.urlOf('days', backup), signal);
    if (signal.aborted) return;
    const wanted = snapshot.placeOf(router.subpath());
    [day, path] = [dayOf(wanted.day ?? '')?.day ?? summary.chosen, wanted.path ?? home];
    showControls();
    if (days?.length) await (isSearch() ? find(signal) : listFolder(wanted.path, signal));
    isComplete = true;
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (signal.aborted) return;
    if (error.code === snapshot.NOT_OPEN) forget();
    else report('opened-fault', error);
  }
  showControls();
  showPage(first);
}

/**
 * @param {string | undefined} wanted
 * @param {AbortSignal} signal
 */
async function listFolder(wanted, signal) {
  if (wanted && !home) home = (await snapshot.list(snapshot.urlOf('folder', backup, { day }), signal).catch(() => null))?.[1].path ?? '';
  const [entries, end] = await snapshot.list(snapshot.urlOf('folder', backup, { day, path: wanted }), signal);
  path = end.path;
  if (wanted === undefined) home = path;
  rows = entries.map((it) => rowFor(it, path + it.name));
}

/** @param {AbortSignal} signal */
async function find(signal) {
  /** @param {import('./snapshot.js').Entry[]} entries */
  const take = (entries) => {
    rows = entries.map((it) => rowFor(it, it.name));
    showPage(first);
  };
  const [entries, end] = await snapshot.list(snapshot.urlOf('search', backup, { day, text: search.value }), signal, take);
  take(entries);
  report('opened-fault', [!end.complete && 'The search stopped early, so there may be more. Type more of the name.',
    end.unreadable && `${many(end.unreadable, 'folder')} could not be read, so there may be more.`].filter(Boolean).join(' '));
}

/**
 * @param {import('./snapshot.js').Entry} entry
 * @param {string} whole Its path from the top of the backup.
 * @returns {Row}
 */
function rowFor(entry, whole) {
  const own = entry.day ?? day;
  const place = { bucket: backup, key: whole, url: snapshot.urlOf('file', backup, { day: own, path: whole }) };
  return { entry, place, path: whole, day: own, kind: entry.kind, name: whole.slice(whole.lastIndexOf('/') + 1), size: entry.size ?? undefined, timeMs: entry.time_ms };
}

/** @param {import('./snapshot.js').FailedFile[]} failures */
function showFailures(failures) {
  byId('opened-failures').hidden = failures.length === 0;
  render(byId('opened-failed'), failures, () => failures.map((it) => make('li', {}, make('div', {},
    make('b', {}, keyText(fromHome(it.path), 100) || 'The whole backup'), ` (${dateOf(dayOf(it.day))}): ${it.reason}.`))));
}

/** @param {string} whole */
const fromHome = (whole) => (whole.startsWith(home) ? whole.slice(home.length) : whole);

function showControls() {
  const all = days ?? [];
  const copy = copyOf(backup);
  byId('opened-locked').hidden = days !== null;
  byId('opened-close').hidden = days === null;
  byId('opened-content').hidden = all.length === 0;
  report('opened-note', days === null ? '' : [all.length === 0 && !summary.unreadable && 'Nothing has been backed up here yet.',
    summary.unreadable && `${many(summary.unreadable, 'day')} cannot be read. Switch all boards on. If that does not help, ${copy ? 'they are damaged, or have another key' : 'the backup is damaged'}.`,
    // The keeper chooses a bucket's name. Only what the source has encrypted proves what is in it.
    copy && all.length > 0 && !copy.endsWith(`.${all[0].folder}`) && `This is the copy of ${keyText(all[0].folder, 63)}.`,
    ring.hasOffline() && 'A board is offline, so the newest days may be missing.',
    dayOf(day)?.may_lack_files && `The backup of this day may lack files. The last good one is of ${dateOf(dayOf(summary.chosen))}.`].filter(Boolean).join(' '));
  render(daySelect, all, () => labelsOf(all).map((label, at) => make('option', { value: all[at].day }, label)));
  daySelect.value = day;
  const recent = lastDays(all, day);
  render(byId('opened-days'), [recent, day, backup], () => [recent.some((it) => it.id) && strip(recent, keyText(copy ?? backup, 60), goToDay, day)]);
  const segments = path.split('/').slice(0, -1);
  const trail = ['All', ...segments].map((name, at) => ({ name, route: snapshot.routeOf(backup, day, segments.slice(0, at).map((it) => `${it}/`).join('')) }));
  // The folders above the home have nothing else in them.
  if (path.startsWith(home)) trail.splice(0, home.split('/').length - 1);
  if (isSearch()) trail.splice(0, Infinity, { name: 'Found on all days', route: '' });
  render(byId('opened-crumbs'), [trail, all.length], () => (all.length ? trail : []).map(({ name, route }, at) => make('li', {}, at === trail.length - 1
    ? make('b', { 'aria-current': 'location' }, keyText(name, 40)) : make('a', { href: `#/${route}` }, keyText(name, 40)))));
  byId('opened-zip').hidden = isSearch() || !isComplete;
  say(byId('opened-zip'), home.startsWith(path) ? 'Download everything' : 'Download this folder');
  byId('opened-zip').setAttribute('href', days ? zipUrlOf(day, path) : '#');
}

/** @param {number} index The first row to show. */
function showPage(index) {
  first = index;
  const [total, isTile] = [rows.length, isGrid()];
  const shown = /** @type {Row[]} */ (sort(rows, order.value)).slice(first, first + pageRows());
  render(byId('opened-rows'), [shown, isTile, isSearch(), isComplete, system.value], () => shown.map((row) => rowOf(row, isTile)));
  byId('opened-table').hidden = total === 0;
  byId('opened-table').className = `files ${isTile ? 'tiles' : 'lines'}`;
  byId('opened-layout').hidden = isSearch();
  say(byId('opened-layout'), isTile ? 'List' : 'Grid');
  report('opened-empty', !isComplete || total > 0 ? '' : isSearch() ? 'No name has this text, on any day.' : 'This folder was empty.');
  const range = total > pageRows() ? `${count(first + 1)} to ${count(first + shown.length)} of ` : '';
  const waiting = byId('opened-fault').hidden ? `${isSearch() ? 'Searching' : 'Loading'} …` : '';
  say(byId('opened-range'), !isComplete ? waiting : total ? range + many(total, 'item') : '');
  byId('opened-pager').hidden = total <= pageRows();
  byId('opened-back').toggleAttribute('disabled', first === 0);
  byId('opened-on').toggleAttribute('disabled', first + pageRows() >= total);
}

/**
 * @param {Row} row
 * @param {boolean} isTile
 */
function rowOf(row, isTile) {
  const [text, { kind, target }] = [keyText(row.name, 100), row.entry];
  const parent = row.path.slice(0, -row.name.length);
  /** @type {(label: string, href: string, download?: string) => HTMLElement} */
  const link = (label, href, download) => make('a', { href, download, 'aria-label': `${label} ${text}` }, label);
  const actions = [
    kind !== 'link' && link('Download', kind === 'file' ? `${row.place.url}&download` : zipUrlOf(row.day, row.path), ''),
    kind === 'file' && button('Versions', () => showVersions(backup, days ?? [], row.path), 'plain', `Versions of ${text}`),
    isSearch() && button('Show its folder', () => router.go(snapshot.routeOf(backup, row.day, parent)), 'plain', `Show the folder of ${text}`),
  ];
  const isLater = (dayOf(row.day)?.time_ms ?? 0) > (dayOf(day)?.time_ms ?? 0);
  const isCertain = isSameFolder(row.day) && isComplete && byId('opened-fault').hidden;
  const notes = [isSearch() && keyText(fromHome(parent).slice(0, -1), 80), target !== undefined && `Link to ${keyText(target, 80)}`,
    row.day !== day && `${isCertain ? isLater ? 'Added later. ' : 'Deleted or moved. ' : ''}Last backed up on ${dateOf(dayOf(row.day))}`];
  return tableRow(row, {
    isTile, actions, notes, route: snapshot.routeOf(backup, row.day, `${row.path}/`),
    onView: () => view(rows, row),
  });
}
