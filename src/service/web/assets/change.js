// The dialogs that create, rename, remove and share files, folders and buckets.

import { Failure, call } from './wire.js';
import { bytes, keyText, many, moment, say } from './word.js';
import { byId, copyable } from './dom.js';
import { ask, choose, edit, reveal } from './dialog.js';
import { each, run } from './job.js';
import { LIST_ENTRIES_MAX, isMarker, listFirst, pagesOf, routeOf, titleOf, urlOf } from './object.js';
import { isRestic } from './repository.js';
import * as access from './access.js';
import * as owner from './owner.js';
import * as retention from './retention.js';
import * as router from './router.js';

/** @typedef {import('./object.js').Place} Place */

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
  say(byId('file-done'), outcome);
  reload();
}

export function newBucket() {
  edit({
    title: 'New bucket',
    word: 'Create',
    fields: [{ name: 'bucket', label: 'Name', spelling: 'bucket', hint: 'At least three letters or digits, such as `photos`.' }, retention.keepField()],
    async submit(values) {
      const bucket = values.bucket.trim();
      await call('_set_bucket', { bucket });
      await retention.apply(values);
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
      const folder = { bucket, key: key + withSlash(name) };
      await checkParents(folder);
      if (!await isFolder(folder)) await call('_put_object', { ...folder, text: '' });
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
  if (parts.includes('.') || parts.includes('..')) throw new Failure('A path cannot contain . or .. as a name. Write it from the top of the bucket, such as 2026/trip.');
  return parts.join('/');
}

/** @param {string} path */
const withSlash = (path) => cleaned(path) && `${cleaned(path)}/`;

/** @type {(place: Place) => Promise<boolean>} Of the keys with this prefix, the key itself is the first. */
const isFile = async (place) => (await listFirst(place, 1)).objects[0]?.key === place.key;

/** @type {(place: Place) => Promise<boolean>} */
const isFolder = async ({ bucket, key }) => (await listFirst({ bucket, key: key.replace(/\/?$/, '/') }, 1)).objects.length > 0;

/** @param {string} key The last part of a folder keeps its slash. */
const lastPart = (key) => /[^/]*\/?$/.exec(key)?.[0] ?? '';

/**
 * Refuses a path that uses the name of a file for a folder, which no computer could copy.
 * @param {Place} place
 */
async function checkParents({ bucket, key }) {
  for (const { index } of key.matchAll(/\//g)) {
    if (await isFile({ bucket, key: key.slice(0, index) })) throw new Failure(`${keyText(key.slice(0, index), 60)} is a file. Choose another name for the folder.`);
  }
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
    await call('_set_bucket', { bucket, public: isPublic });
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
      const { url } = await call('_share_object', { ...file, expires_s: hours * 3600 });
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
  await call('_copy_object', { ...file, to: `${file.bucket}/${key}` });
  await call('_remove_object', file);
}

/**
 * @param {Place} place
 * @param {(to: Place) => Promise<void>} rename Called only with a key that differs.
 * @param {(text: string) => string | Promise<string>} keyOf
 */
function askForName(place, rename, keyOf) {
  // A text field drops line breaks, which must not count as a change.
  const value = place.key.replace(/[\r\n]/g, '');
  edit({
    title: `Rename ${titleOf(place)}`,
    word: 'Rename',
    fields: [{ name: 'key', label: `Path in ${place.bucket}`, value, hint: 'Change the folders in the path to move it.' }],
    async submit({ key }) {
      const to = key === value ? place : { bucket: place.bucket, key: await keyOf(key) };
      if (to.key === place.key) return;
      await checkParents(to);
      await rename(to);
    },
  });
}

/** @param {Place} file */
export function renameFile(file) {
  askForName(file, async (to) => {
    if (await isFolder(to)) throw new Failure('A folder with this name exists. Choose another name.');
    if (await isFile(to) && !await choose('Replace 1 file?', [`${titleOf(to)} exists already.`, retention.of(to.bucket)?.keep_s ? 'It stays among the versions of that name.' : 'Replacing it cannot be undone.'], 'Replace')) {
      throw new Failure('A file with this name exists. Choose another name.');
    }
    await move(file, to.key);
    finish(`Renamed to ${titleOf(to)}.`);
  }, async (text) => (/(^|\/)\s*$/.test(text) || await isFolder({ ...file, key: cleaned(text) }) ? withSlash(text) + lastPart(file.key) : cleaned(text)));
}

/** @param {Place} folder */
export function renameFolder(folder) {
  askForName(folder, async (to) => {
    if (to.key.startsWith(folder.key)) throw new Failure('A folder cannot be moved into itself. Choose another path.');
    if ((await listFirst(to, 1)).objects.length > 0) throw new Failure('A folder with this name exists. Choose another name.');
    run(`Rename ${titleOf(folder)}`, (job) => forEachFile([{ place: folder }], job, `moved to ${titleOf(to)}`,
      (file) => move(file, to.key + file.key.slice(folder.key.length))));
  }, withSlash);
}

/** @param {Place} file */
export function removeFile(file) {
  ask(`Remove ${titleOf(file)}?`, [`The file is removed from every board. ${retention.consequence(file.bucket)}`], 'Remove', async () => {
    await call('_remove_object', file);
    finish(`Removed ${titleOf(file)}.`);
  });
}

/**
 * Removes a folder with all its files, or a whole bucket if the key is empty.
 * @param {Place} folder
 */
export async function removeFolder(folder) {
  const listing = await listFirst(folder, LIST_ENTRIES_MAX).catch(() => null);
  const files = listing?.objects.filter((it) => !isMarker(it)) ?? [];
  const contents = `${listing?.next ? 'more than ' : ''}${many(files.length, 'file')} (${bytes(files.reduce((sum, it) => sum + it.size, 0))})`;
  const text = listing && !listing.next && files.length === 0 ? 'It is empty.' : `This removes ${listing ? contents : 'all its files'} from every board. ${retention.consequence(folder.bucket)}`;
  const warning = await isRestic(folder.bucket, folder.key) ? ['This is a backup. None of its days can be restored afterwards.'] : [];
  ask(`Remove ${titleOf(folder)}?`, [...warning, text], 'Remove', () => {
    run(`Remove ${titleOf(folder)}`, async (job) => {
      const outcome = await forEachFile([{ place: folder }], job, 'removed', (file) => call('_remove_object', file));
      if (folder.key !== '' || job.signal.aborted) return outcome;
      await call('_remove_bucket', { bucket: folder.bucket });
      return `Removed the bucket ${folder.bucket}.`;
    });
  });
}

/** @param {import('./listing.js').Row[]} rows */
export function removeAll(rows) {
  const title = `Remove ${many(rows.length, 'item')}`;
  const folders = rows.some((it) => it.kind === 'folder') ? ' Folders are removed with all their files.' : '';
  ask(`${title}?`, [rows.slice(0, 5).map((it) => keyText(it.name, 40)).join(', ') + (rows.length > 5 ? ` and ${rows.length - 5} more` : ''), `They are removed from every board.${folders} ${retention.consequence(rows[0].place.bucket)}`], 'Remove', () => {
    run(title, (job) => forEachFile(rows, job, 'removed', (file) => call('_remove_object', file)));
  });
}

/**
 * @param {Place} folder The folder that the rows are in.
 * @param {import('./listing.js').Row[]} rows
 */
export function moveAll({ bucket, key: from }, rows) {
  const title = `Move ${many(rows.length, 'item')}`;
  edit({
    title,
    word: 'Move',
    fields: [{ name: 'key', label: `Folder in ${bucket}`, value: from, isOptional: true, hint: 'It is created if needed. Empty means the top of the bucket.' }],
    async submit({ key }) {
      const [to, names] = [withSlash(key), rows.map((it) => lastPart(it.place.key))];
      if (new Set(names).size < names.length) throw new Failure('Some of them have the same name. Rename those first.');
      await checkParents({ bucket, key: to });
      for (const [at, { kind, place }] of rows.entries()) {
        if (kind === 'folder' && to.startsWith(place.key)) throw new Failure('A folder cannot be moved into itself. Choose another one.');
        const target = { bucket, key: to + names[at].replace(/\/$/, '') };
        if (await isFile(target) || await isFolder(target)) throw new Failure(`${keyText(names[at], 60)} exists there already. Choose another folder.`);
      }
      run(title, (job) => forEachFile(rows, job, 'moved', (file, item) => move(file, to + lastPart(item.key) + file.key.slice(item.key.length))));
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
