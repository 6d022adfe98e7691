// The Backups view: one short card for each backup, with its last days, one main button and a menu.

import { Failure, call } from './wire.js';
import { ago, duration, make, many } from './word.js';
import { button, byId, copyable, details, explained, render, report as tell } from './dom.js';
import { ask, reveal } from './dialog.js';
import { bestOn, lastDays, strip } from './calendar.js';
import { menu } from './menu.js';
import { pagesOf, routeOf } from './object.js';
import { commandOf } from './restic.js';
import { exposedSheetKeys, openSheet } from './sheet.js';
import * as access from './access.js';
import * as computer from './computer.js';
import * as drive from './drive.js';
import * as inventory from './inventory.js';
import * as notify from './notify.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as snapshot from './snapshot.js';
import * as unlock from './unlock.js';

/** @typedef {import('./inventory.js').Backup} Backup */
/** @typedef {import('./inventory.js').Job} Job */
/** @typedef {[label: string, action: (bucket: string) => unknown]} Step */

const REFRESH_MS = 5000;
/** The first version of the job that has the modes `address` and `remove`. */
const JOB_WITH_MODES = 2;
/** The first one whose restore checks the room. */
const JOB_WITH_ROOM_CHECK = 3;
/** The one that this page installs. */
const CURRENT_JOB = 4;
const NOTHING_LEFT_OUT = 'Only caches and the trash';
/** @type {Record<string, string>} */
const NOTES = {
  stopped: 'The ring does not have this backup’s S3 key. Set it up again, or retire it if it is no longer needed. What was backed up is kept. If its program has a new key already, this ends when that uploads something new.',
  refused: 'The ring refuses this backup’s program. The Overview says why.',
  retired: 'Nothing is backed up here any more, and you are not warned of that. What was backed up is kept.',
  copy: 'This is the off-site copy of another ring’s backup. That ring looks after it.',
};

/** A backup's days are listed again after this time, or when its state changes. */
const DAYS_AGE_MS_MAX = 60000;
/** @type {Map<string, HTMLElement>} A card keeps its element, and with it the focus and an open menu. */
const cards = new Map();
/** @type {Map<string, {stamp: string, days: ?import('./calendar.js').Day[]}>} */
const calendars = new Map();

export function start() {
  byId('file-connect').onclick = () => access.newS3Key('backup');
  byId('file-computer').onclick = () => attempt('Back up this computer', () => computer.backUp());
  byId('file-phone').onclick = () => attempt('Back up a phone', () => drive.backUpPhone());
  setInterval(() => router.isShown('backups') && !router.subpath() && load(), REFRESH_MS);
}

