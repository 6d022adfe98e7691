// Updates the boards of the ring in turn, from one file with an update for each model and kernel.
// Each board verifies its update and rolls back by itself, so closing the page only ends the round.

import { Failure, call, poll } from './wire.js';
import { called } from './word.js';

/**
 * @typedef {{board: string, kernel: string, version: string, commit: string, content: Blob}} Update
 * @typedef {{hash: string, name: string, alive: boolean}} Board
 * @typedef {{board: Board, update?: Update, state: string}} Step A board without `update` is left as it is.
 */

const HEAD_BYTES = 4096;
const PART_BYTES = 512 * 1024;
const PART_BYTES_MIN = 32 * 1024;
/** These take longer than a board keeps an abandoned upload. */
const ATTEMPTS_MAX = 45;
const UPDATES_MAX = 256;
const POLL_MS = 2000;
/** Covers the copy, a restart, a trial of ten minutes and another restart. */
const WAIT_MS_MAX = 20 * 60000;

const pause = () => new Promise((resolve) => { setTimeout(resolve, POLL_MS); });

/** @param {any} error Transient if a board is busy or has not answered. */
const isTransient = (error) => [0, -32003].includes(error.code);

/** @type {(method: string, params: object, dest?: string) => Promise<any>} Repeats a call after transient failures. */
async function insist(method, params, dest) {
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await call(method, params, dest);
    } catch (error) {
      if (!isTransient(error) || attempt === ATTEMPTS_MAX) throw error;
    }
    await pause();
  }
}

/**
 * Splits a file into its updates; `src/wire/update.rs` has the format.
 * @param {File} file
 * @returns {Promise<Update[]>}
 */
async function updatesOf(file) {
  const updates = [];
  let start = 0;
  do {
    const [format, ...lines] = (await file.slice(start, start + HEAD_BYTES).text()).split('\n');
    const fields = Object.fromEntries(lines.map((line) => line.split('=')));
    const end = start + HEAD_BYTES + Number(fields.length);
    if (format !== 'roundel-update 1' || !fields.signature || !(end > start && end <= file.size) || updates.length >= UPDATES_MAX) {
      throw new Failure(`${file.name} is no complete, signed update. Download the file of the release that ends in .update.`);
    }
    updates.push({ ...fields, content: file.slice(start, end) });
    start = end;
  } while (start < file.size);
  return updates;
}

/**
 * Decides what each board gets. This page's board comes last, because its restart can end the login.
 * @param {File} file
 * @param {string} own The id of that board.
 * @returns {Promise<Step[]>}
 */
export async function plan(file, own) {
  const updates = await updatesOf(file);
  /** @type {Board[]} */
  const boards = (await insist('get_cluster_state', {})).cluster.nodes;
  boards.sort((a, b) => Number(a.hash === own) - Number(b.hash === own) || called(a).localeCompare(called(b)));
  const steps = [];
  for (const board of boards) {
    if (!board.alive) throw new Failure(`${called(board)} is offline, so a restart would stop your backups. Get it running or remove it, and update then.`);
    const { image } = await insist('get_node_state', {}, board.hash);
    if (isChanging(image)) throw new Failure(`${called(board)} is still trying an update. Choose the file again in a few minutes.`);
    const update = updates.find((it) => it.board === image?.board && it.kernel === image.kernel);
    if (!image) steps.push({ board, state: 'skipped, because it runs no SD card image' });
    else if (!update) steps.push({ board, state: `skipped, because this file has nothing for ${image.board} with Linux ${image.kernel}` });
    else if (update.commit === image.commit) steps.push({ board, state: 'up to date' });
    else if (await lacksKey(board)) {
      throw new Failure(`${called(board)} has no update key yet. Choose Allow updates below its name, and then the file again.`);
    } else steps.push({ board, update, state: `gets version ${update.version}` });
  }
  return steps;
}

/** @param {Board} board */
const lacksKey = ({ hash }) => insist('get_machine', {}, hash).then((it) => it?.software?.has_update_key === false, (error) => {
  if (isTransient(error)) throw error;
  return false;
});

/** @param {any} image */
const isChanging = (image) => ['waiting', 'trying'].includes(image?.last_update?.outcome);

