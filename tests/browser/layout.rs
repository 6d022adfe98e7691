//! Layout and accessibility of the page: screen sizes, colour schemes, keyboard use and disabled
//! scripts.

use std::fs;
use std::path::Path;

use roundel_test_support::namespace::exclusive;
use serde_json::{Value, json};

use crate::driver::{Browser, ENTER, TAB};
use crate::process::Ring;

fn ring_with_items() -> Ring {
    let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
    for number in 0..30 {
        let value = json!({"t": 20.5 + f64::from(number), "ok": true});
        let item = json!({"key": format!("attic/{number:02}"), "value": value});
        ring.board(0).call("put", item).unwrap();
    }
    ring.board(0)
        .call("put", json!({"key": "lamp", "value": "on"}))
        .unwrap();
    ring
}

/// Returns the controls that extend beyond the screen's width or are too small to tap.
const OUT_OF_REACH: &str = "
    const controls = [...document.querySelectorAll('button, input, textarea, a, select')];
    return controls.filter((it) => it.checkVisibility() && !it.closest('dialog:not([open])')
        && !it.matches('.skip')).filter((it) => {
      const box = it.getBoundingClientRect();
      const inline = it.matches('td a');
      return box.left < 0 || box.right > innerWidth + 0.5 || box.width < 16
        || (!inline && !it.matches('[type=radio], [type=checkbox]') && box.height < 24);
    }).map((it) => `${it.tagName} ${it.id} ${it.innerText}`)";

/// Returns the texts with too little contrast to their background (WCAG 2.2 §1.4.3, AA).
const LOW_CONTRAST: &str = "
    const parse = (color) => (color.match(/[\\d.]+/g) ?? []).map(Number);
    const light = ([r, g, b]) => [r, g, b].map((c) => (c /= 255) <= 0.03928 ? c / 12.92
      : ((c + 0.055) / 1.055) ** 2.4)
      .reduce((sum, c, at) => sum + c * [0.2126, 0.7152, 0.0722][at], 0);
    const ground = (it) => {
      for (; it; it = it.parentElement) {
        const color = parse(getComputedStyle(it).backgroundColor);
        if (color.length === 3 || color[3] > 0) return color;
      }
      return [255, 255, 255];
    };
    const texts = [...document.querySelectorAll('body *')].filter((it) => it.checkVisibility()
      && [...it.childNodes].some((node) => node.nodeType === 3 && node.data.trim())
      && !it.matches(':disabled, .unseen, .skip, title'));
    return texts.filter((it) => {
      const style = getComputedStyle(it);
      const color = parse(it instanceof SVGElement ? style.fill : style.color);
      const [a, b] = [light(color), light(ground(it))].sort((x, y) => y - x);
      return (a + 0.05) / (b + 0.05) < 4.5;
    }).map((it) => `${it.tagName} ${it.textContent.slice(0, 30)}`)";

#[test]
fn page_fits_all_screen_sizes_in_light_and_dark() {
    exclusive(|| {
        let mut ring = ring_with_items();
        let browser = Browser::start();
        for (width, height, kind) in [
            (1_280, 900, "wide"),
            (768, 1_024, "tablet"),
            (360, 740, "phone"),
        ] {
            browser.resize(width, height);
            browser.open(&ring.board(0).page());
            browser.wait(
                "a picture",
                "document.querySelectorAll('.board').length === 3",
            );
            browser.wait(
                "items",
                "document.querySelectorAll('#items tr').length >= 8",
            );
            browser.wait(
                "figures",
                "document.getElementById('plots').innerText.includes('3 of 3')",
            );
            browser.fill("#lookup-key", "lamp");
            browser.click("#lookup button");
            browser.wait("an owner", "document.querySelector('.board.owner')");
            for scheme in ["light", "dark"] {
                browser.emulate_media("prefers-color-scheme", scheme);
                browser.wait(
                    "the colours",
                    &format!("matchMedia('(prefers-color-scheme: {scheme})').matches"),
                );
                browser.capture_page(&format!("{kind}-{scheme}"), None);
                browser.capture_page(
                    &format!("{kind}-{scheme}-top"),
                    Some(u64::from(height) - 100),
                );
                assert_eq!(browser.run(LOW_CONTRAST), json!([]), "{kind} {scheme}");
            }
            let scroll_width = browser.run("return document.documentElement.scrollWidth");
            assert_eq!(scroll_width, width, "nothing needs scrolling sideways");
            assert_eq!(browser.run(OUT_OF_REACH), json!([]), "{kind}");
        }
        browser.run("document.documentElement.style.setProperty('--quiet', '#555')");
        assert_ne!(
            browser.run(LOW_CONTRAST),
            json!([]),
            "what is faint is found"
        );
        browser.run("document.documentElement.style.removeProperty('--quiet')");
        browser.click("#browse-new");
        assert_eq!(
            browser.run(OUT_OF_REACH),
            json!([]),
            "the editor on a phone"
        );
        browser.capture_viewport("phone-editor");
        browser.assert_console_clean();
    });
}

/// Runs axe-core and returns the serious and critical violations, each with rule, impact and
/// elements.
const AXE_VIOLATIONS: &str = "const done = arguments[0];
    axe.run(document, {resultTypes: ['violations']}).then(({violations}) => done(violations
      .filter((it) => ['serious', 'critical'].includes(it.impact))
      .map((it) => `${it.id} (${it.impact}): ${it.nodes.map((node) => node.target).join('; ')}`)),
      (error) => done(String(error)))";

