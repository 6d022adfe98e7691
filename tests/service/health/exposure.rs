//! Every kind of secret in the program is reported after a revocation, by one rule.

use serde_json::{Value, json};

use super::credential::assert_codes;
use super::{FIRST, PRIVATE, SECOND_BOARD, in_ring, read};
use crate::client::{insist, rpc};
use crate::executor::sleep;
use crate::line;
use crate::world::{SECOND, add_ring};

/// A kind of secret whose value the owner chooses.
struct Kind {
    kind: &'static str,
    code: &'static str,
    /// The methods that set and remove one.
    methods: [&'static str; 2],
    /// The parameters that set one, besides its name.
    params: fn(secret: &str) -> Value,
}

#[rustfmt::skip]
const KINDS: [Kind; 5] = [
    Kind { kind: "target", code: "target_exposed",
        methods: ["add_notification", "remove_notification"],
        params: |it| json!({"url": format!("http://phone/{it}"), "service": "ntfy"}) },
    Kind { kind: "hook", code: "hooks_exposed", methods: ["create_hook", "revoke_hook"],
        params: |it| json!({"key": "bell", "secret": it.repeat(8)}) },
    Kind { kind: "device", code: "devices_exposed", methods: ["set_device", "remove_device"],
        params: |it| json!({"url": "http://lamp/relay/0", "user": "admin", "password": it}) },
    Kind { kind: "device", code: "devices_exposed", methods: ["set_device", "remove_device"],
        params: |it| json!({"url": "http://hub/", "headers": {"X-Api-Key": it, "Title": "Hi"}}) },
    Kind { kind: "device", code: "devices_exposed", methods: ["set_device", "remove_device"],
        params: |it| json!({"url": format!("http://chat/{it}")}) },
];

async fn call(method: &str, params: Value) {
    insist(0, method, params).await;
    sleep(SECOND).await;
}

impl Kind {
    async fn set(&self, name: &str, secret: &str) {
        let mut params = (self.params)(secret);
        params["name"] = name.into();
        call(self.methods[0], params).await;
    }

    async fn remove(&self, name: &str) {
        call(self.methods[1], json!({"name": name})).await;
    }

    /// Asserts the names that the list has, and that every board reports them.
    async fn assert_exposed(&self, names: &[&str]) {
        let ids = Vec::from_iter(names.iter().map(|it| format!("{}/{it}", self.kind)));
        assert_eq!(exposed().await, ids, "{}", (self.params)("secret"));
        assert_codes(&[self.code][..names.len()]).await;
    }
}

async fn exposed() -> Vec<Value> {
    let all = insist(0, "get_credentials", json!({})).await;
    let rows = all["exposed"].as_array().unwrap().iter();
    rows.map(|it| it["secret"].clone()).collect()
}

/// Revokes a board, and keeps the target that every ring of these tests has.
async fn steal_a_board() {
    SECOND_BOARD.kill();
    call("revoke_node", json!([SECOND_BOARD.id()])).await;
    call("keep_credential", json!({"secret": "target/webhook"})).await;
}

#[test]
fn value_stays_exposed_wherever_it_is_set_again() {
    for kind in &KINDS {
        in_ring(3, async || {
            kind.set(PRIVATE, "old").await;
            steal_a_board().await;
            kind.assert_exposed(&[PRIVATE]).await;
            if kind.kind != "hook" {
                kind.set(PRIVATE, "old").await;
                kind.assert_exposed(&[PRIVATE]).await;
            }
            kind.remove(PRIVATE).await;
            kind.set(PRIVATE, "new").await;
            kind.assert_exposed(&[]).await;
            call("rotate_key", json!({})).await;
            FIRST.restart().await;
            kind.set("other", "old").await;
            kind.assert_exposed(&["other"]).await;
            let id = format!("{}/other", kind.kind);
            call("keep_credential", json!({"secret": id})).await;
            kind.remove(PRIVATE).await;
            kind.assert_exposed(&[]).await;
            // To keep a secret says nothing about a later leak.
            call("rotate_key", json!({"now": true})).await;
            call("keep_credential", json!({"target": "webhook"})).await;
            kind.assert_exposed(&["other"]).await;
        });
    }
}

#[test]
fn link_outlives_a_rotation_and_is_exposed_by_a_revocation() {
    let link = Kind {
        kind: "link",
        code: "links_exposed",
        methods: ["create_link", "revoke_link"],
        params: |_| json!({"scope": "read", "prefix": "lamp/"}),
    };
    in_ring(3, async move || {
        link.set("panel", "").await;
        call("rotate_key", json!({})).await;
        link.assert_exposed(&[]).await;
        steal_a_board().await;
        link.assert_exposed(&["panel"]).await;
        call("keep_credential", json!({"secret": "link/panel"})).await;
        link.assert_exposed(&[]).await;
        link.remove("panel").await;
    });
}

#[test]
fn first_change_after_a_revocation_may_set_the_same_value() {
    in_ring(2, async || {
        SECOND_BOARD.kill();
        call("revoke_node", json!([SECOND_BOARD.id()])).await;
        call("add_notification", json!({"url": "http://phone/"})).await;
        assert_codes(&["target_exposed"]).await;
        call(
            "add_notification",
            json!({"url": "http://phone/new", "name": "webhook"}),
        )
        .await;
        assert_codes(&[]).await;
    });
}

#[test]
fn device_is_exposed_while_any_of_its_secrets_is() {
    in_ring(2, async || {
        let device = |name, password, key| {
            json!({"name": name, "url": "http://hub/", "user": "admin", "password": password,
                "headers": {"X-Api-Key": key}})
        };
        call("set_device", device("hub", "old", "old key")).await;
        call("set_device", device("kept", "shared", "shared key")).await;
        call("set_device", device("twin", "shared", "shared key")).await;
        call("set_device", json!({"name": "open", "url": "http://lamp/"})).await;
        steal_a_board().await;
        call("keep_credential", json!({"secret": "device/kept"})).await;
        let mut paused = device("hub", "…", "…");
        paused["paused"] = true.into();
        for change in [paused, device("hub", "new", "old key")] {
            call("set_device", change).await;
            assert_eq!(exposed().await, ["device/hub", "device/twin"]);
        }
        call("set_device", device("hub", "new", "new key")).await;
        call("remove_device", json!({"name": "twin"})).await;
        assert_codes(&[]).await;
        let unknown = json!({"secret": "device/open"});
        assert_eq!(rpc(0, "keep_credential", &unknown).await, None);
    });
}

#[test]
fn site_is_exposed_until_it_has_used_a_new_invitation() {
    for (inviting, invited) in [(0, 1), (1, 0)] {
        in_ring(2, async move || {
            add_ring(1).await;
            line::pair(inviting, invited).await;
            sleep(SECOND * 10).await;
            steal_a_board().await;
            call("set_site", json!({"name": "site1", "allow": "read"})).await;
            let invitation = line::invite(0, 1).await;
            assert_codes(&["sites_exposed"]).await;
            let alerts = read(FIRST).await["alerts"].take();
            let mut details = alerts.as_array().unwrap().iter().map(|it| &it["details"]);
            assert!(details.any(|it| it["secrets"] == json!([["site/site1", "site1"]])));
            insist(
                1,
                "add_site",
                json!({"invitation": invitation, "name": "site0"}),
            )
            .await;
            assert_codes(&[]).await;
            let sites = insist(0, "get_sites", json!({})).await;
            assert_eq!(sites["sites"][0]["allow"], "read");
        });
    }
}
