// The ring's key as its owner sees it: whom the ring trusts, the boards that ask to come in, and the
// owner's word for both. The key itself never leaves a board.

import { Failure, call } from './wire.js';
import * as ring from './ring.js';
import { called, find, make, many, say } from './word.js';

/** Boards that ask are looked for this often while the page is in view. */
const ASK_MS = 4000;
const banner = find('banner');
const sure = find('sure');
let session = { may: 'read', access: 'keyed', unknown: true };
let state = null;
let shown = null;
let code = null;
/** Boards of the same cluster in other rings, while this board is alone. */
let near = [];
let run = async () => {};

export function start() {
  find('sure-cancel').addEventListener('click', () => sure.close());
  find('sure-form').addEventListener('submit', go);
  setInterval(() => { if (!document.hidden) look(); }, ASK_MS);
}

/** Who reads, and how far the ring keeps strangers out. */
export function show(next) {
  session = next;
  look();
  paint();
}

/** Whoever may only read is told nothing but whom the ring trusts. */
async function look() {
  if (session.may !== 'admin' && session.access !== 'provisional') {
    state = null;
    return paint();
  }
  try {
    state = await call('get_key_state', {});
    near = session.may === 'admin' && ring.present().length === 0 ? await others() : [];
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
  }
  return paint();
}

/** The other boards of this cluster that are heard on the LAN. */
async function others() {
  const { clusters } = await call('get_network_state', {});
  const own = clusters.find((cluster) => cluster.name === ring.clusterName());
  // What is heard has no names.
  return (own?.nodes ?? []).filter((board) => board.hash !== session.fingerprint && !ring.nodeOf(board.hash));
}

/** The key's name in groups, to be compared by eye. */
const grouped = (kid) => (String(kid).match(/.{1,4}/g) ?? []).join(' ');

/** What every board of the ring shows, to be compared by eye. */
function seen(of) {
  if (!of) return '';
  const boards = many(of.members, 'board');
  if (of.fingerprint) {
    return ` Fingerprint ${of.fingerprint}, ${boards}: compare on every board, then confirm.`;
  }
  return of.fingerprint_note ? ` Fingerprint ${of.fingerprint_note}, ${boards}.` : ` ${boards}.`;
}

export function paint() {
  const rows = [];
  const asking = (state?.asking ?? []).filter((board) => !ring.nodeOf(board.id));
  const owner = session.may === 'admin';
  if (session.access === 'open') {
    rows.push(['bad', 'This ring is open: anyone who can reach it can change everything in it. To '
      + 'close it, remove open = true from the configuration of its boards and restart them.']);
  }
  if (session.access === 'provisional') {
    rows.push(['warn', `This ring trusts everyone on this LAN until you confirm it.${seen(state)}`,
      owner && state ? ['Confirm this ring', () => confirm(state)] : null]);
  }
  if (owner && near.length && asking.length === 0) {
    const names = near.slice(0, 3).map(called).join(', ');
    rows.push(session.access === 'keyed'
      ? ['warn', `This board is alone and has its own cluster key. Boards of another ring on this LAN: ${names}.`, ['Join them', join]]
      : ['warn', `This board is waiting to join the ring of ${names}: accept it on the page of that ring.`]);
  }
  for (const board of owner ? asking : []) {
    const who = { name: board.name, hash: board.id };
    rows.push(['warn', `${called(who)} asks to join: ${grouped(board.id)}, at ${board.addr}.`,
      ['Accept', () => accept(board)], ['Refuse', () => refuse(board)]]);
  }
  for (const board of owner ? ring.absent().slice(0, 3) : []) {
    rows.push(['warn', `${called(board)} is offline. Plug it in again, or remove it `
      + 'if it will not come back.', ['Remove it', () => forget(board)]]);
  }
  if (!state?.code?.attempts) code = null;
  if (owner && session.private && asking.length) {
    rows.push(['warn', code ? `Join code ${code}: on the new board, roundel key enter ${code}. It is valid `
      + 'for ten minutes, five attempts and one board.' : 'You can also admit a board with a join code.',
    ['Make a join code', makeCode]]);
  }
  const key = JSON.stringify(rows);
  // What the document says stands until the session is known.
  if (key === shown || session.unknown) return;
  shown = key;
  banner.hidden = rows.length === 0;
  banner.replaceChildren(...rows.map(([tone, text, ...acts]) => {
    const row = make('div', { 'data-tone': tone }, make('p', {}, text));
    for (const [at, [word, run]] of acts.filter(Boolean).entries()) {
      const button = make('button', { type: 'button', class: at === 0 ? 'strong' : null }, word);
      button.addEventListener('click', run);
      row.append(button);
    }
    return row;
  }));
}

