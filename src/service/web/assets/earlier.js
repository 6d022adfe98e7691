// The past of a bucket in the Files view: its trash, its state at a time, and the versions of a file.

import { Failure, call } from './wire.js';
import { bytes, make, many, moment, say } from './word.js';
import { button, byId, render } from './dom.js';
import { ask, choose, edit, reveal } from './dialog.js';
import { run } from './job.js';
import { titleOf, urlOf } from './object.js';
import * as owner from './owner.js';
import * as retention from './retention.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {{isTrash?: boolean, timeMs?: number}} Past The files to show. It is empty for the current ones.
 * @typedef {{version: string, written_ms: number, current: boolean, size: ?number}} Version
 */

const VERSIONS_MAX = 200;
/** @type {Past} */
let past = {};
/** @type {(isNewList: boolean) => unknown} */
let reload = () => null;

export const current = () => past;
export const isShown = () => Boolean(past.isTrash || past.timeMs);

/** @param {(isNewList: boolean) => unknown} onChange */
export function start(onChange) {
  reload = onChange;
}

/** Returns to the current files, before another bucket is listed. */
export function leave() {
  past = {};
}

/** @param {Past} wanted */
function go(wanted) {
  past = wanted;
  reload(true);
  byId('file-path').focus();
}

/** @param {import('./retention.js').History} history */
function pickTime({ oldest_ms: oldestMs }) {
  const proposedMs = past.timeMs ?? Math.min(Date.now(), Math.max(Date.now() - 86400000, oldestMs + 60000));
  edit({
    title: 'Show the files as they were',
    word: 'Show',
    fields: [{ name: 'time', label: 'Date and time', type: 'datetime-local', value: new Date(proposedMs - new Date(proposedMs).getTimezoneOffset() * 60000).toISOString().slice(0, 16), hint: `History reaches back to ${moment(oldestMs + 999)}.` }],
    async submit({ time }) {
      const timeMs = new Date(time).getTime();
      if (!(timeMs >= oldestMs && timeMs <= Date.now())) throw new Failure(`Choose a time between ${moment(oldestMs + 999)} and now.`);
      go({ timeMs });
    },
  });
}

/**
 * Runs all steps of an undo, and adds up the files that it brings back and reverts.
 * @param {object} params
 * @param {import('./job.js').Job} [job] Without one, the files are only counted.
 */
async function undo(params, job) {
  const sum = { restored: 0, reverted: 0 };
  /** @type {string | undefined} */
  let after;
  do {
    const step = await call('_undo_objects', { ...params, count: !job, after });
    sum.restored += step.restored;
    sum.reverted += step.reverted;
    job?.report(`${many(sum.restored + sum.reverted, 'file')} restored …`);
    after = step.next ?? undefined;
  } while (after !== undefined && !job?.signal.aborted);
  return sum;
}

/**
 * Restores a file or a folder from the trash or from a time, after showing what that does.
 * @param {Place} place
 * @param {number} [timeMs]
 */
export function restore(place, timeMs = past.timeMs) {
  const [params, title] = [{ bucket: place.bucket, path: place.key, as_of: timeMs }, `Restore ${titleOf(place)}`];
  run(title, async () => {
    const { restored, reverted } = await undo(params);
    if (restored + reverted === 0) return timeMs ? 'Nothing has changed here since then.' : 'Nothing needs restoring: renamed files and temporary ones are left out.';
    const texts = [restored ? `This brings back ${many(restored, 'removed file')}.` : '',
      reverted ? `It gives ${many(reverted, 'file')} the content of ${moment(timeMs)}. The present content stays in the history.` : '',
      timeMs ? 'Newer files stay.' : ''];
    ask(`${title}?`, texts.filter(Boolean), 'Restore', () => {
      run(title, async (job) => {
        const done = await undo(params, job);
        return `${job.signal.aborted ? 'Cancelled: ' : ''}${many(done.restored + done.reverted, 'file')} restored.`;
      });
    });
    return '';
  });
}

