//! Rows 75 and 76: the latency of a council's puts, with all four sites and with one offline.
//!
//! The sites are rings of one board each, on a switch that delays every frame. A put needs four
//! trips (change, proposal, prevote, vote) and four strong writes, so their sum is the reference.

use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::switch::FaultPlan;
use roundel_test_support::wait;
use serde_json::{Value, json};

use super::pair::Site;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::file::{POLL, ROUNDEL};
use crate::goal::Goal;
use crate::lan::catch_panic;
use crate::process::START_TIME_MAX;
use crate::row::{Context, Row};

const ONLINE: u32 = 75;
const OFFLINE: u32 = 76;
const NAMES: [&str; 4] = ["ann", "bob", "cem", "dan"];
const REFERENCE: &str = "four trips and four strong writes";
const IN_CIRCLE: &str = "sites paired in a circle";
const MEDIAN: (&str, &str) = ("median of puts", "ms");
const TRIP: (&str, &str) = ("one-way trip", "ms");
const WRITE: (&str, &str) = ("strong write", "ms");
const P99: (&str, &str) = ("p99 of puts with one site offline", "s");
/// The one-way delay, as on the line of the other rows on sites.
const DELAY: Duration = Duration::from_millis(40);
/// The calls of one series. Each site proposes twice.
const CALLS: usize = 8;
/// The puts with a site offline. Every fourth waits for the timeout of its proposal.
const OFFLINE_PUTS: usize = 16;

pub const ROW: Row = Row {
    numbers: &[ONLINE, OFFLINE],
    name: "council: puts of four sites 40 ms apart, one client",
    run,
    goals: &[
        Goal::at_most(ONLINE, MEDIAN.0, 1.5, REFERENCE),
        Goal::compare(ONLINE, MEDIAN.0, REFERENCE).for_system(IN_CIRCLE),
        Goal::within(OFFLINE, P99.0, 5.0),
    ],
};

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    catch_panic(|| {
        let mut lab = Lab::new(crate::ROUNDEL, "council", NAMES.len());
        lab.program = context.binary.clone().into();
        let _switch = lab.switch(FaultPlan {
            seed: 0,
            delay: (DELAY, DELAY),
            reordered_percent: 0,
            lost_percent: 0,
            duplicated_percent: 0,
        });
        let start = |(host, name)| Site::start(&lab, host, name);
        let sites: Result<Vec<_>, _> = NAMES.into_iter().enumerate().map(start).collect();
        let (mut sites, mut figures) = (sites?, Figures::default());
        pair(&sites, &[(0, 1), (1, 2), (2, 3), (0, 3)])?;
        form(&sites)?;
        figures.add(ONLINE, IN_CIRCLE, MEDIAN, median_ms(puts(&sites, CALLS)?));

        pair(&sites, &[(0, 2), (1, 3)])?;
        for site in &sites {
            wait_for(site, |council| {
                let seats = council["sites"].as_array().into_iter().flatten();
                let others = seats.filter(|seat| seat["name"] != council["name"]);
                others.filter(|seat| seat["linked"] == true).count() == NAMES.len() - 1
            })?;
        }
        for _ in context.repetitions() {
            measure_reference(&sites[0], &mut figures)?;
            figures.add(ONLINE, ROUNDEL, MEDIAN, median_ms(puts(&sites, CALLS)?));
        }

        sites[3].node.kill();
        let (_, p99) = wait::median_and_p99(puts(&sites, OFFLINE_PUTS)?);
        figures.add(OFFLINE, ROUNDEL, P99, p99.as_secs_f64());
        Ok(figures.into_vec())
    })
}

/// Has the first site of each pair invite the second, and lets the first call the second.
fn pair(sites: &[Site], pairs: &[(usize, usize)]) -> Result<(), Fault> {
    for &(host, guest) in pairs {
        let reach = sites[host].node.board().address().to_string();
        let invite = json!({"name": NAMES[guest], "reach": reach});
        let invitation = sites[host].call("invite_site", invite)?["invitation"].take();
        let add = json!({"invitation": invitation, "name": NAMES[host]});
        // The inviting board opens its port only after it has answered.
        let add = || sites[guest].call("add_site", add.clone());
        wait::poll(START_TIME_MAX, POLL, add)?;
        sites[guest].call("set_site", json!({"name": NAMES[host], "allow": "read"}))?;
    }
    Ok(())
}

/// Founds the council at the first site. Each further one joins through the site before it.
fn form(sites: &[Site]) -> Result<(), Fault> {
    let id = sites[0].call("found_council", json!({"as": NAMES[0]}))?["id"].take();
    for newcomer in 1..sites.len() {
        let (sponsor, name) = (newcomer - 1, NAMES[newcomer]);
        sites[newcomer].call("join_council", json!({"site": NAMES[sponsor], "id": id}))?;
        wait_for(&sites[sponsor], |council| council["applicants"][0] == name)?;
        let motion = sites[sponsor].call("move_council", json!({"admit": name}))?["motion"].take();
        for member in &sites[..sponsor] {
            wait_for(member, |council| council["motions"][0]["number"] == motion)?;
            member.call("move_council", json!({"agree": motion}))?;
        }
        wait_for(&sites[newcomer], |council| council["name"] == name)?;
    }
    Ok(())
}

fn wait_for(site: &Site, condition: impl Fn(&Value) -> bool) -> Result<(), Fault> {
    wait::poll(START_TIME_MAX, POLL, || {
        match site.call("get_council", json!({}))? {
            council if condition(&council) => Ok(()),
            council => Err(Fault::new(format!("the council does not form: {council}"))),
        }
    })
}

fn measure_reference(site: &Site, figures: &mut Figures) -> Result<(), Fault> {
    let echo = json!({"method": "echo", "params": [1], "dest": format!("@{}", NAMES[1])});
    let trip = median_ms(latencies(site, CALLS, echo)?) / 2.0;
    let put = json!({"method": "put", "params": {"key": "strong/bench", "value": 1}});
    let write = median_ms(latencies(site, CALLS, put)?);
    figures.add(ONLINE, REFERENCE, TRIP, trip);
    figures.add(ONLINE, REFERENCE, WRITE, write);
    figures.add(ONLINE, REFERENCE, MEDIAN, 4.0 * (trip + write));
    Ok(())
}

fn puts(sites: &[Site], count: usize) -> Result<Vec<Duration>, Fault> {
    let put = json!({"method": "put_entry", "params": {"key": "charger", "value": "ann"}});
    latencies(&sites[0], count, put)
}

/// Sends a request `count` times, one after the other.
fn latencies(site: &Site, count: usize, mut request: Value) -> Result<Vec<Duration>, Fault> {
    (request["jsonrpc"], request["id"]) = (json!("2.0"), json!(1));
    let measure = |_| {
        let start = Instant::now();
        match site.post(&request)?.get("error") {
            Some(error) => Err(Fault::new(format!("{}: {error}", request["method"]))),
            None => Ok(start.elapsed()),
        }
    };
    (0..count).map(measure).collect()
}

fn median_ms(latencies: Vec<Duration>) -> f64 {
    wait::median_and_p99(latencies).0.as_secs_f64() * 1e3
}
