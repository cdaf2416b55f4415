//! Three real processes, which are killed while clients call them.

use std::net::{TcpListener, UdpSocket};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;
use std::{fs, io, thread};

use quorate_clocks::{NodeId, SplitMix64, SystemClock};
use quorate_compose::service::Members;
use quorate_compose::service::app::Answer;
use quorate_compose::service::client::Connection;
use quorate_compose::service::protocol::Call;
use quorate_compose::story::cluster::IDS;
use quorate_compose::story::history::{Record, judge, read_after};
use quorate_idempotency::SessionId;
use quorate_test_kit::{
    PATIENCE, Process, block_for, block_until, copy_directory, has_own_network,
};
use tempfile::TempDir;

use crate::clients::{PAY, numbered, random_call};

struct Deployment {
    members: Members,
    /// The TCP ports with the same numbers. They keep other runs off the port of a killed member.
    _claims: Vec<TcpListener>,
    directory: TempDir,
    clock: SystemClock,
    history: Mutex<Vec<Record>>,
}

impl Deployment {
    fn new() -> Self {
        // Below the ephemeral ports, so that no client takes the port of a killed member.
        let ports = 10_000 + (std::process::id() % 6_000 * 3) as u16..32_768;
        let address = |claim: &TcpListener| claim.local_addr().unwrap();
        let claims = ports.filter_map(|port| TcpListener::bind(("127.0.0.1", port)).ok());
        let free = claims.filter(|claim| UdpSocket::bind(address(claim)).is_ok());
        let claims = Vec::from_iter(free.take(IDS.len()));
        Self {
            members: IDS.into_iter().zip(claims.iter().map(address)).collect(),
            _claims: claims,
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

    fn connect(&self, timeout: Duration) -> Connection {
        Connection::new(self.members.clone(), timeout).unwrap()
    }

    /// Runs the program, and checks how its output or its error begins. Returns all of it.
    fn expect(&self, line: &str, start: &str) -> String {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.starts_with(start), "{line}: {text}");
        text
    }

    /// Makes calls until the sender of `stop` is dropped, and ends with a read.
    fn run_client(&self, client: u64, stop: &mpsc::Receiver<()>) {
        let mut random = SplitMix64::new(client);
        while stop.try_recv() == Err(TryRecvError::Empty) {
            let call = random_call(client, &self.history.lock().unwrap(), &mut random);
            self.call(client, call);
            thread::sleep(Duration::from_millis(random.below(10)));
        }
        let read = read_after(&self.history.lock().unwrap(), client);
        self.call(client, read);
    }

    fn call(&self, client: u64, call: Call) {
        let began = self.clock.now();
        let reply = self.connect(PATIENCE).call(&call).unwrap();
        self.history.lock().unwrap().push(Record {
            client,
            call,
            answer: reply.answer,
            index: reply.index,
            span: began..self.clock.now(),
        });
    }

    fn until_more_answers(&self) {
        let answers = || self.history.lock().unwrap().len();
        let wanted = answers() + 80;
        block_until("more answers", || answers() >= wanted);
    }
}

fn new_lines(process: &Process) -> impl Iterator<Item = String> {
    std::iter::from_fn(|| process.try_line())
}

fn until_line(process: &Process, is_wanted: impl Fn(&str) -> bool) {
    block_until("a line", || new_lines(process).any(|line| is_wanted(&line)));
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

        let announced = |line| IDS.iter().position(|id| line == format!("{id} leads"));
        let latest = || new_lines(&members[0]).filter_map(announced).last();
        let leader = block_for("a leader", latest);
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

/// `commands.txt` beside the directories says what they contain.
#[test]
fn the_directories_of_0_1_4_open() {
    let deployment = Deployment::new();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/format-0.1.4");
    copy_directory(fixture.as_ref(), deployment.directory.path());
    for total in [43, 44] {
        let _members = IDS.map(|id| deployment.start(id));
        // One answer is in the snapshot, and the other in the log.
        deployment.expect("pay ann rent 30", "total 30");
        deployment.expect("pay bob lunch 12", "total 42");
        deployment.expect("write ann late 1 late", "done");
        let paid = deployment.expect(&format!("pay eve {total} 1"), &format!("total {total}"));
        let session = paid.split_whitespace().last().unwrap();
        let found = format!("total {total}, report \"late\"");
        deployment.expect(&format!("read {session}"), &found);
        // The tokens go on counting from 2.
        deployment.expect("write eve early 3 x", "refused, token #3 was never granted");
        // These cause a snapshot in today's format.
        deployment.expect("load 2 200 pay 0", "400 requests");
    }
}

#[test]
fn a_port_beyond_loopback_needs_a_trusted_network() {
    let name = "processes::a_port_beyond_loopback_needs_a_trusted_network";
    if !has_own_network(name, &[]) {
        return;
    }
    let mut deployment = Deployment::new();
    for address in deployment.members.values_mut() {
        address.set_ip([10, 0, 0, 1].into());
    }
    let serve = |id: NodeId, trusted| {
        let mut command = deployment.command(&format!("serve {} {id}", id.0));
        command.env("QUORATE_TRUSTED_NETWORK", trusted);
        Process::start(command.stderr(Stdio::piped()))
    };
    for (trusted, advice) in [
        ("", "QUORATE_TRUSTED_NETWORK=raft"),
        ("http", "QUORATE_TRUSTED_NETWORK=raft"),
        ("true", "\"true\" is an unknown port"),
    ] {
        let mut refused = serve(IDS[0], trusted);
        assert!(!refused.wait().success());
        let message = io::read_to_string(refused.child().stderr.take().unwrap()).unwrap();
        assert!(message.contains(advice), "{message}");
    }
    assert_eq!(deployment.directory.path().read_dir().unwrap().count(), 0);

    let _members = IDS.map(|id| serve(id, "raft"));
    deployment.expect("pay ann rent 30", "total 30");
}

#[test]
fn load_closes_its_sessions_even_after_a_refusal() {
    let deployment = Deployment::new();
    let _members = IDS.map(|id| deployment.start(id));
    deployment.expect("load 1 1 pay 1", "1 requests");
    deployment.expect("load 1 1 write 99 text", "refused");
    for session in [1, 2] {
        let call = numbered(SessionId(session), 1, PAY);
        let reply = deployment.connect(PATIENCE).call(&call).unwrap();
        assert_eq!(reply.answer, Answer::SessionEnded);
    }
}

#[cfg(unix)]
#[test]
fn a_client_retries_a_request_that_has_timed_out() {
    use quorate_compose::service::app::Action;
    use quorate_compose::service::client::Client;
    use quorate_test_kit::Signal;

    let deployment = Deployment::new();
    let mut members = IDS.map(|id| deployment.start(id));
    let open = || Client::open(deployment.connect(Duration::from_secs(1))).ok();
    let mut client = block_for("a session", open);
    let mut run = |action: Action| client.run(action).ok().map(|reply| reply.answer);
    assert_eq!(block_for("an answer", || run(PAY)), Answer::Paid(1));
    // The members find the first attempts in their sockets when they continue.
    members.iter_mut().for_each(|it| it.signal(Signal::STOP));
    assert_eq!(run(PAY), None);
    members.iter_mut().for_each(|it| it.signal(Signal::CONT));
    assert_eq!(block_for("an answer", || run(PAY)), Answer::Paid(2));
    assert_eq!(block_for("an answer", || run(PAY)), Answer::Paid(3));
}
