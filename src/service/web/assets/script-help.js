// The short reference of the script API that is shown beside the editor. The manual has the whole one.

import { make } from './word.js';

const ENTRIES = [
  ['function NAME(params, event)', 'What it returns is the result. All calls are synchronous, and throw an Error if they fail.'],
  ['event.cause, .key, .value', 'Why it runs: call, timer, delay, written, removed or expired. A trigger also names the key and its value.'],
  ['ring.get(key)', 'The value, or null.'],
  ['ring.put(key, value, options)', 'Stores a JSON value. Options are those of put, such as {ttl_s: 60}.'],
  ['ring.remove(key)', 'Removes a key.'],
  ['ring.list(prefix, {after, limit})', 'One page of {items, next}.'],
  ['ring.history(key, {last, step_ms})', 'The past of a key, as {readings} or {steps}.'],
  ['ring.count(key, by)', 'Adds to a counter, and returns the total.'],
  ['ring.add(key, elements), ring.discard(key, elements)', 'Changes a set of texts.'],
  ['ring.fields(key, fields), ring.removeFields(key, names)', 'Changes a map.'],
  ['ring.request(device, {method, path, query, body})', 'Sends an HTTP request to a device that you have added.'],
  ['ring.action(device, service, action, args)', 'Calls an action of a UPnP device.'],
  ['ring.delay(name, ms, method, params), ring.cancel(name)', 'Runs a script later, or cancels that.'],
  ['ring.call(method, params)', 'Calls another script, or any JSON-RPC method.'],
  ['ring.boards(), ring.me', 'All boards, and the one that runs the script.'],
  ['print(text)', 'Writes to the list of recent runs.'],
];

/** @returns {HTMLElement[]} The children of a `dl`. */
export const entries = () => ENTRIES.flatMap(([call, text]) => [make('dt', {}, make('code', {}, call)), make('dd', {}, text)]);
