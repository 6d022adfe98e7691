// The dialogs of the Sites view. The view reloads when one of them closes.

import { Failure, call } from './wire.js';
import { duration, keyText } from './word.js';
import { byId, copyable } from './dom.js';
import { ask, edit, reveal } from './dialog.js';

/**
 * @typedef {object} Copy A copy or a restore, as `get_sites` describes it.
 * @property {string} share
 * @property {?string} [bucket]
 * @property {boolean} restore
 * @property {boolean} done
 * @property {number} max_bytes
 * @property {number} keep_days
 * @property {boolean} running
 * @property {number} objects
 * @property {number} bytes
 * @property {number} old_bytes
 * @property {number} lacking
 * @property {number} lacking_bytes
 * @property {boolean} held
 * @property {number} [missing]
 * @property {?number} whole_at
 * @property {?string} problem
 * @typedef {object} Site
 * @property {string} name
 * @property {boolean} paired
 * @property {boolean} linked
 * @property {?number} last_seen_ago_s
 * @property {boolean} invited Whether this ring made the invitation.
 * @property {string[]} reach
 * @property {?string} through
 * @property {string} allow
 * @property {number} rate_kib
 * @property {boolean} serve
 * @property {boolean} map_port
 * @property {string[]} carry
 * @property {string[]} shares What this ring shares with the site.
 * @property {string[]} offered What the site shares with this ring.
 * @property {Copy[]} copies
 * @property {Copy[]} remote_copies
 * @property {?string} problem
 * @typedef {{port: number, sites: Site[]}} State
 */

const GIGABYTE = 1e9;
const KEYS = 'keys:';
const NAME_HINT = 'Up to 16 lower-case letters, digits and hyphens, such as `aunt`.';
/** The scopes that a site's calls can have, with their labels. */
export const RIGHTS = [['none', 'Only copy what is shared'], ['read', 'Also read this ring'],
  ['write', 'Also read and write this ring'], ['admin', 'Do everything, like the owner']];

/**
 * @param {Site | undefined} site
 * @param {(values: any) => boolean} when
 * @returns {import('./dialog.js').Field}
 */
const mapping = (site, when) => ({ name: 'isMapped', label: 'Ask my router to open the port (UPnP)', type: 'checkbox', value: site?.map_port, when });

/** @param {string} share */
export const isKeys = (share) => share.startsWith(KEYS);

/** @param {string} share */
export const shareText = (share) => keyText(share, 60);

/** @param {string} text */
const listOf = (text) => text.split(',').map((it) => it.trim()).filter(Boolean);

/**
 * @param {string} text
 * @param {string} what
 */
function positive(text, what) {
  const number = Number(text.replace(/,(\d{1,2})$/, '.$1'));
  if (number > 0 && Number.isFinite(number)) return number;
  throw new Failure(`Enter ${what} as a number above zero.`);
}

/**
 * @param {State} state
 * @param {Site} [site] The site to pair again.
 */
export function invite({ port, sites }, site) {
  const servers = sites.filter((it) => it.paired && it.name !== site?.name);
  edit({
    title: site ? `Invite ${site.name} again` : 'Invite a site',
    word: 'Create invitation',
    fields: [
      { name: 'name', label: 'Your name for the other ring', spelling: 'bucket', value: site?.name, isFixed: Boolean(site),
        hint: site ? 'Its rights and copies are kept.' : NAME_HINT },
      { name: 'through', label: 'It connects', value: servers.find((it) => it.name === site?.through)?.name ?? '',
        isOptional: true, when: () => servers.length > 0,
        options: [['', 'To this ring directly'], ...servers.map((it) => [it.name, `Through ${it.name}, which must serve this ring`])] },
      { name: 'reach', label: 'Address of your home on the internet', value: site?.reach.join(', '), when: (values) => !values.through,
        hint: `Such as \`home.example.net\`, with \`:PORT\` if needed. Your router must forward it to TCP port ${port} of this board.` },
      mapping(site, (values) => !values.through),
      { name: 'as', label: 'This ring’s name at the other side', spelling: 'bucket', isOptional: true, hint: 'If empty, the cluster name or `home`.' }],
    async submit({ name, through, reach, as, isMapped }) {
      if (!site && sites.some((it) => it.paired && it.name === name.trim())) {
        throw new Failure('A site has this name already. Choose another, or use “Pair again” beside that site.');
      }
      const way = through ? { through } : { reach: listOf(reach), map_port: isMapped };
      const made = await call('_invite_site', { name: name.trim(), ...way, as: as.trim() || undefined });
      reveal(`Invitation for ${made.name}`, [
        `Copy it now, and send it privately. It works once, within ${duration(made.expires_s * 1000)}.`,
        copyable(made.invitation),
        'The other owner chooses “Paste an invitation” under Sites.',
        ...(through || isMapped ? [] : [`In your router, forward TCP port ${port} to this board. Never forward the port of this page.`])]);
    },
  });
}

