// The software on a board's SD card: its age, its update key and its boot report.

import { Failure, call, poll } from './wire.js';
import { called, make } from './word.js';
import { download, explained } from './dom.js';
import { edit, reveal } from './dialog.js';

/**
 * @typedef {{hash: string, name: string}} Board
 * @typedef {{age: string, is_old: boolean, has_update_key: boolean}} Software
 */

/** The board's system checks the code within this many seconds. */
const CHECK_S = 8;

/** @type {(software: Software) => ?HTMLElement} */
export const ageOf = ({ age, is_old: isOld }) => (age ? make('p', { class: isOld ? 'notice' : 'quiet' }, `${age}.`) : null);

/** @type {(board: Board, software: Software) => import('./dom.js').Action[]} */
export const actionsOf = (board, { has_update_key: hasKey }) => [
  ...hasKey ? [] : [/** @type {import('./dom.js').Action} */ (['Allow updates…', () => askForKey(board)])], ['Boot report', () => saveReport(board)]];

/** @param {Board} board */
const saveReport = (board) => call('get_boot_report', {}, board.hash).then(
  ({ text }) => download('boot-report.txt', new Blob([text])), (error) => reveal('Boot report', explained(error)));

/** @param {Board} board */
function askForKey(board) {
  edit({
    title: `Allow updates on ${called(board)}`,
    word: 'Allow',
    fields: [
      { name: 'key', label: 'Update key', type: 'file', hint: 'Choose update.pub from the release, or your own. Only writing the SD card anew changes it later.' },
      { name: 'code', label: 'Code', hint: 'It is in owner-code.txt on the SD card of this board.' }],
    async submit({ key, code }) {
      const text = await key.slice(0, 4096).text();
      if (text.includes('PRIVATE KEY')) throw new Failure('That is a private key, and was not sent. Choose update.pub.');
      await call('set_update_key', { key: text, code }, board.hash);
      for (let second = 0; second < CHECK_S; second += 1) {
        await new Promise((resolve) => { setTimeout(resolve, 1000); });
        if ((await poll('get_machine', board.hash))?.software.has_update_key) return;
      }
      throw new Failure('The code is not that of this board, or the key is damaged. Check both, and try again.');
    },
  });
}
