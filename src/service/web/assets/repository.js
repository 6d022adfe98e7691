// The restic repositories and encrypted copies among the files. Files shows each as one backup, and none of its parts.

import { call } from './wire.js';

/** @typedef {import('./object.js').Place} Place */

/** The name of a repository's own file or folder, from its top. */
const PART = /^(?:(?:data|index|keys|locks|snapshots)\/|config$|roundel-report\.txt$)/;
/** The name of a file that restic or the job writes. */
export const OWN_FILE = /^(?:(?:data\/[\da-f]{2}|index|keys|locks|snapshots)\/[\da-f]{64}|config|roundel-report\.txt)$/;
/** The folder of an encrypted off-site copy, at the top of its bucket. */
export const ENCRYPTED = '.encrypted/';

/**
 * Returns whether a bucket holds an encrypted copy.
 * @param {string} bucket
 */
async function isEncrypted(bucket) {
  const page = await call('list_objects', { bucket, prefix: `${ENCRYPTED}key.`, limit: 20, degraded: true }).catch(() => null);
  return page?.objects.some((/** @type {{key: string}} */ it) => /^\.encrypted\/key\.[\da-f]{32}$/.test(it.key)) ?? false;
}

/**
 * Returns whether a folder is a repository.
 * @param {string} bucket
 * @param {string} [folder] Empty, or with its slash.
 * @param {object} [past] The parameters of a listing of an earlier time.
 */
export async function isRestic(bucket, folder = '', past = {}) {
  const page = await call('list_objects', { bucket, prefix: `${folder}keys/`, limit: 20, degraded: true, ...past }).catch(() => null);
  return page?.objects.some((/** @type {{key: string}} */ it) => /keys\/[\da-f]{64}$/.test(it.key)) ?? false;
}

/**
 * Returns whether the trash has the key files of a repository that was removed from a folder.
 * @param {string} bucket
 * @param {string} [folder]
 */
export async function wasRestic(bucket, folder = '') {
  const page = await call('list_versions', { bucket, prefix: `${folder}keys/`, removed: true, limit: 20 }).catch(() => null);
  return page?.versions.some((/** @type {{key: string}} */ it) => /keys\/[\da-f]{64}$/.test(it.key)) ?? false;
}

/**
 * Returns the folders of which a key would be a part, if they were repositories.
 * @param {string} key
 */
const candidates = (key) => [...key.matchAll(/^|\//g)].map((it) => key.slice(0, it.index + it[0].length)).filter((root) => PART.test(key.slice(root.length)));

/**
 * Returns a function that finds the repository or the encrypted copy of which a key is a part. It asks the board once for each folder.
 * @param {string} bucket
 * @returns {(key: string) => Promise<string | undefined>}
 */
export function finder(bucket) {
  /** @type {Map<string, Promise<boolean>>} */
  const known = new Map();
  return async (key) => {
    if (key.startsWith(ENCRYPTED)) {
      if (!known.has(ENCRYPTED)) known.set(ENCRYPTED, isEncrypted(bucket));
      if (await known.get(ENCRYPTED)) return '';
    }
    for (const root of candidates(key)) {
      if (!known.has(root)) known.set(root, isRestic(bucket, root));
      if (await known.get(root)) return root;
    }
    return undefined;
  };
}

/**
 * Returns the name by which a board opens the repository in a folder.
 * @param {Place} folder
 */
export const nameOf = ({ bucket, key }) => `${bucket}/${key}`.slice(0, -1);

/**
 * Returns the bucket of the encrypted copy that a board opens by this name, if it is one.
 * @param {string} name
 */
export const copyOf = (name) => /^([^/]+)\/\.encrypted$/.exec(name)?.[1];
