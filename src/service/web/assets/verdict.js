// The verdict on the Overview: healthy, degraded or needs you, with each cause and its button.

import { poll } from './wire.js';
import { called, icon, make, many, named, pageOf, say } from './word.js';
import { button, byId, quoted, render } from './dom.js';
import { actionsOf } from './remedy.js';
import * as key from './key.js';
import * as owner from './owner.js';
import * as router from './router.js';

/**
 * @typedef {{verdict: string, alerts: import('./remedy.js').Alert[], note: ?string, kept_apart?: boolean, file_replicas?: number}} Health
 * @typedef {{node: any, cluster: any, stats: any, health: Health}} State The latest messages of the feed.
 * @typedef {object} Finding
 * @property {string} tone `warn` or `bad`.
 * @property {string} text With a headline, these are the details.
 * @property {string} [headline]
 * @property {string} [title] Without a headline, the start of the text.
 * @property {string} [advice]
 * @property {import('./dom.js').Action[]} [actions]
 */

const LINKS_MAX = 4;
/** @type {Record<string, string>} */
const WORDS = { healthy: 'Healthy', degraded: 'Degraded', needs_you: 'Needs you' };

/**
 * Returns the feed's report, with the names that it hides if this reader may list them.
 * @param {Health} health
 * @returns {Promise<Health>}
 */
export async function complete(health) {
  return (owner.writes() && health.alerts.some((it) => it.hidden) && await poll('get_health')) || health;
}

/**
 * Returns the board's alerts. The kind that a notification's link names comes first.
 * @param {Health} health
 * @returns {Finding[]}
 */
function alertsOf({ alerts }) {
  const rank = (/** @type {{kind: string}} */ it) => Number(it.kind !== router.subpath());
  // The page's own rows have the buttons for each waiting board.
  return alerts.filter((it) => it.kind !== 'board_waiting' || !key.showsWaiting()).sort((a, b) => rank(a) - rank(b))
    .map((it) => ({ tone: it.severity === 'degraded' ? 'warn' : 'bad', text: it.explanation ?? it.text, headline: it.headline, advice: it.advice, actions: actionsOf(alerts[it.cause ?? -1] ?? it) }));
}

/** @type {(copies: number, fewest?: number) => string} */
const onBoards = (copies, fewest = copies) => (fewest < copies ? `at least ${many(fewest, 'board')}` : many(copies, 'board'));

/**
 * Returns the finding of a page whose board does not answer, with the way to the other boards.
 * @param {State} state
 * @returns {Finding}
 */
function silence({ node, cluster }) {
  /** @type {any[]} */
  const others = (cluster?.nodes ?? []).filter((/** @type {any} */ it) => it.alive && it.addr && it.hash !== node?.hash).slice(0, LINKS_MAX);
  return {
    tone: 'bad', title: 'This board does not answer',
    text: `This board does not answer, so what you see may be out of date. ${others.length ? 'The other boards have the same page.' : 'Check its power and cable, and your own connection.'}`,
    actions: [...others.map((it) => /** @type {import('./dom.js').Action} */ ([`Open ${called(it)}`, () => location.assign(pageOf(it))])), ['Reload', () => location.reload()]],
  };
}

/**
 * @param {State} state
 * @param {boolean} isConnected
 */
export function show(state, isConnected) {
  /** @type {Finding[]} What only this page knows: its connection, and the decisions of its reader. */
  const own = isConnected ? /** @type {any} */ (key.findings(state.node, state.health.alerts))
    : [silence(state)];
  const all = isConnected ? [...own, ...alertsOf(state.health)] : own;
  if (all.length === 0 && state.health.note) all.push({ tone: 'warn', text: state.health.note });
  const tone = all.some((it) => it.tone === 'bad') ? 'bad' : all.length ? 'warn' : 'good';
  const word = WORDS[own.length ? 'needs_you' : state.health.verdict];
  key.showApart(state.health);
  const boards = state.cluster?.nodes.length;
  byId('verdict').dataset.tone = tone;
  byId('strip').dataset.tone = tone;
  render(byId('verdict-word'), [word, tone], () => [icon({ good: 'circle', warn: 'diamond', bad: 'cross' }[tone], tone), word]);
  say(byId('verdict-text'), all.length ? ''
    : `${boards === 1 ? 'This board is' : `All ${boards} boards are`} online, and every file is on ${onBoards(Math.min(state.cluster.copies, boards), state.health.file_replicas)}.`);
  byId('strip').hidden = all.length === 0;
  say(byId('strip-text'), all.length ? `${word}: ${named(all[0].headline ?? all[0].title ?? all[0].text.replace(/\.$/, ''))}${all.length > 1 ? `, and ${all.length - 1} more` : ''}.` : '');
  if (tone === 'bad' && byId('setup').hidden) byId('setup-done').hidden = true;
  byId('banner').hidden = all.length === 0;
  render(byId('banner'), all, () => all.map(rowOf));
}

/** @type {Set<string>} The headlines whose details are open. A figure in the text may change meanwhile. */
const unfolded = new Set();

/**
 * @param {Finding} finding
 * @param {number} row
 */
function rowOf({ tone, text, headline, advice = '', actions = [] }, row) {
  const buttons = actions.map(([label, action], at) => button(label, action, at || row ? null : 'strong'));
  const whole = make('p', {}, ...quoted(named(text)));
  if (!headline) return make('div', { 'data-tone': tone }, whole, ...buttons);
  const details = make('details', { open: unfolded.has(headline) }, make('summary', {}, 'Details'), whole, make('div', { class: 'pager' }, ...buttons.slice(1)));
  details.ontoggle = () => unfolded[details.open ? 'add' : 'delete'](headline);
  return make('div', { 'data-tone': tone }, make('p', {}, make('b', {}, named(headline)), ...quoted(named(advice))), buttons[0] ?? null, text || buttons[1] ? details : null);
}
