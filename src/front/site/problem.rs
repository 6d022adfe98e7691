//! The problems of sites and of their copies, with their remedies.
//!
//! Anybody on the LAN may read `status`, so they name no file or address.

use roundel_base::health::{Action, Alert, AlertKind, Subject, Wording, sentences};
use roundel_base::site::{CopyProblem, KEYS_MAX, OBJECTS_MAX, Share, SiteName};
use roundel_base::text::counted;
use roundel_base::time::WallTime;
use roundel_offsite::Name;

use super::definition::SiteCopy;
use crate::machine::copy::HOLD_DAYS;

const SEE_SITES: &str = "Open Sites on the web page to see why.";

/// A problem with one site.
#[derive(Clone, Debug)]
pub enum SiteProblem {
    /// There is no link. The sentences say what to check for its kind of route.
    Unlinked(String),
    Stalled {
        is_inbound: bool,
    },
    /// The site has noticed a large change of this share, after this time.
    Changed(Share, u64),
    /// Neither a sheet nor the owner's password would open the encrypted copy.
    NoKey,
    /// The site can read the copy of this ring. Encryption waits for its update, or for the owner.
    Readable {
        waits_for_keeper: bool,
    },
    /// Some parts of this ring are not copied until the site can store them encrypted.
    Waiting,
    /// A copy has an obstacle, or has not been complete for days.
    Copy {
        copy: CopyName,
        /// The obstacle, and the sentences that describe it.
        obstacle: Option<(CopyProblem, String)>,
        /// The time at which the copy was last complete.
        whole_ms: Option<u64>,
        /// It only waits for a large change to be accepted.
        is_held: bool,
    },
}

/// Identifies a copy between this ring and a site.
#[derive(Clone, Debug)]
pub enum CopyName {
    /// This ring keeps it, under this id.
    Kept(String),
    /// This ring restores it, under this id.
    Restore(String),
    /// The site keeps it.
    Remote(Share),
}

impl CopyName {
    /// Returns the end of a problem's key, and the subject of its headline.
    fn describe(&self, site: &SiteName) -> (String, String) {
        match self {
            CopyName::Kept(id) => (id.clone(), format!("A copy of site {site}'s data")),
            CopyName::Restore(id) => (id.clone(), format!("A restore from site {site}")),
            CopyName::Remote(share) if share.is_reserved() => (
                "ring".to_owned(),
                format!("The copy of this ring at site {site}"),
            ),
            CopyName::Remote(share @ Share::Bucket(bucket)) => (
                share.to_string(),
                format!("The copy of the folder {bucket} at site {site}"),
            ),
            CopyName::Remote(share) => (
                share.to_string(),
                format!("The copy of this ring's keys at site {site}"),
            ),
        }
    }
}

