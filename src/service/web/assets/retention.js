// How long the trash of each bucket keeps removed and replaced files, and the dialogs that change that.

import { Failure, call, poll } from './wire.js';
import { bytes, duration, many } from './word.js';
import { ask, choose, edit } from './dialog.js';
import * as owner from './owner.js';

/**
 * @typedef {object} History A row of `get_history`.
 * @property {string} name
 * @property {{by: Author[], files_max: number}[]} normal
 * @property {number} keep_s
 * @property {boolean} warn
 * @property {boolean} protected
 * @property {number} oldest_ms
 * @property {number} versions
 * @property {number} bytes
 * @property {?Warning} warning
 * @property {Warning[]} warnings
 * @property {number} numbered
 * @property {number} numbered_bytes
 * @property {?number} needed_until_ms
 * @property {?number} unwanted_after_ms
 * @typedef {{time_ms: number, files: number, by: Author[]}} Warning
 * @typedef {{id: string, name: ?string, kind: string, text: string, revocable: boolean}} Author
 * @typedef {{hour_ms: number, before_ms: ?number, written: number, replaced: number, removed: number, by: Author[]}} Hour
 */

const DAY_S = 86400;
const KEEP_S = 30 * DAY_S;
const FIRST_COUNT_MS_MAX = 5000;
export const NOT_YET = 'This folder has no trash yet. It gets one by itself once every board is updated.';
export const UNANSWERED = 'Much of this folder has changed, and its trash may hold the only good files. Undo or accept that change under Files first.';
/** @type {?{raised: boolean, buckets: History[]}} Null for a reader who may not write. */
let state = null;

export async function load() {
  state = owner.storesFiles() ? await poll('get_history') ?? state : null;
}

/**
 * Returns the history of a bucket. For the owner, it includes the changes of the last hour.
 * @param {string} bucket
 * @param {AbortSignal} signal
 * @returns {Promise<{buckets: History[], changes: Hour[]}>}
 */
export async function count(bucket, signal) {
  if (owner.rules()) await call('set_history', { bucket, now: true });
  for (;;) {
    const result = await call('get_history', { bucket });
    if (!result.buckets[0]?.counting || signal.aborted) return result;
    await new Promise((resolve) => { setTimeout(resolve, 300); });
  }
}

export const all = () => state?.buckets ?? [];
/** @param {string} bucket */
export const of = (bucket) => all().find((it) => it.name === bucket);
/** Returns whether the ring is still being updated from a release without a trash. */
export const isAwaited = () => state?.raised === false;

/** @param {number} seconds */
export const keepText = (seconds) => (seconds % DAY_S ? duration(seconds * 1000) : many(seconds / DAY_S, 'day'));

/**
 * Returns how long a file that is removed or replaced now stays in the trash, such as `30 days`. It is empty unless the board confirms it.
 * @param {string} bucket
 */
export async function keepTime(bucket) {
  try {
    /** @type {History | undefined} */
    let history = (await call('get_history', { bucket })).buckets[0];
    // A trash covers the older files only after its first count.
    if (history?.keep_s && !history.protected) [history] = (await count(bucket, AbortSignal.timeout(FIRST_COUNT_MS_MAX))).buckets;
    return history?.keep_s && history.protected ? keepText(history.keep_s) : '';
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return '';
  }
}

/** Returns the sentence that ends a question whether to remove or replace files without a trash. */
export const finality = () => `This cannot be undone.${isAwaited() ? ` ${NOT_YET}` : ''}`;

/**
 * Refuses to shorten a trash while its bucket has an unanswered warning.
 * @param {string} bucket
 */
async function checkNoWarning(bucket) {
  if ((await count(bucket, AbortSignal.timeout(60000))).buckets[0].warning) throw new Failure(UNANSWERED);
}

/**
 * @param {History} old
 * @param {() => unknown} onChange
 */
export function configure(old, onChange) {
  const { name: bucket } = old;
  const choices = [...new Set([7 * DAY_S, KEEP_S, 90 * DAY_S, 365 * DAY_S, old.keep_s || KEEP_S])].sort((a, b) => a - b);
  const room = old.protected ? `At the last count, ${many(old.versions, 'old version')} took ${bytes(old.bytes)}.` : 'They take room until then.';
  edit({
    title: `Trash settings of ${bucket}`,
    fields: [{
      name: 'keep',
      label: 'Keep removed and replaced files',
      value: String(old.keep_s),
      options: [...choices.map((it) => [String(it), `For ${keepText(it)}`]), ['0', 'Not at all']],
      hint: `${room} A program’s key or token cannot drop them.`,
    }, { name: 'warn', label: 'Warn me when much of this folder changes at once', type: 'checkbox', value: old.warn }],
    async submit({ keep, warn }) {
      // A time that the owner has left as it was is no choice of theirs.
      const seconds = Number(keep) === old.keep_s ? undefined : Number(keep);
      if (seconds !== undefined && seconds < (of(bucket) ?? old).keep_s) {
        await checkNoWarning(bucket);
        if (!await confirmShorter()) return;
      }
      await call('set_history', { bucket, keep_s: seconds, warn });
      await onChange();
    },
  });
}

export const confirmShorter = () => choose('Keep them for a shorter time?', ['Older versions are dropped for good.'], 'Remove');

/** @param {string} bucket */
export const keepNone = (bucket) => ask(`Keep no trash in ${bucket}?`,
  ['The files in its trash are dropped for good. From then on, a file that is removed or replaced there cannot be restored.'], 'Keep no trash', async () => {
    await checkNoWarning(bucket);
    await call('set_history', { bucket, keep_s: 0 });
  });

/** @param {Author[]} authors */
export const byText = (authors) => (authors.length ? ` by ${authors.map((it) => it.text).join(' and ')}` : '');
