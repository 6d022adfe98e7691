// The dialogs of the Sites view for copies and restores.

import { call } from './wire.js';
import { duration, keyText } from './word.js';
import { ask, edit } from './dialog.js';
import { confirmShorter } from './retention.js';
import { positive } from './site-form.js';
import { editRestore } from './site-key.js';

/** @typedef {import('./site-form.js').Site} Site */
/** @typedef {import('./site-form.js').Copy} Copy */

const GIGABYTE = 1e9;
export const EVERYTHING = '*';
export const KEYS = 'keys:';

/** @param {string} share */
export const isKeys = (share) => share.startsWith(KEYS);

/** @param {string} share */
export const shareText = (share) => ({ [EVERYTHING]: 'Everything', [KEYS]: 'Keys and scripts' }[share] ?? keyText(share, 60));

/**
 * Shares the whole ring, or changes what is left out.
 * @param {Site} site
 * @param {() => unknown} onShared Runs once the dialog has closed, unless the ring was shared before.
 */
export async function shareRing({ name, shares_ring: isShared, left_out: leftOut }, onShared) {
  const [{ buckets }, { kept_buckets: copies }] = await Promise.all([call('list_objects', {}), call('get_sites', {})]);
  /** @type {string[]} */
  const shares = [...new Set([...buckets.map((/** @type {{name: string}} */ it) => it.name).filter((/** @type {string} */ it) => !copies.includes(it)), ...leftOut, KEYS])];
  edit({
    title: `Copy everything to ${name}`,
    word: isShared ? 'Save' : 'Copy everything',
    fields: [{ name: 'shares', type: 'set', value: shares.filter((it) => !leftOut.includes(it)),
      label: `${name} gets these, and all that you add later. It can change nothing here. ${isShared ? 'What you leave out now stays there until its owner accepts that.'
        : 'They are encrypted before they leave, so it sees only the buckets’ names, and sizes and times.'}`,
      options: shares.map((it) => [it, shareText(it)]) }],
    async submit(values) {
      await call('set_site', { name, share: EVERYTHING, leave_out: shares.filter((it) => !values.shares.includes(it)) });
      if (!isShared) setTimeout(onShared);
    },
  });
}

/**
 * @param {string} name
 * @param {string} unshare
 */
export const withdraw = (name, unshare) => ask(unshare === EVERYTHING ? `Stop copying to ${name}?` : `Stop sharing ${shareText(unshare)}?`,
  [`${name} keeps what it has copied, but gets no more changes.`], 'Stop', () => call('set_site', { name, unshare }));

/**
 * Starts a copy, or changes `copy`. A single share is offered by a ring that does not share everything.
 * @param {string} site
 * @param {string} share
 * @param {Copy} [copy]
 */
export function keep(site, share, copy) {
  const what = share === EVERYTHING ? site : shareText(share);
  edit({
    title: copy ? `Copy of ${what}` : `Keep a copy of ${what}`,
    word: copy ? 'Save' : 'Keep a copy',
    fields: [
      { name: 'max', label: 'Size limit, in GB', value: copy && copy.max_bytes / GIGABYTE, hint: 'Copying pauses at this size, or when the disks are nine tenths full. Old files count too.' },
      { name: 'days', label: 'Days to keep removed and replaced files', value: copy?.keep_days ?? 30,
        hint: copy?.earlier_ring && share !== EVERYTHING ? `Saving also continues this copy, now that ${site} is a new ring.` : undefined }],
    async submit({ max, days }) {
      const limits = { max_bytes: Math.round(positive(max, 'the size limit') * GIGABYTE), keep_days: Math.round(positive(days, 'the days')) };
      if (copy && limits.keep_days < copy.keep_days && !await confirmShorter()) return;
      await call('set_copy', { site, share, ...limits, history: copy ? undefined : true });
    },
  });
}

/**
 * @param {string} site
 * @param {Copy} copy
 */
export const acceptRemovals = (site, { share, keep_days: days, held_parts: parts = [share] }) => ask('Accept the removals?', [
  `Much of ${parts.map(shareText).join(', ')} was removed, replaced or left out at ${site}. Ask its owner first: malware or a mistake looks the same.`,
  `The earlier files are then deleted after ${duration(days * 86400000)}.`,
], 'Accept removals', () => call('set_copy', { site, share, accept_removals: true }), ['This is normal…', () => ask('Is this normal?', [
  'This accepts the change, and all later ones like it. Choose it for a program that replaces its files regularly. A clearly larger change is still reported.',
], 'This is normal', () => call('set_copy', { site, share, normal: true }))]);

/**
 * @param {string} site
 * @param {Copy} copy
 */
export const stop = (site, { share, restore: isRestore }) => ask(`Stop ${isRestore ? 'restoring' : 'copying'} ${share === EVERYTHING ? `from ${site}` : shareText(share)}?`,
  ['What has arrived stays here, but is no longer updated.'], 'Stop', () => call(isRestore ? 'restore_copy' : 'set_copy', { site, share, stop: true }));

/**
 * @param {Site} site
 * @param {Copy} copy The site's copy of the whole ring.
 */
export function restoreRing(site, { held, held_parts: parts = [], earlier_ring: isEarlier }) {
  const title = `Restore everything from ${site.name}`;
  const what = isEarlier ? 'This brings back your backups, files, keys and settings.' : 'This brings back the folders that this ring lacks.';
  const text = `Nothing here is replaced: a folder that has files gets its copy beside it, as NAME-restored.${isEarlier ? ' The off-site copy then goes on by itself.' : ''}`;
  /** @param {boolean} [isBefore] */
  const start = (isBefore) => call('restore_copy', { site: site.name, share: EVERYTHING, before_change: isBefore });
  if (!held && !site.encryption?.is_locked) return ask(`${title}?`, [what, text], 'Restore', () => start());
  return editRestore(site, {
    title,
    word: 'Restore',
    texts: [what, text],
    fields: held ? [{ name: 'state', label: `Much of ${parts.join(', ')} was removed or replaced. Restore that`,
      options: [['before', 'As it was before the change, with the files added since'], ['latest', 'As it was last, with the change']] }] : [],
    submit: ({ state }) => start(held ? state === 'before' : undefined),
  });
}

/** @param {Site} site */
export function restoreOne(site) {
  const { name, remote_copies: copies, remote_ring_copy: whole } = site;
  /** @param {string} share The keys and scripts of a whole ring return only to their places. */
  const hasTarget = (share) => !(whole && share === KEYS);
  editRestore(site, {
    title: `Restore one folder from ${name}`,
    word: 'Restore',
    fields: [
      { name: 'share', label: 'Folder', options: (whole?.parts ?? copies).map((it) => [it.share, shareText(it.share)]) },
      { name: 'to', label: 'Into the folder', spelling: 'bucket', isOptional: true, hint: 'If empty, it returns to its original place. The target must be empty.', when: ({ share }) => hasTarget(share) },
      { name: 'time', label: 'As it was at', type: 'datetime-local', isOptional: true, hint: 'If empty, the latest copy.' },
      { name: 'partial', label: 'Take what is left, if that time has partly expired', type: 'checkbox', when: ({ time }) => time !== '' }],
    submit: ({ share, to, time, partial }) => call('restore_copy', {
      site: name, share, to: (hasTarget(share) && to.trim()) || undefined, ...(time ? { as_of: new Date(time).getTime(), partial } : {}),
    }),
  });
}
