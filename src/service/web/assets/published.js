// The keys that clients without credentials may read: their list under Access, and the answer to
// refused reads.

import { call, poll } from './wire.js';
import { keyText, make } from './word.js';
import { button, byId, render } from './dom.js';
import { ask, edit } from './dialog.js';

/** The number of keys that a question shows. */
const EXAMPLES_MAX = 8;

/** @returns {Promise<string[]>} The published prefixes, in order. */
export const prefixes = async () => (await call('get_published', {})).prefixes;

/** @type {(prefix: string, isPublic: boolean) => Promise<void>} */
const set = (prefix, isPublic) => call('set_published', { prefix, public: isPublic }).then(load);

/** @param {string[]} [offered] The prefixes to choose from. Without them, the owner types one. */
export function publish(offered) {
  edit({
    title: 'Publish keys',
    word: 'Show the keys',
    fields: [{ name: 'prefix', label: 'Keys that begin with', hint: 'For example `sensor/`.',
      ...offered ? { value: offered[0], options: offered.map((it) => [it, it]) } : {} }],
    async submit({ prefix }) {
      const { items, next } = await call('scan_items', { prefix, limit: EXAMPLES_MAX });
      const keys = items.map((/** @type {{key: string}} */ it) => keyText(it.key, 60)).join(', ');
      ask(`Publish the keys that begin with ${keyText(prefix, 60)}?`, [
        keys ? `These are ${keys}${next ? ' and more' : ''}.` : 'There are none yet.',
        'Anybody who can reach a board can then read them, and those that are added later.',
      ], 'Publish', () => set(prefix, true));
    },
  });
}

/** @param {string[]} refused */
export const keepPrivate = (refused) => ask('Keep them private?', [`Refused reads of ${refused.join(', ')} are no longer reported.`],
  'Keep private', async () => {
    for (const prefix of refused) await set(prefix, false);
  });

/** @param {string} prefix */
function rowOf(prefix) {
  const end = () => ask('Make these keys private?', ['Devices without a token can no longer read them.'], 'Make private', () => set(prefix, false));
  return make('li', {}, make('div', {}, make('b', { class: 'mono' }, prefix ? keyText(prefix, 60) : 'anything (all keys)')),
    prefix === 'public/' ? null : button('Make private…', end, 'plain', `Make ${prefix} private`));
}

export async function load() {
  byId('published-new').onclick = () => publish();
  /** @type {string[]} */
  const all = (await poll('get_published'))?.prefixes ?? [];
  render(byId('published-rows'), all, () => all.map(rowOf));
}
