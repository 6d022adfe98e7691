// The ring's key as its owner sees it: whom the ring trusts, the boards that ask to come in, and the
// owner's word for both. The key itself never leaves a board.

import { call, poll } from './wire.js';
import { called, many, pageOf } from './word.js';
import { byId, details } from './dom.js';
import { ask, choose } from './dialog.js';
import * as owner from './owner.js';
import * as revocation from './revocation.js';
import * as ring from './ring.js';

/** @typedef {{id: string, name: string, addr: string, stops?: string[]}} Request */

/** Boards that ask are looked for this often while the page is in view. */
const ASK_MS = 4000;
let state = null;
let code = null;
/** Boards of the same cluster in other rings, while this board waits for one. */
let near = [];
let waiting = false;
let isAsked = false;
/** The requests that the owner can answer here. */
let asking = [];
let changed = () => {};

export function start(onChange) {
  changed = onChange;
  setInterval(() => { if (!document.hidden) look(); }, ASK_MS);
}

/** Whoever may only read is told nothing but whom the ring trusts. */
export async function look() {
  const [next, network] = await Promise.all([
    (owner.rules() || owner.current().access === 'provisional') && poll('get_key_state'), waiting && poll('get_network_state')]);
  state = next === null ? state : next || null;
  near = network ? others(network.clusters).filter((board) => !state?.revoked.includes(board.hash)) : [];
  changed();
}

/** The other boards of this cluster that are heard on the LAN. */
function others(clusters) {
  // This board's cluster comes first. Its members have a state; boards that are only heard have none.
  const [own] = clusters;
  return (own?.nodes ?? []).filter((board) => board.state === 'unknown');
}

/** The key's name in groups, to be compared by eye. */
const grouped = (kid) => (String(kid).match(/.{1,4}/g) ?? []).join(' ');

/** What every board of the ring shows, to be compared by eye. */
export function fingerprint() {
  const of = state;
  if (!of) return '';
  const boards = many(of.members, 'board');
  if (of.fingerprint) {
    return `Fingerprint ${of.fingerprint}, ${boards}: every board should show the same.`;
  }
  return of.fingerprint_note ? `Fingerprint ${of.fingerprint_note}, ${boards}.` : '';
}

/** @returns {[waiting: Request[], refused: Request[]]} */
export const requests = () => [asking, owner.rules() ? state?.refused ?? [] : []];

/** @param {Request} board */
export const admit = (board) => (board.stops ? acceptRing(board) : accept(board));

/** Whether this board waits until another ring accepts it. */
export const isWaiting = () => waiting;

/** Whether the last findings tell of a board that waits, which may be this one. */
export const showsWaiting = () => waiting || isAsked;

/** What the owner has to decide, for the verdict. */
export function findings(node, alerts) {
  const rows = [];
  const session = owner.current();
  // A board that waits for a ring would form a second one with the boards that it accepts.
  const awaitsRing = alerts.some((alert) => alert.kind === 'board_waiting' && alert.subject);
  asking = owner.rules() && !awaitsRing ? (state?.asking ?? []).filter((board) => board.stops || !ring.nodeOf(board.id)) : [];
  isAsked = asking.length > 0;
  waiting = node.waiting_to_join === true && !isAsked;
  if (session.access === 'open') {
    rows.push(['bad', 'This ring is open: anyone who can reach it can change everything in it',
      'To close it, remove open = true from the configuration of its boards and restart them.']);
  }
  if (waiting) {
    rows.push(['warn', 'Waiting for approval', 'This board has found a ring on this network: accept it on the '
      + `page of that ring. Its id starts with ${grouped(node.hash.slice(0, 8))}.`,
    ...near.slice(0, 1).map((board) => ['Open that ring', () => location.assign(pageOf(board))])]);
    rows.push(session.claimed || session.access === 'closed' ? ['warn', 'This board can also stay a ring of its own', 'It can then keep an off-site copy for another home.', owner.rules() ? ['Stop asking…', stayApart] : ['Log in', owner.enter]]
      : ['warn', 'If this board is for another home, do not accept it', 'With a password of its own, it can keep an off-site copy of that ring.', ['Set it up for another home', owner.enter]]);
  } else if (session.access === 'provisional') {
    rows.push(['warn', 'This ring has no owner yet, so everyone on this network can read and write its keys', '']);
  }
  // One acceptance takes the whole other ring.
  const separated = asking.find((board) => board.stops);
  if (separated) {
    rows.push(['warn', `${called({ name: separated.name, hash: separated.id })} is in another ring, because a board was removed by hand`,
      `Choose Accept on the page of the ring that you want to keep. The other one is at ${separated.addr}.`,
      ['Accept', () => acceptRing(separated)], ['Refuse', () => refuse(separated)]]);
  }
  const newcomers = asking.filter((board) => !board.stops);
  for (const board of newcomers) {
    const who = { name: board.name, hash: board.id };
    rows.push(['warn', `${called(who)} asks to join`, `Its id starts with ${grouped(board.id.slice(0, 8))}, and its address is ${board.addr}.`,
      ['Accept', () => accept(board)], ['Refuse', () => refuse(board)]]);
  }
  if (newcomers.length > 1) {
    rows.push(['warn', `${many(newcomers.length, 'board')} are waiting`, '', ['Accept all', () => acceptAll(newcomers)]]);
  }
  if (!state?.code?.attempts) code = null;
  if (session.private && asking.length && code) {
    rows.push(['warn', `Join code ${code}: on the new board, run \`roundel key enter ${code}\``, 'It is valid '
      + 'for ten minutes, five attempts and one board.']);
  }
  return rows.map(([tone, title, rest, ...actions]) => ({ tone, title, text: `${title}. ${rest}`.trim(), actions }));
}

