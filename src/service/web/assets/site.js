// The Sites view: a card for each paired ring, with the copies in both directions.

import { Failure, call } from './wire.js';
import { bytes, make, onlyAtHome } from './word.js';
import { button, byId, quoted, render, report } from './dom.js';
import { openSheet } from './site-key.js';
import { ago, encryptionOf, iconOf, progressOf, reportLinkOf, showParts, some } from './site-state.js';
import * as copying from './site-copy.js';
import * as form from './site-form.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as unlock from './unlock.js';

/**
 * @typedef {import('./site-form.js').Site} Site
 * @typedef {import('./site-form.js').Copy} Copy
 * @typedef {object} Row
 * @property {string} title
 * @property {Copy} [copy]
 * @property {string} note
 * @property {import('./dom.js').Action[]} actions
 * @property {string} [main] The label of the action that is due.
 * @property {(bucket: string) => unknown} [open] Opens one part of the copy.
 */

/** Each request makes the board ask all other boards. */
const REFRESH_MS = 2500;
const ACCEPT = 'Accept removals…';
const KEEP = 'Keep a copy…';
const SHARE = 'Copy everything…';
const RESTORE = 'Restore everything…';
const SHEET = 'Recovery sheet';
/** @type {import('./site-form.js').State} */
let state = { port: 38480, sites: [] };
/** @type {Map<string, () => unknown>} The latest action of each button, which outlives the state that it was made from. */
const current = new Map();
let requested = 0;
let answered = 0;

export function start() {
  byId('site-invite').onclick = () => form.invite(state);
  byId('site-add').onclick = () => form.add();
  const refresh = () => router.isShown('sites') && load();
  for (const id of ['form', 'sure', 'sheet']) byId(id).addEventListener('close', refresh);
  setInterval(() => answered === requested && refresh(), REFRESH_MS);
}

