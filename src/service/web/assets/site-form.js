// The dialogs of the Sites view for pairing and settings. The view reloads when one of them closes.

import { Failure, call } from './wire.js';
import { duration } from './word.js';
import { copyable } from './dom.js';
import { ask, edit, reveal } from './dialog.js';

/**
 * @typedef {object} Part One bucket of a whole ring, or its keys and scripts.
 * @property {string} share
 * @property {string} title
 * @property {?string} bucket The keeper's bucket, or the target of a restore.
 * @property {number} objects
 * @property {number} bytes
 * @property {number} lacking
 * @property {number} lacking_bytes
 * @property {?number} whole_at
 * @property {boolean} running
 * @property {boolean} held
 * @property {boolean} readable The keeper has it without encryption.
 * @typedef {object} Encryption The state of the key of a site's copy of this ring.
 * @property {boolean} has_sheet
 * @property {boolean} has_password The owner's password opens the copy.
 * @property {boolean} is_locked This ring lacks the key.
 * @property {string[]} readable
 * @property {?('keeper' | 'owner')} waits_for
 * @typedef {object} Copy A copy or a restore, as `get_sites` describes it.
 * @property {string} share `*` for a whole ring.
 * @property {boolean} [part] It belongs to a whole ring.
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
 * @property {?number} left_s
 * @property {?string} limited_by
 * @property {boolean} held
 * @property {boolean} earlier_ring Its source has been replaced by a new ring.
 * @property {Part[]} [parts]
 * @property {string[]} [held_parts]
 * @property {string[]} [waiting_parts]
 * @property {string[]} [beside] The buckets that a restore had to give another name.
 * @property {boolean} [stopped]
 * @property {?string} [note]
 * @property {number} [missing]
 * @property {string[]} [missing_parts]
 * @property {number} [skipped]
 * @property {boolean} [only_keys] A restore of the keys and scripts alone.
 * @property {?string} [report] The folder that lists what a restore did not bring.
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
 * @property {boolean} has_rate
 * @property {boolean} local The link stays within this network.
 * @property {?string} router_problem
 * @property {boolean} shares_ring
 * @property {string[]} left_out
 * @property {?Encryption} [encryption]
 * @property {boolean} offers_ring
 * @property {?Copy} ring_copy
 * @property {?Copy} ring_restore
 * @property {?Copy} remote_ring_copy
 * @property {boolean} serve
 * @property {boolean} map_port
 * @property {string[]} carry
 * @property {string[]} shares What this ring shares with the site.
 * @property {string[]} offered What the site shares with this ring.
 * @property {Copy[]} copies
 * @property {Copy[]} remote_copies
 * @property {?string} problem
 * @typedef {{port: number, sites: Site[], only_at_home?: string[], files_only_at_home?: Record<string, number>}} State
 */

const NAME_HINT = 'Up to 16 lower-case letters, digits and hyphens, such as `aunt`.';
/** The scopes that a site's calls can have, with their labels. */
export const RIGHTS = [['none', 'Only copy what is shared'], ['read', 'Also read all keys, but no private files'],
  ['write', 'Also read and write all keys and files, and run scripts'], ['admin', 'Do everything, like the owner']];

/**
 * @param {Site | undefined} site
 * @param {(values: any) => boolean} when
 * @returns {import('./dialog.js').Field}
 */
const mapping = (site, when) => ({ name: 'isMapped', label: 'Ask my router to open the port (UPnP)', type: 'checkbox', value: site?.map_port, when });

/** @param {string} text */
const listOf = (text) => text.split(',').map((it) => it.trim()).filter(Boolean);

/**
 * @param {string} text
 * @param {string} what
 */
export function positive(text, what) {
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
        hint: `A name such as \`smith.duckdns.org\`, which stays the same when your provider changes your address. Get one under Dynamic DNS in your router’s settings. Your router must forward TCP port ${port} to this board.` },
      mapping(site, (values) => !values.through),
      { name: 'isNearby', label: 'The other board is here now, and moves after the first copy', type: 'checkbox', value: !site || site.local, when: (values) => !values.through },
      { name: 'as', label: 'This ring’s name at the other side', spelling: 'bucket', isOptional: true, hint: 'If empty, the cluster name or `home`.' }],
    async submit({ name, through, reach, as, isMapped, isNearby }) {
      if (!site && sites.some((it) => it.paired && it.name === name.trim())) {
        throw new Failure('A site has this name already. Choose another, or use “Pair again” beside that site.');
      }
      const way = through ? { through } : { reach: listOf(reach), map_port: isMapped, nearby: isNearby };
      const made = await call('invite_site', { name: name.trim(), ...way, as: as.trim() || undefined });
      reveal(`Invitation for ${made.name}`, [
        `Copy it now, and send it privately. It works once, within ${duration(made.expires_s * 1000)}.`,
        copyable(made.invitation),
        'On the other ring’s page, choose “Paste an invitation” under Sites. If it keeps the copy of your lost ring, choose “Pair again” there instead.',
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
          : 'If empty, the name in the invitation. For the new ring of a site that you know, choose “Pair again” beside that site instead.' }],
    submit: ({ invitation, name }) => call('add_site', { invitation, name: name.trim() || undefined }),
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
      { name: 'rate', label: 'Rate of copies, in KiB per second', value: site.has_rate ? site.rate_kib : '', isOptional: true,
        hint: 'If empty, your data leaves at 256, which is 2 Mbit/s or 22 GB a day, and a restore or a copy within your home has no limit. The lower rate of both sides applies.' },
      { name: 'reach', label: 'Its addresses', value: site.reach.join(', '), when: () => canDial, hint: 'Separated by commas.' },
      { name: 'carry', label: 'ZRE groups whose shouts cross the link', value: site.carry.join(', '), isOptional: true,
        hint: 'Separated by commas. Both sides must name a group.' },
      { name: 'serve', label: 'Let it meet its own sites through this ring', type: 'checkbox', value: site.serve }],
    submit: ({ allow, rate, reach, carry, serve, isMapped }) => call('set_site', {
      map_port: site.invited && !site.through ? isMapped : undefined,
      name, allow, serve, rate_kib: rate.trim() ? Math.ceil(positive(rate, 'the rate')) : 0, reach: canDial ? listOf(reach) : undefined,
      // A group that was set elsewhere may have a comma in its name.
      carry: carry === site.carry.join(', ') ? undefined : listOf(carry),
    }),
    remove: () => ask(`Remove ${name}?`, ['The link ends, and neither side’s copies are updated any more. They stay, as ordinary folders.'],
      'Remove', () => call('remove_site', { name })),
  });
}
