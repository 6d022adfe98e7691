// Erases a board, after showing what its own plan says about the consequences.

import { Failure, call, poll } from './wire.js';
import { called, make, say } from './word.js';
import { byId } from './dom.js';
import { edit, reveal } from './dialog.js';

/**
 * @typedef {{hash: string, name: ?string, alive?: boolean}} Board
 * @typedef {object} Erasure The result of `get_erasure`.
 * @property {string} node
 * @property {string} name
 * @property {string} [url]
 * @property {boolean} powers_off
 * @property {{discards: boolean, refusal: ?string, warnings: string[]}} plan
 * @property {{state: string, fault?: string}} progress
 */

const POLL_MS = 1000;

/**
 * Asks which board to erase. This board is offered even if it is in no ring.
 * @param {Board[]} boards
 * @param {string} self
 */
export function chooseBoard(boards, self) {
  const others = boards.filter((it) => it.alive && it.hash !== self);
  if (others.length === 0) {
    confirmErasure();
    return;
  }
  const own = boards.find((it) => it.hash === self);
  edit({
    title: 'Erase a board',
    word: 'Continue',
    fields: [{ name: 'board', label: 'Board', options: [[self, own ? `${called(own)} (this board)` : 'This board'], ...others.map((it) => [it.hash, called(it)])] }],
    submit: async ({ board }) => { setTimeout(() => confirmErasure(board === self ? undefined : board)); },
  });
}

/** @param {string} [dest] The board, unless it is this one. */
export async function confirmErasure(dest) {
  /** @type {?Erasure} */
  const erasure = await poll('get_erasure', dest);
  if (!erasure || erasure.plan.refusal) {
    reveal('The board cannot be erased now', [`Nothing was erased: ${erasure?.plan.refusal ?? 'the board is starting, is offline or needs an update'}.`]);
    return;
  }
  const { node, name, plan } = erasure;
  edit({
    title: `Erase ${called({ hash: node, name })} for good?`,
    word: 'Erase',
    fields: [{ name: 'board', label: `Type ${name} to confirm`, hint: plan.warnings.join(' ') }],
    async submit({ board }) {
      if (board.trim().toLowerCase() !== name.toLowerCase()) throw new Failure(`Type ${name} to confirm. Nothing was erased.`);
      await call('erase_board', { node, discard: plan.discards }, dest);
      setTimeout(() => follow(erasure, dest));
    },
  });
}

/**
 * Shows the progress for as long as the notice is open.
 * @param {Erasure} erasure
 * @param {string} [dest]
 */
async function follow({ name, url, powers_off: powersOff }, dest) {
  const status = make('p', { role: 'status' });
  reveal(`Erasing ${name}`, [status, powersOff ? 'Leave it plugged in until it has switched itself off, and its activity LED stays dark. Only then is it erased.'
    : 'Leave it on until it reports that it is erased.']);
  while (status.isConnected && byId('notice').hasAttribute('open')) {
    /** @type {?Erasure} */
    const now = await poll('get_erasure', dest);
    if (now?.progress.fault) {
      status.parentElement?.replaceChildren(make('p', { class: 'fault', role: 'alert' }, `Nothing was erased: ${now.progress.fault}.`));
      return;
    }
    if (now) {
      say(status, now.progress.state === 'leaving' ? 'It is handing its data to the other boards. You may close this page.' : 'It is about to overwrite its data.');
    } else if (!status.firstElementChild) {
      status.replaceChildren('It has stopped to erase its data. ', url ? make('a', { href: url }, 'Show the progress') : '');
    }
    await new Promise((resolve) => { setTimeout(resolve, POLL_MS); });
  }
}
