// Health in words, as `roundel status` says it, and the log of events.

import { called, clock, duration, find, icon, make, many, moment, say, short, standingOf } from './word.js';
import { quoted } from './dom.js';

const EVENTS_SHOWN_MAX = 120;
/** Shape and tone of an event; what is not known here is shown all the same. */
const KINDS = {
  founded: ['circle', 'good'], joined: ['circle', 'good'], node_up: ['circle', 'good'],
  node_added: ['triangle', 'change'], node_removed: ['wedge', 'change'], merged: ['circle', 'change'],
  mode_adopted: ['circle', 'change'], owner_changed: ['circle', 'change'],
  fingerprint: ['circle', 'change'], departed: ['wedge', 'change'],
  node_suspected: ['diamond', 'warn'], conflict: ['diamond', 'warn'], recovered: ['diamond', 'warn'],
  node_down: ['cross', 'bad'], cloned_card: ['triangle', 'change'],
};

const log = find('events');
const names = new Map();
let last = 0;

/** Remembers what boards are called, for events about those that are gone. */
export function learn(nodes) {
  for (const node of nodes) {
    if (names.get(node.hash) === called(node) || called(node) === short(node.hash)) continue;
    names.set(node.hash, called(node));
    for (const name of log.querySelectorAll(`b[data-id="${CSS.escape(node.hash)}"]`)) say(name, called(node));
  }
}

/** Health of the board and its ring. */
export function show({ node, cluster, stats, age }) {
  const all = cluster.nodes;
  const absent = all.filter((board) => !board.alive);
  const near = cluster.mode === 'partial' ? ' (this one and its neighbours)' : '';
  let ring = [`${many(all.length, 'board')}${near}`];
  let tone = 'good';
  if (node.waiting_to_join) [ring, tone] = [['Waiting for approval'], 'warn'];
  else if (node.state === 'stop' || all.length === 0) [ring, tone] = [['none; this board is in no ring'], 'warn'];
  else if (absent.length) {
    const each = absent.slice(0, 5).map((board) => `${called(board)} for ${duration(board.for_ms + age)}${givingUp(board, age)}`);
    if (absent.length > 5) each.push(`${absent.length - 5} more`);
    ring.push(`; offline: ${each.join(', ')}`);
    tone = 'bad';
  } else if (!cluster.settled) [ring, tone] = [[...ring, ', all present; boards are joining or leaving'], 'change'];
  else if (all.length === 1) [ring, tone] = [[...ring, '; if another should have joined, run `roundel doctor`'], 'warn'];
  else ring.push(', all present');
  fact('health-ring', ring.join(''), tone);
  replicated(cluster, stats);
  const safe = stats.safe_to_unplug;
  const but = stats.unplug_caveat ? `, but ${stats.unplug_caveat}` : '';
  facts('health-unplug', [safe ? `yes${but}` : `no${stats.unplug_reason ? `: ${stats.unplug_reason}` : ''}`,
    without(cluster, node.hash)].filter(Boolean), safe && !but ? 'good' : 'warn');
  decided(cluster);
  fact('health-store', String(stats.store), stats.store === 'open' ? 'good' : 'bad');
  const problems = [...stats.problems];
  for (const board of all) {
    const standing = standingOf(board);
    const why = standing.word === 'diskless' ? ': it has no data partition and stores no replicas' : '';
    if (standing.shape === 'square') problems.push(`${called(board)} is ${standing.word}${why}.`);
  }
  facts('health-wrong', problems.length ? problems : ['none'], problems.length ? 'bad' : 'good');
}

/** Who decides on strong keys, once somebody has asked for one. */
function decided({ strong, nodes }) {
  find('health-strong').hidden = !strong;
  if (!strong) return;
  const name = (id) => {
    const board = nodes.find((node) => node.hash === id);
    return board ? called(board) : short(id);
  };
  const few = strong.deciding ? '' : ' (no quorum: too few are online)';
  fact('health-voters', `voters: ${strong.voters.map(name).join(', ')}${few}`,
    strong.deciding ? 'good' : 'bad');
}

