// The editor of one item, and the question before one is removed. Values stay what they are: JSON
// is sent as it is typed, bytes travel as base64.

import { Failure, call, callText } from './wire.js';
import { report } from './dom.js';
import { protect } from './dialog.js';
import * as expiry from './expiry.js';
import * as merged from './merged.js';
import * as owner from './owner.js';
import { bytes, cut, find, keyText, laidOut, make, many, say } from './word.js';

const dialog = find('editor');
const key = find('editor-key');
const value = find('editor-value');
const ttl = find('editor-ttl');
const forms = [...document.querySelectorAll('#editor-form input[name="form"]')];
const utf8 = new TextEncoder();
const LEASE_ENDED = -32004;
const TTL_DAYS_MAX = { strong: 30, ordinary: 3650 };
let form = 'json';
let changed = () => {};
let removing = [];
/** The value was laid out to be read: it is stored without the blanks. */
let isLaidOut = false;
/** What a save replaces, '' for nothing: as it was opened, or as the reader was told since. */
let base = '';
let opened = '';
/** The item's expiry: the seconds left as `ttl_s`, and `expiresMs` or else the `id` of its lease and whether it belongs to a lock. */
let lease = {};
let written = () => '';

export function start(onChange, onWritten) {
  changed = onChange;
  written = onWritten;
  protect('editor', () => (merged.isShown() ? merged.hasInput() : !value.readOnly && (value.value !== opened || ttl.value !== String(lease.ttl_s ?? ''))));
  merged.start(onChange);
  find('editor-type').addEventListener('change', (event) => {
    // The button no longer says Replace, so an earlier warning no longer counts.
    base = '';
    complain('');
    merged.show(event.target.value);
  });
  find('editor-form').addEventListener('submit', save);
  find('editor-cancel').addEventListener('click', () => dialog.close());
  find('editor-remove').addEventListener('click', () => ask([key.value]));
  for (const radio of forms) radio.addEventListener('change', () => turnTo(radio.value));
  value.addEventListener('input', measure);
  find('confirm-form').addEventListener('submit', remove);
  find('confirm-cancel').addEventListener('click', () => find('confirm').close());
}

/** Opens an empty editor. */
export function openNew(text = '') {
  isLaidOut = false;
  base = '';
  lease = {};
  open('New item', text, false, 'text', '');
}

/** Opens an item: `json` is its value as it is written, or `base64` its bytes. A merged value has a `type`. */
export function openItem(name, { json, base64, type }, note, version, expiry) {
  base = version;
  lease = expiry;
  // A write would detach the key from its lock.
  const title = owner.writes() && !lease.locked ? 'Edit item' : 'Item';
  if (merged.KINDS[type]) {
    open(title, name, true, 'json', '');
    merged.show(type, json);
    find(owner.writes() ? 'merged-input' : 'editor-cancel').focus();
  } else if (base64 !== undefined) open(title, name, true, 'hex', hexOf(bytesOf(base64)), note);
  else if (json.startsWith('"')) open(title, name, true, 'text', JSON.parse(json), note);
  else open(title, name, true, 'json', laidOut(json), note);
  isLaidOut = true;
}

function open(title, name, exists, as, text, note) {
  say(find('editor-title'), title);
  key.value = name;
  key.readOnly = exists;
  const writes = owner.writes() && !lease.locked;
  ttl.value = lease.ttl_s ?? '';
  ttl.readOnly = !writes;
  value.readOnly = !writes;
  find('editor-remove').hidden = !exists || !writes;
  find('editor-save').hidden = !writes;
  find('editor-copies').parentElement.hidden = !writes;
  find('editor-type').value = '';
  find('editor-type-field').hidden = exists;
  merged.show('');
  form = as;
  for (const radio of forms) radio.checked = radio.value === as;
  value.value = text;
  // As the field has it: it writes line ends its own way.
  opened = value.value;
  value.dataset.note = note ?? '';
  find('editor-copies').value = 'quorum';
  complain('');
  measure();
  if (!dialog.open) dialog.showModal();
  (exists || name ? value : key).focus();
}

