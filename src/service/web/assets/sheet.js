// The dialog of recovery sheets with the owner's confirmation that she has one, and the sheet of a backup.

import { call } from './wire.js';
import { make, say } from './word.js';
import { button, byId, quoted, report } from './dom.js';
import { assignments } from './restic.js';
import * as access from './access.js';
import * as failover from './failover.js';
import * as inventory from './inventory.js';

/** The daily job leaves out a folder that has a file with this name and this text. */
const [TAG, SIGNATURE] = ['restored/CACHEDIR.TAG', 'Signature: 8a477f597d28d172789f06886806bc55'];
const [MARK_SH, MARK_PS] = [`mkdir -p restored; echo '${SIGNATURE}' >${TAG}`, `New-Item -Force ${TAG} -Value '${SIGNATURE}'`];

const RESTIC = 'restic --cacert roundel-ca.crt';
const RESTORE = '--no-lock restore latest --target restored';
export const MOUNT = 'sudo mount -o ro /dev/sdb1 /mnt';

/**
 * @typedef {object} Sheet
 * @property {string} title
 * @property {Node[]} parts
 * @property {() => Promise<unknown>} [complete] Adds what only a printed sheet needs.
 * @property {{task: string, answer: string, revokes?: boolean, confirm: () => Promise<unknown>}} [question] Unless she has confirmed it.
 */

/** @param {string} text */
export const paragraph = (text) => make('p', {}, ...quoted(text));

/** @param {string[]} lines */
export const commands = (...lines) => make('pre', { class: 'mono result' }, lines.join('\n'));

export const madeOn = () => `Made on ${new Date().toLocaleDateString('en-GB', { dateStyle: 'long' })}.`;

/** @type {Map<string, {access_key: string, secret_key: string}>} A sheet's key can only read, and stays valid for the printed sheet. */
const readers = new Map();

/** @type {(backup?: import('./inventory.js').Backup) => import('./inventory.js').Key[]} The keys of earlier sheets that a thief may have. */
export const exposedSheetKeys = (backup) => backup?.keys.filter((it) => it.exposed && access.isSheetKey(it)) ?? [];

/**
 * @param {string} bucket
 * @param {import('./inventory.js').Backup | undefined} backup
 */
async function confirmSheet(bucket, backup) {
  await call('confirm_sheet', { bucket });
  for (const { access_key } of exposedSheetKeys(backup)) await call('remove_s3_key', { access_key });
}

/** @param {string} bucket */
export async function openSheet(bucket) {
  const [[backup], known] = [await Promise.all([inventory.find(bucket), failover.load()]), readers.get(bucket)];
  const recovery = make('div', { id: 'sheet-recovery' }, paragraph('The commands for that need a key that can only read this backup. Print adds one, which stays valid until you revoke it under Access.'),
    button('Add a key now', () => addKey(), null, 'Add a key now'));
  /** @param {{access_key: string, secret_key: string}} key */
  const showKey = (key) => {
    readers.set(bucket, key);
    recovery.replaceChildren(...recoveryOf({ AWS_ACCESS_KEY_ID: key.access_key, AWS_SECRET_ACCESS_KEY: key.secret_key, RESTIC_REPOSITORY: `s3:https://${access.host()}/${bucket}` }));
  };
  /** @type {Promise<unknown> | undefined} A sheet that is only read makes no key, and one that is printed twice makes one. */
  let adding = known && backup?.keys.some((it) => it.access_key === known.access_key && !it.exposed) ? Promise.resolve(showKey(known)) : undefined;
  const addKey = () => {
    adding ??= access.makeBackupKey(bucket, 'read').then(showKey, (error) => {
      adding = undefined;
      report('sheet-fault', `This sheet has no key: ${error.message}`);
    });
    return adding;
  };
  const revokes = exposedSheetKeys(backup).length > 0;
  // During the set-up, the job has not reported yet.
  const isDue = backup && (backup.needs_sheet || revokes || (!backup.job && backup.state === 'waiting'));
  showSheet({
    title: `Recovery sheet: ${bucket}`,
    parts: partsOf(bucket, backup, recovery),
    complete: addKey,
    question: isDue ? { task: 'Print or copy this sheet, write the password on it, and put it away. You are reminded until you confirm that.',
      answer: 'I have the sheet, with the password', revokes, confirm: () => confirmSheet(bucket, backup) } : undefined,
  });
}

/**
 * @param {string} bucket
 * @param {import('./inventory.js').Backup | undefined} backup
 * @param {HTMLElement} recovery The steps without the page.
 */