export async function load() {
  const isKeyed = !owner.isOpen();
  byId('file-connect').hidden = isKeyed ? !owner.rules() : !owner.writes();
  byId('file-computer').hidden = !isKeyed;
  byId('file-phone').hidden = !isKeyed || !owner.rules();
  if (!owner.rules()) return;
  try {
    const [backups] = await Promise.all([inventory.list(), notify.load()]);
    const rows = backups.map(cardOf);
    render(byId('computer-rows'), backups.map((it) => it.bucket), () => rows);
    for (const backup of backups) loadDays(backup);
    byId('file-computer').classList.toggle('strong', rows.length === 0);
    byId('computer-empty').hidden = rows.length > 0;
    tell('computer-fault', '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    tell('computer-fault', error);
  }
}

/**
 * Runs the work of a button, and shows its failure.
 * @param {string} label
 * @param {() => unknown} work
 */
export async function attempt(label, work) {
  try {
    await work();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    reveal(label, explained(error));
  }
}

/**
 * @param {Backup} backup
 * @returns {Record<string, string>}
 */
function factsOf(backup) {
  const { job, kind, state, every_s: everyS } = backup;
  const common = { [job ? 'Last good backup' : 'Last backup']: inventory.lastOf(backup), Size: inventory.sizeOf(backup),
    ...state === 'copy' ? {} : { 'Off-site copy': inventory.offSiteOf(backup) } };
  if (state === 'copy' || state === 'retired') return common;
  const warning = { Warning: everyS ? `After ${duration(everyS * 1000)} without a backup` : 'None if backups stop' };
  if (!job) return { ...common, ...state === 'unverified' ? { Verified: kind === 'job' ? 'Its next run checks it.' : 'Unknown. Renew this backup, and it checks itself.' } : {}, ...warning };
  /** @type {[number, string][]} */
  const counts = [[job.unreadable_folders, 'unreadable folder'], [job.unreadable_files, 'locked file'], [job.linked_folders, 'linked folder']];
  const left = [...job.missing_folders, ...counts.filter(([number]) => number > 0).map(([number, noun]) => many(number, noun))];
  return { ...common, Folders: job.folders.join(', '), 'Left out': left.join(', ') || NOTHING_LEFT_OUT, 'Last check': job.verified_ms ? ago(job.verified_ms) : 'None passed', ...warning };
}

/** @type {(backup: Backup) => boolean} */
const hasOldJob = ({ job, state }) => job !== null && job.version < CURRENT_JOB && !['copy', 'retired', 'stopped'].includes(state);

/**
 * Returns what can be done with a backup, and the label of the main step. A job without a key can neither restore nor repair.
 * @param {Backup} backup
 * @returns {[Step[], string]}
 */
function stepsOf(backup) {
  const { kind, state, job, keys, files } = backup;
  const needsSheet = backup.needs_sheet || exposedSheetKeys(backup).length > 0;
  const isRestic = kind !== 'files';
  /** @type {Step[]} */
  const reading = isRestic ? [['Open', (bucket) => unlock.open(bucket)], ['Recovery sheet', openSheet]] : [['Show the files', (bucket) => router.go(routeOf({ bucket, key: '' }))]];
  /** @type {Step[]} */
  const [again, end] = [['Set it up again', renew], ['Retire…', retire]];
  if (state === 'copy') return [reading, reading[0][0]];
  if (state === 'retired') return [[...reading, again], reading[0][0]];
  if (state === 'stopped') return [[...reading, again, end], again[0]];
  /** @type {Step} */
  const watch = ['Warning…', (bucket) => notify.askForDays(bucket, load)];
  if (backup.fault?.state === 'bucket_removed') return [[['Repair', repair], end], 'Repair'];
  const isExposed = keys.some((it) => it.in_use && it.exposed);
  const isReplaced = inventory.replacedKeysOf(backup).length > 0;
  const word = isReplaced ? 'Revoke the old key' : isExposed ? 'Replace the key' : hasOldJob(backup) ? 'Renew' : job ? 'Add a folder' : kind === 'job' ? again[0] : isRestic ? 'Renew' : files ? 'New password' : 'Show the steps again';
  /** @type {Step[]} */
  const steps = [...reading, ...job ? /** @type {Step[]} */ ([['Restore everything', restore]]) : [], ...kind === 'job' ? /** @type {Step[]} */ ([['Repair', repair]]) : [], [word, isReplaced ? () => revokeReplacedKeys(backup) : renew], watch, end];
  const needsRepair = kind === 'job' && ['failed', 'overdue'].includes(state);
  return [steps, needsRepair ? 'Repair' : isExposed ? word : needsSheet ? 'Recovery sheet' : hasOldJob(backup) ? word : isRestic || files ? reading[0][0] : word];
}

/**
 * Lists the days of a restic backup. The names and times of its snapshots need no password.
 * @param {Backup} backup
 */
async function loadDays(backup) {
  const { bucket, kind, label, good_ms: goodMs } = backup;
  const stamp = [label, goodMs, Math.floor(Date.now() / DAYS_AGE_MS_MAX)].join();
  if (kind === 'files' || calendars.get(bucket)?.stamp === stamp) return;
  const calendar = { stamp, days: calendars.get(bucket)?.days ?? null };
  calendars.set(bucket, calendar);
  try {
    const days = [];
    for await (const page of pagesOf({ bucket, key: 'snapshots/' }, new AbortController().signal, true)) {
      days.push(...page.map((it) => ({ day: it.key.slice('snapshots/'.length), time_ms: it.early_ms ?? it.modified_ms ?? it.time_ms })));
    }
    calendar.days = days.filter((it) => /^[\da-f]{64}$/.test(it.day));
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    calendar.stamp = '';
  }
  showDays(bucket);
}

/** @param {string} bucket */
function showDays(bucket) {
  const [known, place] = [calendars.get(bucket)?.days, cards.get(bucket)?.querySelector('.calendar')];
  const days = known?.length ? lastDays(known) : null;
  /** @type {(id: string, date: Date) => unknown} */
  const open = (id, date) => attempt('Open', () => unlock.open(bucket, async () => {
    // Only the open backup tells when each run began, and which were good.
    const [all] = await snapshot.list(snapshot.urlOf('days', bucket)).catch(() => [[]]);
    router.go(snapshot.routeOf(bucket, bestOn(all, date) ?? id));
  }));
  if (place) render(place, days, () => [days && strip(days, bucket, open)]);
}

/** @param {Backup} backup */
function cardOf(backup) {
  const { bucket, state } = backup;
  const [[steps, main], facts] = [stepsOf(backup), factsOf(backup)];
  const notes = [NOTES[state], backup.needs_sheet && `${backup.sheet_outdated ? 'Its off-site copies have changed' : 'Its password may be only on that computer'}. Print the recovery sheet, and confirm that you have it.`,
    exposedSheetKeys(backup).length > 0 && 'The key on its recovery sheet is older than a revocation. Print a new sheet, and confirm it. That revokes the old key.',
    backup.fault?.state === 'shrunk' && 'If you did not delete those files, choose Open in the menu, and get them back before you repair.',
    hasOldJob(backup) && 'Its job is from an earlier release, and lacks some checks. Renew it on that computer.'];
  const card = cards.get(bucket) ?? make('li', { class: 'card' }, make('div', { class: 'head' }), make('div', { class: 'about' }), make('div', { class: 'calendar' }),
    make('div', { class: 'choices' }), details(make('dl', { class: 'facts' })));
  cards.set(bucket, card);
  card.dataset.tone = inventory.toneOf(backup);
  const [head, about, , choices, more] = card.children;
  const summary = backup.good_ms ? `Last ${backup.job ? 'good ' : ''}backup ${inventory.lastOf(backup)} · ${inventory.sizeOf(backup)}` : '';
  // What a backup lacks is no detail.
  const lacks = backup.job && facts['Left out'] !== NOTHING_LEFT_OUT && facts['Left out'] ? `Left out: ${facts['Left out']}.` : '';
  render(head, [inventory.titleOf(backup), backup.label, state], () => [make('h3', {}, inventory.titleOf(backup)), inventory.stateOf(backup)]);
  render(about, [summary, lacks, notes], () => [summary && make('p', { class: 'quiet' }, summary), ...[lacks, ...notes].map((it) => it && make('p', {}, it))]);
  render(more.lastElementChild, facts, () => Object.entries(facts).map(([title, text]) => make('div', {}, make('dt', {}, title), make('dd', {}, text))));
  /** @type {(step: Step) => HTMLElement} */
  const buttonOf = ([label, action]) => button(label, () => attempt(label, () => action(bucket)), label === main ? 'strong' : 'plain', `${label}: ${bucket}`);
  const others = steps.filter(([label]) => label !== main);
  render(choices, [steps, main, backup.keys], () => [...steps.filter(([label]) => label === main).map(buttonOf), others.length > 0 && menu(`Actions for ${bucket}`, others.map(buttonOf))]);
  return card;
}

/** @type {(job: Job, bucket: string, mode: string) => HTMLElement} */
const command = ({ system }, bucket, mode) => copyable(commandOf(system === 'Windows', bucket, mode));

/** @type {(job: Job, bucket: string, mode: string) => (string | HTMLElement)[]} */
const pasting = (job, bucket, mode) => [`On that computer, paste this into ${job.system === 'Windows' ? 'PowerShell' : 'a terminal'}:`, command(job, bucket, mode)];

/**
 * Gives a backup a new key. Only a job says what writes to a bucket, so the owner is asked otherwise.
 * @param {string} bucket
 */
export async function renew(bucket) {
  const backup = await inventory.find(bucket);
  const connect = () => access.newS3Key(bucket, backup?.kind === 'restic' ? 'restic' : 'rclone');
  if (backup?.kind === 'restic' && backup.state === 'stopped') {
    return ask(`Set up ${bucket}`, ['Give your backup program a new key. Or let the daily job of this page take the backup over.'], 'New key',
      connect, ['The daily job', () => computer.backUp(bucket)]);
  }
  if (backup?.kind !== 'files') return computer.backUp(bucket);
  if (backup.files) return ask(`Set up ${bucket}`, ['What writes this backup?'], 'A phone', () => drive.backUpPhone(bucket), ['rclone or another program', connect]);
  return ask(`Set up ${bucket}`, ['Nothing has arrived here yet. What is this backup for?'], 'A computer',
    () => computer.backUp(bucket), ['A phone or an app', () => drive.backUpPhone(bucket)]);
}

/** @param {Backup} backup */
const revokeReplacedKeys = (backup) => ask('Revoke the old key?', [`${backup.bucket} already gets uploads with a new key. Only a program that still has the old one stops.`], 'Revoke', async () => {
  for (const { access_key } of inventory.replacedKeysOf(backup)) await call('remove_s3_key', { access_key });
  load();
});

/** @param {string} bucket */
export function retire(bucket) {
  ask(`Retire the backup of ${bucket}?`, ['Its key is revoked, so nothing more is backed up, and you are no longer warned of that.',
    'Everything that was backed up is kept, and can be restored. You can set it up again later.'], 'Retire', async () => {
    const job = (await inventory.find(bucket))?.job;
    await call('retire_backup', { bucket });
    load();
    if (!job) return;
    reveal(`${bucket} is retired`, ['If you still have that computer, stop its daily attempts.', ...job.version >= JOB_WITH_MODES ? pasting(job, bucket, 'remove')
      : [`Remove roundel-backup-${bucket} from its scheduler: Task Scheduler on Windows, ~/Library/LaunchAgents on a Mac, and the systemd user timers or the crontab on Linux.`]]);
  });
}

/** @param {string} bucket */
async function restore(bucket) {
  const job = (await inventory.find(bucket))?.job;
  if (!job) return openSheet(bucket);
  return reveal(`Restore ${bucket}`, ['For some files or an earlier day, choose Open instead.',
    `On a new computer, choose Open, and download each folder that was backed up (${job.folders.join(', ') || 'your home folder'}). Unpack its archive, with the hidden files, into that folder’s new place, and delete it. Then choose Back up this computer.`, ...pasting(job, bucket, 'restore'),
    `It copies the last good backup into a new folder, and changes none of your files. ${job.version >= JOB_WITH_ROOM_CHECK ? 'It checks first that there is room.'
      : 'Check first that the disk has room for all of it: this computer’s job does not.'}`]);
}

/** @param {string} bucket */
export async function repair(bucket) {
  const { job, fault, kind } = await inventory.find(bucket).catch(() => null) ?? {};
  const again = button('Set it up again', () => { byId('notice-close').click(); attempt('Set it up again', () => renew(bucket)); });
  if (fault?.state === 'bucket_removed') {
    reveal(`Repair ${bucket}`, [`Its folder was removed. While the trash has its files, Files lists ${bucket} as Removed: open it there, and bring them back.`,
      'Otherwise set it up again, which starts anew. If you no longer need this backup, retire it.', again]);
    return;
  }
  if (!job) {
    reveal(`Repair ${bucket}`, [kind === 'job' && fault ? `Its files were removed or overwritten. Bring them back under Files: open ${bucket}, and choose Undo damage. If it has no trash, set it up again, which starts anew.`
      : 'Switch that computer or phone on, connect it to your home network, and run its backup program. If this page has set the backup up, you can do that again.', again]);
    return;
  }
  reveal(`Repair ${bucket}`, [...fault?.state === 'damaged' ? [`If parts of it were removed by mistake, first bring them back: under Files, open ${bucket}, and choose Undo damage.`] : [],
    ...pasting(job, bucket, 'repair'), 'It names what is wrong, backs up again, and asks before it gives anything up.',
    ...job.version >= JOB_WITH_MODES && !fault ? ['If it does not find the ring, for example after a change of router, give it the address:', command(job, bucket, `address ${access.host()}`)] : [], again]);
}
