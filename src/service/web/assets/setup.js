// The guided set-up on the Overview. Only the next step has a button.

import { poll } from './wire.js';
import { make } from './word.js';
import { button, byId, render } from './dom.js';
import * as access from './access.js';
import * as key from './key.js';
import * as notify from './notify.js';
import * as owner from './owner.js';
import * as retention from './retention.js';
import * as router from './router.js';
import * as zone from './zone.js';

/** Remembers in this browser that the optional steps were done or skipped. */
const FINISHED = 'roundel-set-up';
/** @type {?{hasZone: boolean, hasTarget: boolean, hasClient: boolean}} Known only to the owner. */
let optional = null;

/** Whether the optional steps were done or skipped. */
let isFinished = false;
try {
  isFinished = localStorage.getItem(FINISHED) !== null;
} catch {
  // The browser blocks storage, so the steps are offered on each visit until they are done.
}

/** Finds out which of the optional steps are done. */
export async function load() {
  if (owner.rules() && !isFinished) {
    const [program, made] = await Promise.all([poll('get_program'), poll('_get_credentials'), notify.load(), retention.load()]);
    const hasTarget = Boolean(notify.targets()?.length);
    if (program && made) optional = { hasZone: Boolean(program.zone), hasTarget, hasClient: made.tokens.length + made.hooks.length > 0 };
    if (optional?.hasZone && hasTarget && retention.isUsed() && optional.hasClient) finish();
  }
  show();
}

function finish() {
  [isFinished, optional] = [true, null];
  show();
  try {
    localStorage.setItem(FINISHED, 'done');
  } catch {
    // As above.
  }
}

export function show() {
  const session = owner.current();
  const isOwner = owner.rules();
  /** @type {[isDone: boolean, title: string, text: string, ...import('./dom.js').Action][]} */
  const steps = [
    [session.claimed, 'Set a password', 'It makes you the owner, on every board of this ring.', 'Set a password', owner.enter],
    [session.access === 'keyed', 'Confirm your boards', `From then on, writing needs your permission.${key.fingerprint()}`,
      isOwner ? 'Confirm this ring' : 'Log in to confirm', isOwner ? key.confirm : owner.enter],
    [optional?.hasZone === true, 'Set the time zone', 'Timers and scripts then follow your clock.', `Use ${zone.BROWSER_ZONE}`, () => zone.choose(load)],
    [optional?.hasTarget === true, 'Get notified', 'The ring tells you when a board or a disk fails, or a backup stops.', 'Notify me', notify.add],
    [retention.isUsed(), 'Protect your files from mistakes', 'Replicas do not help when you, a sync or malware removes the wrong files. With history, you can undo that for 30 days.',
      'Keep history', () => retention.recommend(load)],
    [optional?.hasClient === true, 'Connect a computer or a sensor', 'Programs use a token, and simple devices a webhook.', 'Create a token',
      () => { router.go('access'); access.newToken(); }],
  ];
  const next = steps.findIndex(([isDone]) => !isDone);
  const isRequired = next === 0 ? session.access === 'provisional' || !isFinished : next === 1;
  const isShown = session.access !== 'open' && !key.isWaiting() && (isRequired || (next > 1 && isOwner && optional !== null));
  byId('setup').hidden = !isShown;
  render(byId('setup-steps'), [steps, isShown], () => steps.map(([isDone, title, text, label, action], at) => isShown && make('li',
    { class: isDone ? 'finished' : null, 'aria-current': at === next && 'step' },
    make('div', {}, make('b', {}, title, isDone ? make('span', { class: 'unseen' }, ' (done)') : null), at === next ? make('p', { class: 'quiet' }, text) : null),
    at === next && session.access === 'keyed' ? button('Skip the rest', finish, 'plain') : null,
    at === next ? button(label, action, 'strong') : null)));
}