/** @param {Site} [site] The site to pair again. */
export function add(site) {
  edit({
    title: site ? `Pair again with ${site.name}` : 'Paste an invitation',
    word: 'Pair',
    fields: [
      { name: 'invitation', label: 'Invitation', type: 'lines', hint: 'It begins with `roundel-site-1:`. Pairing can take 20 seconds.' },
      { name: 'name', label: 'Your name for the other ring', spelling: 'bucket', value: site?.name, isFixed: Boolean(site), isOptional: true,
        hint: site ? 'The ring that made the invitation gets this site’s rights, and can read its copies.'
          : 'If empty, the name in the invitation. With the name of an existing site, it replaces that site.' }],
    submit: ({ invitation, name }) => call('_add_site', { invitation, name: name.trim() || undefined }),
  });
}

/** @param {Site} site */
export function configure(site) {
  const { name } = site;
  const canDial = !site.invited && !site.through;
  edit({
    title: `Settings of ${name}`,
    fields: [
      { name: 'allow', label: `${name} may`, options: RIGHTS, value: site.allow },
      mapping(site, () => site.invited && !site.through),
      { name: 'rate', label: 'Rate of copies, in KiB per second', value: site.rate_kib,
        hint: '256 is about 2 Mbit/s, or 22 GB a day. The lower rate of both sides applies.' },
      { name: 'reach', label: 'Its addresses', value: site.reach.join(', '), when: () => canDial, hint: 'Separated by commas.' },
      { name: 'carry', label: 'ZRE groups whose shouts cross the link', value: site.carry.join(', '), isOptional: true,
        hint: 'Separated by commas. Both sides must name a group.' },
      { name: 'serve', label: 'Let it meet its own sites through this ring', type: 'checkbox', value: site.serve }],
    submit: ({ allow, rate, reach, carry, serve, isMapped }) => call('_set_site', {
      map_port: site.invited && !site.through ? isMapped : undefined,
      name, allow, serve, rate_kib: Math.round(positive(rate, 'the rate')), reach: canDial ? listOf(reach) : undefined,
      // A group that was set elsewhere may have a comma in its name.
      carry: carry === site.carry.join(', ') ? undefined : listOf(carry),
    }),
    remove: () => ask(`Remove ${name}?`, ['The link ends, and neither side’s copies are updated any more. They stay, as ordinary buckets.'],
      'Remove', () => call('_remove_site', { name })),
  });
}

/** @param {Site} site */
export async function share({ name, shares }) {
  /** @type {{name: string}[]} Without the list, the form asks for a bucket's name. */
  const all = await call('_list_objects', {}).then((it) => it.buckets, () => []);
  const buckets = all.filter((it) => !shares.includes(it.name)).map((it) => [it.name, it.name]);
  const hint = `${name} can read all of it, and change none of it. Its owner then chooses to keep a copy.`;
  edit({
    title: `Share with ${name}`,
    word: 'Share',
    fields: [
      { name: 'kind', label: 'What', options: [['bucket', 'The files of a bucket'], ['keys', 'The keys with a prefix']] },
      { name: 'bucket', label: 'Bucket', options: buckets.length ? buckets : undefined, hint, when: (values) => values.kind === 'bucket' },
      { name: 'prefix', label: 'Prefix', hint, when: (values) => values.kind === 'keys' }],
    submit: ({ kind, bucket, prefix }) => call('_set_site', { name, share: kind === 'keys' ? KEYS + prefix : bucket.trim() }),
  });
}

