//! A receiver of notifications in the format of the plain webhook.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use serde_json::Value;

const DEADLINE: Duration = Duration::from_secs(120);

/// An HTTP server that collects messages.
pub struct Inbox {
    /// The URL to send to.
    pub url: String,
    /// The number of further requests that are answered with 503.
    pub refusals: Arc<AtomicUsize>,
    messages: Receiver<Value>,
}

impl Inbox {
    /// Serves a listener until the process ends.
    pub fn serve(listener: TcpListener) -> Self {
        let url = format!("http://{}/secret", listener.local_addr().unwrap());
        let ((sender, messages), refusals) = (channel(), Arc::new(AtomicUsize::new(0)));
        let left = refusals.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let Some(message) = read(&stream) else {
                    continue;
                };
                let is_refused = left.load(Ordering::SeqCst) > 0;
                let status = if is_refused {
                    "503 Busy\r\nRetry-After: 2"
                } else {
                    "200 OK"
                };
                let _ = write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n");
                match is_refused {
                    true => _ = left.fetch_sub(1, Ordering::SeqCst),
                    false => _ = sender.send(message),
                }
            }
        });
        Inbox {
            url,
            refusals,
            messages,
        }
    }

    /// Asserts that the next message is of this event and contains `text`, and returns its text.
    #[track_caller]
    pub fn expect(&self, event: &str, text: &str) -> String {
        let next = self.messages.recv_timeout(DEADLINE).expect(text);
        let message = next["message"].as_str().unwrap();
        println!("{next}");
        assert!(
            next["event"] == event && message.contains(text),
            "{text}: {next}"
        );
        message.to_owned()
    }

    /// Like [`Inbox::expect`], but skips other messages.
    #[track_caller]
    pub fn expect_later(&self, event: &str, text: &str) -> String {
        let messages = std::iter::from_fn(|| self.messages.recv_timeout(DEADLINE).ok());
        let of_event = messages.take(100).filter(|it| it["event"] == event);
        let mut texts = of_event.filter_map(|it| it["message"].as_str().map(str::to_owned));
        texts.find(|it| it.contains(text)).expect(text)
    }

    /// Returns the texts of the messages that have arrived since the last call.
    pub fn take_texts(&self) -> Vec<String> {
        let text = |it: Value| it["message"].as_str().map(str::to_owned);
        self.messages.try_iter().filter_map(text).collect()
    }

    /// Asserts that no message arrives for some time.
    #[track_caller]
    pub fn expect_silence(&self, time: Duration) {
        assert_eq!(self.messages.recv_timeout(time).ok(), None);
    }
}

fn read(stream: &TcpStream) -> Option<Value> {
    let mut reader = BufReader::new(stream);
    let mut head = (&mut reader).lines().map_while(Result::ok);
    head.next().filter(|it| it.starts_with("POST"))?;
    head.find(String::is_empty)?;
    serde_json::Deserializer::from_reader(reader)
        .into_iter()
        .next()?
        .ok()
}
