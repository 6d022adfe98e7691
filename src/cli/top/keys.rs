//! Reads key presses from a terminal in raw mode.
//!
//! Source: ECMA-48 §5.4 (control sequences); xterm's "Control Sequences", PC-style function keys.

use std::io::{self, Read};

use tokio::sync::mpsc;

/// A key that [`super`] handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// A printable character.
    Char(char),
    /// Ctrl-C.
    Interrupt,
    /// Esc.
    Escape,
    /// Arrow up.
    Up,
    /// Arrow down.
    Down,
    /// Page Up.
    PageUp,
    /// Page Down.
    PageDown,
    /// Home.
    Home,
    /// End.
    End,
}

/// Spawns a thread that reads keys from standard input. The read blocks, so the thread may live
/// until the process exits.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn spawn_key_reader() -> io::Result<mpsc::Receiver<io::Result<Key>>> {
    let (sender, receiver) = mpsc::channel(16);
    std::thread::Builder::new().spawn(move || {
        let mut input = io::stdin().lock();
        let mut bytes = [0; 64];
        loop {
            let read = match input.read(&mut bytes) {
                Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => Ok(count),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => Err(error),
            };
            let sent = match read {
                Ok(count) => parse(&bytes[..count])
                    .into_iter()
                    .try_for_each(|key| sender.blocking_send(Ok(key))),
                Err(error) => {
                    let _ = sender.blocking_send(Err(error));
                    return;
                }
            };
            if sent.is_err() {
                return;
            }
        }
    })?;
    Ok(receiver)
}

/// Parses the bytes of one read. A lone escape byte is the Esc key, because terminals never send
/// the first byte of a sequence alone. Unknown sequences are ignored.
fn parse(mut bytes: &[u8]) -> Vec<Key> {
    let mut keys = Vec::new();
    while let [first, rest @ ..] = bytes {
        bytes = rest;
        match (first, rest) {
            (0x1b, [b'[' | b'O', rest @ ..]) => {
                let end = rest.iter().position(|byte| (0x40..=0x7e).contains(byte));
                let end = end.map_or(rest.len(), |last| last + 1);
                keys.extend(key_of_sequence(&rest[..end]));
                bytes = &rest[end..];
            }
            (0x1b, _) => keys.push(Key::Escape),
            (0x03, _) => keys.push(Key::Interrupt),
            (0x20..=0x7e, _) => keys.push(Key::Char(char::from(*first))),
            _ => {}
        }
    }
    keys
}

/// Returns the key for an escape sequence, given without its introducer.
fn key_of_sequence(sequence: &[u8]) -> Option<Key> {
    Some(match sequence {
        b"A" => Key::Up,
        b"B" => Key::Down,
        b"H" | b"1~" | b"7~" => Key::Home,
        b"F" | b"4~" | b"8~" => Key::End,
        b"5~" => Key::PageUp,
        b"6~" => Key::PageDown,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn keys_and_escape_sequences_are_parsed() {
        for (bytes, keys) in [
            (&b"q"[..], vec![Key::Char('q')]),
            (b"\x1b", vec![Key::Escape]),
            (b"\x1b\x1b[A", vec![Key::Escape, Key::Up]),
            (
                b"\x1b[5~\x1bOBs",
                vec![Key::PageUp, Key::Down, Key::Char('s')],
            ),
            (b"\x1b[1;5Ah\x03", vec![Key::Char('h'), Key::Interrupt]),
            ("ä\r".as_bytes(), vec![]),
            (b"\x1b[", vec![]),
        ] {
            assert_eq!(parse(bytes), keys, "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn input_never_yields_more_keys_than_bytes(bytes: Vec<u8>) {
            prop_assert!(parse(&bytes).len() <= bytes.len());
        }
    }
}