impl SiteProblem {
    // Long function: one arm for each problem.
    pub fn describe(&self, site: &SiteName) -> Alert {
        let alert = |code, suffix: &str, wording| {
            Alert::new(
                code,
                AlertKind::Site,
                format!("site {site}{suffix}"),
                wording,
            )
            .about(Subject::Site(site.to_string()))
            .with(Action::ShowSites)
        };
        match self {
            SiteProblem::Unlinked(remedy) => {
                let advice = "Ask its owner whether its boards are on, online and up to date.";
                alert(
                    "site_unlinked",
                    "",
                    Wording::new(format!("Site {site} has no link"), advice, remedy),
                )
            }
            SiteProblem::Stalled { is_inbound } => {
                let direction = if *is_inbound { "from" } else { "to" };
                let wording = Wording::new(
                    format!(
                        "Copying {direction} site {site} has made no progress for half an hour"
                    ),
                    "Check the internet connection of both homes.",
                    "See Sites on the web page, or `roundel site list`.",
                );
                alert(
                    "site_stalled",
                    if *is_inbound { " from" } else { " to" },
                    wording,
                )
            }
            SiteProblem::NoKey => {
                let wording = Wording::new(
                    format!("After a fire, you could not open the copy at site {site}"),
                    "Print its recovery sheet under Sites on the web page, and keep it away \
                     from home.",
                    format!("`roundel site sheet {site}` shows the sheet too."),
                );
                alert("site_copy_key", " key", wording)
            }
            SiteProblem::Readable { waits_for_keeper } => {
                let advice = match waits_for_keeper {
                    true => format!("Ask the owner of site {site} to update the boards there."),
                    false => {
                        "Print the recovery sheet under Sites on the web page, or log in again."
                            .to_owned()
                    }
                };
                let headline = format!("Site {site} can read its copy of this ring");
                let details = "The copy is then encrypted by itself.";
                alert(
                    "site_copy_readable",
                    " readable",
                    Wording::new(headline, advice, details),
                )
            }
            SiteProblem::Waiting => {
                let wording = Wording::new(
                    format!("Some of this ring is not copied to site {site}"),
                    format!("Ask the owner of site {site} to update the boards there."),
                    "Its release cannot keep an encrypted copy, so new buckets wait.",
                );
                alert("site_copy_waiting", " waiting", wording)
            }
            SiteProblem::Changed(share, time_ms) => alert(
                "site_copy_changed",
                &format!("/{share} changed"),
                changed(site, *time_ms),
            ),
            SiteProblem::Copy {
                copy,
                obstacle,
                whole_ms,
                is_held,
            } => {
                let (suffix, name) = copy.describe(site);
                let is_ring = ["ring", "*"].contains(&suffix.as_str());
                let since = match whole_ms {
                    Some(at) => format!("was last complete on {:.10}", WallTime(*at).to_string()),
                    None if is_ring => "lacks a first complete copy of a part".to_owned(),
                    None => "has never been complete".to_owned(),
                };
                let advice = |it| advice(it, site, matches!(copy, CopyName::Remote(_)));
                let mut suffix = format!("/{suffix}");
                let (code, wording) = match obstacle {
                    Some((it @ CopyProblem::OtherRing, text)) => {
                        let headline = match copy {
                            CopyName::Remote(_) => {
                                format!("Site {site} keeps a copy of your earlier ring")
                            }
                            _ => format!("{name} waits to be restored"),
                        };
                        let wording =
                            Wording::new(headline, advice(it), format!("{text} It {since}."));
                        ("site_copy_earlier", wording)
                    }
                    Some((it, text)) if *is_held => (
                        "site_copy_held",
                        Wording::new(format!("{name} is held"), advice(it), text),
                    ),
                    Some((it, text)) => (
                        "site_copy_incomplete",
                        Wording::new(
                            format!("{name} is incomplete"),
                            advice(it),
                            format!("{text} It {since}."),
                        ),
                    ),
                    None => (
                        "site_copy_outdated",
                        Wording::new(
                            format!("{name} {since}"),
                            SEE_SITES,
                            "`roundel site list` shows that too.",
                        ),
                    ),
                };
                // A whole ring can have a hold and another problem at once.
                if *is_held && is_ring {
                    suffix += " held";
                }
                let alert = alert(code, &suffix, wording);
                match copy {
                    CopyName::Remote(Share::Bucket(bucket)) => {
                        alert.about(Subject::Bucket(bucket.to_string()))
                    }
                    _ => alert,
                }
            }
        }
    }
}

/// Returns the next step for a copy that this ring keeps, or that the site does (`is_remote`).
fn advice(problem: &CopyProblem, site: &SiteName, is_remote: bool) -> String {
    let lacks_room = matches!(problem, CopyProblem::LimitReached | CopyProblem::DiskFull)
        || matches!(problem, CopyProblem::TooLarge(_));
    match (problem, is_remote) {
        (_, true) if lacks_room => format!("Ask the owner of site {site} for more room."),
        (CopyProblem::DiskFull, false) => "Remove files, or add a larger disk.".to_owned(),
        (_, false) if lacks_room => "Give it more room under Sites on the web page.".to_owned(),
        (CopyProblem::Held(_), true) => {
            "Check whether you meant to change so many files.".to_owned()
        }
        (CopyProblem::Held(_), false) => {
            format!("Ask the owner of site {site} whether that much was meant to change.")
        }
        (CopyProblem::OtherRing, true) => {
            "Restore your files from it under Sites on the web page.".to_owned()
        }
        (CopyProblem::OtherRing, false) => {
            format!("Wait until the owner of site {site} has restored the data.")
        }
        (CopyProblem::NotShared, true) => "Share it again under Sites on the web page.".to_owned(),
        _ => SEE_SITES.to_owned(),
    }
}

