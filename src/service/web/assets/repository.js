// Guards the files of restic repositories against changes on the page.

import { choose } from './dialog.js';
import * as access from './access.js';

const PARTS = /(^|\/)(?=(data|index|keys|snapshots)\/|config$)/g;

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
