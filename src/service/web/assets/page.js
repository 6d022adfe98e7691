// The entry point: passes the feed's messages to the views, and loads a view when it is shown.

import { listen, poll } from './wire.js';
import { called, find, labels, say } from './word.js';
import * as access from './access.js';
import * as activity from './activity.js';
import * as backup from './backup.js';
import * as board from './board.js';
import * as cards from './cards.js';
import * as computers from './computers.js';
import * as failover from './failover.js';
import * as health from './health.js';
import * as image from './image.js';
import * as key from './key.js';
import * as revocation from './revocation.js';
import * as lookup from './lookup.js';
import * as message from './message.js';
import * as notify from './notify.js';
import * as summary from './summary.js';
import * as owner from './owner.js';
import * as privacy from './privacy.js';
import * as published from './published.js';
import * as ring from './ring.js';
import * as router from './router.js';
import * as run from './run.js';
import * as setup from './setup.js';
import * as check from './check.js';
import * as space from './space.js';
import * as verdict from './verdict.js';
import * as zone from './zone.js';

const LINKS = { live: 'live', lost: 'reconnecting', waiting: 'connecting' };
const LOADERS = {
  overview: () => [setup, summary, notify].map((it) => it.load()), boards: showBoards,
  access: () => [access, published].map((it) => it.load()), settings: () => [zone, notify, failover].map((it) => it.load()),
};
/** The views whose code is loaded when they are first opened. They then join the others. */
const MODULES = {
  backups: () => import('./opened.js'), files: () => import('./file.js'), data: () => import('./bucket.js'),
  automations: () => import('./script.js'), sites: () => import('./site.js'),
};
const state = { node: null, cluster: null, stats: null, health: null };
let clusterAt = 0;
let link = 'waiting';
let view = { name: '', title: '' };

function showAll() {
  const isKnown = state.node && state.cluster && state.stats && state.health;
  if (!isKnown && link !== 'lost') return;
  verdict.show(state, link === 'live');
  document.body.classList.add('loaded');
  if (!isKnown) return;
  say(find('name'), called(state.node));
  document.title = `${view.title} · ${state.node.cluster}`;
  health.show({ ...state, stats: { ...state.stats, problems: state.health.problems }, age: performance.now() - clusterAt });
  cards.show(state, Date.now() - (performance.now() - clusterAt));
  summary.follow(state.health);
  summary.show();
  setup.show();
}

function prepare(name) {
  return LOADERS[name] ? undefined : MODULES[name]().then((module) => {
    if (!LOADERS[name]) module.start();
    LOADERS[name] = module.load;
  });
}

function showBoards() {
  if (router.subpath() === 'details') find('board-details').open = true;
  board.ask();
}

function choose(hash) {
  ring.choose(hash);
  board.choose(hash);
}

/** The session has changed, and with it what each view may show. */
function refresh() {
  if (owner.isLocked) return;
  privacy.show(owner.current());
  backup.show();
  key.look();
  space.load();
  LOADERS[view.name]?.();
  showAll();
}

owner.start(refresh);
if (!owner.isLocked) {
  find('board-details').open = false;
  ring.start(choose);
  privacy.start(owner.look);
  key.start(() => [showAll, board.paint].map((it) => it()));
  revocation.start();
  check.start();
  space.start(showAll);
  notify.start(summary.show);
  for (const part of [lookup, board, computers, backup, activity, image, message, access, summary, setup, failover]) part.start();
  router.start(prepare, (name, title) => {
    const isFirst = view.name === '';
    view = { name, title };
    if (isFirst) refresh();
    else LOADERS[name]?.();
    showAll();
  });
  listen({
    node(node) {
      state.node = node;
      say(find('cluster'), node.cluster);
      say(find('version'), node.version ?? '');
      owner.tell(node);
      access.show(node);
      image.show(node);
      showAll();
    },
    cluster(answer) {
      // A board that is in no ring knows only what the others were when it left.
      if (state.node && answer.cluster.nodes.every((it) => it.hash !== state.node.hash)) answer.cluster.nodes = [];
      state.cluster = answer.cluster;
      clusterAt = performance.now();
      labels.clear();
      for (const [id, label] of Object.entries(answer.cluster.labels ?? {})) labels.set(id, label);
      health.learn(answer.cluster.nodes);
      run.learn(answer.cluster.nodes);
      const self = state.node?.hash ?? '';
      ring.show(answer.cluster, self);
      owner.showBoards(answer.cluster.nodes);
      board.show(answer.cluster, state.node);
      image.showVersions(answer.cluster);
      showAll();
    },
    stats(stats) {
      if (state.stats && stats.uptime_ms < state.stats.uptime_ms) health.forget();
      state.stats = stats;
      board.tell(stats);
      activity.tell(stats);
      showAll();
    },
    async health(report) {
      state.health = await verdict.complete(report);
      space.tell(state.health.alerts);
      showAll();
    },
    async events(answer) {
      // The feed is the same for all readers, so it names no key and no bucket.
      const isShortened = owner.writes() && answer.events.some((it) => it.event === 'conflict');
      const { events } = (isShortened && await poll('get_node_events', undefined, { after: answer.events[0].number - 1 })) || answer;
      health.note(events, state.stats?.uptime_ms ?? 0);
      showAll();
    },
    link(next) {
      if (next === link) return;
      // The session may have ended, or the ring may have become private.
      if (link !== 'waiting' || next === 'lost') owner.look();
      link = next;
      if (next === 'live' && !find('unloaded').hidden) find('unloaded-retry').click();
      const element = find('link');
      element.dataset.link = next;
      say(element.firstElementChild, LINKS[next]);
      showAll();
    },
  });
}