/** The same value in another form, when it has one. */
function turnTo(to) {
  try {
    const next = converted(value.value, form, to);
    value.value = next;
    form = to;
    complain('');
  } catch (error) {
    complain(`${error.message} It stays as it is.`);
    for (const radio of forms) radio.checked = radio.value === form;
  }
  measure();
}

function converted(text, from, to) {
  if (text === '' || from === to) return text;
  if (to === 'hex') return hexOf(utf8.encode(text));
  const plain = from === 'hex' ? textOf(unhex(text)) : text;
  if (to === 'text') {
    const quoted = from === 'json' && /^\s*"/.test(plain);
    return quoted ? String(JSON.parse(checked(plain))) : plain;
  }
  if (from === 'text') {
    // What reads as JSON is taken for it; anything else becomes a JSON text.
    try { return checked(plain); } catch { return JSON.stringify(plain); }
  }
  return checked(plain);
}

/** What is to be stored, as a member of the call; throws with what is wrong. */
function member() {
  if (form === 'json') return `"value":${isLaidOut ? laidOut(checked(value.value), '') : checked(value.value)}`;
  if (form === 'text') return `"value":${JSON.stringify(value.value)}`;
  return `"value_base64":"${base64Of(unhex(value.value))}"`;
}

function checked(text) {
  try {
    JSON.parse(text);
    return text;
  } catch (error) {
    throw new Error(`This is not JSON (${error.message}). Correct it, or choose Text.`);
  }
}

function unhex(text) {
  const digits = text.replace(/\s+/g, '');
  const odd = digits.search(/[^0-9a-f]/i);
  if (odd >= 0) throw new Error(`"${cut(digits.slice(odd), 2)}" is not hexadecimal. Use 0 to 9 and a to f.`);
  if (digits.length % 2) throw new Error('A byte has two hex digits and the last has one. Add or remove a digit.');
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

function hexOf(data) {
  const pairs = Array.from(data, (byte) => byte.toString(16).padStart(2, '0'));
  const lines = [];
  for (let at = 0; at < pairs.length; at += 16) lines.push(pairs.slice(at, at + 16).join(' '));
  return lines.join('\n');
}

function textOf(data) {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(data);
  } catch {
    throw new Error('These bytes are not UTF-8 text.');
  }
}

export function bytesOf(base64) {
  return Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));
}

function base64Of(data) {
  let text = '';
  for (let at = 0; at < data.length; at += 8192) text += String.fromCharCode(...data.subarray(at, at + 8192));
  return btoa(text);
}

function measure() {
  let length = '';
  try {
    const data = form === 'hex' ? unhex(value.value)
      : utf8.encode(form === 'json' ? value.value : JSON.stringify(value.value));
    length = `${bytes(data.length)} to store, at most 524 kB.`;
  } catch {
    length = 'Not yet a whole number of bytes.';
  }
  say(find('editor-note'), [value.dataset.note, length].filter(Boolean).join(' '));
}

function complain(text, field) {
  report('editor-fault', text);
  for (const element of [key, value, ttl]) element.setAttribute('aria-invalid', String(element === field));
  field?.focus();
}

/** What was stored under the key since the editor was opened is not replaced unasked. */
async function isReplaceable() {
  // Of the keys that start so, the key itself is the first. Without a quorum, one replica has to do.
  // What prevents both reads is reported by the write, if it prevents that as well.
  const item = await call('scan_items', { prefix: key.value, limit: 1 }).then((page) => page.items[0],
    () => call('get', { key: key.value, consistency: 'one' }).catch(() => undefined));
  if (item?.key !== key.value) return true;
  const kind = merged.KINDS[item.type]?.name;
  // A busy counter has another version each time, and could never be replaced.
  const found = kind ? `${kind} ${item.key}` : item.version;
  // A listing lacks a buffered value, so it may have an older version than the one that was opened.
  if (found === base || (!kind && found < base)) return true;
  complain(kind ? `This key holds a ${kind}. Choose Replace to turn it into a plain value that no longer merges, or Cancel to keep it.`
    : `${base === '' ? 'There is an item under this key already' : 'The item was changed while you edited it'}${item.key.startsWith('strong/') ? '' : `, written ${written(item.version, item.key)}`}. `
    + `Choose Replace to overwrite it, or Cancel to keep it.`);
  base = found;
  say(find('editor-save'), 'Replace');
  return false;
}

