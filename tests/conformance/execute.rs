//! The typed entry of the service: calls without JSON pass the same rules as JSON-RPC requests.

use std::sync::{Arc, Mutex};

use roundel::base::access::{Access, Caller, Refusal, Scope};
use roundel::base::call::{Call, CallError, Consistency, Reply, Unavailability};
use roundel::base::id::Id;
use roundel::base::item::{Key, Value};
use roundel::base::merge::Mutation;
use roundel::base::program::{
    Author, Authority, Definition, Entry, Kind, Namespace, Program, Slot,
};
use roundel::base::version::{Stamp, Version};
use roundel::service::call::{CallOptions, Channel, Client, Denial, ExecuteError};
use roundel::service::http::caller::Keys;
use roundel::service::quota::Overload;
use roundel::service::relay::{Log, LogRequest};
use tokio::sync::watch;

use crate::fake::{Setup, UnservedBoard, unserved};

const WRITER: Caller = Caller::Token(Scope::Write);

/// A service over a fake board, with a trigger on the prefix `lamp/` and a message log.
struct Fixture {
    alone: UnservedBoard,
    keys: watch::Sender<Arc<Keys>>,
    audit_lines: Arc<Mutex<Vec<String>>>,
}

impl Fixture {
    fn new() -> Self {
        let (keys, receiver) = watch::channel(keys(false));
        let audit_lines = Arc::<Mutex<Vec<String>>>::default();
        let lines = audit_lines.clone();
        let log = Log {
            keeper: Some(Arc::new(move |ask| {
                if let LogRequest::Audit(audit) = ask {
                    lines.lock().unwrap().push(audit.text);
                }
                Box::pin(async { Ok(Vec::new()) })
            })),
        };
        let setup = Setup {
            env: Box::new(|facts| {
                facts.entrance.keys = receiver;
                facts.log = log;
                facts.program = watch::channel(Arc::new(program())).1;
            }),
            ..Setup::default()
        };
        let alone = unserved(setup, "127.0.0.1:1".parse().unwrap());
        Fixture {
            alone,
            keys,
            audit_lines,
        }
    }

    async fn execute(&self, client: &Client, call: Call) -> Result<Reply, ExecuteError> {
        self.alone
            .service
            .execute(client, call, CallOptions::default())
            .await
    }

    /// Takes the calls that have reached the board.
    fn take_calls(&self) -> Vec<Call> {
        std::mem::take(&mut self.alone.board.state().calls)
    }
}

fn keys(is_private: bool) -> Arc<Keys> {
    Arc::new(Keys {
        access: Access::Keyed,
        keyring: None,
        is_private,
        generation: 0,
    })
}

fn program() -> Program {
    let definition = Definition {
        kind: Kind::Trigger,
        author: Author {
            by: Authority::Owner,
            key: [0; 8],
            board: Id::ZERO,
        },
        text: r#"{"name":"lamps","prefix":"lamp/"}"#.into(),
        duty: None,
    };
    let slot = Slot {
        shelf: Namespace::Named,
        name: "lamps".into(),
    };
    let entry = Entry {
        version: Version {
            stamp: Stamp(1),
            node: Id::ZERO,
        },
        definition: Some(definition),
    };
    let mut program = Program::default();
    program.entries.insert(slot, entry);
    program
}

fn client(caller: Caller, channel: Channel) -> Client {
    Client {
        caller,
        address: [192, 0, 2, 7].into(),
        channel,
        connection: None,
    }
}

fn put(key: &str, bytes: usize) -> Call {
    Call::Put {
        key: Key::new(key).unwrap(),
        value: Value::Binary(vec![0xff; bytes].into()),
        consistency: Consistency::Quorum,
        ttl_s: None,
    }
}

