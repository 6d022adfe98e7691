// Opens a backup with its password, and closes it.

import { Failure } from './wire.js';
import { keyText, say } from './word.js';
import { byId } from './dom.js';
import { ask, edit } from './dialog.js';
import { copyOf } from './repository.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as snapshot from './snapshot.js';

const CLOSING = 'when you choose Close or log out, or after 15 minutes without use.';
const BACKUP_HINT = `This board sees the password, and can read the backup while it is open. It stores neither, and closes the backup ${CLOSING}`;
const COPY_HINT = `Both belong to the ring that made the copy. This board sees what you type, and can read the copy while it is open. It stores neither, and closes the copy ${CLOSING}`;

/**
 * Shows a backup, and asks for its password unless it is open.
 * @param {string} backup
 * @param {() => unknown} [show]
 */
export async function open(backup, show = () => router.go(snapshot.routeOf(backup))) {
  await owner.look();
  if (!owner.current().owner) return owner.enter();
  if ((await snapshot.stateOf(backup).catch(() => null))?.open) return show();
  const copy = copyOf(backup);
  edit({
    title: `Open ${keyText(copy ?? backup, 60)}`,
    word: 'Open',
    fields: [{ name: 'password', label: copy ? 'The key from the recovery sheet, or the owner’s password' : 'Password from the recovery sheet', type: 'password', isOptional: true,
      hint: copy ? COPY_HINT : BACKUP_HINT },
    { name: 'shown', label: 'Show the password', type: 'checkbox' }],
    async submit({ password }) {
      say(byId('form-go'), 'Opening …');
      await snapshot.open(backup, password).finally(() => say(byId('form-go'), 'Open'));
      setTimeout(show);
    },
  });
  const [field, shown] = /** @type {HTMLInputElement[]} */ (['field-password', 'field-shown'].map(byId));
  // A browser would fill in the password of the login.
  field.autocomplete = 'one-time-code';
  shown.onclick = () => { field.type = shown.checked ? 'text' : 'password'; };
  byId('form').addEventListener('close', () => { field.value = ''; }, { once: true });
  return undefined;
}

/**
 * Closes a backup, and asks first if that would cut a download.
 * @param {string} backup
 * @param {boolean} [isForced]
 */
export async function close(backup, isForced = false) {
  try {
    await snapshot.close(backup, isForced);
    router.go('backups');
  } catch (error) {
    if (!(error instanceof Failure) || error.code !== snapshot.DOWNLOADING) throw error;
    ask('A download is still running', ['Closing the backup stops it. If you leave the backup open, it closes by itself 15 minutes after the download.'],
      'Stop it, and close', () => close(backup, true));
  }
}
