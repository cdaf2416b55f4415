//! Stands for three machines with systemd: directories are their disks, and processes their units.
//! Users, groups and the unit's sandbox are not imitated.

use std::fs;

use quorate_test_kit::{Process, Signal, nowhere};

use super::{Terminal, commands};
use crate::serve::processes::Cluster;

pub(crate) struct Machine {
    pub(crate) id: u64,
    pub(crate) terminal: Terminal,
    unit: Option<Process>,
}

impl Machine {
    /// The machines 10.0.0.1 to 10.0.0.3, with the guide's certificates and tokens.
    pub(crate) fn three(cluster: &Cluster) -> [Self; 3] {
        Self::several(cluster, [1, 2, 3])
    }

    /// Follows the guide to create a new CA, certificates and tokens, away from the machines.
    pub(super) fn certify(cluster: &Cluster, ids: &[u64], folder: &str) {
        let mut operator = Terminal::new(cluster.dir.path());
        let nodes = Vec::from_iter(ids.iter().map(|id| format!("--node {id}=127.0.0.1")));
        let written = "--node 1=10.0.0.1 --node 2=10.0.0.2 --node 3=10.0.0.3";
        operator.replace(written, &nodes.join(" "));
        operator.replace("certs secrets", &format!("certs {folder}"));
        operator.follow("operations.md#systemd", "quorate certs");
    }

    pub(super) fn several<const N: usize>(cluster: &Cluster, ids: [u64; N]) -> [Self; N] {
        Self::certify(cluster, &ids, "secrets");
        Self::with_secrets(cluster, ids)
    }

    /// Takes the certificates and tokens from the folder `secrets`.
    pub(crate) fn with_secrets<const N: usize>(cluster: &Cluster, ids: [u64; N]) -> [Self; N] {
        ids.map(|id| {
            let mut terminal = Terminal::new(&cluster.data(id));
            terminal.run("mkdir -p etc/quorate var/lib usr/local/bin");
            terminal.run(&format!(
                "cp ../secrets/{{ca.pem,*.token,node-{id}.*}} etc/quorate"
            ));
            for folder in ["/var/lib/", "/etc/", "/usr/local/bin/"] {
                terminal.replace(folder, &format!("{}{folder}", cluster.data(id).display()));
            }
            for other in ids {
                terminal.replace(&format!("10.0.0.{other}:7000"), &cluster.raft(other));
                terminal.replace(&format!("10.0.0.{other}:7101"), &cluster.raft(other));
                terminal.replace(&format!("10.0.0.{other}:8000"), &cluster.http(other));
                terminal.replace(&format!("10.0.0.{other}:8101"), &cluster.http(other));
            }
            // A command without an address must not reach the default port.
            terminal.run(&format!("export QUORATE_SERVER={}", nowhere()));
            Self {
                id,
                terminal,
                unit: None,
            }
        })
    }

    /// Writes the variables of a unit, adapted from those of the first machine.
    pub(crate) fn configure(&self, unit: &str, variables: &str) {
        let mut variables = variables.to_owned();
        for before in ["ID=", "LISTEN=10.0.0.", "HTTP=10.0.0.", "node-"] {
            variables = variables.replace(&format!("{before}1"), &format!("{before}{}", self.id));
        }
        self.terminal.write(&format!("etc/{unit}.env"), &variables);
    }

    fn start(&mut self, unit: &str) {
        let program = match unit {
            "quorate" => "quorate serve",
            "bank" => "/usr/local/bin/bank",
            _ => panic!("there is no unit {unit}"),
        };
        fs::create_dir_all(self.terminal.directory.join("var/lib").join(unit)).unwrap();
        let variables = format!("set -a; QUORATE_DATA=/var/lib/{unit}; . /etc/{unit}.env");
        assert!(self.unit.is_none(), "{unit} runs already");
        self.unit = Some(self.terminal.start(&format!("{variables}; exec {program}")));
    }

    pub(crate) fn run(&mut self, command: &str) {
        // Only this program can run the `systemctl` at the ends of a chain. A failure panics.
        if let Some((first, rest)) = command
            .split_once("&&")
            .filter(|(first, _)| first.starts_with("systemctl "))
        {
            self.run(first.trim());
            return self.run(rest.trim());
        }
        if let Some((rest, last)) = command
            .rsplit_once("&&")
            .filter(|(_, last)| last.trim().starts_with("systemctl "))
        {
            self.run(rest.trim());
            return self.run(last.trim());
        }
        match Vec::from_iter(command.split(' '))[..] {
            ["systemctl", "start", unit] | ["systemctl", "enable", "--now", unit] => {
                self.start(unit)
            }
            ["systemctl", "stop", _] => {
                let mut process = self.unit.take().unwrap();
                process.signal(Signal::TERM);
                assert!(process.wait().success());
            }
            ["systemctl", "restart", unit] => {
                self.run(&format!("systemctl stop {unit}"));
                self.start(unit);
            }
            _ => drop(self.terminal.run(command)),
        }
    }

    /// Follows a section of a guide to stop all units, and to start them without their data.
    pub(crate) fn empty_all(machines: &mut [Self], section: &str) {
        for step in ["systemctl stop", "systemctl start"] {
            for machine in &mut *machines {
                for command in commands(section, step) {
                    machine.run(&command);
                }
            }
        }
    }
}
