// The Overview's summary: the backups, the room, the boards' last check, the off-site copies, and the other buckets.

import { poll } from './wire.js';
import { ago, bytes, icon, keyText, make, many, onlyAtHome } from './word.js';
import { button, byId, render } from './dom.js';
import { dataState } from './check.js';
import { routeOf } from './object.js';
import { totalOf } from './total.js';
import * as inventory from './inventory.js';
import * as notify from './notify.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as space from './space.js';

/** @typedef {[tone: 'good' | 'warn' | 'bad' | '', text: string]} Fact */

const REFRESH_MS = 30000;
const BUCKETS_MAX = 8;
/** An off-site copy is current if it was complete within this time. */
const COPY_AGE_MS_MAX = 86400000;
const SHAPES = { good: 'circle', warn: 'diamond', bad: 'cross' };
/** @type {any[]} The results of the calls in `load`. Each is null while it is unknown. */
let [listing, data, sites] = [null, null, null];
/** @type {?import('./inventory.js').Backup[]} Known only to the owner. */
let backups = null;
/** The codes of the problems with which a backup's state changes. */
let problems = '';

export function start() {
  setInterval(() => router.isShown('overview') && load(), REFRESH_MS);
}

export async function load() {
  [listing, data, sites, backups] = await Promise.all([poll('list_objects'), dataState(), poll('get_sites'), owner.rules() ? inventory.polled().then((it) => it ?? backups) : null]);
  show();
}

/** @param {{alerts?: {code: string}[]}} health */
export function follow(health) {
  // A board that has left has only the figures from before.
  byId('summary-ring').hidden = (health.alerts ?? []).some((it) => it.code === 'left');
  const before = problems;
  problems = JSON.stringify((health.alerts ?? []).map((it) => it.code).filter((code) => /^(backup|key)_/.test(code)));
  if (before && before !== problems && owner.rules() && router.isShown('overview')) load();
}

/** @type {() => string[]} Those that are no backup. */
const bucketNames = () => (listing?.buckets ?? []).map((/** @type {any} */ it) => it.name).filter((/** @type {string} */ name) => !backups?.some((it) => it.bucket === name));

function showBackups() {
  const rows = (backups ?? []).map((backup) => ({ backup, text: backup.good_ms ? `Last backup ${inventory.lastOf(backup)} · ${inventory.sizeOf(backup)}` : '' }));
  byId('summary-computers').hidden = rows.length === 0;
  render(byId('summary-backups'), rows, () => rows.map(({ backup, text }) => make('li', {},
    make('div', {}, make('a', { href: '#/backups' }, inventory.titleOf(backup)), make('p', { class: 'quiet' }, text)), inventory.stateOf(backup))));
}

/** @returns {Fact[]} */
function room() {
  const left = space.roomBytes();
  if (left === Infinity) return [['', space.absentText()]];
  return [[space.isLow() || space.isSingle() ? 'warn' : 'good', `${bytes(left)} left${space.isSingle() ? ' with one copy' : ''}, ${bytes(space.storedBytes())} stored`]];
}

/** @returns {Fact[]} */
function verified() {
  /** @type {string[]} */
  const states = data?.boards.map((/** @type {any} */ it) => it.state) ?? ['unknown'];
  if (states.includes('damaged') || states.includes('failed')) return [['bad', 'Damage was found. See Boards.']];
  if (states.includes('unknown')) return [['', 'Not known while a board does not answer.']];
  if (!data.verified_ms) return [['', 'Not yet. The boards check their data by themselves.']];
  return [[states.every((it) => it === 'verified') ? 'good' : 'warn', `Everything was checked ${ago(data.verified_ms)}`]];
}

/** @returns {Fact[]} */
function copies() {
  /** @type {any[]} */
  const all = sites?.sites ?? [];
  if (!sites || (sites.restricted && all.length)) return [['', sites ? 'Log in to see it.' : '–']];
  /** @type {Fact[]} */
  const facts = all.flatMap((site) => (site.shares_ring && (site.remote_ring_copy || !site.shares.length) ? ['*'] : site.shares).map((/** @type {string} */ share) => {
    const copy = [site.remote_ring_copy, ...site.remote_copies].find((it) => it?.share === share);
    const isCurrent = copy && !copy.problem && Date.now() - copy.whole_at < COPY_AGE_MS_MAX;
    const state = copy?.whole_at ? `${isCurrent ? '' : 'last '}complete ${ago(copy.whole_at)}` : 'not known to be complete';
    return [isCurrent ? 'good' : 'warn', `${share === '*' ? 'Your ring' : keyText(share, 40)} at ${site.name}: ${state}`];
  }));
  if (facts.length && onlyAtHome(sites).length) facts.push(['warn', `Only at home: ${onlyAtHome(sites).join(', ')}`]);
  return facts.length ? facts : [['', 'None, so everything is only at home. See Sites.']];
}

/** @returns {Fact[]} */
function alerts() {
  const targets = notify.targets();
  if (targets?.length === 0) return [['warn', 'Off. Switch them on under Settings.']];
  return (targets ?? []).map((it) => (it.error ? ['bad', `Sending to ${it.name} fails. See Settings.`]
    : it.delivered_ms ? ['good', `Problems go to ${it.name}`] : ['warn', `${it.name} is not tested yet. See Settings.`]));
}

/** @param {Fact} fact */
const factOf = ([tone, text]) => (tone ? make('div', { class: 'fact' }, icon(SHAPES[tone], tone), make('p', {}, text)) : make('p', {}, text));

export function show() {
  if (!router.isShown('overview')) return;
  const facts = Object.entries({ Room: room(), 'Check of the disks': verified(), 'Off-site copy': copies(), Notifications: alerts() });
  render(byId('summary-facts'), facts, () => facts.map(([title, lines]) => lines.length > 0
    && make('div', {}, make('dt', {}, title), make('dd', {}, ...lines.map(factOf)))));
  showBackups();
  const names = bucketNames();
  const rows = names.slice(0, BUCKETS_MAX).map((bucket) => {
    const total = totalOf(bucket, show);
    const parts = [total?.writtenMs && `Written ${ago(total.writtenMs)}`, total && `${many(total.files, 'file')}, ${bytes(total.bytes)}`];
    return { bucket, text: parts.filter(Boolean).join(' · ') || '–', mayWatch: notify.targets() !== undefined && !notify.expectationOf(bucket) };
  });
  const empty = !listing ? 'The folders cannot be listed now.' : backups?.length ? 'Nothing but the backups.'
    : owner.storesFiles() ? 'None yet. Choose Back up this computer under Backups.' : 'Log in to see them.';
  render(byId('summary-buckets'), [rows, names.length, empty], () => [...rows.map(({ bucket, text, mayWatch }) => make('li', {},
    make('div', {}, make('a', { href: `#/${routeOf({ bucket, key: '' })}` }, bucket), make('p', { class: 'quiet' }, text)),
    mayWatch ? button('Warn if it stops…', () => notify.askForDays(bucket, load), 'plain', `Warn if it stops: ${bucket}`) : null)),
  names.length > rows.length && make('li', {}, make('a', { href: '#/files' }, `${names.length - rows.length} more`)),
  rows.length === 0 && make('li', { class: 'quiet' }, empty)]);
}
