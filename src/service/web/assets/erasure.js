// Erases a board, after showing what its own plan says about the consequences.

import { Failure, call, failureOf, poll } from './wire.js';
import { called, make, pageOf, say } from './word.js';
import { byId, explained } from './dom.js';
import { edit, reveal } from './dialog.js';

/**
 * @typedef {object} Former A row of `get_former_nodes`.
 * @property {string} id
 * @property {?string} name
 * @property {string} state
 * @property {?string} addr
 * @property {?number} port
 * @property {boolean} has_left
 * @property {?string} erasure
 * @typedef {object} Erasure The result of `get_erasure`.
 * @property {string} node
 * @property {string} name
 * @property {string} [url]
 * @property {boolean} powers_off
 * @property {{discards: boolean, refusal: ?string, warnings: string[]}} plan
 * @property {{state: string, fault?: string}} progress
 */

const POLL_MS = 1000;

/** @type {Record<string, {word: string, shape: string, tone: string, text: string}>} What a former board has last reported. */
export const ERASURES = {
  running: { word: 'being erased', shape: 'wedge', tone: 'change', text: 'It has not reported the end yet, so leave it on. If it is off, switch it on, and it continues.' },
  blocked: { word: 'not erased', shape: 'cross', tone: 'bad', text: 'A disk fails or is missing. Plug the disk in again. If that does not help, destroy it.' },
  partial: { word: 'not fully erased', shape: 'diamond', tone: 'warn', text: 'Some of its files were deleted without being overwritten. Overwrite its whole disk before you give it away.' },
  done: { word: 'erased', shape: 'circle', tone: 'quiet', text: 'It has reported that it is erased.' },
};

/** @type {(what: string, reason: string) => (Node | string)[]} */
export const explainedFault = (what, reason) => explained(failureOf({ message: `${what}: ${reason}` }));

/**
 * Leads to the page of a board that this one cannot reach, because it is no longer in the ring.
 * @param {Pick<Former, 'id' | 'name' | 'addr' | 'port'>} board
 */
export function eraseFormer({ id: hash, name, addr, port }) {
  const title = called({ hash, name });
  reveal(`Erase ${title}`, [`It is no longer in the ring, so you erase it on its own page. Switch it on, log in there with the password that the ring had when it left, and choose Erase in the menu of ${title}. This list then shows the progress.`,
    addr && port ? make('p', {}, make('a', { href: `${pageOf({ addr, port }, 'https:')}?enter#/boards`, target: '_blank' }, `Open the page of ${title}`)) : 'Your router lists its address.',
    'If it no longer starts, keep or destroy its disk and its SD card.']);
}

/** @param {string} [dest] The board, unless it is this one. */
export async function confirmErasure(dest) {
  /** @type {?Erasure} */
  const erasure = await poll('get_erasure', dest);
  if (!erasure || erasure.plan.refusal) {
    reveal('The board cannot be erased now', explainedFault('Nothing was erased', erasure?.plan.refusal ?? 'the board is starting, is offline or needs an update'));
    return;
  }
  const { node, name, plan } = erasure;
  edit({
    title: `Erase ${called({ hash: node, name })} for good?`,
    word: 'Erase',
    texts: plan.warnings,
    fields: [{ name: 'board', label: `Type ${name} to confirm` }],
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
async function follow({ node, name, url, powers_off: powersOff }, dest) {
  const status = make('p', { role: 'status' });
  const advice = make('p', {}, powersOff ? 'Leave it plugged in until it has switched itself off, and its activity LED stays dark. Only then is it erased.'
    : 'Leave it on until it reports that it is erased.');
  reveal(`Erasing ${name}`, [status, advice]);
  while (status.isConnected && byId('notice').hasAttribute('open')) {
    /** @type {?Erasure} */
    const now = await poll('get_erasure', dest);
    if (now?.progress.fault) {
      status.parentElement?.replaceChildren(make('p', { class: 'fault', role: 'alert' }, ...explainedFault('Nothing was erased', now.progress.fault)));
      return;
    }
    /** @type {Former[]} */
    const former = (!now && dest && (await poll('get_former_nodes'))?.nodes) || [];
    const progress = former.find((it) => it.id === node)?.erasure;
    if (progress) {
      say(status, `${name} is ${ERASURES[progress].word}. ${ERASURES[progress].text}`);
      if (['done', 'partial'].includes(progress)) {
        say(advice, powersOff ? 'It switches itself off. Unplug it in a minute.' : 'Switch it off now. At its next start it is a new board.');
        return;
      }
    } else if (now) {
      say(status, now.progress.state === 'leaving' ? 'It is handing its data to the other boards. You may close this: Boards shows the end.' : 'It is about to overwrite its data.');
    } else if (!status.firstElementChild) {
      status.replaceChildren('It has stopped to erase its data. ', url ? make('a', { href: url }, 'Show the progress') : '', url && !dest ? ', which is the only place where it reports the end.' : '');
    }
    await new Promise((resolve) => { setTimeout(resolve, POLL_MS); });
  }
}
