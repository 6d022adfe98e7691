// The card that this board runs from: its version, how the last update went, and the next one.

import { Failure } from './wire.js';
import { ask as confirm } from './dialog.js';
import * as owner from './owner.js';
import * as rollout from './rollout.js';
import { called, find, make, say } from './word.js';

const OUTCOMES = {
  waiting: (it) => `Version ${it.version} is installed and will be started soon.`,
  trying: (it) => `Version ${it.version} is on trial; it is kept once the board has been in its ring for a minute.`,
  good: (it) => `The last update, to ${it.version}, succeeded.`,
  back: (it) => `Version ${it.version} did not work, so the update was rolled back: ${it.reason}.`,
  refused: (it) => `Version ${it.version} was refused: ${it.reason}.`,
};
const done = find('image-done');
const fault = find('image-fault');
const button = find('image-update');
let own = '';

export function start() {
  button.addEventListener('click', () => find('image-file').click());
  find('image-file').addEventListener('change', (event) => {
    const [file] = event.target.files;
    event.target.value = '';
    if (file) ask(file);
  });
}

/** A board that was not started from an image has nothing to say here. */
export function show({ image, hash }) {
  own = hash;
  button.hidden = !image || !owner.rules();
  if (!image) {
    say(find('image-state'), 'This board does not run from an SD card image. Update it through its package or binary.');
    return;
  }
  const last = image.last_update;
  const went = last && OUTCOMES[last.outcome] ? ` ${OUTCOMES[last.outcome](last)}` : '';
  say(find('image-state'), `roundel ${image.version} for ${image.board}, with Linux ${image.kernel}.${went}`);
}

/** Names the version of each board while they differ. */
export function showVersions({ nodes }) {
  const versions = [...new Set(nodes.map((node) => node.version).filter(Boolean))];
  const each = versions.map((version) => `${version} on ${nodes.filter((node) => node.version === version).map(called).join(', ')}`);
  find('image-versions').hidden = versions.length < 2;
  say(find('image-versions'), `The boards run different versions: ${each.join('; ')}.`);
}

async function ask(file) {
  complain('');
  button.disabled = true;
  done.replaceChildren('Checking the boards …');
  const steps = await rollout.plan(file, own).catch(fail).finally(() => {
    done.replaceChildren();
    button.disabled = false;
  });
  if (!steps) return;
  if (!steps.some((it) => it.update)) list(steps);
  else {
    confirm('Update the boards?', [...steps.map(lineOf),
      'They restart one at a time, which takes about three minutes each. Keep this page open until the last one restarts.',
      'If the new version does not work on a board, that board returns to the old one, and the update stops. No data is lost.',
    ], 'Update', async () => { send(steps); });
  }
}

const lineOf = ({ board, state }) => `${called(board)}: ${state}`;
const list = (steps) => done.replaceChildren(...steps.map((it) => make('p', {}, lineOf(it))));
const keepOpen = (event) => event.preventDefault();

async function send(steps) {
  button.disabled = true;
  addEventListener('beforeunload', keepOpen);
  const awake = await navigator.wakeLock?.request().catch(() => null);
  await rollout.run(steps, () => list(steps)).catch(fail).finally(() => {
    awake?.release();
    removeEventListener('beforeunload', keepOpen);
    button.disabled = false;
  });
}

function fail(error) {
  if (!(error instanceof Failure)) throw error;
  complain(error.message);
}

function complain(text) {
  say(fault, text);
  fault.hidden = text === '';
}
