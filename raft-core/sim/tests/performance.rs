//! The performance of the Raft core as a table. `performance.txt` only changes if the protocol
//! does, and is equal on all machines.
//! `UPDATE_EXPECT=1 cargo test -p quorate-raft-sim --test raft_sim performance::` updates it.

use core::fmt::Write;

use expect_test::expect_file;
use quorate_raft_sim::Load;

#[test]
fn the_cost_of_commits_and_elections_is_known() {
    let mut table = String::from(
        "From a proposal to its acknowledgement, in round trips, and what goes over the network \
         for a command of 100 bytes.\nDisks take no time.\n\n\
         nodes   loss  pipeline  median    p99  slowest  messages   bytes\n",
    );
    for nodes in [1, 3, 5, 7] {
        for loss_ppm in [0, 10_000, 50_000] {
            for pipeline in [1, 8, 64] {
                if nodes == 1 && (loss_ppm > 0 || pipeline > 1) {
                    continue;
                }
                let load = Load {
                    nodes,
                    loss_ppm,
                    pipeline,
                    commands: 300,
                };
                let commits = load.commits(1);
                let _ = writeln!(
                    table,
                    "{nodes:>5}  {:>3} %  {pipeline:>8}  {:>6.2}  {:>5.2}  {:>7.2}  {:>8.2}  \
                     {:>6.0}",
                    loss_ppm / 10_000,
                    commits.median_round_trips,
                    commits.p99_round_trips,
                    commits.slowest_round_trips,
                    commits.messages,
                    commits.bytes,
                );
            }
        }
    }
    table.push_str(
        "\nFrom the death of a leader to the next one, in election timeouts, over 40 seeds.\n\n\
         nodes   loss  median  slowest\n",
    );
    for nodes in [3, 5, 7] {
        for loss_ppm in [0, 10_000, 50_000] {
            let load = Load {
                nodes,
                loss_ppm,
                pipeline: 1,
                commands: 0,
            };
            let elections = load.elections(0..40);
            let _ = writeln!(
                table,
                "{nodes:>5}  {:>3} %  {:>6.2}  {:>7.2}",
                loss_ppm / 10_000,
                elections.median_timeouts,
                elections.slowest_timeouts,
            );
        }
    }
    expect_file!["performance.txt"].assert_eq(&table);
}
