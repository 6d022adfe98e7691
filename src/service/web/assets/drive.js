// Connects a computer, an app or a phone to the network drive: creates a key, and shows the steps.

import { Failure, call } from './wire.js';
import { make } from './word.js';
import { copyable } from './dom.js';
import { edit, reveal } from './dialog.js';
import * as access from './access.js';
import * as authority from './authority.js';
import * as failover from './failover.js';
import * as notify from './notify.js';
import * as owner from './owner.js';

const SYSTEMS = [['windows', 'Windows'], ['mac', 'macOS'], ['linux', 'Linux'], ['app', 'An app or Home Assistant']];
/** People do not take photos every day. */
const PHONE_DAYS = 14;
/** @type {Record<string, string>} */
const STEPS = {
  windows: 'In File Explorer, right-click This PC and choose Map network drive. As the folder, enter:',
  mac: 'In Finder, choose Go, then Connect to Server, and enter:',
  linux: 'In Files, choose Other Locations or Network, and enter:',
  app: 'Choose WebDAV as the kind of storage, and enter:',
};

/** @type {(system: string) => string} Returns the drive's address. */
const urlFor = (system) => `${access.origin().replace(/^http/, system === 'linux' ? 'dav' : 'http')}/dav/`;

/**
 * Shows an address in the parts that apps such as PhotoSync ask for.
 * @param {string} address
 */
function partsOf(address) {
  const { hostname, port, pathname, protocol } = new URL(address);
  const isSecure = protocol === 'https:';
  const parts = { Server: copyable(hostname), Port: copyable(port || (isSecure ? '443' : '80')), Directory: copyable(pathname), 'Use SSL': isSecure ? 'On' : 'Off' };
  return ['If the app asks for the address in parts, as PhotoSync does:',
    make('dl', { class: 'facts' }, ...Object.entries(parts).map(([title, value]) => make('div', {}, make('dt', {}, title), make('dd', {}, value))))];
}

/**
 * Returns the end of a new phone's name. No bucket has it, and one on a board that joins later is unlikely to. Phones that
 * share a bucket replace each other's photos.
 * @param {{name: string}[]} buckets
 * @returns {string}
 */
function freeSuffix(buckets) {
  const suffix = `-${10000 + Math.floor(Math.random() * 90000)}`;
  return buckets.some((it) => it.name.endsWith(suffix)) ? freeSuffix(buckets) : suffix;
}

export function connect() {
  const isKeyed = !owner.isOpen();
  const when = () => isKeyed;
  /** @type {(values: import('./dialog.js').Values) => boolean} */
  const writes = (values) => values.bucket !== '' && values.scope === 'write';
  edit({
    title: 'Connect a drive',
    word: isKeyed ? 'Create key' : 'Show steps',
    fields: [{ name: 'system', label: 'On', options: SYSTEMS, hint: 'For rclone, choose Connect a backup program instead: on a drive, it deletes the old file when an upload fails.' },
      { name: 'name', label: 'Name of the key', spelling: 'name', hint: 'For example `laptop`. You can revoke the key under Access.', when },
      { name: 'bucket', label: 'Folder', spelling: 'bucket', value: 'files', isOptional: true, hint: 'It is created if it does not exist. Without one, the drive shows all folders, and those at its top need lower-case names.' },
      { name: 'scope', label: 'Allowed to', options: [['write', 'Read and write'], ['read', 'Read only']], when },
      { ...notify.daysField(7), when: (values) => isKeyed && writes(values) && values.system === 'app' }],
    async submit(values) {
      const { system, name, scope, bucket, days } = values;
      const key = await access.provide(bucket, isKeyed && writes(values) && system === 'app' ? days : '',
        () => (isKeyed ? call('make_s3_key', { name: name.trim(), scope, bucket: bucket || undefined }) : null));
      const url = urlFor(system) + (bucket ? `${bucket}/` : '');
      reveal('Connect a drive', [...key ? await authority.offer(access.host()) : [], STEPS[system], copyable(url),
        ...(key ? ['User name:', copyable(key.access_key), 'Password. Copy it now, because it is not shown again:', copyable(key.secret_key)]
          : ['This ring is open, so it needs no password.']),
        ...system === 'app' ? partsOf(url) : [],
        failover.advice()]);
    },
  });
}

/** @param {string} [known] The bucket of a phone that is set up again. */
export async function backUpPhone(known) {
  /** @type {[{buckets: {name: string, public: boolean}[]}, unknown]} */
  const [{ buckets }] = await Promise.all([call('list_objects', {}), notify.load()]);
  const suffix = freeSuffix(buckets);
  edit({
    title: 'Back up a phone',
    texts: known ? ['This is only for the phone that had this backup. Another phone needs its own, or its photos replace those with the same name.',
      ...buckets.some((it) => it.name === known && it.public) ? [`${known} is public, so everybody on your network can see its photos. You can make it private under Files.`] : []] : [],
    word: 'Continue',
    fields: [{ name: 'bucket', label: 'Its name', spelling: 'bucket', value: known ?? 'phone', isFixed: Boolean(known), complete: (name) => name + suffix,
      hint: known ? undefined : 'For example `anna-phone`. A number is added, so that no other phone has the same name. Its photos appear under Files by this name, and the phone can reach nothing else.' },
      { ...notify.daysField(known ? (notify.expectationOf(known)?.every_s ?? 0) / 86400 || PHONE_DAYS : PHONE_DAYS), label: 'Warn me after this many days without a new photo', isOptional: false, hint: undefined }],
    async submit({ bucket, days }) {
      if (!(Number(days) > 0)) throw new Failure('Give a number of days from 1 to 400.');
      const key = await access.provide(bucket, days, () => access.makeBackupKey(bucket, 'write'));
      const url = `${urlFor('app')}${bucket}/`;
      reveal('Back up a phone', [...await authority.offer(access.host()), 'On the phone, install an app that uploads photos by WebDAV, such as PhotoSync (iPhone and Android) or FolderSync (Android). Choose WebDAV as its target, and enter:',
        copyable(url), 'User name:', copyable(key.access_key), 'Password. Copy it now, because it is not shown again:', copyable(key.secret_key), ...partsOf(url),
        'Switch on the app’s automatic upload for your home Wi-Fi. Let it only upload: if it syncs, a photo that you delete on the phone is deleted here too.',
        ...known ? ['Once that works, revoke the earlier key, if Access still lists it.'] : [], failover.advice()]);
    },
  });
}