#[test]
fn axe_finds_no_serious_violations_in_light_and_dark() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/axe/node_modules/axe-core");
    let axe = fs::read_to_string(path.join("axe.min.js"));
    let axe = axe.expect("axe-core is installed; ./tests/run does that");
    exclusive(|| {
        let mut ring = ring_with_items();
        let browser = Browser::start();
        // A wide screen, a tablet in portrait, and a laptop at 200 % zoom.
        for (width, height) in [(1_280, 800), (768, 1_024), (640, 400)] {
            browser.resize(width, height);
            browser.open(&ring.board(0).page());
            browser.wait(
                "items",
                "document.querySelectorAll('#items tr').length >= 8",
            );
            browser.run(&axe);
            for scheme in ["light", "dark"] {
                browser.emulate_media("prefers-color-scheme", scheme);
                browser.wait(
                    "the colours",
                    &format!("matchMedia('(prefers-color-scheme: {scheme})').matches"),
                );
                for dialog in ["", "editor", "script-editor", "door", "sure", "confirm"] {
                    if !dialog.is_empty() {
                        browser.run(&format!("document.getElementById({dialog:?}).showModal()"));
                    }
                    let found = browser.run_async(AXE_VIOLATIONS);
                    assert_eq!(found, json!([]), "{width} {scheme} {dialog}");
                    if !dialog.is_empty() {
                        browser.run(&format!("document.getElementById({dialog:?}).close()"));
                    }
                }
                browser.capture_page(&format!("at-{width}-{scheme}"), None);
            }
        }
        browser.run("document.documentElement.removeAttribute('lang')");
        assert_ne!(
            browser.run_async(AXE_VIOLATIONS),
            json!([]),
            "what is wrong is found"
        );
    });
}

/// The screenshot `readme` is copied to page.png for the README, and that file must stay small.
#[test]
fn readme_screenshot_is_generated_and_committed_one_is_small() {
    const BYTES_MAX: u64 = 200 * 1_000;
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/browser/page.png");
    let bytes = fs::metadata(path).expect("the picture is kept").len();
    assert!((10_000..=BYTES_MAX).contains(&bytes), "{bytes} bytes");
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        for (key, value) in [
            ("attic/temperature", json!(20.5)),
            ("lamp", json!({"on": true, "level": 70})),
            ("note", json!("Water the plants on Friday")),
        ] {
            let item = json!({"key": key, "value": value});
            ring.board(0).call("put", item).unwrap();
        }
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait(
            "items",
            "document.querySelectorAll('#items tr').length === 3",
        );
        browser.fill("#lookup-key", "lamp");
        browser.click("#lookup button");
        browser.wait("an owner", "document.querySelector('.board.owner')");
        browser.wait(
            "the way",
            "document.getElementById('lookup-answer').innerText.includes('lives on')",
        );
        browser.capture_page("readme", Some(1_000));
    });
}

#[test]
fn controls_are_keyboard_accessible_and_labelled() {
    exclusive(|| {
        let mut ring = ring_with_items();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait(
            "items",
            "document.querySelectorAll('#items tr').length === 20",
        );
        let mut reached = Vec::new();
        let focus = "const it = document.activeElement; \
            return [it.id || it.className || it.tagName, getComputedStyle(it).outlineStyle]";
        // Each item has four tab stops.
        for _ in 0..24 + 4 * 20 {
            browser.press(&[TAB]);
            let now = browser.run(focus);
            if now[0] == "BODY" {
                break;
            }
            assert_ne!(now[1], "none", "the focus is seen on {}", now[0]);
            reached.push(now[0].as_str().unwrap_or_default().to_owned());
        }
        for id in [
            "skip",
            "lookup-key",
            "events",
            "browse-text",
            "browse-get",
            "browse-new",
        ] {
            assert!(reached.iter().any(|it| it == id), "{id}: {reached:?}");
        }
        browser.run("document.getElementById('browse-new').focus()");
        browser.press(&[ENTER]);
        browser.wait("the editor", "document.getElementById('editor').open");
        for _ in 0..12 {
            browser.press(&[TAB]);
            let inside = browser.run(
                "return document.activeElement === document.body \
                || document.getElementById('editor').contains(document.activeElement)",
            );
            assert_eq!(inside, true, "the focus stays in the dialog");
        }

        let nodes = browser.devtools("Accessibility.getFullAXTree", json!({}));
        let nodes = nodes["nodes"].as_array().expect("a tree").clone();
        let nameless: Vec<&Value> = nodes
            .iter()
            .filter(|node| node["ignored"] == false)
            .filter(|node| {
                let role = node["role"]["value"].as_str().unwrap_or_default();
                matches!(
                    role,
                    "button" | "textbox" | "link" | "radio" | "table" | "img" | "log"
                ) && node["name"]["value"]
                    .as_str()
                    .unwrap_or_default()
                    .is_empty()
            })
            .collect();
        assert!(nameless.is_empty(), "{nameless:#?}");
        browser.assert_console_clean();
    });
}

#[test]
fn page_without_scripts_shows_status_table() {
    exclusive(|| {
        let mut ring = ring_with_items();
        let browser = Browser::start();
        browser.devtools(
            "Emulation.setScriptExecutionDisabled",
            json!({"value": true}),
        );
        browser.open(&ring.board(0).page());
        let text = browser.text("body");
        for words in [
            "calm-heron",
            concat!("roundel ", env!("CARGO_PKG_VERSION")),
            "brave-otter",
            "attic",
            "127.0.0.1:38401",
            "active",
            "3 boards, all present",
            "load it again",
        ] {
            assert!(text.contains(words), "{words}: {text}");
        }
        for words in ["Where does a key live", "New item", "connecting", "Memory"] {
            assert!(!text.contains(words), "{words}: {text}");
        }
        browser.capture_page("no-script", None);
        browser.assert_console_clean();
    });
}
