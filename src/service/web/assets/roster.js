// The list under Boards: the present, waiting, refused and former boards, each with its state and one menu.

import { call, poll } from './wire.js';
import { bytes, called, icon, labels, make, physical, plainState, short, standingOf } from './word.js';
import { button, byId, render } from './dom.js';
import { edit } from './dialog.js';
import { menu } from './menu.js';
import { ERASURES, confirmErasure, eraseFormer } from './erasure.js';
import { confirmRetirement } from './retirement.js';
import * as key from './key.js';
import * as machine from './machine.js';
import * as owner from './owner.js';
import * as revocation from './revocation.js';

/**
 * @typedef {import('./dom.js').Action} Action
 * @typedef {import('./erasure.js').Former} Former
 * @typedef {{hash: string, name: string, alive: boolean, standing?: string, addr?: ?string, port?: number}} Member
 * @typedef {object} Row
 * @property {Member} board
 * @property {{word: string, shape: string, tone: string}} standing
 * @property {string} note
 * @property {Action[]} actions
 */

/** @type {Former[]} Known only to the owner. */
let former = [];
/** @type {Map<string, HTMLElement>} A row keeps its element, and with it the focus and an open menu. */
const elements = new Map();

export async function load() {
  former = owner.rules() ? (await poll('get_former_nodes'))?.nodes ?? former : [];
}

/** @param {Member} board */
const rename = (board) => edit({
  title: `Label for ${board.name}`,
  fields: [{ name: 'label', label: 'Label', value: labels.get(board.hash), isOptional: true, hint: 'Any text, such as the room. Its name on the network stays the same.' }],
  submit: ({ label }) => call('set_label', { node: board.hash, label }),
});

/**
 * @param {Member} board
 * @param {Member[]} members
 * @param {string} self
 * @returns {Row}
 */
function memberRow(board, members, self) {
  const [isSelf, isMember] = [board.hash === self, members.includes(board)];
  /** @type {(Action | false)[]} */
  const actions = [isMember && ['Label…', () => rename(board)], ...board.alive ? machine.actionsOf(board) : [],
    board.alive && isMember && members.length > 1 && board.standing !== 'leaving' && ['Retire…', () => confirmRetirement(board, self)],
    board.alive && ['Erase…', () => confirmErasure(isSelf ? undefined : board.hash)],
    !board.alive && ['Remove…', () => key.forget(board)], !board.alive && ['Lost or stolen…', () => revocation.revoke(board)]];
  const standing = standingOf(board);
  return {
    board, standing: { ...standing, word: plainState(standing.word) }, actions: actions.filter((it) => it !== false),
    note: [board.addr, isSelf && 'this board'].filter(Boolean).join(' · '),
  };
}

/**
 * A former member that asks to join keeps its warning and its menu, because it has the files and the ring's secret.
 * @param {import('./key.js').Request} request
 * @param {boolean} isRefused
 * @param {Row} [before] Its row as a former board.
 * @returns {Row}
 */
function requestRow(request, isRefused, before) {
  /** @type {Action[]} */
  const actions = [['Accept…', () => key.admit(request)], ['Refuse…', () => key.refuse(request)]];
  const note = before ? 'It was in your ring, so it may still have your files, and can reach the ring’s. If it is not in your hands, choose Lost or stolen.' : '';
  return {
    board: { hash: request.id, name: request.name, alive: false }, actions: [...actions.slice(0, isRefused ? 1 : 2), ...before?.actions ?? []],
    standing: isRefused ? { word: 'refused', shape: 'square', tone: note ? 'warn' : 'quiet' } : { word: 'asks to join', shape: 'triangle', tone: 'warn' },
    note: [request.addr, `id ${short(request.id)}`, note].filter(Boolean).join(' · '),
  };
}

/**
 * @param {Former} it
 * @param {Member[]} members
 * @returns {Row}
 */