fn changed(site: &SiteName, time_ms: u64) -> Wording {
    Wording::new(
        format!(
            "Site {site} reports that much of its copy of this ring's data was replaced or removed"
        ),
        "Check whether you meant to change so many files.",
        sentences([
            format!(
                "If you did not mean that, run `roundel site restore {site} SHARE --to BUCKET \
                 --as-of {}`, with the shared bucket and a new one.",
                roundel_service::file::exact_time(time_ms)
            ),
            format!(
                "Ask the owner of site {site} to dismiss the warning once you have all your files."
            ),
        ]),
    )
}

/// Describes the problem of a copy that this ring makes, with the remedy.
pub(super) fn own_problem(problem: &CopyProblem, copy: &SiteCopy, is_detailed: bool) -> String {
    let (site, share) = (&copy.site, copy.origin.share().to_string());
    // The other site chose this name, and the owner may paste the command into a shell.
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
    let is_shown = is_detailed && share.chars().all(is_plain);
    let share = if is_shown { &share } else { "SHARE" };
    let keep = match copy.is_part {
        true => format!("roundel site keep {site}"),
        false => format!("roundel site keep {site} {share}"),
    };
    if let Some(file) = large_file(problem, is_detailed) {
        return match copy.is_restore() {
            true => format!("{file} Add a larger disk."),
            false => format!("{file} Raise the limit with `{keep} --max SIZE`, or add a disk."),
        };
    }
    match problem {
        CopyProblem::Held(count) if copy.is_part => format!(
            "Site {site} has removed, replaced or left out {}. The earlier files are kept for \
             {HOLD_DAYS} days, and new ones still arrive while there is room. `roundel site` and \
             Sites on the web page name the buckets. For each one whose change was meant, choose \
             Accept removals, or run `{keep} BUCKET --accept-removals`.",
            counted(count, "file")
        ),
        CopyProblem::Held(count) => format!(
            "Site {site} has removed or replaced {}, so much of the copy has now changed. \
             The earlier files are kept for {HOLD_DAYS} days, and new ones still arrive while \
             there is room. If its owner meant that, run `{keep} --accept-removals`, or with \
             --normal if it happens regularly.",
            counted(count, "file")
        ),
        CopyProblem::LimitReached => {
            format!("The copy has reached its size limit. Raise it with `{keep} --max SIZE`.")
        }
        CopyProblem::DiskFull => {
            "This ring's disks are too full for more. Remove files, or add a larger disk."
                .to_owned()
        }
        CopyProblem::OtherRing if copy.is_part => format!(
            "Site {site} is now another ring, so the copy is left as it is. It goes on by itself \
             once its owner has restored the data."
        ),
        CopyProblem::OtherRing => format!(
            "Site {site} is now another ring, so the copy is left as it is. Once its owner has \
             restored the data, run `{keep}`."
        ),
        CopyProblem::NotShared if copy.is_restore() => {
            format!("Site {site} keeps no such copy. Check its name with `roundel site list`.")
        }
        CopyProblem::NotShared => {
            format!("Site {site} does not share this. Ask its owner to run `roundel site share`.")
        }
        CopyProblem::SourceOutdated => format!(
            "Site {site} continues with one board, which may be out of date. New files arrive, \
             but edits and removals wait until its other board is back or removed."
        ),
        CopyProblem::Remote(reason) => format!("Site {site} could not answer: {reason}."),
        CopyProblem::Local(reason) => format!("This ring could not store the copy: {reason}."),
        other => common_problem(other, is_detailed),
    }
}

