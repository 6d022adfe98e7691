//! Turns a network probe into findings about interfaces, multicast, routes, port 1900 and the
//! firewall.
//!
//! The functions do no I/O. Anything that the probe could not observe is left out.

use super::Finding;
use roundel_base::text::counted;
use roundel_runtime::probe::{DiscoveryReport, Firewall, InterfaceReport, LinkReport, PortHolder};

/// The maximum number of names listed in one finding.
const NAMES_MAX: usize = 4;
/// The process name of roundel itself.
const OWN_PROGRAM: &str = "roundel";

/// Returns all findings for a report. `named` holds the interfaces that the user requested.
pub(super) fn findings(report: &DiscoveryReport, named: &[String]) -> Vec<Finding> {
    let mut findings = check_named(report, named);
    let chosen = || report.interfaces.iter().filter(|one| one.chosen);
    findings.extend(chosen().flat_map(check_interface));
    if chosen().next().is_none() && findings.is_empty() {
        findings.push(nothing_chosen(report));
    }
    if let Some(finding) = check_route(report, named) {
        findings.push(finding);
    }
    let is_blocked = chosen().any(|one| one.links.iter().any(|it| it.error.is_some()));
    findings.extend(check_port(&report.port_holders, is_blocked));
    findings.extend(check_firewall(&report.firewall));
    findings
}

/// Reports requested interfaces that are missing or down.
fn check_named(report: &DiscoveryReport, named: &[String]) -> Vec<Finding> {
    let of = |name: &str| {
        report
            .interfaces
            .iter()
            .find(|one| one.interface.name == name)
    };
    let finding = |name: &String| match of(name) {
        None => Some(Finding::bad(
            format!("there is no interface {name}"),
            "run `ip link` to list the interfaces",
        )),
        Some(one) if !one.chosen => Some(Finding::bad(
            format!("{name} is down"),
            format!("bring it up with `ip link set {name} up`"),
        )),
        Some(_) => None,
    };
    named.iter().filter_map(finding).collect()
}

fn nothing_chosen(report: &DiscoveryReport) -> Finding {
    let names = report
        .interfaces
        .iter()
        .map(|one| one.interface.name.clone());
    Finding::bad(
        format!(
            "no LAN interface is up (interfaces found: {})",
            format_list(names.collect())
        ),
        "plug in the cable, connect to Wi-Fi, or choose an interface with --interface",
    )
}

fn check_interface(report: &InterfaceReport) -> Vec<Finding> {
    let interface = &report.interface;
    let name = &interface.name;
    if !interface.running {
        return vec![Finding::bad(
            format!("{name} has no link"),
            "plug in the cable or connect to Wi-Fi",
        )];
    }
    if !interface.multicast && !interface.loopback {
        return vec![Finding::bad(
            format!("multicast is disabled on {name}"),
            format!("enable it with `ip link set {name} multicast on`"),
        )];
    }
    if report.links.is_empty() {
        return vec![Finding::bad(
            format!("{name} is up but has no address"),
            "wait for the router to assign one, or check this board's DHCP client",
        )];
    }
    report.links.iter().map(|at| check_link(name, at)).collect()
}

fn check_link(name: &str, link: &LinkReport) -> Finding {
    let at = format!("{name} ({})", link.address);
    if let Some(error) = &link.error {
        return Finding::bad(
            format!("SSDP cannot be used on {at}: {error}"),
            "another program may have exclusive use of UDP port 1900; stop it or configure it to \
             share the port",
        );
    }
    if !link.loops_back {
        return Finding::bad(
            format!("this board does not receive its own multicast on {at}"),
            "a firewall on this board is probably dropping it; allow UDP port 1900 in and out",
        );
    }
    match (link.heard.len(), link.answered.len()) {
        (0, 0) => Finding::odd(
            format!("no other device announced itself or answered a search on {at}"),
            "if other boards are running, a switch or access point is blocking multicast; check \
             its settings for IGMP snooping, client (AP) isolation and guest networks",
        ),
        // Announcements are minutes apart, so receiving none proves nothing.
        (0, answered) => Finding::good(format!("{} on {at}", describe_replies(answered))),
        (heard, answered) => Finding::good(format!(
            "multicast works on {at}: {} announced, {}",
            counted(heard, "device"),
            describe_replies(answered)
        )),
    }
}

