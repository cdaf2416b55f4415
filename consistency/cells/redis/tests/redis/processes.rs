//! Real processes that are killed or frozen while they hold a lease.

use std::iter::from_fn;
use std::process::Stdio;
use std::time::Duration;

use quorate_cells_redis::RedisCells;
use quorate_leases::{Fence, FencingToken};
use quorate_leases_tokio::{LeaseError, Leases, Term};
use quorate_test_kit::{Process, Signal, block_for, this_test};
use quorate_test_servers::Redis;

use crate::support::connect;

/// Runs in processes of their own, which the next test kills. Each line is a write.
#[tokio::test]
#[ignore = "waits to be killed"]
#[allow(clippy::disallowed_methods, reason = "reads the environment")]
async fn lead_until_killed() {
    let port = std::env::var("REDIS_PORT").expect("the next test sets it");
    let port = port.parse().expect("a port");
    let leases = Leases::connect(async move { RedisCells::new(connect(port).await, "").await });
    let leases = leases.await.expect("the server is up");
    let leases = leases.with_ttl(Duration::from_secs(1));
    let work = async |term: Term| -> () {
        loop {
            println!("write {}", term.token().0);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    loop {
        match leases
            .lead_until("job", std::future::pending::<()>(), work)
            .await
        {
            // On a busy machine, the first answer can take longer than this short lease lasts.
            Err(LeaseError::Store { .. }) => {}
            ended => panic!("the election has ended: {ended:?}"),
        }
    }
}

fn start_replica(server: &Redis) -> Process {
    let mut command = this_test("processes::lead_until_killed");
    command.env("REDIS_PORT", server.port().to_string());
    Process::start(command.stdout(Stdio::piped()))
}

/// The next write that passes the fence and has a larger token than `after`. The writes of the
/// `frozen` replica wait meanwhile.
fn next_term(
    replicas: &[Process],
    frozen: Option<usize>,
    fence: &mut Fence,
    after: FencingToken,
) -> (usize, FencingToken) {
    block_for("a write in a new term", || {
        let mut awake = (0..replicas.len()).filter(|number| Some(*number) != frozen);
        awake.find_map(|number| {
            from_fn(|| replicas[number].try_line())
                .filter_map(|line| line.strip_prefix("write ")?.parse().ok())
                .map(FencingToken)
                .find(|token| fence.check_and_raise(*token).is_ok() && *token > after)
                .map(|token| (number, token))
        })
    })
}

#[test]
fn another_process_leads_when_the_leader_is_killed_or_frozen() {
    let Some(server) = Redis::start() else { return };
    let mut replicas = [(); 3].map(|()| start_replica(&server));
    let mut fence = Fence::new();
    let (mut leader, mut token) = next_term(&replicas, None, &mut fence, FencingToken::NONE);
    for _ in 0..2 {
        replicas[leader].kill();
        replicas[leader] = start_replica(&server);
        (leader, token) = next_term(&replicas, None, &mut fence, token);

        let frozen = leader;
        replicas[frozen].signal(Signal::STOP);
        (leader, token) = next_term(&replicas, Some(frozen), &mut fence, token);
        // It wakes up in the middle of its work.
        replicas[frozen].signal(Signal::CONT);
    }
}
