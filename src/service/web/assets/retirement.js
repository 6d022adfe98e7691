// Retires a board: it hands its data to the others, and leaves the ring.

import { call, poll } from './wire.js';
import { called, make } from './word.js';
import { button, byId } from './dom.js';
import { ask, reveal } from './dialog.js';
import { confirmErasure, eraseFormer, explainedFault } from './erasure.js';

/** @typedef {{hash: string, name: ?string, addr?: ?string, port?: number}} Board */

const POLL_MS = 1000;

/** @type {(dest?: string) => Promise<string | undefined>} Returns why the board has not left. */
const faultOf = async (dest) => (await poll('get_erasure', dest))?.progress.fault;

/**
 * @param {Board} board
 * @param {string} self
 */
export async function confirmRetirement(board, self) {
  const dest = board.hash === self ? undefined : board.hash;
  const fault = await faultOf(dest);
  ask(`Retire ${called(board)}?`, [...fault ? explainedFault('The last attempt has failed', fault) : [], 'The other boards first check their data, which can take hours. The board then hands over what they lack, and leaves the ring. If they have no room for that, it stays.',
    'With two boards left, your files have two copies. With one, they have only one. A phone or another program that uses this board’s address needs that of another.',
    'A retired board still has your files. To sell it or give it away, choose Retire and erase.'], 'Retire', async () => {
    await call('retire_board', {}, dest);
    setTimeout(() => follow(board, dest));
  }, ['Retire and erase…', () => confirmErasure(dest)]);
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
  const status = make('p', { role: 'status' }, 'It is handing its data to the other boards. Leave it on until Boards lists it as retired. If you close this and it stays in the ring, choose Retire again to see why.');
  const erase = () => {
    byId('notice').addEventListener('close', () => (dest ? eraseFormer({ id: board.hash, name: board.name, addr: board.addr ?? null, port: board.port ?? null }) : confirmErasure()), { once: true });
    byId('notice-close').click();
  };
  reveal(`Retiring ${called(board)}`, [status]);
  while (status.isConnected && byId('notice').hasAttribute('open')) {
    const fault = await faultOf(dest);
    if (fault) {
      status.replaceWith(make('p', { class: 'fault', role: 'alert' }, ...explainedFault('The board stays in the ring', fault)));
    } else if (await hasLeft(board)) {
      status.replaceWith(make('p', { role: 'status' }, 'It has left the ring, and still has your files. Erase it before you give it away. Otherwise unplug it now, since it joins again when it starts.'),
        make('div', {}, button('Erase it…', erase)));
    }
    await new Promise((resolve) => { setTimeout(resolve, POLL_MS); });
  }
}
