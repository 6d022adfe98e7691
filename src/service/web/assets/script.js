// What the ring is programmed to do: each definition with its last run, an editor that tries code
// before it saves it, and the record of runs while it is looked at.

import { Failure, call } from './wire.js';
import * as key from './key.js';
import * as owner from './owner.js';
import * as run from './run.js';
import { duration, find, make, many, say } from './word.js';

/** Definitions and their runs are asked for so often, once there are any. */
const ASK_MS = 3000;
const LISTS = [
  ['methods', 'method'], ['timers', 'timer'], ['triggers', 'trigger'], ['routes', 'route'],
  ['aliases', 'alias'], ['devices', 'device'],
];
/** Members that tell of a definition and do not belong to it. */
export const ABOUT = ['version', 'board', 'by', 'key', 'duty', 'last'];
const WHEN = {
  method: () => 'when called',
  timer: (it) => {
    const at = it.at ? `at ${it.at} ${it.zone ?? 'UTC'}` : `after ${duration(it.duration)}`;
    const days = it.weekdays?.join(', ');
    if (!it.loop) return `once, ${days ? `on ${days} ` : ''}${at}`;
    return it.at ? `every ${days ?? 'day'} ${at}` : `every ${duration(it.duration)}`;
  },
  trigger: (it) => (it.event ? `on ${it.event}` : `when ${it.prefix}… changes`),
  route: (it) => `after ${it.src}`,
  alias: (it) => `as ${it.method}`,
  device: (it) => it.url ?? it.usn,
};
const START = 'function NAME(params, event) {\n  return ring.me.name\n}\n';

const dialog = find('script-editor');
const name = find('script-name');
const code = find('script-code');
const fault = find('script-fault');
const result = find('script-result');
/** The definition in the editor, as it was set; null for a new one. */
let opened = null;
let openedKind = 'method';
/** The definitions in the table, by their versions. */
let listed = '';
let asking = 0;
const { timeZone } = Intl.DateTimeFormat().resolvedOptions();

export function start() {
  find('script-new').addEventListener('click', () => open(null, 'method'));
  find('script-form').addEventListener('submit', save);
  find('script-try').addEventListener('click', tryOut);
  find('script-cancel').addEventListener('click', () => dialog.close());
  find('script-remove').addEventListener('click', remove);
  find('script-zone-set').addEventListener('click', setZone);
  find('script-log').addEventListener('toggle', load);
  setInterval(() => {
    if (!document.hidden && !asking && (listed || find('script-log').open)) load();
  }, ASK_MS);
}

/** Code is for those to see who may define it. */
export async function load() {
  find('scripts').hidden = !owner.rules();
  if (!owner.rules()) return;
  asking += 1;
  try {
    const program = await call('get_program', {});
    const all = LISTS.flatMap(([member, kind]) => (program[member] ?? []).map((it) => [it, kind]));
    list(all);
    say(find('script-zone'), program.zone ? `Date follows ${program.zone}.` : '');
    say(find('script-zone-set'), `Use time zone ${timeZone}`);
    find('script-zone-set').hidden = program.zone === timeZone || all.length === 0;
    const isOpen = find('script-log').open;
    const runs = isOpen || all.length > 0 ? await run.ask(!isOpen) : [];
    if (isOpen) run.show(runs);
    for (const { cells, dataset } of find('script-rows').rows) {
      const last = dataset.runs && runs.find((it) => [it.name, it.via].includes(dataset.runs));
      say(cells[4], last ? run.outcomeOf(last) : '–');
    }
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    // The state of the link is told at the top of the page.
    if (error.code) say(find('script-done'), error.message);
  } finally {
    asking -= 1;
  }
}

function setZone() {
  const texts = [`In scripts, Date will follow ${timeZone} on every board. Timers keep their own zones.`];
  key.ask('Set the time zone?', texts, 'Set', async () => {
    await call('set_program', { zone: timeZone });
    await load();
  });
}

/** Rows stay while their definitions do, and so does the focus. */
function list(all) {
  const table = find('script-rows');
  const versions = all.map(([it]) => it.name + it.version).join();
  if (versions !== listed) table.replaceChildren(...all.map(([it, kind]) => row(it, kind)));
  listed = versions;
  all.forEach(([it], place) => say(table.rows[place].cells[3], nextOf(it.duty)));
  find('script-empty').hidden = all.length > 0;
  say(find('script-count'), all.length > 0 ? many(all.length, 'definition') : '');
}

function row(it, kind) {
  const edit = make('button', { type: 'button', class: 'plain' }, kind === 'device' ? 'Show' : 'Edit');
  edit.setAttribute('aria-label', `${edit.textContent} ${it.name}`);
  edit.addEventListener('click', () => open(it, kind));
  const cell = (head, text) => make('td', { role: 'cell', 'data-head': head }, text);
  return make(
    'tr',
    { role: 'row', 'data-runs': kind !== 'device' && it.name },
    make('th', { role: 'rowheader', scope: 'row' }, it.name),
    cell('Kind', kind),
    cell('Runs', it.paused ? 'paused' : String(WHEN[kind](it))),
    cell('Next'),
    cell('Last run'),
    make('td', { role: 'cell', class: 'acts' }, edit),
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

function open(it, kind) {
  opened = it && own(it);
  openedKind = kind;
  const isMethod = kind === 'method';
  say(find('script-title'), it ? `Edit ${kind}` : 'New method');
  name.value = it?.name ?? '';
  name.readOnly = it !== null;
  code.value = isMethod ? (it?.code ?? START) : JSON.stringify(opened, null, 2);
  code.readOnly = kind === 'device';
  say(find('script-label'), isMethod ? 'JavaScript that defines a function of this name' : 'Definition, as JSON');
  find('script-params').parentElement.hidden = !isMethod;
  find('script-try').hidden = !isMethod;
  find('script-save').hidden = kind === 'device';
  find('script-remove').hidden = it === null;
  complain('');
  say(result, '');
  dialog.showModal();
  (it ? code : name).focus();
}

/** The function's name: those have no dashes. */
const functionOf = (text) => text.replaceAll('-', '_');

/** The code as it is typed, for the name that is typed. */
const typed = () => code.value.replace(/\bfunction NAME\b/, `function ${functionOf(name.value)}`);

async function attempt(work) {
  complain('');
  say(result, '');
  if (!name.value) return complain('Give the method a name.');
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
    if (!opened && current(definition.name)) {
      throw new Failure(`${definition.name} is defined already. Choose another name, or edit that.`);
    }
    const { warning } = await call(`set_${openedKind}`, definition);
    dialog.close();
    say(find('script-done'), `${definition.name} is saved on every board.${warning ? ` Warning: ${warning}.` : ''}`);
    await load();
  });
}

function remove() {
  const { name: gone } = opened;
  dialog.close();
  key.ask(`Remove ${gone}?`, ['It is removed from every board. This cannot be undone.'], 'Remove', async () => {
    await call(`remove_${openedKind}`, { name: gone });
    say(find('script-done'), `${gone} is removed.`);
    await load();
  });
}

function complain(text) {
  say(fault, text);
  fault.hidden = text === '';
}
