//! The program workload: under random faults, the owner defines and removes methods at any running
//! board. All boards must end with the same program, and no removed definition may return.

use std::time::Duration;

use roundel_base::call::{Call, Reply};
use roundel_base::program::{Author, Authority, Definition, Kind, Namespace, Slot};
use roundel_base::time::Time;

use crate::campaign::{Outcome, end_faults, run_workload, wait};
use crate::fault::Faults;
use crate::mutant::Mutant;
use crate::rng::SimRng;
use crate::world::{SimEvent, World};

const NAMES: usize = 12;
/// Time at which the faults end.
const NEMESIS_UNTIL: Time = Time(150 * 1_000_000);
/// Time that the owner waits for a reply.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Pause between two changes.
const PAUSE: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(4));
/// Time allowed from the end of the faults until all programs are equal.
const EQUAL_WITHIN: Duration = Duration::from_secs(90);

/// The owner's expectation for one name.
#[derive(Clone, Copy)]
struct Expected {
    /// The last definition, or `None` if the name was never defined or was removed.
    text: Option<u64>,
    /// Every change was acknowledged, and was made at a board that knew the previous one.
    is_certain: bool,
}

/// Runs one seed.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = Faults::draw(&mut SimRng::new(seed.rotate_left(32)));
    // A definition stored on only one SD card would be lost with it.
    faults.weights.damage = 0;
    run_workload(seed, faults, mutant, verbose, workload)
}

fn workload(world: &mut World) {
    let mut names = [Expected {
        text: None,
        is_certain: true,
    }; NAMES];
    world.start_all();
    world.run_until(Time(8_000_000));
    world.nemesis_on = true;
    world.schedule(Duration::ZERO, SimEvent::Nemesis);
    for number in 0.. {
        let pause = world.rng.duration(PAUSE);
        world.run_for(pause);
        if world.now >= NEMESIS_UNTIL {
            break;
        }
        change(world, &mut names, number);
    }
    end_faults(world);
    // Boards are asked to rejoin at whole seconds.
    world.run_until(Time(world.now.0.next_multiple_of(1_000_000)));
    let until = Time(world.now.0 + EQUAL_WITHIN.as_micros() as u64);
    wait(world, until, |world| {
        if world.now.0.is_multiple_of(1_000_000) {
            // A board that has left receives no program.
            world.rejoin();
        }
        check_programs_equal(world)
    });
    for (index, expected) in names.iter().enumerate() {
        let actual = definition_at(world, 0, index);
        assert!(
            !expected.is_certain || actual == expected.text,
            "n{index} is {actual:?} and should be {:?}",
            expected.text
        );
    }
}

fn change(world: &mut World, names: &mut [Expected; NAMES], number: u64) {
    let up = world.up();
    let Some(node) = world.rng.pick(&up) else {
        return;
    };
    let index = world.rng.below(NAMES);
    let before = names[index];
    let is_known = definition_at(world, node, index) == before.text;
    let text = (before.text.is_none() || world.rng.below(2) == 0).then_some(number);
    let slot = Slot {
        shelf: Namespace::Named,
        name: format!("n{index}"),
    };
    let definition = text.map(|text| Definition {
        kind: Kind::Method,
        author: Author {
            by: Authority::Key,
            key: [0; 8],
            board: world.nodes[node].card.id(),
        },
        text: text.to_string(),
        duty: None,
    });
    world.log(|| format!("the owner makes n{index} {text:?} at {node}"));
    let answer = world.request(
        node,
        Call::Define(vec![(slot, definition)]),
        REQUEST_TIMEOUT,
    );
    let is_done = matches!(answer, Some(Ok(Reply::Done)));
    names[index] = Expected {
        text,
        is_certain: before.is_certain && is_known && is_done,
    };
}

/// The definition of a name at a board.
fn definition_at(world: &World, node: usize, index: usize) -> Option<u64> {
    let running = world.nodes[node].running.as_ref()?;
    let name = format!("n{index}");
    let (definition, _) = running.program.get(Namespace::Named, &name)?;
    definition.text.parse().ok()
}

fn check_programs_equal(world: &mut World) -> Result<(), String> {
    let running = world.nodes.iter().filter_map(|node| node.running.as_ref());
    let mut programs = running.map(|running| &running.program.entries);
    let first = programs.next().ok_or("nobody runs")?;
    match programs.all(|other| other == first) {
        true => Ok(()),
        false => Err("the boards have different programs".into()),
    }
}
