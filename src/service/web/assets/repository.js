// The restic repositories in the ring, and the reports that their jobs have stored beside them.

import { Failure, call } from './wire.js';
import { choose } from './dialog.js';
import { LIST_ENTRIES_MAX, listFirst, urlOf } from './object.js';
import * as access from './access.js';
import * as owner from './owner.js';

/**
 * @typedef {object} Backup
 * @property {string} bucket
 * @property {?Record<string, string>} report Its lines by name; null until a job has reported.
 * @property {number} snapshotMs The time of the newest snapshot, or 0.
 */

const REPORT = 'roundel-report.txt';
const REPORT_BYTES_MAX = 4096;
const PARTS = /(^|\/)(?=(data|index|keys|snapshots)\/|config$)/g;

/** @param {string} bucket */
export async function reportOf(bucket) {
  const place = { bucket, key: REPORT };
  const [file] = (await listFirst(place, 1)).objects;
  if (file?.key !== REPORT || file.size > REPORT_BYTES_MAX) return null;
  const response = await fetch(urlOf(place), { cache: 'no-store' }).catch(() => null);
  if (!response?.ok) throw new Failure(`The report of ${bucket} cannot be read now.`);
  /** @type {Record<string, string>} */
  const report = Object.create(null);
  for (const [, name, value] of (await response.text()).matchAll(/^(\w+)=(.*)$/gm)) report[name] = name in report ? `${report[name]}, ${value}` : value;
  return report;
}

/** @returns {Promise<Backup[]>} */
export async function all() {
  const backups = [];
  for (const { name: bucket } of (await call('_list_objects', {})).buckets) {
    const report = await reportOf(bucket);
    if (!report && !await access.isRestic(bucket)) continue;
    const { objects } = await listFirst({ bucket, key: 'snapshots/' }, LIST_ENTRIES_MAX);
    backups.push({ bucket, report, snapshotMs: Math.max(0, ...objects.map((it) => it.time_ms)) });
  }
  return backups;
}

/**
 * Returns the buckets whose job has no valid key. Keys are listed after the reports were read, so none is too new to be listed.
 * @param {Pick<Backup, 'bucket' | 'report'>[]} backups
 */
export async function stopped(backups) {
  const reported = backups.filter((it) => it.report?.key);
  if (reported.length === 0 || owner.current().access !== 'keyed') return [];
  const keys = (await call('_list_s3_keys', {})).keys.map((/** @type {any} */ it) => it.access_key);
  return reported.filter((it) => !keys.includes(it.report?.key)).map((it) => it.bucket);
}

/**
 * Returns whether these files and folders may be changed. Asks first if one is a repository or a part of one.
 * @param {import('./object.js').Place[]} places They are in one bucket.
 */
export async function mayChange(places) {
  const roots = new Set(places.flatMap(({ key }) => [...key.matchAll(PARTS)].map((it) => key.slice(0, it.index + it[0].length))
    .concat(/(^|\/)$/.test(key) ? key : [])));
  for (const root of roots) {
    if (!await access.isRestic(places[0].bucket, root)) continue;
    return await choose('This belongs to a backup', ['If you remove, rename or replace any part of it, the backup can no longer be restored.',
      'To make room, leave it alone: the daily backup removes its old days by itself.'], 'Leave it alone', 'Break the backup') === 'Break the backup';
  }
  return true;
}
