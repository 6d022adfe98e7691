// The hardware of a board with the SD card image: its power and its disks.

import { Failure, call, poll } from './wire.js';
import { bytes, called, make } from './word.js';
import { button, explained, render } from './dom.js';
import { ask, edit, reveal } from './dialog.js';
import * as owner from './owner.js';
import * as software from './software.js';

/**
 * @typedef {{hash: string, name: string, alive: boolean}} Board
 * @typedef {{id: string, bytes: number, modified_ms: number, kind?: string, board?: string}} OldStore
 * @typedef {object} Disk
 * @property {string} id
 * @property {string} name
 * @property {string} model
 * @property {number} bytes
 * @property {boolean} boot
 * @property {boolean} in_use
 * @property {{kind: string, label: string, bytes: number}[]} volumes
 * @property {OldStore[]} old_stores
 * @typedef {object} Report The result of `get_machine`.
 * @property {?string} model
 * @property {?string} host_name
 * @property {string[]} macs
 * @property {?number} temperature_c
 * @property {import('./software.js').Software} [software]
 * @property {boolean} has_led
 * @property {{disks: Disk[], task: ?{state: string, text: string}, state?: string}} storage
 */

/** @type {Record<string, string>} */
const FILE_SYSTEMS = { '': 'unknown data', vfat: 'FAT', exfat: 'exFAT', ntfs: 'NTFS', apfs: 'APFS', hfsplus: 'HFS+' };
/** @type {Record<string, string>} */
const TASK_STYLES = { running: 'quiet', done: 'done', failed: 'fault' };
/** @type {Record<string, string>} */
const STORE_NOTES = {
  twin: 'It is a copy of this board’s store.',
  pending: 'This board takes it over once it is in that store’s ring.',
  taken: 'This board has taken it over.',
};
/** @type {Record<string, string>} */
const DISK_NOTES = { failing: ' It is failing: plug in a new disk, and choose Erase and use for that.', missing: ' It cannot be read now.' };

const MOVE_STEPS = 'Plug it into that board, leave any old one attached, and choose this button again. The files then move to it.';
const MOVE_BY_HAND = 'Stop roundel on that board, copy its data directory to the new disk, and start it with the copy.';

/** @type {Map<string, {board: Board, report: Report}>} */
const machines = new Map();

/**
 * Fetches a board's report. A board that does not answer keeps its last one.
 * @param {Board} board
 */
export async function load(board) {
  const report = await poll('get_machine', board.hash);
  if (report?.storage) machines.set(board.hash, { board, report });
}

/**
 * Returns the disk that a board should use instead of its SD card, preferring a blank one.
 * @param {Report} report
 */
function spareOf({ storage: { disks } }) {
  const spare = disks.some((it) => it.in_use && !it.boot) ? [] : disks.filter((it) => !it.boot && it.old_stores.length === 0);
  return spare.sort((a, b) => a.volumes.length - b.volumes.length || b.bytes - a.bytes)[0];
}

/** @param {Board} board */
export async function useSpareDisk(board) {
  await load(board);
  const report = machines.get(board.hash)?.report;
  const disk = report && spareOf(report);
  if (disk) erase(board, disk, report.storage.state ?? 'working');
}

/**
 * Offers a new disk of a board whose own has failed, or says how to get one.
 * @param {Board} board
 * @param {boolean} isWorn Its disk still works, and only needs a successor.
 * @param {string} purchase Says which disk to buy.
 */
export async function replaceDisk(board, isWorn = false, purchase = '') {
  await load(board);
  const { disks = [], state = 'working' } = machines.get(board.hash)?.report.storage ?? {};
  const spare = disks.find((it) => !it.boot && !it.in_use && it.old_stores.length === 0);
  const steps = ['Check the cable and the power of its disk, plug it in again, and restart the board if this stays for two minutes.',
    'If the disk is broken, keep it. Plug a new one into that board, and choose this button again.'];
  if (isWorn && spare) erase(board, spare, state);
  else if (isWorn) reveal(`Give ${called(board)} a new disk`, [purchase, machines.has(board.hash) ? MOVE_STEPS : MOVE_BY_HAND].filter(Boolean));
  else if (!spare) reveal(`Fix the disk of ${called(board)}`, steps);
  else ask(`Fix the disk of ${called(board)}`, [steps[0], `If the disk is broken, keep it, and use ${spare.name} (${describe(spare)}) instead.`], 'Use the new disk', () => { setTimeout(() => erase(board, spare, state)); });
}

