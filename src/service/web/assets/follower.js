// Follows the keys below some prefixes with `watch_items`.
//
// The events on /kv/ would first send every key of the ring, of which the list shows one page.
// `watch_items` has a position after its first answer, and the further pages can be left out.

import { Failure, call } from './wire.js';

const WAIT_S = 20;
/** The shortest time between two answers. Changes in between arrive together. */
const PAUSE_MS = 250;
/** A refused follow is tried again after this time. */
const RETRY_MS = 10000;
/** Each prefix takes one of the six connections that a browser opens to a board. */
const PREFIXES_MAX = 3;

/** @type {(ms: number) => Promise<void>} */
const sleep = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

export class Follower {
  #stop = new AbortController();
  /** @type {Map<string, boolean>} Whether each prefix has a position. */
  #prefixes = new Map();
  #onChange;

  /** @param {(keys: ?string[]) => void} onChange Gets the changed keys, or null if any key may have changed. */
  constructor(onChange) {
    this.#onChange = onChange;
  }

  /** Whether every change is reported. If not, the caller has to poll. */
  get isLive() {
    return this.#prefixes.size > 0 && [...this.#prefixes.values()].every(Boolean);
  }

  /** @param {string[]} prefixes They replace the earlier ones. An empty list ends the requests. */
  follow(prefixes) {
    if (JSON.stringify(prefixes) === JSON.stringify([...this.#prefixes.keys()])) return;
    this.#stop.abort();
    this.#stop = new AbortController();
    this.#prefixes = new Map(prefixes.map((it) => [it, false]));
    if (prefixes.length <= PREFIXES_MAX) for (const prefix of prefixes) this.#run(prefix);
  }

  /** @param {string} prefix */
  async #run(prefix) {
    const [{ signal }, states] = [this.#stop, this.#prefixes];
    let since;
    while (!signal.aborted) {
      const start = performance.now();
      try {
        const end = AbortSignal.any([signal, AbortSignal.timeout((WAIT_S + 10) * 1000)]);
        /** @type {{since: number, whole: boolean, items: {key: string}[]}} */
        const changes = await call('watch_items', { prefix, since, wait_s: WAIT_S }, undefined, false, end);
        since = changes.since;
        states.set(prefix, true);
        this.#onChange(changes.whole ? null : changes.items.map((it) => it.key));
        await sleep(start + PAUSE_MS - performance.now());
      } catch (error) {
        if (!(error instanceof Failure)) throw error;
        since = undefined;
        states.set(prefix, false);
        await sleep(RETRY_MS);
      }
    }
  }
}
