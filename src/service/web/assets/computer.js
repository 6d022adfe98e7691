// "Back up this computer": prepares a bucket, shows the block to paste, waits for the first snapshot, and
// offers the recovery sheet.

import { Failure, call } from './wire.js';
import { make, say } from './word.js';
import { button, byId, copyable, quoted } from './dom.js';
import { edit, reveal } from './dialog.js';
import { listFirst } from './object.js';
import { assignments, blockOf } from './restic.js';
import * as access from './access.js';
import * as failover from './failover.js';
import * as notify from './notify.js';
import * as repository from './repository.js';
import * as retention from './retention.js';

const POLL_MS = 2000;
const ANOTHER = '+';
const SYSTEMS = [['linux', 'Linux'], ['mac', 'macOS'], ['windows', 'Windows']];
/** @type {Record<string, string>} */
const STEPS = {
  linux: 'Install restic, for example with `sudo apt install restic curl`. Then paste this into a terminal:',
  mac: 'Install restic with `brew install restic`. In System Settings, give Full Disk Access to Terminal and to `/bin/sh`, or macOS keeps documents and photos out of the backup. Then paste this into Terminal:',
  windows: 'Install restic with `winget install restic.restic`. Then paste this into a new PowerShell window:',
};

/** @param {string} text */
const paragraph = (text) => make('p', {}, ...quoted(text));

/**
 * Returns a function that adds a random number to the name of a new backup. A name that is free in this ring may be in use on
 * a board that joins later, and two restic repositories in one bucket destroy each other.
 * @param {string[]} unstarted The empty buckets of earlier attempts. Another attempt with the same name continues there.
 * @returns {(name: string) => string}
 */
function numbering(unstarted) {
  const number = 10000 + Math.floor(Math.random() * 90000);
  return (name) => unstarted.find((it) => it.match(/^(.*)-\d{5}$/)?.[1] === name) ?? `${name}-${number}`;
}

/** @param {string} bucket */
const hasSnapshot = async (bucket) => (await listFirst({ bucket, key: 'snapshots/' }, 1)).objects.length > 0;

/** @param {string} bucket */
const hasFiles = async (bucket) => (await listFirst({ bucket, key: '' }, 1)).objects.length > 0;

/**
 * @param {string} bucket
 * @returns {Promise<'arrived' | 'awaited' | 'other'>} The state of its first snapshot. `other` means that it holds other files.
 */
export async function stateOf(bucket) {
  if (await access.isRestic(bucket)) return await hasSnapshot(bucket) ? 'arrived' : 'awaited';
  return await hasFiles(bucket) ? 'other' : 'awaited';
}

/** @type {(name: string, taken: string[]) => string} */
function unusedName(name, taken) {
  let candidate = name;
  for (let number = 2; taken.includes(candidate); number += 1) candidate = `${name}-${number}`;
  return candidate;
}

/** @param {string} bucket */
const keyName = (bucket) => bucket.slice(0, 40).replaceAll('.', '-');

/**
 * @param {string} bucket
 * @param {string} scope
 * @returns {Promise<{access_key: string, secret_key: string}>}
 */
async function makeKey(bucket, scope) {
  const [{ keys }] = await Promise.all([call('_list_s3_keys', {}), failover.load()]);
  const name = unusedName(`${keyName(bucket)}${scope === 'read' ? '-sheet' : ''}`, keys.map((/** @type {any} */ it) => it.name));
  const { access_key, secret_key } = await call('_make_s3_key', { name, scope, bucket });
  return { access_key, secret_key };
}

/**
 * Revokes the keys of earlier blocks. The job has reported the key of the newest, which proves that it has replaced them.
 * @param {string} bucket
 * @param {string} used
 */
async function revokeEarlierKeys(bucket, used) {
  const { keys } = await call('_list_s3_keys', {});
  const usedMs = keys.find((/** @type {any} */ it) => it.access_key === used)?.time_ms ?? 0;
  for (const it of keys) {
    const isOurs = it.bucket === bucket && it.scope === 'write' && new RegExp(`^${keyName(bucket)}(-\\d+)?$`).test(it.name);
    if (isOurs && it.access_key !== used && it.time_ms < usedMs) await call('_remove_s3_key', { access_key: it.access_key });
  }
}

/** Returns the hosts at which a job looks for the ring. */
async function addresses() {
  const [{ cluster }, { name }] = await Promise.all([call('get_cluster_state', {}), call('_get_failover', {})]);
  const boards = cluster.nodes.filter((/** @type {any} */ it) => /^[\d.]+$/.test(it.addr)).slice(0, 8).map((/** @type {any} */ it) => `${it.addr}:${it.port}`);
  return [...new Set([access.host(), name, ...boards].filter(Boolean))].join(' ');
}

