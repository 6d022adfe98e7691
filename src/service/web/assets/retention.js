// Which buckets keep their removed and replaced files, and the dialogs that change that.

import { Failure, call, poll } from './wire.js';
import { bytes, duration, many } from './word.js';
import { choose, edit } from './dialog.js';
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
export const UPGRADE = 'Afterwards, the boards cannot go back to an old version of roundel that lacks it.';
/** @type {?{raised: boolean, default_keep_s: ?number, buckets: History[]}} Null for a reader who may not write. */
let state = null;

export async function load() {
  state = owner.storesFiles() ? await poll('_get_history') ?? state : null;
}

/**
 * Returns the history of a bucket. For the owner, it includes the changes of the last hour.
 * @param {string} bucket
 * @param {AbortSignal} signal
 * @returns {Promise<{buckets: History[], changes: Hour[]}>}
 */
export async function count(bucket, signal) {
  if (owner.rules()) await call('_set_history', { bucket, now: true });
  for (;;) {
    const result = await call('_get_history', { bucket });
    if (!result.buckets[0]?.counting || signal.aborted) return result;
    await new Promise((resolve) => { setTimeout(resolve, 300); });
  }
}

export const all = () => state?.buckets ?? [];
/** @param {string} bucket */
export const of = (bucket) => all().find((it) => it.name === bucket);
/** Returns whether any bucket keeps old files, or will when it is created. */
export const isUsed = () => Boolean(state?.default_keep_s) || all().some((it) => it.keep_s > 0);

/** @param {number} seconds */
const keepText = (seconds) => (seconds % DAY_S ? duration(seconds * 1000) : many(seconds / DAY_S, 'day'));

/**
 * Returns the sentence that ends the question whether to remove files.
 * @param {string} bucket
 */
export function consequence(bucket) {
  const seconds = of(bucket)?.keep_s;
  return seconds ? `You can restore from the history for ${keepText(seconds)}.` : 'This cannot be undone.';
}

/**
 * Returns the field with which a new bucket gets history.
 * @param {boolean} [isProposed] By default, history is proposed if it needs no upgrade.
 * @returns {import('./dialog.js').Field}
 */
export const keepField = (isProposed = state?.raised) => ({
  name: 'keep',
  label: 'Removed and replaced files',
  value: isProposed ? String(KEEP_S) : '0',
  options: [['0', 'Are gone at once'], [String(KEEP_S), 'Can be restored for 30 days']],
  hint: state?.raised ? undefined : `Restoring needs history. ${UPGRADE}`,
  when: ({ bucket }) => owner.rules() && !state?.default_keep_s && !of(bucket),
});

/**
 * Carries out the choice in that field, once the bucket exists.
 * @param {import('./dialog.js').Values} values
 */
export async function apply(values) {
  if (keepField().when?.(values) && values.keep !== '0') await call('_set_history', { bucket: values.bucket, keep_s: Number(values.keep) });
}

/**
 * @param {string} bucket
 * @param {() => unknown} onChange
 */
export function configure(bucket, onChange) {
  const old = of(bucket);
  const choices = [...new Set([7 * DAY_S, KEEP_S, 90 * DAY_S, 365 * DAY_S, old?.keep_s || KEEP_S])].sort((a, b) => a - b);
  const room = old?.protected ? `At the last count, ${many(old.versions, 'old version')} took ${bytes(old.bytes)}.` : 'They take room until then.';
  edit({
    title: `History of ${bucket}`,
    word: old ? 'Save' : 'Switch on',
    fields: [{
      name: 'keep',
      label: 'Keep removed and replaced files',
      value: String(old?.keep_s ?? KEEP_S),
      options: [...choices.map((it) => [String(it), `For ${keepText(it)}`]), ...(old ? [['0', 'Not at all']] : [])],
      hint: `${room} A program’s key or token cannot drop them.${state?.raised ? '' : ` ${UPGRADE}`}`,
    }, { name: 'warn', label: 'Warn me when much of this bucket changes at once', type: 'checkbox', value: old?.warn ?? true }],
    async submit({ keep, warn }) {
      const isShorter = Number(keep) < (old?.keep_s ?? 0);
      if (isShorter && (await count(bucket, AbortSignal.timeout(60000))).buckets[0].warning) {
        throw new Failure('Much of this bucket has changed, and its history may hold the only good files. Undo or accept that change first.');
      }
      if (isShorter && !await choose('Keep them for a shorter time?', ['Older versions are dropped for good.'], 'Remove')) return;
      await call('_set_history', { bucket, keep_s: Number(keep), warn });
      await onChange();
    },
  });
}

/**
 * Offers history for all buckets, in the guided set-up.
 * @param {() => unknown} onChange
 */
export function recommend(onChange) {
  edit({
    title: 'Keep removed files for 30 days',
    word: 'Switch on',
    fields: [{
      name: 'scope',
      label: 'For',
      options: [['all', 'All files, now and later'], ['new', 'Only buckets that are created later']],
      hint: `Removed and replaced files then take room for 30 days. For a recorder that makes room by deleting, switch it off under Files. ${state?.raised ? '' : UPGRADE}`,
    }],
    async submit({ scope }) {
      await call('_set_history', { default: true, keep_s: KEEP_S });
      for (const { name } of scope === 'all' ? (await call('_list_objects', {})).buckets : []) {
        if (!of(name)) await call('_set_history', { bucket: name, keep_s: KEEP_S });
      }
      await onChange();
    },
  });
}

/** @param {Author[]} authors */
export const byText = (authors) => (authors.length ? ` by ${authors.map((it) => it.text).join(' and ')}` : '');
