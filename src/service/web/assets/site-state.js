// Describes a copy or a restore in the Sites view: its progress, its encryption, and a row for each of its parts.

import { bytes, count, duration, icon, keyText, make, many, minute } from './word.js';
import { button, render } from './dom.js';
import { routeOf } from './object.js';
import { isKeys, shareText } from './site-copy.js';

/** @typedef {import('./site-form.js').Site} Site */
/** @typedef {import('./site-form.js').Copy} Copy */
/** @typedef {import('./site-form.js').Part} Part */

/** @type {Record<string, string>} */
const SHAPES = { good: 'circle', change: 'triangle', warn: 'diamond', bad: 'cross' };
/** A longer list of parts is closed at first. */
const OPEN_PARTS_MAX = 8;
/** A sentence has this many names, and counts the others. */
const NAMES_MAX = 5;

/** @param {string} tone */
export const iconOf = (tone) => icon(SHAPES[tone], tone);

/** @param {number} ms */
export const ago = (ms) => (ms < 60000 ? 'just now' : `${duration(ms - (ms % 60000))} ago`);

/** @param {string[]} names */
export const some = (names) => names.slice(0, NAMES_MAX).map((it) => keyText(it, 60)).join(', ')
  + (names.length > NAMES_MAX ? ` and ${count(names.length - NAMES_MAX)} more` : '');

/** @param {Part} part */
const isBehind = (part) => part.held || part.lacking > 0 || !part.whole_at;

/**
 * Returns the tone and the word for the state of a copy.
 * @param {Copy} copy
 */
function stateOf(copy) {
  if (copy.done && (copy.missing || copy.missing_parts?.length)) return ['bad', 'Restored in part'];
  if (copy.done) return copy.problem ? ['warn', 'Restored in part'] : ['good', 'Restored'];
  if (copy.stopped) return ['warn', 'Stopped'];
  if (copy.earlier_ring) return ['warn', 'Of the earlier ring'];
  if (copy.held) return ['bad', 'Held'];
  if (copy.running || copy.limited_by) return ['change', copy.restore ? 'Restoring' : 'Copying'];
  if (copy.problem) return ['bad', 'Needs attention'];
  return copy.lacking > 0 || !copy.whole_at || copy.parts?.some(isBehind) ? ['warn', 'Waiting'] : ['good', 'Complete'];
}

/** @param {Copy | Part} copy */
function amountOf(copy) {
  const noun = isKeys(copy.share) ? 'key' : 'file';
  return copy.lacking > 0 ? `${bytes(copy.bytes)} of ${bytes(copy.bytes + copy.lacking_bytes)}, ${many(copy.lacking, noun)} to go`
    : `${many(copy.objects, noun)}, ${bytes(copy.bytes)}`;
}

/**
 * @param {Copy} copy
 * @param {string} title
 */
export function progressOf(copy, title) {
  const [tone, word] = stateOf(copy);
  const total = copy.bytes + copy.lacking_bytes;
  const last = copy.whole_at ? `${minute(copy.whole_at)}, ${ago(Date.now() - copy.whole_at)}` : `none yet${copy.objects && copy.waiting_parts?.length ? ` of ${some(copy.waiting_parts)}` : ''}`;
  const left = copy.left_s === null ? 'Limited' : `About ${duration(Math.max(1, copy.left_s) * 1000)} left, limited`;
  return [make('p', { class: 'fact' }, iconOf(tone), (copy.done || copy.stopped || copy.only_keys) && !copy.objects ? word : `${word}: ${amountOf(copy)}`),
    copy.lacking > 0 && !copy.done && make('progress', { 'aria-label': `Progress: ${title}`, value: total && copy.bytes / total }),
    copy.limited_by !== null && make('p', {}, `${left} by ${copy.limited_by}.`),
    !copy.restore && make('p', { class: 'quiet' }, `Last complete copy: ${last}`)];
}

/**
 * Returns a link to the folder in which a restore has listed what it did not bring.
 * @param {string} path A bucket and a folder.
 */
export function reportLinkOf(path) {
  const [bucket, ...folders] = path.split('/');
  const button = make('button', { type: 'button' }, 'Show the report in Files');
  button.addEventListener('click', () => { location.hash = `#/${routeOf({ bucket, key: folders.join('/') })}`; });
  return make('div', { class: 'buttons' }, button);
}

