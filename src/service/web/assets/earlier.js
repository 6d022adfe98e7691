// The past of a bucket in the Files view: its trash, its state at a time, and the versions of a file.

import { Failure, call } from './wire.js';
import { bytes, make, many, moment, say } from './word.js';
import { button, byId, render } from './dom.js';
import { ask, choose, edit, reveal } from './dialog.js';
import { run } from './job.js';
import { titleOf, urlOf } from './object.js';
import * as owner from './owner.js';
import * as retention from './retention.js';
import * as undo from './undo.js';

/**
 * @typedef {import('./object.js').Place} Place
 * @typedef {{isTrash?: boolean, timeMs?: number, isPartial?: boolean, isThinned?: boolean}} Past The files to show. It is empty for the current ones.
 * @typedef {{version: string, written_ms: number, current: boolean, size: ?number, author: ?import('./retention.js').Author}} Version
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

/** Shows the trash unless another past is shown, because a removed bucket has no current files. */
export function enter() {
  if (!isShown()) past = { isTrash: true };
}

/** @param {Past} wanted */
function go(wanted) {
  past = wanted;
  reload(true);
  byId('file-path').focus();
}

/**
 * @param {import('./retention.js').History} history
 * @param {{title?: string, word?: string, takesEarlier?: boolean}} options `takesEarlier` reads an earlier time as the history's beginning.
 * @param {(past: Past) => unknown} onPicked
 */
function pickTime({ oldest_ms: oldestMs }, { title = 'Show the files as they were', word = 'Show', takesEarlier = false } = {}, onPicked = go) {
  const proposedMs = past.timeMs ?? Math.min(Date.now(), Math.max(Date.now() - 86400000, oldestMs + 60000));
  /** @param {string} text The field has no seconds, so the history's first minute means its beginning. */
  const timeOf = (text) => (takesEarlier || new Date(text).getTime() > oldestMs - 60000 ? Math.max(oldestMs, new Date(text).getTime()) : new Date(text).getTime());
  edit({
    title,
    word,
    fields: [{ name: 'time', label: 'Date and time', type: 'datetime-local', value: new Date(proposedMs - new Date(proposedMs).getTimezoneOffset() * 60000).toISOString().slice(0, 16), hint: `The trash reaches back to ${moment(oldestMs + 999)}.` },
      { name: 'isPartial', label: 'Show what is left of that time', type: 'checkbox', when: ({ time }) => timeOf(time) < oldestMs }],
    async submit({ time, isPartial }) {
      const timeMs = timeOf(time);
      if (!(timeMs >= (isPartial ? 1 : oldestMs) && timeMs <= Date.now())) throw new Failure(`Choose a time between ${moment(oldestMs + 999)} and now.`);
      onPicked({ timeMs, isPartial: timeMs < oldestMs });
    },
  });
}

/** @param {Place} place A file or a folder of the past that is shown. */
export const restore = (place) => undo.restore(place, past);

/**
 * Lists the changes of a bucket by hour, so that the owner can find the time before a loss.
 * @param {string} bucket
 */
const showChanges = (bucket) => run(`Counting the changes of ${bucket}`, async ({ signal }) => {
  const { buckets: [history], changes } = await retention.count(bucket, signal);
  const items = changes.reverse().map(({ hour_ms: hourMs, before_ms: timeMs, written, replaced, removed, by }) => make('li', {},
    make('div', {}, make('b', {}, moment(timeMs ?? hourMs)), ` · ${written} written, ${replaced} replaced, ${removed} removed${retention.byText(by)}`),
    timeMs && button('Before', () => {
      byId('notice-close').click();
      go({ timeMs, isPartial: timeMs < history.oldest_ms });
    }, 'plain', `Before the changes of ${moment(timeMs)}`)));
  reveal(`Changes of ${bucket} by hour`, [items.length ? make('ul', { class: 'list', id: 'changes' }, ...items) : 'No file has been written yet.']);
  return '';
});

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
  const itemOf = ({ version, written_ms: writtenMs, current: isCurrent, size, author }) => {
    const time = moment(writtenMs);
    const bringBack = async () => {
      const hasCurrent = page?.versions.some((it) => it.current && it.size !== null);
      if (hasCurrent && !await retention.keepTime(bucket) && !await choose(`Replace ${title}?`, ['Its present content is lost.', retention.finality()], 'Replace')) return;
      await undo.restoreVersion(bucket, { key, version });
      byId('notice-close').click();
      say(byId('file-done'), `Restored ${title} as it was at ${time}.`);
      reload(false);
    };
    return make('li', {}, make('div', {}, make('b', {}, time), ` · ${size === null ? 'removed' : bytes(size)}${isCurrent && size !== null ? ' · current' : ''}${author ? ` · by ${author.text}` : ''}`),
      size === null ? null : make('a', { href: urlOf({ bucket, key, query: `version=${version}` }, true), download: '', 'aria-label': `Download the version of ${time}` }, 'Download'),
      size === null || isCurrent ? null : button('Restore', () => bringBack().catch(fail), 'plain', `Restore the version of ${time}`));
  };
  /** @type {{versions: Version[], next: ?string} | void} */
  const page = await call('list_versions', { bucket, key, limit: VERSIONS_MAX }).catch(fail);
  reveal(`Versions of ${title}`, [make('ul', { class: 'list', id: 'versions' }, ...(page?.versions ?? []).map(itemOf)), fault,
    ...(page?.next ? ['For older versions, choose Trash, and then An earlier time.'] : [])]);
}

