// The ring's address, and one board of two that carries on alone.

import { call, poll } from './wire.js';
import { many, moment, say } from './word.js';
import { button, byId, render } from './dom.js';
import { ask, edit } from './dialog.js';
import * as owner from './owner.js';

/**
 * @typedef {object} Failover The result of `get_failover`.
 * @property {boolean} on
 * @property {?number} synced_ms
 * @property {?{count: number, files: string[]}} incomplete Null while the board checks its files.
 * @property {?string} address
 * @property {string} source
 * @property {?string} name
 * @property {boolean} local
 * @property {?string} fingerprint
 */

const REFRESH_MS = 3000;
/** @type {Record<string, string>} */
const WITHOUT_ADDRESS = {
  pending: 'It chooses one once it has two boards and a router.',
  manual: 'If you have a name or an address that moves between the boards, enter it.',
};
/** @type {?Failover} */
let state = null;
let failures = 0;

export function start() {
  load();
  setInterval(() => document.hidden || load(), REFRESH_MS);
}

/** Returns the ring's host and port, if it has them. */
export const address = () => state?.address;

/** Returns the sentence that goes with an address that is handed out. */
export const advice = () => (state?.address ? 'This is the ring’s address. It keeps working when a board fails.'
  : 'This is the address of one board, so reserve it in your router. It stops working when that board fails: '
    + `${state?.name ? `use ${state.name} instead if your program finds that name, or ` : ''}give the ring an address under Settings.`);

/** Calls that fail while the feed goes on have met a certificate that the browser has yet to accept. */
async function noteFailure() {
  if (location.protocol !== 'https:' || byId('link').dataset.link !== 'live') return;
  if (await call('get_failover').then(() => true, (failure) => failure.code !== 0)) return;
  failures += 1;
  if (failures === 1) setTimeout(load, 500);
  if (failures !== 2) return;
  ask('Reload this page', ['This board has a new certificate. If your browser warns you once more, accept it as you did before.'],
    'Reload', async () => location.reload());
}

export async function load() {
  /** @type {?Failover} */
  const next = await poll('get_failover');
  if (!next) return noteFailure();
  failures = 0;
  state = next;
  say(byId('failover-state'), `${next.on ? 'If one board of two fails, backups go on with the other.' : 'Failover is off: if one board of two fails, backups stop.'} ${
    next.address ? `The ring’s address is ${next.address}.` : `The ring has no address of its own. ${WITHOUT_ADDRESS[next.source] ?? ''}`}`);
  render(byId('failover-actions'), owner.rules(), () => [owner.rules() && button('Change…', change)]);
}

/** @type {(next: Failover) => unknown} A page at the ring's old address goes to the new one, once a board has taken it. */
const follow = (next) => (location.host === state?.address && next.address !== state.address
  ? setTimeout(() => { location.host = next.address ?? next.name ?? location.host; }, REFRESH_MS) : load());

export function change() {
  const chosen = state?.source === 'owner' ? state.address?.replace(/:\d+$/, '') ?? 'none' : '';
  edit({
    title: 'When a board fails',
    fields: [{ name: 'address', label: 'The ring’s address', value: chosen, isOptional: true,
      hint: 'Leave this empty to let the ring choose one. Otherwise enter one of your network that no device has, and that the router does not hand out. After a change, enter it in your backup programs and drives too.' },
    { name: 'on', label: 'One board of two', value: String(state?.on), options: [['true', 'Carries on alone'], ['false', 'Waits for the other']] },
    { name: 'local', label: 'Certificate for roundel.local', value: String(state?.local), when: () => Boolean(state?.name),
      options: [['true', 'The same on all boards'], ['false', 'Each board’s own']] }],
    submit: (values) => call('set_failover', {
      address: values.address.trim() || 'auto', on: values.on === 'true', local: state?.name ? values.local === 'true' : undefined,
    }).then(follow),
  });
}

export async function carryOn() {
  await load();
  if (!state?.incomplete) {
    ask('Not ready yet', ['The board is checking which files it has. That can take some minutes.'], 'Try again', async () => { setTimeout(carryOn, 500); });
    return;
  }
  const { count, files } = state.incomplete;
  ask('Continue with this board?', [`The boards were last in sync at ${state?.synced_ms ? moment(state.synced_ms) : 'an unknown time'}.`,
    'Has the other board run alone since then? If so, its newer files are missing here until it is back, and a program that syncs from the ring may delete its own copies of them.',
    count ? `Only the other board has all of ${many(count, 'file')}, which programs will not see until it is back: ${files.join(', ')}${count > files.length ? ' and more' : ''}.`
      : 'If both went off together, as in a power cut, it is safe to continue. The other board stays a member.'],
  'Continue', () => call('check_data', { action: 'carry_on' }));
}
