// The ring as a file and back, as `roundel export --all` writes it (cli/backup.rs).

import { Failure, callText, elementsOf, membersOf, poll } from './wire.js';
import * as owner from './owner.js';
import { download } from './dom.js';
import { ask } from './dialog.js';
import { ABOUT } from './run.js';
import { bytes, find, many, say } from './word.js';

const PAGE_ITEMS = 100;
/** Items that are on their way to the ring at once. */
const AT_ONCE = 8;
const MEMBERS = ['key', 'value', 'value_base64', 'type', 'version', 'ttl_s', 'expires_ms', 'locked'];
const done = find('backup-done');

export function start() {
  find('backup-save').addEventListener('click', () => attempt(save));
  find('backup-load').addEventListener('click', () => find('backup-file').click());
  find('backup-file').addEventListener('change', (event) => {
    const [file] = event.target.files;
    if (file) attempt(() => read(file));
    event.target.value = '';
  });
}

/** Who may not write restores nothing. */
export function show() {
  find('backup-load').hidden = !owner.writes();
  find('backup-save').hidden = owner.isRestricted();
}

async function attempt(work) {
  const buttons = [find('backup-save'), find('backup-load')];
  for (const button of buttons) button.disabled = true;
  try {
    await work();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    say(done, error.message);
  } finally {
    for (const button of buttons) button.disabled = false;
  }
}

/**
 * The program as `set_program` takes it. Adds to `omitted` what it lacks.
 * @param {string[]} omitted
 * @returns {Promise<string>}
 */
async function programOf(omitted) {
  if (!owner.rules()) {
    omitted.push('scripts, timers, triggers and devices (log in as the owner to save them)');
    return '{}';
  }
  const isSecure = location.protocol === 'https:' || /^(localhost|127\.[\d.]+|\[::1])$/.test(location.hostname);
  const { program, unreadable, older, ...lists } = membersOf(await callText(isSecure ? 'export_program' : 'get_program'));
  if (unreadable !== '0') omitted.push(`${unreadable} definitions that need newer software`);
  if (program) return program;
  if (lists.devices.includes('…')) omitted.push('the secrets of devices (open this page over https to save them)');
  const own = (entry) => objectOf(Object.entries(membersOf(entry)).filter(([name]) => !ABOUT.includes(name)));
  return objectOf(Object.entries(lists).map(([name, it]) => [name, it[0] === '[' ? `[${elementsOf(it).map(own)}]` : it]));
}

/** @type {(members: string[][]) => string} */
const objectOf = (members) => `{${members.map(([name, text]) => `${JSON.stringify(name)}:${text}`)}}`;

async function save() {
  const omitted = ['locks and the keys attached to them',
    "the cluster key, tokens, webhooks, the owner's password, and boards' settings and labels",
    'pending delays, the message log and the script log', 'S3 keys, sites and the council', 'notifications and an imported certificate'];
  const files = await poll('get_file_state');
  if (files === null || files.bytes > 0) omitted.unshift(`${files ? `${bytes(files.bytes)} of` : 'any'} files (copy them with roundel cp -r)`);
  const program = (await programOf(omitted)).replace(/[\r\n]+/g, ' ');
  const created = new Date().toISOString();
  const lines = [];
  let after = null;
  let whole = true;
  do {
    const params = after === null ? { limit: PAGE_ITEMS } : { limit: PAGE_ITEMS, after };
    const page = membersOf(await callText('scan_items', params));
    // Restored, a lock would have no holder.
    const items = elementsOf(page.items).filter((item) => membersOf(item).locked !== 'true');
    // A line end can stand between the parts of a value only, where a blank means the same.
    lines.push(...items.map((item) => `${item.replace(/[\r\n]+/g, ' ')}\n`));
    whole = whole && page.degraded !== 'true';
    after = JSON.parse(page.next);
    say(done, `${many(lines.length, 'item')} read …`);
  } while (after !== null);
  const header = `{"backup":1,"created":"${created}","omitted":${JSON.stringify(omitted)},"program":${program}}\n`;
  const trailer = `{"end":${lines.length},"complete":${whole}}\n`;
  const name = `roundel-${created.slice(0, 10)}${whole ? '' : '-incomplete'}.jsonl`;
  download(name, new Blob([header, ...lines, trailer], { type: 'application/jsonl' }));
  say(done, `${contents(lines, program)} in ${name}.`
    + `${whole ? '' : ' A board is offline, so some may be missing: plug it in and save again.'}`
    + `${program.includes('"devices":[{') ? ' Keep it private: devices may have passwords.' : ''}`
    + ` Not included: ${omitted.join('; ')}.`);
}

