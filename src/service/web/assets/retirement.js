// Retires a board: it hands its data to the others, and leaves the ring.

import { call, poll } from './wire.js';
import { called, make } from './word.js';
import { byId } from './dom.js';
import { ask, edit, reveal } from './dialog.js';

/** @typedef {{hash: string, name: ?string, alive?: boolean}} Board */

const POLL_MS = 1000;

/** @type {(dest?: string) => Promise<string | undefined>} Returns why the board has not left. */
const faultOf = async (dest) => (await poll('get_erasure', dest))?.progress.fault;

/**
 * Asks which board to retire.
 * @param {Board[]} boards
 * @param {string} self
 */
export function chooseRetiree(boards, self) {
  const online = boards.filter((it) => it.alive);
  edit({
    title: 'Retire a board',
    word: 'Continue',
    fields: [{ name: 'board', label: 'Board', options: online.map((it) => [it.hash, it.hash === self ? `${called(it)} (this board)` : called(it)]) }],
    submit: async ({ board }) => { setTimeout(() => online.filter((it) => it.hash === board).forEach((it) => confirmRetirement(it, self))); },
  });
}

/**
 * @param {Board} board
 * @param {string} self
 */
async function confirmRetirement(board, self) {
  const dest = board.hash === self ? undefined : board.hash;
  const fault = await faultOf(dest);
  ask(`Retire ${called(board)}?`, [...fault ? [`The last attempt has failed: ${fault}.`] : [], 'The other boards first check their data, which can take hours. The board then hands over what they lack, and leaves the ring. If they have no room for that, it stays.',
    'With two boards left, your files have two replicas. With one, they have only one. A phone or another program that uses this board’s address needs that of another.'], 'Retire', async () => {
    await call('retire_board', {}, dest);
    setTimeout(() => follow(board, dest));
  });
}

/**
 * Returns whether the ring no longer has the board.
 * @param {Board} board
 */
async function hasLeft(board) {
  /** @type {Board[] | undefined} */
  const members = (await poll('get_cluster_state'))?.cluster.nodes;
  return members !== undefined && members.every((it) => it.hash !== board.hash);
}

/**
 * Shows the progress for as long as the notice is open.
 * @param {Board} board
 * @param {string} [dest]
 */
async function follow(board, dest) {
  const status = make('p', { role: 'status' }, 'It is handing its data to the other boards. Leave it on until it is no longer listed under Boards. If you close this page and the board stays listed, choose Retire a board again to see why.');
  reveal(`Retiring ${called(board)}`, [status]);
  while (status.isConnected && byId('notice').hasAttribute('open')) {
    const fault = await faultOf(dest);
    if (fault) {
      status.replaceWith(make('p', { class: 'fault', role: 'alert' }, `The board stays in the ring: ${fault}.`));
    } else if (await hasLeft(board)) {
      status.replaceWith(make('p', { role: 'status' }, 'It has left the ring. Unplug it now, since it joins again when it starts. It still has your files, so erase it before you give it away.'));
    }
    await new Promise((resolve) => { setTimeout(resolve, POLL_MS); });
  }
}
