// What the ring is programmed to do: each definition with its last run, an editor that tries code
// before it saves it, and the record of runs while it is looked at.

import { Failure, call, callText, elementsOf, membersOf } from './wire.js';
import { button } from './dom.js';
import { ask, edit, protect } from './dialog.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as rule from './rule.js';
import * as run from './run.js';
import { duration, find, make, many, moment, say } from './word.js';

/** Definitions and their runs are asked for so often, once there are any. */
const ASK_MS = 3000;
const LISTS = [
  ['methods', 'method'], ['timers', 'timer'], ['triggers', 'trigger'], ['routes', 'route'],
  ['aliases', 'alias'], ['devices', 'device'],
];
/** Members that tell of a definition and do not belong to it. */
export const ABOUT = ['version', 'board', 'by', 'key', 'duty', 'last'];
const wordOf = (kind) => (kind === 'method' ? 'script' : kind);
const WHEN = {
  method: () => 'when called',
  timer: (it) => {
    const at = it.at ? `at ${it.at} ${it.zone ?? 'UTC'}` : `after ${duration(it.duration)}`;
    const days = it.weekdays?.join(', ');
    if (!it.loop) return `once, ${days ? `on ${days} ` : ''}${at}`;
    return it.at ? `every ${days ?? 'day'} ${at}` : `every ${duration(it.duration)}`;
  },
  trigger: (it) => (it.event ? eventText(it.event) : `when ${it.prefix}… changes`),
  route: (it) => `after ${it.src}`,
  alias: (it) => `as ${it.method}`,
  device: (it) => it.url ?? it.usn,
};
/** @param {string} event */
const eventText = (event) => ({ node_down: 'when a board goes offline', node_up: 'when a board is back online' })[event]
  ?? `on ${event.replace('node_', 'board_').replaceAll('_', ' ')}`;
const START = 'function NAME(params, event) {\n  return ring.me.name\n}\n';
/** Code to start from, for each device. */
const NOTIFY = "function NAME(params, event) {\n  const text = event.key ? event.key + ' is ' + JSON.stringify(event.value) : 'Hello from roundel'\n"
  + "  return ring.request('DEVICE', {method: 'POST', body: text}).status\n}\n";

const dialog = find('script-editor');
const name = find('script-name');
const code = find('script-code');
const fault = find('script-editor-fault');
const result = find('script-result');
/** The definition in the editor, as it was set; null for a new one. */
let opened = null;
let openedKind = 'method';
/** The definitions in the table, by their versions. */
let listed = '';
let asking = 0;
let program = { methods: [], devices: [] };
let initialCode = '';

export function start() {
  for (const kind of ['timer', 'trigger', 'device']) find(`${kind}-new`).addEventListener('click', () => open(null, kind));
  find('script-new').addEventListener('click', () => open(null, 'method'));
  protect('script-editor', () => code.value !== initialCode);
  find('script-start').addEventListener('change', ({ target }) => {
    if (code.value !== initialCode) return complain('Your code is kept. To start from an example, choose Cancel and begin again.');
    code.value = target.value ? NOTIFY.replace('DEVICE', target.value) : START;
    initialCode = code.value;
    return undefined;
  });
  find('script-form').addEventListener('submit', save);
  find('script-try').addEventListener('click', tryOut);
  find('script-cancel').addEventListener('click', () => dialog.close());
  find('script-remove').addEventListener('click', () => {
    dialog.close();
    remove(opened.name, openedKind);
  });
  find('script-log').addEventListener('toggle', load);
  setInterval(() => {
    if (router.isShown('automations') && !asking) load();
  }, ASK_MS);
}

/** Code is for those to see who may define it. */
export async function load() {
  if (!owner.rules()) return;
  asking += 1;
  try {
    const text = await callText('get_program', {});
    const lists = membersOf(text);
    program = JSON.parse(text);
    const all = LISTS.flatMap(([member, kind]) => elementsOf(lists[member] ?? '[]').map((it) => [rule.parse(it), kind]));
    list(all);
    const isOpen = find('script-log').open;
    const runs = isOpen || all.length > 0 ? await run.ask(!isOpen) : [];
    if (isOpen) run.show(runs);
    for (const { cells, dataset } of find('script-rows').rows) {
      const last = dataset.runs && runs.find((it) => [it.name, it.via].includes(dataset.runs));
      say(cells[4], last ? `${last.time_ms ? `${moment(last.time_ms)}, ` : ''}${run.outcomeOf(last)}` : '–');
    }
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    // The state of the link is told at the top of the page.
    if (error.code) say(find('script-done'), error.message);
  } finally {
    asking -= 1;
  }
}

/** Rows stay while their definitions do, and so does the focus. */
function list(all) {
  const table = find('script-rows');
  const versions = all.map(([it]) => it.name + it.version).join();
  if (versions !== listed) table.replaceChildren(...all.map(([it, kind]) => row(it, kind)));
  listed = versions;
  all.forEach(([it], place) => say(table.rows[place].cells[3], nextOf(it.duty)));
  find('script-empty').hidden = all.length > 0;
  table.parentElement.hidden = all.length === 0;
  say(find('script-count'), all.length > 0 ? many(all.length, 'definition') : '');
}

function row(it, kind) {
  const cell = (head, text) => make('td', { role: 'cell', 'data-head': head }, text);
  return make(
    'tr',
    { role: 'row', 'data-runs': kind !== 'device' && it.name },
    make('th', { role: 'rowheader', scope: 'row' }, it.name),
    cell('Kind', wordOf(kind)),
    cell('Runs', it.paused ? 'paused' : String(WHEN[kind](it))),
    cell('Next'),
    cell('Last run'),
    make('td', { role: 'cell', class: 'acts' }, button('Edit', () => open(it, kind), 'plain', `Edit ${it.name}`)),
  );
}

