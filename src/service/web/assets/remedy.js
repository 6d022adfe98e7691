// The buttons for each action that a problem may ask of the owner.

import { Failure, call } from './wire.js';
import { bytes, named } from './word.js';
import { ask, edit, reveal } from './dialog.js';
import { openSheet } from './sheet.js';
import { purge } from './undo.js';
import * as computers from './computers.js';
import * as failover from './failover.js';
import * as key from './key.js';
import * as machine from './machine.js';
import * as owner from './owner.js';
import * as published from './published.js';
import * as retention from './retention.js';
import * as revocation from './revocation.js';
import * as router from './router.js';
import * as space from './space.js';

/**
 * @typedef {import('./dom.js').Action} Action
 * @typedef {object} Alert A row of `get_health`.
 * @property {string} code
 * @property {string} kind
 * @property {?string} action Chooses the buttons.
 * @property {string} subject
 * @property {string} severity
 * @property {string} text
 * @property {string} [headline]
 * @property {string} [advice] One sentence.
 * @property {string} [explanation] The rest of the text.
 * @property {?string} [node] The id of the subject, if it is a member or is awaited.
 * @property {number} [cause] The index of the alert whose remedy comes first.
 * @property {{address?: string, join?: ?string, purchase?: string, kind?: string, secrets?: string[][], prefixes?: string[]}} [details] What the buttons need.
 * @property {boolean} [hidden] The reader may not know the subject.
 */

/** @type {(view: string) => Action} */
const show = (view) => [`Show ${view}`, () => router.go(view)];

/** @type {(label: string, effect: string, work: () => Promise<unknown>) => Action} */
const confirmed = (label, effect, work) => [`${label}…`, () => ask(`${label}?`, [effect], label, work)];

/** @type {(report: string, label?: string, effect?: string) => Action} */
const dismiss = (report, label = 'Dismiss', effect = 'The report ends.') => confirmed(label, `${effect} Nothing is deleted.`, async () => {
  const { boards = [] } = await call('check_data', { action: 'dismiss', report });
  const silent = report !== 'update' && boards.find((/** @type {any} */ it) => it.reason);
  if (silent) throw new Failure(`${named(silent.name)} may still report it, because ${silent.reason}.`);
});

/** @type {(alert: Alert) => Action[]} */
const remove = ({ node, subject }) => (node ? [[`Remove ${named(subject)}…`, () => key.forget({ hash: node, name: named(subject) })]] : []);

/** @type {(alert: Alert) => Action[]} */
const revoke = ({ subject: name }) => [show('access'), confirmed('Revoke', `The token ${name} stops working.`, () => call('revoke_token', { name }))];

/** @param {string} bucket */
function emptyTrash(bucket) {
  router.go('files');
  purge(bucket);
}

async function chooseTrash() {
  await retention.load();
  const names = [...retention.all()].sort((a, b) => b.bytes - a.bytes).map((it) => it.name);
  if (names.length === 0) return ask('No folder has a trash', ['Remove files to make room.'], 'Show files', async () => router.go('files'));
  return edit({
    title: 'Empty a trash',
    word: 'Count the files',
    fields: [{ name: 'bucket', label: 'Folder', value: names[0], options: names.map((it) => [it, `${it} (${bytes(retention.of(it)?.bytes ?? 0)} at the last count)`]) }],
    submit: async ({ bucket }) => emptyTrash(bucket),
  });
}

const NEW_BOARD = 'Write the roundel image to an SD card, put it into a Raspberry Pi with a disk, and connect that to your router. When it appears on this page, choose Accept.';
/** @type {(alert: Alert) => Action} Only a board that the ring awaits has an id. A revoked one cannot return. */
const addBoard = ({ node }) => ['Add a board', () => reveal('Add a board', [...node ? ['If the old board still works, plug it in again.'] : [], NEW_BOARD])];
const TWO_DISKS = 'A file needs room on two boards, so the ring holds as much as its second largest disk, or more.';
/** @type {(alert: Alert) => Action} */
const largerDisk = ({ details }) => ['Use a larger disk', () => ask('Use a larger disk', [named(details?.purchase ?? TWO_DISKS),
  'Plug the new disk in beside the old one. Then choose Erase and use for the new disk, and the files move to it.'],
'Show boards', () => router.go('boards'))];

/** @type {(alert: Alert) => Action} */
const giveDisk = (alert) => (alert.node ? [`Give ${named(alert.subject)} a disk…`,
  () => machine.replaceDisk({ hash: alert.node ?? '', name: named(alert.subject), alive: true }, true, named(alert.details?.purchase ?? ''))] : largerDisk(alert));

/** @type {(alert: Alert) => Action} */
const bringBack = ({ subject }) => ['Get it running', () => reveal(`Get ${named(subject)} running`, [
  'Check its network cable. Unplug its power, plug it in again, and wait two minutes.', `If it stays offline, replace it, and keep its disk. ${NEW_BOARD}`,
  'If it was stolen, choose Remove, and then It was lost or stolen.'])];

/** @type {(bucket: string) => Action} */
const retire = (bucket) => ['Retire…', () => computers.retire(bucket)];

