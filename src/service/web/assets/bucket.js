// The bucket: items of the whole ring page by page, by a part of their keys, and one by its key.

import { Failure, callText, elementsOf, membersOf } from './wire.js';
import { bytes, count, cut, duration, find, keyText, make, many, moment, say } from './word.js';
import { button, report } from './dom.js';
import { Follower } from './follower.js';
import * as editor from './editor.js';
import * as expiry from './expiry.js';
import * as merged from './merged.js';
import * as owner from './owner.js';
import * as lookup from './lookup.js';
import * as ring from './ring.js';
import * as published from './published.js';
import * as readings from './readings.js';
import * as router from './router.js';
import * as rules from './history-rules.js';

/** A small screen is a long way down. */
const PAGE_ITEMS = window.innerWidth < 700 ? 8 : 20;
/** Keys are searched so many at a time. */
const SEARCHED_ITEMS = 500;
const SHOWN_VALUE_CHARS = 120;
/** A page that may have changed is loaded again after this time, or later if loading it is slow. */
const REFRESH_MS = 500;
/** The version of an expiring value has this marker, and then only the start of its board's id. */
const EXPIRING = /^ff756e74696c(.{34})/;
const utf8 = new TextEncoder();
const items = find('items');
const box = find('browse-text');
let wanted = '';
/** Keys after which the pages up to this one begin. */
let starts = [null];
let next = null;
let asked = 0;
let loading = 0;
/** The last load failed, and its error is shown. */
let isStale = false;
/** A key of this page has changed since the last load began, or that load may have missed some. */
let isChanged = false;
/** The prefixes that the reader may list. */
let readable = [];
const follower = new Follower(noteChanges);
/** How many items the pages before this one have. */
let before = [0];
let shown = [];
let isTiming = false;
/** Items that are marked, by their keys. */
const chosen = new Set();

export function start() {
  find('browse').addEventListener('submit', (event) => {
    event.preventDefault();
    router.setSearch(box.value);
    history.replaceState(null, '');
    restart();
    load();
  });
  find('browse-get').addEventListener('click', () => (box.value === '' ? box.focus() : get(box.value)));
  find('browse-new').addEventListener('click', () => editor.openNew(''));
  find('items-back').addEventListener('click', () => turn(() => { starts.pop(); before.pop(); }));
  find('items-on').addEventListener('click', () => turn(() => {
    starts.push(next);
    before.push(before.at(-1) + shown.length);
  }));
  find('items-remove').addEventListener('click', () => editor.ask([...chosen]));
  const done = (said, key) => {
    if (said) say(find('bucket-done'), said);
    chosen.clear();
    load(key);
  };
  editor.start(done, written);
  readings.start();
  rules.start(() => {
    readings.note(null);
    load();
  });
  document.addEventListener('visibilitychange', follow);
  // The router has read the route by the next task.
  addEventListener('popstate', () => setTimeout(() => {
    if (!router.isShown('data')) return;
    restart();
    load();
  }));
  refresh();
}

const isVisible = () => router.isShown('data') && !find('bucket').hidden;

const follow = () => follower.follow(isVisible() ? readable : []);

function noteChanges(keys) {
  readings.note(keys);
  // A board orders keys by their bytes, and JavaScript by UTF-16.
  const isAfter = (one, other) => String.fromCharCode(...utf8.encode(one)) > String.fromCharCode(...utf8.encode(other));
  const isOnPage = (key) => key.toLowerCase().includes(wanted.toLowerCase()) && isAfter(key, starts.at(-1) ?? '') && (next === null || !isAfter(key, next));
  // A running load may end at another key, and nothing tells a guest of a newly published prefix.
  isChanged ||= keys === null || loading > 0 || owner.isRestricted() || keys.some(isOnPage);
}

