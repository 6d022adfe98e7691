// The dialogs that create, rename, remove and share files, folders and buckets.

import { Failure, call } from './wire.js';
import { bytes, keyText, many, moment } from './word.js';
import { copyable } from './dom.js';
import { ask, choose, edit, reveal } from './dialog.js';
import { announce, each, run } from './job.js';
import { LIST_ENTRIES_MAX, isMarker, listFirst, namesText, pagesOf, resolve, routeOf, titleOf, urlOf } from './object.js';
import { isRestic } from './repository.js';
import * as access from './access.js';
import * as owner from './owner.js';
import * as retention from './retention.js';
import * as router from './router.js';
import * as undo from './undo.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {import('./listing.js').Row} Row
 */

const CALLS_AT_ONCE = 4;
const LAN_ONLY = 'The link works only on your home network, not over the internet.';
/** @type {() => void} */
let reload = () => {};

/** @param {() => unknown} onChange Called after each change. */
export function start(onChange) {
  reload = onChange;
}

/** @param {string} outcome */
function finish(outcome) {
  announce(outcome);
  reload();
}

export function newBucket() {
  edit({
    title: 'New folder',
    word: 'Create',
    fields: [{ name: 'bucket', label: 'Name', spelling: 'bucket', hint: 'At least three letters or digits, such as `photos`.' }],
    async submit(values) {
      const bucket = values.bucket.trim();
      await call('set_bucket', { bucket });
      router.go(routeOf({ bucket, key: '' }));
    },
  });
}

/** @param {Place} parent */
export function newFolder({ bucket, key }) {
  edit({
    title: 'New folder',
    word: 'Create',
    fields: [{ name: 'name', label: 'Name' }],
    async submit({ name }) {
      if (cleaned(name) === '') throw new Failure('Fill in “Name” first.');
      const [found] = await locate(bucket, [key + withSlash(name)]);
      const folder = { bucket, key: found.key };
      if (!found.kind) await call('put_object', { ...folder, text: '' });
      router.go(routeOf(folder));
    },
  });
}

/**
 * Returns a typed path without outer spaces and empty parts. File managers and rclone would skip such a name.
 * @param {string} path
 */
function cleaned(path) {
  const parts = path.split('/').map((it) => it.trim()).filter(Boolean);
  if (parts.includes('.') || parts.includes('..')) throw new Failure('A name cannot be . or .., and a path cannot contain them.');
  return parts.join('/');
}

/** @param {string} path */
const withSlash = (path) => cleaned(path) && `${cleaned(path)}/`;

/** @param {string} key The last part of a folder keeps its slash. */
const lastPart = (key) => /[^/]*\/?$/.exec(key)?.[0] ?? '';

/** @param {string} key */
const parentOf = (key) => key.slice(0, key.length - lastPart(key).length);

/**
 * Returns what is at some paths. Refuses one that uses the name of a file for a folder, which no computer could copy.
 * @param {string} bucket
 * @param {string[]} paths
 */
async function locate(bucket, paths) {
  const { found, isChecked } = await resolve(bucket, paths);
  if (!isChecked) throw new Failure('Too few boards are online to check whether the name is free. Try again when they are back.');
  const file = found.find((it) => it.below_file)?.below_file;
  if (file) throw new Failure(`${keyText(file, 60)} is a file. Choose another name for the folder.`);
  return found;
}

/**
 * Returns the keys under which files and folders can be stored without meeting another one of either kind.
 * @param {string} bucket
 * @param {string[]} paths
 */
async function freeKeys(bucket, paths) {
  const found = await locate(bucket, paths);
  const taken = found.find((it) => it.kind);
  if (taken) throw new Failure(`The ${taken.kind} ${keyText(taken.key, 60)} exists already. Choose another name or folder.`);
  return found.map((it) => it.key);
}

/**
 * @param {string} bucket
 * @param {boolean} isPublic The new setting.
 */
export function setPublic(bucket, isPublic) {
  const word = isPublic ? 'public' : 'private';
  const effect = isPublic
    ? 'Anybody who can reach a board will be able to list and download its files. Televisions will show its videos, music and pictures.'
    : 'Reading its files will need your password, a token that may write, an S3 key or a share link.';
  ask(`Make ${bucket} ${word}?`, [effect], `Make ${word}`, async () => {
    await call('set_bucket', { bucket, public: isPublic });
    finish(`${bucket} is now ${word}.`);
  });
}

