//! A run of requests leaves the same sessions as its single requests.

use proptest::prelude::*;
use quorate_test_kit::scaled;

use super::*;

#[derive(Clone, Debug)]
struct Run {
    session: usize,
    seconds: u64,
    first: u64,
    acknowledged: u64,
    /// The length of each response. `None` is a request that fails, and stays in progress.
    responses: Vec<Option<usize>>,
}

fn runs() -> impl Strategy<Value = Vec<Run>> {
    let responses = prop::collection::vec(prop::option::weighted(0.97, 0..6_usize), 1..9);
    let run = (0..3_usize, 0..25_u64, 0..20_u64, 0..20_u64, responses);
    let run = run.prop_map(|(session, seconds, first, behind, responses)| Run {
        session,
        seconds,
        first,
        acknowledged: first.saturating_sub(behind),
        responses,
    });
    prop::collection::vec(run, 1..12)
}

fn any_limits() -> impl Strategy<Value = SessionLimits> {
    let numbers = (1..24_u64, 1..30_u64, 0..16_u64, 0..40_u64, 0..60_u64);
    numbers.prop_map(
        |(window, requests, responses, in_session, in_all)| SessionLimits {
            window,
            requests,
            responses_per_session: responses,
            response_bytes_per_session: in_session,
            response_bytes: in_all,
            ..limits()
        },
    )
}

/// Returns the numbers that have run.
fn submit(sessions: &mut ClientSessions, id: SessionId, run: &Run, in_runs: bool) -> Vec<u64> {
    let now = sessions.now() + Duration::from_secs(run.seconds);
    let respond = |sequence: u64| {
        let length = *run.responses.get((sequence - run.first) as usize)?;
        Some(length.map(|it| vec![sequence as u8; it].into()).ok_or(()))
    };
    let mut ran = Vec::new();
    let mut next = run.first;
    while let Some(response) = respond(next) {
        let begun = sessions.begin(now, &request(id, next, run.acknowledged));
        if begun == Ok(SessionBegin::Run) {
            ran.push(next);
            let Ok(response) = response else { break };
            sessions.complete(now, id, next, response).unwrap();
        }
        next += 1;
        if in_runs && begun == Ok(SessionBegin::Run) {
            let result = sessions.run_consecutive(id, next, |sequence| {
                let response = respond(sequence)?;
                ran.push(sequence);
                next += 1;
                Some(response)
            });
            if result.is_err() {
                break;
            }
        }
    }
    ran
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(1_000)))]

    #[test]
    fn a_run_equals_its_requests(limits in any_limits(), runs in runs()) {
        let mut single = ClientSessions::new(limits);
        let ids = [(); 3].map(|()| single.open(at(0)).unwrap());
        let mut joined = single.clone();
        for run in &runs {
            let id = ids[run.session];
            let expected = submit(&mut single, id, run, false);
            prop_assert_eq!(submit(&mut joined, id, run, true), expected);
            prop_assert_eq!(joined.snapshot(), single.snapshot());
            let totals = |it: &ClientSessions| (it.requests(), it.running(), it.response_bytes());
            prop_assert_eq!(totals(&joined), totals(&single));
            prop_assert_eq!(joined.next_expiry(), single.next_expiry());
        }
    }
}

#[test]
fn a_run_goes_on_until_the_window_ends() {
    let mut sessions = ClientSessions::new(SessionLimits::default());
    let session = sessions.open(at(0)).unwrap();
    let respond = |_| Some(Ok::<_, ()>(text("done")));
    sessions.run_consecutive(session, 0, respond).unwrap();
    assert_eq!(sessions.requests(), 512);
}