fn describe_replies(count: usize) -> String {
    format!("{} answered a search", counted(count, "device"))
}

/// Reports the interface that multicast is routed through, if none was named. A missing route is
/// not a problem.
fn check_route(report: &DiscoveryReport, named: &[String]) -> Option<Finding> {
    if !named.is_empty() {
        return None;
    }
    let address = report.primary_address?;
    let has = |one: &&InterfaceReport| {
        let mut addresses = one.interface.addresses.iter();
        addresses.any(|prefix| prefix.address == address)
    };
    let by = report.interfaces.iter().find(has);
    match by {
        Some(one) if !one.chosen => Some(Finding::odd(
            format!(
                "multicast is routed through {}, which does not look like a LAN interface",
                one.interface.name
            ),
            format!(
                "if it is your LAN, select it with `roundel run --interface {}`",
                one.interface.name
            ),
        )),
        Some(one) => Some(Finding::good(format!(
            "multicast is routed through {}",
            one.interface.name
        ))),
        None => None,
    }
}

/// Reports other programs on port 1900. Sharing that port is common, unless SSDP `is_blocked`.
fn check_port(holders: &[PortHolder], is_blocked: bool) -> Option<Finding> {
    let others = holders
        .iter()
        .filter(|holder| holder.program.as_deref() != Some(OWN_PROGRAM));
    let mut names: Vec<String> = others
        .map(|holder| match &holder.program {
            Some(program) => program.clone(),
            None => format!("a program of user {}", holder.uid),
        })
        .collect();
    names.sort();
    names.dedup();
    if names.is_empty() {
        return None;
    }
    if is_blocked {
        return Some(Finding::bad(
            format!("port 1900 is held by {}", format_list(names)),
            "stop that program, or configure it to share the port",
        ));
    }
    Some(Finding::odd(
        format!("port 1900 is shared with {}", format_list(names)),
        "this is normally harmless; if boards cannot find each other, stop these programs and try \
         again",
    ))
}

fn check_firewall(firewall: &Firewall) -> Vec<Finding> {
    let next = "make sure that the firewall allows UDP port 1900, and the board's port (38400 by \
        default) for both TCP and UDP";
    let mut findings = Vec::new();
    if !firewall.iptables.is_empty() {
        let tables = format_list(firewall.iptables.clone());
        findings.push(Finding::odd(format!("iptables is in use ({tables})"), next));
    }
    match &firewall.nft_drops {
        Some(rules) if !rules.is_empty() => {
            let found = format!(
                "the firewall has rules that drop packets: {}",
                format_list(rules.clone())
            );
            findings.push(Finding::odd(found, next));
        }
        Some(_) if firewall.iptables.is_empty() => {
            findings.push(Finding::good("no firewall rule drops packets"));
        }
        _ => {}
    }
    findings
}

/// Joins the first few names, and indicates if there are more.
fn format_list(mut names: Vec<String>) -> String {
    let more = names.len() > NAMES_MAX;
    names.truncate(NAMES_MAX);
    let list = names.join(", ");
    match (more, list.is_empty()) {
        (true, _) => format!("{list}, and more"),
        (false, true) => "none".to_owned(),
        (false, false) => list,
    }
}

