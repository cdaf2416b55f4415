//! Checks that the workflows, which divide the steps among their jobs, leave none out.

use crate::read;

#[test]
fn a_workflow_runs_each_step() {
    let ci = read(".github/workflows/ci.yml");
    let nightly = read(".github/workflows/long.yml");
    for script in [".ci/run", ".ci/long", ".ci/release"] {
        let lines = ci.lines().chain(nightly.lines());
        let jobs = lines.filter(|line| line.contains(script));
        let run: Vec<_> = jobs.flat_map(str::split_whitespace).collect();
        let text = read(script);
        let (_, steps) = text.split_once("\nsteps=(").unwrap();
        for step in steps.split_once(')').unwrap().0.split_whitespace() {
            // Each job begins with `tools`, and the histories of `published` are in no one place.
            let is_exempt = ["tools", "published"].contains(&step);
            assert!(
                is_exempt || run.contains(&step),
                "no job runs `{script} {step}`"
            );
        }
    }
}
