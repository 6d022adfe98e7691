// The verdict on the Overview: healthy, degraded or needs you, with each cause and its button.

import { called, icon, make, many, named, say } from './word.js';
import { button, byId, quoted, render } from './dom.js';
import * as key from './key.js';
import * as router from './router.js';
import * as space from './space.js';

/**
 * @typedef {{node: any, cluster: any, stats: any}} State The latest messages of the feed.
 * @typedef {object} Finding
 * @property {string} tone `warn` or `bad`.
 * @property {string} text
 * @property {boolean} [canWait] Nobody has to act at once.
 * @property {import('./dom.js').Action[]} [actions]
 */

/** Problems of the board that a finding below describes already, without command lines. */
const COVERED = /^(Offline: |Replicas are missing|This board is not in a ring yet)/;
/** The warning of a bucket's history, for which the Files view has buttons. */
const CHANGED_BUCKET = /^\d+ files in the bucket (\S+) were replaced or removed .* If you did not mean that/;
/** @type {import('./dom.js').Action[]} */
const SHOW_BOARDS = [['Show boards', () => router.go('boards')]];

/**
 * @param {State} state
 * @returns {Finding[]}
 */
function findings({ node, cluster, stats }) {
  /** @type {Finding[]} */
  const all = /** @type {any} */ (key.findings(node));
  /** @type {any[]} */
  const boards = cluster.nodes;
  const offline = boards.filter((it) => !it.alive);
  if (offline.length) {
    const canWait = offline.length * 2 <= boards.length;
    const names = offline.slice(0, 3).map(called).join(', ') + (offline.length > 3 ? ' and others' : '');
    const cause = offline.length > 1 ? `${names} are offline. Check their` : `${names} is offline. Check its`;
    const effect = canWait ? 'The ring keeps working, with fewer replicas.' : 'Until then, writes may fail.';
    all.push({ tone: canWait ? 'warn' : 'bad', canWait, text: `${cause} power and network. ${effect}`, actions: SHOW_BOARDS });
  }
  for (const text of stats.problems) {
    if (COVERED.test(text)) continue;
    const [, bucket] = text.match(CHANGED_BUCKET) ?? [];
    if (bucket) all.push({ tone: 'bad', text: `${text.split('. ')[0]}.`, actions: [['Review and undo', () => router.go(`files/${bucket}/`)]] });
    else all.push({ tone: 'bad', text, actions: text.includes('under Boards') ? SHOW_BOARDS : [] });
  }
  for (const board of boards.filter((it) => it.standing === 'diskless').slice(0, 3)) {
    all.push({ tone: 'bad', text: `${called(board)} has no working storage. Its own page names the cause.`, actions: SHOW_BOARDS });
  }
  all.push(...space.findings());
  if (all.length) return all;
  if (boards.length <= 1) {
    return [{ tone: 'warn', canWait: true, text: 'This board is alone, so nothing is replicated. Plug a second board into the same network.' }];
  }
  const isMoving = !cluster.settled || stats.under_replicated > 0 || ['no', 'unknown'].includes(stats.replicated);
  return isMoving ? [{ tone: 'warn', canWait: true, text: 'Replicas are being copied. Do not unplug a board yet.' }] : [];
}

/**
 * @param {State} state
 * @param {boolean} isConnected
 */
export function show(state, isConnected) {
  /** @type {Finding[]} */
  const all = isConnected ? findings(state)
    : [{ tone: 'bad', text: 'This board does not answer, so what you see may be out of date. The other boards have the same page.' }];
  const tone = all.some((it) => it.tone === 'bad') ? 'bad' : all.length ? 'warn' : 'good';
  const word = all.some((it) => !it.canWait) ? 'Needs you' : all.length ? 'Degraded' : 'Healthy';
  const boards = state.cluster?.nodes.length;
  byId('verdict').dataset.tone = tone;
  byId('strip').dataset.tone = tone;
  render(byId('verdict-word'), [word, tone], () => [icon({ good: 'circle', warn: 'diamond', bad: 'cross' }[tone], tone), word]);
  say(byId('verdict-text'), all.length ? ''
    : `All ${boards} boards are online, and every file and key has ${many(Math.min(state.cluster.copies, boards), 'replica')}.`);
  byId('strip').hidden = all.length === 0;
  say(byId('strip-text'), all.length ? `${word}: ${named(all[0].text).split('. ')[0].replace(/\.$/, '')}.` : '');
  byId('banner').hidden = all.length === 0;
  render(byId('banner'), all, () => all.map((it, row) => make('div', { 'data-tone': it.tone }, make('p', {}, ...quoted(named(it.text))),
    ...(it.actions ?? []).map(([label, action], at) => button(label, action, at || row ? null : 'strong')))));
}
