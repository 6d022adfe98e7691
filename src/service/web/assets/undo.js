// Restores files from a bucket's trash, and empties it. A restore asks only if it has a choice to offer, or no trash for what it replaces.

import { Failure, call } from './wire.js';
import { bytes, keyText, many, moment } from './word.js';
import { choose } from './dialog.js';
import { each, run } from './job.js';
import { pagesOf, titleOf } from './object.js';
import { OWN_FILE, isRestic, wasRestic } from './repository.js';
import * as retention from './retention.js';

/** @typedef {Record<string, number>} Sums */

export const THINNED = 'Some file was written so often in that hour that its version of this time may be gone, and you get an earlier one. See its Versions.';
const KEPT = 'The replaced content stays in Versions.';
const [WITH_ALL, WITH_REMOVAL] = ['Restore those too', 'Restore, and remove newer files'];

/**
 * Runs all steps of a method, and adds up the numbers in its results.
 * @param {string} method
 * @param {object} params
 * @param {AbortSignal} signal
 * @param {(sums: Sums, by: string) => void} [onStep]
 */
async function repeat(method, params, signal, onStep) {
  /** @type {Sums} */
  const sums = {};
  /** @type {string | undefined} */
  let after;
  do {
    const { next, by, ...counts } = await call(method, { ...params, after });
    for (const [name, count] of Object.entries(counts)) sums[name] = (sums[name] ?? 0) + count;
    onStep?.(sums, retention.byText(by));
    after = next ?? undefined;
  } while (after !== undefined && !signal.aborted);
  return sums;
}

/**
 * Names each kind of file that an undo leaves out, with the way to get it.
 * @param {Sums} sums
 */
const leftOut = ({ renamed, temporary, earlier, later, thinned, others, blocked }) => [
  others && `Left out: ${many(others, 'file')} that another key has replaced or removed since. See their Versions, or the trash.`,
  renamed && `Left out: ${many(renamed, 'file')} with the same content as a newer file, as after a rename. See the trash.`,
  blocked && `Left out: ${many(blocked, 'file')} with the name of a folder, or in a folder with the name of a file. See the trash, rename what is in the way, and restore again.`,
  temporary && `Left out: ${many(temporary, 'file')} named like a lock or a temporary file. See the trash.`,
  earlier && `Left out: ${many(earlier, 'file')} replaced or removed in the two weeks before that time. See Hour by hour.`,
  later && `Left out: ${many(later, 'file')} written after that time, and then replaced or removed. See Hour by hour.`,
  thinned && THINNED,
].filter(Boolean).map(String);

/**
 * Restores a file or a folder from the trash or from a time.
 * @param {import('./object.js').Place} place
 * @param {{timeMs?: number, isPartial?: boolean}} past
 */
export const restore = (place, { timeMs, isPartial }) => run(`Restore ${titleOf(place)}`, async ({ signal, report }) => {
  const history = timeMs && place.key === '' ? (await retention.count(place.bucket, signal)).buckets[0] : undefined;
  const suspects = history?.warnings.find((it) => it.time_ms === timeMs)?.by ?? [];
  const culprits = suspects.length > 1 ? await chooseAmong(suspects) : undefined;
  if (culprits === '') return 'Nothing was restored.';
  const params = { bucket: place.bucket, path: place.key, as_of: timeMs, partial: isPartial, by: culprits };
  if (await wasBackup(place, timeMs, isPartial)) return restoreBackup(place, params, signal, report);
  const next = history?.warnings.filter((it) => it.time_ms >= (timeMs ?? 0))[1];
  let by = '';
  const plan = await repeat('undo_objects', { ...params, count: true }, signal, (_, text) => { by = text; });
  const { restored, reverted, newer } = plan;
  const other = newer && !isPartial ? WITH_REMOVAL : (plan.renamed + plan.temporary && WITH_ALL) || undefined;
  if (restored + reverted === 0 && !other) return [plan.blocked ? 'Nothing was restored.' : timeMs ? 'Nothing has changed here since then.' : 'Nothing was removed here.', ...leftOut(plan)].join(' ');
  const isSafe = !(reverted || other === WITH_REMOVAL) || Boolean(await retention.keepTime(place.bucket));
  const texts = [next && `Much was changed again after ${moment(next.time_ms)}. If only that was not meant, cancel, and undo that warning.`,
    by && `Only the changes${by} are undone. The files of others stay.`,
    restored && `This brings back ${many(restored, 'removed file')}.`,
    reverted && `It gives ${many(reverted, 'file')} the content of ${moment(timeMs)}.${isSafe ? ` ${KEPT}` : ''}`,
    newer && `Restore keeps ${many(newer, 'newer file')}.${other === WITH_REMOVAL ? ' After an attack, remove such files.' : ''}`,
    !isSafe && retention.finality()];
  const answer = !signal.aborted && (isSafe && !other && !next ? 'Restore'
    : await choose(`Restore ${titleOf(place)}?`, [...texts.filter(Boolean).map(String), ...leftOut(plan)], 'Restore', other));
  if (!answer) return '';
  const describe = (/** @type {Sums} */ it) => `${many(it.restored + it.reverted, 'file')} restored`;
  const done = await repeat('undo_objects', { ...params, all: answer === WITH_ALL, remove_new: answer === WITH_REMOVAL }, signal, (it) => report(`${describe(it)} …`));
  return [`${signal.aborted ? 'Cancelled: ' : ''}${describe(done)}${by && `, which undoes the changes${by}`}.`, ...isSafe && done.reverted ? [KEPT] : [], ...leftOut(done)].join(' ');
});

