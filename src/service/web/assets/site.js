// The Sites view: a card for each paired ring, with the copies in both directions.

import { Failure, call } from './wire.js';
import { bytes, duration, icon, make, many, moment } from './word.js';
import { button, byId, quoted, render, report } from './dom.js';
import * as form from './site-form.js';
import * as owner from './owner.js';
import * as router from './router.js';

/**
 * @typedef {import('./site-form.js').Site} Site
 * @typedef {import('./site-form.js').Copy} Copy
 * @typedef {object} Row
 * @property {string} title
 * @property {Copy} [copy]
 * @property {string} note
 * @property {import('./dom.js').Action[]} actions
 */

/** Each request makes the board ask all other boards. */
const REFRESH_MS = 2500;
/** @type {Record<string, string>} */
const SHAPES = { good: 'circle', change: 'triangle', warn: 'diamond', bad: 'cross' };
const ACCEPT = 'Accept removals…';
const KEEP = 'Keep a copy…';
/** @type {import('./site-form.js').State} */
let state = { port: 38480, sites: [] };
let requested = 0;
let answered = 0;

export function start() {
  byId('site-invite').onclick = () => form.invite(state);
  byId('site-add').onclick = () => form.add();
  const refresh = () => router.isShown('sites') && load();
  for (const id of ['form', 'sure']) byId(id).addEventListener('close', refresh);
  setInterval(() => answered === requested && refresh(), REFRESH_MS);
}

