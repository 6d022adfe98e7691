//! Every limit of the product, with its unit and its reason.
//!
//! A queue, retry, cache, loop or message without a limit here is a bug.

use std::time::Duration;

/// Bytes of a name: a friendlyName stays under 64 (UDA 2.0 §2.3).
pub const NAME_BYTES_MAX: usize = 63;
/// Bytes of a board's software version.
pub const VERSION_BYTES_MAX: usize = 32;
/// Bytes of a key: fits a URL and an index block.
pub const KEY_BYTES_MAX: usize = 1_024;
/// Bytes of an own key after its marker: a letter, a bucket, a file's key and an upload's id.
pub const OWN_KEY_BYTES_MAX: usize = 1_151;
/// Bytes of a value: two of them and their envelope fit a frame.
pub const VALUE_BYTES_MAX: usize = 512 * 1_024;
/// Bytes of one uploaded part of an update: in base64 they fit a request.
pub const UPDATE_PART_BYTES_MAX: usize = 512 * 1_024;
/// An upload that has been idle for this long is discarded when another begins.
pub const UPDATE_IDLE_MAX: Duration = Duration::from_secs(60);
/// Bytes of a request or a frame's payload.
pub const MESSAGE_BYTES_MAX: usize = 1_024 * 1_024;
/// Bytes that follow a frame's payload to authenticate it: sender, key id, sequence number and tag.
pub const SEAL_BYTES_MAX: usize = 32 + 8 + 8 + 32;
/// Bytes of a frame's payload including its authentication.
pub const FRAME_BYTES_MAX: usize = MESSAGE_BYTES_MAX + SEAL_BYTES_MAX;
/// Bytes of a page of items.
pub const PAGE_BYTES_MAX: usize = 256 * 1_024;
/// Items of a page, unless the caller asks for fewer.
pub const PAGE_ITEMS_MAX: usize = 1_000;
/// Records that a filtered page examines before it ends early, because other loads wait meanwhile.
pub const PAGE_LOOKED_AT_MAX: usize = 16 * 1_024;
/// Replicas of an item.
pub const COPIES_MAX: usize = 3;
/// Boards of a ring in mode `full`.
pub const ROSTER_MAX: usize = 1_024;
/// Points (virtual nodes) of a board in mode `full`. Of ten boards, the most loaded has 1.23 × the
/// mean.
pub const POINTS_PER_BOARD: u32 = 128;
/// Length of a board's successor list.
pub const SUCCESSORS_MAX: usize = 8;
/// Boards that the roster keeps on each side of this board in mode `partial`. It equals the length
/// of the successor list, so it covers the neighbours' replicas and their substitutes.
pub const NEIGHBOURS_PER_SIDE: usize = SUCCESSORS_MAX;
/// Boards outside the roster whose addresses are cached in mode `partial`: fingers, and boards on
/// the paths of recent lookups.
pub const LEARNT_CONTACTS_MAX: usize = 4_096;
/// Times a joining board is redirected to a board nearer to its position, in mode `partial`.
pub const JOIN_HOPS_MAX: u32 = 32;
/// Times a request is forwarded from board to board.
pub const FORWARD_HOPS_MAX: u8 = 8;