/**
 * Returns the text and the buttons of a warning.
 * @param {import('./retention.js').History} history
 * @param {import('./retention.js').Warning} warning
 * @param {boolean} isBackup
 */
function noticeOf({ name: bucket, oldest_ms: oldestMs }, { files, time_ms: timeMs, by }, isBackup) {
  const before = { timeMs, isPartial: timeMs < oldestMs };
  const accept = () => ask('Accept the change?', ['This warning ends, and the old files expire as usual.'], 'Accept',
    () => call('set_history', { bucket, dismiss: true, as_of: timeMs }).then(() => reload(false)));
  const acceptAll = () => ask('Is this normal?', [`Such changes${retention.byText(by)} will cause no more warnings here. Another key, or a clearly larger change, still does.`,
    'Choose this for a program that replaces its files regularly.'], 'This is normal',
  () => call('set_history', { bucket, normal: true, as_of: timeMs }).then(() => reload(false)));
  return [make('p', {}, `${many(files, 'file')} were replaced or removed after ${moment(timeMs)}${retention.byText(by)}. If you did not mean that, stop the program that writes here, and undo it.`),
    ...by.filter((it) => it.revocable).map((it) => button(`Revoke ${it.text}…`, () => revoke(it))),
    button('Undo', () => undo.restore({ bucket, key: '' }, before), 'strong'),
    !isBackup && button('Show them as they were', () => go(before)),
    owner.rules() && button('I meant that…', accept), owner.rules() && button('This is normal…', acceptAll)];
}

/** @param {import('./retention.js').Author} author */
const revoke = ({ id, name, kind, text }) => ask(`Revoke ${text}?`, ['The program that uses it is refused at once, in all folders. Give it a new one when its computer is clean.'], 'Revoke',
  () => (kind === 'key' ? call('remove_s3_key', { access_key: id }) : call('revoke_token', { name })).then(() => reload(false)));

/** @param {import('./retention.js').History} history */
const showNormal = ({ name: bucket, normal }) => ask('Warn about these changes again?',
  normal.map((it) => `The usual changes${retention.byText(it.by)}, of up to ${many(it.files_max, 'file')} at once.`), 'Warn again',
  () => retention.count(bucket, new AbortController().signal).then(() => call('set_history', { bucket, normal: false })).then(() => reload(false)));

/**
 * Shows the buttons and notices for the past of a folder.
 * @param {Place} folder
 * @param {{isBackup: boolean, isRemoved?: boolean}} kind The parts of a backup are not shown, so it has only a way to undo their loss.
 */
export function show(folder, { isBackup, isRemoved }) {
  const { bucket } = folder;
  const history = retention.of(bucket);
  /** @param {string} [style] */
  const settings = (style) => (history && owner.rules() ? [button('Trash settings…', () => retention.configure(retention.of(bucket) ?? history, () => reload(false)), style),
    button('Empty the trash…', () => undo.purge(bucket), style)] : []);
  byId('file-trash').hidden = bucket === '' || isShown() || isBackup || !(history || retention.isAwaited());
  byId('file-trash').onclick = () => (history ? go({ isTrash: true }) : reveal('Trash', [retention.NOT_YET]));
  render(byId('file-past'), [folder, history?.oldest_ms, owner.rules(), isBackup], () => (history && isBackup ? [
    button('Undo damage…', () => pickTime(history, { title: 'When was the backup last intact?', word: 'Continue', takesEarlier: true }, (time) => { undo.restore(folder, time); })),
    ...settings()] : []));
  const warnings = history?.warnings ?? [];
  byId('file-notice').hidden = !isShown() && warnings.length === 0;
  render(byId('file-notice'), [folder, past, warnings, history?.normal, history?.keep_s, owner.rules(), isBackup, isRemoved], () => {
    if (isShown()) {
      return [make('p', {}, isRemoved ? 'This folder was removed. ' : '', pastText(history)),
        past.isThinned && make('p', {}, undo.THINNED),
        button('Restore all here', () => restore(folder), 'strong'), !isRemoved && button('Back to the current files', () => go({})),
        make('div', { class: 'pager', id: 'trash-actions' },
          past.isTrash ? null : button('Trash', () => go({ isTrash: true }), 'plain'),
          history ? button('An earlier time…', () => pickTime(history), 'plain') : null, button('Hour by hour', () => showChanges(bucket), 'plain'),
          owner.rules() && history?.normal.length ? button('Normal changes…', () => showNormal(history), 'plain') : null,
          ...settings('plain'))];
    }
    return history ? [warnings.length > 1 && make('p', {}, 'Accept the changes that you meant, and undo the earliest of the others.'),
      ...warnings.flatMap((it) => noticeOf(history, it, isBackup))] : [];
  });
}

/**
 * Describes the past that is shown.
 * @param {import('./retention.js').History} [history]
 */
function pastText(history) {
  if (!past.isTrash) return `These are the files as they were at ${moment(past.timeMs)}${past.isPartial ? ', as far as they have not expired' : ''}.`;
  if (!history?.keep_s) return 'This folder keeps no trash. The owner can change that in Trash settings.';
  return `The trash keeps removed files for ${retention.keepText(history.keep_s)}, and the old names of moved ones. For a replaced file, choose Versions in its menu.`;
}
