// What the ring is programmed to do: each definition with its last run, and the record of runs while
// it is looked at.

import { Failure, call, callText, elementsOf, membersOf } from './wire.js';
import { button, explained, recall, refill, remember, render } from './dom.js';
import { ask, edit, reveal } from './dialog.js';
import { definitionIn, own, withOutput, wordOf } from './script-editor.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as rule from './rule.js';
import * as run from './run.js';
import * as editor from './script-editor.js';
import { duration, find, make, many, moment, say } from './word.js';

/** Definitions and their runs are asked for so often, once there are any. */
const ASK_MS = 3000;
const LISTS = [
  ['methods', 'method'], ['timers', 'timer'], ['triggers', 'trigger'], ['routes', 'route'],
  ['aliases', 'alias'], ['devices', 'device'],
];
const WHEN = {
  method: () => 'when called',
  timer: (it) => {
    const at = it.at ? `at ${it.at} ${it.zone ?? 'UTC'}` : `after ${duration(it.duration)}`;
    const days = it.weekdays?.join(', ');
    if (!it.loop) return `once, ${days ? `on ${days} ` : ''}${at}`;
    return it.at ? `every ${days ?? 'day'} ${at}` : `every ${duration(it.duration)}`;
  },
  trigger: (it) => (it.event ? eventText(it.event) : `when ${it.bucket ? `the file ${it.bucket}/` : ''}${it.prefix ?? ''}… changes`),
  route: (it) => `after ${it.src}`,
  alias: (it) => `as ${it.method}`,
  device: (it) => it.url ?? it.usn,
};
/** @param {string} event */
const eventText = (event) => ({ node_down: 'when a board goes offline', node_up: 'when a board is back online' })[event]
  ?? `on ${event.replace('node_', 'board_').replaceAll('_', ' ')}`;
/** The dismissed failures that this browser remembers. */
const DISMISSED_MAX = 100;

let dismissed = JSON.parse(recall('dismissed-runs') ?? '[]');
/** The definitions in the table, by their versions. */
let listed = '';
let asking = 0;
let program = { methods: [], devices: [] };
let hasResumed = false;

export function start() {
  for (const kind of ['timer', 'trigger', 'device']) find(`${kind}-new`).addEventListener('click', () => open(null, kind));
  find('script-new').addEventListener('click', () => open(null, 'method'));
  editor.start(saved, remove);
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
    if (!hasResumed) editor.resume();
    hasResumed = true;
    const runs = await run.ask(true);
    list([...all, ...failedTimers(all, runs)]);
    for (const row of find('script-rows').rows) {
      const last = row.dataset.runs && runs.find((it) => [it.name, it.via].includes(row.dataset.runs));
      const text = last ? `${last.time_ms ? `${moment(last.time_ms)}, ` : ''}${run.outcomeOf(last)}` : '–';
      render(row.cells[4], text, () => [last && run.hasFailed(last) ? run.failure(text) : text]);
    }
    if (find('script-log').open) run.show(await run.ask(false));
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    // The state of the link is told at the top of the page.
    if (error.code) say(find('script-done'), error.message);
  } finally {
    asking -= 1;
  }
}

/** A timer that fires once is removed then. If its run has failed, the record of runs still has it. */
function failedTimers(all, runs) {
  const last = new Map(runs.filter((it) => it.cause === 'timer').toReversed().map((it) => [it.via ?? it.name, it]));
  return [...last].filter(([name, it]) => run.hasFailed(it) && !all.some(([other]) => other.name === name))
    .map(([name, it]) => [{ name, version: `${name} ${it.time_ms ?? it.number}`, hasEnded: true }, 'timer'])
    .filter(([it]) => !dismissed.includes(it.version));
}

function dismiss({ version }) {
  dismissed = [...dismissed, version].slice(-DISMISSED_MAX);
  remember('dismissed-runs', dismissed);
  load();
}

/** Rows stay while their definitions do, and so does the focus. */
function list(all) {
  const table = find('script-rows');
  const versions = all.map(([it]) => it.name + it.version).join();
  if (versions !== listed) refill(table, all.map(([it, kind]) => row(it, kind)));
  listed = versions;
  all.forEach(([it], place) => say(table.rows[place].cells[3], nextOf(it.duty)));
  find('script-empty').hidden = all.length > 0;
  table.parentElement.hidden = all.length === 0;
  say(find('script-count'), all.length > 0 ? many(all.filter(([it]) => !it.hasEnded).length, 'definition') : '');
}

