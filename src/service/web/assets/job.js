// Long operations on files. Each has a row with its progress and a button that cancels it.

import { Failure } from './wire.js';
import { make, say } from './word.js';
import { button, byId, explained } from './dom.js';

/**
 * @typedef {object} Job
 * @property {AbortSignal} signal Aborted when the user cancels.
 * @property {(text: string, share?: number) => void} report Shows the progress; `share` is 0 to 1.
 */

/** @typedef {string | [text: string, ...import('./dom.js').Action[]]} Outcome A sentence, with buttons that take the change back. */

let running = 0;
/** @type {() => void} */
let onEnd = () => {};

/** @param {() => unknown} reload Called when a job has ended. */
export function start(reload) {
  onEnd = reload;
  addEventListener('beforeunload', (event) => running > 0 && event.preventDefault());
}

/** @param {Outcome} outcome */
export function announce(outcome) {
  const [text, ...actions] = typeof outcome === 'string' ? [outcome] : outcome;
  say(byId('file-done'), text);
  byId('file-done').append(...actions.map(([label, action]) => button(label, () => {
    byId('file-path').focus({ preventScroll: true });
    action();
  }, 'plain')));
}

/**
 * Runs a job. If it fails, its row stays until the user dismisses it.
 * @param {string} title
 * @param {(job: Job) => Promise<Outcome>} work
 */
export async function run(title, work) {
  const controller = new AbortController();
  const bar = make('progress', { 'aria-label': title });
  const detail = make('p', { class: 'quiet' });
  const cancel = button('Cancel', () => controller.abort(), null, `Cancel: ${title}`);
  const row = make('li', {}, make('div', {}, make('b', {}, title), bar, detail), cancel);
  const remove = () => {
    if (row.contains(document.activeElement)) byId('file-path').focus();
    row.remove();
  };
  byId('file-jobs').append(row);
  say(byId('file-done'), '');
  running += 1;
  try {
    announce(await work({
      signal: controller.signal,
      report(text, share) {
        say(detail, text);
        if (share !== undefined) bar.value = share;
      },
    }));
    remove();
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    bar.remove();
    detail.replaceWith(make('p', { class: 'fault', role: 'alert' }, ...explained(error)));
    cancel.replaceWith(button('Dismiss', remove, null, `Dismiss: ${title}`));
  } finally {
    running -= 1;
    onEnd();
  }
}

/**
 * Calls `work` for each item, `width` at a time. No call starts after a failure or an abort.
 * @template T
 * @param {T[]} items
 * @param {number} width
 * @param {AbortSignal} signal
 * @param {(item: T) => Promise<unknown>} work
 */
export async function each(items, width, signal, work) {
  let next = 0;
  /** @type {unknown[]} */
  const errors = [];
  const worker = async () => {
    while (next < items.length && errors.length === 0 && !signal.aborted) {
      next += 1;
      await work(items[next - 1]).catch((error) => errors.push(error));
    }
  };
  await Promise.all(Array.from({ length: width }, worker));
  if (errors.length > 0) throw errors[0];
}
