// Shuts out a stolen board or a leaked key, and resets a revoked board.

import { Failure, call } from './wire.js';
import { called, make } from './word.js';
import { byId } from './dom.js';
import { ask, edit, reveal } from './dialog.js';
import { confirmErasure } from './erasure.js';
import * as ring from './ring.js';

/** @typedef {{hash: string, name: ?string}} Board */

const NEW_CERTIFICATE = 'Your browser may then ask you to accept a new certificate and to log in again.';
const DROPPED = 'It drops the old ring’s S3 keys, tokens, webhooks, share links, certificates, automations, devices, notifications, sites and address.';

export function start() {
  byId('key-replace').onclick = replaceKey;
}

/** @param {Board} board */
export function revoke(board) {
  const offline = ring.offline().filter((/** @type {Board} */ it) => it.hash !== board.hash).map(called);
  ask(`Revoke ${called(board)}?`, [
    `Do this if the board with the id ${board.hash.slice(0, 8)} was lost or stolen. It can no longer join, and the other boards get a new secret.`,
    ...offline.length ? [make('p', { class: 'notice' }, `Switch on ${offline.join(' and ')} first, unless that is lost too. A board that is offline trusts ${called(board)} until it has heard of this.`)] : [],
    `Programs and backups need the new certificate authority under Access. Tokens, share links and a key file that you have downloaded there stop working. ${NEW_CERTIFICATE}`,
  ], 'Revoke', async () => {
    await call('revoke_node', { node: board.hash });
    reveal(`${called(board)} is revoked`, [
      'Whoever has that board can read the files on it. The backups of your computers stay encrypted.',
      'If you keep the key file from Access, download it again. The Overview lists the secrets to replace. If that board was on Wi-Fi, also change the Wi-Fi password.']);
  });
}

/**
 * Ends the report of secrets that are older than a revocation. Of several, the owner chooses.
 * @param {string[][]} secrets The id and the name of each.
 * @param {() => unknown} [onKept]
 */
export function keep(secrets, onKept) {
  /** @param {string[]} ids */
  const work = async (ids) => {
    if (ids.length === 0) throw new Failure('Choose one first.');
    for (const secret of ids) await call('keep_credential', { secret });
    await onKept?.();
  };
  const [[id, name]] = secrets;
  if (secrets.length === 1) ask(`Keep ${name}?`, ['Whoever has the revoked board or the old secret can go on using it. Keep it only if nothing was stolen.'], 'Keep', () => work([id]));
  else edit({ title: 'Keep secrets', word: 'Keep', fields: [{ name: 'ids', label: 'Keep these, because nothing was stolen', type: 'set', value: [], options: secrets }], submit: ({ ids }) => work(ids) });
}

function replaceKey() {
  edit({
    title: 'Replace the cluster key',
    word: 'Replace',
    fields: [{ name: 'end', label: 'The old key, its tokens and share links', value: 'now',
      options: [['now', 'Stop working now, because one has leaked'], ['later', 'Can read and write for one more day']] }],
    async submit({ end }) {
      await call('rotate_key', { now: end === 'now' });
      reveal('The cluster key is replaced', [`Download it again, and give your programs new tokens.${end === 'now' ? ' They and your backups also need the new certificate authority under Access.' : ''}`,
        'After a leak, check that all boards and automations are yours. The Overview lists the secrets to replace.', NEW_CERTIFICATE]);
    },
  });
}

/** @type {import('./dom.js').Action[]} The buttons of a revoked board. */
export const RESETS = [
  ['Ask to join again…', () => ask('Ask to join again?', [
    'This board gets a new id and keeps its data. Then choose Accept on the page of another board.',
    `${DROPPED} Once it is accepted, it gets them from the ring again.`,
    'If somebody else has had this board, write its SD card anew instead.'], 'Ask', () => call('ask_to_join', {}))],
  ['Start a new ring…', () => ask('Start a new ring?', [
    'Do this only if the other boards are gone, or if you take this one to another network. It keeps your password and its data, which may be out of date.',
    `${DROPPED} If no other board has your automations, save them first. Backups to this board fail until you set them up again.`,
    `It answers for roundel.local only once the old ring has been off for an hour. Until then, open this page by the board’s IP address. ${NEW_CERTIFICATE}`,
  ], 'Start', () => call('start_new_ring', {}))],
  ['Erase…', () => confirmErasure()],
];