/// Bytes we send in one datagram: below every LAN's MTU with room for a tunnel.
pub const DATAGRAM_BYTES_MAX: usize = 1_400;
/// Bytes of one SWIM packet: a datagram minus its frame.
pub const SWIM_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - SEAL_BYTES_MAX - 32;
/// Bytes we accept in one datagram.
pub const DATAGRAM_RECEIVE_BYTES_MAX: usize = 65_535;
/// HTTPU requests answered per source and second; loopback and signed ones are exempt. A source
/// address can be forged, and a response may be larger than its request.
pub const HTTPU_ANSWERS_PER_SOURCE_MAX: u32 = 128;
/// HTTPU requests answered per second for all unauthenticated clients together.
pub const HTTPU_ANSWERS_MAX: u32 = 1_024;
/// Total bytes of HTTPU requests that await a response. Further datagrams are dropped.
pub const HTTPU_BYTES_MAX: usize = 2 * 1_024 * 1_024;
/// Time in which a challenge must be used to open a session: one round trip on a slow network.
pub const CHALLENGE_TIME_MAX: Duration = Duration::from_secs(60);
/// Sessions of clients that hold the cluster key. Each takes 0.6 KiB, and no other client can open
/// one.
pub const CLIENT_SESSIONS_MAX: usize = 1_024;
/// Replies cached for clients that retry, in total.
pub const RETRIES_KEPT_MAX: usize = 1_024;
/// Bytes of one such cached reply. Replies to writes are far smaller.
pub const RETRY_BYTES_MAX: usize = 4 * 1_024;
/// Time for which a reply stays cached: longer than a client waits and retries.
pub const RETRY_TIME_MAX: Duration = Duration::from_secs(60);
/// Header fields of an HTTP message.
pub const HEADERS_MAX: usize = 64;
/// Bytes of an HTTP head.
pub const HEAD_BYTES_MAX: usize = 16 * 1_024;
/// A client has this long to send its request head.
pub const HEADER_TIME_MAX: Duration = Duration::from_secs(5);
/// The body of a refused upload is discarded for this long. Over Wi-Fi, a gigabyte arrives in it.
pub const DISCARD_TIME_MAX: Duration = Duration::from_secs(300);
/// Time for which a connection waits for its next request. When there are many connections, those
/// of unauthenticated clients are closed sooner.
pub const IDLE_TIME_MAX: Duration = Duration::from_secs(75);
/// The keep-alive timeout announced to clients: the idle time minus a margin for a request in
/// transit.
pub const KEEP_ALIVE_SECONDS: u64 = IDLE_TIME_MAX.as_secs() - 5;
/// Minimum rate at which a client must send its body, in bytes per second.
pub const BODY_BYTES_PER_SECOND_MIN: u64 = 1_000;
/// Connections of one source address, loopback and members of the ring exempt.
pub const CONNECTIONS_PER_SOURCE_MAX: usize = 32;
/// Connections of all unauthenticated clients together.
pub const CONNECTIONS_MAX: usize = 256;
/// TLS handshakes per second with all unauthenticated clients together. Each takes about 3 ms of a
/// Pi Zero's CPU.
pub const TLS_HANDSHAKES_MAX: u32 = 64;
/// Depth of a JSON document.
pub const JSON_DEPTH_MAX: usize = 64;
/// Depth of a JSON reply. A batch of every board's pages of items has seven levels around a value,
/// while the request that stored the value had two.
pub const ANSWER_DEPTH_MAX: usize = JSON_DEPTH_MAX + 8;
/// Bytes of the reason in an error response, which may quote the request with escapes.
pub const REASON_BYTES_MAX: usize = 8 * 1_024;
/// Requests of a JSON-RPC batch.
pub const BATCH_MAX: usize = 64;
/// Bytes of a combined reply (a batch, or the replies of every board). Replies beyond this are
/// replaced by error -32005.
pub const ANSWERS_BYTES_MAX: usize = 4 * 1_024 * 1_024;
/// Timeout for a request forwarded to another board: its operation plus the network time.
pub const RELAY_TIME_MAX: Duration = Duration::from_secs(6);
/// Time within which a liveness probe is answered, whatever the board is doing.
pub const PROBE_TIME_MAX: Duration = Duration::from_secs(1);
/// Bytes of request bodies from members and loopback held in memory at once; more are refused
/// with 503. A board with 128 MB has room for these and for the data derived from them.
pub const BODIES_BYTES_MAX: usize = 16 * 1_024 * 1_024;
/// Bytes of request bodies from unauthenticated clients. The budget is separate so that they cannot
/// starve the others.
pub const UNAUTHENTICATED_BODIES_BYTES_MAX: usize = 8 * 1_024 * 1_024;
/// Requests of unauthenticated clients that run at the same time, 24 of them for one source. A
/// reply takes 1 MiB at most. Further requests wait for a permit.
pub const UNAUTHENTICATED_REQUESTS_MAX: usize = 32;
/// Batches and multi-board requests of unauthenticated clients that run at the same time, 2 of them
/// for one source. Their replies take 4 MiB at most.
pub const UNAUTHENTICATED_HEAVY_REQUESTS_MAX: usize = 3;
/// Bytes of large replies held until unauthenticated clients have read them; more are refused
/// with 503.
pub const UNAUTHENTICATED_REPLIES_BYTES_MAX: usize = 8 * 1_024 * 1_024;
/// Bytes of large replies held until members and loopback clients have read them.
pub const ANSWERS_HELD_BYTES_MAX: usize = 16 * 1_024 * 1_024;
/// A client that reads nothing of a reply for this long is disconnected.
pub const UNREAD_TIME_MAX: Duration = Duration::from_secs(20);
/// Frames of a ZeroMQ message.
pub const ZMTP_FRAMES_MAX: usize = 64;
/// Bytes of all frames of a ZeroMQ message: a request and the client's envelope.
pub const ZMTP_MESSAGE_BYTES_MAX: usize = MESSAGE_BYTES_MAX + 4 * 1_024;
/// Bytes of a ZeroMQ frame during the handshake.
pub const ZMTP_HANDSHAKE_BYTES_MAX: usize = 4 * 1_024;
/// ZRE peers that a board knows.
pub const ZRE_PEERS_MAX: usize = 256;
/// ZRE peers whose connection is not open yet. Anybody can announce an address.
pub const ZRE_DIALLED_MAX: usize = 16;
/// Groups or headers of a ZRE peer.
pub const ZRE_LIST_MAX: usize = 64;
/// Bytes of a line of the message log, including its line ending.
pub const LOG_LINE_BYTES_MAX: usize = 512;
/// Messages of the log that a board remembers.
pub const LOG_MESSAGES_MAX: usize = 1_000;
/// Clients that are connected to the message log.
pub const LOG_CLIENTS_MAX: usize = 64;
/// Messages that one client of the message log may send per second.
pub const LOG_MESSAGES_PER_SECOND_MAX: u32 = 10;
/// The longest random delay of a reply to a ring message.
pub const REPLY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Web pages subscribed to a board's feed at once. The client with the most is dropped first.
pub const FEED_STREAMS_MAX: usize = 16;
/// Messages queued for one web page before it is dropped as too slow. It receives the full state
/// when it reconnects.
pub const FEED_MESSAGES_MAX: usize = 16;
/// Interval at which the feed polls the board while a page is subscribed. It also polls at each
/// event.
pub const FEED_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which the feed collects events to send them together.
pub const FEED_GATHER: Duration = Duration::from_millis(50);
/// Events that a board remembers for display: about one evening's worth.
pub const EVENTS_KEPT_MAX: usize = 256;

