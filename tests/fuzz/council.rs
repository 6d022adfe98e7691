//! Fuzz targets for a council: the messages of other sites, and proofs.
//!
//! For the machine a signature is a copy of its key, so that changed messages still pass. The input
//! thus speaks for all other sites at once, and only the machine's robustness can be checked.

use std::time::Duration;

use roundel_base::id::Id;
use roundel_base::site::SiteName;
use roundel_base::time::Time;
use roundel_council::machine::{
    Config, Council, Rows, Submission, Transmit, Verify, Write, verify_proof,
};
use roundel_council::wire::{Charter, Message, Proof, SEATS_MAX, SNAPSHOT_BYTES_MAX, Seat, decode};
use roundel_security::identity::Signer;

/// The sites to which a machine can have links.
pub const SITES: u8 = 4;

/// The actions of a step. Lower numbers are a message from that site.
pub const LINK: u8 = SITES;
pub const SUBMIT: u8 = SITES + 1;
pub const WAIT: u8 = SITES + 2;
pub const RESTART: u8 = SITES + 3;
/// Added to an action, leaves the next write in progress.
const SLOW: u8 = 0x80;

/// A key whose signature is the key itself.
pub struct Stamp(pub u8);

impl Stamp {
    pub const VERIFY: Verify = |key, _, signature| key == signature;
}

impl Signer for Stamp {
    fn id(&self) -> Id {
        Id::of(self.public_key())
    }

    fn public_key(&self) -> &[u8] {
        std::slice::from_ref(&self.0)
    }

    fn sign(&self, _: &[u8]) -> Vec<u8> {
        vec![self.0]
    }
}

/// Returns the seat of a site.
pub fn seat(site: u8, signer: &dyn Signer) -> Seat {
    Seat {
        name: SiteName::new(&site.to_string()).unwrap(),
        keys: vec![signer.public_key().into()],
    }
}

/// Returns the id of the pairing between two sites. Its first two bytes are their numbers.
fn pairing(one: u8, other: u8) -> Id {
    let mut bytes = [0; Id::BYTES];
    (bytes[0], bytes[1]) = (one.min(other), one.max(other));
    Id::from_bytes(bytes)
}

/// The machine of one site with its store. Site 0 has founded the council.
pub struct Host {
    pub council: Council,
    pub now: Time,
    site: u8,
    id: Id,
    rows: Rows,
    write: Option<Write>,
}

impl Host {
    pub fn new(site: u8, founder: Seat, signer: Box<dyn Signer>, verify: Verify) -> Self {
        let (previous, seats) = (Id::ZERO, vec![founder]);
        let first = Charter { previous, seats };
        let id = first.hash();
        let write = match site {
            0 => Write::found(first, Id::ZERO),
            _ => Write::join(Id::ZERO),
        };
        let rows = write.transactions(usize::MAX).remove(0);
        Host {
            council: Council::new(Time::ZERO, config(id, signer, verify), &rows),
            site,
            id,
            now: Time::ZERO,
            rows,
            write: None,
        }
    }

    /// Runs one step, and returns the messages that follow from it.
    pub fn step(&mut self, action: u8, arguments: &[u8]) -> Vec<Transmit> {
        let (now, council) = (self.now, &mut self.council);
        let number = arguments.first().copied().unwrap_or(0);
        match action % 8 {
            LINK => council.handle_link(now, pairing(self.site, number % SITES), number < 128),
            SUBMIT => {
                if let Some(it) = decode::<Submission>(arguments).filter(|it| it.action.is_valid())
                {
                    council.submit(now, it);
                }
            }
            WAIT => {
                self.now = now + Duration::from_millis(u64::from(number).pow(2));
                council.handle_timeout(self.now);
                let is_later = council.poll_timeout().is_none_or(|at| at > self.now);
                assert!(is_later, "the driver would spin");
            }
            RESTART => self.restart(number),
            from => council.handle_message(now, pairing(self.site, from), arguments),
        }
        self.write = self.write.take().or_else(|| self.council.poll_store());
        while let Some(write) = self.write.take_if(|_| action < SLOW) {
            self.rows
                .extend(write.transactions(1).into_iter().flatten());
            self.rows.retain(|_, value| value.is_some());
            self.council.handle_stored(self.now);
            self.write = self.council.poll_store();
        }
        std::iter::from_fn(|| self.council.poll_transmit()).collect()
    }

    fn restart(&mut self, number: u8) {
        let config = config(self.id, Box::new(Stamp(self.site)), Stamp::VERIFY);
        let old = std::mem::replace(
            &mut self.council,
            Council::new(self.now, config, &self.rows),
        );
        assert!(self.council.ledger() == old.ledger(), "the rows differ");
        self.write = None;
        if number % 2 == 1 {
            self.council.resume(self.now);
        }
    }
}

fn config(council: Id, signer: Box<dyn Signer>, verify: Verify) -> Config {
    Config {
        council,
        epoch: Id::ZERO,
        keys: vec![signer.public_key().into()],
        signer,
        verify,
    }
}

/// A machine. The input is its site's number and a list of steps: an action, a length as u16, and
/// that many bytes of arguments. It must stay within its memory, send only valid messages, and be
/// able to load what it stores.
pub fn machine(bytes: &[u8]) {
    replay(bytes);
}

/// Runs the input of [`machine`], and returns the result.
pub fn replay(bytes: &[u8]) -> Host {
    let (site, mut bytes) = (bytes.split_first()).map_or((0, bytes), |it| (it.0 % SITES, it.1));
    let mut host = Host::new(
        site,
        seat(0, &Stamp(0)),
        Box::new(Stamp(site)),
        Stamp::VERIFY,
    );
    while let [action, high, low, rest @ ..] = bytes {
        let length = usize::from(u16::from_be_bytes([*high, *low]));
        let (arguments, later) = rest.split_at(length.min(rest.len()));
        for transmit in host.step(*action, arguments) {
            assert!(Message::decode(&transmit.bytes).is_ok());
        }
        // Two heights, each with four rounds of three steps, and two statements of each seat.
        let (statements, snapshot_bytes) = host.council.usage();
        assert!(statements <= 2 * 4 * 3 * 2 * SEATS_MAX);
        assert!(snapshot_bytes <= usize::from(SITES) * SNAPSHOT_BYTES_MAX);
        bytes = later;
    }
    let _report = (host.council.members(), host.council.problems(host.now));
    host
}

/// A proof in JSON, with real signatures.
pub fn proof(bytes: &[u8]) {
    if let Ok(proof) = serde_json::from_slice::<Proof>(bytes) {
        let text = serde_json::to_vec(&proof).unwrap();
        assert_eq!(serde_json::from_slice::<Proof>(&text).unwrap(), proof);
        if let Ok(signers) = verify_proof(&proof, proof.charters.first.hash()) {
            assert_eq!(signers.hash(), proof.block.charter);
            assert!(verify_proof(&proof, Id::ZERO).is_err());
        }
    }
}
