// The prefixes whose keys have a history: their list under Keys, their settings, and the purge.

import { Failure, call, poll } from './wire.js';
import { duration, keyText, make, many, say } from './word.js';
import { button, byId, render } from './dom.js';
import { ask, edit } from './dialog.js';
import * as owner from './owner.js';

/** @typedef {{prefix: string, keep_s: number, buffer_s: number}} Rule */

const DAY_S = 86400;
const KEEP_S = [3600, ...[1, 7, 30, 90, 365, 3650].map((days) => days * DAY_S)];
const BUFFER_S = [0, 10, 60, 300, 600];
const PREFIX = { name: 'prefix', label: 'Keys that begin with', hint: 'For example `sensor/`.' };

/** @type {Rule[]} */
let rules = [];
let changed = () => {};

/** @param {() => void} onChange Called after a change of the rules, and after a purge. */
export function start(onChange) {
  changed = onChange;
  byId('histories-new').onclick = () => configure();
  byId('histories-purge').onclick = () => edit({
    title: 'Purge a history', word: 'Continue', fields: [PREFIX], submit: async ({ prefix }) => purge(prefix, false),
  });
}

/** @param {string} key */
export const covers = (key) => !key.startsWith('strong/') && rules.some((it) => key.startsWith(it.prefix));

export async function load() {
  rules = owner.isRestricted() ? [] : (await poll('list_key_histories'))?.prefixes ?? rules;
  byId('histories').hidden = owner.isRestricted() || (rules.length === 0 && !owner.rules());
  render(byId('histories-rows'), [rules, owner.rules()], () => rules.map(rowOf));
}

/** @param {string} prefix */
const keysOf = (prefix) => (prefix ? `the keys that begin with ${keyText(prefix, 1024)}` : 'all keys');

/** @param {Rule} rule */
function rowOf(rule) {
  const { prefix, keep_s: keepS, buffer_s: bufferS } = rule;
  const stop = () => ask(`Stop the history of ${keysOf(prefix)}?`, ['New values are no longer added, unless another prefix covers the key. '
    + 'The past values are not removed now; Purge does that.'], 'Stop', () => set({ prefix, keep_s: 0 }));
  return make('li', {},
    make('div', {}, make('b', { class: 'mono' }, prefix ? keyText(prefix, 60) : 'all keys'),
      make('p', { class: 'quiet' }, `Kept for ${duration(keepS * 1000)}${bufferS ? `, buffered for ${duration(bufferS * 1000)}` : ''}`)),
    owner.rules() ? make('span', {}, button('Change', () => configure(rule), 'plain', `Change the history of ${prefix}`),
      button('Stop…', stop, 'plain', `Stop the history of ${prefix}`),
      button('Purge…', () => purge(prefix, false), 'plain', `Purge the history of ${prefix}`)) : null);
}

/** @type {(params: object) => Promise<void>} */
const set = (params) => call('set_key_history', params).then(() => changed());

/**
 * Returns a field for a duration. It also offers the current one, which a command may have set.
 * @param {number[]} offered
 * @param {number} current
 */
const durations = (offered, current) => ({
  value: String(current),
  options: [...new Set([...offered, current])].sort((a, b) => a - b).map((it) => [String(it), it ? duration(it * 1000) : 'No buffer']),
});

/** @param {Rule} [rule] */
function configure(rule) {
  edit({
    title: rule ? 'Change the history' : 'Keep a history',
    fields: [
      { ...PREFIX, value: rule?.prefix, isFixed: Boolean(rule), isOptional: Boolean(rule) },
      { name: 'keep_s', label: 'Keep each value for', hint: 'Older values are destroyed.', ...durations(KEEP_S, rule?.keep_s ?? 30 * DAY_S) },
      { name: 'buffer_s', label: 'Buffer', ...durations(BUFFER_S, rule?.buffer_s ?? 0),
        hint: 'A board holds new values in memory for this long, which spares its SD card. They appear here that much later, and a power cut loses them.' },
    ],
    async submit({ prefix, keep_s: keepS, buffer_s: bufferS }) {
      const store = () => set({ prefix, keep_s: Number(keepS), buffer_s: Number(bufferS) });
      // The longest prefix decides, so a new rule can shorten a history too.
      const former = rules.findLast((it) => prefix.startsWith(it.prefix));
      if (!former || former.keep_s <= Number(keepS)) await store();
      else ask('Shorten the history?', [`This destroys the values of ${keysOf(prefix)} that are older than ${duration(keepS * 1000)}. It cannot be undone.`], 'Delete', store);
    },
  });
}

/**
 * @param {string} prefix
 * @param {boolean} exact Whether `prefix` is one complete key.
 */
export function purge(prefix, exact) {
  ask('Purge the history?', [
    `This destroys all past values of ${exact ? `the key ${keyText(prefix, 1024)}` : `${keysOf(prefix)}, including removed keys`}, on every board. It cannot be undone.`,
    'Current values stay, and so do the settings of the history.',
  ], 'Purge', async () => {
    let purged = 0;
    try {
      for (let more = true; more;) {
        const result = await call('purge_key_history', { prefix, exact });
        purged += result.purged;
        more = result.more;
      }
    } catch (error) {
      if (error instanceof Failure && purged > 0) error.message = `${many(purged, 'value')} purged, then: ${error.message}`;
      throw error;
    } finally {
      changed();
    }
    say(byId('histories-done'), `Purged ${many(purged, 'value')}.`);
  });
}