/// Minimum bytes of the owner's password (NIST SP 800-63B §5.1.1.2).
pub const PASSWORD_BYTES_MIN: usize = 8;
/// Maximum bytes of the owner's password. The hash reads all of it, and no password manager
/// generates more.
pub const PASSWORD_BYTES_MAX: usize = 128;
/// Bytes of a password's hash as a PHC string.
pub const OWNER_HASH_BYTES_MAX: usize = 160;
/// Concurrent sessions of the owner. The least recently used one is evicted.
pub const OWNER_SESSIONS_MAX: usize = 16;
/// A session expires after this long without a request.
pub const OWNER_SESSION_IDLE_MAX: Duration = Duration::from_secs(30 * 60);
/// A session expires after this in any case, because an open page keeps sending requests.
pub const OWNER_SESSION_TIME_MAX: Duration = Duration::from_secs(12 * 3_600);
/// Burst of attempts at a password or code for one source. After that it gets one per interval.
pub const OWNER_ATTEMPTS_PER_SOURCE_MAX: u32 = 5;
/// Interval after which a source gets one more attempt.
pub const OWNER_ATTEMPT_INTERVAL_PER_SOURCE: Duration = Duration::from_secs(20);
/// Burst of first attempts for all sources together, and of as many repeated ones. After that there
/// is one per interval.
pub const OWNER_ATTEMPTS_MAX: u32 = 10;
/// Interval after which all sources together get one more attempt. A hash takes a second on a slow
/// board.
pub const OWNER_ATTEMPT_INTERVAL: Duration = Duration::from_secs(5);
/// Sources whose attempts are remembered.
pub const OWNER_SOURCES_MAX: usize = 256;
/// Attempts that wait for the running hash to finish.
pub const OWNER_WAITING_MAX: usize = 4;
/// Lifetime of a password reset code that was requested on the board.
pub const OWNER_CODE_TIME_MAX: Duration = Duration::from_secs(600);
/// Depth of an XML document.
pub const XML_DEPTH_MAX: usize = 32;
/// Bytes of an XML document.
pub const XML_BYTES_MAX: usize = 64 * 1_024;
/// Bytes of the elements of a parsed XML document, each of which has a copy of its namespace. It
/// allows 5,000 ordinary elements.
pub const XML_PARSED_BYTES_MAX: usize = 1_024 * 1_024;
/// Devices the SSDP cache remembers.
pub const SSDP_CACHE_MAX: usize = 2_048;
/// SSDP responses per source and second.
pub const SSDP_ANSWERS_PER_SOURCE_MAX: u32 = 32;
/// SSDP responses per second in total.
pub const SSDP_ANSWERS_MAX: u32 = 512;
/// Larger MX values are clamped to this many seconds (UDA 2.0 §1.3.2).
pub const SSDP_MX_SECONDS_MAX: u64 = 5;
/// Bytes of one SSDP header field we read: a USN with a vendor's type fits twice.
pub const SSDP_FIELD_BYTES_MAX: usize = 256;
/// Lifetime of our advertisements in seconds: the minimum of UDA 2.0 (§1.2.2).
pub const SSDP_MAX_AGE_SECONDS: u32 = 1_800;
/// The lifetime of a received advertisement is clamped to this many seconds.
pub const SSDP_MAX_AGE_SECONDS_MAX: u32 = 86_400;
/// Times a set of advertisements or a search is sent: datagrams get lost (UDA 2.0 §1.2.2, §1.3.2).
pub const SSDP_REPEATS: u32 = 3;
/// Interfaces and families on which discovery runs at once.
pub const SSDP_LINKS_MAX: usize = 64;
/// Minimum interval between two hints for the same board.
pub const SSDP_HINT_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Idle boards repeat their search after this, or after one second per discovered board if that is
/// longer.
pub const SSDP_SEARCH_INTERVAL_MIN: Duration = Duration::from_secs(20);
/// Idle boards search at least this often.
pub const SSDP_SEARCH_INTERVAL_MAX: Duration = Duration::from_secs(900);
/// A board whose advertisement expired has this long to respond before it leaves the cache.
pub const SSDP_PROBE_TIME_MAX: Duration = Duration::from_secs(3);
/// Interval for rejoining the multicast groups, because switches expire memberships (RFC 4541).
pub const SSDP_REJOIN_INTERVAL: Duration = Duration::from_secs(180);
/// Devices one standalone search collects.
pub const SSDP_FOUND_MAX: usize = 4_096;