/** Keeps the visible keys current, by polling if they cannot be followed. It takes at most a fifth of the time, however large they are. */
async function refresh() {
  const start = performance.now();
  follow();
  if (isVisible()) {
    if (loading === 0 && (isChanged || isStale || !follower.isLive)) await load(undefined, true);
    else if (shown.some(needsTimes)) loadTimes();
    showTimes();
    await readings.refresh(follower.isLive);
  }
  setTimeout(refresh, Math.max(REFRESH_MS, 4 * (performance.now() - start)));
}

/** Goes to the search in the route, and to the page of this step in the history. */
function restart() {
  wanted = router.search();
  box.value = wanted;
  [starts, before] = structuredClone(history.state?.keyPages) ?? [[null], [0]];
  chosen.clear();
}

function turn(to) {
  to();
  history.pushState({ keyPages: [starts, before] }, '');
  chosen.clear();
  load();
}

/** Loads the page that is shown; the focus goes to the item of this key, or to what took its place. */
export async function load(key, isRefresh) {
  if (router.isShown('data') && router.search() !== wanted) restart();
  asked += 1;
  loading += 1;
  isChanged = false;
  const mine = asked;
  const at = shown.findIndex((item) => JSON.parse(item.key) === key);
  find('browse-new').hidden = !owner.writes();
  try {
    let [page] = await Promise.all([collect(mine, isRefresh), rules.load()]);
    // The last key of this page is gone.
    while (mine === asked && page.found.length === 0 && starts.length > 1 && !page.degraded) {
      starts.pop();
      before.pop();
      page = await collect(mine, isRefresh);
    }
    if (mine !== asked) return;
    if (!isRefresh || isStale) complain('');
    isStale = false;
    isChanged ||= page.degraded;
    shown = page.found;
    next = page.after;
    paint(page.degraded);
    loadTimes();
    if (key !== undefined) focus(key, at);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (mine === asked) complain(error);
    isStale = true;
  } finally {
    loading -= 1;
  }
}

/** The renewal of a lease changes no key, and neither does the return of a leader. */
const needsTimes = (item) => expiry.isStrong(JSON.parse(item.version)) && (item.ttl_s || !expiry.timesOf(JSON.parse(item.key), JSON.parse(item.version)));

/** A leader that does not answer must not hold up the list. */
async function loadTimes() {
  const keys = shown.filter((item) => expiry.isStrong(JSON.parse(item.version))).map((item) => JSON.parse(item.key));
  if (isTiming || keys.length === 0) return;
  isTiming = true;
  await expiry.load(keys).finally(() => { isTiming = false; });
  showTimes();
}

function showTimes() {
  shown.forEach((item, at) => {
    const [key, version] = [JSON.parse(item.key), JSON.parse(item.version)];
    const [time, pill] = items.children[at]?.querySelector('[data-head=Written]').children ?? [];
    if (time) say(time, written(version, key, item.type));
    if (item.expires_ms) say(pill, `expires in ${duration(expiry.secondsUntil(Number(item.expires_ms)) * 1000)}`);
    else if (pill) say(pill, item.locked ? 'held by a lock' : expiry.textOf(expiry.timesOf(key, version), item.ttl_s));
  });
}

/** Items until the page is full, or there are no more: large ones come a few at a time, and of a search
 * most are passed over. */
async function collect(mine, isRefresh) {
  const found = [];
  const part = wanted.toLowerCase();
  let after = starts.at(-1);
  let degraded = false;
  let looked = 0;
  // A guest lists one published prefix after the other.
  readable = (owner.isRestricted() ? await published.prefixes() : [''])
    .filter((it, at, all) => !all.slice(0, at).some((wider) => it.startsWith(wider)));
  follow();
  const prefixes = readable.filter((it) => after === null || it > after || after.startsWith(it));
  do {
    const limit = part === '' ? PAGE_ITEMS - found.length : SEARCHED_ITEMS;
    const page = membersOf(await callText('scan_items', { prefix: prefixes[0] ?? 'public/', limit, after: after || undefined }));
    const items = elementsOf(page.items).map(membersOf);
    degraded ||= page.degraded === 'true';
    const next = JSON.parse(page.next);
    if (next === null) prefixes.shift();
    after = next ?? (prefixes.length ? JSON.parse(items.at(-1)?.key ?? 'null') ?? after ?? '' : null);
    looked += items.length;
    for (const item of items) {
      const key = JSON.parse(item.key);
      if (!key.toLowerCase().includes(part)) continue;
      found.push(item);
      if (found.length < PAGE_ITEMS) continue;
      // There may be more behind it.
      if (item !== items.at(-1)) after = key;
      break;
    }
    if (!isRefresh && part !== '' && after !== null && found.length < PAGE_ITEMS && mine === asked) {
      say(find('bucket-range'), `${many(looked, 'key')} searched, ${count(found.length)} found …`);
    }
  } while (after !== null && found.length < PAGE_ITEMS && mine === asked);
  return { found, after, degraded };
}

