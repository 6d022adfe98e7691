//! Earlier states and undo against a plain model, and what they report of their gaps.

use std::collections::BTreeMap;

use roundel_base::call::{Call, Consistency};
use roundel_base::object::Stored;
use roundel_base::object::history::{BucketRecord, Totals, Versioning, Warning};
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::version::Stamp;
use roundel_proto::object::ListRequest;
use roundel_proto::object::history::{Purge, Selector};

use crate::SECOND;
use crate::driver::World;
use crate::file::{bucket, copy, delete, get, name, put, run};
use crate::version::{KEEP_PERIODS, SIZE, moment, pass_after, tidy, undo, with_files};

/// The size of each file. Every content has its own.
type State = BTreeMap<String, u64>;

/// Returns a state, and the number of its files that may have been thinned.
fn state(world: &mut World, time: Option<Stamp>) -> (State, u64) {
    let listed = run(world, 0, async move |it| {
        it.list_thinned(&bucket(), &ListRequest::first(99), time)
            .await
    });
    let (listing, thinned) = listed.unwrap();
    (
        listing
            .entries
            .into_iter()
            .map(|(_, it)| (it.key, it.size))
            .collect(),
        thinned,
    )
}

fn is_accepted(world: &mut World, time: Stamp) -> bool {
    run(world, 0, async move |it| {
        it.moment(&bucket(), time.wall_ms(), false).await
    })
    .is_ok()
}

/// Writes, removes or moves a file, or moves a folder.
fn change(world: &mut World, model: &mut State, rng: &mut Rng, size: u64) {
    let [from, to] = [0; 2].map(|_| {
        format!(
            "{}/{}",
            ["a", "b", "c"][rng.random_range(0..3)],
            rng.random_range(0..3)
        )
    });
    let kind = rng.random_range(0..6);
    if kind < 3 {
        put(world, 0, &from, (size, size as usize)).unwrap();
        model.insert(from, size);
        return;
    }
    let length = if kind == 5 { 2 } else { 3 };
    for (key, size) in model
        .clone()
        .into_iter()
        .filter(|it| it.0.starts_with(&from[..length]))
    {
        if kind > 3 {
            let target = key.replacen(&from[..length], &to[..length], 1);
            copy(world, 0, &key, &target);
            model.insert(target, size);
        }
        delete(world, 0, &key);
        model.remove(&key);
    }
}

#[test]
fn earlier_states_and_undo_equal_a_model_over_three_retention_times() {
    let mut refusals = 0;
    for seed in 0..std::env::var_os("ROUNDEL_LONG").map_or(6, |_| 300) {
        let (mut world, mut rng) = (with_files(1 + seed as usize % 3, 1), seeded([4; 32], seed));
        let (mut model, mut past) = (
            State::from([("0".into(), SIZE as u64)]),
            Vec::<(Stamp, State)>::new(),
        );
        for period in 0..3 * u64::from(KEEP_PERIODS + 3) {
            (0..3).for_each(|it| change(&mut world, &mut model, &mut rng, 100 + 3 * period + it));
            if let Some((time, then)) = past
                .iter()
                .rev()
                .nth(rng.random_range(0..12))
                .filter(|it| is_accepted(&mut world, it.0))
            {
                let path = ["", "a", "b/"][rng.random_range(0..3)];
                undo(&mut world, path, Some(*time));
                model.retain(|key, _| !key.starts_with(path));
                model.extend(then.clone().into_iter().filter(|it| it.0.starts_with(path)));
            }
            assert_eq!(state(&mut world, None).0, model, "seed {seed}");
            past.push((moment(&mut world), model.clone()));
            pass_after(&mut world, 1);
            for (age, (time, then)) in (1..).zip(past.iter().rev()) {
                if is_accepted(&mut world, *time) {
                    assert_eq!(state(&mut world, Some(*time)).0, *then, "seed {seed}");
                } else {
                    assert!(
                        age > KEEP_PERIODS,
                        "seed {seed}: refused after {age} periods"
                    );
                    refusals += 1;
                }
            }
        }
    }
    assert!(refusals > 0);
}

#[test]
fn time_stays_valid_when_only_a_removal_before_it_has_expired() {
    let mut world = with_files(1, 2);
    delete(&mut world, 0, "0");
    (0..2).for_each(|_| _ = pass_after(&mut world, 3));
    let time = moment(&mut world);
    put(&mut world, 0, "0", (9, SIZE)).unwrap();
    (0..3).for_each(|_| _ = pass_after(&mut world, KEEP_PERIODS));
    assert!(is_accepted(&mut world, time));
    assert_eq!(
        Vec::from_iter(state(&mut world, Some(time)).0.into_keys()),
        ["1"]
    );
}

#[test]
fn longest_lived_content_stays_and_a_thinned_answer_says_so() {
    let mut world = with_files(1, 1);
    let times = Vec::from_iter((100..114).map(|size| {
        put(&mut world, 0, "0", (size, size as usize)).unwrap();
        world.run_for(SECOND * 9 * u32::from(size == 100));
        moment(&mut world)
    }));
    pass_after(&mut world, 30);
    let answers = [0, 1, 12]
        .map(|it| state(&mut world, Some(times[it])))
        .map(|it| (it.0["0"], it.1 > 0));
    assert_eq!(
        (answers[0].0, answers[1], answers[2]),
        (100, (100, true), (112, false))
    );
}

#[test]
fn undo_skips_a_version_that_was_deleted_by_id_and_a_purge_frees_the_bucket() {
    let mut world = with_files(1, 1);
    run(&mut world, 0, async |it| {
        it.set_versioning(&bucket(), Versioning::Enabled).await
    })
    .unwrap();
    (1..3).for_each(|id| put(&mut world, 0, "0", (id, SIZE)).unwrap());
    let deleted = run(&mut world, 0, async |it| {
        let id = it.current(&name("0")).await?.unwrap().id;
        it.delete_version(&name("0"), Selector::Numbered(id)).await
    });
    deleted.unwrap();
    delete(&mut world, 0, "0");
    undo(&mut world, "", None);
    assert_eq!(get(&mut world, 0, "0"), Ok(1));
    delete(&mut world, 0, "0");
    tidy(&mut world);
    let removed = run(&mut world, 0, async |it| {
        assert_eq!(it.history(&bucket()).await?.numbered().0, 2);
        it.purge(
            &bucket(),
            &Purge {
                by: &[],
                written_after: Some(Stamp(0)),
                is_applied: true,
                after: None,
            },
        )
        .await?;
        it.delete_bucket(&bucket()).await
    });
    assert_eq!(removed, Ok(()));
}

#[test]
fn warning_of_an_older_release_stays_beside_a_new_one() {
    let mut world = with_files(1, 4);
    let old = Warning {
        time_ms: moment(&mut world).wall_ms(),
        files: 7,
        bytes: 7,
    };
    let value = Totals {
        warning: Some(old),
        ..Totals::default()
    }
    .to_value();
    world
        .request(
            0,
            Call::Put {
                key: Totals::key(Some(&bucket())),
                value,
                consistency: Consistency::All,
                ttl_s: None,
            },
        )
        .unwrap();
    assert_eq!(tidy(&mut world).totals.warning, Some(old));
    world.run_for(SECOND * 90);
    (0..4).for_each(|id| delete(&mut world, 0, &id.to_string()));
    let new = tidy(&mut world).new_warning.unwrap();
    let history = run(&mut world, 0, async |it| it.history(&bucket()).await).unwrap();
    assert_eq!(
        Vec::from_iter(history.warnings().into_iter().map(Warning::from)),
        [old, new]
    );
}
