// The guided set-up on the Overview. Only the next step has a button.

import { poll } from './wire.js';
import { make } from './word.js';
import { button, byId, details, recall, remember, render, report } from './dom.js';
import * as computer from './computer.js';
import * as computers from './computers.js';
import * as inventory from './inventory.js';
import * as key from './key.js';
import * as machine from './machine.js';
import * as notify from './notify.js';
import * as owner from './owner.js';
import * as router from './router.js';
import * as summary from './summary.js';
import * as zone from './zone.js';

const POLL_MS = 3000;
const OPTIONAL_STEPS = 3;
/** @type {?{hasZone: boolean, hasTarget: boolean, hasBackup: boolean, awaited?: string}} Known only to the owner. */
let optional = null;
/** @type {Set<string>} The titles of the steps that were skipped in this browser. */
const skipped = new Set(JSON.parse(recall('skipped-steps') ?? '[]'));
/** Returns the bucket that is watched, while no backup has arrived. */
const awaited = () => (optional?.hasBackup === false ? optional.awaited : undefined);

export function start() {
  setInterval(() => router.isShown('overview') && optional?.hasBackup === false && notify.expectsWrites() && load(), POLL_MS);
}

/** Whether the optional steps were done or skipped in this browser. */
let isFinished = recall('set-up') !== null;

/** Finds out which of the optional steps are done. */
export async function load() {
  if (owner.rules() && !isFinished) {
    const [program, all] = await Promise.all([poll('get_program'), inventory.polled(), notify.load()]);
    const backups = all?.filter((it) => it.state !== 'copy') ?? [];
    const filled = backups.find((it) => it.kind !== 'files' && it.good_ms && !['stopped', 'retired'].includes(it.state))?.bucket;
    if (filled && optional?.hasBackup === false) {
      report('setup-done', `The first backup has arrived in ${filled}. To look at it, choose Open under Backups.`);
      summary.load();
    }
    if (program && !isFinished) optional = { hasZone: Boolean(program.zone), hasTarget: Boolean(notify.targets()?.length), hasBackup: Boolean(filled), awaited: all ? backups.find((it) => it.state === 'waiting')?.bucket : awaited() };
  }
  show();
}

function finish() {
  [isFinished, optional] = [true, null];
  remember('set-up', true);
  show();
}

/** @param {string} title */
function skipStep(title) {
  remember('skipped-steps', [...skipped.add(title)]);
  show();
}

export function show() {
  const session = owner.current();
  const isOwner = owner.rules();
  /** @type {[isDone: boolean, title: string, text: string, ...import('./dom.js').Action][]} */
  const steps = [
    [session.claimed, 'Set a password', 'It makes you the owner, on every board of this ring.', 'Set a password', owner.enter],
    ...machine.diskSteps(),
    [optional?.hasZone === true, 'Set the time zone', 'Messages then show your own time.', `Use ${zone.BROWSER_ZONE}`, () => zone.choose(load)],
    [optional?.hasTarget === true, 'Get notified', 'The ring tells you when a board or a disk fails, or a backup stops.', 'Notify me', () => notify.add(load)],
    [optional?.hasBackup === true, 'Back up this computer', awaited() ? `Waiting for the first backup in ${awaited()}.` : 'Paste one text into a terminal, and your files are backed up every day.',
      awaited() ? 'Show the steps again' : 'Back up this computer', () => computers.attempt('Back up this computer', () => computer.backUp(awaited()))],
  ];
  // The disk of a board that is accepted later is the only step that is left.
  if (isFinished) steps.splice(-OPTIONAL_STEPS);
  const next = steps.findIndex(([isDone, title]) => !isDone && !skipped.has(title));
  if (next < 0 && !isFinished) finish();
  const skip = () => (isOwner && next > 0 ? skipStep(steps[next][1]) : finish());
  const isRequired = next === 0 && (session.access === 'provisional' || !isFinished);
  const isShown = session.access !== 'open' && !key.isWaiting() && (isRequired || (next > 0 && (isFinished ? isOwner : optional !== null)));
  byId('setup').hidden = !isShown;
  const fingerprint = next === 0 ? key.fingerprint() : '';
  render(byId('setup-steps'), [steps, next, isShown, fingerprint], () => steps.map(([isDone, title, text, label, action], at) => isShown && make('li',
    { class: isDone ? 'finished' : null, 'aria-current': at === next && 'step' },
    make('div', {}, make('b', {}, title, isDone ? make('span', { class: 'unseen' }, ' (done)') : null), at === next ? make('p', { class: 'quiet' }, text) : null,
      at === next && fingerprint ? details(fingerprint) : null),
    at === next && session.access !== 'provisional' ? button('Skip', skip, 'plain') : null,
    at === next && label ? button(label, action, 'strong') : null)));
}
