// "Back up this computer": prepares a bucket, shows the block to paste, waits for the first snapshot, and
// offers the recovery sheet.

import { Failure, call } from './wire.js';
import { make, say } from './word.js';
import { button, byId, copyable, quoted } from './dom.js';
import { edit, reveal } from './dialog.js';
import { LIST_ENTRIES_MAX, listFirst } from './object.js';
import { assignments, blockOf } from './restic.js';
import * as access from './access.js';
import * as failover from './failover.js';
import * as notify from './notify.js';
import * as retention from './retention.js';

const POLL_MS = 2000;
const SYSTEMS = [['linux', 'Linux'], ['mac', 'macOS'], ['windows', 'Windows']];
/** @type {Record<string, string>} */
const STEPS = {
  linux: 'Install restic, for example with `sudo apt install restic`. Then paste this into a terminal with bash or zsh:',
  mac: 'Install restic with `brew install restic`. In System Settings, give Full Disk Access to Terminal and to `/bin/sh`, or macOS keeps documents and photos out of the backup. Then paste this into Terminal:',
  windows: 'Install restic with `winget install restic.restic`. Then paste this into a new PowerShell window:',
};

/** @param {string} text */
const paragraph = (text) => make('p', {}, ...quoted(text));

/** @type {() => Promise<string[]>} */
const bucketNames = () => call('_list_objects', {}).then(({ buckets }) => buckets.map((/** @type {any} */ it) => it.name), () => []);

/** @param {string} bucket */
const snapshotsOf = async (bucket) => (await listFirst({ bucket, key: 'snapshots/' }, LIST_ENTRIES_MAX)).objects.map((it) => it.key);

/** @param {string} bucket */
const hasFiles = async (bucket) => (await listFirst({ bucket, key: '' }, 1)).objects.length > 0;

/**
 * @param {string} bucket
 * @returns {Promise<'arrived' | 'awaited' | 'other'>} The state of its first snapshot. `other` means that it holds other files.
 */
export async function stateOf(bucket) {
  if (await access.isRestic(bucket)) return (await snapshotsOf(bucket)).length > 0 ? 'arrived' : 'awaited';
  return await hasFiles(bucket) ? 'other' : 'awaited';
}

/** @type {(name: string, taken: string[]) => string} */
function unusedName(name, taken) {
  let candidate = name;
  for (let number = 2; taken.includes(candidate); number += 1) candidate = `${name}-${number}`;
  return candidate;
}

/**
 * Creates a key, and returns restic's environment. With TLS, it keeps working if the ring becomes private.
 * @param {string} bucket
 * @param {string} scope
 */
async function environment(bucket, scope) {
  const [{ keys }] = await Promise.all([call('_list_s3_keys', {}), failover.load()]);
  const name = unusedName(`${bucket.slice(0, 40).replaceAll('.', '-')}${scope === 'read' ? '-sheet' : ''}`, keys.map((/** @type {any} */ it) => it.name));
  const key = await call('_make_s3_key', { name, scope, bucket });
  return { AWS_ACCESS_KEY_ID: key.access_key, AWS_SECRET_ACCESS_KEY: key.secret_key, RESTIC_REPOSITORY: `s3:https://${access.host()}/${bucket}` };
}

/** @param {string} [proposed] The bucket of an earlier attempt. */
export async function backUp(proposed) {
  const [names] = await Promise.all([bucketNames(), retention.load(), notify.load()]);
  edit({
    title: 'Back up this computer',
    word: 'Continue',
    fields: [{ name: 'system', label: 'It runs', options: SYSTEMS, value: /Windows|Mac/.exec(navigator.userAgent)?.[0].toLowerCase() ?? 'linux' },
      { name: 'bucket', label: 'Name of the backup', spelling: 'bucket', value: proposed ?? unusedName('computer', names), hint: 'Give each computer its own. It is also the name of the bucket.' },
      { name: 'folder', label: 'Folder', isOptional: true, hint: 'For example `Documents`, or a full path. Leave this empty for your home folder, or to keep the folders of an existing backup. Links to other places are not followed.' },
      { ...notify.daysField(3), when: ({ bucket }) => !notify.expectationOf(bucket) }, retention.keepField(true)],
    async submit(values) {
      const { system, bucket, folder, days } = values;
      if (/\p{Cc}/u.test(folder)) throw new Failure('A tab or another control character cannot be pasted into a terminal. Choose the folder above this one.');
      await call('_set_bucket', { bucket });
      const [exists, earlier] = await Promise.all([access.isRestic(bucket), snapshotsOf(bucket)]);
      if (!exists && await hasFiles(bucket)) throw new Failure(`The bucket ${bucket} holds other files. Choose another name.`);
      await retention.apply(values);
      if (days && !notify.expectationOf(bucket)) await notify.expect(bucket, days);
      showBlock({ system, bucket, folder: folder.trim(), exists, variables: await environment(bucket, 'write') }, earlier);
    },
  });
}

