// The boards as cards on the Overview.

import { bytes, called, icon, make, minute, physical, plainState, standingOf } from './word.js';
import { byId, render } from './dom.js';
import * as board from './board.js';

/** A larger ring shows the boards that have a problem, and this one, first. */
const CARDS_MAX = 6;

/**
 * @param {import('./verdict.js').State} state
 * @param {number} clusterMs The time at which the list of boards arrived.
 */
export function show({ node, cluster, stats: own }, clusterMs) {
  /** @type {(it: any) => number} */
  const rank = (it) => (it.hash === node.hash ? 0 : standingOf(it).tone === 'good' ? 2 : 1);
  const boards = physical(cluster.nodes).sort((a, b) => rank(a) - rank(b) || called(a).localeCompare(called(b))).slice(0, CARDS_MAX);
  board.want(boards);
  const cards = boards.map((it) => {
    const stats = it.alive ? board.statsOf(it.hash) : undefined;
    const { store_disk_bytes: used, store_free_bytes: free } = stats?.counters ?? {};
    // This board does not know what happened before it started.
    const isExact = clusterMs - it.for_ms > Date.now() - own.uptime_ms + 10000;
    const since = `Offline since ${minute(clusterMs - it.for_ms)}${isExact ? '' : ' or earlier'}`;
    return {
      name: called(it), standing: standingOf(it), place: it.hash === node.hash ? `${it.addr} · this board` : it.addr ?? '',
      share: Math.ceil((100 * used) / (used + free)) || 0,
      storage: stats ? `${bytes(used)} used · ${bytes(free)} free` : it.alive ? '\u00a0' : since,
    };
  });
  const more = physical(cluster.nodes).length - cards.length;
  render(byId('cards'), [cards, more], () => [...cards.map(({ name, standing, place, share, storage }) => make('li', { class: 'card', 'data-tone': standing.tone },
    make('div', { class: 'head' }, make('h3', {}, make('a', { href: '#/boards' }, name)),
      make('span', { class: 'state' }, icon(standing.shape, standing.tone), plainState(standing.word))),
    make('p', { class: 'quiet' }, place),
    make('progress', { max: 100, value: share, 'aria-label': `Storage used on ${name}` }),
    make('p', { class: 'quiet' }, storage))),
  more > 0 && make('li', {}, make('a', { href: '#/boards' }, `${more} more`))]);
}
