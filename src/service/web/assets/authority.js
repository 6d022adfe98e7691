// The ring's certificate authority, with which other programs verify the boards.

import { call } from './wire.js';
import { button, copyable, download } from './dom.js';
import { ask, reveal } from './dialog.js';

const FILE = 'roundel-ca.crt';

/** @type {(host: string) => Promise<{id: string, pem: string, old: number}>} `host` has a port. */
export const fetchFor = (host) => call('get_authority', { host: host.replace(/:\d+$|[[\]]/g, '') });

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
    'Use only the authority', () => call('drop_old_certificates', {}));
  return ['Install the ring’s certificate authority on the device once, so that it recognises every board. Open the file, and trust it for websites. It can vouch only for local names and private addresses.',
    button('Download certificate authority', () => download(FILE, new Blob([pem], { type: 'application/x-x509-ca-cert' })), null, 'Download certificate authority'),
    ...old ? ['Boards that were updated still present their own certificates, which browsers and phones do not recognise.', button('Use only the authority…', dropOld, 'plain', 'Use only the authority')] : []];
}

/**
 * Returns the parts of a dialog that give a program the authority which a revocation has made.
 * @param {string} host
 */
export async function offerNew(host) {
  const { file, save } = await forShell(host);
  const [, ...buttons] = await offer(host);
  return ['The ring also has a new certificate authority, and the program fails until it has that. Save it, and give its path to the program in place of the old one:',
    copyable(`${save}echo ${file}`), ...buttons];
}

/** @param {string} host */
export const show = async (host) => reveal('Certificate authority', await offer(host));
