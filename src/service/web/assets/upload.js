// Uploads files and folders that the user chose or dropped, skips those that are there, and asks before it replaces any.

import { Failure } from './wire.js';
import { bytes, count, duration, keyText, many } from './word.js';
import { choose } from './dialog.js';
import { hasContent } from './equal.js';
import { each, run } from './job.js';
import { pagesOf, titleOf } from './object.js';
import { send, untilWritable } from './transfer.js';
import * as retention from './retention.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {import('./job.js').Job} Job
 * @typedef {{path: string, file: File, mayReplace?: boolean, isStored?: boolean}} Source A local file, and its path below the target folder.
 */

/** A browser opens six connections to a board, and the rest of the page needs some of them. */
const FILES_AT_ONCE = 3;
/** An upload continues after a file has failed, until this many have. */
const FAILURES_MAX = 3;
/** The rate is the average over this time. */
const RATE_WINDOW_MS = 10000;
const REPORT_MS = 250;
const NAMES_SHOWN_MAX = 5;
/** @type {Promise<unknown>} Settles when all earlier uploads have ended. */
let queue = Promise.resolve();

/**
 * Uploads the files of a file input.
 * @param {Place} folder
 * @param {File[]} files
 */
export function chosen(folder, files) {
  enqueue(folder, async () => files.map((file) => ({ path: file.webkitRelativePath || file.name, file })));
}

/**
 * Uploads the files and folders of a drop. Must be called during the event.
 * @param {Place} folder
 * @param {DataTransfer} transfer
 */
export function dropped(folder, transfer) {
  const items = [...transfer.items].map((item) => item.webkitGetAsEntry() ?? item.getAsFile());
  enqueue(folder, async (signal) => {
    /** @type {Source[]} */
    const sources = [];
    for (const item of items) {
      if (item instanceof File) sources.push({ path: item.name, file: item });
      else if (item) await collect(item, sources, signal);
    }
    return sources;
  });
}

/**
 * Adds a dropped file, or all files below a dropped folder, to `sources`.
 * @param {FileSystemEntry} entry
 * @param {Source[]} sources
 * @param {AbortSignal} signal
 */