/** @type {(items: string[], program: string) => string} */
function contents(items, program) {
  const count = Object.values(JSON.parse(program)).filter(Array.isArray).flat().length;
  return `${many(items.length, 'item')}${count ? ` and ${many(count, 'definition')}` : ''}`;
}

/** Asks before anything of the file is stored. */
async function read(file) {
  const text = await file.text();
  const items = [];
  const unknown = new Set();
  let header = null;
  let trailer = null;
  let expired = 0;
  for (const [at, line] of text.split(/\r?\n/).entries()) {
    const members = frameOf(line);
    if (members.backup === '1' && !header) header = members;
    else if (members.end) trailer = members;
    else if (hasExpired(line)) expired += 1;
    else if (line.trim() !== '') items.push(paramsOf(line, at + 1, header ? ',"triggers":false' : '', unknown));
  }
  if (items.length + expired === 0 && !header) throw new Failure(`${file.name} has no items in it. Choose a file that was saved here.`, 0);
  const program = header?.program ?? '{}';
  const texts = [`${file.name} has ${contents(items, program)}. What is stored under the `
    + 'same keys and names now is replaced by them; everything else stays.'];
  if (expired > 0) texts.push(`It also has ${many(expired, 'expired item')}, which will not be restored.`);
  if (unknown.size > 0) texts.push(`These members are unknown, and are left out: ${[...unknown].slice(0, 10).join(', ')}.`);
  if (header && trailer?.complete !== 'true') texts.push('This backup is incomplete: items may be missing.');
  ask('Restore this backup?', texts, 'Restore', () => store(items, program));
}

/**
 * The members of a backup's first or last line; none for any other.
 * @param {string} line
 */
function frameOf(line) {
  try {
    return 'key' in JSON.parse(line) ? {} : membersOf(line);
  } catch {
    return {};
  }
}

/** @param {string} line */
function hasExpired(line) {
  try {
    return (JSON.parse(line).expires_ms ?? Infinity) <= Date.now() + 1000;
  } catch {
    return false;
  }
}

/**
 * Defines what runs by itself last, and devices one by one. Returns why devices were left out.
 * @param {string} program
 * @returns {Promise<string>}
 */
async function define(program) {
  const { devices = '[]', timers, triggers, routes, methods, aliases, zone } = membersOf(program);
  const set = async (lists) => {
    const given = Object.entries(lists).filter(([, it]) => it && it !== '[]');
    if (given.length > 0) await callText('set_program', objectOf(given));
  };
  let refused = '';
  await set({ methods, aliases, zone });
  for (const device of elementsOf(devices)) {
    await callText('set_device', device).catch((error) => { refused += ` A device is left out. ${error.message}`; });
  }
  await set({ timers, triggers, routes });
  return refused;
}

/** What is asked of the ring for a line; values stay as they are written. */
function paramsOf(line, number, more, unknown) {
  try {
    const item = membersOf(line);
    for (const member of Object.keys(JSON.parse(line))) if (!MEMBERS.includes(member)) unknown.add(member);
    const name = item.value_base64 === undefined ? 'value' : 'value_base64';
    const ttlS = item.expires_ms === undefined ? item.ttl_s : Math.ceil((JSON.parse(item.expires_ms) - Date.now()) / 1000);
    const expiry = ttlS === undefined ? '' : `,"ttl_s":${ttlS}`;
    const type = item.type === undefined ? '' : `,"type":${item.type}`;
    if (item.key !== undefined && item[name] !== undefined) return `{"key":${item.key},"${name}":${item[name]}${type}${expiry}${more}}`;
  } catch {
    // It is no JSON: the same is said of it as of a line without key or value.
  }
  throw new Failure(`Line ${number} is not a valid item, so nothing was restored. Choose a file that was saved here or by `
    + 'roundel export.', 0);
}

async function store(items, program) {
  const waiting = [...items];
  let stored = 0;
  const worker = async () => {
    for (let item = waiting.shift(); item; item = waiting.shift()) {
      await callText('put', item);
      stored += 1;
    }
  };
  try {
    await Promise.all(Array.from({ length: AT_ONCE }, worker));
  } catch (error) {
    waiting.length = 0;
    if (!(error instanceof Failure)) throw error;
    throw new Failure(`${stored} of ${items.length} are restored. ${error.message} Restore the file again to finish.`, 0);
  }
  const refused = await define(program).catch((error) => {
    throw new Failure(`The items are restored, but not the scripts. ${error.message}`, 0);
  });
  say(done, `${contents(items, program)} restored.${refused}`);
}