/// Devices whose descriptions one search fetches at the same time.
pub const DESCRIPTION_FETCHES_MAX: usize = 8;
/// Timeout for fetching a device's description.
pub const DESCRIPTION_TIME_MAX: Duration = Duration::from_secs(3);

/// Event subscriptions in total. Each may hold a connection and a few events.
pub const GENA_SUBSCRIPTIONS_MAX: usize = 48;
/// Subscriptions of one host: enough for three control points that watch every service. Three hosts
/// at their limit leave room for a fourth.
pub const GENA_SUBSCRIPTIONS_PER_SOURCE_MAX: usize = 12;
/// Callback URLs stored per subscription; they are tried in order.
pub const GENA_CALLBACKS_MAX: usize = 2;
/// Bytes of a CALLBACK: a URL for each network of the subscriber.
pub const GENA_CALLBACK_BYTES_MAX: usize = 1_024;
/// Minimum duration of a subscription in seconds. Renewing costs more than a shorter one saves.
pub const GENA_SECONDS_MIN: u32 = 30;
/// Maximum duration of a subscription in seconds (UDA 2.0 §4.1.1), so that the slot of a vanished
/// subscriber is freed.
pub const GENA_SECONDS_MAX: u32 = 1_800;
/// Minimum interval between events for one variable (as for moderated variables in UDA 2.0 §4.3).
pub const GENA_EVENT_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// Delay of the initial event, so that the response to the subscription arrives first.
pub const GENA_FIRST_DELAY: Duration = Duration::from_millis(50);
/// Timeout for a subscriber's response to an event (UDA 2.0 §4.3.1).
pub const GENA_DELIVERY_TIME_MAX: Duration = Duration::from_secs(30);
/// Events queued for one subscriber. On overflow the oldest is dropped, which leaves a gap in SEQ.
pub const GENA_QUEUE_MAX: usize = 8;
/// A subscription ends after this many consecutive events reached none of its URLs.
pub const GENA_FAILURES_MAX: u32 = 3;
/// Subscribe, renew and cancel requests that wait for the publisher.
pub const GENA_REQUESTS_MAX: usize = 64;

