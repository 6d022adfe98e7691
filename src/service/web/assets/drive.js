// Connects a computer or an app to the network drive: creates a key, and shows the steps.

import { call } from './wire.js';
import { copyable } from './dom.js';
import { edit, reveal } from './dialog.js';
import * as access from './access.js';
import * as failover from './failover.js';
import * as owner from './owner.js';

const SYSTEMS = [['windows', 'Windows'], ['mac', 'macOS'], ['linux', 'Linux'], ['app', 'An app, Home Assistant or rclone']];
/** @type {Record<string, string>} */
const STEPS = {
  windows: 'In File Explorer, right-click This PC and choose Map network drive. As the folder, enter:',
  mac: 'In Finder, choose Go, then Connect to Server, and enter:',
  linux: 'In Files, choose Other Locations or Network, and enter:',
  app: 'Choose WebDAV as the kind of storage, and enter:',
};

/**
 * Returns the drive's address. Most apps send their password as it is, which needs TLS.
 * @param {string} system
 * @param {boolean} isKeyed
 */
function urlFor(system, isKeyed) {
  const url = `${access.origin()}/dav/`;
  if (system === 'linux') return url.replace(/^http/, 'dav');
  return system === 'app' && isKeyed ? url.replace(/^http:/, 'https:') : url;
}

export function connect() {
  const isKeyed = owner.current().access === 'keyed';
  const when = () => isKeyed;
  edit({
    title: 'Connect a drive',
    word: isKeyed ? 'Create key' : 'Show steps',
    fields: [{ name: 'system', label: 'On', options: SYSTEMS },
      { name: 'name', label: 'Name of the key', spelling: 'name', hint: 'For example `laptop`. You can revoke the key under Access.', when },
      { name: 'bucket', label: 'Bucket', spelling: 'bucket', isOptional: true, hint: 'It is created if it does not exist. Leave this empty to allow all buckets.', when },
      { name: 'scope', label: 'Allowed to', options: [['write', 'Read and write'], ['read', 'Read only']], when }],
    async submit({ system, name, scope, bucket }) {
      if (isKeyed && bucket) await call('_set_bucket', { bucket });
      const key = isKeyed ? await call('_make_s3_key', { name: name.trim(), scope, bucket: bucket || undefined }) : null;
      const url = urlFor(system, isKeyed) + (key && bucket ? `${bucket}/` : '');
      reveal('Connect a drive', [STEPS[system], copyable(url),
        ...(key ? ['User name:', copyable(key.access_key), 'Password. Copy it now, because it is not shown again:', copyable(key.secret_key)]
          : ['No password is needed until the ring gets a cluster key.']),
        ...(/^(https|davs):/.test(url) ? ['The certificate is self-signed, so tell the program to accept it.'] : []),
        failover.advice()]);
    },
  });
}
