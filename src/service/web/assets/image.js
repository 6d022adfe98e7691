// The card that this board runs from: its version, how the last update went, and the next one.

import { Failure, call } from './wire.js';
import { ask as confirm } from './dialog.js';
import * as owner from './owner.js';
import { bytes, find, say } from './word.js';

/** Bytes of an update before its root, and of each part that is sent. */
const HEAD_BYTES = 4096;
const PART_BYTES = 512 * 1024;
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

export function start() {
  button.addEventListener('click', () => find('image-file').click());
  find('image-file').addEventListener('change', (event) => {
    const [file] = event.target.files;
    event.target.value = '';
    if (file) ask(file);
  });
}

/** A board that was not started from an image has nothing to say here. */
export function show({ image }) {
  button.hidden = !image || !owner.rules();
  if (!image) {
    say(find('image-state'), 'This board does not run from an SD card image. Update it through its package or binary.');
    return;
  }
  const last = image.last_update;
  const went = last && OUTCOMES[last.outcome] ? ` ${OUTCOMES[last.outcome](last)}` : '';
  say(find('image-state'), `roundel ${image.version} for ${image.board}, with Linux ${image.kernel}.${went}`);
}

function ask(file) {
  complain('');
  confirm('Update this board?', [
    `${file.name} is installed next to the running version. The board then restarts, and is offline for a minute or two.`,
    'If the new version does not work, it is rolled back automatically. No data is lost.',
  ], 'Update', async () => { send(file); });
}

async function send(file) {
  button.disabled = true;
  try {
    const head = await part(file, 0, HEAD_BYTES);
    await call('begin_update', { head_base64: head });
    for (let at = HEAD_BYTES; at < file.size; at += PART_BYTES) {
      const bytes_base64 = await part(file, at, at + PART_BYTES);
      await call('write_update', { offset: at - HEAD_BYTES, bytes_base64 });
      say(done, `${bytes(Math.min(at + PART_BYTES, file.size))} of ${bytes(file.size)} sent …`);
    }
    await call('finish_update', {});
    say(done, 'Upload complete. The board is restarting, and this page will reconnect.');
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    say(done, '');
    complain(`${error.message} The board runs as before.`);
  } finally {
    button.disabled = false;
  }
}

async function part(file, from, to) {
  const data = new Uint8Array(await file.slice(from, to).arrayBuffer());
  let text = '';
  for (let at = 0; at < data.length; at += 8192) text += String.fromCharCode(...data.subarray(at, at + 8192));
  return btoa(text);
}

function complain(text) {
  say(fault, text);
  fault.hidden = text === '';
}