/** @param {Place} file */
export function share(file) {
  if (owner.current().access === 'open') {
    reveal('Share link', ['This ring is open, so anybody who can reach this board can download the file. The link does not expire.',
      copyable(access.origin() + urlOf(file)), LAN_ONLY]);
    return;
  }
  edit({
    title: `Share ${titleOf(file)}`,
    word: 'Create link',
    fields: [{ name: 'hours', label: 'The link expires', value: '168', options: [['1', 'After an hour'], ['24', 'After a day'], ['168', 'After a week'], ['720', 'After 30 days']] }],
    async submit({ hours }) {
      const { url } = await call('share_object', { ...file, expires_s: hours * 3600 });
      const until = moment(Date.now() + hours * 3600000).slice(0, -3);
      reveal('Share link', [`Anybody who has this link and can reach this board can download ${titleOf(file)} until ${until}.`,
        copyable(access.origin() + url), LAN_ONLY, 'It stops working when the file is changed, renamed or removed.']);
    },
  });
}

/**
 * Moves a file within its bucket. The copy shares the blocks of the original, so no data moves.
 * @param {Place} file
 * @param {string} key
 */
async function move(file, key) {
  await call('copy_object', { ...file, to: `${file.bucket}/${key}` });
  await call('remove_object', file);
}

/**
 * Renames a file or a folder within its folder. A file's extension has a field of its own, so that a new name keeps it.
 * @param {Row} row
 */
export function rename({ kind, place }) {
  const isFolder = kind === 'folder';
  const parent = isFolder ? parentOf(place.key) : place.key.slice(0, place.key.lastIndexOf('/') + 1);
  // A text field drops line breaks, which must not count as a change.
  const old = place.key.slice(parent.length).replace(/[\r\n/]/g, '');
  const [, stem, ending] = (!isFolder && /^(.+?)\.((?:tar\.)?[^.\s]+)$/.exec(old)) || ['', old, ''];
  edit({
    title: `Rename ${titleOf(place)}`,
    word: 'Rename',
    fields: [{ name: 'name', label: 'Name', value: stem }, { name: 'extension', label: 'Extension', value: ending, isOptional: true, when: () => ending !== '' }],
    async submit({ name, extension }) {
      if (name === stem && extension === ending) return;
      if ((name + extension).includes('/')) throw new Failure('A name cannot contain /. To change the folder, choose Move.');
      if (cleaned(name) === '') throw new Failure('Fill in “Name” first.');
      const suffix = extension.trim().replace(/^\.*(?=.)/, '.');
      const isTyped = name !== stem && cleaned(name).toLowerCase().endsWith(suffix.toLowerCase());
      const path = parent + cleaned(name) + (isTyped ? '' : suffix) + (isFolder ? '/' : '');
      if (path.normalize() === place.key.normalize()) return;
      const [key] = await freeKeys(place.bucket, [path]);
      if (isFolder) {
        run(`Rename ${titleOf(place)}`, (job) => forEachFile([{ place }], job, `moved to ${titleOf({ ...place, key })}`, (file) => move(file, key + file.key.slice(place.key.length))));
        return;
      }
      await move(place, key);
      finish(`Renamed to ${titleOf({ ...place, key })}.`);
    },
  });
}

/**
 * Describes what the removal of some rows destroys.
 * @param {Row[]} rows
 */
async function lossOf(rows) {
  const [{ kind, place }] = rows;
  if (rows.length > 1) {
    return [namesText(rows.map((it) => it.name)), `They are removed from every board.${rows.some((it) => it.kind === 'folder') ? ' Folders are removed with all their files.' : ''}`];
  }
  if (kind === 'file') return ['The file is removed from every board.'];
  const listing = await listFirst(place, LIST_ENTRIES_MAX).catch(() => null);
  const files = listing?.objects.filter((it) => !isMarker(it)) ?? [];
  const contents = `${listing?.next ? 'more than ' : ''}${many(files.length, 'file')} (${bytes(files.reduce((sum, it) => sum + it.size, 0))})`;
  return [...await isRestic(place.bucket, place.key) ? ['This is a backup. None of its days can be restored afterwards.'] : [],
    listing && !listing.next && files.length === 0 ? 'It is empty.' : `This removes ${listing ? contents : 'all its files'} from every board.`];
}

