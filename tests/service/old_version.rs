//! The old versions of a bucket with history, as the keeper of a copy serves them.

use roundel_base::id::Id;
use roundel_base::object::BucketName;
use roundel_base::site::Share;
use roundel_site::machine::collection::Collection;
use roundel_site::wire::{Chunk, Comparison, Origin, Request};
use serde_json::json;

use crate::client::{http, insist};
use crate::executor::sleep;
use crate::world::{SECOND, add_ring, any_board, run};

#[test]
fn keeper_lists_the_old_versions_from_any_position_and_reads_them() {
    run(1, 1, async {
        let ring = add_ring(1).await;
        insist(ring, "set_bucket", json!({"bucket": "box"})).await;
        insist(
            ring,
            "set_history",
            json!({"bucket": "box", "keep_s": 86_400}),
        )
        .await;
        for (id, key) in (1..).zip(["a", "a%20b", "a.txt", "a/b", "ab"].repeat(3)) {
            let content = vec![id; 100 + usize::from(id)];
            http(ring, &format!("PUT /files/box/{key}"), content.into())
                .await
                .unwrap();
        }
        let checked = any_board(ring).await.spawn(async |service| {
            let (objects, bucket) = (&service.objects(), BucketName::new("box").unwrap());
            let share = &Share::Bucket(BucketName::new("none.old").unwrap());
            let origin = || Origin::Old(share.clone());
            let ask = async |request| {
                Collection::new(objects, share)
                    .respond_old(&bucket, &request, 0)
                    .await
                    .unwrap()
                    .encode()
            };
            let list = async |after| {
                let response = ask(Request::Compare {
                    origin: origin(),
                    after,
                    until: None,
                    digest: Id::ZERO,
                })
                .await;
                Comparison::decode(&response).unwrap().heads.unwrap()
            };
            let all = list(None).await;
            assert_eq!(all.len(), 10);
            for (at, head) in all.iter().enumerate() {
                assert_eq!(list(Some(head.key.clone())).await, all[at + 1..]);
                let (key, etag) = (head.key.clone(), Some(head.etag.clone()));
                let chunk = ask(Request::Read {
                    origin: origin(),
                    key,
                    etag,
                    offset: 0,
                    length: 999,
                })
                .await;
                assert_eq!(Chunk::decode(chunk).unwrap().bytes.len() as u64, head.size);
            }
        });
        checked.await.unwrap();
    });
}

#[test]
fn keeper_reports_the_time_before_an_attack_also_after_its_undo() {
    run(1, 1, async {
        let ring = add_ring(1).await;
        insist(ring, "set_bucket", json!({"bucket": "box"})).await;
        let pass = json!({"bucket": "box", "keep_s": 86_400, "now": true});
        insist(ring, "set_history", pass.clone()).await;
        for content in ["good", "junk", "good"] {
            for key in 0..12 {
                let (request, body) = (format!("PUT /files/box/{key}"), format!("{content}{key}"));
                http(ring, &request, body.into()).await.unwrap();
            }
            insist(ring, "set_history", pass.clone()).await;
            sleep(SECOND * 900).await;
        }
        let checked = any_board(ring).await.spawn(async |service| {
            let bucket = BucketName::new("box").unwrap();
            let all = service.objects().history(&bucket).await.unwrap().warnings();
            assert_eq!(all.len(), 2);
            let reported = service.histories().first_warning(&bucket).unwrap();
            assert!(reported.time_ms < all[1].time_ms);
        });
        checked.await.unwrap();
    });
}