/** @returns {[isDone: boolean, title: string, text: string, ...import('./dom.js').Action][]} A step of the set-up for each board with a disk. */
export const diskSteps = () => [...machines.values()].sort((a, b) => called(a.board).localeCompare(called(b.board))).flatMap(({ board, report }) => {
  const { disks, task, state = 'working' } = report.storage;
  const [spare, isRunning] = [state === 'working' && spareOf(report), task?.state === 'running'];
  const text = task && task.state !== 'done' ? sentence(task.text) : 'Otherwise its files stay on the SD card, which is small and wears out.';
  if (!spare && !disks.some((it) => it.in_use && !it.boot)) return [];
  return [[!spare, `Use the disk of ${called(board)}`, text, isRunning ? '' : 'Erase and use…', () => useSpareDisk(board)]];
});

/** @param {string} text */
const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;

/** @param {Board[]} boards The boards in view. The reports of the others are dropped. */
export function keepOnly(boards) {
  for (const hash of machines.keys()) if (!boards.some((it) => it.hash === hash)) machines.delete(hash);
}

/**
 * Shows a board's hardware in an element, or hides that if there is no report.
 * @param {HTMLElement} card
 * @param {Board} board
 * @param {boolean} isAlone Whether the ring has only one board.
 */
export function fill(card, board, isAlone) {
  const report = machines.get(board.hash)?.report;
  card.hidden = !report || !board.alive;
  if (!report) return;
  if (!card.firstChild) card.append(make('p', { class: 'quiet' }), make('ul', { class: 'disks' }), make('div'), make('div', { role: 'status' }));
  const [hardware, list, age, status] = card.children;
  const { disks, task, state = 'working' } = report.storage;
  const isOwner = owner.rules();
  const mayChange = isOwner && task?.state !== 'running';
  render(age, report.software ?? null, () => [report.software ? software.ageOf(report.software) : null]);
  const facts = [report.model, report.host_name, ...report.macs, report.temperature_c !== null && `${report.temperature_c} °C`];
  render(hardware, facts, () => [facts.filter(Boolean).join(' · ')]);
  render(list, [disks, state, mayChange, isAlone], () => disks.flatMap((disk) => [
    row(disk.name, `${describe(disk)}. ${contents(disk)}${(disk.in_use && DISK_NOTES[state]) || ''}`, mayChange && !disk.boot && !disk.in_use
      ? [button('Erase and use…', () => erase(board, disk, state), null, `Erase and use ${disk.name}`)] : []),
    ...disk.old_stores.map((store) => row(`Old store on ${disk.name}`, `${summary(store)}. ${STORE_NOTES[store.kind ?? ''] ?? ''}`.trim(), mayChange
      ? [button('Continue with it…', () => resume(board, store, isAlone || state !== 'working' || store.kind === 'twin')),
        button('Delete…', () => remove(board, store))] : [])),
  ]));
  render(status, [task, isOwner], () => [
    task && make('p', { class: TASK_STYLES[task.state] }, sentence(task.text)),
    !isOwner && make('p', { class: 'quiet' }, 'Log in as the owner to set up a disk or to restart this board.')]);
}

/** @type {(title: string, text: string, buttons: HTMLElement[]) => HTMLElement} */
const row = (title, text, buttons) => make('li', {}, make('div', {}, make('b', {}, title), make('p', { class: 'quiet' }, text)), ...buttons);

/** @type {(disk: Disk) => string} */
const describe = (disk) => [disk.model, bytes(disk.bytes)].filter(Boolean).join(', ');

/** @type {(store: OldStore) => string} */
const summary = (store) => store.kind === 'damaged' ? 'It is damaged, and its size is unknown'
  : `${bytes(store.bytes)}, last written${store.board ? ` by ${store.board}` : ''} on ${new Date(store.modified_ms).toLocaleString([], { dateStyle: 'medium', timeStyle: 'short' })}`;

