// Puts values before the scripts of the folder `backup`, which makes the blocks that the owner pastes.

import { Failure } from './wire.js';

/**
 * @typedef {object} Plan The values of `setup.sh` and `setup.ps1`.
 * @property {string} system `linux`, `mac` or `windows`.
 * @property {string} bucket
 * @property {string} folder One line as the user typed it: an absolute path, or one below the home folder.
 * It is added to the folders of an earlier job. Without any folder, the job takes the home folder.
 * @property {string} exists Empty unless the bucket has a repository already.
 * @property {string} access_key
 * @property {string} secret_key
 * @property {string} addresses The hosts and ports at which the job looks for the ring, with spaces between them.
 * @property {string} authority The certificates with which the job verifies the boards, in PEM.
 */

/**
 * Returns the texts of the set-up and the job. Most visits need none, so they are no part of the page.
 * @param {string} system
 */
async function scripts(system) {
  const response = await fetch(`/presentation/backup-${system === 'windows' ? 'ps1' : 'sh'}.json`, { cache: 'no-cache' }).catch(() => null);
  if (!response?.ok) throw new Failure('The board does not answer. Try again.');
  return /** @type {Promise<string[]>} */ (response.json());
}

/** @param {string} text */
const shQuoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;
/** @param {string} text PowerShell also ends a string at a typographic quote. */
const psQuoted = (text) => `'${text.replace(/['‘’‚‛]/g, '$&$&')}'`;

/**
 * Returns the lines that set environment variables.
 * @param {string} system
 * @param {Record<string, string>} variables
 */
export const assignments = (system, variables) => Object.entries(variables)
  .map(([name, value]) => (system === 'windows' ? `$env:${name} = ${psQuoted(value)}` : `export ${name}=${shQuoted(value)}`));

/** @param {Plan} plan */
export async function blockOf({ system, ...rest }) {
  const [setup, job] = await scripts(system);
  const values = Object.entries({ ...rest, folder: rest.folder.replace(/^(~|\$HOME)(?=[/\\]|$)/, '.') });
  if (system === 'windows') {
    const options = values.map(([name, value]) => `-${name} ${psQuoted(value)}`).join(' ');
    // An empty line would end the input of a console.
    return `& {\n${setup}} ${options} -job @'\n${job}'@\n`.replaceAll('\n\n', '\n');
  }
  const variables = [['system', system], ...values].map(([name, value]) => `${name}=${shQuoted(value)}\n`).join('');
  // Many shells keep a command that begins with a space out of their history.
  return ` sh <<'ROUNDEL'\n{\n${variables}job() { cat <<'JOB'\n${job}JOB\n}\n${setup}} </dev/null\nROUNDEL\n`;
}

/**
 * Returns the command that runs an installed job in a mode.
 * @param {boolean} isWindows
 * @param {string} bucket Its characters need no quoting.
 * @param {string} mode
 */
export const commandOf = (isWindows, bucket, mode) => (isWindows
  ? `powershell -ExecutionPolicy Bypass -File "$env:LOCALAPPDATA\\roundel\\backups\\${bucket}\\run.ps1" ${mode}`
  : `~/.config/roundel/backups/${bucket}/run ${mode}`);