/** @type {(alert: Alert) => Action[]} */
const repairBackup = ({ subject: bucket, kind }) => [['Repair…', () => computers.repair(bucket)], show('backups'), retire(bucket),
  ...kind === 'backup_overdue' ? [confirmed('Stop watching', `Nobody is told when backups to ${bucket} stop.`, () => call('expect_writes', { bucket, every_s: 0 }))] : []];

/** @type {(alert: Alert) => Action[]} */
const meetRing = ({ subject, details: { address, join } = {} }) => [
  ...join ? [/** @type {Action} */ (['Join them…', () => key.join(join)])] : [],
  [`Open ${named(subject)}`, () => location.assign(`http://${address}/presentation`)],
  ['One is for another home', () => router.go('sites')],
  confirmed('Keep them apart', 'This ring no longer reports the other rings that it sees now. They share no data.', () => call('keep_apart', {}))];

/** @type {(alert: Alert) => Action[]} */
const makeRoom = (alert) => [largerDisk(alert), show('files'), ['Empty a trash…', chooseTrash], ...space.remedies()];

/** @type {(label: string, work: (board: {hash: string, name: string, alive: boolean}) => unknown) => (alert: Alert) => Action[]} */
const onBoard = (label, work) => ({ node, subject }) => [
  ...node ? [/** @type {Action} */ ([label, () => work({ hash: node, name: named(subject), alive: true })])] : [], show('boards')];

/** @type {Record<string, Action[]>} The ways to replace each kind of secret. */
const REPLACEMENTS = {
  password: [['Change the password…', owner.enter]],
  s3: [show('access'), show('backups')],
  target: [show('settings')],
  hook: [show('access')],
  link: [show('access')],
  device: [show('automations')],
  site: [show('sites')],
  certificate: [confirmed('Remove the certificate', 'Programs that use its names stop working.', () => call('remove_certificate', {}))],
};

/** @type {(alert: Alert) => Action[]} */
const replaceSecrets = ({ details: { kind = '', secrets = [] } = {} }) => [...REPLACEMENTS[kind] ?? [], ['Keep…', () => revocation.keep(secrets)]];

/** @type {Record<string, (alert: Alert) => Action[]>} */
const REMEDIES = {
  get_running: (it) => [bringBack(it), ...remove(it)],
  switch_on: (it) => [bringBack(it)],
  add_board: (it) => [addBoard(it), ...remove(it), dismiss('board', 'Accept the smaller ring', 'Your data keeps fewer copies, and you are not warned of that again.')],
  remove_board: remove,
  retire_board: () => [['Choose the board to retire', () => router.go('boards')]],
  accept_board: () => [],
  reset_board: () => revocation.RESETS,
  join_rings: meetRing,
  continue_alone: () => [['Continue with this board…', failover.carryOn]],
  continue_without_ring: () => [confirmed('Continue without the ring', 'This board serves only its own data, which may be out of date. With a new disk, it starts empty.', () => call('check_data', { action: 'resume' }))],
  change_address: () => [['Confirm or change the address…', failover.change]],
  repeat_update: () => [show('boards'), dismiss('update')],
  fix_disk: onBoard('Fix the disk…', (it) => machine.replaceDisk(it)),
  move_disk: onBoard('Move to a new disk…', (it) => machine.replaceDisk(it, true)),
  use_disk: onBoard('Erase and use…', (it) => machine.useSpareDisk(it)),
  give_disk: (it) => [giveDisk(it), show('files'), ...space.remedies()],
  make_room: makeRoom,
  limit_trash: ({ subject }) => [['Empty its trash…', () => emptyTrash(subject)], ['Keep no trash there…', () => retention.keepNone(subject)]],
  check_files: () => [show('files'), dismiss('records')],
  check_now: () => [confirmed('Check now', 'Every board reads all its data. The ring is slower meanwhile.', () => call('check_data', { action: 'scrub' }))],
  show_damaged: () => [['Show them', () => router.go('boards')], dismiss('files')],
  show_renamed: ({ subject }) => [['Show the files', () => router.go(`files/${subject}/`)], dismiss('renamed', 'Dismiss', 'All reports of renamed folders and files end.')],
  undo_changes: ({ subject }) => [['Review and undo', () => router.go(`files/${subject}/`)]],
  repair_backup: repairBackup,
  renew_backup: ({ subject }) => [['Set it up again…', () => computers.attempt('Set it up again', () => computers.renew(subject))], retire(subject)],
  print_sheet: ({ subject }) => [['Recovery sheet…', () => computers.attempt('Recovery sheet', () => openSheet(subject))], retire(subject)],
  publish_keys: ({ details: { prefixes = [] } = {} }) => [['Publish…', () => published.publish(prefixes)], ['Keep private…', () => published.keepPrivate(prefixes)]],
  replace_token: revoke,
  replace_keys: replaceSecrets,
  replace_target: replaceSecrets,
  replace_secrets: replaceSecrets,
  show_access: () => [show('access')],
  show_automations: () => [show('automations')],
  show_settings: () => [show('settings')],
  show_sites: () => [show('sites')],
};

/**
 * Returns the buttons of an alert. Those that change something end in "…", and are the owner's.
 * @param {Alert} alert
 * @returns {Action[]}
 */
export function actionsOf(alert) {
  const all = alert.action ? REMEDIES[alert.action]?.(alert) ?? [show('boards')] : [];
  return owner.rules() ? all : [['Log in', owner.enter], ...all.filter(([label]) => !label.endsWith('…'))];
}
