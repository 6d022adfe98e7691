//! roundel: boards that find each other, form one ring and keep what they are given.
//!
//! This is the architecture page: the parts, the contract between them, and what always holds.
//! `docs/decisions.md` has the reasons, and the alternatives that were rejected.
//! `docs/contributing.md` has a glossary, and tells how to add a method, a part or a layer.
//! The top of each file says what its module does.
//!
//! # Bird's-eye view
//!
//! 1. Every protocol is a **machine**: plain values in, plain values out. It owns no socket, file,
//!    clock, thread or random source.
//! 2. One **driver** ([`runtime::driver`]) owns all of those. It delivers frames, calls and time
//!    to the machine and carries out what it asks.
//! 3. So the very same ring, detector and replication run on a board and, many boards in one
//!    process with seeded faults, in `tests/scenario` and `tests/sim`.
//! 4. A **service** ([`service`]) turns requests into calls on the board and answers into bytes;
//!    it holds no state of the ring.
//! 5. The **node** ([`node`]) composes all this from a configuration; nothing else knows all parts.
//!
//! A put, from the socket to the flash and back:
//!
//! ```text
//! client ─HTTP─▶ runtime/http ─Request─▶ service ─Call::Put─▶ driver ─handle_call─▶ proto/board
//!                                                                                      │
//!      other boards ◀─frames─ runtime/stream ◀─────────── poll_transmit ───────────────┤
//!      runtime/store (one sync a group) ◀──────────────── poll_store ──────────────────┤
//!                  │ handle_stored                        poll_reply ─▶ service ─▶ client
//!                  ╰──────────────────────────▶ proto/board
//! ```
//!
//! # The contract of a machine
//!
//! The driver runs the composite machine [`proto::board::Board`]. Discovery, mDNS and UPnP's events
//! ([`proto::ssdp`], [`proto::mdns`], [`proto::gena`]) keep to the same contract. Each of them has
//! a driver of its own in [`runtime`].
//!
//! | Inputs of the board | From |
//! |---|---|
//! | `handle_opened` `handle_open_failed` `handle_loaded` `handle_stored` | the store |
//! | `handle_link` `handle_datagram` | other boards |
//! | `handle_hint` | discovery |
//! | `handle_call` `handle_relayed` | the service |
//! | `handle_keyring` `handle_owner` | the files of the keys and of the owner's password |
//! | `handle_timeout` `handle_lag` `handle_endpoint` `handle_stop` | the driver and the node |
//!
//! - An **input** never fails. The board counts, answers or drops a wrong one.
//! - **Outputs** wait in queues. After any input the driver drains `poll_store`, `poll_load`,
//!   `poll_link`, `poll_transmit` (each through `seal` as it goes), `poll_keyring`, `poll_reply`,
//!   `poll_relayed`, `poll_event`, `poll_program`, `poll_due` and `poll_misfire`, then sleeps
//!   until `poll_timeout`.
//! - **Persist before send.** A [`Transmit`](proto::board::Transmit) says in `after` which store it
//!   must follow; the driver holds it until that store has returned and drops it if that failed.
//!   Everything else flows at once, so a slow card never delays the answer to a probe and so never
//!   makes a false death. A reply to a client needs no such mark: the machine makes it only once
//!   `handle_stored` and the other copies have said that the write is durable.
//! - **Randomness** is a seeded generator handed in. **Time** is an argument: a monotonic count,
//!   and a wall clock that may be wrong. **Order** that can be seen comes from ordered collections.
//! - **Bounds**: every queue, retry, cache and loop has a named one in [`base::limit`], or beside
//!   the machine's own constants, with unit and reason.
//! - `check_invariants` panics when a machine contradicts itself. `poll_store` calls it in a
//!   release too: a board that is wrong about itself must stop and not write.
//!
//! # Layers
//!
//! Each layer is a crate, where it lies. Its `Cargo.toml` says which others it may name, so that
//! the compiler keeps sockets, the database and upper layers out of `proto`. Here the layers are
//! modules again. Imports point strictly downward, and layers of one height are strangers.
//! `tests/tidy` enforces both, and refuses clocks, sockets, files and entropy below L4.
//!
//! | Layer | Module | Owns | Must not know |
//! |---|---|---|---|
//! | L0 | [`base`] | values all layers share: ids, items, calls, limits | any other layer |
//! | L1 | [`wire`] | bytes to valid types and back | state, time |
//! | L1 | [`security`] | primitives: keys, tags, seals | what they protect |
//! | L1 | [`telemetry`] | counters anyone may name | who reads them |
//! | L1 | [`config`] | the configuration, written and checked | files, the environment |
//! | L2 | [`proto`] | the machines | sockets, files, clocks, entropy |
//! | L2 | [`script`] | JavaScript of owners: jobs, a trait that runs them | what a job is for |
//! | L3 | [`service`] | request to response: methods, refusals | transports |
//! | L4 | [`runtime`] | sockets, files, clocks, threads | what messages mean |
//! | L5 | [`node`] | composition, life cycle, implementations | the command line |
//! | L6 | [`cli`] | a file per verb | state of the ring |
//!
//! Machines are strangers to each other, but for `placement`, which reads the roster, and `board`,
//! which joins them all. `tests/tidy/layer.rs` lists which machine may name which. The owner of a
//! trait never imports its implementations; `node/registry.rs` names them.
//!
//! # Code map
//!
//! ```text
//! base/      id (points, intervals)  cell (grain of placement)  tree (hash tree)  item  version
//!            code  member  call/  access (who may what)  store  hint  endpoint  time  rng  limit
//!            problem (of a start)  mount (of a directory)  text (of files as saved)
//!            keys (their names)  owner (the credential)  pointer (mode partial)  table (a map)
//! wire/      frame (framing)  peer/ (messages between boards)  httpu  ssdp/  mdns  xml
//!            description  scpd  soap  gena  jsonrpc/ (and its BSON)  update (heads of images)
//!            zmtp/ (ZeroMQ)  zre/ (Zyre's peers, @Once)  relay (message log)
//!            device/ (URLs, requests, logins and responses of devices)
//! security/  identity  certificate  password  key  hmac  hkdf  seal  spake2 (codes)  token
//!            rnd1 (signed calls)  window  hex  cipher (encrypted links)
//! telemetry/ counters  operation                    config/  file  check  valid  salvage
//!            spoken
//! proto/
//!   board/        the composite. Parts: link/ (streams, ways)  call (questions to other boards)
//!                 member/ (found, join, merge, leave; rosters travel)  bucket/ (coordinator,
//!                 replica, scan)  repair/ (hand-over, comparison, tombstones)  strong/ (strong
//!                 keys: who votes, what clients want)  program/ (definitions, how they spread)
//!                 duty/ (timers, triggers, sweeps).
//!                 Each is handed the context/ (who is there, clock, timers, notices). The board
//!                 itself: mod (inputs and outputs)  message (who is told what)  hello  key  code
//!                 rotation  owner  fingerprint  routing  pointers  walk  overview (what it says of
//!                 itself)  outbox  privacy (the ring's setting)
//!   ssdp/         advertiser  searcher  cache         session/      hello, links, datagrams
//!   mdns/         NAME.local, the page for phones
//!   keyring/      which keys, whose; code/ joins      owner/        claim, sessions, attempts
//!   fingerprint/  six digits that paired boards show alike
//!   gena/         subscriptions to events             admission/    signed calls: genuine, new
//!   roster/       who belongs, a CRDT                 detector/     SWIM, votes: who is there
//!   zmtp          a ZeroMQ connection                 zre/          peers, bridges of @Once
//!   placement/    roster → copies of a key            replication/  one write or read: decided
//!   ring/         pointers, structure chord | mesh,   clock/        hybrid, others, lamport
//!                 partial/ (Zave's Chord)
//!   program/      definitions of owners, a CRDT     duty/         timers, triggers and delays:
//!                                                                   who runs them, and when
//!   relay         the message log spreads             consensus/    voters keep one log: the order
//!                                                                   of strong keys
//! script/    mod (jobs, the traits of engine and host)  frame (between a board and its workers)
//! service/   rpc (one document)  method/ (the table)  destination (other boards)  chord (ring
//!            messages)  device/ (UPnP's table of actions)  control (SOAP)  subscribe (GENA)
//!            caller (who asks)  guard (checks of heads)  visitor (their results)  route  path
//!            retry (runs once)  owner (claim, log in)  notation (JSON, BSON)  health  metrics
//!            failure (errors → codes)  journal (events)  exchange (request, response)  address
//!            update (of the image)  web/ (the page: document, feed, assets/)  message (ZeroMQ)
//!            zre  relay (peers and message log)  words (troubles, for people)
//!            program/ (scripts: define, run, record)  registry  asker  dry
//!            privacy (rules of a private ring)  quota/, charge (limits of each source)
//! runtime/   driver/  stream  udp  door (first byte → protocol)  reception/ (who is connected)
//!            http/  router (ZeroMQ's clients)  dealer (its servers)  zmtp  post (replies)  zre
//!            relay/ (message log)  tls  certificate  owner (its file)  discovery/  gena (events)
//!            mdns  store/ (flash)  interface (netlink)  opening (first bytes)  alarm  datadir
//!            memorydir  identity  keyring  counters  client  probe (doctor)  allocator
//!            privilege (given up)  program (its pages)  update (its file)
//!            worker/ (processes for scripts; inside/ is what runs in them)  device/
//! node/      process  mod (serve, stop)  start  part (off by default)  bind  access  subject
//!            signal  event  errand  facts  failure  registry  members (their addresses)
//!            usage (/proc)  key_file
//! cli/       run  demo/  put  get  remove  list  status  ring  nodes  call  search  join  leave
//!            top/ (poll → model → view → draw)  shell/ (scan → parse → session; prompt)
//!            doctor/  export/  import/  backup (their file)  key/  script/  update  zre  relay
//!            lock/  watch  supervisor/ (ends the commands of both)
//!            completions  man, and what they share
//!            bench/ (load: closed or open loop; workload, over a lean exchange)
//! tests/     a folder for each target; docs/contributing.md has their table
//! board/     what each board's image is made of     image/     scripts that make it, and packages
//! udev/      rules for hardware that comes and goes
//! ```
//!
//! Where to begin: [`base::call`] (what can be asked), [`proto::board`] (its header tells a board's
//! life), then `proto/board/bucket/`.
//!
//! # What always holds
//!
//! - Nothing is acknowledged that is not durable: a write is on the stable storage of W copies, or
//!   of fewer with durable hints for copies known to be down, of every set of its placement.
//! - Any two quorum operations on a key meet on a copy, also while boards join or leave, unless one
//!   of them says `degraded`.
//! - Nothing durable is assumed before the store has answered. A commit that failed is
//!   *indeterminate* and is never reported as undone.
//! - Liveness never changes the roster, and the roster alone says where copies are.
//! - Equal rosters give equal placement on every board.
//! - A board drops an item that does not belong to it only when every copy has confirmed it, or
//!   when it is an old hint and a write quorum has.
//! - A tombstone is collected only when no board of the roster holds anything older.
//! - A stamp is never drawn twice, also across power cuts: the high-water mark is in each commit.
//! - Discovery only hints: nothing is believed of a board whose signed hello was not verified.
//! - No payload of a link or datagram is parsed before its tag has been checked, and none is
//!   accepted twice. A cluster's key leaves a board sealed for another, or by its owner's hand.
//! - Boards that both list protocol 5 send each other no key or value in clear text.
//! - A board that takes another ring's key brings no password or session with it.
//! - A value leaves as the bytes it came in.
//! - No input from the network makes a board panic, grow without bound or fall silent.
//! - With nothing asked and nobody coming or going nothing is written to flash.

pub use roundel_base as base;
pub use roundel_cli as cli;
pub use roundel_config as config;
pub use roundel_node as node;
pub use roundel_proto as proto;
pub use roundel_runtime as runtime;
pub use roundel_script as script;
pub use roundel_security as security;
pub use roundel_service as service;
pub use roundel_telemetry as telemetry;
pub use roundel_wire as wire;