/**
 * @param {import('./restic.js').Plan} plan
 * @param {string[]} earlier The snapshots that the bucket has already.
 */
function showBlock(plan, earlier) {
  const block = copyable(blockOf(plan));
  block.classList.add('block');
  const state = make('p', { id: 'backup-state', class: 'notice', role: 'status' }, 'Waiting for the first backup. A large folder takes hours; this page need not stay open.');
  const fault = make('p', { class: 'fault', role: 'alert', hidden: true });
  /** @type {Record<string, string> | undefined} */
  let reader;
  const openSheet = async () => showSheet(plan.bucket, reader ??= await environment(plan.bucket, 'read'));
  reveal('Back up this computer', [paragraph(STEPS[plan.system]), block,
    make('p', { class: 'quiet' }, `It backs up to ${access.host()}, now and every day. ${failover.advice()}`),
    'The terminal shows the backup’s password. Write it on the recovery sheet: the ring does not have it, and cannot reset it.',
    button('Recovery sheet', () => openSheet().catch((error) => Object.assign(fault, { textContent: error.message, hidden: false })), null, 'Recovery sheet'), fault, state]);
  const check = async () => {
    if ((await snapshotsOf(plan.bucket).catch(() => [])).some((it) => !earlier.includes(it))) {
      say(state, 'The first backup has arrived.');
      state.classList.add('good');
    } else if (state.isConnected) setTimeout(check, POLL_MS);
  };
  check();
}

/** Offers the sheet of a backup that exists. */
export async function chooseSheet() {
  const names = [];
  for (const name of await bucketNames()) if (await access.isRestic(name)) names.push([name, name]);
  if (names.length === 0) return reveal('Recovery sheet', ['No backup of restic was found. Choose Back up this computer first.']);
  return edit({
    title: 'Recovery sheet',
    word: 'Show',
    fields: [{ name: 'bucket', label: 'Backup', options: names, hint: 'Each sheet gets a key that can only read this backup. You can revoke it under Access.' }],
    submit: async ({ bucket }) => showSheet(bucket, await environment(bucket, 'read')),
  });
}

/**
 * @param {string} bucket
 * @param {Record<string, string>} variables
 */
function showSheet(bucket, variables) {
  const dialog = /** @type {HTMLDialogElement} */ (byId('sheet'));
  /** @param {string[]} lines */
  const commands = (...lines) => make('pre', { class: 'mono result' }, lines.join('\n'));
  const restore = '--no-lock restore latest --target restored';
  say(byId('sheet-title'), `Recovery sheet: ${bucket}`);
  byId('sheet-texts').replaceChildren(
    paragraph(`This backup is in the bucket \`${bucket}\` of the roundel ring at \`https://${access.host()}\`. Keep the sheet safe, and away from the computer. Made on ${new Date().toLocaleDateString('en-GB', { dateStyle: 'long' })}.`),
    make('p', { class: 'blank' }, 'Password of the backup:'),
    paragraph(`Nothing can be restored without it. The computer has it in \`roundel/backups/${bucket}/password\`, below \`~/.config\` or \`%LOCALAPPDATA%\`.`),
    make('h3', {}, 'Restore on a new computer'),
    paragraph('Do this before you set up its backup. Join your home network, and install restic (restic.net). On Linux or macOS, type:'),
    commands(...assignments('linux', variables), `restic --insecure-tls ${restore}`),
    paragraph('On Windows, in PowerShell:'),
    commands(...assignments('windows', variables), `restic --insecure-tls ${restore}`),
    paragraph('Your files appear in the folder `restored`. For an earlier day, run `restic --insecure-tls --no-lock snapshots`, and put its id in place of `latest`. If the address or the key no longer works, open the ring’s page (`roundel.local`), and get a new sheet under Files.'),
    make('h3', {}, 'Restore from a disk, if no board works'),
    paragraph('Attach a board’s disk or SD card to a Linux computer that has roundel and restic. Do not format it. `lsblk` shows its largest partition, here `sdb1`:'),
    commands('sudo mount -o ro /dev/sdb1 /mnt', `sudo roundel extract /mnt --to saved --prefix ${bucket}/`, 'sudo chown -R "$USER" saved', `restic -r saved/files/${bucket} ${restore}`));
  byId('sheet-print').onclick = () => print();
  byId('sheet-close').onclick = () => dialog.close();
  dialog.onclose = () => byId('sheet-texts').replaceChildren();
  dialog.showModal();
  dialog.scrollTop = 0;
}
