// The Backups view: one row for each computer, with its last good backup and what that lacks.

import { Failure } from './wire.js';
import { ago, bytes, icon, make, many } from './word.js';
import { button, byId, copyable, render, report as tell } from './dom.js';
import { reveal } from './dialog.js';
import { commandOf } from './restic.js';
import * as access from './access.js';
import * as computer from './computer.js';
import * as notify from './notify.js';
import * as owner from './owner.js';
import * as repository from './repository.js';
import * as router from './router.js';

/** @typedef {import('./repository.js').Backup} Backup */

const REFRESH_MS = 5000;
/** @type {Record<string, string>} */
const FAULTS = { missing: 'A folder is missing', incomplete: 'Incomplete', shrunk: 'Much smaller than before', damaged: 'Damaged', unscheduled: 'Does not run daily', failed: 'The last attempt failed' };
/** @type {Record<string, string>} */
const SHAPES = { good: 'circle', warn: 'diamond', bad: 'cross' };

export function start() {
  byId('file-connect').onclick = () => access.newS3Key('backup');
  byId('file-computer').onclick = () => computer.backUp();
  setInterval(() => router.isShown('backups') && load(), REFRESH_MS);
}

export async function load() {
  const isKeyed = owner.current().access === 'keyed';
  byId('file-connect').hidden = isKeyed ? !owner.rules() : !owner.writes();
  byId('file-computer').hidden = !isKeyed;
  if (!owner.rules()) return;
  try {
    const [backups] = await Promise.all([repository.all(), notify.load()]);
    const stopped = await repository.stopped(backups);
    const rows = backups.map((backup) => {
      const isStopped = stopped.includes(backup.bucket);
      return { backup, isStopped, state: isStopped ? ['bad', 'Stopped'] : stateOf(backup), facts: factsOf(backup) };
    });
    render(byId('computer-rows'), rows, () => rows.map(rowOf));
    byId('file-computer').classList.toggle('strong', rows.length === 0);
    byId('computer-empty').hidden = rows.length > 0;
    tell('computer-fault', '');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    tell('computer-fault', error.message);
  }
}

/** @param {Backup} backup */
function stateOf({ bucket, report, snapshotMs }) {
  if (report && report.state !== 'good') return ['bad', FAULTS[report.state] ?? FAULTS.failed];
  if (notify.expectationOf(bucket)?.stale) return ['bad', 'Overdue'];
  if (report) return snapshotMs ? ['good', 'Good'] : ['bad', FAULTS.damaged];
  return ['warn', snapshotMs ? 'Not verified' : 'Waiting for the first backup'];
}

/** @param {Backup} backup */
function factsOf({ report, snapshotMs }) {
  if (!report) return { 'Last backup': snapshotMs ? ago(snapshotMs) : 'None yet', Verified: snapshotMs ? 'Unknown. Renew this backup, and it checks itself.' : 'Not yet' };
  const [goodS, verifiedS, files, size, locked, closed, links] = ['good_s', 'verified_s', 'files', 'bytes', 'locked', 'closed', 'links'].map((it) => Number(report[it]) || 0);
  const left = [report.missing, closed && many(closed, 'unreadable folder'), locked > closed && many(locked - closed, 'locked file'), links && many(links, 'linked folder')];
  return {
    'Last good backup': goodS ? ago(goodS * 1000) : 'None yet', Size: `${bytes(size)} in ${many(files, 'file')}`, Folders: report.folder ?? '',
    'Left out': left.filter(Boolean).join(', ') || 'Nothing', Verified: verifiedS && report.state !== 'damaged' ? ago(verifiedS * 1000) : 'No',
  };
}

/** @param {{backup: Backup, isStopped: boolean, state: string[], facts: object}} row A stopped job has no valid key, so it cannot restore or repair. */
function rowOf({ backup: { bucket, report }, isStopped, state: [tone, word], facts }) {
  /** @type {(label: string, action: (bucket: string) => Promise<unknown>, isMain?: boolean) => HTMLElement} */
  const act = (label, action, isMain) => button(label, () => action(bucket).catch((error) => reveal(label, [error.message])), isMain ? 'strong' : null, `${label}: ${bucket}`);
  const sheet = act('Recovery sheet', computer.openSheet);
  const actions = isStopped ? [sheet, act('Set it up again', computer.backUp, true)]
    : [act('Restore', restore), sheet, report && act('Repair', repair, tone === 'bad'), act(report ? 'Add a folder' : 'Renew', computer.backUp, !report)];
  return make('li', { class: 'card', 'data-tone': tone },
    make('div', { class: 'head' }, make('h3', {}, bucket), make('span', { class: 'state' }, icon(SHAPES[tone], tone), word)),
    make('dl', { class: 'facts' }, ...Object.entries(facts).map(([title, text]) => make('div', {}, make('dt', {}, title), make('dd', {}, text)))),
    isStopped ? make('p', {}, 'The ring no longer has this computer’s S3 key. Set the backup up again on that computer. Its earlier days are kept; to restore one now, follow the recovery sheet.') : null,
    make('div', { class: 'pager' }, ...actions));
}

/** @type {(report: Record<string, string>, bucket: string, mode: string) => (string | HTMLElement)[]} */
const steps = ({ system }, bucket, mode) => [`On that computer, paste this into ${system === 'Windows' ? 'PowerShell' : 'a terminal'}:`,
  copyable(commandOf(system === 'Windows', bucket, mode))];

/** @param {string} bucket */
async function restore(bucket) {
  const report = await repository.reportOf(bucket);
  if (!report) return computer.openSheet(bucket);
  return reveal(`Restore ${bucket}`, [...steps(report, bucket, 'restore'),
    'It copies the last good backup into a new folder, and changes none of your files. For another computer or an earlier day, follow the recovery sheet.']);
}

/** @param {string} bucket */
export async function repair(bucket) {
  const report = await repository.reportOf(bucket).catch(() => null);
  const renew = button('Set it up again', () => { byId('notice-close').click(); computer.backUp(bucket); });
  if (!report) {
    reveal(`Repair ${bucket}`, ['Switch that computer on, connect it to your home network, and run its backup program. If this page has set the backup up, do that again on that computer.', renew]);
    return;
  }
  reveal(`Repair ${bucket}`, [...report.state === 'damaged' ? [`If parts of it were removed by mistake, first bring them back: under Files, open ${bucket}, and choose History.`] : [],
    ...steps(report, bucket, 'repair'), 'It names what is wrong, backs up again, and asks before it gives anything up.', renew]);
}