function focus(key, at) {
  const rows = [...items.children];
  const row = rows.find((it) => it.key === key) ?? rows[Math.min(Math.max(at, 0), rows.length - 1)];
  (row?.querySelector('.acts button') ?? find('browse-new')).focus();
}

/** Reads one item from a quorum of its copies and opens it. */
async function get(key) {
  try {
    const got = membersOf(await callText('get', { key }));
    complain('');
    const version = JSON.parse(got.version);
    // Only a listing says whether a lock holds it. Of the keys with this prefix, the key itself is the first.
    const [first] = key.startsWith('strong/') ? JSON.parse(await callText('scan_items', { prefix: key, limit: 1 })).items : [];
    if (first) await expiry.load([...new Set([key, ...shown.map((item) => JSON.parse(item.key))])]);
    const times = expiry.timesOf(key, version);
    const note = `Written ${written(version, key)}, read from ${got.acks === '0' ? 'the board’s buffer' : many(Number(got.acks), 'replica')}`
      + `${got.degraded === 'true' ? ' while a board is offline, which may have a newer value' : ''}.`;
    const expiresMs = Number(got.expires_ms);
    const deadline = expiresMs ? { expiresMs, ttl_s: expiry.secondsUntil(expiresMs) } : {};
    editor.openItem(key, contentOf(got), note, version, first?.key === key ? { ...first, id: times?.lease, ttl_s: expiry.secondsLeft(times) ?? first.ttl_s } : deadline);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    complain(error.code === -32004
      ? `Nothing is stored under ${keyText(key, 60)}. Choose New item to create it, or Search to find similar keys.`
      : error);
  }
}

function contentOf(members) {
  return members.value_base64 === undefined
    ? { json: members.value, type: JSON.parse(members.type ?? 'null') } : { base64: JSON.parse(members.value_base64) };
}

function written(version, key, isMerged) {
  // The version of a strong key names no board and no time.
  if (expiry.isStrong(version)) return expiry.timesOf(key, version)?.written ?? 'earlier';
  const ms = Math.floor(parseInt(version.slice(0, 16), 16) / 65536);
  const id = version.slice(17).match(EXPIRING)?.[1] ?? version.slice(17);
  // The version of a merged value names no board.
  return isMerged ? moment(ms) : `${moment(ms)} by ${ring.nameOf(id)}`;
}

const complain = (text) => report('bucket-fault', text);

