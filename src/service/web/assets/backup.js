// The bucket as a file and back: a line for each item, as `roundel export` writes them.

import { Failure, callText, elementsOf, membersOf } from './wire.js';
import * as owner from './owner.js';
import * as key from './key.js';
import { find, many, say } from './word.js';

const PAGE_ITEMS = 100;
/** Items that are on their way to the ring at once. */
const AT_ONCE = 8;
const done = find('bucket-done');
let changed = () => {};

export function start(onChange) {
  changed = onChange;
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

async function save() {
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
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob(lines, { type: 'application/jsonl' }));
  link.download = `roundel-${new Date().toISOString().slice(0, 10)}.jsonl`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
  say(done, `${many(lines.length, 'item')} in ${link.download}.`
    + `${whole ? '' : ' A board is absent, so some may be missing: plug it in and save again.'}`);
}

/** Asks before anything of the file is stored. */
async function read(file) {
  const text = await file.text();
  const items = [];
  for (const [at, line] of text.split(/\r?\n/).entries()) {
    if (line.trim() !== '') items.push(paramsOf(line, at + 1));
  }
  if (items.length === 0) throw new Failure(`${file.name} has no items in it. Choose a file that was saved here.`, 0);
  key.ask('Restore this backup?', [`${file.name} has ${many(items.length, 'item')}. What is stored under the `
    + 'same keys now is replaced by them; everything else stays.'], 'Restore', () => store(items));
}

/** What is asked of the ring for a line; values stay as they are written. */
function paramsOf(line, number) {
  try {
    const item = membersOf(line);
    JSON.parse(line);
    const name = item.value_base64 === undefined ? 'value' : 'value_base64';
    const expiry = item.ttl_s === undefined ? '' : `,"ttl_s":${item.ttl_s}`;
    if (item.key !== undefined && item[name] !== undefined) return `{"key":${item.key},"${name}":${item[name]}${expiry}}`;
  } catch {
    // It is no JSON: the same is said of it as of a line without key or value.
  }
  throw new Failure(`Line ${number} is no item, so nothing was restored. Choose a file that was saved here or by `
    + 'roundel export.', 0);
}

async function store(items) {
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
    throw new Failure(`${stored} of ${items.length} are restored. ${error.message} Restoring again goes on.`, 0);
  }
  changed(`${many(stored, 'item')} restored.`);
}