export async function load() {
  if (!owner.rules()) return;
  requested += 1;
  const mine = requested;
  try {
    const next = await call('_get_sites', {});
    if (mine < answered || next.restricted) return;
    state = next;
    show();
    report('site-fault', '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    report('site-fault', error.message);
  } finally {
    answered = Math.max(answered, mine);
  }
}

/** Buttons are rebuilt only when they change, so that progress takes neither the focus nor a click. */
function show() {
  const names = state.sites.map((it) => it.name);
  render(byId('site-cards'), names, () => names.map(card));
  for (const site of state.sites) {
    const id = `site-of-${site.name}`;
    const [tone, text] = linkOf(site);
    render(byId(`${id}_link`), text, () => [icon(SHAPES[tone], tone), text]);
    const rights = form.RIGHTS.find(([scope]) => scope === site.allow)?.[1] ?? site.allow;
    const summary = [`May ${rights.toLowerCase()}`, `up to ${site.rate_kib} KiB/s`, site.through && `through ${site.through}`];
    render(byId(`${id}_state`), [summary, site.problem],
      () => [make('p', { class: 'quiet' }, summary.filter(Boolean).join(' · ')),
        site.paired ? fault(site.problem) : make('p', { class: 'quiet' }, ...quoted(site.problem ?? ''))]);
    showRows(`${id}_out`, outgoing(site), `Nothing is shared with ${site.name} yet.`);
    showRows(`${id}_in`, incoming(site), site.linked ? `${site.name} shares nothing yet.` : 'Its offers are shown while there is a link.');
  }
}

/** @param {string} name */
function card(name) {
  const id = `site-of-${name}`;
  /** @type {(label: string, action: (site: Site) => unknown, style: ?string) => HTMLElement} */
  const act = (label, action, style) => button(label, () => state.sites.filter((it) => it.name === name).forEach(action),
    style, `${label.replace('…', '')}: ${name}`);
  /** @type {(title: string, part: string, ...more: HTMLElement[]) => HTMLElement} */
  const column = (title, part, ...more) => make('div', {}, make('h3', {}, title), make('ul', { class: 'list', id: `${id}_${part}` }), ...more);
  return make('section', { class: 'card site', id, 'aria-labelledby': `${id}_title` },
    make('div', { class: 'head' }, make('h2', { id: `${id}_title` }, name), make('p', { class: 'state', id: `${id}_link`, role: 'status' })),
    make('div', { id: `${id}_state` }),
    make('div', { class: 'pager' }, act('Settings…', form.configure, 'plain'),
      act('Pair again…', (site) => (site.invited ? form.invite(state, site) : form.add(site)), 'plain')),
    make('div', { class: 'columns even' },
      column('Your data there', 'out', make('div', { class: 'pager' }, act('Share…', form.share, null),
        act('Restore…', (site) => form.restore(name, site.remote_copies[0]?.share ?? ''), 'plain'))),
      column('Its data here', 'in')));
}

/**
 * Returns the tone and the text of a site's link.
 * @param {Site} site
 */
function linkOf({ paired, linked, last_seen_ago_s: seconds }) {
  if (!paired) return ['change', 'Invitation not used yet'];
  if (linked) return ['good', 'Linked'];
  return ['bad', seconds === null ? 'No link' : `No link, last seen ${ago(seconds * 1000)}`];
}

/** @param {number} ms */
const ago = (ms) => (ms < 60000 ? 'just now' : `${duration(ms - (ms % 60000))} ago`);

/** @param {?string} problem */
const fault = (problem) => (problem ? make('p', { class: 'fault' }, ...quoted(problem)) : null);

/**
 * Returns the rows of this ring's shares, of the site's copies of them, and of restores.
 * @param {Site} site
 * @returns {Row[]}
 */
function outgoing({ name, linked, shares, copies, remote_copies: remote }) {
  /** @type {Row[]} */
  const rows = [...new Set([...shares, ...remote.map((it) => it.share)])].map((share) => {
    const copy = remote.find((it) => it.share === share);
    const title = form.shareText(share);
    if (!shares.includes(share)) return { title, copy, note: 'Not shared now, so this copy is not updated.', actions: [] };
    const missing = linked ? `Shared, but the owner of ${name} has not chosen to keep a copy yet.` : 'Shared. Its copy is shown while there is a link.';
    return { title, copy, note: copy ? '' : missing, actions: [['Stop sharing…', () => form.withdraw(name, share)]] };
  });
  return rows.concat(copies.filter((it) => it.restore).map((copy) => ({
    title: `Restore of ${form.shareText(copy.share)}`,
    copy,
    note: copy.bucket ? `Into the bucket ${copy.bucket}.` : '',
    actions: [copy.done ? ['Dismiss', () => change(name, copy, { stop: true })] : ['Stop…', () => form.stop(name, copy)]],
  })));
}

/**
 * Returns the rows of the copies that this ring keeps, and of the site's other offers.
 * @param {Site} site
 * @returns {Row[]}
 */
function incoming({ name, offered, copies }) {
  const kept = copies.filter((it) => !it.restore);
  /** @type {Row[]} */
  const rows = kept.map((copy) => ({
    title: form.shareText(copy.share),
    copy,
    note: `In the bucket ${copy.bucket} · limit ${bytes(copy.max_bytes)} · ${bytes(copy.old_bytes)} of old files`,
    actions: [copy.held ? [ACCEPT, () => form.acceptRemovals(name, copy)] : ['Copy now', () => change(name, copy, { now: true })],
      ['Change…', () => form.keep(name, copy.share, copy)], ['Stop…', () => form.stop(name, copy)]],
  }));
  return rows.concat(offered.filter((share) => !kept.some((it) => it.share === share)).map((share) => ({
    title: form.shareText(share), note: 'Offered, but not kept here.', actions: [[KEEP, () => form.keep(name, share)]],
  })));
}

/**
 * @param {string} site
 * @param {Copy} copy
 * @param {object} params
 */
function change(site, { share, restore }, params) {
  return call(restore ? '_restore_copy' : '_set_copy', { site, share, ...params }).then(load, (error) => report('site-fault', error.message));
}

/**
 * @param {string} id
 * @param {Row[]} rows
 * @param {string} empty The text for a list without rows.
 */
function showRows(id, rows, empty) {
  const list = byId(id);
  render(list, rows.length ? rows.map((it) => it.title) : empty, () => (rows.length === 0 ? [make('li', { class: 'quiet' }, empty)]
    : rows.map(({ title }) => make('li', {}, make('b', {}, title), make('div', {}), make('div', { class: 'pager' })))));
  rows.forEach(({ title, copy, note, actions }, at) => {
    const [, details, buttons] = list.children[at].children;
    render(details, [copy, note, Math.floor(Date.now() / 60000)], () => [...(copy ? progressOf(copy, title) : []),
      note !== '' && make('p', { class: 'quiet' }, note), fault(copy?.problem ?? null)]);
    render(buttons, [actions, copy?.share, copy?.bucket, copy?.max_bytes, copy?.keep_days], () => actions.map(([label, action]) => button(
      label, action, label === ACCEPT || label === KEEP ? 'strong' : 'plain', `${label.replace('…', '')}: ${title}`)));
  });
}

/**
 * Returns the tone and the word for the state of a copy.
 * @param {Copy} copy
 */
function stateOf(copy) {
  if (copy.done) return copy.missing ? ['bad', 'Restored in part'] : ['good', 'Restored'];
  if (copy.held) return ['bad', 'Held'];
  if (copy.running) return ['change', 'Copying'];
  if (copy.problem) return ['bad', 'Needs attention'];
  return copy.lacking > 0 || !copy.whole_at ? ['warn', 'Waiting'] : ['good', 'Complete'];
}

/**
 * @param {Copy} copy
 * @param {string} title
 */
function progressOf(copy, title) {
  const [tone, word] = stateOf(copy);
  const noun = form.isKeys(copy.share) ? 'key' : 'file';
  const total = copy.bytes + copy.lacking_bytes;
  const amount = copy.lacking > 0 ? `${bytes(copy.bytes)} of ${bytes(total)}, ${many(copy.lacking, noun)} to go`
    : `${many(copy.objects, noun)}, ${bytes(copy.bytes)}`;
  const last = copy.whole_at ? `${moment(copy.whole_at).slice(0, -3)}, ${ago(Date.now() - copy.whole_at)}` : 'none yet';
  return [make('p', { class: 'fact' }, icon(SHAPES[tone], tone), copy.done && !copy.objects ? word : `${word}: ${amount}`),
    copy.lacking > 0 && make('progress', { 'aria-label': `Progress: ${title}`, value: total && copy.bytes / total }),
    !copy.restore && make('p', { class: 'quiet' }, `Last complete copy: ${last}`)];
}