/**
 * Says who can read the site's copy of this ring, and what opens it.
 * @param {Site} site
 */
export function encryptionOf({ name, encryption }) {
  if (!encryption) return '';
  const { readable, waits_for: waitsFor } = encryption;
  const next = { keeper: `Encryption begins once ${name} is updated. New folders wait for that.`, owner: 'Encryption begins once you log in again, or confirm the recovery sheet.', none: '' }[waitsFor ?? 'none'];
  if (readable.length > 0) return `${name} can still read ${some(readable)}. ${next || 'Encryption is under way.'}`;
  if (next) return next;
  if (encryption.is_locked) return 'Encrypted. A restore needs the recovery sheet of your earlier ring, or its password.';
  return `Encrypted, so ${name} cannot read it. ${encryption.has_password ? 'The recovery sheet or your password opens it.' : 'So far, only the recovery sheet opens it.'}`;
}

/**
 * Returns the tone and the description of one part.
 * @param {Part} part
 * @param {Copy} whole
 */
function describe(part, whole) {
  const there = `${many(part.objects, isKeys(part.share) ? 'key' : 'file')}, ${bytes(part.bytes)}`;
  if (whole.restore) {
    if (whole.missing_parts?.includes(part.title)) return ['bad', `${there}; the copy was incomplete`];
    if (part.lacking > 0) return whole.done ? ['bad', `${there}; ${count(part.lacking)} missing`] : ['change', amountOf(part)];
    if (!whole.done && (part.running || !part.whole_at)) return ['change', `${there} so far`];
    return [isKeys(part.share) && whole.skipped ? 'warn' : 'good', isKeys(part.share) && whole.skipped ? `${there}; ${count(whole.skipped)} skipped` : there];
  }
  const time = part.whole_at ? `${part.lacking > 0 ? 'last complete at' : 'as of'} ${minute(part.whole_at)}` : 'not complete yet';
  const text = [`${amountOf(part)}, ${time}`, part.held && 'held', part.readable && 'not encrypted'].filter(Boolean).join('; ');
  return [part.held ? 'bad' : !isBehind(part) ? 'good' : part.running ? 'change' : 'warn', text];
}

/**
 * Shows a row for each part of a whole ring, with those that are behind first. Only rows that change are rebuilt.
 * @param {Element} place
 * @param {Copy | undefined} whole
 * @param {(bucket: string) => unknown} [open] Opens an encrypted bucket that this ring keeps.
 */
export function showParts(place, whole, open) {
  const all = whole?.parts ?? [];
  render(place, all.length > 0, () => [all.length > 0 && make('details', { open: all.length <= OPEN_PARTS_MAX }, make('summary', {}), make('ul', { class: 'parts' }))]);
  if (!whole || all.length === 0) return;
  const [summary, list] = place.children[0].children;
  const rows = all.map((part) => ({ part, state: describe(part, whole) }));
  const behind = rows.filter(({ state }) => state[0] !== 'good');
  const sorted = [...behind, ...rows.filter((it) => !behind.includes(it))];
  const buckets = all.filter((it) => !isKeys(it.share)).length;
  const title = [buckets > 0 && many(buckets, 'folder'), buckets < all.length && (buckets > 0 ? 'keys and scripts' : 'Keys and scripts')].filter(Boolean).join(', ');
  render(summary, [title, behind.length], () => [behind.length > 0 ? `${title} (${count(behind.length)} not complete)` : title]);
  render(list, all.length, () => all.map(() => make('li', {}, make('p', { class: 'fact' }), make('div', {}))));
  sorted.forEach(({ part, state: [tone, text] }, at) => {
    const [fact, action] = list.children[at].children;
    const { share, bucket } = part;
    const target = whole.restore && bucket && bucket !== share ? `, in ${bucket}` : '';
    render(fact, [share, tone, text, target], () => [iconOf(tone), make('span', {}, make('b', {}, shareText(share)), make('span', { class: 'quiet' }, text + target))]);
    const canOpen = open && bucket && !part.readable && part.objects > 0 && !isKeys(share);
    render(action, canOpen && bucket, () => [canOpen ? button('Open', () => open(bucket), 'plain', `Open: ${bucket}`) : null]);
  });
}
