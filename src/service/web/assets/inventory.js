// The ring's list of backups. The views show it, and decide nothing about a backup themselves.

import { call, poll } from './wire.js';
import { ago, bytes, icon, make, many } from './word.js';

/**
 * @typedef {object} Job What a computer's job has reported.
 * @property {number} version
 * @property {?string} system
 * @property {?number} verified_ms
 * @property {string[]} folders
 * @property {string[]} missing_folders
 * @property {number} unreadable_folders
 * @property {number} unreadable_files
 * @property {number} linked_folders
 * @typedef {{access_key: string, name: ?string, scope: string, in_use: boolean, exposed: boolean}} Key
 * @typedef {object} Backup A row of `get_backups`.
 * @property {string} bucket
 * @property {'job' | 'restic' | 'files'} kind
 * @property {string} state
 * @property {string} label
 * @property {?{state: string}} fault
 * @property {?string} computer
 * @property {?number} good_ms
 * @property {?number} files
 * @property {?number} bytes
 * @property {?number} every_s
 * @property {boolean} needs_sheet
 * @property {boolean} sheet_outdated
 * @property {?string} site The ring for which a copy is kept.
 * @property {{site: string, state: 'copied' | 'lacking' | 'unknown', whole_ms?: number}[]} off_site
 * @property {Key[]} keys
 * @property {?Job} job
 */

/** @type {Record<string, string>} Every other state is bad. */
const TONES = { good: 'good', waiting: 'warn', unverified: 'warn', copy: '', retired: '' };
/** @type {Record<string, string>} */
const SHAPES = { good: 'circle', warn: 'diamond', bad: 'cross' };

/** @returns {Promise<Backup[]>} */
export const list = async () => (await call('get_backups', {})).backups;

/** @returns {Promise<?Backup[]>} The same in one request with other polls, or null after a failure. */
export const polled = async () => (await poll('get_backups'))?.backups ?? null;

/** @param {string} bucket */
export const find = async (bucket) => (await list()).find((it) => it.bucket === bucket);

/** @param {Backup} backup */
export const toneOf = ({ state }) => TONES[state] ?? 'bad';

/** @param {Backup} backup */
export const titleOf = ({ bucket, computer }) => (computer ? `${bucket} (${computer})` : bucket);

/** @param {Backup} backup */
export const lastOf = ({ good_ms: goodMs, kind, job }) => (goodMs ? ago(goodMs) : kind === 'job' && !job ? 'Unknown' : 'None yet');

/** @param {Backup} backup */
export const sizeOf = ({ files, bytes: size }) => (size === null ? 'Unknown' : `${bytes(size)}${files === null ? '' : ` in ${many(files, 'file')}`}`);

/** @param {Backup} backup */
export const offSiteOf = ({ off_site: all }) => all.filter((it) => it.state !== 'lacking')
  .map((it) => `At ${it.site}, ${it.whole_ms ? ago(it.whole_ms) : 'not known without a link'}`).join('; ') || 'Only at home';

/** @param {Backup} backup */
export function stateOf(backup) {
  const tone = toneOf(backup);
  return make('span', { class: 'state' }, tone ? icon(SHAPES[tone], tone) : null, backup.label);
}

/** @type {(backup: Backup) => Key[]} The exposed keys of a program that has since uploaded with a new one. A job's end by themselves. */
export const replacedKeysOf = ({ keys }) => (keys.some((it) => it.in_use && !it.exposed) ? keys.filter((it) => it.in_use && it.exposed) : []);
