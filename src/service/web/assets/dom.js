// Small typed building blocks for the views.

import { make, say } from './word.js';

/** @typedef {[label: string, action: () => unknown]} Action */

/**
 * Returns an element that page.html always has.
 * @param {string} id
 */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * @param {string} label
 * @param {() => unknown} action
 * @param {?string} [style] The class: `strong`, `plain` or `danger`.
 * @param {?string} [spoken] The accessible name, if the label alone is ambiguous.
 * @returns {HTMLElement}
 */
export function button(label, action, style, spoken) {
  const element = make('button', { type: 'button', class: style, 'aria-label': spoken }, label);
  element.addEventListener('click', action);
  return element;
}

/**
 * Turns the parts of a text between backquotes into code.
 * @param {string} text
 * @returns {(Node | string)[]}
 */
export const quoted = (text) => text.split('`').map((part, at) => (at % 2 ? make('code', {}, part) : part));

/** @type {(...parts: (Node | string)[]) => HTMLElement} */
export const details = (...parts) => make('details', {}, make('summary', {}, 'Details'), ...parts);

/**
 * Returns the text of a failure, and the board's own words under Details if they differ.
 * @param {{message: string, details?: string}} failure
 * @returns {(Node | string)[]}
 */
export const explained = (failure) => [failure.message, ...failure.details ? [details(...quoted(failure.details))] : []];

/**
 * Shows a message or a failure in an element, or hides the element if the message is empty.
 * @param {string} id
 * @param {string | {message: string, details?: string}} message
 */
export function report(id, message) {
  const failure = typeof message === 'string' ? { message } : message;
  render(byId(id), [failure.message, failure.details], () => explained(failure));
  byId(id).hidden = failure.message === '';
}

/** @typedef {'localStorage' | 'sessionStorage'} Store */

/**
 * Returns the text that this browser has stored under a name, or null.
 * @param {string} name
 * @param {Store} [store]
 */
export function recall(name, store = 'localStorage') {
  try {
    return window[store].getItem(`roundel-${name}`);
  } catch {
    return null;
  }
}

/**
 * Stores a value as JSON.
 * @param {string} name
 * @param {unknown} value
 * @param {Store} [store]
 */
export function remember(name, value, store = 'localStorage') {
  try {
    window[store].setItem(`roundel-${name}`, JSON.stringify(value));
  } catch {
    // A browser that blocks storage forgets it with the page.
  }
}

/** @type {WeakMap<Element, string>} */
const rendered = new WeakMap();

/**
 * Replaces an element's children. The focus and an open menu pass to the controls of the same name.
 * @param {Element} element
 * @param {(Node | string)[]} children
 */
export function refill(element, children) {
  const focused = /** @type {?HTMLElement} */ (element.contains(document.activeElement) ? document.activeElement : null);
  const openMenu = element.querySelector('[aria-expanded=true]');
  element.replaceChildren(...children);
  /** @type {(old: ?Element) => any} */
  const successorOf = (old) => (!old || old.isConnected ? old : [...element.querySelectorAll('[aria-label]')].find((it) => it.ariaLabel === old.ariaLabel));
  successorOf(openMenu)?.setAttribute('aria-expanded', 'true');
  successorOf(focused)?.focus({ preventScroll: true });
}

/**
 * Rebuilds an element's children only if `data` has changed, so that a selection survives.
 * @param {Element} element
 * @param {unknown} data
 * @param {() => (Node | string | false | null)[]} build
 */
export function render(element, data, build) {
  const key = JSON.stringify(data);
  if (rendered.get(element) === key) return;
  rendered.set(element, key);
  refill(element, build().flatMap((child) => child || []));
}

/**
 * Returns a command or URL with a button that copies it.
 * @param {string} text
 * @returns {HTMLElement}
 */
export function copyable(text) {
  const code = make('code', {}, text);
  const copy = button('Copy', async () => {
    try {
      await navigator.clipboard.writeText(text);
      say(copy, 'Copied');
      setTimeout(() => say(copy, 'Copy'), 2000);
    } catch {
      // Browsers offer no clipboard over plain HTTP.
      getSelection()?.selectAllChildren(code);
    }
  }, 'plain');
  return make('div', { class: 'copyable' }, code, copy);
}

/**
 * Makes the browser save a file.
 * @param {string} name
 * @param {Blob} content
 */
export function download(name, content) {
  const href = URL.createObjectURL(content);
  make('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}
