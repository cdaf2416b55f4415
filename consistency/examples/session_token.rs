//! Users read their own writes, although their reads go to replicas that lag.
//!
//! `cargo run -p quorate-consistency --example session_token`

use std::error::Error;

use quorate_consistency::session::{Admit, Op, Session, Token};

/// A replica of a store with a single log. The state is the last entry that the replica has
/// applied.
struct Replica {
    name: &'static str,
    log: Vec<&'static str>,
}

impl Replica {
    fn applied(&self) -> u64 {
        self.log.len() as u64
    }

    /// Answers a read with the value and a new token, or with `None` if the replica misses
    /// something that the user has seen.
    fn read(&self, token: &str) -> Result<Option<(&'static str, String)>, Box<dyn Error>> {
        // In production, read the token from a header of the request.
        let mut session = Session::default().with_token(token.parse::<Token>()?);
        match session.admit(Op::Read, 0, self.applied()) {
            Admit::Serve => {
                session.observe_read(0, self.applied());
                let value = self.log.last().copied().unwrap_or_default();
                Ok(Some((value, session.token().to_string())))
            }
            // The replica could also wait until it has applied the missing entries.
            refused => {
                println!("{}: {refused:?}", self.name);
                Ok(None)
            }
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut leader = Replica {
        name: "leader",
        log: vec!["Ann"],
    };
    let lagging = Replica {
        name: "lagging",
        log: vec!["Ann"],
    };

    // The user changes a name. The leader acknowledges the write and returns a token.
    leader.log.push("Anna");
    let mut session = Session::default();
    session.observe_write(0, leader.applied());
    let token = session.token().to_string();

    // The next read reaches a replica without that write. The client tries another replica.
    let answer = match lagging.read(&token)? {
        None => leader.read(&token)?,
        answer => answer,
    };
    let (name, token) = answer.ok_or("no replica is up to date")?;
    println!("{name}, and the next request carries the token {token}");
    assert_eq!(name, "Anna");
    assert!(lagging.read(&token)?.is_none());
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
