//! Runs futures concurrently within one task, and returns their results in order.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::{BoxFuture, MaybeDone};

type Slot<T> = MaybeDone<BoxFuture<'static, T>>;

/// A queue of futures. They advance only during [`Pipeline::push`] and [`Pipeline::pop`], which is
/// enough for calls: the board works on them meanwhile.
pub(super) struct Pipeline<T> {
    slots: VecDeque<Slot<T>>,
}

impl<T> Pipeline<T> {
    pub(super) fn new() -> Self {
        let slots = VecDeque::new();
        Pipeline { slots }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Starts a future.
    pub(super) async fn push(&mut self, future: BoxFuture<'static, T>) {
        self.slots.push_back(MaybeDone::Future(future));
        poll_fn(|context| {
            self.advance(context);
            Poll::Ready(())
        })
        .await;
    }

    /// Waits for the oldest future. Returns `None` if there is none.
    pub(super) async fn pop(&mut self) -> Option<T> {
        poll_fn(|context| {
            self.advance(context);
            match self.slots.pop_front() {
                None => Poll::Ready(None),
                Some(MaybeDone::Done(result)) => Poll::Ready(Some(result)),
                Some(running) => {
                    self.slots.push_front(running);
                    Poll::Pending
                }
            }
        })
        .await
    }

    fn advance(&mut self, context: &mut Context<'_>) {
        for slot in &mut self.slots {
            let _ = Pin::new(slot).poll(context);
        }
    }
}