/**
 * @param {Disk} disk
 * @returns {string}
 */
function contents(disk) {
  if (disk.boot) return disk.in_use ? 'It holds the system and this board’s data.' : 'It holds the system.';
  if (disk.in_use) return 'It holds this board’s data.';
  const volumes = disk.volumes.map((it) => `${FILE_SYSTEMS[it.kind] ?? it.kind}${it.label && ` “${it.label}”`} (${bytes(it.bytes)})`);
  if (disk.old_stores.length) volumes.push('with an old store of roundel');
  return volumes.length ? `It holds ${volumes.join(', ')}.` : 'It seems to be blank. If it ever held your data, a computer may still find that.';
}

/**
 * Returns what the owner can do with the hardware of a board that is online.
 * @param {Board} board
 * @returns {import('./dom.js').Action[]}
 */
export function actionsOf(board) {
  const [name, report] = [called(board), machines.get(board.hash)?.report];
  if (!report) return [];
  /** @type {(word: string, text: string, method: string) => import('./dom.js').Action} */
  const power = (word, text, method) => [`${word}…`, () => ask(`${word} ${name}?`, [text], word, () => call(method, {}, board.hash))];
  /** @type {import('./dom.js').Action} */
  const blink = ['Blink', () => call('blink_machine', {}, board.hash).then(
    () => reveal(`${name} is blinking`, ['For half a minute, its LED flashes three times and then pauses.']),
    (error) => reveal(`${name} cannot blink`, explained(error)))];
  return [...report.has_led ? [blink] : [], power('Restart', 'It is offline for about a minute.', 'restart_machine'),
    power('Shut down', 'Wait half a minute before you unplug it. To start it again, disconnect its power and connect it again.', 'shut_down_machine'),
    ...report.software ? software.actionsOf(board, report.software) : []];
}

/**
 * @param {Board} board
 * @param {Disk} disk
 * @param {string} state Of the board's own store.
 */
function erase(board, disk, state) {
  const next = state === 'missing' ? 'then starts empty on it, because its own disk is missing. Only other boards can refill it' : 'then moves its data to it';
  const hasOldStore = machines.get(board.hash)?.report.storage.disks.some((it) => it.id !== disk.id && it.old_stores.length > 0);
  const hint = `${describe(disk)}. ${contents(disk)} ${called(board)} ${next}. It restarts, so you may have to log in again.`
    + (hasOldStore ? ' An old store is not moved: if you want its files, first choose Continue with it.' : '');
  edit({
    title: `Erase everything on ${disk.name} of ${called(board)} for good?`,
    word: 'Erase and use',
    fields: [{ name: 'disk', label: `Type ${disk.name} to confirm`, hint }],
    submit: (values) => call('erase_disk', { disk: disk.id, name: values.disk }, board.hash),
  });
}

/**
 * @param {Board} board
 * @param {OldStore} store
 * @param {boolean} isSwitch Whether the board switches to the store. Otherwise it takes over its content.
 */
function resume(board, store, isSwitch) {
  const submit = () => call('use_old_store', { store: store.id }, board.hash);
  const repair = 'A damaged file system is repaired first, unless the disk has read errors.';
  if (!isSwitch) {
    ask('Take over the old store?', [`${summary(store)}. If it is of this ring, ${called(board)} takes the keys and files that the ring lacks and has not removed.`,
      `The old store is kept. ${repair}`], 'Take over', submit);
    return;
  }
  ask('Continue with the old store?', [`${called(board)} gets back the keys and files of this store: ${summary(store)}.`,
    `What the board holds now is kept, as an old store. ${repair}`], 'Continue', submit);
}

/**
 * @param {Board} board
 * @param {OldStore} store
 */
function remove(board, store) {
  const hint = `${summary(store)}. It may be the only copy of its keys and files, so check under Files that nothing is missing.`;
  edit({
    title: 'Delete the old store?',
    word: 'Delete',
    fields: [{ name: 'word', label: 'Type delete to confirm', hint }],
    submit: ({ word }) => {
      if (word.trim().toLowerCase() !== 'delete') throw new Failure('Type delete to confirm. Nothing was deleted.');
      return call('delete_old_store', { store: store.id }, board.hash);
    },
  });
}