/** @type {(bucket: string, version: {key: string, version: string}) => Promise<unknown>} */
export const restoreVersion = (bucket, { key, version }) => call('copy_object', { bucket, key, version, to: `${bucket}/${key}` });

/**
 * Takes back the removal or replacement of exactly these files. An undo of their folder would also bring back earlier ones.
 * @param {string} bucket
 * @param {{key: string, size: ?number}[]} changes Each with the size of what was uploaded, or null for a removal.
 */
export const takeBack = (bucket, changes) => run(`Restore in ${bucket}`, async ({ signal, report }) => {
  let done = 0;
  // The bucket may have been removed with its files.
  await call('set_bucket', { bucket });
  await each(changes, 4, signal, async ({ key, size }) => {
    /** @type {{versions: {key: string, version: string, current: boolean, size: ?number}[]}} The change, perhaps a removal, and the wanted one. */
    const { versions } = await call('list_versions', { bucket, key, limit: 3 });
    if (versions.length > 0 && versions[0].size !== size) throw new Failure(`${titleOf({ bucket, key })} has changed again, and stays as it is. See its Versions.`);
    const last = versions.find((it) => !it.current && it.size !== null);
    if (!last) throw new Failure(`${titleOf({ bucket, key })} is no longer in the trash.`);
    await restoreVersion(bucket, last);
    if (!key.endsWith('/')) done += 1;
    report(`${many(done, 'file')} restored …`);
  });
  return signal.aborted ? `Cancelled: ${many(done, 'file')} restored.` : `${done ? many(done, 'file') : 'The folder is'} restored.`;
});

/**
 * Returns whether a folder is a restic repository, or was one at that time.
 * @param {import('./object.js').Place} place
 * @param {number} [timeMs]
 * @param {boolean} [isPartial]
 */
const wasBackup = async ({ bucket, key }, timeMs, isPartial) => await isRestic(bucket, key)
  || (timeMs && (await isRestic(bucket, key, { as_of: timeMs, partial: isPartial }) || wasRestic(bucket, key)));

/**
 * Brings the parts of a repository back. A newer part may be all that a later day has, so none is removed.
 * @param {import('./object.js').Place} place
 * @param {{as_of?: number}} params
 * @param {AbortSignal} signal
 * @param {(text: string) => void} report
 */
async function restoreBackup(place, params, signal, report) {
  const since = params.as_of ? ` since ${moment(params.as_of)}` : '';
  const texts = [`This brings back the parts of the backup that were removed or overwritten${since}. Nothing is removed, so newer days stay.`, retention.finality()];
  if (!await retention.keepTime(place.bucket) && !await choose(`Undo the damage to ${titleOf(place)}?`, texts, 'Undo')) return '';
  const done = await repeat('undo_objects', params, signal, (it) => report(`${many(it.restored + it.reverted, 'part')} …`));
  const later = params.as_of && done.later ? await restoreLaterParts(place, params.as_of, signal) : 0;
  const parts = done.restored + done.reverted + later;
  // The trash offers to drop an attacker's files only if the undo is the last change.
  if (await removeForeign(place, params.as_of ?? Infinity, signal) || later) await repeat('undo_objects', params, signal);
  return parts ? `${signal.aborted ? 'Cancelled: ' : ''}${many(parts, 'part')} came back, and newer days stay. Open the backup, and check your files.` : `No part was removed or overwritten${since}.`;
}

/**
 * An undo to a time leaves out the parts that were written after it. restic writes each part once, so its first version is the
 * right one. Returns the number of parts that get it back.
 * @param {import('./object.js').Place} place
 * @param {number} sinceMs
 * @param {AbortSignal} signal
 */
