//! Three real processes, which are killed while clients call them.

use std::net::UdpSocket;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;
use std::{fs, io, thread};

use quorate_clocks::{NodeId, SplitMix64, SystemClock};
use quorate_compose::service::process::{self, Members};
use quorate_compose::story::cluster::IDS;
use quorate_compose::story::history::{Record, judge};
use quorate_test_kit::{PATIENCE, Process, block_until};
use tempfile::TempDir;

use crate::clients::random_call;

struct Deployment {
    members: Members,
    directory: TempDir,
    clock: SystemClock,
    history: Mutex<Vec<Record>>,
}

impl Deployment {
    fn new() -> Self {
        // Below the ephemeral ports, so that no client takes the port of a killed member.
        let ports = 10_000 + (std::process::id() % 6_000 * 3) as u16..32_768;
        let free = ports.filter_map(|port| UdpSocket::bind(("127.0.0.1", port)).ok());
        let addresses = free.map(|socket| socket.local_addr().unwrap());
        Self {
            members: IDS.into_iter().zip(addresses).collect(),
            directory: tempfile::tempdir().unwrap(),
            clock: SystemClock::new(),
            history: Mutex::default(),
        }
    }

    fn command(&self, line: &str) -> Command {
        let addresses = Vec::from_iter(self.members.values().map(ToString::to_string));
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-compose"));
        command.args(line.split(' ')).stdout(Stdio::piped());
        command.env("MEMBERS", addresses.join(","));
        command.current_dir(&self.directory);
        command
    }

    fn start(&self, id: NodeId) -> Process {
        Process::start(&mut self.command(&format!("serve {} {id}", id.0)))
    }

    /// Makes calls until the sender of `stop` is dropped.
    fn run_client(&self, client: u64, stop: &mpsc::Receiver<()>) {
        let mut random = SplitMix64::new(client);
        while stop.try_recv() == Err(TryRecvError::Empty) {
            let call = random_call(client, &self.history.lock().unwrap(), &mut random);
            let began = self.clock.now();
            let reply = process::call(&self.members, &call, PATIENCE).unwrap();
            self.history.lock().unwrap().push(Record {
                client,
                call,
                answer: reply.answer,
                index: reply.index,
                span: began..self.clock.now(),
            });
            thread::sleep(Duration::from_millis(random.below(10)));
        }
    }

    fn until_more_answers(&self) {
        let answers = || self.history.lock().unwrap().len();
        let wanted = answers() + 80;
        block_until("more answers", || answers() >= wanted);
    }
}

fn until_line(process: &Process, is_wanted: impl Fn(&str) -> bool) -> String {
    let mut lines = std::iter::from_fn(|| process.line());
    lines.find(|line| is_wanted(line)).unwrap()
}

#[test]
fn clients_see_no_fault_while_members_are_killed_and_a_disk_is_lost() {
    let deployment = &Deployment::new();
    let mut members = IDS.map(|id| deployment.start(id));
    thread::scope(|scope| {
        let _running = [0, 1, 2].map(|client| {
            let (running, stop) = mpsc::channel();
            scope.spawn(move || deployment.run_client(client, &stop));
            running
        });
        deployment.until_more_answers();

        let line = until_line(&members[0], |line| line.ends_with(" leads"));
        let leads = |id| line == format!("{id} leads");
        let leader = IDS.into_iter().position(leads).unwrap();
        members[leader].kill();
        deployment.until_more_answers();
        members[leader] = deployment.start(IDS[leader]);
        deployment.until_more_answers();

        members.iter_mut().for_each(Process::kill);
        fs::remove_dir_all(deployment.directory.path().join("n3")).unwrap();
        members[0] = deployment.start(IDS[0]);
        members[1] = deployment.start(IDS[1]);
        let mut empty = Process::start(deployment.command("serve 3 n3").stderr(Stdio::piped()));
        assert!(!empty.wait().success());
        let message = io::read_to_string(empty.child().stderr.take().unwrap()).unwrap();
        assert!(message.contains("its votes are lost"), "{message}");
        assert!(message.contains("quorate-compose replace"), "{message}");

        block_until("the replacement", || {
            let output = deployment.command("replace 3").output().unwrap();
            output.status.success()
        });
        members[2] = deployment.start(IDS[2]);
        until_line(&members[1], |line| line.contains("learners n3"));
        until_line(&members[1], |line| line == "voters n1 n2 n3");
        // Each further write needs the new disk.
        members[0].kill();
        deployment.until_more_answers();
    });
    judge(&deployment.history.lock().unwrap()).unwrap();
}