async function save(event) {
  event.preventDefault();
  if (merged.isShown()) return owner.writes() && merged.submit();
  if (key.value === '') return complain('Enter a key of 1 to 1,024 bytes.', key);
  let content;
  // The key keeps its lease or its deadline, and so the time that it has left.
  const keepsExpiry = ttl.value.trim() === String(lease.ttl_s);
  const keepsLease = keepsExpiry && lease.id !== undefined;
  const daysMax = TTL_DAYS_MAX[key.value.startsWith('strong/') ? 'strong' : 'ordinary'];
  if (keepsExpiry && lease.expiresMs <= Date.now()) return complainOfExpiry();
  try {
    content = member();
    if (ttl.value.trim()) {
      if (!/^[1-9]\d*$/.test(ttl.value.trim())) return complain('The expiry is a whole number of seconds, or empty for never.', ttl);
      if (!keepsLease && Number(ttl.value) > daysMax * 86400) return complain(`The expiry is at most ${daysMax * 86400} seconds, which is ${daysMax} days.`, ttl);
      const seconds = keepsExpiry && lease.expiresMs ? expiry.secondsUntil(lease.expiresMs) : ttl.value.trim();
      content += keepsLease ? `,"lease":${lease.id}` : `,"ttl_s":${seconds}`;
    }
  } catch (error) {
    return complain(error.message, value);
  }
  find('editor-save').disabled = true;
  try {
    if (!await isReplaceable()) return undefined;
    const copies = `"consistency":"${find('editor-copies').value}"`;
    const { buffered } = await call('put', `{"key":${JSON.stringify(key.value)},${copies},${content}}`);
    dialog.close();
    changed(buffered ? `Buffered ${keyText(key.value, 40)}. The list shows the value once the board has stored it.` : `Stored ${keyText(key.value, 40)}.`, key.value);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    if (keepsLease && error.code === LEASE_ENDED) complainOfExpiry();
    else complain(error);
  } finally {
    find('editor-save').disabled = false;
  }
  return undefined;
}

function complainOfExpiry() {
  lease = { ttl_s: lease.ttl_s };
  complain('Its time has run out meanwhile. To store it anew, check the seconds, and save again.', ttl);
}

/** Asks whether items are to go. */
export function ask(names) {
  removing = names;
  say(find('confirm-title'), names.length === 1 ? 'Remove this item?' : `Remove these ${names.length} items?`);
  find('confirm-keys').replaceChildren(...names.map((name) => make('li', {}, make('code', {}, keyText(name, 2048)))));
  complainOf('');
  find('confirm').showModal();
  find('confirm-cancel').focus();
}

const complainOf = (text) => report('confirm-fault', text);

async function remove(event) {
  event.preventDefault();
  const button = find('confirm-remove');
  button.disabled = true;
  const all = removing;
  let held = 0;
  try {
    for (const name of all) {
      const result = JSON.parse(await callText('remove', { key: name }));
      held += result.removed ? 1 : 0;
      removing = removing.slice(1);
    }
    find('confirm').close();
    dialog.close();
    const one = keyText(all[0], 40);
    if (all.length > 1) changed(`Removed ${many(held, 'item')}.`, all[0]);
    else changed(held ? `Removed ${one}.` : `${one} did not exist.`, all[0]);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    const gone = all.length - removing.length;
    complainOf(gone ? `${many(gone, 'item')} removed, then: ${error.message}` : error);
  } finally {
    button.disabled = false;
  }
}
