// "Back up this computer": prepares a bucket, shows the block to paste, and waits for the first backup.

import { Failure, call } from './wire.js';
import { make, say } from './word.js';
import { button, copyable, quoted } from './dom.js';
import { edit, reveal } from './dialog.js';
import { isRestic, wasRestic } from './repository.js';
import { blockOf } from './restic.js';
import { openSheet } from './sheet.js';
import * as access from './access.js';
import * as authority from './authority.js';
import * as failover from './failover.js';
import * as inventory from './inventory.js';
import * as notify from './notify.js';
import * as retention from './retention.js';

const POLL_MS = 2000;
/** The days without a backup after which the owner is warned. */
const DAYS = 3;
const ANOTHER = '+';
const SYSTEMS = [['linux', 'Linux'], ['mac', 'macOS'], ['windows', 'Windows']];
/** @type {Record<string, string>} */
const SYSTEM_OF_JOB = { Linux: 'linux', Darwin: 'mac', Windows: 'windows' };
/** @type {Record<string, string>} */
const STEPS = {
  linux: 'Install restic, for example with `sudo apt install restic curl`. Then paste this into a terminal:',
  mac: 'Install restic with `brew install restic`. In System Settings, give Full Disk Access to Terminal, `/bin/sh` and `/bin/bash`, or macOS keeps documents and photos out of the backup. If macOS later asks about the local network, allow it. Then paste this into Terminal:',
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

/** Returns the hosts at which a job looks for the ring. */
async function addresses() {
  const [{ cluster }, { name }] = await Promise.all([call('get_cluster_state', {}), call('get_failover', {})]);
  const boards = cluster.nodes.filter((/** @type {any} */ it) => /^[\d.]+$/.test(it.addr)).slice(0, 8).map((/** @type {any} */ it) => `${it.addr}:${it.port}`);
  return [...new Set([access.host(), name, ...boards].filter(Boolean))].join(' ');
}

/** @param {string} [proposed] The bucket of an earlier attempt. */
export async function backUp(proposed) {
  const [all] = await Promise.all([inventory.list(), retention.load(), notify.load(), failover.load()]);
  const backups = all.filter((it) => it.state !== 'copy' && (it.kind !== 'files' || !(it.files || it.fault)));
  const known = [...new Set([...proposed ? [proposed] : [], ...backups.map((it) => it.bucket)])];
  const unstarted = backups.filter((it) => it.kind === 'files').map((it) => it.bucket);
  const options = [...known.map((it) => [it, unstarted.includes(it) ? `${it} (not started)` : it]), [ANOTHER, 'Another one']];
  // With a default, a second computer would take over the backup of the first.
  if (known.length > 0 && !proposed) options.unshift(['', 'Choose…']);
  /** @type {(values: import('./dialog.js').Values) => boolean} */
  const isNew = ({ computer }) => computer === ANOTHER;
  edit({
    title: 'Back up this computer',
    word: 'Continue',
    fields: [{ name: 'computer', label: 'This computer is', options, hint: 'Each computer needs a backup of its own. Choose that of another computer only if this one replaces it, and get its files back first, with Open. If the other stays in use, give it a new backup.', when: () => known.length > 0 },
      { name: 'bucket', label: 'Its name', spelling: 'bucket', value: 'computer', complete: numbering(unstarted), hint: 'A number is added, so that no other backup has the same name.', when: isNew },
      { name: 'system', label: 'It runs', options: SYSTEMS, value: SYSTEM_OF_JOB[backups.find((it) => it.bucket === proposed)?.job?.system ?? ''] ?? /Windows|Mac/.exec(navigator.userAgent)?.[0].toLowerCase() ?? 'linux' },
      { name: 'folder', label: 'Folder', isOptional: true, hint: 'For example `Documents` or `/srv/photos`. Leave this empty for your home folder. A backup that this page has set up keeps its folders, also on a new computer. Links to other places are not followed.' },
      { ...notify.daysField(DAYS), label: 'Warn me after this many days without a backup', when: isNew }],
    async submit(values) {
      const [{ system, folder, days }, bucket] = [values, isNew(values) ? values.bucket : values.computer];
      if (/\p{Cc}/u.test(folder)) throw new Failure('A tab or another control character cannot be pasted into a terminal. Choose the folder above this one.');
      const hasFiles = await access.holdsFiles(bucket);
      const exists = hasFiles && await isRestic(bucket);
      // A new repository in this bucket would hide the old one, and an undo would then mix the two.
      if (!exists && retention.of(bucket) && await wasRestic(bucket)) throw new Failure(`The files of ${bucket} were removed, but its trash has them. Under Files, open it and choose Undo damage. To start anew instead, choose Another one.`);
      if (!exists && hasFiles) throw new Failure(`${bucket} holds other files. Choose another name.`);
      // A backup that was retired, or has come from another ring, is no longer watched.
      const isResumed = backups.some((it) => it.bucket === bucket && ['stopped', 'retired'].includes(it.state));
      const isWatched = !notify.expectationOf(bucket) && (isNew(values) ? days : isResumed);
      const ring = { addresses: await addresses(), authority: (await authority.fetchFor(access.host())).pem.trim() };
      const key = await access.provide(bucket, isWatched ? days || String(DAYS) : '', () => access.makeBackupKey(bucket, 'write'));
      const plan = { system, bucket, folder: folder.trim(), exists: exists ? 'yes' : '', ...key, ...ring };
      showBlock(plan, await blockOf(plan));
    },
  });
}

/**
 * @param {import('./restic.js').Plan} plan
 * @param {string} text
 */
function showBlock(plan, text) {
  const block = copyable(text);
  block.classList.add('block');
  const state = make('p', { id: 'backup-state', class: 'notice', role: 'status' }, 'Waiting for the first backup. A large folder takes hours; this page need not stay open.');
  const fault = make('p', { class: 'fault', role: 'alert', hidden: true });
  reveal('Back up this computer', [paragraph(STEPS[plan.system]), block,
    plan.exists ? 'If the terminal asks for the backup’s password, type the one on the recovery sheet.' : 'The terminal shows the backup’s password. Write it on the recovery sheet: the ring does not have it, and cannot reset it.',
    button('Recovery sheet', () => openSheet(plan.bucket).catch((error) => Object.assign(fault, { textContent: error.message, hidden: false })), null, 'Recovery sheet'), fault, state]);
  const check = async () => {
    const backup = await inventory.find(plan.bucket).catch(() => null);
    if (backup?.job && backup.keys.some((it) => it.in_use && it.access_key === plan.access_key)) {
      say(state, backup.fault ? 'The first backup has a problem. The terminal says what to do.' : 'The first backup has arrived.');
      state.classList.toggle('good', !backup.fault);
    } else if (state.isConnected) setTimeout(check, POLL_MS);
  };
  check();
}
