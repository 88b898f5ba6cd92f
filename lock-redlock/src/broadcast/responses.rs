use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use lock_core::Result;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use crate::broadcast::release_retry::Member;
use crate::majority::majority;

/// How long to wait for the other servers when a majority has answered without deciding. A server that has taken longer
/// is not waited for again until it has answered something.
const LATE: Duration = Duration::from_millis(500);

/// What one server has answered: nothing yet, or an error, or this.
pub(crate) type Answered<T> = Option<Result<T>>;

/// A request that is under way to several servers.
///
/// It is completed at each of them, even if enough have answered or the caller has gone.
pub(crate) struct UnderWay<F: Future<Output: Send> + Send + 'static> {
    answers: FuturesUnordered<F>,
    background: TaskTracker,
}

impl<T, F> UnderWay<F>
where
    T: Send,
    F: Future<Output = (usize, Result<T>)> + Send + 'static,
{
    pub(crate) fn new(answers: impl Iterator<Item = F>, background: &TaskTracker) -> Self {
        Self { answers: answers.collect(), background: background.clone() }
    }

    /// Waits until there are enough responses, or until it makes no sense to wait for the others. The wait is
    /// shortened to [`LATE`] only if the responses of a majority give a usable result.
    pub(crate) async fn gather<I>(
        mut self,
        members: &[Arc<Member<I>>],
        timeout: Duration,
        enough: impl Fn(&[Answered<T>]) -> bool,
        is_usable: impl Fn(&[Answered<T>]) -> bool,
    ) -> Vec<Answered<T>> {
        let mut answered: Vec<Answered<T>> = members.iter().map(|_| None).collect();
        let mut patience = pin!(sleep(timeout));
        while !enough(&answered) {
            let silent =
                || members.iter().zip(&answered).filter(|(_, answer)| answer.is_none()).map(|(member, _)| member);
            let most_have_answered = answered.iter().flatten().flatten().count() >= majority(members.len());
            if most_have_answered && is_usable(&answered) {
                let end = patience.deadline().min(Instant::now() + LATE);
                patience.as_mut().reset(end);
            }
            if most_have_answered && silent().all(|member| member.is_late()) {
                break;
            }
            tokio::select! {
                biased;
                answer = self.answers.next() => match answer {
                    Some((member, answer)) => answered[member] = Some(answer),
                    None => break,
                },
                () = &mut patience => {
                    silent().for_each(|member| member.set_late(true));
                    break;
                }
            }
        }
        answered
    }
}

impl<F: Future<Output: Send> + Send + 'static> Drop for UnderWay<F> {
    fn drop(&mut self) {
        let mut rest = std::mem::take(&mut self.answers);
        if !rest.is_empty()
            && let Ok(runtime) = Handle::try_current()
        {
            self.background.spawn_on(async move { while rest.next().await.is_some() {} }, &runtime);
        }
    }
}
