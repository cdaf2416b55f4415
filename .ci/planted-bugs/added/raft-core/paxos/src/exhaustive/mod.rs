/// The tests of known bugs or the random walks must notice each bug of registers.
#[test]
fn planted_bugs_are_noticed() {
    use quorate_clocks::planted;
    use std::process::Command;

    let program = std::env::current_exe().unwrap();
    let first_failure = |bug: &str, tests: &str| {
        let run = Command::new(&program)
            .arg(tests)
            .env("PLANT_BUG", bug)
            .output()
            .unwrap();
        let told = std::string::String::from_utf8_lossy(&run.stdout).into_owned();
        let failed = told.lines().find(|line| line.ends_with("FAILED"))?;
        failed
            .split_whitespace()
            .nth(1)
            .map(std::borrow::ToOwned::to_owned)
    };
    let mut missed = Vec::new();
    for bug in planted::ALL.iter().filter(|bug| bug.list == "paxos") {
        let tests = ["known_bugs", "random_walks"];
        match tests
            .into_iter()
            .find_map(|tests| first_failure(bug.name, tests))
        {
            Some(test) => println!("| `{}` | `{test}` |", bug.name),
            None => missed.push(bug.name),
        }
    }
    assert!(missed.is_empty(), "no test notices {missed:?}");
}
