//! Real programs on another host keep working when a board or its disk fails.

mod address;
mod home;
mod page;

use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal::{SIGKILL, SIGTERM};

use self::home::{Home, eventually, holder, in_home, wait_until_safe};
use crate::house::shell;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Dead,
    Stopped,
    DiskFailed,
    DiskHung,
}

/// Breaks a board, and runs the programs.
fn suffer(home: &mut Home, at: usize, fault: Fault) {
    let name = format!("{fault:?}, had the address: {}", at == holder(&home.house));
    let start = Instant::now();
    match fault {
        Fault::Dead => home.kill(at),
        Fault::Stopped => home.house.power_off(at, SIGTERM),
        Fault::DiskFailed => home.house.machines[at].disk.turn_read_only(),
        Fault::DiskHung => home.house.machines[at].disk.freeze(),
    }
    let goal_s = match fault {
        Fault::Stopped => 5,
        Fault::Dead | Fault::DiskFailed => 30,
        Fault::DiskHung => 60,
    };
    home.assert_serves(&name, start, goal_s);
    home.run_programs();
}

fn reboot_survivor(home: &mut Home, at: usize) {
    home.kill(at);
    home.start(at);
    home.assert_serves("the survivor rebooted", Instant::now(), 30);
    home.log_in();
    home.run_programs();
}

/// Applies a fault to the board with the ring's address, and then to another one.
fn play(boards: usize, fault: Fault) {
    in_home(boards, |home| {
        for offset in [0, 1] {
            let at = (holder(&home.house) + offset) % boards;
            suffer(home, at, fault);
            reboot_survivor(home, (at + 1) % boards);
            if let Fault::DiskHung = fault {
                let problems = home.house.status((at + 1) % boards)["problems"].to_string();
                assert!(
                    problems.contains(home.house.machines[at].name),
                    "{problems}"
                );
                home.house.machines[at].disk.thaw();
            } else {
                home.house.power_off(at, SIGKILL);
                home.start(at);
            }
            home.assert_reunited();
        }
    });
}

macro_rules! table {
    ($($name:ident: $boards:literal, $fault:ident;)*) => {$(
        #[test]
        #[ignore = "takes minutes: ./tests/run --long"]
        fn $name() {
            play($boards, Fault::$fault);
        }
    )*};
}

table! {
    one_of_two_dies: 2, Dead;
    one_of_two_stops: 2, Stopped;
    disk_of_two_fails: 2, DiskFailed;
    disk_of_two_hangs: 2, DiskHung;
    one_of_three_dies: 3, Dead;
    one_of_three_stops: 3, Stopped;
    disk_of_three_fails: 3, DiskFailed;
    disk_of_three_hangs: 3, DiskHung;
}

#[test]
fn backups_go_on_after_a_death_and_with_one_button_after_a_power_cut() {
    in_home(2, |home| {
        let at = holder(&home.house);
        home.laptop("roundel login").unwrap();
        suffer(home, at, Fault::Dead);
        let program = home.house.machines[at].program.display();
        home.laptop(&format!("'{program}' put lamp on")).unwrap();
        home.start(at);
        home.assert_reunited();
        home.laptop(
            "page presentation/session | jq -e .owner && page presentation/logout --json {}",
        )
        .unwrap();
        home.laptop("page presentation/session | jq -e '.owner | not'")
            .unwrap();

        let add = format!("notify add {}2 --name new --after 4s", home.inbox.url);
        home.house.try_command(1 - at, &add).unwrap();
        (0..2).for_each(|at| home.house.lab.set_cable(at, false));
        (0..2).for_each(|at| home.kill(at));
        home.start(1 - at);
        let alarm = home.inbox.expect_later("problem", "Backups have stopped");
        assert!(alarm.contains("`roundel nodes --carry-on`"), "{alarm}");
        eventually(|| home.laptop("roundel cp ring:photos/$ROUND - | cmp - papers/$ROUND"));
        let (laptop, board) = (
            home.house.laptop().address(),
            home.house.lab.board(1 - at).address(),
        );
        let lookup = format!("client name.py {laptop} attic | grep -F 'roundel.local. {board}'");
        eventually(|| home.laptop(&lookup));
        eventually(|| {
            let refusal = home.laptop("list").unwrap_err();
            refusal.contains("503").then_some(()).ok_or(refusal)
        });
        home.laptop("roundel nodes --carry-on --yes && rm papers/round1")
            .unwrap();
        home.log_in();
        home.run_programs();
        // This board may be out of date, so the off-site copy follows no removal.
        home.aunt.command("cp ring:home.photos/round1 -");
        home.start(at);
        home.assert_reunited();
    });
}

#[test]
#[ignore = "takes minutes: ./tests/run --long"]
fn rolling_restart_fails_no_restic_run() {
    let runs = "for run in $(seq 150); do
            head -c 900000 /dev/urandom >changing && restic backup -q changing || exit
            [ ! -e done ] || { echo $run runs && exit; }
        done; exit 1";
    for boards in [2, 3] {
        in_home(boards, |home| {
            let (laptop, directory) = (home.house.laptop(), home.house.lab.directory());
            let script = home.settings.clone() + runs;
            thread::scope(|scope| {
                let restic = scope.spawn(|| shell(laptop, directory, &script));
                for at in home.house.boards() {
                    home.house.power_off(at, SIGTERM);
                    home.house.lab.set_cable(at, false);
                    thread::sleep(Duration::from_secs(15));
                    home.start(at);
                    wait_until_safe(&home.house);
                }
                home.laptop("touch done").unwrap();
                println!("{}", restic.join().unwrap().unwrap());
            });
            home.assert_reunited();
        });
    }
}