/// Links to other boards held open at once.
pub const LINKS_MAX: usize = 2 * ROSTER_MAX;
/// Bytes that wait for a link to open or to drain: the blocks of uploads, reads and a handoff.
pub const LINK_QUEUE_BYTES_MAX: usize = 44 * MESSAGE_BYTES_MAX;
/// Bytes of frames read before the other board has authenticated. Its two handshake messages fit
/// many times.
pub const HELLO_BYTES_MAX: usize = 64 * 1_024;
/// Stream events queued for the driver. When the queue is full, streams wait.
pub const STREAM_EVENTS_MAX: usize = 1_024;
/// Discovery hints queued for the driver. Further ones are dropped; discovery repeats them.
pub const HINTS_WAITING_MAX: usize = 256;
/// A link is closed when the peer has accepted none of the sent data for this long. TCP would retry
/// for a quarter of an hour, and no frame may arrive that late. Tombstones are stored for longer
/// than this.
pub const LINK_STALL_TIME_MAX: Duration = Duration::from_secs(20);
/// A link without traffic is closed after this.
pub const LINK_IDLE_MAX: Duration = Duration::from_secs(120);
/// A connection attempt or a hello takes at most this long.
pub const LINK_OPEN_TIME_MAX: Duration = Duration::from_secs(3);
/// Datagram sessions, each created after a valid MAC. Sessions of members are never evicted.
pub const SESSIONS_MAX: usize = 4_096;
/// Size of the replay window: a datagram may be overtaken by this many of its sender's. Older ones
/// are treated as replays.
pub const SEQUENCE_WINDOW: u64 = 1_024;
/// The remaining time of pairing that the API reports while a ring pairs. It does not run out.
pub const PAIRING_TIME: Duration = Duration::from_secs(600);
/// The previous cluster key is accepted for this long, for boards that were offline.
pub const PREVIOUS_KEY_TIME: Duration = Duration::from_secs(24 * 3_600);
/// The previous key is accepted only for this long after a revocation or the end of pairing,
/// because others may hold it.
pub const REVOKED_KEY_TIME: Duration = Duration::from_secs(30);
/// Boards that compute a fingerprint together. Each sends to all others, and nobody compares more
/// boards by eye.
pub const FINGERPRINT_MEMBERS_MAX: usize = 128;
/// Random fingerprint contributions that a board generates before it is rate-limited. Each gives a
/// man in the middle one chance in a million. A ring whose boards are plugged in one by one uses
/// one per board.
pub const FINGERPRINT_DRAWS_MAX: u32 = 32;
/// Interval after which one more contribution is allowed: 176 tries in the first day.
pub const FINGERPRINT_DRAW_TIME: Duration = Duration::from_secs(600);
/// The highest fingerprint round: more than a board can reach in its lifetime.
pub const FINGERPRINT_ROUND_MAX: u32 = 1 << 24;
/// Retry interval after the keyring could not be written.
pub const KEYRING_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Boards whose join requests are remembered.
pub const JOIN_REQUESTS_MAX: usize = 64;
/// Accepted boards that have not connected yet.
pub const ACCEPTED_MAX: usize = 64;
/// Lifetime of a one-time join code.
pub const JOIN_CODE_TIME: Duration = Duration::from_secs(600);
/// Total guesses allowed at a join code, out of 100,000,000. Also the number of boards on which a
/// new board tries a code.
pub const JOIN_CODE_ATTEMPTS: u8 = 5;
/// Time for which an entered code is tried: enough for several hellos with slow boards.
pub const JOIN_CODE_TRIED_MAX: Duration = Duration::from_secs(30);
/// Concurrent links on which a code may be proved. Each lasts as long as a hello may.
pub const JOIN_CODE_LINKS_MAX: usize = 8;
/// Boards remembered as revoked. Beyond this the oldest could return, but only with a leaked key.
pub const REVOKED_MAX: usize = 1_024;
/// Bytes of a keyring's file: three keys and every revoked id.
pub const KEYRING_BYTES_MAX: u64 = 128 * 1_024;
/// Hints remembered for boards that have not been contacted yet.
pub const HINTS_MAX: usize = 2_048;