function formerRow(it, members) {
  const board = { hash: it.id, name: it.name ?? '', alive: false };
  const [isRevoked, successor] = [it.state === 'revoked', members.find((other) => other.addr === it.addr && other.port === it.port)];
  const erasure = it.erasure && ERASURES[it.erasure];
  const files = isRevoked ? 'It cannot join again. Whoever has it can read the files on it.'
    : successor ? `${called(successor)} has its address now. If its disk is no longer in use, that may still have your files.`
      : it.has_left ? 'It still has your files, so erase it before you give it away.' : 'Its disk may still have your files.';
  /** @type {(Action | false)[]} */
  const actions = [!erasure && !successor && ['Erase…', () => eraseFormer(it)], !isRevoked && ['Lost or stolen…', () => revocation.revoke(board)]];
  return {
    board, actions: actions.filter((action) => action !== false), note: `id ${short(it.id)} · ${erasure ? erasure.text : files}`,
    standing: erasure || { word: isRevoked ? 'revoked' : it.has_left ? 'retired' : 'removed', shape: 'wedge', tone: isRevoked ? 'quiet' : 'warn' },
  };
}

/**
 * @param {Member[]} shown The members in view, and this board.
 * @param {Member[]} members
 * @param {string} self
 * @param {(hash: string) => any} statsOf
 */
export function show(shown, members, self, statsOf) {
  machine.keepOnly(shown);
  /** @type {(rows: Row[]) => Row[]} */
  const sorted = (rows) => rows.sort((a, b) => called(a.board).localeCompare(called(b.board)));
  const [waiting, refused] = key.requests();
  const present = physical(shown).map((it) => memberRow(it, members, self));
  const past = former.filter((it) => members.length > 0 && !members.some(({ hash }) => hash === it.id)).map((it) => formerRow(it, members));
  /** @type {(requests: typeof waiting, isRefused: boolean) => Row[]} A board's last request outlasts the start of its erasure. */
  const asking = (requests, isRefused) => requests.filter((it) => !former.some(({ id, erasure }) => id === it.id && erasure))
    .map((it) => requestRow(it, isRefused, past.find((row) => row.board.hash === it.id)));
  const groups = [asking(waiting, false), present, asking(refused, true), past];
  // A removed board that asks to join again is listed once.
  const rows = groups.flatMap(sorted).filter((row, at, all) => all.findIndex((it) => it.board.hash === row.board.hash) === at);
  const items = rows.map((row) => fill(row, members.length <= 1, row.board.alive ? statsOf(row.board.hash) : undefined));
  for (const [hash, element] of elements) if (!items.includes(element)) elements.delete(hash);
  render(byId('machines'), rows.map((it) => it.board.hash), () => items);
}

/**
 * @param {Row} row
 * @param {boolean} isAlone
 * @param {any} stats
 */
function fill({ board, standing: { word, shape, tone }, note, actions }, isAlone, stats) {
  const element = elements.get(board.hash) ?? make('li', { 'data-board': board.hash }, ...['title', 'room', 'choices', 'hardware'].map((name) => make('div', { class: name })));
  elements.set(board.hash, element);
  const [[title, room, choices, hardware], name] = [element.children, called(board)];
  const { store_disk_bytes: used, store_free_bytes: free } = stats?.counters ?? {};
  render(title, [name, word, tone, note], () => [make('h3', {}, name), make('span', { class: 'state' }, icon(shape, tone), word), make('p', { class: 'quiet' }, note)]);
  render(room, [name, used, free], () => (free === undefined ? [] : [make('progress', { value: used / (used + free) || 0, 'aria-label': `Room used on ${name}` }),
    make('p', { class: 'quiet' }, `${bytes(used)} used · ${bytes(free)} free`)]));
  const allowed = owner.rules() ? actions : [];
  // The buttons outlive this call, so they look their action up when they are pressed.
  element.actions = new Map(allowed);
  render(choices, [name, allowed], () => [allowed.length > 0 && menu(`Actions for ${name}`,
    allowed.map(([label]) => button(label, () => element.actions.get(label)(), 'plain', `${label.replace('…', '')} ${name}`)))]);
  machine.fill(hardware, board, isAlone);
  return element;
}
