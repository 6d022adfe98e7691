//! Runs the fuzz targets of the council. Their seeds are recorded from a council of four sites.

use std::collections::VecDeque;
use std::path::Path;

use crate::council_target::{
    self as target, Host, LINK, RESTART, SITES, SUBMIT, Stamp, WAIT, seat,
};
use crate::fuzz::run;
use roundel_council::machine::{Progress, Submission, Verify, verify_proof};
use roundel_council::wire::{Action, Proof, Seat, Subject, encode};
use roundel_security::identity::{self, Identity, Signer};

/// Sites whose messages arrive at once, and the input that each has had.
struct Recording {
    hosts: Vec<Host>,
    inputs: Vec<Vec<u8>>,
    /// The site that receives nothing.
    offline: Option<u8>,
}

impl Recording {
    /// Admits all sites, and puts keys while each of two is offline in turn.
    fn new(signer: impl Fn(u8) -> Box<dyn Signer>, verify: Verify) -> Self {
        let seats: Vec<Seat> = (0..SITES).map(|it| seat(it, &*signer(it))).collect();
        let host = |site| Host::new(site, seats[0].clone(), signer(site), verify);
        let mut it = Recording {
            hosts: (0..SITES).map(host).collect(),
            inputs: (0..SITES).map(|site| vec![site]).collect(),
            offline: None,
        };
        for (site, seat) in (0..SITES).zip(&seats).skip(1) {
            it.link(site - 1, site);
            (0..site).for_each(|by| it.submit(by, Action::Move(Subject::Admit(seat.clone()))));
        }
        it.link(0, SITES - 1);
        for (offline, key) in [(3, "a"), (3, "b"), (1, "c"), (1, "a")] {
            let (key, value, expect) = (key.into(), Some((true, b"1"[..].into())), None);
            it.offline = Some(offline);
            it.submit(0, Action::Write { key, value, expect });
            it.offline = None;
            (0..SITES).for_each(|site| it.step(site, WAIT, &[255]));
        }
        it
    }

    fn link(&mut self, one: u8, other: u8) {
        self.step(one, LINK, &[other]);
        self.step(other, LINK, &[one]);
    }

    fn submit(&mut self, site: u8, action: Action) {
        let mut submission = Submission {
            ticket: self.inputs[0].len() as u64,
            action,
            since: None,
        };
        let host = &mut self.hosts[usize::from(site)];
        let Progress::Waiting(since) = host.council.submit(host.now, submission.clone()) else {
            panic!("site {site} has no seat");
        };
        submission.since = Some(since);
        self.step(site, SUBMIT, &encode(&submission));
        // A round whose proposer is offline must time out.
        if self.offline.is_some() {
            (0..2 * SITES).for_each(|site| self.step(site % SITES, WAIT, &[60]));
        }
    }

    /// Runs a step, and delivers all messages that follow from it.
    fn step(&mut self, site: u8, action: u8, arguments: &[u8]) {
        let mut steps = VecDeque::from([(site, action, arguments.to_vec())]);
        while let Some((site, action, arguments)) = steps.pop_front() {
            let [high, low] = (arguments.len() as u16).to_be_bytes();
            self.inputs[usize::from(site)].extend([action, high, low].iter().chain(&arguments));
            for transmit in self.hosts[usize::from(site)].step(action, &arguments) {
                let to = transmit.to.as_bytes()[0] + transmit.to.as_bytes()[1] - site;
                if self.offline != Some(to) {
                    steps.push_back((to, site, transmit.bytes.into()));
                }
            }
        }
    }
}

#[test]
fn council_survives_mutated_and_random_input() {
    let mut recording = Recording::new(|site| Box::new(Stamp(site)), Stamp::VERIFY);
    (0..SITES).for_each(|site| recording.step(site, RESTART, &[]));
    let names = ["founder", "second", "third", "fourth"];
    let inputs: Vec<_> = names.into_iter().zip(recording.inputs).collect();
    for (_, input) in &inputs {
        let height = target::replay(input).council.ledger().map(|it| it.height());
        assert_eq!(height, Some(10), "a seed must pass all checks");
    }
    run("council_machine", target::machine, &inputs, 400);
}

#[test]
fn proof_survives_mutated_and_random_input() {
    // Real signatures are random, so the seed is made only if it is missing.
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/corpus/council_proof/proof");
    let mut text = std::fs::read(path).unwrap_or_default();
    if std::env::var_os("ROUNDEL_RENEW").is_some() && text.is_empty() {
        let keys = Vec::from_iter((0..SITES).map(|_| Identity::generate().unwrap()));
        let signer = |site| Identity::from_pkcs8(&keys[usize::from(site)]).unwrap();
        let recording = Recording::new(|site| Box::new(signer(site)), identity::verify);
        let proof = recording.hosts[0].council.ledger().unwrap().prove("b");
        text = serde_json::to_vec(&proof.unwrap()).unwrap();
    }
    let proof: Proof = serde_json::from_slice(&text).unwrap();
    let signers = verify_proof(&proof, proof.charters.first.hash()).unwrap();
    assert_eq!(signers.seats.len(), usize::from(SITES));
    run(
        "council_proof",
        target::proof,
        &vec![("proof", text)],
        2_000,
    );
}
