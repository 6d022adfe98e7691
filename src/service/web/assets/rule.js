// The forms for timers, triggers and devices. Members that a form does not show are kept.

import { Failure, membersOf } from './wire.js';
import { checked } from './zone.js';

/**
 * @typedef {import('./dialog.js').Field} Field
 * @typedef {import('./dialog.js').Values} Values
 * @typedef {{methods: string[], zone: string}} Choices
 * @typedef {object} RuleForm
 * @property {(old: Values, choices: Choices) => Field[]} fields
 * @property {(values: Values) => Values} members Undefined removes a member.
 */

const DAYS = ['mon', 'tue', 'wed', 'thu', 'fri', 'sat', 'sun'];
const UNITS = [['1000', 'seconds'], ['60000', 'minutes'], ['3600000', 'hours'], ['86400000', 'days']];
const EVENTS = [['node_down', 'A board goes offline'], ['node_up', 'A board is back online']];

/**
 * The fields that say what a timer or a trigger does.
 * @param {Values} old
 * @param {Choices} choices
 * @returns {Field[]}
 */
function effect(old, { methods }) {
  const names = [...new Set([old.method ?? [], methods].flat())];
  const isRouted = Boolean(old.name) && !old.method;
  return [
    {
      name: 'method', label: 'Run the script', value: old.name ? old.method ?? '' : undefined, isOptional: isRouted,
      options: [...names.map((it) => [it, it]), ...(isRouted ? [['', 'None, only its routes']] : [])],
      hint: names.length ? undefined : 'There is no script yet. Choose Cancel, then New script.',
    },
    { name: 'params', label: 'Parameters, as JSON (optional)', value: old.paramsText, isOptional: true },
    {
      name: 'split', label: 'If the boards cannot reach each other', value: old.split ?? 'both',
      options: [['both', 'Run on each side'], ['majority', 'Run on the larger side only'], ['lock', 'Never run twice']],
    },
  ];
}

/** @type {(values: Values) => Values} */
const effectOf = ({ method, params, split }) => ({
  method: method || undefined, paramsText: params.trim() || undefined, split: split === 'both' ? undefined : split,
});

/** @type {Record<string, RuleForm>} */
export const FORMS = {
  timer: {
    fields(old, choices) {
      const ms = old.duration ?? 600000;
      const unit = [...UNITS].reverse().find(([size]) => ms % Number(size) === 0)?.[0] ?? '1000';
      /** @type {(mode: string) => (values: Values) => boolean} */
      const only = (mode) => (values) => values.mode === mode;
      return [
        { name: 'mode', label: 'When', value: old.duration ? 'duration' : 'at', options: [['at', 'At a time of day'], ['duration', 'After an interval']] },
        { name: 'at', label: 'Time', type: 'time', value: old.at?.padStart(5, '0') ?? '07:00', when: only('at') },
        { name: 'weekdays', label: 'Days', type: 'set', value: old.weekdays ?? DAYS, options: DAYS.map((it) => [it, it[0].toUpperCase() + it.slice(1)]), when: only('at') },
        { name: 'zone', label: 'Time zone', value: old.at ? old.zone ?? 'UTC' : choices.zone, when: only('at') },
        { name: 'count', label: 'Interval', type: 'number', value: ms / Number(unit), when: only('duration') },
        { name: 'unit', label: 'Unit', value: unit, options: UNITS, when: only('duration') },
        { name: 'loop', label: 'Repeat', type: 'checkbox', value: old.name ? old.loop : true },
        ...effect(old, choices),
      ];
    },
    members(values) {
      const { mode, at, weekdays, zone, count, unit, loop } = values;
      if (mode === 'at' && weekdays.length === 0) throw new Failure('Choose at least one day.');
      if (mode === 'duration' && !(count > 0)) throw new Failure('Give an interval above 0.');
      const when = mode === 'at' ? { at, zone: checked(zone), weekdays: weekdays.length < 7 ? weekdays : undefined } : { duration: Math.round(count * unit) };
      return { at: undefined, zone: undefined, weekdays: undefined, duration: undefined, ...when, loop, ...effectOf(values) };
    },
  },
  trigger: {
    fields: (old, choices) => [
      {
        name: 'event', label: 'When', value: old.event ?? '', isOptional: true,
        options: [['', 'A key changes'], ...EVENTS, ...(old.event && !EVENTS.some(([it]) => it === old.event) ? [[old.event, old.event]] : [])],
      },
      { name: 'prefix', label: 'Keys that start with', value: old.prefix, isOptional: true, hint: 'For example `door/`. Empty means all keys.', when: (it) => !it.event },
      { name: 'each', label: 'Run for every value, not only the newest', type: 'checkbox', value: old.each, when: (it) => !it.event },
      { name: 'expired', label: 'Also run when a key expires', type: 'checkbox', value: old.expired, when: (it) => !it.event },
      ...effect(old, choices),
    ],
    members: (values) => ({
      event: values.event || undefined, prefix: values.event ? undefined : values.prefix,
      each: !values.event && values.each, expired: !values.event && values.expired, ...effectOf(values),
    }),
  },
  device: {
    fields: (old) => [
      { name: 'url', label: 'URL, or the USN of a UPnP device', value: old.url ?? old.usn, hint: 'The URL begins with http or https. Hidden parts (…) stay as they are.' },
      { name: 'user', label: 'User (optional)', value: old.user, isOptional: true },
      { name: 'password', label: 'Password (optional)', type: 'password', value: old.password, isOptional: true },
      {
        name: 'headers', label: 'Headers, one Name: value per line (optional)', type: 'lines', isOptional: true,
        value: Object.entries(old.headers ?? {}).map((it) => it.join(': ')).join('\n'),
      },
      { name: 'certificate', label: 'Fingerprint of a self-signed certificate (optional)', value: old.certificate, isOptional: true },
    ],
    members({ url, user, password, headers, certificate }) {
      const pairs = String(headers).split('\n').filter((line) => line.trim()).map((line) => {
        const [, name, value] = /^\s*([^:]+?)\s*:\s*(.*?)\s*$/.exec(line) ?? [];
        if (!name) throw new Failure('Write each header as Name: value.');
        return [name, value];
      });
      return {
        url: undefined, usn: undefined, [/^\s*uuid:/.test(url) ? 'usn' : 'url']: url.trim(), headers: Object.fromEntries(pairs),
        user: user || undefined, password: password || undefined, certificate: certificate || undefined,
      };
    },
  },
};

/**
 * Parses a definition, and keeps its parameters as text too, so that long numbers stay exact.
 * @param {string} text
 * @returns {Values}
 */
export const parse = (text) => ({ ...JSON.parse(text), paramsText: /** @type {Values} */ (membersOf(text)).params });

/**
 * The reverse of `parse`.
 * @param {Values} definition
 */
export function stringify({ paramsText, ...members }) {
  const text = JSON.stringify({ ...members, params: undefined });
  if (paramsText === undefined) return text;
  try {
    JSON.parse(paramsText);
  } catch {
    throw new Failure('The parameters are not JSON. Put text in double quotes.');
  }
  return `${text.slice(0, -1)},"params":${paramsText}}`;
}