function paint(degraded) {
  // Rows stay in place while their items do, so that a refresh moves neither focus nor selection.
  const old = new Map([...items.children].map((line) => [line.state, line]));
  const focused = document.activeElement?.closest('#items tr') && document.activeElement.getAttribute('aria-label');
  const lines = shown.map((item) => {
    const state = `${item.key}${item.version}${item.ttl_s}${owner.writes()}${rules.covers(JSON.parse(item.key))}`;
    const line = old.get(state) ?? Object.assign(row(item), { state });
    const mark = line.querySelector('input');
    if (mark) mark.checked = chosen.has(line.key);
    return line;
  });
  for (const line of old.values()) if (!lines.includes(line)) line.remove();
  lines.forEach((line, at) => { if (items.children[at] !== line) items.insertBefore(line, items.children[at] ?? null); });
  for (const it of items.querySelectorAll('[aria-label]')) if (it.getAttribute('aria-label') === focused) it.focus({ preventScroll: true });
  for (const key of chosen) if (!lines.some((line) => line.key === key)) chosen.delete(key);
  items.parentElement.hidden = lines.length === 0;
  const from = before.at(-1);
  const which = wanted === '' ? '' : ` with ${keyText(wanted, 30)} in their keys`;
  const more = next === null ? '' : ', more follow';
  say(find('bucket-range'), [shown.length && `items ${from + 1} to ${from + shown.length}${which}${more}`,
    degraded && 'a board is offline, so some may be missing'].filter(Boolean).join('; '));
  const empty = find('items-empty');
  empty.hidden = shown.length > 0;
  if (degraded) say(empty, 'Nothing is found, but a board is offline. It may have such keys, and strong keys cannot be read while most boards are off.');
  else if (owner.isRestricted() && wanted === '') say(empty, 'No keys are published. Log in to see the others.');
  else say(empty, wanted === '' ? `Nothing is stored yet. ${owner.writes() ? 'Choose New item, or let a sensor write through a webhook under Access.' : 'Log in to add the first key.'}`
    : `No key has ${keyText(wanted, 60)} in it.`);
  find('items-back').disabled = starts.length === 1;
  find('items-on').disabled = next === null;
  countChosen();
  showTimes();
}

function countChosen() {
  const button = find('items-remove');
  button.hidden = chosen.size === 0;
  say(button, `Remove ${many(chosen.size, 'item')}…`);
}

/** The mark with which an item is removed together with others. */
function choice(key) {
  const mark = make('input', { type: 'checkbox', 'aria-label': `Choose ${key}` });
  mark.addEventListener('change', () => {
    if (mark.checked) chosen.add(key);
    else chosen.delete(key);
    countChosen();
  });
  return mark;
}

function row(members) {
  const key = JSON.parse(members.key);
  const content = contentOf(members);
  const [shown, size] = content.base64 === undefined
    ? [cut(content.json.slice(0, SHOWN_VALUE_CHARS * 2), SHOWN_VALUE_CHARS), utf8.encode(content.json).length]
    : preview(content.base64);
  const act = (word, spoken, run) => button(word, run, 'plain', spoken);
  const cell = (head, ...children) => make('td', { role: 'cell', 'data-head': head }, ...children);
  const number = cell('Size', bytes(size));
  number.className = 'number';
  const acts = make('td', { role: 'cell', class: 'acts' },
    act(owner.writes() ? 'Edit' : 'View', `${owner.writes() ? 'Edit' : 'View'} ${key}`, () => get(key)),
    act('Find', `Find ${key} on the ring`, () => locate(key)),
    owner.writes() ? act('Remove', `Remove ${key}`, () => editor.ask([key])) : null);
  const head = make('th', { role: 'rowheader', scope: 'row', class: 'mono', title: key },
    owner.writes() ? choice(key) : null, keyText(key, 100));
  const kind = merged.KINDS[content.type]?.name;
  const line = make('tr', { role: 'row' }, head,
    cell('Value', rules.covers(key) ? act('History', `History of ${key}`, () => readings.open(key)) : null,
      make('span', { class: 'mono' }, kind && make('span', { class: 'kind' }, kind), shown)), number,
    cell('Written', make('span'), (members.ttl_s ?? members.expires_ms) && make('span', { class: 'pill' })), acts);
  line.key = key;
  return line;
}

function preview(base64) {
  const data = editor.bytesOf(base64);
  const head = Array.from(data.subarray(0, 24), (byte) => byte.toString(16).padStart(2, '0')).join(' ');
  return [`bytes ${head}${data.length > 24 ? ' …' : ''}`, data.length];
}

function locate(key) {
  find('lookup-key').value = key;
  router.go('boards/details');
  find('ring').scrollIntoView({ block: 'start' });
  lookup.look(key);
}
