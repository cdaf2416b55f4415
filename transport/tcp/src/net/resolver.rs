//! Looks up host names, and remembers the last answer for each.
//!
//! The whole process shares the answers, so a call can use the address that a peer's connection has
//! found. They replace a lookup only while it is slow or fails.

use std::collections::BTreeMap;
use std::io;
use std::mem;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use quorate_clocks::internal::lock;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{Dispatch, dispatcher, warn};

/// How long a lookup may delay a caller that could use the last answer.
const FRESH_WITHIN: Duration = Duration::from_millis(200);
/// A longer lookup is reported. glibc asks its second server after 5 s.
const SLOW: Duration = Duration::from_secs(3);
/// Beyond this number, the host with the oldest lookup is forgotten.
const MAX_HOSTS: usize = 8_192;
/// Each pending lookup has a thread.
const MAX_LOOKUPS: usize = 512;

static HOSTS: Mutex<Hosts> = Mutex::new(Hosts {
    pending: BTreeMap::new(),
    known: BTreeMap::new(),
});

struct Hosts {
    pending: BTreeMap<String, Lookup>,
    known: BTreeMap<String, Known>,
}

#[derive(Clone)]
struct Lookup {
    began: Instant,
    answer: watch::Receiver<Option<Answer>>,
}

/// Addresses without a port, or the text of the error.
type Answer = Result<Vec<SocketAddr>, String>;

struct Known {
    addresses: Vec<SocketAddr>,
    looked_up: Instant,
    has_warned: bool,
}

/// The IP addresses of `host:port`: the current ones, or the last known ones while the lookup is
/// slow or fails. The first lookup of a host has no time limit.
///
/// A host has at most one lookup at a time, which goes on if this future is dropped.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    resolve_with(address, current_or_last).await
}

/// Like [`resolve`], but waits for the lookup, and fails with it. For a decision that rests on
/// having asked all nodes behind a name.
pub async fn resolve_current(address: &str) -> io::Result<Vec<SocketAddr>> {
    resolve_with(address, current).await
}

async fn resolve_with<'a, F: Future<Output = Answer>>(
    address: &'a str,
    addresses_of: impl FnOnce(&'a str) -> F,
) -> io::Result<Vec<SocketAddr>> {
    if let Ok(literal) = address.parse() {
        return Ok(vec![literal]);
    }
    let parts = address.rsplit_once(':');
    let Some((host, Ok(port))) = parts.map(|(host, port)| (host, port.parse())) else {
        let text = "invalid socket address; it must be host:port";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    };
    let failed = |cause| io::Error::other(format!("cannot resolve {host}: {cause}"));
    let mut found = addresses_of(host).await.map_err(failed)?;
    found.iter_mut().for_each(|found| found.set_port(port));
    Ok(found)
}

async fn current(host: &str) -> Answer {
    let lookup = lock(&HOSTS).look_up(host)?;
    lookup.answer().await
}

async fn current_or_last(host: &str) -> Answer {
    let (lookup, last) = {
        let mut hosts = lock(&HOSTS);
        let last = hosts.known.get(host).map(|known| known.addresses.clone());
        (hosts.look_up(host), last)
    };
    match (lookup, last) {
        (lookup, None) => lookup?.answer().await,
        (Err(_), Some(last)) => Ok(last),
        (Ok(lookup), Some(last)) => {
            let left = FRESH_WITHIN.saturating_sub(lookup.began.elapsed());
            let fresh = timeout(left, lookup.answer()).await;
            Ok(fresh.ok().and_then(Result::ok).unwrap_or(last))
        }
    }
}

impl Lookup {
    async fn answer(mut self) -> Answer {
        let answer = self.answer.wait_for(Option::is_some).await;
        let answer = answer.ok().and_then(|answer| answer.clone());
        answer.unwrap_or_else(|| Err("the thread of the lookup has ended".to_owned()))
    }
}

impl Hosts {
    /// Returns the pending lookup of `host`, or begins one.
    fn look_up(&mut self, host: &str) -> Result<Lookup, String> {
        if let Some(lookup) = self.pending.get(host) {
            return Ok(lookup.clone());
        }
        if self.pending.len() >= MAX_LOOKUPS {
            return Err(format!(
                "{MAX_LOOKUPS} other lookups are pending; check the name servers"
            ));
        }
        let (sender, answer) = watch::channel(None);
        let began = Instant::now();
        let name = host.to_owned();
        let log = dispatcher::get_default(Dispatch::clone);
        let look_up = move || {
            let answer = ask_system(&name);
            let trouble = lock(&HOSTS).finish(&name, &answer, began);
            if let Some(cause) = trouble {
                dispatcher::with_default(&log, || {
                    warn!(
                        host = name,
                        cause,
                        "cannot resolve a name, using its last known address; check the name and \
                         the name servers"
                    );
                });
            }
            sender.send_replace(Some(answer));
        };
        // A runtime waits for its blocking tasks when it shuts down, and a lookup can take minutes.
        let thread = thread::Builder::new().name("quorate-lookup".to_owned());
        thread
            .spawn(look_up)
            .map_err(|error| format!("cannot start a thread: {error}"))?;
        let lookup = Lookup { began, answer };
        self.pending.insert(host.to_owned(), lookup.clone());
        Ok(lookup)
    }

    /// Stores the answer. Returns the cause of the first trouble after a sound lookup, which the
    /// last known address hides from the callers.
    fn finish(&mut self, host: &str, answer: &Answer, began: Instant) -> Option<String> {
        self.pending.remove(host);
        let Some(known) = self.known.get_mut(host) else {
            self.add(host, answer.clone().ok()?, began);
            return None;
        };
        known.looked_up = began;
        let trouble = match answer {
            Ok(addresses) => {
                known.addresses.clone_from(addresses);
                let took = began.elapsed();
                (took >= SLOW).then(|| format!("the lookup took {took:.1?}"))
            }
            Err(cause) => Some(cause.clone()),
        };
        let has_warned = mem::replace(&mut known.has_warned, trouble.is_some());
        trouble.filter(|_| !has_warned)
    }

    fn add(&mut self, host: &str, addresses: Vec<SocketAddr>, looked_up: Instant) {
        if self.known.len() >= MAX_HOSTS {
            let oldest = self.known.values().map(|known| known.looked_up).min();
            self.known
                .retain(|_, known| Some(known.looked_up) != oldest);
        }
        let known = Known {
            addresses,
            looked_up,
            has_warned: false,
        };
        self.known.insert(host.to_owned(), known);
    }
}

fn ask_system(host: &str) -> Answer {
    #[cfg(test)]
    if let Some(answer) = super::tests::ask(host) {
        return answer;
    }
    let found = (host, 0).to_socket_addrs();
    Ok(found.map_err(|error| error.to_string())?.collect())
}