/// Returns the finding for a probe that failed altogether.
pub(super) fn probe_failed(error: &std::io::Error) -> Finding {
    Finding::bad(
        format!("cannot list the network interfaces: {error}"),
        "run the command again as root",
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::IpAddr;

    use super::*;
    use crate::doctor::Level;
    use roundel_proto::ssdp::link::Prefix;
    use roundel_runtime::interface::Interface;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));

    fn link_report() -> LinkReport {
        let other = IpAddr::from([10, 0, 0, 2]);
        LinkReport {
            address: ADDRESS,
            error: None,
            loops_back: true,
            heard: BTreeMap::from([(other, 2)]),
            answered: BTreeMap::from([(other, 1)]),
        }
    }

    fn interface_report(name: &str) -> InterfaceReport {
        InterfaceReport {
            interface: Interface {
                index: 2,
                name: name.to_owned(),
                up: true,
                running: true,
                multicast: true,
                loopback: false,
                addresses: vec![Prefix {
                    address: ADDRESS,
                    bits: 24,
                }],
            },
            chosen: true,
            links: vec![link_report()],
        }
    }

    fn report(interfaces: Vec<InterfaceReport>) -> DiscoveryReport {
        DiscoveryReport {
            interfaces,
            routes: Vec::new(),
            primary_address: Some(ADDRESS),
            port_holders: Vec::new(),
            firewall: Firewall {
                iptables: Vec::new(),
                nft_drops: Some(Vec::new()),
            },
        }
    }

    /// Returns the level and the text of the first finding.
    fn first(report: &DiscoveryReport, named: &[&str]) -> (Level, String) {
        let named: Vec<String> = named.iter().map(|name| (*name).to_owned()).collect();
        let finding = findings(report, &named).remove(0);
        assert_eq!(finding.next.is_none(), finding.level == Level::Good);
        (finding.level, finding.found)
    }

    fn first_with(change: impl FnOnce(&mut InterfaceReport)) -> (Level, String) {
        let mut one = interface_report("eth0");
        change(&mut one);
        first(&report(vec![one]), &[])
    }

    #[test]
    fn healthy_network_has_only_good_findings() {
        let all = findings(&report(vec![interface_report("eth0")]), &[]);
        assert!(
            all.iter().all(|finding| finding.level == Level::Good),
            "{all:?}"
        );
        assert!(
            all[0].found.contains("multicast works on eth0 (10.0.0.1)"),
            "{all:?}"
        );
    }

    #[test]
    fn interface_problems_are_named() {
        let (level, found) = first_with(|one| one.interface.running = false);
        assert_eq!((level, found.as_str()), (Level::Bad, "eth0 has no link"));
        let (level, found) = first_with(|one| one.interface.multicast = false);
        assert_eq!(
            (level, found.as_str()),
            (Level::Bad, "multicast is disabled on eth0")
        );
        let (level, found) = first_with(|one| one.links.clear());
        assert_eq!(
            (level, found.as_str()),
            (Level::Bad, "eth0 is up but has no address")
        );
        let (level, found) = first_with(|one| one.links[0].error = Some("in use".to_owned()));
        assert!(level == Level::Bad && found.contains("in use"), "{found}");
        let (level, found) = first_with(|one| one.links[0].loops_back = false);
        assert!(
            level == Level::Bad && found.contains("does not receive its own"),
            "{found}"
        );
    }

    #[test]
    fn missing_announcements_are_fine_if_devices_reply() {
        let (level, found) = first_with(|one| one.links[0].heard.clear());
        let all_well = level == Level::Good && found.contains("1 device answered");
        assert!(all_well, "{found}");
        let (level, found) = first_with(|one| {
            one.links[0].heard.clear();
            one.links[0].answered.clear();
        });
        assert!(
            level == Level::Odd && found.contains("no other device"),
            "{found}"
        );
    }

    #[test]
    fn missing_and_unchosen_interfaces_are_named() {
        let (level, found) = first(&report(vec![interface_report("eth0")]), &["eth1"]);
        assert_eq!(
            (level, found.as_str()),
            (Level::Bad, "there is no interface eth1")
        );
        let mut down = interface_report("eth0");
        down.chosen = false;
        let (level, found) = first(&report(vec![down.clone()]), &["eth0"]);
        assert_eq!((level, found.as_str()), (Level::Bad, "eth0 is down"));
        let (level, found) = first(&report(vec![down]), &[]);
        assert!(
            level == Level::Bad && found.contains("interfaces found: eth0"),
            "{found}"
        );
    }

    #[test]
    fn other_port_users_and_firewall_rules_are_listed() {
        let holder = |program: Option<&str>| PortHolder {
            address: [0, 0, 0, 0].into(),
            uid: 7,
            program: program.map(str::to_owned),
        };
        assert!(check_port(&[holder(Some("roundel"))], false).is_none());
        let held = check_port(&[holder(Some("minidlnad"))], true).unwrap();
        assert!(held.level == Level::Bad && held.found.ends_with("held by minidlnad"));
        let found = check_port(&[holder(Some("minidlnad")), holder(None)], false)
            .unwrap()
            .found;
        assert!(found.contains("a program of user 7, minidlnad"), "{found}");
        let rules = Firewall {
            iptables: vec!["filter".to_owned()],
            nft_drops: Some(vec!["policy drop;".to_owned(); 9]),
        };
        let found = check_firewall(&rules);
        assert_eq!(found.len(), 2);
        assert!(
            found[1].found.ends_with("policy drop;, and more"),
            "{found:?}"
        );
    }
}