function confirm({ fingerprint, members }) {
  const boards = many(members, 'board');
  ask('Confirm this ring?', [
    (fingerprint ? `Its fingerprint is ${fingerprint} and it has ${boards}. Each of your boards `
      + 'should show the same' : `It has ${boards} and no fingerprint yet`)
      + '; if you do not know one of the boards, revoke it first (roundel key revoke).',
    'The boards get a new cluster key. Clients without credentials can then only read, and new '
      + 'boards need your approval.',
  ], 'Confirm', () => call('confirm_cluster', fingerprint ? { fingerprint } : {}));
}

/** Its first owner has come: the ring gets a key. Where that fails the page goes on offering it. */
export async function close() {
  if (session.access !== 'provisional') return;
  try {
    state = await call('confirm_cluster', {});
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
  }
  paint();
}

function accept(board) {
  ask(`Let ${called({ name: board.name, hash: board.id })} in?`, [
    `Its id is ${grouped(board.id)}; its console and its own page show the same. It gets the `
      + 'cluster key and the same rights as the other boards.',
    'Boards that it has paired with are admitted too. Check the list of boards afterwards.',
  ], 'Accept', () => call('accept_node', { node: board.id }));
}

function join() {
  ask('Join the other ring?', [
    'This board drops its cluster key and asks to join. Accept it on the page of the other ring, which '
      + 'keeps its password and its cluster key.',
    'Data stored here is kept. Until the board is accepted, anyone on this LAN can write to this board.',
  ], 'Ask', () => call('ask_to_join', {}));
}

function refuse(board) {
  ask(`Refuse ${called({ name: board.name, hash: board.id })}?`, [
    `The board with the id ${grouped(board.id)} is not admitted. Its request is hidden until the `
      + 'boards of the ring restart.',
  ], 'Refuse', async () => {
    // Each board hears of those that ask by itself. One that does not answer names it again.
    const others = ring.present().map((hash) => call('refuse_node', { node: board.id }, hash).catch(() => null));
    await Promise.all(others);
    return call('refuse_node', { node: board.id });
  });
}

function forget(board) {
  ask(`Remove ${called(board)}?`, [
    'Make sure that it is powered off. The other boards restore its replicas. If you plug it in '
      + 'again, it joins as a new board.',
  ], 'Remove', async () => {
    await call('remove_node', { node: board.hash });
    return call('get_key_state', {});
  });
}

function makeCode() {
  ask('Make a join code?', ['The first board on which you enter it is admitted, with the same '
    + 'rights as the other boards. An earlier code stops working.'], 'Make', async () => {
    ({ code } = await call('make_join_code', {}));
    return call('get_key_state', {});
  });
}

/** A question before something is done; what that answers may be a new state of the keys. */
export function ask(title, texts, word, act) {
  run = act;
  say(find('sure-title'), title);
  find('sure-texts').replaceChildren(...texts.map((text) => make('p', {}, text)));
  say(find('sure-go'), word);
  complain('');
  sure.showModal();
  find('sure-cancel').focus();
}

function complain(text) {
  say(find('sure-fault'), text);
  find('sure-fault').hidden = text === '';
}

async function go(event) {
  event.preventDefault();
  const button = find('sure-go');
  button.disabled = true;
  try {
    state = await run() ?? state;
    sure.close();
    paint();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    complain(error.message);
  } finally {
    button.disabled = false;
  }
}