/** Asks before a change of the ring's keys, and shows its effect at once. */
const decide = (title, texts, word, work, other) => ask(title, texts, word, () => work().then(owner.look).then(look), other);

function stayApart() {
  decide('Stay a ring of its own?', ['This board no longer asks to join, and gets a new secret. Tokens and logins of the command line end.'],
    'Stop asking', () => call('confirm_cluster', {}));
}

function accept(board) {
  decide(`Let ${called({ name: board.name, hash: board.id })} in?`, [
    `Its id starts with ${grouped(board.id.slice(0, 8))}; its own page shows the same. It gets `
      + 'the same rights as the other boards. Do not accept a board that is to keep an off-site copy.',
    details(`Its whole id is ${grouped(board.id)}.`),
  ], 'Accept', () => call('accept_node', { node: board.id }).then(() => { offerRemoval(); }),
  owner.current().private && ['Make a join code', makeCode]);
}

/** @param {{id: string, name: string, stops: string[]}} board */
function acceptRing(board) {
  decide(`Keep this ring, and let ${called({ name: board.name, hash: board.id })} in?`, [
    'This ring stays as it is. The other only adds its keys and files, and gives up its password, tokens, S3 keys, scripts and settings.',
    ...(board.stops.length ? [`The backups and programs with these keys or tokens stop: ${board.stops.join(', ')}.`] : []),
  ], 'Accept', () => call('accept_node', { node: board.id }));
}

/** Asks whether a new board replaces the one that is offline. */
async function offerRemoval() {
  const [dead, other] = ((await poll('get_cluster_state'))?.cluster.nodes ?? []).filter((it) => !it.alive && it.standing === 'member');
  if (dead && !other && await choose(`Does the new board replace ${called(dead)}?`, [
    'That board is offline. If it has died and is unplugged, remove it now. Backups go on meanwhile.'], 'Remove')) {
    await call('remove_node', { node: dead.hash }).catch(() => forget(dead));
  }
}

/** @param {{id: string, name: string}[]} boards */
function acceptAll(boards) {
  decide(`Let ${many(boards.length, 'board')} in?`, [
    ...boards.map((board) => `${called({ name: board.name, hash: board.id })}, whose id starts with ${grouped(board.id.slice(0, 8))}`),
    'Each gets the same rights as the other boards.',
  ], 'Accept', () => Promise.all(boards.map((board) => call('accept_node', { node: board.id }))));
}

/** @param {string} cost What this board gives up. */
export function join(cost) {
  decide('Join the other ring?', [
    'Do this only on the board that you are adding. Then accept it on the page of the other ring.',
    cost,
    'Backups to this board stop, and no notification says so. Once it has joined, set them up again under Backups.',
  ], 'Ask', () => call('ask_to_join', {}));
}

/** @param {{kept_apart?: boolean}} health */
export function showApart(health) {
  const button = byId('key-apart');
  button.hidden = !health.kept_apart;
  button.onclick = () => ask('Report other rings again?', ['The Overview then shows how to join them.'],
    'Report', () => call('keep_apart', { undo: true }));
}

export function refuse(board) {
  decide(`Refuse ${called({ name: board.name, hash: board.id })}?`, [
    `The board whose id starts with ${grouped(board.id.slice(0, 8))} is not admitted, and the Overview no longer asks. `
      + 'If it is yours after all, you can accept it under Boards.',
  ], 'Refuse', async () => {
    // Each board hears of those that ask by itself. One that does not answer names it again.
    const others = ring.present().map((hash) => call('refuse_node', { node: board.id }, hash).catch(() => null));
    await Promise.all(others);
    return call('refuse_node', { node: board.id });
  });
}

export function forget(board) {
  decide(`Remove ${called(board)}?`, [
    'Make sure that it is powered off. The copies that it had are made again once there are enough boards. If you plug it in '
      + 'again, you have to accept it, and it brings back the files and keys that it has.',
    'Was it lost or stolen? Then say so below, so that it cannot join again.',
    'Keep its disk until this page shows no problems and you have checked your newest files. What it stored alone is '
      + 'only there, and for a while in an off-site copy or its old files.',
  ], 'Remove', () => call('remove_node', { node: board.hash }), ['It was lost or stolen…', () => revocation.revoke(board)]);
}

function makeCode() {
  decide('Make a join code?', ['The first board on which you enter it is admitted, with the same '
    + 'rights as the other boards. An earlier code stops working.'], 'Make', async () => {
    const made = await call('make_join_code', {});
    state = await call('get_key_state', {});
    code = made.code;
  });
}