/// Reads the request counter. Other tests of this process can raise it too.
fn requests(method: &str, outcome: &str) -> u64 {
    let labels = format!(r#"{{method="{method}",outcome="{outcome}"}} "#);
    let page = roundel::telemetry::render();
    let count = page.lines().find_map(|line| line.split_once(&labels));
    count.map_or(0, |(_, count)| count.parse().unwrap())
}

#[tokio::test]
async fn a_put_is_authorised_counted_and_fires_triggers() {
    let fixture = Fixture::new();
    let (refused_before, done_before) = (requests("put", "error"), requests("put", "ok"));

    let reader = client(Caller::Token(Scope::Read), Channel::Tls);
    let refusal = Refusal::Scope {
        needed: Scope::Write,
        granted: Scope::Read,
    };
    let refused = fixture.execute(&reader, put("lamp/1", 1)).await;
    assert_eq!(refused, Err(Denial::Scope(refusal).into()));
    assert_eq!(fixture.take_calls(), []);
    assert!(requests("put", "error") > refused_before);

    let writer = client(WRITER, Channel::Tls);
    let written = fixture.execute(&writer, put("lamp/1", 1)).await;
    let Ok(Reply::Written { version, .. }) = written else {
        panic!("{written:?}");
    };
    let key = Key::new("lamp/1").unwrap();
    let touched = Call::Touched {
        key,
        version,
        removed: false,
        hops: 0,
    };
    assert_eq!(fixture.take_calls(), [put("lamp/1", 1), touched]);
    assert!(requests("put", "ok") > done_before);
    assert!(fixture.audit_lines.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_mutation_needs_the_scope_write_and_fires_triggers_only_if_it_has_an_effect() {
    let fixture = Fixture::new();
    let (reader, writer) = (
        client(Caller::Token(Scope::Read), Channel::Tls),
        client(WRITER, Channel::Tls),
    );
    let names = || vec!["a".to_owned()];
    let assign = |value, stamp| Mutation::Assign { value, stamp };
    // Each change, and whether the triggers are told that the key was removed.
    for (mutation, expected) in [
        (Mutation::RemoveElements(names()), None),
        (Mutation::AddElements(names()), Some(false)),
        (Mutation::RemoveElements(names()), Some(false)),
        (Mutation::RemoveElements(names()), None),
        (assign(None, Stamp(1)), None),
        (assign(None, Stamp(1_000)), Some(true)),
    ] {
        let call = Call::Mutate {
            key: Key::new("lamp/1").unwrap(),
            mutation,
            consistency: Consistency::Quorum,
        };
        let refused = fixture.execute(&reader, call.clone()).await;
        assert!(matches!(refused, Err(ExecuteError::Denied(_))), "{call:?}");
        assert_eq!(fixture.take_calls(), []);
        fixture.execute(&writer, call.clone()).await.unwrap();
        let touched = match fixture.take_calls().last() {
            Some(Call::Touched { removed, .. }) => Some(*removed),
            _ => None,
        };
        assert_eq!(touched, expected, "{call:?}");
    }
}

#[tokio::test]
async fn only_an_administrator_skips_triggers() {
    let fixture = Fixture::new();
    let options = CallOptions {
        skips_triggers: true,
        ..CallOptions::default()
    };
    let (writer, owner) = (
        client(WRITER, Channel::Tls),
        client(Caller::Owner, Channel::Tls),
    );
    let service = &fixture.alone.service;
    let refused = service.execute(&writer, put("lamp/1", 1), options).await;
    assert_eq!(refused, Err(Denial::SkipsTriggers.into()));
    service
        .execute(&owner, put("lamp/1", 1), options)
        .await
        .unwrap();
    assert_eq!(fixture.take_calls(), [put("lamp/1", 1)]);
}

#[tokio::test]
async fn administrative_calls_are_audited_with_their_outcome() {
    let fixture = Fixture::new();
    let (writer, owner) = (
        client(WRITER, Channel::Tls),
        client(Caller::Owner, Channel::Tls),
    );
    fixture.execute(&writer, Call::Stabilize).await.unwrap_err();
    fixture.execute(&owner, Call::Stabilize).await.unwrap();
    let left = CallError::from(Unavailability::Left);
    fixture.alone.board.state().failure = Some(left.clone());
    assert_eq!(
        fixture.execute(&owner, Call::Stabilize).await,
        Err(left.into())
    );
    assert_eq!(
        *fixture.audit_lines.lock().unwrap(),
        [
            "stabilize_ring by a token: refused (-32002), from 192.0.2.7",
            "stabilize_ring by the owner: done, from 192.0.2.7",
            "stabilize_ring by the owner: failed (-32003), from 192.0.2.7",
        ]
    );
}

#[tokio::test]
async fn a_private_ring_needs_credentials_and_encryption() {
    let fixture = Fixture::new();
    fixture.keys.send_replace(keys(true));
    let stranger = Caller::Stranger { on_link: true };
    for (caller, channel, denial) in [
        (stranger, Channel::Tls, Some(Denial::NeedsCredentials)),
        (Caller::Member, Channel::ClearText, Some(Denial::NeedsTls)),
        (Caller::Member, Channel::Tls, None),
        (Caller::Loopback(Scope::Read), Channel::Local, None),
    ] {
        let result = fixture
            .execute(&client(caller, channel), Call::Fingers)
            .await;
        assert_eq!(result.err(), denial.map(ExecuteError::from));
    }
}

#[tokio::test]
async fn secrets_need_encryption_and_internal_calls_are_refused() {
    let fixture = Fixture::new();
    let member = client(Caller::Member, Channel::ClearText);
    let secret = fixture.execute(&member, Call::MakeCode).await;
    assert_eq!(secret, Err(Denial::Secret("make_join_code").into()));
    let internal = fixture.execute(&member, Call::Pause).await;
    assert_eq!(internal, Err(ExecuteError::Unsupported));
    assert_eq!(fixture.take_calls(), []);
}

#[tokio::test]
async fn a_call_is_charged_to_its_source() {
    const BYTES: usize = 100_000;
    let fixture = Fixture::new();
    let writer = client(WRITER, Channel::Tls);
    let quota = fixture.alone.service.quota();
    let reserve = |_| {
        let mut memory = quota.body(writer.source());
        memory.resize(BYTES).is_ok().then_some(memory)
    };
    let reserved: Vec<_> = (0..10_000).map_while(reserve).collect();
    let refused = fixture.execute(&writer, put("a", BYTES)).await;
    assert_eq!(refused, Err(Overload::Bodies.into()));
    drop(reserved);
    fixture.execute(&writer, put("a", BYTES)).await.unwrap();
}
