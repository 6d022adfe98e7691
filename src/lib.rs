//! roundel: a replicated store of keys and files for boards that discover each other on a LAN.
//!
//! The **core** finds boards over SSDP, joins them in a ring, replicates keys and files, and
//! answers JSON-RPC and UPnP: [`base`], [`wire`], [`proto`], [`service`] and [`runtime`]. The
//! **front ends** in `src/front/` are optional. The core knows none of them, nor do they know each
//! other. `node/front.rs` has their list.
//!
//! | Front end | Offers |
//! |---|---|
//! | [`s3`], [`webdav`] | files, to backup programs and as a drive |
//! | [`restic`] | the files inside a backup, to the web page |
//! | [`media`] | public files, to televisions |
//! | [`etcd`] | strong keys, to etcd's clients |
//! | [`decube`] | deltas of counters, sets and maps, to foreign peers |
//! | [`site`] | links to other rings, and off-site copies |
//! | [`council`] | keys on which several sites agree |
//!
//! This page describes the architecture: the layers, the contract between them, and the
//! invariants. `docs/developing/decisions.md` gives the reasons and the rejected alternatives.
//! `docs/developing/contributing.md` has a glossary, and explains how to add a method, a front end
//! or a part.
//!
//! # Overview
//!
//! 1. Every protocol is a **state machine** without I/O. It takes values and returns values, and
//!    owns no socket, file, clock, thread or source of randomness.
//! 2. The **driver** ([`runtime::driver`]) owns those resources. It passes frames, calls and the
//!    time to the board's state machine, and carries out its outputs.
//! 3. The same membership, failure detection and replication code therefore runs on a real board
//!    and in the simulator (`tests/sim`), which runs many boards in one process with seeded faults.
//! 4. The **service** ([`service`]) turns client requests into calls on the board, and replies into
//!    responses. It stores nothing itself, but holds volatile state: sessions, quotas and caches.
//!    `tests/service` runs it, with the front ends, on real boards in virtual time.
//! 5. The **node** ([`node`]) builds all of this from the configuration.
//!
//! The path of a put, from the socket to the disk and back:
//!
//! ```text
//! client ─HTTP─▶ runtime/http ─Request─▶ service ─Call::Put─▶ driver ─handle_call─▶ proto/board
//!                                                                                      │
//!      other boards ◀─frames─ runtime/stream ◀─────────── poll_transmit ───────────────┤
//!      runtime/store (group commit) ◀──────────────────── poll_store ──────────────────┤
//!                  │ handle_stored                        poll_reply ─▶ service ─▶ client
//!                  ╰──────────────────────────▶ proto/board
//! ```
//!
//! # The contract of a state machine
//!
//! The driver runs [`proto::board::Board`], which combines most of the state machines. Discovery,
//! mDNS and UPnP eventing ([`proto::ssdp`], [`proto::mdns`], [`proto::gena`]) follow the same
//! contract, each with its own driver in [`runtime`].
//!
//! | Inputs of the board | Source |
//! |---|---|
//! | `handle_opened` `handle_open_failed` `handle_loaded` `handle_stored` | the store |
//! | `handle_link` `handle_datagram` | other boards |
//! | `handle_hint` | discovery |
//! | `handle_call` `handle_relayed` | the service |
//! | `handle_keyring` `handle_owner` | the files with the cluster keys and the owner's password |
//! | `handle_timeout` `handle_lag` `handle_clock` `handle_endpoint` `handle_stop` | the driver |
//!
//! - **Inputs** never fail. The board counts, answers or drops an invalid one.
//! - **Outputs** wait in queues. After each input the driver drains `poll_store`, `poll_load`,
//!   `poll_link`, `poll_transmit` (passing each message through `seal`), `poll_keyring`,
//!   `poll_reply`, `poll_relayed`, `poll_event`, `poll_program`, `poll_due` and `poll_misfire`. It
//!   then sleeps until `poll_timeout`.
//! - **Persist before send.** The field `after` of a [`Transmit`](proto::board::Transmit) names a
//!   write that must be durable first. The driver holds the message until that write completes, and
//!   drops it if the write fails. All other messages are sent at once, so a slow SD card never
//!   delays the answer to a probe and never makes a board look offline. Replies to clients need no
//!   such field: the board creates them only after the replicas have confirmed the write.
//! - **Determinism.** Randomness comes from a seeded generator. Time is an argument: a monotonic
//!   count, and a wall clock that may be wrong. Any order that can be observed comes from an
//!   ordered collection.
//! - **Bounds.** Every queue, retry, cache and loop has a named limit with its unit and reason,
//!   in [`base::limit`] or among the state machine's own constants.
//! - `check_invariants` panics if the state is inconsistent. `poll_store` calls it in release
//!   builds too, so that such a board stops before it writes.
//!
//! # Layers
//!
//! Each layer is a crate in its own folder of `src/`, whose names may change in any release. Its
//! `Cargo.toml` lists the layers that it may use, so the compiler keeps sockets, the database and
//! upper layers out of `proto`. Imports point strictly downward, and layers of the same height do
//! not import each other. `tests/tidy` enforces both rules, and refuses clocks, sockets, files and
//! entropy below L4.
//!
//! | Layer | Module | Contains | Must not use |
//! |---|---|---|---|
//! | L0 | [`base`] | shared types: ids, items, calls, limits | any other layer |
//! | L1 | [`wire`] | parsers and encoders | state, time |
//! | L1 | [`security`] | cryptographic keys, tags and encryption | the data that they protect |
//! | L1 | [`telemetry`] | process-wide counters | their readers |
//! | L1 | [`config`] | the configuration and its validation | files, the environment |
//! | L2 | [`proto`] | the state machines | sockets, files, clocks, entropy |
//! | L2 | [`offsite`] | the format of an encrypted off-site copy | where its objects are |
//! | L2 | [`script`] | script jobs, and the trait that runs them | the purpose of a job |
//! | L3 | [`service`] | methods, access control, error codes | transports |
//! | L4 | [`runtime`] | sockets, files, clocks, threads | the meaning of messages |
//! | L4½ | `front/*` | one front end each | each other; I/O outside a module `net` |
//! | L5 | [`node`] | composition, start and shutdown | the command line |
//! | L6 | [`cli`] | one module for each verb | the state of the ring |
//!
//! Most state machines do not import each other; `board` combines them. `tests/tidy/layer.rs` lists
//! the exceptions. The module that defines a trait never imports its implementations, which
//! `node/registry.rs` selects.
//!
//! # Code map
//!
//! The header of each module describes it. These are the main places:
//!
//! | To find | Look in |
//! |---|---|
//! | the calls that a board accepts, their replies and errors | `base/call/` |
//! | keys, values, versions, ring positions, hash trees | `base/{item,version,id,cell,tree}` |
//! | messages between boards | `wire/frame`, `wire/peer/` |
//! | client protocols | `wire/{jsonrpc,form,soap,gena,ssdp,mdns,zmtp,zre}` |
//! | discovery | `proto/{ssdp,mdns}`, `runtime/discovery/` |
//! | authenticated and encrypted links | `proto/session/`, `proto/board/link/` |
//! | cluster keys, pairing, the owner's password | `proto/{keyring,fingerprint,owner}` |
//! | which boards are trusted | `proto/board/trust/` |
//! | boards that wait to be accepted; cloned cards | `proto/board/trust/{waiting,identity}` |
//! | whether a board serves, waits or is out | `proto/board/{dispatch/activity,trust/exclusion}` |
//! | membership: the roster (a CRDT), join, merge, leave | `proto/roster/`, `proto/board/member/` |
//! | which ring stays; what a joiner adds | `proto/board/{member/weight,integrity/import/}` |
//! | failure detection (SWIM) | `proto/detector/` |
//! | the replicas of a key; Chord routing | `proto/{placement,ring,board/chord}/` |
//! | quorum reads and writes, scans | `proto/replication/`, `proto/board/bucket/` |
//! | expiry; the history of keys | `base/expiry`; `{base,proto/board/bucket,service}/reading/` |
//! | following keys | `proto/board/follow/`, `service/follow/` |
//! | counters, sets and maps: the join; changes | `base/merge/`; `proto/board/bucket/mutate` |
//! | handoff, anti-entropy, tombstone collection | `proto/board/repair/` |
//! | witnesses, disk probes, the scrub, evidence of health | `proto/board/integrity/` |
//! | one board of two alone; the ring's address | `proto/board/pair/`; `service/failover/` |
//! | the problems and their wording; the verdict | `base/health/`; `service/health/` |
//! | old stored forms; what the last release needs | `migrate` in each crate |
//! | strong keys, transactions, leases, locks | `proto/consensus/`, `proto/board/strong/` |
//! | etcd's API: calls, their execution | `base/strong/etcd/`, `proto/consensus/state/etcd/` |
//! | files: records, procedures, freeing | `{base,proto}/object/`, `proto/board/file/` |
//! | files: full boards; room and replicas | `proto/board/bucket/overflow`; `base/capacity` |
//! | files: the trash, undo | `{base,proto}/object/history`, `service/file/history/` |
//! | files: transfers; folders and locks | `service/file/`; `proto/object/folder/` |
//! | replication of scripts and rules | `proto/program/`, `proto/board/program/` |
//! | when and where timers and triggers run | `proto/schedule/`, `proto/board/schedule/` |
//! | ZeroMQ, ZRE, the message log | `zmtp`, `zre` and `relay` in `proto/` and `runtime/` |
//! | the typed entry: rights, limits, audit, triggers | `service/call/`, `service/quota/` |
//! | what a front end registers | `service/front/` |
//! | how a ring gets an owner; published keys | `service/ownership/` |
//! | HTTP routes and authentication | `service/http/` |
//! | keys over HTTP; requests to webhooks | `service/http/kv`; `service/http/webhook` |
//! | revocable tokens, webhooks, links, labels | `service/program/{credential,hook,link,label}` |
//! | JSON-RPC; the rows and types of methods | `service/rpc/`; `service/method/` |
//! | UPnP; the web page | `service/upnp/`; `service/web/` |
//! | defining and running scripts | `service/program/`, `runtime/worker/`, `runtime/device/` |
//! | listeners and connection limits | `runtime/{door,reception,http,tls,udp}` |
//! | HTTP/2: floods, pings, the memory of streams | `runtime/http/http2/`, `service/quota/stream` |
//! | the storage engine and its recovery | `runtime/store/` |
//! | what the verbs share | `cli/client/`, `cli/output/` |
//! | the card image: its files, build scripts and udev rules | `board/`, `image/`, `udev/` |
//! | tests | `tests/`, listed in `docs/developing/contributing.md` |
//!
//! Start with [`base::call`], then the header of [`proto::board`], which describes a board's life
//! cycle, and then `proto/board/bucket/`.
//!
//! # Invariants
//!
//! - An acknowledged write is durable. In every replica set of its placement, it is on the disks
//!   of W replicas, or of fewer with durable hints for replicas that are known to be offline. For
//!   a block, those sets consist of the boards that have room.
//! - Any two quorum operations on a key share a replica, even while boards join or leave, unless
//!   one of them is reported as `degraded`.
//! - Data counts as durable only after the store has confirmed it. The outcome of a failed commit
//!   is *indeterminate*, and is never reported as undone.
//! - Failure detection never changes the roster, and only the roster determines the replicas. Only
//!   a block of a file may overflow from a full replica to the next board.
//! - A board enters a ring with no record in effect that was written outside it. Such a record
//!   removes nothing there, and replaces no file.
//! - Equal rosters give equal placement on every board.
//! - A board drops an item for which it is not a replica only after every replica has confirmed
//!   it, or, for an old hint, after a write quorum has. It drops a block only after three other
//!   boards have, or two if it needs the room for records.
//! - Once repair has ended, a block has three replicas, or one on every board with room.
//! - A board that doubts its records sets them aside. It deletes one only if a replica has it or a
//!   newer version, or is a witness of its removal.
//! - A tombstone is collected only when no board in the roster holds an older version.
//! - An expired value is removed only by a tombstone that no later write lies below. A write with
//!   history and its reading are stored in one commit.
//! - A follower that stays connected ends on the latest value of each key.
//! - Replicas of a merged value are joined, never overwritten. An acknowledged count is counted
//!   once, unless a put or remove of its key ends the value.
//! - A file is visible only once all its blocks are acknowledged. A block is freed only when every
//!   board has shown that no record and no transfer refers to it.
//! - One board of two lists files alone only with the mandate. At most one has it, if boards that
//!   reach their router reach each other. If both have written alone, a file beats its removal.
//! - An object in the copy of a site's share once was the source's. It leaves the copy only by way
//!   of the old objects or the history, where it stays for its days.
//! - The copy of a whole ring leaves its source encrypted, except for restic's files, single shares
//!   and what the keeper had without encryption before. One nonce never encrypts two contents.
//! - In a bucket with history, a write is logged before it is visible. Its entry leaves the log
//!   only by way of the trash, unless it is thinned or the owner keeps no trash.
//! - A site sends a vote in a council only after it has stored it, and never signs two messages for
//!   one step. While fewer than a third of the sites lie, each height has one block.
//! - A store changes its format only when its ring is raised, and never while an update is on
//!   trial.
//! - In a ring with format 4, a new bucket has its history before its first file, unless the owner
//!   keeps no trash or it is the copy of a site's share.
//! - A timestamp is never issued twice, even across power cuts: each commit stores the highest one.
//! - Discovery only provides hints. A board is trusted only after its signed hello is verified.
//! - A board is out only on the signed word of a member. An unknown cluster key is only reported.
//! - No payload of a link or datagram is parsed before its tag is verified, and none is accepted
//!   twice. The cluster key leaves a board only encrypted for another board, or when the owner
//!   exports it.
//! - Boards send each other no key or value in clear text.
//! - A board links only to its own release and the last one. It opens the data of every release,
//!   and stores nothing that the last one cannot read.
//! - A board that adopts another ring's cluster key brings no password or session with it.
//! - Unless a ring is open, it stores no bucket and no secret before it has an owner, and a board
//!   that has had an owner stays closed to the LAN in every state.
//! - A value is returned with exactly the bytes that were stored.
//! - No input from the network makes a board panic, grow without bound or stop answering.
//! - An idle ring whose membership does not change writes to disk only for its daily scrub, and
//!   to count the hours while a trash ages.

pub use {
    roundel_base as base, roundel_cli as cli, roundel_config as config, roundel_council as council,
    roundel_decube as decube, roundel_etcd as etcd, roundel_media as media, roundel_node as node,
    roundel_offsite as offsite, roundel_proto as proto, roundel_restic as restic,
    roundel_runtime as runtime, roundel_s3 as s3, roundel_script as script,
    roundel_security as security, roundel_service as service, roundel_site as site,
    roundel_telemetry as telemetry, roundel_webdav as webdav, roundel_wire as wire,
};

// Only the bench uses these. They cannot be dev-dependencies, because those cannot be optional.
#[cfg(feature = "bench")]
use {async_nats as _, scrypt as _, tonic_prost as _};