/**
 * Carries the steps out, and stops at the first failure.
 * @param {Step[]} steps
 * @param {() => void} onChange
 */
export async function run(steps, onChange) {
  for (const step of steps) {
    const { board, update } = step;
    const tell = (/** @type {string} */ state) => { step.state = state; onChange(); };
    if (!update) continue;
    try {
      if (steps.length > 1) await untilSafe(board, tell);
      await send(board, update.content, tell);
      await untilKept(board, update, tell);
    } catch (error) {
      for (const rest of steps.slice(steps.indexOf(step))) if (rest.update) rest.state = 'not updated';
      onChange();
      throw error instanceof Failure ? new Failure(`${called(board)}: ${error.message} No further board was updated.`) : error;
    }
  }
}

/**
 * @param {string} failure
 * @param {() => Promise<boolean>} isDone
 */
async function until(failure, isDone) {
  // Counts polls and not time, since the computer may sleep.
  for (let left = WAIT_MS_MAX / POLL_MS; !await isDone(); left -= 1) {
    if (left === 0) throw new Failure(failure);
    await pause();
  }
}

/** @type {(board: Board, tell: (state: string) => void) => Promise<void>} */
const untilSafe = (board, tell) => until('The other boards cannot stand in for it. Solve the problems on the Overview first.', async () => {
  const stats = await poll('get_node_stats', board.hash);
  if (!stats?.safe_to_unplug) tell(`waits, because ${stats?.unplug_reason || 'it does not answer'}`);
  return stats?.safe_to_unplug;
});

/** @type {(board: Board, content: Blob, tell: (state: string) => void) => Promise<void>} */
async function send({ hash }, content, tell) {
  tell('prepares the upload; after an interrupted one, that takes a minute');
  await insist('begin_update', { head_base64: await base64(content.slice(0, HEAD_BYTES)) }, hash);
  const root = content.slice(HEAD_BYTES);
  let [offset, length, failures] = [0, PART_BYTES, 0];
  while (offset < root.size) {
    tell(`${Math.floor((100 * offset) / root.size)} % sent`);
    try {
      await call('write_update', { offset, bytes_base64: await base64(root.slice(offset, offset + length)) }, hash);
      [offset, failures] = [offset + length, 0];
    } catch (error) {
      // A part whose answer was lost may have arrived. Released boards say so only in their message.
      const next = /next part begins at byte (\d+)/.exec(String(error));
      failures += 1;
      if (String(error).includes('begin_update')) throw new Failure('It has restarted during the upload. Choose the file again.');
      if (!(next || isTransient(error)) || failures === ATTEMPTS_MAX) throw error;
      if (next) offset = Number(next[1]);
      else {
        length = Math.max(PART_BYTES_MIN, length / 2);
        await pause();
      }
    }
  }
  // A slow SD card may take longer than a forwarded call waits.
  await call('finish_update', {}, hash).catch(async (error) => {
    if (!isTransient(error)) throw error;
    await until(error.message, async () => {
      if (isChanging((await poll('get_node_state', hash))?.image)) return true;
      // A refusal means that the upload is over, and `untilKept` finds out how.
      return call('finish_update', {}, hash).then(() => true, (again) => !isTransient(again));
    });
  });
}

/** @type {(board: Board, update: Update, tell: (state: string) => void) => Promise<void>} */
async function untilKept({ hash }, { commit, version }, tell) {
  await until('It has not come back. Unplug its power and plug it in again, and it starts the old version.', async () => {
    const image = (await poll('get_node_state', hash))?.image;
    if (!image || isChanging(image)) {
      tell(image?.trial ? 'tries the new version for a minute' : 'restarts and is offline for a minute; leave it plugged in');
      return false;
    }
    if (image.commit !== commit) throw new Failure(`It runs its old version, because ${image.last_update?.reason ?? 'the update was lost'}.`);
    return true;
  });
  tell(`updated to ${version}`);
}

/** @param {Blob} blob */
async function base64(blob) {
  const data = new Uint8Array(await blob.arrayBuffer());
  let text = '';
  for (let at = 0; at < data.length; at += 8192) text += String.fromCharCode(...data.subarray(at, at + 8192));
  return btoa(text);
}
