// The ring's certificate authority, with which other programs verify the boards.

import { call } from './wire.js';
import { button, download } from './dom.js';
import { ask, reveal } from './dialog.js';

const FILE = 'roundel-ca.crt';

/** @type {(host: string) => Promise<{id: string, pem: string, old: number}>} `host` has a port. */
export const fetchFor = (host) => call('_get_authority', { host: host.replace(/:\d+$|[[\]]/g, '') });

/**
 * Returns the file in which commands expect the authority, and a line for a shell that saves it there.
 * @param {string} host
 */
export async function forShell(host) {
  const { id, pem } = await fetchFor(host);
  const file = `"$HOME/.roundel-${id}.crt"`;
  return { file, save: `echo '${pem.trim()}' >${file}\n` };
}

/**
 * Returns the parts of a dialog that offer the authority to a device.
 * @param {string} host
 */
export async function offer(host) {
  const { pem, old } = await fetchFor(host);
  const dropOld = () => ask('Use only the authority?', ['Programs that have stored or accepted a board’s own certificate stop until you give them the authority.'],
    'Use only the authority', () => call('_drop_old_certificates', {}));
  return ['Install the ring’s certificate authority on the device once, so that it recognises every board. Open the file, and trust it for websites. It can vouch only for local names and private addresses.',
    button('Download certificate authority', () => download(FILE, new Blob([pem], { type: 'application/x-x509-ca-cert' })), null, 'Download certificate authority'),
    ...old ? ['Boards that were updated still present their own certificates, which browsers and phones do not recognise.', button('Use only the authority…', dropOld, 'plain', 'Use only the authority')] : []];
}

/** @param {string} host */
export const show = async (host) => reveal('Certificate authority', await offer(host));