/// Describes the problem of a copy that a site makes of this ring's share.
pub(super) fn remote_problem(problem: &CopyProblem, site: &SiteName, is_detailed: bool) -> String {
    let ask = |what: &str| format!("Ask the owner of site {site} to {what}.");
    if let Some(file) = large_file(problem, is_detailed) {
        return format!("{file} {}", ask("raise its size limit, or make room"));
    } else if let &CopyProblem::Changed(time_ms) = problem {
        return changed(site, time_ms).text();
    }
    match problem {
        CopyProblem::Held(count) => format!(
            "This ring has removed or replaced {}, so much of the copy has now changed. \
             Site {site} keeps the earlier files for {HOLD_DAYS} days. An undo is such a change \
             too, and only needs to be accepted. If you did not mean the change, \
             undo it, or restore the copy into a new bucket. If the copy has history, add \
             `--as-of` with a time before the change. Otherwise you get the latest content of \
             each file: for the originals, also restore the old files (`--old`), and look in the \
             folders that end in .before. {}",
            counted(count, "file"),
            ask("accept the change once you have all your files")
        ),
        CopyProblem::LimitReached => {
            format!("The copy has reached its size limit. {}", ask("raise it"))
        }
        CopyProblem::DiskFull => format!("The disks there are too full. {}", ask("make room")),
        CopyProblem::OtherRing => format!(
            "The copy is of an earlier ring. Restore it with `roundel site restore`, unless you \
             have, and share it again with `roundel site share`. {}",
            ask("repeat `roundel site keep` afterwards")
        ),
        CopyProblem::NotShared => {
            "This ring no longer shares it. Share it again with `roundel site share`.".to_owned()
        }
        CopyProblem::SourceOutdated => format!(
            "Edits and removals wait until the other board is back or removed, because the copy \
             may have newer files than this one. Before you remove it, fetch the copy with \
             `roundel site restore {site} SHARE --to NEW_BUCKET`."
        ),
        CopyProblem::Remote(reason) => format!("This ring could not answer: {reason}."),
        CopyProblem::Local(reason) => format!("Site {site} could not store the copy: {reason}."),
        other => common_problem(other, is_detailed),
    }
}

/// Describes the files that the restore of a part lacks.
pub(super) fn missing_files(count: u64) -> String {
    format!(
        "{} had not reached the copy, or only in an earlier version.",
        counted(count, "file")
    )
}

/// Like [`remote_problem`], for a part of this whole ring.
pub(super) fn remote_ring_problem(
    problem: &CopyProblem,
    site: &SiteName,
    is_detailed: bool,
) -> String {
    match problem {
        CopyProblem::Held(count) => format!(
            "This ring has removed, replaced or left out {}, so site {site} keeps the earlier \
             ones for {HOLD_DAYS} days. \
             If you did not mean that, undo it, or choose Restore everything \
             under Sites, which offers the state before the change. Ask the owner of site {site} \
             to accept the change once you have all your files.",
            counted(count, "file")
        ),
        CopyProblem::OtherRing => format!(
            "Choose Restore everything under Sites, or run `roundel site restore {site}`. The \
             copy stays as it is until then, and goes on by itself afterwards."
        ),
        CopyProblem::NotShared => {
            "This ring no longer shares itself, so the copy is not updated.".to_owned()
        }
        other => remote_problem(other, site, is_detailed),
    }
}

fn common_problem(problem: &CopyProblem, is_detailed: bool) -> String {
    match problem {
        CopyProblem::TooMany => format!(
            "The share has more than {OBJECTS_MAX} files or {KEYS_MAX} keys. Split it into \
             several shares."
        ),
        CopyProblem::Object(key) if Name::parse(key).is_some() => {
            "An encrypted file cannot be read at its source. See the problems of that ring."
                .to_owned()
        }
        CopyProblem::Object(key) if is_detailed => {
            format!("{key:?} cannot be read, or arrives damaged. Write it again at its source.")
        }
        CopyProblem::Object(_) => {
            "A file arrives damaged; `roundel site list` names it.".to_owned()
        }
        _ => "The list of files is invalid. Update both rings.".to_owned(),
    }
}

fn large_file(problem: &CopyProblem, is_detailed: bool) -> Option<String> {
    let CopyProblem::TooLarge(key) = problem else {
        return None;
    };
    Some(match is_detailed {
        _ if Name::parse(key).is_some() => "A file is too large for the room that is left.".into(),
        true => format!("{key:?} is too large for the room that is left."),
        false => "A file is too large; `roundel site list` names it.".to_owned(),
    })
}
