// The record of runs of all boards in one: a timer runs on any of them.

import { call } from './wire.js';
import { called, find, icon, make, moment, short } from './word.js';

/** @typedef {{name: string, via?: string, cause: string, outcome: string, reason?: string,
 *   time_ms: ?number, ms: ?number, board: string, lines: string[]}} Run */

/** Members that tell of a definition and do not belong to it. */
export const ABOUT = ['version', 'board', 'by', 'key', 'duty', 'last'];
const SHOWN_MAX = 50;
/** Of a larger ring this board alone is asked. */
const BOARDS_ASKED_MAX = 32;
let boards = [];
let shown = '';

/** The boards of the cluster, as the feed tells of them. */
export function learn(nodes) {
  boards = nodes;
}

export function nameOf(id) {
  const board = boards.find((it) => it.hash === id);
  return board ? called(board) : short(id);
}

/**
 * Calls a method on every board, and returns the answers of those that are online.
 * @returns {Promise<{dest?: string, result: any}[]>}
 */
export async function callEach(method, params) {
  const entries = boards.length > BOARDS_ASKED_MAX ? [] : await call(method, params, '*');
  const answered = entries.filter((it) => it.result);
  return answered.length ? answered : [{ result: await call(method, params) }];
}

/** @returns {Promise<Run[]>} Newest first; `last`: only the last of each definition. */
export async function ask(last) {
  const entries = await callEach('get_script_log', { last });
  const runs = entries.flatMap(({ dest, result }) => (result?.runs ?? []).map((run) => ({
    ...run,
    board: dest ? nameOf(dest) : 'this board',
    lines: result.lines.filter((line) => line.run === run.number).map((line) => line.text),
  })));
  return runs.sort((a, b) => a.time_ms - b.time_ms).reverse();
}

/** @param {Run} run */
export const outcomeOf = (run) => `${run.outcome} on ${run.board}${run.reason ? `: ${run.reason}` : ''}`;

/** @param {Run} run */
export const hasFailed = (run) => ['failed', 'skipped', 'interrupted'].includes(run.outcome);

/** @param {string} text */
export const failure = (text) => make('span', { class: 'failure' }, icon('cross', 'bad'), text);

/** @param {Run[]} runs */
export function show(runs) {
  // Many good runs must not push the failures out of sight.
  const failed = runs.filter(hasFailed).slice(0, SHOWN_MAX);
  const newest = runs.filter((run, at) => at < SHOWN_MAX || failed.includes(run));
  // A line that somebody has selected stays selected.
  if (JSON.stringify(newest) === shown) return;
  shown = JSON.stringify(newest);
  find('script-runs').replaceChildren(...newest.map((run) => {
    const about = [run.cause, run.via, run.ms !== null && `${run.ms} ms`].filter(Boolean);
    return make(
      'li',
      {},
      make('span', { class: 'when' }, run.time_ms ? moment(run.time_ms) : 'no clock'),
      ` ${run.name} (${about.join(', ')}): `,
      hasFailed(run) ? failure(outcomeOf(run)) : outcomeOf(run),
      ...run.lines.map((line) => make('p', { class: 'mono' }, line)),
    );
  }));
}
