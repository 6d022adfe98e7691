// A button that opens a list of actions. It closes after any click, on Escape, and when the focus leaves.

import { make } from './word.js';

const opened = () => /** @type {?HTMLElement} */ (document.querySelector('.menu > [aria-expanded=true]'));

/**
 * @param {string} label The accessible name of the button.
 * @param {HTMLElement[]} items
 * @returns {HTMLElement}
 */
export const menu = (label, items) => make('div', { class: 'menu' },
  make('button', { type: 'button', class: 'plain', 'aria-label': label, 'aria-expanded': 'false' }), make('div', {}, ...items));

function close() {
  const toggle = opened();
  // A dialog returns the focus to the element that had it, which must be visible.
  if (toggle?.parentElement?.contains(document.activeElement)) toggle.focus({ preventScroll: true });
  toggle?.setAttribute('aria-expanded', 'false');
}

addEventListener('click', (event) => {
  const { target } = event;
  // A tap on a photo that only dismisses the menu does not open that photo.
  if (opened() && target instanceof HTMLCanvasElement) event.stopPropagation();
  const toggle = target instanceof Element && target.closest('.menu > [aria-expanded=false]');
  close();
  if (!toggle) return;
  const list = /** @type {HTMLElement} */ (toggle.nextElementSibling);
  toggle.setAttribute('aria-expanded', 'true');
  list.classList.toggle('rightward', toggle.getBoundingClientRect().right < list.offsetWidth);
  list.scrollIntoView({ block: 'nearest' });
}, true);
addEventListener('keyup', ({ key }) => {
  if (key === 'Escape' || (key === 'Tab' && !opened()?.parentElement?.contains(document.activeElement))) close();
});
