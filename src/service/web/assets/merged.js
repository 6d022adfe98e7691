// The part of the item editor that shows and changes a counter, a set or a map.
//
// Each action is sent at once as a change of its own. The whole value is never written back, because
// that would discard what other clients change in the meantime.

import { Failure, callText, elementsOf, membersOf } from './wire.js';
import { cut, keyText, make, many, say } from './word.js';
import { button, byId, render, report } from './dom.js';
import * as owner from './owner.js';

/**
 * @typedef {object} Kind
 * @property {string} name
 * @property {string} empty The JSON of a value that was never changed.
 * @property {string} label Of the input field.
 * @property {string} action The label of the main button.
 * @property {string} purpose
 */

/** @type {Record<string, Kind | undefined>} By the `type` of an item. */
export const KINDS = {
  pncounter: { name: 'counter', empty: '0', label: 'Amount', action: 'Add', purpose: 'Counts from all boards add up.' },
  orset: { name: 'set', empty: '[]', label: 'Element', action: 'Add', purpose: 'Elements from all boards are kept, each once.' },
  lwwmap: { name: 'map', empty: '{}', label: 'Field', action: 'Set field', purpose: 'The latest write of each field wins.' },
};

const REFRESH_MS = 1000;
const SHOWN_CHARS = 200;
const dialog = /** @type {HTMLDialogElement} */ (byId('editor'));
/** @type {(id: string) => HTMLInputElement} */
const inputOf = (id) => /** @type {HTMLInputElement} */ (byId(id));
const key = inputOf('editor-key');
const input = inputOf('merged-input');
const fieldValue = inputOf('merged-value');
/** The type that is shown. Empty for a plain value. */
let type = '';
/** Numbers the requests, so that a late answer never replaces a newer one. */
let turn = 0;
let pending = 0;
/** The field that *Edit* has copied into the form. */
let edited = '';
/** @type {(outcome: string, key: string) => void} */
let changed = () => {};

/** @param {typeof changed} onChange */
export function start(onChange) {
  changed = onChange;
  byId('merged-subtract').onclick = () => submit(true);
  // The row that opened the dialog may have been replaced since, and must get the focus back.
  dialog.addEventListener('close', () => isShown() && key.readOnly && changed('', key.value));
  refresh();
}

export const isShown = () => type !== '';

/** Whether something was typed and not sent. */
export const hasInput = () => type !== 'pncounter' && input.value + fieldValue.value !== '';

/**
 * Shows a value, or the editor of plain values if `next` is empty.
 * @param {string} next The type.
 * @param {string} [json]
 */
export function show(next, json) {
  const kind = KINDS[next];
  type = kind ? next : '';
  turn += 1;
  edited = '';
  byId('merged').hidden = !kind;
  byId('editor-plain').hidden = Boolean(kind);
  byId('merged-subtract').hidden = type !== 'pncounter' || !owner.writes();
  say(byId('editor-save'), kind?.action ?? 'Save');
  say(byId('editor-cancel'), kind || byId('editor-save').hidden ? 'Close' : 'Cancel');
  if (!kind) return;
  byId('merged-form').hidden = !owner.writes();
  byId('merged-value-field').hidden = type !== 'lwwmap';
  say(byId('merged-label'), kind.label);
  say(byId('merged-note'), `${kind.purpose}${owner.writes() ? ' Each change is stored at once.' : ''}`);
  input.value = type === 'pncounter' ? '1' : '';
  input.inputMode = type === 'pncounter' ? 'numeric' : 'text';
  fieldValue.value = '';
  complain('');
  paint(json ?? kind.empty);
  if (key.readOnly) showAsStored();
}

/** The key and the type cannot be changed once the value exists. */
function showAsStored() {
  key.readOnly = true;
  byId('editor-type-field').hidden = true;
  byId('editor-remove').hidden = !owner.writes();
  say(byId('editor-title'), `${owner.writes() ? 'Edit' : 'View'} ${KINDS[type]?.name}`);
}

/** @param {string} json */
function paint(json) {
  const isCounter = type === 'pncounter';
  /** @type {string[][]} */
  const rows = isCounter ? [] : type === 'orset' ? JSON.parse(json).map((/** @type {string} */ it) => [it]) : Object.entries(membersOf(json));
  byId('merged-total').classList.toggle('total', isCounter);
  say(byId('merged-total'), isCounter ? BigInt(json).toLocaleString('en') : many(rows.length, type === 'orset' ? 'element' : 'field'));
  const list = byId('merged-rows');
  const focused = list.contains(document.activeElement) && document.activeElement?.ariaLabel;
  list.hidden = rows.length === 0;
  render(list, [rows, owner.writes()], () => rows.map(rowOf));
  if (focused) ([...list.querySelectorAll('button')].find((it) => it.ariaLabel === focused) ?? list).focus({ preventScroll: true });
}