export async function load() {
  if (!owner.rules()) return;
  requested += 1;
  const mine = requested;
  try {
    const next = await call('get_sites', {});
    if (mine < answered || next.restricted) return;
    state = next;
    show();
    report('site-fault', '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    report('site-fault', error);
  } finally {
    answered = Math.max(answered, mine);
  }
}

/** Buttons are rebuilt only when they change, so that progress takes neither the focus nor a click. */
function show() {
  const names = state.sites.map((it) => it.name);
  render(byId('site-cards'), names, () => names.map(card));
  const atHome = onlyAtHome(state);
  report('site-home', atHome.length > 0 ? `Only at home: ${some(atHome)}` : '');
  for (const site of state.sites) {
    const id = `site-of-${site.name}`;
    const [tone, text] = linkOf(site);
    render(byId(`${id}_link`), text, () => [iconOf(tone), text]);
    const rights = form.RIGHTS.find(([scope]) => scope === site.allow)?.[1] ?? site.allow;
    const summary = [`May ${rights.toLowerCase()}`, site.has_rate && `up to ${site.rate_kib} KiB/s`, site.local && 'on this network now', site.through && `through ${site.through}`];
    render(byId(`${id}_state`), [summary, site.problem, site.router_problem],
      () => [make('p', { class: 'quiet' }, summary.filter(Boolean).join(' · ')),
        site.paired ? fault(site.problem) : make('p', { class: 'quiet' }, ...quoted(site.problem ?? '')),
        site.local && fault(site.router_problem && `Before it moves: ${site.router_problem}`)]);
    showRows(`${id}_out`, [...ringThere(site), ...outgoing(site), ...restores(site)], '');
    showRows(`${id}_in`, incoming(site), site.linked ? `Nothing. To keep a copy of ${site.name} here, choose “Copy everything” on its page first.` : 'Its offers are shown while there is a link.');
  }
}

/** @param {string} name */
function card(name) {
  const id = `site-of-${name}`;
  /** @type {(label: string, action: (site: Site) => unknown, style: ?string) => HTMLElement} */
  const act = (label, action, style) => button(label, () => state.sites.filter((it) => it.name === name).forEach(action),
    style, `${label.replace('…', '')}: ${name}`);
  /** @type {(title: string, part: string) => HTMLElement} */
  const column = (title, part) => make('div', {}, make('h3', {}, title), make('ul', { class: 'list', id: `${id}_${part}` }));
  return make('section', { class: 'card site', id, 'aria-labelledby': `${id}_title` },
    make('div', { class: 'head' }, make('h2', { id: `${id}_title` }, name), make('p', { class: 'state', id: `${id}_link`, role: 'status' })),
    make('div', { id: `${id}_state` }),
    make('div', { class: 'pager' }, act('Settings…', form.configure, 'plain'),
      act('Pair again…', (site) => (site.invited ? form.invite(state, site) : form.add(site)), 'plain')),
    make('div', { class: 'columns even' }, column('Your data there', 'out'), column('Its data here', 'in')));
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

/** @param {Error} error */
const showFault = (error) => report('site-fault', error);

/** @param {?string} problem */
const fault = (problem) => (problem ? make('p', { class: 'fault' }, ...quoted(problem)) : null);

/** @type {(title: string, names: string[]) => string} */
const listed = (title, names) => (names.length ? `${title} ${names.map(copying.shareText).join(', ')}.` : '');

/**
 * Returns the row of the site's copy of this whole ring, or of the offer to make one.
 * @param {Site} site
 * @returns {Row[]}
 */
function ringThere(site) {
  const { name, linked, shares_ring: isShared, remote_ring_copy: copy, ring_restore: restore, encryption } = site;
  const [title, isRestoring] = [copying.shareText(copying.EVERYTHING), restore?.done === false];
  const share = () => copying.shareRing(site, () => openSheet(name, true).catch(showFault)).catch(showFault);
  const awaitsRestore = copy?.earlier_ring && !(restore?.done && !restore.only_keys);
  /** @type {import('./dom.js').Action[]} */
  const sheet = isShared && encryption && !encryption.is_locked ? [[SHEET, () => openSheet(name).catch(showFault)]] : [];
  /** @type {import('./dom.js').Action[]} */
  const sharing = isShared ? [...sheet, ['Leave out…', share], ['Stop…', () => copying.withdraw(name, copying.EVERYTHING)]] : awaitsRestore ? [] : [[SHARE, share]];
  const due = sheet.length > 0 && !encryption?.has_sheet ? SHEET : undefined;
  if (!copy) {
    const missing = linked ? `Now choose “Keep a copy” under Sites on the page of ${name}.` : 'Its copy is shown while there is a link.';
    return [{ title, note: isShared ? missing : `Every backup and folder, also later ones, can be kept at ${name}, encrypted.`, actions: sharing, main: due ?? (site.offers_ring || site.ring_copy ? undefined : SHARE) }];
  }
  /** @type {import('./dom.js').Action[]} */
  const restoring = isRestoring ? [] : [[RESTORE, () => copying.restoreRing(site, copy)], ['Restore one bucket…', () => copying.restoreOne(site)]];
  /** @type {import('./dom.js').Action[]} */
  const updating = isShared && linked && !copy.earlier_ring ? [['Copy now', () => call('set_site', { name, copy_now: true }).then(load, showFault)]] : [];
  const note = `${encryptionOf(site)} ${listed('Left out:', site.left_out)}`.trim();
  return [{ title, copy, note, actions: [...updating, ...restoring, ...sharing], main: copy.earlier_ring ? RESTORE : due ?? SHARE }];
}

/**
 * Returns the rows of this ring's single shares, and of the site's copies of them.
 * @param {Site} site
 * @returns {Row[]}
 */
function outgoing(site) {
  const { name, linked, shares, remote_copies: remote } = site;
  return [...new Set(site.remote_ring_copy ? [] : [...shares, ...remote.map((it) => it.share)])].map((share) => {
    const [copy, isShared] = [remote.find((it) => it.share === share), shares.includes(share)];
    const missing = linked ? `Shared, but the owner of ${name} has not chosen to keep a copy yet.` : 'Shared. Its copy is shown while there is a link.';
    /** @type {import('./dom.js').Action[]} */
    const actions = copy ? [['Restore…', () => copying.restoreOne({ ...site, remote_copies: [copy] })]] : [];
    if (isShared) actions.push(['Stop sharing…', () => copying.withdraw(name, share)]);
    return { title: copying.shareText(share), copy, note: !copy ? missing : isShared || site.shares_ring ? '' : 'Not shared now, so this copy is not updated.', actions };
  });
}

/**
 * @param {Site} site
 * @returns {Row[]}
 */
function restores({ name, copies, ring_restore: whole }) {
  return [...whole ? [whole] : [], ...copies.filter((it) => it.restore && !it.part)].map((copy) => {
    const next = copy === whole && copy.done && !copy.only_keys && 'Under Backups, set up each computer and phone again. Get a new computer’s files back first, with Open.';
    /** @type {import('./dom.js').Action[]} */
    const resume = copy.stopped ? [['Continue', () => change(name, copy, {})]] : [];
    return {
      title: `Restore of ${copy !== whole ? copying.shareText(copy.share) : copy.only_keys ? 'keys and scripts' : 'everything'}`,
      copy,
      note: [copy.bucket && `Into the folder ${copy.bucket}.`, listed('Beside your files:', copy.beside ?? []), copy.note, next].filter(Boolean).join(' '),
      actions: [...resume, copy.done || copy.stopped ? ['Dismiss', () => change(name, copy, { stop: true })] : ['Stop…', () => copying.stop(name, copy)]],
    };
  });
}

/**
 * Returns the rows of the copies that this ring keeps, and of the site's other offers.
 * @param {Site} site
 * @returns {Row[]}
 */
function incoming({ name, offered, copies, offers_ring: offersRing, ring_copy: whole }) {
  const kept = [...whole ? [whole] : [], ...copies.filter((it) => !it.restore && !it.part)];
  // One change may be meant and another an attack, so each gets an answer of its own.
  const held = (whole?.held_parts?.length ?? 0) > 1 ? copies.filter((it) => it.part && it.held) : [];
  /** @type {Row[]} */
  const rows = kept.map((copy) => ({
    title: copying.shareText(copy.share),
    copy,
    note: `Limit ${bytes(copy.max_bytes)}, with ${bytes(copy.old_bytes)} of old files. ${copy.bucket ? listed('In', [copy.bucket]) : copy.parts?.every((it) => !it.readable) ? `Encrypted by ${name}.` : ''}`,
    open: (bucket) => unlock.open(`${bucket}/.encrypted`),
    actions: [copy.held && !(copy === whole && held.length) ? [ACCEPT, () => copying.acceptRemovals(name, copy)] : ['Copy now', () => change(name, copy, { now: true })],
      ['Change…', () => copying.keep(name, copy.share, copy)], ['Stop…', () => copying.stop(name, copy)]],
    main: ACCEPT,
  }));
  for (const copy of held) {
    rows.push({ title: copying.shareText(copy.share), copy: { ...copy, problem: null }, note: '', actions: [[ACCEPT, () => copying.acceptRemovals(name, copy)]], main: ACCEPT });
  }
  const offers = offersRing ? [copying.EVERYTHING] : whole ? [] : offered;
  return rows.concat(offers.filter((share) => !kept.some((it) => it.share === share)).map((share) => ({
    title: copying.shareText(share), note: 'Offered, but not kept here.', actions: [[KEEP, () => copying.keep(name, share)]], main: KEEP,
  })));
}

/**
 * @param {string} site
 * @param {Copy} copy
 * @param {object} params
 */
function change(site, { share, restore, only_keys: onlyKeys }, params) {
  return call(restore ? 'restore_copy' : 'set_copy', { site, share: onlyKeys ? copying.KEYS : share, ...params }).then(load, showFault);
}

/**
 * @param {string} id
 * @param {Row[]} rows
 * @param {string} empty The text for a list without rows.
 */
function showRows(id, rows, empty) {
  const list = byId(id);
  render(list, rows.length ? rows.map((it) => it.title) : empty, () => (rows.length === 0 ? [make('li', { class: 'quiet' }, empty)]
    : rows.map(({ title }) => make('li', {}, make('b', {}, title), make('div', {}), make('div', { class: 'pager' }), make('div', {})))));
  rows.forEach(({ title, copy, note, actions, main, open }, at) => {
    const [, details, buttons, parts] = list.children[at].children;
    render(details, [copy, note, Math.floor(Date.now() / 60000)], () => [...(copy ? progressOf(copy, title) : []),
      note !== '' && make('p', { class: 'quiet' }, note), fault(copy?.problem ?? null), copy?.report ? reportLinkOf(copy.report) : null]);
    showParts(parts, copy, open);
    for (const [label, action] of actions) current.set(`${id}/${at}/${label}`, action);
    render(buttons, [actions, main], () => actions.map(([label]) => button(
      label, () => current.get(`${id}/${at}/${label}`)?.(), label === main ? 'strong' : 'plain', `${label.replace('…', '')}: ${title}`)));
  });
}