/** @param {string} [proposed] The bucket of an earlier attempt. */
export async function backUp(proposed) {
  const [backups] = await Promise.all([repository.all().catch(() => []), retention.load(), notify.load()]);
  const states = await Promise.all(notify.expectedBuckets().map((it) => stateOf(it).catch(() => 'other')));
  const known = [...new Set([...proposed ? [proposed] : [], ...backups.map((it) => it.bucket), ...notify.expectedBuckets().filter((_, at) => states[at] !== 'other')])];
  const unstarted = notify.expectedBuckets().filter((name, at) => states[at] === 'awaited' && !backups.some((it) => it.bucket === name));
  const options = [...known.map((it) => [it, unstarted.includes(it) ? `${it} (not started)` : it]), [ANOTHER, 'Another one']];
  // With a default, a second computer would take over the backup of the first.
  if (known.length > 0 && !proposed) options.unshift(['', 'Choose…']);
  /** @type {(values: import('./dialog.js').Values) => boolean} */
  const isNew = ({ computer }) => computer === ANOTHER;
  const keep = retention.keepField(true);
  edit({
    title: 'Back up this computer',
    word: 'Continue',
    fields: [{ name: 'computer', label: 'This computer is', options, hint: 'Each computer needs a backup of its own. Choose that of another computer only if this one replaces it. If the other stays in use, give it a new backup.', when: () => known.length > 0 },
      { name: 'bucket', label: 'Its name', spelling: 'bucket', value: 'computer', complete: numbering(unstarted), hint: 'A number is added, so that no other backup has the same name.', when: isNew },
      { name: 'system', label: 'It runs', options: SYSTEMS, value: /Windows|Mac/.exec(navigator.userAgent)?.[0].toLowerCase() ?? 'linux' },
      { name: 'folder', label: 'Folder', isOptional: true, hint: 'For example `Documents`, or a full path. Leave this empty for your home folder, or to keep the folders of an existing backup. Links to other places are not followed.' },
      { ...notify.daysField(3), label: 'Warn me after this many days without a backup', when: isNew }, { ...keep, when: (values) => isNew(values) && keep.when?.(values) === true }],
    async submit(values) {
      const [{ system, folder, days }, bucket] = [values, isNew(values) ? values.bucket : values.computer];
      if (/\p{Cc}/u.test(folder)) throw new Failure('A tab or another control character cannot be pasted into a terminal. Choose the folder above this one.');
      await call('_set_bucket', { bucket });
      const exists = await access.isRestic(bucket);
      if (!exists && await hasFiles(bucket)) throw new Failure(`${bucket} holds other files. Choose another name.`);
      if (isNew(values)) await retention.apply(values);
      if (days && !notify.expectationOf(bucket)) await notify.expect(bucket, days);
      showBlock({ system, bucket, folder: folder.trim(), exists: exists ? 'yes' : '', ...await makeKey(bucket, 'write'), addresses: await addresses() });
    },
  });
}

/** @param {import('./restic.js').Plan} plan */
function showBlock(plan) {
  const block = copyable(blockOf(plan));
  block.classList.add('block');
  const state = make('p', { id: 'backup-state', class: 'notice', role: 'status' }, 'Waiting for the first backup. A large folder takes hours; this page need not stay open.');
  const fault = make('p', { class: 'fault', role: 'alert', hidden: true });
  reveal('Back up this computer', [paragraph(STEPS[plan.system]), block,
    'The terminal shows the backup’s password. Write it on the recovery sheet: the ring does not have it, and cannot reset it.',
    button('Recovery sheet', () => openSheet(plan.bucket).catch((error) => Object.assign(fault, { textContent: error.message, hidden: false })), null, 'Recovery sheet'), fault, state]);
  const check = async () => {
    const report = await repository.reportOf(plan.bucket).catch(() => null);
    if (report?.key === plan.access_key) {
      await revokeEarlierKeys(plan.bucket, report.key).catch(() => null);
      say(state, report.state === 'good' ? 'The first backup has arrived.' : 'The first backup has a problem. The terminal says what to do.');
      state.classList.toggle('good', report.state === 'good');
    } else if (state.isConnected) setTimeout(check, POLL_MS);
  };
  check();
}

/** @type {Map<string, {access_key: string, secret_key: string}>} A sheet's key can only read, and stays valid for the printed sheet. */
const readers = new Map();

/** @param {string} bucket */
export async function openSheet(bucket) {
  const key = readers.get(bucket) ?? await makeKey(bucket, 'read');
  readers.set(bucket, key);
  showSheet(bucket, { AWS_ACCESS_KEY_ID: key.access_key, AWS_SECRET_ACCESS_KEY: key.secret_key, RESTIC_REPOSITORY: `s3:https://${access.host()}/${bucket}` });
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
    paragraph('Your files appear in the folder `restored`. For an earlier day, or if files are missing, run `restic --insecure-tls --no-lock snapshots`, and put its id in place of `latest`. If the address or the key no longer works, open the ring’s page (`roundel.local`), and get a new sheet under Backups.'),
    make('h3', {}, 'Restore from a disk, if no board works'),
    paragraph('Attach a board’s disk or SD card to a Linux computer that has roundel and restic. Do not format it. `lsblk` shows its largest partition, here `sdb1`:'),
    commands('sudo mount -o ro /dev/sdb1 /mnt', `sudo roundel extract /mnt --to saved --prefix ${bucket}/`, 'sudo chown -R "$USER" saved', `restic -r saved/files/${bucket} ${restore}`));
  byId('sheet-print').onclick = () => print();
  byId('sheet-close').onclick = () => dialog.close();
  dialog.onclose = () => byId('sheet-texts').replaceChildren();
  dialog.showModal();
  dialog.scrollTop = 0;
}
