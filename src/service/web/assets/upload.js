// Uploads files and folders that the user chose or dropped, and skips those that are there. It asks before it replaces any without a trash.

import { Failure } from './wire.js';
import { bytes, count, duration, keyText, many } from './word.js';
import { choose } from './dialog.js';
import { hasContent } from './equal.js';
import { announce, each, run } from './job.js';
import { namesText, resolve, titleOf } from './object.js';
import { send, untilWritable } from './transfer.js';
import * as retention from './retention.js';
import * as undo from './undo.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {import('./job.js').Job} Job
 * @typedef {object} Source A local file, and where it goes.
 * @property {File} file
 * @property {string} path Below the target folder.
 * @property {string} [key] The whole path, spelled as the ring has its parts.
 * @property {boolean} [exists] The ring has a file under this key.
 * @property {boolean} [clashes] The key is that of a folder, or has the name of a file as a folder.
 * @property {boolean} [isStored] The ring has this content there.
 * @property {boolean} [mayReplace]
 */

/** A browser opens six connections to a board, and the rest of the page needs some of them. */
const FILES_AT_ONCE = 3;
/** An upload continues after a file has failed, until this many have. */
const FAILURES_MAX = 3;
/** The rate is the average over this time. */
const RATE_WINDOW_MS = 10000;
const REPORT_MS = 250;
/** Keeping both tries this many numbers for each file, on average. */
const NUMBERS_MAX = 1000;
const [KEEP_BOTH, CANCELLED] = ['Keep both', 'Upload cancelled.'];
const UNCHECKED = 'Too few boards are online to list the folder. Files with the same names would be replaced, and a file could get the name of a folder.';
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
 * @param {string} [answer] What to do with a name that is taken, if the user has said so already.
 */
function enqueue(folder, find, answer) {
  const earlier = queue;
  const ended = run(`Upload to ${titleOf(folder)}`, async (job) => {
    job.report('Waiting for an earlier upload …');
    await Promise.race([earlier, new Promise((proceed) => { job.signal.onabort = proceed; })]);
    job.report('Preparing …');
    const found = await find(job.signal);
    if (found.length === 0 && !job.signal.aborted) throw new Failure('There are no files to upload. For an empty folder, choose New folder.');
    await untilWritable(job.signal, job.report);
    return job.signal.aborted ? CANCELLED : upload(folder, renamed(found, new Set()), job, answer);
  });
  queue = Promise.allSettled([earlier, ended]);
}

/**
 * @param {Place} folder
 * @param {Source[]} found
 * @param {Job} job
 * @param {string} [answer]
 * @returns {Promise<import('./job.js').Outcome>}
 */
async function upload(folder, found, job, answer) {
  const isChecked = await locate(folder, found, job);
  // With one of two boards offline, files can be written but not listed.
  if (!isChecked && !await choose('Upload anyway?', [UNCHECKED], 'Upload')) return CANCELLED;
  const wanted = found.filter((it) => !it.clashes);
  const taken = wanted.filter((it) => it.exists && !it.isStored);
  const keepTime = taken.length > 0 && !answer ? await retention.keepTime(folder.bucket) : '';
  if (job.signal.aborted) return CANCELLED;
  const choice = answer ?? (keepTime || taken.length === 0 ? 'Replace' : await choose(`${many(taken.length, 'file')} with the same name`,
    [`${titleOf(folder)} already has ${namesText(taken.map((it) => it.path))}, with other content.`, `Replace drops that content. ${retention.finality()}`],
    KEEP_BOTH, wanted.some((it) => !it.exists) ? 'Skip existing' : undefined, 'Replace'));
  for (const it of wanted) it.mayReplace = !isChecked || (it.exists && choice === 'Replace');
  const sources = choice === KEEP_BOTH ? await keepBoth(folder, wanted, job) : wanted.filter((it) => !it.exists || it.isStored || it.mayReplace);
  if (!choice || job.signal.aborted) return CANCELLED;
  const missing = sources.filter((it) => !it.isStored);
  const skipped = sources.length - missing.length;
  const sent = missing.length > 0 ? await sendAll(folder, missing, job) : {};
  const text = [sent.text, skipped > 0 && `${many(skipped, 'file')} ${skipped === 1 ? 'was' : 'were'} there already.`].filter(Boolean).join(' ');
  const replaced = keepTime ? missing.filter((it) => it.exists && it.isStored) : [];
  const outcome = replaced.length > 0 ? withWayBack(text, folder, replaced, keepTime) : text;
  const clashes = found.filter((it) => it.clashes).map((it) => it.path);
  const faults = [sent.fault, clashes.length > 0 && `Not uploaded: ${namesText(clashes)}. A file and a folder would have the same name. Rename one of them first.`].filter(Boolean);
  if (faults.length === 0) return outcome;
  announce(outcome);
  throw new Failure(faults.join(' '));
}