/** @param {Place} file */
export async function showVersions({ bucket, key }) {
  const [title, fault] = [titleOf({ bucket, key }), make('p', { class: 'fault', role: 'alert', hidden: true })];
  /** @param {unknown} error */
  const fail = (error) => {
    if (!(error instanceof Failure)) throw error;
    say(fault, error.message);
    fault.hidden = false;
  };
  /** @type {(it: Version) => HTMLElement} */
  const itemOf = ({ version, written_ms: writtenMs, current: isCurrent, size }) => {
    const time = moment(writtenMs);
    const bringBack = () => call('_copy_object', { bucket, key, version, to: `${bucket}/${key}` }).then(() => {
      byId('notice-close').click();
      say(byId('file-done'), `Restored ${title} as it was at ${time}.`);
      reload(false);
    }, fail);
    return make('li', {}, make('div', {}, make('b', {}, time), ` · ${size === null ? 'removed' : bytes(size)}${isCurrent && size !== null ? ' · current' : ''}`),
      size === null ? null : make('a', { href: urlOf({ bucket, key, query: `version=${version}` }, true), download: '', 'aria-label': `Download the version of ${time}` }, 'Download'),
      size === null || isCurrent ? null : button('Restore', bringBack, 'plain', `Restore the version of ${time}`));
  };
  /** @type {{versions: Version[], next: ?string} | void} */
  const page = await call('_list_versions', { bucket, key, limit: VERSIONS_MAX }).catch(fail);
  reveal(`Versions of ${title}`, [make('ul', { class: 'list', id: 'versions' }, ...(page?.versions ?? []).map(itemOf)), fault,
    ...(page?.next ? ['For older versions, choose Go back in time.'] : [])]);
}

/**
 * Counts the old versions of a bucket, asks, and drops them.
 * @param {string} bucket
 */
export const purge = (bucket) => run(`Emptying the trash of ${bucket}`, async ({ signal }) => {
  await retention.load();
  if (retention.of(bucket)?.warning) {
    throw new Failure('Much of this bucket has changed, and its trash may hold the only good files. Undo or accept that change on the Overview first.');
  }
  const walk = async (/** @type {boolean} */ count) => {
    let [page, versions, size] = [/** @type {any} */ (undefined), 0, 0];
    do {
      page = await call('_purge_history', { bucket, count, after: page?.next });
      [versions, size] = [versions + page.versions, size + page.bytes];
    } while (page.next && !signal.aborted);
    return `${many(versions, 'old version')} (${bytes(size)})`;
  };
  const texts = [`This drops all removed and replaced files of the whole bucket: ${await walk(true)}. It cannot be undone.`];
  const isWanted = !signal.aborted && await choose(`Empty the trash of ${bucket}?`, texts, 'Remove');
  return isWanted ? `Dropped ${await walk(false)}. The room comes back within about 20 minutes.` : 'Nothing was dropped.';
});

/**
 * Shows the buttons and notices for the past of a folder.
 * @param {Place} folder
 */
export function show(folder) {
  const { bucket } = folder;
  const history = retention.of(bucket);
  const { isTrash, timeMs } = past;
  render(byId('file-past'), [folder, past, history?.oldest_ms, owner.rules()], () => (bucket === '' ? [] : [
    history && !isTrash ? button('Trash', () => go({ isTrash: true })) : null,
    history ? button('Go back in time…', () => pickTime(history)) : null,
    owner.rules() && button(history ? 'History…' : 'Keep history…', () => retention.configure(bucket, () => reload(false))),
  ]));
  const warning = history?.warning;
  byId('file-notice').hidden = !isShown() && !warning;
  render(byId('file-notice'), [folder, past, warning, owner.rules()], () => {
    if (isShown()) {
      return [make('p', {}, isTrash ? 'This is the trash: the removed files, with the time of their removal.' : `These are the files as they were at ${moment(timeMs)}.`),
        button('Restore all here…', () => restore(folder), 'strong'), button('Back to the current files', () => go({})),
        isTrash && owner.rules() && button('Empty the trash…', () => purge(bucket))];
    }
    const accept = () => ask('Accept the change?', ['The warning ends, and the old files expire as usual.'], 'Accept',
      () => call('_set_history', { bucket, dismiss: true }).then(() => reload(false)));
    return warning ? [make('p', {}, `${many(warning.files, 'file')} were replaced or removed after ${moment(warning.time_ms)}. If you did not mean that, stop the program that writes here, and undo it.`),
      button('Undo…', () => restore({ bucket, key: '' }, warning.time_ms), 'strong'),
      button('Show them as they were', () => go({ timeMs: warning.time_ms })),
      owner.rules() && button('I meant that…', accept)] : [];
  });
}