/**
 * @param {string[]} row An element, or a field with its JSON.
 * @returns {HTMLElement}
 */
function rowOf([name, json]) {
  const edit = () => {
    [edited, input.value, fieldValue.value] = [name, name, json];
    fieldValue.focus();
  };
  const plural = json ? 'fields' : 'elements';
  const remove = () => change(`remove_${plural}`, `"${plural}":${JSON.stringify([name])}`);
  const actions = [json && button('Edit', edit, 'plain', `Edit ${name}`), button('Remove', remove, 'plain', `Remove ${name}`)];
  const shown = json && owner.writes() ? cut(json, SHOWN_CHARS) : json;
  return make('li', {}, make('div', { class: 'mono' }, keyText(name, 1024), json && make('p', { class: 'quiet' }, shown)),
    ...owner.writes() ? actions : []);
}

/**
 * @param {string} text
 * @param {HTMLElement} [field] The field to correct.
 */
function complain(text, field) {
  report('editor-fault', text);
  for (const it of [key, input, fieldValue]) it.ariaInvalid = String(it === field);
  field?.focus();
}

/**
 * Sends what the form holds.
 * @param {boolean} [isSubtraction]
 */
export async function submit(isSubtraction) {
  const [text, value] = [input.value, fieldValue.value];
  if (key.value === '') return complain('Enter a key of 1 to 1,024 bytes.', key);
  if (type === 'pncounter') {
    if (!/^\s*[+-]?\d+\s*$/.test(text)) return complain('The amount is a whole number, such as 1 or 250.', input);
    return change('add_count', `"by":${isSubtraction ? -BigInt(text) : BigInt(text)}`);
  }
  if (text === '') return complain(`Fill in “${KINDS[type]?.label}” first.`, input);
  const json = jsonOf(value);
  if (json === null) return complain('The value starts like JSON, but is not valid. Correct it, or put it in quotes.', fieldValue);
  // An input field drops line breaks, which must not turn an edit into a second field.
  const name = JSON.stringify(text === edited.replace(/[\r\n]/g, '') ? edited : text);
  const isDone = await (type === 'orset' ? change('add_elements', `"elements":[${name}]`) : change('set_fields', `"fields":{${name}:${json}}`));
  if (isDone && input.value === text && fieldValue.value === value) {
    [edited, input.value, fieldValue.value] = ['', '', ''];
    input.focus();
  }
  return isDone;
}

/**
 * Returns JSON as it was typed, any other text as a JSON string, and null for broken JSON.
 * @param {string} text
 */
function jsonOf(text) {
  try {
    JSON.parse(text);
    return text.trim();
  } catch {
    return /^\s*["[{]/.test(text) ? null : JSON.stringify(text);
  }
}

/**
 * Calls a method on the open key, and shows the value that results. Returns whether it succeeded.
 * @param {string} method
 * @param {string} member Its own parameter, as JSON text.
 */
async function change(method, member) {
  const [name, sent] = [key.value, type];
  const isStillOpen = () => dialog.open && key.value === name && type === sent;
  turn += 1;
  const mine = turn;
  pending += 1;
  try {
    const params = `{"key":${JSON.stringify(name)},"consistency":"${inputOf('editor-copies').value}",${member}}`;
    const { value } = membersOf(await callText(method, params));
    changed(`Changed ${keyText(name, 40)}.`, name);
    if (!isStillOpen()) return false;
    showAsStored();
    if (mine === turn) {
      complain('');
      paint(value);
    }
    return true;
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    // Unlike all other writes, a count is not safe to repeat.
    const isInDoubt = method === 'add_count' && (error.code === 0 || error.data.outcome === 'unknown');
    const message = isInDoubt ? 'The count was not confirmed, but may have been applied. Check the total before you repeat it.' : error.message;
    if (isStillOpen()) complain(message);
    else report('bucket-fault', `${keyText(name, 40)}: ${message}`);
    return false;
  } finally {
    pending -= 1;
  }
}

/** Keeps the open value current. */
async function refresh() {
  const mine = turn;
  try {
    if (!dialog.open || document.hidden || !isShown() || !key.readOnly || pending > 0) return;
    // Of the keys with this prefix, the key itself is the first.
    const page = membersOf(await callText('scan_items', { prefix: key.value, limit: 1 }));
    const item = elementsOf(page.items).map(membersOf).find((it) => JSON.parse(it.key) === key.value);
    if (mine !== turn) return;
    if (item?.type === `"${type}"`) paint(item.value);
    else if (item) complain(`This key is no longer a ${KINDS[type]?.name}. Close it and open it again.`);
    else if (page.degraded !== 'true') paint(KINDS[type]?.empty ?? '');
  } catch (error) {
    // The list behind the dialog reports that it cannot be read.
    if (!(error instanceof Failure)) throw error;
  } finally {
    setTimeout(refresh, REFRESH_MS);
  }
}