function partsOf(bucket, backup, recovery) {
  return [
    paragraph(`Keep this sheet safe, and away from the computer. ${madeOn()}`),
    ...backup?.job?.folders.length ? [make('p', {}, `The backup has ${backup.job.folders.join(', ')}${backup.computer ? ` of the computer ${backup.computer}` : ''}.`)] : [],
    make('p', { class: 'blank' }, 'Password of the backup:'),
    paragraph('Nothing can be restored without it. If you have not written it down yet, see below the line.'),
    make('h3', {}, 'Get your files back'),
    make('ol', {}, ...[`At home, on any phone or computer, go to \`https://${access.host()}\`, or else to \`roundel.local\`. Log in.`,
      `Under Backups, find \`${bucket}\`, and choose Open.`, 'Type the password above. Choose a day, and download a file, a folder or everything.'].map((it) => make('li', {}, ...quoted(it)))),
    ...(backup?.off_site ?? []).flatMap(({ site }) => [make('h3', {}, `After a fire or a theft: the copy at ${site}`),
      make('p', { class: 'blank' }, 'Where it is, and the password of its page:'),
      paragraph(`On the network there, go to \`roundel.local\` and log in. Under Backups, choose Open on the one that ends in \`${bucket}\`. To get everything back, set up a new ring. Choose Invite a site under Sites on its page, Pair again on the page of ${site}, and then Restore everything. That needs the recovery sheet of your ring, or its password.`)]),
    make('div', { id: 'sheet-commands' },
      paragraph(`The computer keeps the password in \`roundel/backups/${backup?.state === 'copy' ? 'NAME' : bucket}/password\`, below \`~/.config\` or \`%LOCALAPPDATA%\`.`),
      make('h3', {}, 'If the page cannot open it'),
      recovery,
      make('h3', {}, 'If only a disk is left'),
      paragraph(`Attach a board’s disk or SD card to a Linux computer that has roundel and restic. Do not format it. ${backup?.off_site.length ? `On the disk of the off-site copy, the backup has your ring’s name before its own, as in \`home.${bucket}\`. ` : ''}\`lsblk\` shows its largest partition, here \`sdb1\`:`),
      commands(MOUNT, `sudo roundel extract /mnt --to saved --prefix ${bucket}/`, 'sudo chown -R "$USER" saved', MARK_SH, `restic -r saved/files/${bucket} ${RESTORE}`))];
}

/**
 * Returns the steps that restore a backup with restic alone.
 * @param {Record<string, string>} variables
 */
function recoveryOf(variables) {
  return [
    paragraph('Install restic (restic.net) on a computer that has room for the whole backup. On the page, get the Certificate authority under Access. In the folder of that file, on Linux or macOS, type:'),
    commands(...assignments('linux', variables), MARK_SH, `${RESTIC} ${RESTORE}`),
    paragraph('On Windows, in PowerShell. There the program may be called `restic_VERSION_windows_amd64.exe`, and an error about a timestamp does no harm:'),
    commands(...assignments('windows', variables), MARK_PS, `${RESTIC} ${RESTORE}`),
    paragraph('Your files appear in the folder `restored`, which is not backed up. Move what you need out of it, but not `CACHEDIR.TAG`, and then delete it: another restore overwrites it. For an earlier day, or if files are missing, run `restic --cacert roundel-ca.crt --no-lock snapshots`, and put its id in place of `latest`. If the address or the key no longer works, get a new sheet under Backups.')];
}

/**
 * Shows a sheet. It leaves the document when the dialog closes.
 * @param {Sheet} sheet
 */
export function showSheet({ title, parts, question, complete }) {
  const dialog = /** @type {HTMLDialogElement} */ (byId('sheet'));
  say(byId('sheet-title'), title);
  byId('sheet-texts').replaceChildren(...parts);
  byId('sheet-question').hidden = !question;
  report('sheet-task', question?.task ?? '');
  report('sheet-confirm', question?.answer ?? '');
  report('sheet-fault', '');
  byId('sheet-revokes').hidden = !question?.revokes;
  byId('sheet-confirm').onclick = () => question?.confirm().then(() => dialog.close(), (error) => report('sheet-fault', error));
  byId('sheet-print').onclick = async () => {
    await complete?.();
    print();
  };
  byId('sheet-close').onclick = () => dialog.close();
  dialog.onclose = () => byId('sheet-texts').replaceChildren();
  dialog.showModal();
  dialog.scrollTop = 0;
}