/** What the others can do while this board is unplugged. */
function without(cluster, self) {
  const holders = cluster.nodes.filter((board) => board.standing !== 'diskless');
  const there = holders.filter((board) => board.alive && board.hash !== self).length;
  const copies = Math.min(cluster.copies ?? 1, holders.length);
  const away = holders.length - there;
  if (there === 0 || !holders.some((board) => board.hash === self)) return '';
  if (holders.length === 2) return 'Without it the other board keeps working, with one replica of each key.';
  // A key is written while most of its copies are there.
  if (away <= copies - (Math.floor(copies / 2) + 1)) return 'The other boards keep reading and writing without it.';
  return there < Math.floor(copies / 2) + 1 || holders.length <= copies
    ? 'Without it nothing can be written until a board is back.'
    : 'Without it some keys cannot be written until a board is back.';
}

function givingUp(board, age) {
  const it = board.giving_up;
  if (!it) return '';
  if (it.present < it.needed) return ` (automatic removal needs ${it.needed} boards online; there are ${it.present})`;
  return it.after_ms > age ? ` (removed automatically in ${duration(it.after_ms - age)})`
    : ` (being removed: ${it.votes} of ${it.needed} boards agree)`;
}

function replicated(cluster, stats) {
  const holders = cluster.nodes.filter((board) => board.standing !== 'diskless').length;
  const copies = Math.max(1, Math.min(cluster.copies ?? 1, holders));
  const pending = stats.handover_pending ? `; ${many(stats.handover_pending, 'key')} being handed over` : '';
  const keys = many(stats.items, 'key');
  if (stats.store === 'diskless') {
    const text = stats.replicated === 'no' ? 'no: this board has no storage, and another board is offline' : `not here: each key is on ${copies} of the other boards`;
    fact('health-copies', holders ? text : 'no: this board has no working storage, and has found no other', 'warn');
  } else if (stats.under_replicated > 0) {
    fact('health-copies', `no: ${stats.under_replicated} of ${keys} here have too few replicas${pending}`, 'warn');
  } else if (copies === 1) {
    fact('health-copies', `no: ${keys}, on this board only; add a board`, 'warn');
  } else if (stats.replicated && stats.replicated !== 'yes') {
    fact('health-copies', `${stats.replicated}: ${stats.unplug_reason || 'a disk has no room for files'}`, 'warn');
  } else {
    fact('health-copies', `yes: ${keys} here, each on ${copies} boards${pending}`, 'good');
  }
}

const SHAPE_OF = { good: 'circle', change: 'triangle', warn: 'diamond', bad: 'cross' };
const fact = (id, text, tone) => facts(id, [text], tone);

/** Sentences with the mark of how they are meant. */
function facts(id, texts, tone) {
  const element = find(id);
  const key = [tone, ...texts].join('\n');
  if (element.key === key) return;
  element.key = key;
  element.replaceChildren(...texts.map((text) => make('div', { class: 'fact' },
    icon(SHAPE_OF[tone], tone), make('p', {}, ...quoted(text)))));
}

/** Events of the feed; a board that was started anew counts from one again. */
export function note(events, uptimeMs) {
  if (events.length && events[0].number === 1 && last >= events.at(-1).number) forget();
  const fresh = events.filter((event) => event.number > last);
  if (fresh.length === 0) return;
  last = fresh.at(-1).number;
  log.prepend(...fresh.reverse().map((event) => line(event, uptimeMs)));
  while (log.children.length > EVENTS_SHOWN_MAX) log.lastElementChild.remove();
}

/** The board was started anew: its events are others. */
export function forget() {
  last = 0;
  log.replaceChildren();
}

function line(event, uptimeMs) {
  const [shape, tone] = KINDS[event.event] ?? ['square', 'bad'];
  // A board whose clock is not set knows how long ago it was all the same.
  const at = event.time_ms ?? Date.now() - Math.max(0, uptimeMs - event.uptime_ms);
  const name = event.node
    ? make('b', { 'data-id': event.node }, names.get(event.node) ?? called({ hash: event.node, name: event.name })) : null;
  return make('li', {},
    make('time', { datetime: new Date(at).toISOString(), title: moment(at) }, clock(at)),
    icon(shape, tone), make('p', {}, name, name ? ` ${event.text}` : event.text));
}