function row(it, kind) {
  const cell = (head, text) => make('td', { role: 'cell', 'data-head': head }, text);
  return make(
    'tr',
    { role: 'row', 'data-runs': kind !== 'device' && it.name },
    make('th', { role: 'rowheader', scope: 'row' }, it.name),
    cell('Kind', wordOf(kind)),
    cell('Runs', it.hasEnded ? 'not again' : it.paused ? 'paused' : String(WHEN[kind](it))),
    cell('Next'),
    cell('Last run'),
    make('td', { role: 'cell', class: 'acts' }, kind === 'method' && !it.paused ? button('Run…', () => runNow(it.name), 'plain', `Run ${it.name}`) : null,
      it.hasEnded ? button('Dismiss', () => dismiss(it), 'plain', `Dismiss ${it.name}`) : button('Edit', () => open(it, kind), 'plain', `Edit ${it.name}`)),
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

/** Opens the form of a timer, a trigger or a device. */
function openForm(it, kind) {
  const old = own(it ?? {});
  // What Save replaces: the definition as it was opened, or as the user was told since.
  let base = it?.version;
  const form = rule.FORMS[kind];
  const choices = { methods: program.methods.map((it) => it.name), zone: program.zone ?? Intl.DateTimeFormat().resolvedOptions().timeZone };
  edit({
    title: `${old.name ? 'Edit' : 'New'} ${kind}`,
    fields: [{ name: 'name', label: 'Name', spelling: 'name', value: old.name, isFixed: Boolean(old.name) }, ...form.fields(old, choices),
      ...(old.name ? [{ name: 'paused', label: 'Paused', type: 'checkbox', value: old.paused }] : [])],
    remove: old.name && (() => remove(old.name, kind)),
    async submit(values) {
      const definition = { ...old, name: values.name.trim(), paused: values.paused, ...form.members(values) };
      const text = rule.stringify(definition);
      const stored = definitionIn(await call('get_program', {}), kind, definition.name);
      if (!it && stored) throw new Failure(`${definition.name} is defined already. Choose another name, or edit that.`);
      if (stored?.version !== base) {
        base = stored?.version;
        say(find('form-go'), stored ? 'Replace' : 'Save');
        throw new Failure(stored ? `${definition.name} was changed elsewhere while you edited it. Choose Replace to overwrite that, or Cancel to keep it.`
          : `${definition.name} has ended or was removed while you edited it. Choose Save again to bring it back.`);
      }
      await saved(definition.name, await call(`set_${kind}`, text));
    },
  });
}

function saved(what, { warning }) {
  say(find('script-done'), `${what} is saved on every board.${warning ? ` Warning: ${warning}.` : ''}`);
  return load();
}

const open = (it, kind) => (rule.FORMS[kind] ? openForm(it, kind) : editor.open(it, kind, program.devices));

function runNow(name) {
  edit({
    title: `Run ${name}`,
    word: 'Run',
    texts: ['This is a real run: the script writes keys and switches devices.'],
    fields: [{ name: 'params', label: 'Parameters, as a JSON object or array (optional)', isOptional: true }],
    async submit({ params }) {
      if (!isStructured(params.trim() || '{}')) throw new Failure('The parameters are no JSON object or array. For example: {"level": 3}');
      const parts = [];
      await withOutput(name, async () => [`Returns ${await callText(name, params.trim())}`], (text) => parts.push(make('pre', { class: 'mono result' }, text)))
        .catch((error) => parts.unshift(make('p', { class: 'fault', role: 'alert' }, ...explained(error))));
      reveal(`Run of ${name}`, parts);
      load();
    },
  });
}

function isStructured(text) {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

/** Names what stops working without a definition. Code is only searched for the name in quotes. */
async function dependentsOf(gone) {
  const [now, { hooks }] = await Promise.all([call('get_program', {}), call('get_credentials', {})]);
  const isQuoted = (code = '') => [...'\'"`'].some((quote) => code.includes(quote + gone + quote));
  const all = [...LISTS.flatMap(([member, kind]) => (now[member] ?? []).map((it) => [it, wordOf(kind)])), ...hooks.map((it) => [it, 'webhook'])];
  return all.filter(([it, word]) => (word === 'webhook' || it.name !== gone) && ([it.method, it.src, it.dest].includes(gone) || isQuoted(it.code)))
    .map(([it, word]) => `the ${word} ${it.name}`);
}

async function remove(gone, kind) {
  const dependents = await dependentsOf(gone).catch(() => null);
  const warning = dependents ? dependents.length > 0 && `These use it, and fail without it: ${dependents.join(', ')}.` : 'The board cannot say now what uses it.';
  ask(`Remove ${gone}?`, [...warning ? [make('p', { class: 'notice' }, warning)] : [], 'It is removed from every board. This cannot be undone.'], 'Remove', async () => {
    await call(`remove_${kind}`, { name: gone });
    if (!rule.FORMS[kind]) editor.close();
    say(find('script-done'), `${gone} is removed.`);
    await load();
  });
}
