// What the code of owners finds ready: the object `ring`, and the functions of Round.
//
// This runs once in each realm, before that code, and is called with
//   ask(method, params, dest, quorum): asks the board and waits; answers [done, JSON],
//   print(text), me (the board), own (the name of the function that the code defines).
// A realm serves many runs, so what is defined here is frozen. It uses nothing that a script could
// replace later: neither globals nor methods that are looked up when it runs.
(function (ask, print, me, own) {
  'use strict';

  const { parse, stringify } = JSON;
  const { defineProperty, freeze, keys } = Object;
  const { apply } = Reflect;
  const { toWellFormed } = String.prototype;
  const { toBase64 } = Uint8Array.prototype;
  const fromBase64 = Uint8Array.fromBase64;
  const Bytes = Uint8Array;
  const Buffer = ArrayBuffer;
  const { isView } = ArrayBuffer;
  const { isArray } = Array;
  const { isInteger } = Number;
  const Failure = Error;
  const text = String;

  const NOT_FOUND = -32004;
  const INVALID_PARAMS = -32602;

  /** Throws an error of JSON-RPC: {code, message, data}. */
  function fail(error) {
    const failure = new Failure(error.data?.reason ?? error.message);
    for (const name of ['code', 'data']) {
      if (error[name] !== undefined) {
        defineProperty(failure, name, { value: error[name], writable: true, configurable: true });
      }
    }
    throw failure;
  }

  /** @type {(reason: string) => never} Throws as the board does for wrong parameters. */
  const refuse = (reason) => fail({ code: INVALID_PARAMS, data: { reason } });

  /** @type {(it: *) => boolean} Whether it is an object with named members, or absent. */
  const isOptions = (it) => it === undefined || (typeof it === 'object' && !isArray(it));

  /** Has the board do something. Answers JSON. */
  function answer(method, params, dest, quorum) {
    const json = params === undefined ? undefined : stringify(params);
    const answered = ask(text(method), json, dest ? text(dest) : undefined, quorum);
    return answered[0] ? answered[1] : fail(parse(answered[1]));
  }

  const result = (method, params, dest, quorum) => parse(answer(method, params, dest, quorum));

  /** The value of an item; one that is no JSON is a Uint8Array. */
  function value(item) {
    const base64 = item.value_base64;
    return base64 === undefined ? item.value : apply(fromBase64, Bytes, [base64]);
  }

  /**
   * Calls a method of a set or map with one name or an array of them.
   * @param {string} method
   * @param {string} key
   * @param {string} parameter the parameter that takes the names
   * @param {string | string[]} names
   * @param {object} [options]
   * @returns {*} the new value
   */
  function changeList(method, key, parameter, names, options) {
    if (!isOptions(options)) refuse("pass several names as one array, like ['a', 'b']");
    return result(method, { ...options, key, [parameter]: isArray(names) ? names : [names] }).value;
  }

  function deepFreeze(it) {
    if (it !== null && typeof it === 'object') {
      const names = keys(it);
      for (let place = 0; place < names.length; place += 1) deepFreeze(it[names[place]]);
      freeze(it);
    }
    return it;
  }

  const ring = freeze({
    me: deepFreeze(me),

    /** The value under a key; null: there is none. */
    get(key, options) {
      try {
        return value(result('get', { ...options, key }));
      } catch (error) {
        if (error.code === NOT_FOUND) return null;
        throw error;
      }
    },

    /** Stores JSON, or the bytes of a Uint8Array. Options are the other parameters of `put`. */
    put(key, it, options) {
      const given = it instanceof Bytes ? { value_base64: apply(toBase64, it, []) } : { value: it };
      return result('put', { ...options, key, ...given });
    },

    /** Whether there was a value. */
    remove(key, options) {
      return result('remove', { ...options, key }).removed;
    },

    /**
     * Adds to a counter.
     * @param {string} key
     * @param {number} [by] a whole number, 1 by default
     * @param {{consistency?: string}} [options]
     * @returns {number} the new total
     */
    count(key, by, options) {
      // JSON turns NaN and Infinity into null, which would count as 1.
      if (by !== undefined && !isInteger(by)) refuse('ring.count expects a whole number to add');
      return result('add_count', { ...options, key, by }).value;
    },

    /**
     * Adds to a set.
     * @param {string} key
     * @param {string | string[]} elements
     * @param {{consistency?: string}} [options]
     * @returns {string[]} the new set, sorted
     */
    add(key, elements, options) {
      return changeList('add_elements', key, 'elements', elements, options);
    },

    /**
     * Removes from a set.
     * @param {string} key
     * @param {string | string[]} elements
     * @param {{consistency?: string}} [options]
     * @returns {string[]} the new set, sorted
     */
    discard(key, elements, options) {
      return changeList('remove_elements', key, 'elements', elements, options);
    },

    /**
     * Sets fields of a map, and keeps the others.
     * @param {string} key
     * @param {Object<string, *>} fields
     * @param {{consistency?: string}} [options]
     * @returns {Object<string, *>} the new map
     */
    fields(key, fields, options) {
      if (!isOptions(fields)) refuse('ring.fields expects a key and an object, like {on: true}');
      return result('set_fields', { ...options, key, fields }).value;
    },

    /**
     * Removes fields from a map.
     * @param {string} key
     * @param {string | string[]} names
     * @param {{consistency?: string}} [options]
     * @returns {Object<string, *>} the new map
     */
    removeFields(key, names, options) {
      return changeList('remove_fields', key, 'fields', names, options);
    },

    /** A page of the ring's items, in key order: {items: [{key, value, version}], next}. */
    list(prefix, options) {
      let page = result('scan_items', { ...options, prefix });
      // A scan that meets only removed keys for a second returns an empty page.
      while (page.items.length === 0 && page.next) {
        page = result('scan_items', { ...options, prefix, [options?.reverse ? 'before' : 'after']: page.next });
      }
      for (let place = 0; place < page.items.length; place += 1) {
        const item = page.items[place];
        item.value = value(item);
        delete item.value_base64;
      }
      return page;
    },

    /**
     * Reads the past of a key.
     * @param {string} key
     * @param {object} [options] the other parameters of `get_key_history`
     * @returns {object} its result, with `readings` or `steps`
     */
    history(key, options) {
      const past = result('get_key_history', { ...options, key });
      for (let place = 0; place < past.readings?.length; place += 1) {
        const reading = past.readings[place];
        reading.value = value(reading);
        delete reading.value_base64;
      }
      return past;
    },

    /** Calls a method of JSON-RPC. */
    call(method, params, options) {
      return result(method, params, options?.dest, options?.quorum);
    },

    /**
     * Has a method called once, later. A pending delay of that name starts again.
     * @param {string} name
     * @param {number} duration milliseconds
     * @param {string} method
     * @param {*} [params]
     * @returns {void}
     */
    delay(name, duration, method, params) {
      if (typeof method !== 'string') {
        throw new Failure("ring.delay(name, ms, method, params) expects a method name as a string");
      }
      result('set_delay', { name, duration, method, params });
    },

    /**
     * Cancels a delay.
     * @param {string} name
     * @returns {boolean} whether it was pending
     */
    cancel: (name) => result('remove_delay', { name }).removed,

    /** The boards of the cluster. */
    boards: () => result('get_cluster_state').cluster.nodes,

    /** How two vector clocks {id: number} stand: "before", "after", "same" or "concurrent". */
    order(one, other) {
      let isBefore = false;
      let isAfter = false;
      const ids = keys({ ...one, ...other });
      for (let place = 0; place < ids.length; place += 1) {
        const difference = (one[ids[place]] ?? 0) - (other[ids[place]] ?? 0);
        isBefore ||= difference < 0;
        isAfter ||= difference > 0;
      }
      if (isBefore && isAfter) return 'concurrent';
      if (isBefore) return 'before';
      return isAfter ? 'after' : 'same';
    },

    /**
     * Sends a request to a device of the program.
     * @param {string} device
     * @param {{method?: string, path?: string, query?: object, headers?: object, body?: *}} options
     * @param {undefined} [surplus]
     * @returns {{status: number, headers: object, body: string, cookies: string[]}}
     */
    request(device, options, surplus) {
      if (!isOptions(options) || surplus !== undefined) {
        refuse("ring.request expects a device and one object, like {method: 'POST', path: 'on'}");
      }
      const body = options?.body;
      if (body instanceof Bytes) {
        const body_base64 = apply(toBase64, body, []);
        return result('request_device', { ...options, body: undefined, body_base64, device });
      }
      if (body instanceof Buffer || isView(body)) refuse('a binary body must be a Uint8Array');
      return result('request_device', { ...options, device });
    },

    /**
     * Calls an action of a UPnP device. The arguments are sent in their order.
     * @param {string} device
     * @param {string} service
     * @param {string} action
     * @param {object} [args]
     * @returns {Object<string, string>} Its out-arguments.
     */
    action(device, service, action, args) {
      if (!isOptions(args)) refuse('ring.action expects an object of arguments, like {Speed: 1}');
      return result('call_action', { device, service, action, args: args ?? undefined });
    },
  });

  /** Round's functions answer JSON as text, or false. */
  function attempt(method, params, dest) {
    try {
      return answer(method, params, dest);
    } catch {
      return false;
    }
  }

  /** Round hands parameters over as text that may be JSON. */
  function given(params) {
    if (typeof params !== 'string') return params;
    if (params === '') return undefined;
    try {
      return parse(params);
    } catch {
      return params;
    }
  }

  const absent = (name, instead) => () => {
    throw new Failure(`scripts cannot use ${name}: ${instead}`);
  };
  const later = 'use ring.delay(name, ms, method, params) to call a method later';
  const elsewhere = 'use ring.request to call a device registered with set_device';

  /** Prints one line: text and errors as they read, other values as JSON. */
  function log(first, ...more) {
    const word = (it) =>
      (typeof it === 'string' || it instanceof Failure ? undefined : stringify(it)) ?? text(it);
    let line = word(first);
    for (let place = 0; place < more.length; place += 1) line += ` ${word(more[place])}`;
    print(apply(toWellFormed, line, []));
  }

  const fixed = {
    ring,
    print: log,
    post_method: (method, params, node) => attempt(method, given(params), node),
    set_registry: (key, it) => attempt('set_registry', { key, value: it }) !== false,
    get_registry: (key) => attempt('get_registry', { key }),
    remove_registry: (key) => attempt('remove_registry', { key }) !== false,
    get_network_state: () => attempt('get_network_state'),
    get_cluster_state: () => attempt('get_cluster_state'),
    get_node_state: () => attempt('get_node_state'),
  };
  // Names from other places where JavaScript runs; a script may take them for its own.
  const familiar = {
    console: freeze({ log, info: log, warn: log, error: log, debug: log }),
    setTimeout: absent('setTimeout', later),
    setInterval: absent('setInterval', `${later}, or set_timer (owner only) to repeat it`),
    fetch: absent('fetch', elsewhere),
    require: absent('modules', `put all code in one script; ${elsewhere}`),
  };

  for (const name of keys(fixed)) {
    // A script may define a method of this name, and then it means its own.
    const isOpen = name === own;
    const it = freeze(fixed[name]);
    defineProperty(globalThis, name, { value: it, writable: isOpen, configurable: isOpen });
  }
  for (const name of keys(familiar)) {
    defineProperty(globalThis, name, { value: familiar[name], writable: true, configurable: true });
  }
});
