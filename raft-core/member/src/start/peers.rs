//! Queries the start-up status of peers.

mod former;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use quorate_raft_node::env::Env;
use quorate_tcp::CallError;

pub use self::former::FormerMembers;
use super::machine::{Answer, Card, InitAnswer, InitRequest, Phase};
use crate::calls::{Boxed, LOOKUP_TIMEOUT};

/// How long a node has to send its card.
pub(crate) const CARD_TIMEOUT: Duration = Duration::from_secs(2);

/// The calls of a start, in the protocol of the service or of a `Member`.
pub trait Peers: Send + Sync {
    /// One address for each IP address of a name. Just the name if it has one, and nothing if the
    /// lookup fails.
    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>>;
    /// Asks without a token. The error names the address.
    fn card<'a>(&'a self, address: &'a str) -> Boxed<'a, Result<Card, String>>;
    /// Sends the request once.
    fn init<'a>(
        &'a self,
        address: &'a str,
        request: &'a InitRequest,
    ) -> Boxed<'a, Result<InitAnswer, CallError>>;
}

/// Asks all addresses at once.
pub(crate) async fn survey(
    env: &Arc<dyn Env>,
    peers: &dyn Peers,
    seeds: &[String],
    resolves_names: bool,
) -> Vec<Answer> {
    let of_seeds = seeds.iter().map(|seed| async move {
        let addresses = addresses_of(env, peers, seed, resolves_names).await;
        if addresses.is_empty() {
            return vec![unresolved(ask(env, peers, seed.clone()).await)];
        }
        let answers = addresses.into_iter().map(|it| ask(env, peers, it));
        without_unused_family(join_all(answers.collect()).await)
    });
    join_all(of_seeds.collect()).await.concat()
}

/// Asks all addresses at once, and returns the first wanted answer without waiting for the others.
/// Each seed comes with whether to resolve its name.
pub(super) async fn find(
    env: &Arc<dyn Env>,
    peers: &dyn Peers,
    seeds: Vec<(String, bool)>,
    is_wanted: &(dyn Fn(&Answer) -> bool + Sync),
) -> Option<Answer> {
    let of_seeds = seeds.into_iter().map(|(seed, resolves_name)| async move {
        let mut addresses = addresses_of(env, peers, &seed, resolves_name).await;
        if addresses.is_empty() {
            addresses.push(seed);
        }
        let wanted = |it| async move { Some(ask(env, peers, it).await).filter(is_wanted) };
        first_some(addresses.into_iter().map(wanted).collect()).await
    });
    first_some(of_seeds.collect()).await
}

/// Empty if the lookup fails.
async fn addresses_of(
    env: &Arc<dyn Env>,
    peers: &dyn Peers,
    seed: &str,
    resolves_name: bool,
) -> Vec<String> {
    if !resolves_name {
        return vec![seed.to_owned()];
    }
    let resolved = env.timeout(LOOKUP_TIMEOUT, peers.resolve(seed)).await;
    resolved.unwrap_or_default()
}

/// A call may still reach a last known address of the name. Only a cluster counts there: members
/// with data may have appeared behind the name, and a bootstrap beside them would be a split brain.
fn unresolved(mut answer: Answer) -> Answer {
    if let Ok(card) = &answer.card
        && !matches!(card.phase, Phase::Member(_))
    {
        answer.card = Err(format!(
            "cannot resolve {}; check the name servers",
            answer.address
        ));
    }
    answer
}

pub(crate) async fn ask(env: &Arc<dyn Env>, peers: &dyn Peers, address: String) -> Answer {
    let card = env.timeout(CARD_TIMEOUT, peers.card(&address)).await;
    let silent = |_| Err(format!("{address} did not answer within {CARD_TIMEOUT:?}"));
    let card = card.unwrap_or_else(silent);
    Answer { address, card }
}

/// A name such as `localhost` has addresses of IPv4 and IPv6, and nodes often listen on one kind.
fn without_unused_family(mut answers: Vec<Answer>) -> Vec<Answer> {
    let is_v6 = |answer: &Answer| answer.address.contains('[');
    let used = Vec::from_iter(answers.iter().filter(|it| it.card.is_ok()).map(is_v6));
    answers.retain(|answer| used.is_empty() || used.contains(&is_v6(answer)));
    answers
}

/// Runs a few futures at once, and returns their outputs in order.
pub(crate) async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut futures = Vec::from_iter(futures.into_iter().map(Box::pin));
    let mut outputs = Vec::from_iter(futures.iter().map(|_| None));
    poll_fn(|cx| {
        for (future, output) in futures.iter_mut().zip(&mut outputs) {
            if output.is_none()
                && let Poll::Ready(ready) = future.as_mut().poll(cx)
            {
                *output = Some(ready);
            }
        }
        if outputs.iter().all(Option::is_some) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
    outputs.into_iter().flatten().collect()
}

/// Runs a few futures at once, until one returns an answer or all have ended.
async fn first_some<F: Future<Output = Option<Answer>>>(futures: Vec<F>) -> Option<Answer> {
    let mut futures = Vec::from_iter(futures.into_iter().map(Box::pin));
    poll_fn(|cx| {
        let mut found = None;
        futures.retain_mut(|future| match future.as_mut().poll(cx) {
            Poll::Ready(output) => {
                found = found.take().or(output);
                false
            }
            Poll::Pending => true,
        });
        if found.is_some() || futures.is_empty() {
            Poll::Ready(found)
        } else {
            Poll::Pending
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use quorate_raft_node::env::System;

    use super::*;

    /// The name servers are down or hang, but each call reaches a last known address.
    struct LastKnown;

    impl Peers for LastKnown {
        fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
            Box::pin(async move {
                match address {
                    "down:1" => Vec::new(),
                    "hangs:1" => pending().await,
                    _ => vec![address.to_owned()],
                }
            })
        }

        fn card<'a>(&'a self, _: &'a str) -> Boxed<'a, Result<Card, String>> {
            Box::pin(async {
                Ok(Card {
                    id: None,
                    process: None,
                    phase: Phase::Loading,
                    seats: None,
                })
            })
        }

        fn init<'a>(
            &'a self,
            _: &'a str,
            _: &'a InitRequest,
        ) -> Boxed<'a, Result<InitAnswer, CallError>> {
            unreachable!("a survey only asks for cards")
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_search_does_not_wait_for_a_silent_seed() {
        let env = System::current().unwrap();
        let seeds = ["hangs:1", "sound:1"].map(|it| (it.to_owned(), true));
        let found = find(&env, &LastKnown, seeds.into(), &|_| true).await;
        assert_eq!(found.unwrap().address, "sound:1");
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_without_a_current_lookup_counts_as_silent() {
        let seeds = ["down:1", "hangs:1", "sound:1"].map(String::from);
        let answers = survey(&System::current().unwrap(), &LastKnown, &seeds, true).await;
        let answered = Vec::from_iter(answers.iter().map(|answer| answer.card.is_ok()));
        assert_eq!(answered, [false, false, true]);
    }
}