/// Votes needed to suspect a board (Round's k of n), or a majority of the voters if that is fewer.
/// One board may be wrong about its own network; two that agree seldom are.
pub const SUSPECT_VOTES: usize = 2;
/// Lifetime of a suspicion vote. Among n boards, some probe of a dead board fails every 300 ms,
/// whatever n, so a second vote has twenty chances.
pub const SUSPECT_VOTE_TIME_MAX: Duration = Duration::from_secs(6);
/// Members that receive a suspicion vote directly: those that follow the suspect in id order, so
/// that all votes meet. Gossip carries the outcome to the others.
pub const SUSPECT_FANOUT_MAX: usize = 128;

/// Client operations in progress on one board; more are refused with -32003.
pub const OPERATIONS_MAX: usize = 8_192;
/// Blocks of files that a board reads at the same time. Those of two boards and of a handoff
/// together fit the queue of a link.
pub const OBJECT_BLOCKS_MAX: usize = 6;
/// Blocks of files that a board writes at the same time. One half shares the syncs of a replica
/// while the other half is on its way.
pub const BLOCK_WRITES_MAX: usize = 12;
/// Timeout of a client operation.
pub const OPERATION_TIME_MAX: Duration = Duration::from_secs(5);
/// A replica that has not replied after this is treated as offline for one operation.
pub const COPY_ANSWER_TIME_MAX: Duration = Duration::from_millis(150);
/// Extra time for a replica per KiB of the values in flight. A slow SD card writes 1 MB per second,
/// and there are a few values at a time.
pub const COPY_ANSWER_TIME_PER_KIB: Duration = Duration::from_millis(4);
/// Extra time for an operation per KiB of its value.
pub const OPERATION_TIME_PER_KIB: Duration = Duration::from_millis(16);
/// The largest value for which a hint is written when a replica is online but slow. A larger hint
/// would be slower still, so anti-entropy updates the replica instead.
pub const HINT_FOR_PRESENT_BYTES_MAX: usize = 64 * 1_024;
/// Times a put gets a new timestamp because a replica had a newer version or a different roster.
pub const RESTAMPS_MAX: u32 = 16;
/// Timestamps further ahead of the ring's clock than this are refused.
pub const CLOCK_DRIFT_MAX: Duration = Duration::from_secs(300);
/// Time for which a reading of another board's clock stays valid.
pub const CLOCK_SAMPLE_AGE_MAX: Duration = Duration::from_secs(300);
/// Timeout of the handoff when a board is told to stop.
pub const LEAVE_TIME_MAX: Duration = Duration::from_secs(60);
/// Blocks of 256 cells compared in one message: their digests take a third of a frame at most.
pub const SYNC_BLOCKS_MAX: usize = 48;
/// Boards for which the set of shared cells is cached, at 8 KiB each. Computing a set takes a
/// millisecond.
pub const SHARED_CELLS_KEPT_MAX: usize = 32;
/// Tombstones that a board tracks as confirmed by all boards. Further ones wait until these are
/// collected.
pub const COLLECTED_MAX: usize = 4_096;
/// A tombstone may be collected this long after every board has confirmed it. No older write is in
/// transit by then.
pub const TOMBSTONE_AGE: Duration = Duration::from_secs(600);
/// Hinted writes stored for offline boards. More are refused, and anti-entropy updates the board
/// when it returns.
pub const HINTS_KEPT_MAX: u64 = 65_536;
/// A hinted write older than this is dropped once a write quorum of the replicas has the item.
pub const HINT_AGE_MAX: Duration = Duration::from_secs(3_600);
/// Unconfirmed items of a handoff.
pub const HANDOVER_WINDOW: usize = 64;
/// Unconfirmed bytes of a handoff, or one item if that is larger. A client's write waits behind no
/// more than this.
pub const HANDOVER_WINDOW_BYTES: usize = 128 * 1_024;
/// Handoff rate in bytes per second while clients are served. It is a small share of a LAN, and an
/// SD card sustains it at its slowest.
pub const HANDOVER_BYTES_PER_SECOND: u64 = 512 * 1_024;
/// Burst allowed on top of the handoff rate: small compared with what one commit may hold.
pub const HANDOVER_BURST_BYTES: u64 = 64 * 1_024;
/// The handoff stays throttled for this long after the last client operation.
pub const HANDOVER_CLIENT_TIME: Duration = Duration::from_millis(500);
/// An offline board is removed after this, if a majority of the roster votes for it.
pub const GRACE_TIME: Duration = Duration::from_secs(600);
/// Interval at which votes to remove an offline board are repeated, since some may have been lost.
pub const REMOVAL_VOTE_INTERVAL: Duration = Duration::from_secs(10);
/// Lifetime of a removal vote: three repetitions.
pub const REMOVAL_VOTE_TIME_MAX: Duration = Duration::from_secs(30);

