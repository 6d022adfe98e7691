// Shows one view at a time. The URL's fragment names it, as in #/data, and may continue with a
// path within the view and a search, as in #/files/photos/?search=beach.

import { byId } from './dom.js';

/** Anchors of the former single page, which may still be bookmarked.
 * @type {Record<string, string>} */
const ANCHORS = { '#bucket': 'data', '#ring': 'boards/details', '#boards': 'boards', '#scripts': 'automations' };
const links = [...document.querySelectorAll('nav a')];
let current = '';
let rest = '';
let searched = '';
/** Counts the changes of the route, so that a view that loads slowly does not replace a later one. */
let changes = 0;

/**
 * Returns whether somebody can see this view.
 * @param {string} name
 */
export const isShown = (name) => current === name && !document.hidden;

/** Returns the part of the route after the view's name and its slash. */
export const subpath = () => rest;

/** Returns the text that the view is searched for. */
export const search = () => searched;

/**
 * Puts a search into the route. Its start and its end are steps for Back, and further typing is not.
 * @param {string} text
 */
export function setSearch(text) {
  if (text === searched) return;
  const url = `${location.hash.split('?')[0]}${text && `?${new URLSearchParams({ search: text })}`}`;
  history[text && searched ? 'replaceState' : 'pushState'](null, '', url);
  searched = text;
}

/** @param {string} name */
export function go(name) {
  history.pushState(null, '', `#/${name}`);
  dispatchEvent(new Event('hashchange'));
}

/**
 * @param {(name: string) => Promise<unknown> | undefined} prepare Loads the code of a view that lacks it.
 * @param {(name: string, title: string) => void} onShow
 */
export function start(prepare, onShow) {
  const show = async () => {
    // The link that skips to the content changes the fragment too.
    if (current && location.hash === '#content') return;
    const [route, query] = (ANCHORS[location.hash] ?? location.hash.slice(2).replace(/^data\/files/, 'files')).split('?');
    const [view, ...segments] = route.split('/');
    const active = links.find((link) => nameOf(link) === view) ?? links[0];
    changes += 1;
    const [mine, loading] = [changes, prepare(nameOf(active))];
    const isLoaded = !loading || await loading.then(() => true, () => false);
    if (mine !== changes) return;
    const isFirst = current === '';
    [rest, searched] = [segments.join('/'), new URLSearchParams(query).get('search') ?? ''];
    activate(active, isLoaded);
    onShow(current, String(active.textContent));
    if (isFirst) return;
    byId('content').focus({ preventScroll: true });
    scrollTo(0, 0);
  };
  addEventListener('hashchange', show);
  byId('unloaded-retry').onclick = show;
  show();
}

/** @param {Element} link */
const nameOf = (link) => String(link.getAttribute('href')).slice(2);

/**
 * @param {Element} active
 * @param {boolean} isLoaded
 */
function activate(active, isLoaded) {
  // What was done in another view is no news when the user returns.
  if (nameOf(active) !== current) for (const it of document.querySelectorAll('.done:not(#image-done)')) it.replaceChildren();
  for (const link of links) {
    byId(`view-${nameOf(link)}`).classList.toggle('shown', link === active && isLoaded);
    link.setAttribute('aria-current', link === active ? 'page' : 'false');
  }
  byId('unloaded').hidden = isLoaded;
  current = nameOf(active);
  document.body.dataset.view = current;
}
