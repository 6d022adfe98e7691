// The editor of scripts, routes and aliases. It keeps a draft over a reload, and replaces another client's change only on request.

import { Failure, call } from './wire.js';
import { make, say } from './word.js';
import { byId, recall, remember, report } from './dom.js';
import { protect } from './dialog.js';
import { ABOUT } from './run.js';
import { entries } from './script-help.js';

/**
 * @typedef {import('./dialog.js').Values} Definition
 * @typedef {object} Draft
 * @property {string} kind
 * @property {boolean} isNew
 * @property {?string} base The stored text that Save replaces: as it was opened, or as the user was told since.
 * @property {string} initial The text with which the editor was opened.
 * @property {string} name
 * @property {string} code
 */

const START = 'function NAME(params, event) {\n  return ring.me.name\n}\n';
/** Code to start from, for each device. */
const NOTIFY = "function NAME(params, event) {\n  const text = event.key ? event.key + ' is ' + JSON.stringify(event.value) : 'Hello from roundel'\n"
  + "  return ring.request('DEVICE', {method: 'POST', body: text}).status\n}\n";
const HELP_BESIDE = '(min-width: 58.01rem)';

const dialog = /** @type {HTMLDialogElement} */ (byId('script-editor'));
const [name, code, params, example] = /** @type {HTMLInputElement[]} */ (['script-name', 'script-code', 'script-params', 'script-start'].map(byId));
/** @type {Draft} */
let draft = { kind: 'method', isNew: true, base: null, initial: '', name: '', code: '' };
/** @type {(name: string, answer: any) => unknown} */
let onSaved = () => {};

/** @param {string} kind */
export const wordOf = (kind) => (kind === 'method' ? 'script' : kind);

/** @type {(program: any, kind: string, wanted: string) => Definition | undefined} */
export const definitionIn = (program, kind, wanted) => program[kind === 'alias' ? 'aliases' : `${kind}s`].find((/** @type {Definition} */ it) => it.name === wanted);

/** @type {(it: Definition) => Definition} Returns what was set, without what is told of it. */
export const own = (it) => Object.fromEntries(Object.entries(it).filter(([member]) => !ABOUT.includes(member)));

/** @type {(it: Definition, kind: string) => string} */
const textOf = (it, kind) => (kind === 'method' ? it.code : JSON.stringify({ ...own(it), paramsText: undefined }, null, 2));

/** @param {string | Failure} text */
const complain = (text) => report('script-editor-fault', text);

/**
 * @param {typeof onSaved} saved
 * @param {(name: string, kind: string) => unknown} remove
 */
export function start(saved, remove) {
  onSaved = saved;
  protect('script-editor', () => code.value !== draft.initial);
  byId('script-api').replaceChildren(...entries());
  example.onchange = () => {
    if (code.value !== draft.initial) return complain('Your code is kept. To start from an example, choose Cancel and begin again.');
    code.value = example.value ? NOTIFY.replace('DEVICE', example.value) : START;
    draft.initial = code.value;
    return noteChange();
  };
  name.oninput = noteChange;
  code.oninput = noteChange;
  code.onscroll = () => { byId('script-lines').scrollTop = code.scrollTop; };
  byId('script-form').onsubmit = (event) => {
    event.preventDefault();
    attempt(save);
  };
  byId('script-try').onclick = () => attempt(tryOut);
  byId('script-cancel').onclick = close;
  byId('script-remove').onclick = () => remove(draft.name, draft.kind);
}

export function close() {
  remember('draft', null, 'sessionStorage');
  dialog.close();
}

function noteChange() {
  Object.assign(draft, { name: name.value, code: code.value });
  remember('draft', code.value === draft.initial ? null : draft, 'sessionStorage');
  say(byId('script-lines'), code.value.split('\n').map((_, at) => at + 1).join('\n'));
}

/**
 * @param {?Definition} it Null for a new script.
 * @param {string} kind
 * @param {{name: string}[]} devices
 */
export function open(it, kind, devices) {
  const base = it && textOf(it, kind);
  code.value = base ?? START;
  // The field has its own line ends.
  show({ kind, isNew: !it, base, initial: code.value, name: it?.name ?? '', code: code.value }, devices);
}

/** Opens the draft that a reload or an ended session has interrupted. */
export function resume() {
  const kept = JSON.parse(recall('draft', 'sessionStorage') ?? 'null');
  if (!kept || document.querySelector('dialog[open]')) return;
  show(kept, []);
  say(byId('script-result'), 'This is your draft. It is not saved yet.');
}

