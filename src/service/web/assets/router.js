// Shows one view at a time. The URL's fragment names it, as in #/data, and may continue with a
// path within the view, as in #/files/photos/.

import { byId } from './dom.js';

/** Anchors of the former single page, which may still be bookmarked.
 * @type {Record<string, string>} */
const ANCHORS = { '#bucket': 'data', '#ring': 'boards/details', '#boards': 'boards', '#scripts': 'automations' };
const links = [...document.querySelectorAll('nav a')];
let current = '';
let rest = '';

/**
 * Returns whether somebody can see this view.
 * @param {string} name
 */
export const isShown = (name) => current === name && !document.hidden;

/** Returns the part of the route after the view's name and its slash. */
export const subpath = () => rest;

/** @param {string} name */
export function go(name) {
  history.pushState(null, '', `#/${name}`);
  dispatchEvent(new Event('hashchange'));
}

/** @param {(name: string, title: string) => void} onShow */
export function start(onShow) {
  const show = () => {
    // The link that skips to the content changes the fragment too.
    if (current && location.hash === '#content') return;
    const [view, ...segments] = (ANCHORS[location.hash] ?? location.hash.slice(2).replace(/^data\/files/, 'files')).split('/');
    const wanted = `#/${view}`;
    rest = segments.join('/');
    const active = links.find((link) => link.getAttribute('href') === wanted) ?? links[0];
    const isFirst = current === '';
    // What was done in another view is no news when the user returns.
    if (active.getAttribute('href') !== `#/${current}`) for (const it of document.querySelectorAll('.done:not(#image-done)')) it.replaceChildren();
    for (const link of links) {
      const name = String(link.getAttribute('href')).slice(2);
      byId(`view-${name}`).classList.toggle('shown', link === active);
      link.setAttribute('aria-current', link === active ? 'page' : 'false');
      if (link === active) current = name;
    }
    document.body.dataset.view = current;
    onShow(current, String(active.textContent));
    if (isFirst) return;
    byId('content').focus({ preventScroll: true });
    scrollTo(0, 0);
  };
  addEventListener('hashchange', show);
  show();
}