/**
 * Removes files, folders with all their files, or one bucket. It asks only if no trash keeps them.
 * @param {Row[]} rows
 */
export function remove(rows) {
  const [{ kind, place }] = rows;
  const { bucket } = place;
  const title = `Remove ${rows.length > 1 ? many(rows.length, 'item') : titleOf(place)}`;
  run(title, async (job) => {
    const keepTime = await retention.keepTime(bucket);
    if (!keepTime && !await choose(`${title}?`, [...await lossOf(rows), retention.finality()], 'Remove')) return '';
    /** @type {string[]} */
    const keys = [];
    let text = await forEachFile(rows, job, 'removed', (file) => call('remove_object', file).then(() => keys.push(file.key)));
    if (rows.length === 1 && !job.signal.aborted) {
      if (kind === 'bucket') await call('remove_bucket', { bucket });
      if (kind !== 'folder') text = `Removed ${kind === 'bucket' ? 'the folder ' : ''}${titleOf(place)}.`;
    }
    if (!keepTime || keys.length === 0) return text;
    const subject = kind === 'bucket' ? 'Its files are' : keys.length > 1 ? 'They are' : 'It is';
    return [`${text} ${subject} in the trash for ${keepTime}.`, ['Restore', () => undo.takeBack(bucket, keys.map((key) => ({ key, size: null })))]];
  });
}

/**
 * @param {Row[]} rows
 * @param {string} [from] The folder that the rows are shown in.
 */
export function moveAll(rows, from = parentOf(rows[0].place.key)) {
  const { bucket } = rows[0].place;
  const title = `Move ${rows.length > 1 ? many(rows.length, 'item') : titleOf(rows[0].place)}`;
  edit({
    title,
    word: 'Move',
    fields: [{ name: 'key', label: `Folder in ${bucket}`, value: from, isOptional: true, hint: 'It is created if needed. Empty means its top.' }],
    async submit({ key }) {
      const names = rows.map((it) => lastPart(it.place.key));
      if (new Set(names.map((it) => it.replace(/\/$/, '').normalize())).size < names.length) throw new Failure('Some of them have the same name. Rename those first.');
      const keys = await freeKeys(bucket, names.map((name) => withSlash(key) + name));
      if (rows.some(({ kind, place }) => kind === 'folder' && keys[0].startsWith(place.key))) throw new Failure('A folder cannot be moved into itself. Choose another one.');
      const targets = new Map(rows.map((it, at) => [it.place, keys[at]]));
      run(title, (job) => forEachFile(rows, job, 'moved', (file, item) => move(file, targets.get(item) + file.key.slice(item.key.length))));
    },
  });
}

/**
 * Calls `work` for each file of some files and folders. Returns a sentence that describes the outcome.
 * @param {{place: Place, kind?: string}[]} items
 * @param {import('./job.js').Job} job
 * @param {string} participle What has happened to a file after `work`.
 * @param {(file: Place, item: Place) => Promise<unknown>} work
 */
async function forEachFile(items, job, participle, work) {
  let done = 0;
  const progress = () => `${many(done, 'file')} ${participle}`;
  try {
    for (const { place, kind } of items) {
      for await (const entries of kind === 'file' ? [[place]] : pagesOf(place, job.signal)) {
        await each(/** @type {{key: string}[]} */ (entries), CALLS_AT_ONCE, job.signal, async (entry) => {
          await work({ bucket: place.bucket, key: entry.key }, place);
          if (!isMarker(entry)) done += 1;
          job.report(`${progress()} …`);
        });
      }
    }
  } catch (error) {
    throw error instanceof Failure && done > 0 ? new Failure(`Stopped with ${progress()}. ${error.message}`) : error;
  }
  if (job.signal.aborted) return `Cancelled: ${progress()}.`;
  return done ? `${progress()}.` : `${many(items.length, 'empty folder')} ${participle}.`;
}