/**
 * @param {Draft} next
 * @param {{name: string}[]} devices
 */
function show(next, devices) {
  draft = next;
  const { kind, isNew } = draft;
  say(byId('script-title'), `${isNew ? 'New' : 'Edit'} ${wordOf(kind)}`);
  [name.value, name.readOnly, code.value] = [draft.name, !isNew, draft.code];
  example.parentElement?.toggleAttribute('hidden', !isNew || devices.length === 0);
  example.replaceChildren(make('option', { value: '' }, 'An empty script'), ...devices.map((it) => make('option', { value: it.name }, `A message to ${it.name}`)));
  say(byId('script-label'), kind === 'method' ? 'JavaScript that defines a function of this name' : 'Definition, as JSON');
  for (const it of [params.parentElement, byId('script-try'), byId('script-help')]) it?.toggleAttribute('hidden', kind !== 'method');
  byId('script-help').toggleAttribute('open', matchMedia(HELP_BESIDE).matches);
  byId('script-remove').hidden = isNew;
  say(byId('script-save'), 'Save');
  say(byId('script-result'), '');
  complain('');
  noteChange();
  dialog.showModal();
  (isNew ? name : code).focus();
}

/** @param {string} text The name of a function has no dashes. */
const functionOf = (text) => text.replaceAll('-', '_');

/** Returns the code as it is typed, for the name that is typed. */
const typed = () => code.value.replace(/\bfunction NAME\b/, `function ${functionOf(name.value)}`);

/** @param {() => Promise<unknown>} work */
async function attempt(work) {
  complain('');
  say(byId('script-result'), '');
  if (!name.value) return complain('Give the script a name.');
  // To a board, empty code means that the method goes.
  if (!code.value.trim()) return complain('There is no code. Write some, or choose Remove.');
  try {
    await work();
  } catch (error) {
    if (error instanceof SyntaxError) return complain(`This is not JSON: ${error.message}.`);
    if (!(error instanceof Failure)) throw error;
    return complain(error);
  }
  return undefined;
}

/**
 * Runs `work`, and passes on what this board's runs of a script have printed meanwhile, also after a failure.
 * @param {string} script
 * @param {() => Promise<string[]>} work Returns the first lines.
 * @param {(text: string) => void} onEnd
 */
export async function withOutput(script, work, onEnd) {
  const { next } = await call('get_script_log', { name: script, last: true });
  const said = [];
  try {
    said.push(...await work());
  } finally {
    const { lines } = await call('get_script_log', { name: script, after: next });
    onEnd([...said, ...lines.map((/** @type {{text: string}} */ line) => `prints ${line.text}`)].join('\n'));
  }
}

async function tryOut() {
  const given = JSON.parse(params.value.trim() || 'null');
  const called = `\n;${functionOf(name.value)}(params, {cause: 'call', name: ${JSON.stringify(name.value)}})`;
  await withOutput('job', async () => {
    const { result, would } = await call('post_job', { code: typed() + called, params: given, timeout: 5000 }, undefined, true);
    return ['Dry run: nothing was written.', `Returns ${JSON.stringify(result)}`, ...would.map((/** @type {any} */ it) => `would ${it.method} ${JSON.stringify(it.params)}`)];
  }, (text) => say(byId('script-result'), text));
}

async function save() {
  const { kind, isNew, base } = draft;
  const stored = definitionIn(await call('get_program', {}), kind, name.value);
  if (isNew && stored) throw new Failure(`${name.value} is defined already. Choose another name, or edit that.`);
  // Its other settings stay as they are now.
  const definition = kind === 'method' ? { ...own(stored ?? {}), name: name.value, code: typed() } : JSON.parse(code.value);
  draft.base = stored ? textOf(stored, kind) : null;
  if (draft.base !== base) {
    say(byId('script-save'), stored ? 'Replace' : 'Save');
    say(byId('script-result'), stored ? `The ring now has:\n\n${draft.base}` : '');
    throw new Failure(stored ? `${name.value} was changed elsewhere while you edited it. Choose Replace to overwrite that, or Cancel to keep it.`
      : `${name.value} was removed while you edited it. Choose Save again to bring it back.`);
  }
  const answer = await call(`set_${kind}`, definition);
  close();
  await onSaved(definition.name, answer);
}