/**
 * @param {string} name
 * @param {string} unshare
 */
export const withdraw = (name, unshare) => ask(`Stop sharing ${shareText(unshare)}?`,
  [`${name} keeps what it has copied, but gets no more changes.`], 'Stop sharing', () => call('_set_site', { name, unshare }));

/**
 * Starts a copy, or changes `copy`.
 * @param {string} site
 * @param {string} share
 * @param {Copy} [copy]
 */
export function keep(site, share, copy) {
  edit({
    title: copy ? `Copy of ${shareText(share)}` : `Keep a copy of ${shareText(share)}`,
    word: copy ? 'Save' : 'Keep a copy',
    fields: [
      { name: 'max', label: 'Size limit, in GB', value: copy && copy.max_bytes / GIGABYTE, hint: 'Copying pauses at this size. Old files count too.' },
      { name: 'days', label: 'Days to keep removed and replaced files', value: copy?.keep_days ?? 30,
        hint: copy && `Saving also continues a copy that stopped because ${site} is now a new ring.` },
      { name: 'bucket', label: 'Bucket for the copy', spelling: 'bucket', isOptional: true, when: () => !copy, hint: 'If empty, it is named after the site and the share.' }],
    submit: ({ max, days, bucket }) => call('_set_copy', {
      site, share, max_bytes: Math.round(positive(max, 'the size limit') * GIGABYTE),
      keep_days: Math.round(positive(days, 'the days')), bucket: bucket.trim() || undefined,
    }),
  });
}

/**
 * @param {string} site
 * @param {Copy} copy
 */
export const acceptRemovals = (site, { share, keep_days: days }) => ask('Accept the removals?', [
  `Much of ${shareText(share)} was removed or replaced at ${site}. Ask its owner first: malware or a mistake looks the same.`,
  `The earlier files are then deleted after ${duration(days * 86400000)}.`,
], 'Accept removals', () => call('_set_copy', { site, share, accept_removals: true }), ['This is normal…', () => ask('Is this normal?', [
  'This accepts the change, and all later ones like it. Choose it for a program that replaces its files regularly. A clearly larger change is still reported.',
], 'This is normal', () => call('_set_copy', { site, share, normal: true }))]);

/**
 * @param {string} site
 * @param {Copy} copy
 */
export const stop = (site, { share, restore: isRestore }) => ask(`Stop ${isRestore ? 'restoring' : 'copying'} ${shareText(share)}?`,
  ['What has arrived stays here, but is no longer updated.'], 'Stop', () => call(isRestore ? '_restore_copy' : '_set_copy', { site, share, stop: true }));

/**
 * @param {string} site
 * @param {string} proposed The share that the form proposes.
 */
export function restore(site, proposed) {
  edit({
    title: `Restore from ${site}`,
    word: 'Restore',
    fields: [
      { name: 'share', label: 'What this ring shared', value: proposed, hint: 'The name of a bucket, or `keys:PREFIX`.' },
      { name: 'to', label: 'Into the bucket', spelling: 'bucket', isOptional: true, hint: 'If empty, it returns to its original place. The target must be empty.' },
      { name: 'old', label: 'Restore the removed and replaced files instead', type: 'checkbox', hint: 'After an attack, these include the originals, in folders that end in .before.' },
      { name: 'time', label: 'As it was at', type: 'datetime-local', isOptional: true, when: ({ old }) => !old, hint: 'If empty, the latest copy. An earlier one needs history at that site.' },
      { name: 'partial', label: 'Take what is left, if that time has partly expired', type: 'checkbox', when: ({ old, time }) => !old && time !== '' }],
    submit: ({ share: name, to, old, time, partial }) => call('_restore_copy', {
      site, share: name, to: to.trim() || undefined, old: old || undefined, ...(time && !old ? { as_of: new Date(time).getTime(), partial } : {}),
    }),
  });
  if (proposed) byId('field-to').focus();
}