/// Live definitions of the program.
pub const DEFINITIONS_MAX: usize = 256;
/// Names that the program has ever had. A removed name leaves a tombstone so that it does not come
/// back.
pub const DEFINED_NAMES_MAX: usize = 1_024;
/// Bytes of a definition's name. An unnamed route is named after its two ends.
pub const DEFINED_NAME_BYTES_MAX: usize = 256;
/// Bytes of a definition: code of [`CODE_BYTES_MAX`], escaped as JSON.
pub const DEFINITION_BYTES_MAX: usize = 80 * 1_024;
/// Bytes of all definitions. Every board stores them and reads them in one go.
pub const PROGRAM_BYTES_MAX: usize = 512 * 1_024;
/// Changes of the program that wait for an earlier one to finish.
pub const DEFINES_WAITING_MAX: usize = 64;

/// The longest time that the committer waits for more writes to join a group commit.
pub const COMMIT_WAIT_MAX: Duration = Duration::from_millis(5);
/// Writes of one group commit.
pub const COMMIT_WRITES_MAX: usize = 256;
/// Bytes of one group commit, without the blocks that are stored as files.
pub const COMMIT_BYTES_MAX: usize = 64 * 1_024;
/// Free bytes below which puts are refused (or 5 % of the disk, if that is more).
pub const FREE_BYTES_PUT_MIN: u64 = 96 * 1_024 * 1_024;
/// Upper bound of the 5 % that a disk keeps free: 5 % of a terabyte would be wasted.
pub const FREE_BYTES_PUT_SHARE_MAX: u64 = 1_024 * 1_024 * 1_024;
/// Blocks of files are refused this many bytes before other puts are, so that keys, locks and
/// updates keep working when files have filled the disk.
pub const FREE_BYTES_BLOCK_EXTRA: u64 = 256 * 1_024 * 1_024;
/// Free bytes below which removes are refused as well.
pub const FREE_BYTES_REMOVE_MIN: u64 = 32 * 1_024 * 1_024;
/// Bytes of the disk that are reserved and never written. A board that starts on a full disk
/// releases them, so that it can accept removes.
pub const RESERVE_BYTES: u64 = FREE_BYTES_REMOVE_MIN + 16 * 1_024 * 1_024;
/// Free bytes below which an in-memory store accepts no more metadata, the only thing that it
/// holds. The tmpfs of a small board has a few dozen MiB, which other programs share.
pub const FREE_BYTES_MEMORY_MIN: u64 = 2 * 1_024 * 1_024;
/// Free bytes that a tmpfs must have for a board to use it.
pub const MEMORY_DIRECTORY_BYTES_MIN: u64 = 16 * 1_024 * 1_024;
/// Batches, and loads, queued for the store before more are refused. An operation needs a few.
pub const STORE_QUEUE_MAX: usize = 4 * OPERATIONS_MAX;
/// Bytes of batches queued for the store before more are refused, so that a slow disk does not
/// exhaust the board's memory.
pub const STORE_QUEUE_BYTES_MAX: usize = 72 * 1_024 * 1_024;