function nextOf(duty) {
  if (!duty) return '–';
  if (duty.lacks_clock) return 'waits for the clock to be set';
  if (duty.runs_on) return `runs now on ${run.nameOf(duty.runs_on)}`;
  if (duty.waits_ms) return `waits ${duration(duty.waits_ms)} after ${many(duty.failures, 'failure')}`;
  const where = duty.board ? ` on ${run.nameOf(duty.board)}` : '';
  return duty.next_ms === null ? '–' : `in ${duration(duty.next_ms)}${where}`;
}

/** What was set, without what is told of it. */
function own(it) {
  return Object.fromEntries(Object.entries(it).filter(([member]) => !ABOUT.includes(member)));
}

/** Opens the form of a timer, a trigger or a device. */
function openForm(old, kind) {
  const form = rule.FORMS[kind];
  const choices = { methods: program.methods.map((it) => it.name), zone: program.zone ?? Intl.DateTimeFormat().resolvedOptions().timeZone };
  edit({
    title: `${old.name ? 'Edit' : 'New'} ${kind}`,
    fields: [{ name: 'name', label: 'Name', spelling: 'name', value: old.name, isFixed: Boolean(old.name) }, ...form.fields(old, choices),
      ...(old.name ? [{ name: 'paused', label: 'Paused', type: 'checkbox', value: old.paused }] : [])],
    remove: old.name && (() => remove(old.name, kind)),
    async submit(values) {
      const definition = { ...old, name: values.name.trim(), paused: values.paused, ...form.members(values) };
      if (!old.name) checkIsNew(await call('get_program', {}), kind, definition.name);
      await saved(definition.name, await call(`set_${kind}`, rule.stringify(definition)));
    },
  });
}

function checkIsNew(now, kind, wanted) {
  if (now[`${kind}s`].some((it) => it.name === wanted)) throw new Failure(`${wanted} is defined already. Choose another name, or edit that.`);
}

function saved(what, { warning }) {
  say(find('script-done'), `${what} is saved on every board.${warning ? ` Warning: ${warning}.` : ''}`);
  return load();
}

function open(it, kind) {
  if (rule.FORMS[kind]) return openForm(own(it ?? {}), kind);
  opened = it && { ...own(it), paramsText: undefined };
  openedKind = kind;
  const isMethod = kind === 'method';
  say(find('script-title'), `${it ? 'Edit' : 'New'} ${wordOf(kind)}`);
  name.value = it?.name ?? '';
  name.readOnly = it !== null;
  code.value = isMethod ? (it?.code ?? START) : JSON.stringify(opened, null, 2);
  initialCode = code.value;
  find('script-start').parentElement.hidden = it !== null || program.devices.length === 0;
  find('script-start').replaceChildren(make('option', { value: '' }, 'An empty script'),
    ...program.devices.map((device) => make('option', { value: device.name }, `A message to ${device.name}`)));
  say(find('script-label'), isMethod ? 'JavaScript that defines a function of this name' : 'Definition, as JSON');
  find('script-params').parentElement.hidden = !isMethod;
  find('script-try').hidden = !isMethod;
  find('script-remove').hidden = it === null;
  complain('');
  say(result, '');
  dialog.showModal();
  return (it ? code : name).focus();
}

/** The function's name: those have no dashes. */
const functionOf = (text) => text.replaceAll('-', '_');

/** The code as it is typed, for the name that is typed. */
const typed = () => code.value.replace(/\bfunction NAME\b/, `function ${functionOf(name.value)}`);

async function attempt(work) {
  complain('');
  say(result, '');
  if (!name.value) return complain('Give the script a name.');
  // To a board, empty code means that the method goes.
  if (!code.value.trim()) return complain('There is no code. Write some, or choose Remove.');
  try {
    await work();
  } catch (error) {
    if (error instanceof SyntaxError) return complain(`This is not JSON: ${error.message}.`);
    if (!(error instanceof Failure)) throw error;
    return complain(error.message);
  }
  return undefined;
}

function tryOut() {
  attempt(async () => {
    const params = JSON.parse(find('script-params').value.trim() || 'null');
    const called = `\n;${functionOf(name.value)}(params, {cause: 'call', name: ${JSON.stringify(name.value)}})`;
    const { next } = await call('get_script_log', { name: 'job', last: true });
    const said = [];
    try {
      const told = await call('post_job', { code: typed() + called, params, timeout: 5000 }, undefined, true);
      const would = told.would.map((it) => `would ${it.method} ${JSON.stringify(it.params)}`);
      said.push(`Returns ${JSON.stringify(told.result)}`, ...would);
    } finally {
      const { lines } = await call('get_script_log', { name: 'job', after: next });
      say(result, [...said, ...lines.map((line) => `prints ${line.text}`)].join('\n'));
    }
  });
}

function save(event) {
  event.preventDefault();
  attempt(async () => {
    // Settings may have changed since the editor was opened.
    const { methods } = await call('get_program', {});
    const current = (wanted) => methods.find((it) => it.name === wanted);
    const definition = openedKind === 'method'
      ? { ...own(current(name.value) ?? opened ?? {}), name: name.value, code: typed() } : JSON.parse(code.value);
    if (!opened) checkIsNew({ methods }, 'method', definition.name);
    const answer = await call(`set_${openedKind}`, definition);
    dialog.close();
    await saved(definition.name, answer);
  });
}

function remove(gone, kind) {
  ask(`Remove ${gone}?`, ['It is removed from every board. This cannot be undone.'], 'Remove', async () => {
    await call(`remove_${kind}`, { name: gone });
    say(find('script-done'), `${gone} is removed.`);
    await load();
  });
}

function complain(text) {
  say(fault, text);
  fault.hidden = text === '';
}