async function restoreLaterParts({ bucket, key: prefix }, sinceMs, signal) {
  /** @typedef {{key: string, version: string, written_ms: number, current: boolean, etag: ?string}} Version */
  /** @type {Map<string, {etag: ?string, first?: Version}>} */
  const parts = new Map();
  /** @type {string | undefined} */
  let after;
  do {
    /** @type {{versions: Version[], next: ?string}} */
    const page = await call('list_versions', { bucket, prefix, after });
    for (const it of page.versions.filter(({ key }) => OWN_FILE.test(key.slice(prefix.length)) && !/(^|\/)locks\/|report\.txt$/.test(key))) {
      const known = parts.get(it.key) ?? { etag: null };
      parts.set(it.key, { etag: it.current ? it.etag : known.etag, first: it.etag ? it : known.first });
    }
    after = page.next ?? undefined;
  } while (after !== undefined && !signal.aborted);
  const lost = signal.aborted ? [] : [...parts.values()].flatMap(({ etag, first }) => (first && first.written_ms > sinceMs && first.etag !== etag ? [first] : []));
  await each(lost, 4, signal, (it) => restoreVersion(bucket, it));
  return lost.length;
}

/**
 * Offers to remove the newer files in a repository that restic cannot have written, such as encrypted copies of its parts.
 * Returns whether it has.
 * @param {import('./object.js').Place} place
 * @param {number} sinceMs
 * @param {AbortSignal} signal
 */
async function removeForeign(place, sinceMs, signal) {
  const keys = [];
  for await (const page of pagesOf(place, signal)) {
    const newer = page.filter((it) => it.time_ms > sinceMs).map((it) => it.key.slice(place.key.length));
    // Only the end of a name counts, since another repository may be below this one.
    keys.push(...newer.filter((key) => ![1, 2, 3].some((count) => OWN_FILE.test(key.split('/').slice(-count).join('/')))));
  }
  if (keys.length === 0 || signal.aborted) return false;
  const texts = [`Files that are no part of the backup were added since then, such as ${keyText(keys[0], 60)}. After an attack, remove them. Cancel keeps them.`];
  if (!await choose(`Remove ${many(keys.length, 'other file')}?`, texts, 'Remove')) return false;
  await each(keys, 4, signal, (key) => call('remove_object', { ...place, key: place.key + key }));
  return true;
}

/**
 * Returns the ids of the keys that the owner blames, if several took part in an undone change.
 * @param {string} bucket
 * @param {number} afterMs
 */
async function chooseCulprits(bucket, afterMs) {
  const suspects = await call('purge_history', { bucket, written_after: afterMs, count: true }).then(() => null, (error) => error.data?.by);
  return suspects ? chooseAmong(suspects) : undefined;
}

/** @param {any[]} suspects */
async function chooseAmong(suspects) {
  const ids = [];
  for (const author of suspects) {
    const text = 'Several keys took part in that change. Cancel keeps what this one has stored.';
    if (await choose(`Was the damage done${retention.byText([author])}?`, [text], 'Yes')) ids.push(author.id);
  }
  return ids.join(',');
}

/**
 * Counts the old versions of a bucket, asks, and drops them. After an undo, it first offers only
 * those that the undone change has written.
 * @param {string} bucket
 */
export const purge = (bucket) => run(`Emptying the trash of ${bucket}`, async ({ signal }) => {
  const [history] = (await retention.count(bucket, signal)).buckets;
  const afterMs = history.unwanted_after_ms ?? undefined;
  if (history.warning && !afterMs) throw new Failure(retention.UNANSWERED);
  const isRisky = !afterMs && history.needed_until_ms !== null;
  const culprits = afterMs && await chooseCulprits(bucket, afterMs);
  if (culprits === '') return 'Nothing was dropped.';
  const walk = async (/** @type {object} */ more) => {
    let by = '';
    const sums = await repeat('purge_history', { bucket, written_after: afterMs, by: culprits, force: isRisky, ...more }, signal, (_, text) => { by = text; });
    return `${many(sums.versions, 'old version')} (${bytes(sums.bytes)})${by}`;
  };
  const [amount, other] = [await walk({ count: true }), history.numbered && !afterMs ? 'Remove those too' : undefined];
  const texts = [afterMs ? `This drops the old versions that were written after ${moment(afterMs)}, when the undone change began: ${amount}. Check your files first, and restore from the trash whatever you stored since.`
    : `This drops all removed and replaced files of the whole top folder: ${amount}.`,
  isRisky && `Your undo did not restore the files that were lost after ${moment(history.needed_until_ms)}. They would be gone for good.`,
  other && `S3 versioning keeps ${many(history.numbered, 'more version')} (${bytes(history.numbered_bytes)}) without a time limit.`, 'It cannot be undone.'];
  const answer = !signal.aborted && await choose(`Empty the trash of ${bucket}?`, texts.filter(Boolean).map(String), 'Remove', other);
  return answer ? `Dropped ${await walk({ versions: answer === other })}. The room comes back within about 20 minutes.` : 'Nothing was dropped.';
});