async function collect(entry, sources, signal) {
  const path = entry.fullPath.slice(1);
  /** @type {<T>(begin: (resolve: (value: T) => void, reject: () => void) => void) => Promise<T>} */
  const read = (begin) => new Promise((resolve, reject) => {
    begin(resolve, () => reject(new Failure(`${keyText(path, 80)} cannot be read, so nothing was uploaded. Check its permissions.`)));
  });
  if (entry.isFile) {
    sources.push({ path, file: await read((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, reject)) });
    return;
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  while (!signal.aborted) {
    /** @type {FileSystemEntry[]} A reader returns a folder's entries in portions. */
    const children = await read((resolve, reject) => reader.readEntries(resolve, reject));
    if (children.length === 0) return;
    for (const child of children) await collect(child, sources, signal);
  }
}

/**
 * @param {Place} folder
 * @param {(signal: AbortSignal) => Promise<Source[]>} find
 */
function enqueue(folder, find) {
  const earlier = queue;
  const ended = run(`Upload to ${titleOf(folder)}`, async (job) => {
    job.report('Waiting for an earlier upload …');
    await Promise.race([earlier, new Promise((resolve) => { job.signal.onabort = resolve; })]);
    job.report('Preparing …');
    const found = await find(job.signal);
    if (found.length === 0 && !job.signal.aborted) throw new Failure('There are no files to upload. For an empty folder, choose New folder.');
    await untilWritable(job.signal, job.report);
    const sources = job.signal.aborted ? [] : await approved(folder, renamed(found, new Set()), job);
    const missing = sources.filter((it) => !it.isStored);
    const skipped = sources.length - missing.length;
    if (sources.length === 0) return 'Upload cancelled.';
    return [missing.length > 0 && await sendAll(folder, missing, job), skipped > 0 && `${many(skipped, 'file')} ${skipped === 1 ? 'was' : 'were'} there already.`].filter(Boolean).join(' ');
  });
  queue = Promise.allSettled([earlier, ended]);
}

/**
 * Returns the files to upload and those that are stored already, after asking the user about the others that exist.
 * @param {Place} folder
 * @param {Source[]} sources
 * @param {Job} job
 * @returns {Promise<Source[]>}
 */
async function approved(folder, sources, job) {
  const { signal } = job;
  /** @type {Map<string, number>} */
  let sizes;
  try {
    sizes = await existing(folder, sources.map((it) => it.path), signal);
  } catch (error) {
    // With one of two boards offline, files can be written but not listed.
    if (!(error instanceof Failure) || error.code !== -32003) throw error;
    const texts = ['The folder cannot be listed now, so files with the same names would be replaced.', error.message];
    return await choose('Upload anyway?', texts, 'Upload') ? sources.map((it) => ({ ...it, mayReplace: true })) : [];
  }
  const taken = await markStored(folder, sources, sizes, job);
  if (signal.aborted) return [];
  if (taken.size === 0) return sources;
  const others = sources.filter((it) => !taken.has(it.path));
  const names = [...taken].slice(0, NAMES_SHOWN_MAX).map((path) => keyText(path, 60)).join(', ');
  const more = taken.size > NAMES_SHOWN_MAX ? ` and ${count(taken.size - NAMES_SHOWN_MAX)} more` : '';
  const answer = await choose(`${many(taken.size, 'file')} with the same name`,
    [`${titleOf(folder)} already has ${names}${more}, with other content.`, retention.of(folder.bucket)?.keep_s ? 'A replaced file stays in the history.' : 'Replacing a file cannot be undone.'],
    'Keep both', others.some((it) => !it.isStored) ? 'Skip existing' : undefined, 'Replace');
  if (answer === 'Keep both') return keepBoth(folder, sources, taken, job);
  if (answer !== 'Replace') return answer ? others : [];
  return sources.map((it) => ({ ...it, mayReplace: taken.has(it.path) }));
}

/**
 * Numbers each file whose name is taken, or is that of an earlier one: `photo (2).jpg`.
 * @param {Source[]} sources
 * @param {Set<string>} taken
 */
function renamed(sources, taken) {
  const [wanted, used] = [new Set(sources.map((it) => it.path)), new Set(taken)];
  return sources.map((source) => {
    let { path } = source;
    for (let number = 2; used.has(path) || (path !== source.path && wanted.has(path)); number += 1) {
      path = source.path.replace(/([^/])(\.[^./]*)?$/u, `$1 (${number})$2`);
    }
    used.add(path);
    return { ...source, path };
  });
}

/**
 * Marks the sources whose content is stored under their path. Returns the paths that have other content.
 * @param {Place} folder
 * @param {Source[]} sources
 * @param {Map<string, number>} sizes Those of the paths that exist.
 * @param {Job} job
 */
async function markStored({ bucket, key }, sources, sizes, job) {
  const alike = sources.filter((it) => sizes.get(it.path) === it.file.size);
  let compared = 0;
  await each(alike, FILES_AT_ONCE, job.signal, async (source) => {
    job.report(`Comparing ${count(compared)} of ${many(alike.length, 'file')} with those that are there …`, compared / alike.length);
    source.isStored = await hasContent({ bucket, key: key + source.path }, source.file, job.signal);
    compared += 1;
  });
  return new Set(sources.filter((it) => sizes.has(it.path) && !it.isStored).map((it) => it.path));
}

/**
 * Returns the files under names that the folder does not have. An earlier upload may have kept one under such a name.
 * @param {Place} folder
 * @param {Source[]} sources
 * @param {Set<string>} taken Grows with each name that is tried in vain.
 * @param {Job} job
 */
async function keepBoth(folder, sources, taken, job) {
  while (!job.signal.aborted) {
    const [stored, rest] = [sources.filter((it) => it.isStored), sources.filter((it) => !it.isStored)];
    if (rest.length === 0) return stored;
    const candidates = renamed(rest, taken);
    const sizes = await existing(folder, candidates.map((it) => it.path), job.signal);
    if (sizes.size === 0) return [...stored, ...candidates];
    await markStored(folder, candidates, sizes, job);
    candidates.forEach(({ isStored }, at) => { rest[at].isStored = isStored; });
    for (const path of sizes.keys()) taken.add(path);
  }
  return [];
}

/**
 * Returns the sizes of those of `paths` that exist in a folder. Lists only the prefix that they share.
 * @param {Place} folder
 * @param {string[]} paths
 * @param {AbortSignal} signal
 */
async function existing({ bucket, key }, paths, signal) {
  const shared = [...paths[0]];
  for (const path of paths) while (!path.startsWith(shared.join(''))) shared.pop();
  const prefix = shared.join('');
  const delimiter = paths.some((path) => path.includes('/', prefix.length)) ? '' : '/';
  const wanted = new Set(paths);
  /** @type {Map<string, number>} */
  const sizes = new Map();
  for await (const entries of pagesOf({ bucket, key: key + prefix }, signal, delimiter)) {
    for (const it of entries) if (wanted.has(it.key.slice(key.length))) sizes.set(it.key.slice(key.length), it.size);
  }
  return sizes;
}

/**
 * @param {Place} folder
 * @param {Source[]} sources
 * @param {Job} job
 */
async function sendAll({ bucket, key }, sources, job) {
  const total = sources.reduce((sum, it) => sum + it.file.size, 0);
  /** @type {{name: string, reason: string}[]} */
  const failures = [];
  let [sent, stored, waiting] = [0, 0, ''];
  const samples = [{ ms: performance.now(), sent }];
  const timer = setInterval(() => {
    const ms = performance.now();
    samples.push({ ms, sent });
    while (samples.length > 2 && ms - samples[0].ms > RATE_WINDOW_MS) samples.shift();
    const perMs = Math.max(0, sent - samples[0].sent) / (ms - samples[0].ms);
    const left = sent >= total ? 'storing' : perMs > 0 ? `${duration((total - sent) / perMs + 999)} left` : 'waiting for the board';
    const files = sources.length > 1 ? `${count(stored)} of ${many(sources.length, 'file')}` : keyText(sources[0].path, 60);
    job.report(`${files} · ${bytes(sent)} of ${bytes(total)} · ${waiting || `${bytes(perMs * 1000)}/s · ${left}`}`, sent / total || 0);
  }, REPORT_MS);
  await each(sources, FILES_AT_ONCE, job.signal, async ({ path, file, mayReplace }) => {
    if (failures.length >= FAILURES_MAX) return;
    try {
      await send({ bucket, key: key + path, mayReplace }, file, job.signal, (more) => { sent += more; }, (reason) => { waiting = reason; });
      stored += 1;
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (!job.signal.aborted) failures.push({ name: keyText(path, 60), reason: error.message });
    }
  }).finally(() => clearInterval(timer));
  if (stored === sources.length) return `Uploaded ${many(stored, 'file')} (${bytes(total)}).`;
  const outcome = `${count(stored)} of ${many(sources.length, 'file')} uploaded.`;
  const reasons = [...new Set(failures.map((it) => it.reason))]
    .map((reason) => `${failures.filter((it) => it.reason === reason).map((it) => it.name).join(', ')}: ${reason}`);
  if (failures.length > 0) throw new Failure(`${outcome} ${reasons.join(' ')}`);
  return `Upload cancelled: ${outcome}`;
}