/**
 * Adds to an outcome which files were replaced, and the buttons that bring them back.
 * @param {string} text
 * @param {Place} folder
 * @param {Source[]} replaced
 * @param {string} keepTime
 * @returns {import('./job.js').Outcome}
 */
function withWayBack(text, folder, replaced, keepTime) {
  const restore = () => undo.takeBack(folder.bucket, replaced.map((it) => ({ key: String(it.key), size: it.file.size })));
  return [`${text} Replaced ${namesText(replaced.map((it) => it.path))}. The earlier content is in the trash for ${keepTime}.`.trim(), ['Restore', restore],
    [KEEP_BOTH, () => restore().then(() => enqueue(folder, async () => replaced.map(({ path, file }) => ({ path, file })), KEEP_BOTH))]];
}

/**
 * Finds the key of each source, and what the ring has there. Returns whether the ring could be asked.
 * @param {Place} folder
 * @param {Source[]} sources
 * @param {Job} job
 */
async function locate({ bucket, key: prefix }, sources, job) {
  const { found, isChecked } = await resolve(bucket, sources.map((it) => prefix + it.path));
  // The upload itself may bring a file and a folder of one name.
  const folders = new Set(found.flatMap(({ key }) => [...key.matchAll(/\//g)].map((it) => key.slice(0, it.index).normalize())));
  found.forEach(({ key, kind, below_file: belowFile }, at) => Object.assign(sources[at],
    { key, exists: kind === 'file', clashes: kind === 'folder' || belowFile !== null || folders.has(key.normalize()) }));
  const namesakes = sources.filter((it) => it.exists && !it.clashes);
  let compared = 0;
  await each(namesakes, FILES_AT_ONCE, job.signal, async (source) => {
    job.report(`Comparing ${count(compared)} of ${many(namesakes.length, 'file')} with those that are there …`, compared / namesakes.length);
    source.isStored = await hasContent({ bucket, key: String(source.key) }, source.file, job.signal);
    compared += 1;
  });
  return isChecked;
}

/**
 * Numbers each file whose name is taken, or is that of an earlier one: `photo (2).jpg`.
 * @param {Source[]} sources
 * @param {Set<string>} taken Normalised paths, because two spellings of an accent are one name.
 * @returns {Source[]}
 */
function renamed(sources, taken) {
  const [wanted, used] = [new Set(sources.map((it) => it.path.normalize())), new Set(taken)];
  return sources.map((source) => {
    let { path } = source;
    for (let number = 2; used.has(path.normalize()) || (path !== source.path && wanted.has(path.normalize())); number += 1) {
      path = source.path.replace(/([^/])(\.[^./]*)?$/u, `$1 (${number})$2`);
    }
    used.add(path.normalize());
    return { path, file: source.file };
  });
}

/**
 * Returns the files under names that the folder does not have. An earlier upload may have kept one under such a name.
 * @param {Place} folder
 * @param {Source[]} sources
 * @param {Job} job
 */
async function keepBoth(folder, sources, job) {
  const taken = new Set(sources.filter((it) => it.exists).map((it) => it.path.normalize()));
  while (!job.signal.aborted) {
    const [stored, rest] = [sources.filter((it) => it.isStored), sources.filter((it) => !it.isStored)];
    const candidates = renamed(rest, taken);
    await locate(folder, candidates, job);
    const refused = candidates.filter((it) => it.exists || it.clashes);
    if (refused.length === 0) return [...stored, ...candidates];
    if (taken.size > sources.length * NUMBERS_MAX) throw new Failure('No free name was found. Rename the files, or upload them into another folder.');
    candidates.forEach(({ isStored }, at) => { rest[at].isStored = isStored; });
    for (const { path } of refused) taken.add(path.normalize());
  }
  return [];
}

/**
 * Sends files, and marks those that are stored.
 * @param {Place} folder
 * @param {Source[]} sources
 * @param {Job} job
 * @returns {Promise<{text?: string, fault?: string}>}
 */
async function sendAll({ bucket }, sources, job) {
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
  await each(sources, FILES_AT_ONCE, job.signal, async (source) => {
    const { path, key = '', file, mayReplace } = source;
    if (failures.length >= FAILURES_MAX) return;
    try {
      await send({ bucket, key, mayReplace }, file, job.signal, (more) => { sent += more; }, (reason) => { waiting = reason; });
      source.isStored = true;
      stored += 1;
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (!job.signal.aborted) failures.push({ name: keyText(path, 60), reason: error.message });
    }
  }).finally(() => clearInterval(timer));
  if (stored === sources.length) return { text: `Uploaded ${many(stored, 'file')} (${bytes(total)}).` };
  const outcome = `${count(stored)} of ${many(sources.length, 'file')} uploaded.`;
  const reasons = [...new Set(failures.map((it) => it.reason))]
    .map((reason) => `${failures.filter((it) => it.reason === reason).map((it) => it.name).join(', ')}: ${reason}`);
  return failures.length > 0 ? { fault: `${outcome} ${reasons.join(' ')}` } : { text: `Upload cancelled: ${outcome}` };
}