/// Bytes of the code of a definition.
pub const CODE_BYTES_MAX: usize = 64 * 1_024;
/// Calls that a script may make to its board in one run.
pub const SCRIPT_CALLS_MAX: u32 = 1_000;
/// CPU time of one definition: a tenth of a core. All jobs together have the same budget.
pub const SCRIPT_CPU_PER_MINUTE: Duration = Duration::from_secs(6);
/// Writes of a timer or a trigger per minute, to limit wear of the SD card.
pub const SCRIPT_WRITES_PER_MINUTE: u32 = 60;
/// Timeout of a script that a caller waits for. Other scripts have [`SCRIPT_TIME_MAX`].
pub const SCRIPT_TIME_WAITED_MAX: Duration = Duration::from_secs(5);
/// The maximum duration of a run.
pub const SCRIPT_TIME_MAX: Duration = Duration::from_secs(60);
/// Runs that wait for their turn.
pub const SCRIPTS_WAITING_MAX: usize = 64;
/// Runs stored in the run history.
pub const SCRIPT_RUNS_KEPT_MAX: usize = 256;
/// Bytes of all log lines stored in the run history.
pub const SCRIPT_LOG_BYTES_MAX: usize = 256 * 1_024;
/// Bytes of Round's registry.
pub const REGISTRY_BYTES_MAX: usize = 1_024 * 1_024;

/// Startup problems that are reported. The last one includes a count of the rest.
pub const PROBLEMS_MAX: usize = 32;
/// Problems in one configuration file before the whole file is ignored.
pub const CONFIG_PROBLEMS_MAX: usize = 16;
/// Characters of each part of a problem.
pub const PROBLEM_CHARS_MAX: usize = 400;
/// Bytes read from the problem file that start scripts write.
pub const PROBLEM_FILE_BYTES_MAX: u64 = 64 * 1_024;
