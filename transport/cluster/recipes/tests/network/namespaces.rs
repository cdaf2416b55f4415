//! A network of namespaces, with the kernel's TCP and the resolver of the C library.
//!
//! Each host has the address `10.SUBNET.HOST.2`, and one link to a router. The router drops packets
//! and runs two name servers. No link leads outside. The namespaces have no names, so the kernel
//! removes them with their last process.

use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, io, thread};

use quorate_test_kit::Process;

use crate::{HOSTS, Host, MEMBERS, Network, programs, publish};

const NAME_SERVERS: [&str; 2] = ["10.53.0.1", "10.53.0.2"];
const PORTS: [u16; 2] = [7000, 8000];

pub(crate) struct Namespaces {
    router: Namespace,
    hosts: [Namespace; 4],
    _name_servers: Process,
}

impl Namespaces {
    pub(crate) fn new(folder: &Path) -> Self {
        let servers = NAME_SERVERS.map(|address| format!("nameserver {address}\n"));
        fs::write(folder.join("resolv.conf"), servers.concat()).unwrap();
        fs::write(folder.join("nsswitch.conf"), "hosts: dns\n").unwrap();
        let router = Namespace::new(folder);
        // A check of the reverse path would extend a one-way cut to both directions.
        router.run(
            "cd /proc/sys/net/ipv4
             echo 1 >ip_forward
             echo 0 | tee conf/all/rp_filter conf/default/rp_filter",
        );
        router.ip(NAME_SERVERS.map(|address| format!("address add {address} dev lo")));
        let hosts = HOSTS.map(|host| {
            let inside = Namespace::new(folder);
            router.ip([
                format!(
                    "link add host{host} type veth peer name uplink netns {}",
                    inside.id
                ),
                format!("address add 10.1.{host}.1/24 dev host{host}"),
                format!("address add 10.2.{host}.1/24 dev host{host}"),
                format!("link set host{host} up"),
            ]);
            inside.run(
                "mount --no-mtab --bind resolv.conf /etc/resolv.conf
                 mount --no-mtab --bind nsswitch.conf /etc/nsswitch.conf",
            );
            inside.move_to(1, host);
            inside
        });
        let mut command = programs::command("name-servers", |program| router.command(program));
        let name_servers = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        while name_servers.line().expect("the name servers run") != "ready" {}
        Self {
            router,
            hosts,
            _name_servers: name_servers,
        }
    }

    /// The process that keeps the namespace of the router.
    pub(crate) const fn router_process(&self) -> u32 {
        self.router.id
    }

    fn change_rules(&self, verb: &str, pairs: &[(Host, Host)]) {
        let rule = |(from, to)| format!("rule {verb} iif host{from} to 10.1.{to}.2 blackhole");
        self.router.ip(pairs.iter().copied().map(rule));
    }
}

impl Network for Namespaces {
    fn command(&self, host: Host, program: &OsStr) -> Command {
        self.hosts[usize::from(host)].command(program)
    }

    fn listen(&self, _: Host) -> [SocketAddr; 2] {
        PORTS.map(|port| (Ipv4Addr::UNSPECIFIED, port).into())
    }

    fn cut(&self, pairs: &[(Host, Host)]) {
        self.change_rules("add", pairs);
    }

    fn repair(&self, pairs: &[(Host, Host)]) {
        self.change_rules("delete", pairs);
    }

    fn forget_flows(&self) -> usize {
        let mut rules = Vec::new();
        for host in &self.hosts {
            for socket in host.run("ss -4tnH state established").lines() {
                let mut ends = socket.split(' ').filter_map(|word| word.split_once(':'));
                let (from, sport) = ends.next().unwrap();
                let (to, dport) = ends.next().unwrap();
                rules.push(format!(
                    "rule add from {from} to {to} ipproto 6 sport {sport} dport {dport} blackhole"
                ));
            }
        }
        let flows = rules.len() / 2;
        self.router.ip(rules);
        flows
    }

    fn change_addresses(&self) {
        self.router
            .ip(MEMBERS.map(|id| format!("route add blackhole 10.1.{id}.2")));
        for member in MEMBERS {
            self.hosts[usize::from(member)].move_to(2, member);
        }
    }

    fn dialed(&self) -> usize {
        self.hosts.iter().map(Namespace::active_opens).sum()
    }

    fn long_time(&self) -> Duration {
        Duration::from_secs(60)
    }
}

/// A network namespace and a mount namespace, which an idle process keeps alive.
struct Namespace {
    id: u32,
    folder: PathBuf,
    _keeper: Process,
}

impl Namespace {
    fn new(folder: &Path) -> Self {
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "--propagation=private", "sh", "-ec"]);
        command.arg("ip link set lo up; echo ready; exec cat");
        let mut keeper = Process::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        // Before this line, the process may still be in the namespaces of the machine.
        keeper.line().expect("namespaces need root and iproute2");
        Self {
            id: keeper.child().id(),
            folder: folder.to_owned(),
            _keeper: keeper,
        }
    }

    fn command(&self, program: &OsStr) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--target", &self.id.to_string()]);
        command
            .args(["env", "--chdir"])
            .arg(&self.folder)
            .arg(program);
        command
    }

    fn run(&self, script: &str) -> String {
        let mut shell = self.command("sh".as_ref());
        let output = shell.args(["-ec", script]).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn ip(&self, commands: impl IntoIterator<Item = String>) {
        let lines = Vec::from_iter(commands).join("\n");
        self.run(&format!("echo '{lines}' | ip -batch -"));
    }

    fn move_to(&self, subnet: u8, host: Host) {
        self.run(&format!(
            "ip address flush dev uplink
             ip address add 10.{subnet}.{host}.2/24 dev uplink
             ip link set uplink up
             ip route replace default via 10.{subnet}.{host}.1"
        ));
        publish(&self.folder, host, Ipv4Addr::new(10, subnet, host, 2));
    }

    fn active_opens(&self) -> usize {
        let counters = fs::read_to_string(format!("/proc/{}/net/snmp", self.id)).unwrap();
        let tcp = Vec::from_iter(counters.lines().filter(|line| line.starts_with("Tcp:")));
        let mut columns = tcp[0].split(' ').zip(tcp[1].split(' '));
        let (_, opens) = columns.find(|(name, _)| *name == "ActiveOpens").unwrap();
        opens.parse().unwrap()
    }
}

/// Runs until stdin closes. In a slow resolver, the first server is silent, so glibc asks the
/// second one after 5 s.
pub(crate) fn serve_names() {
    for address in NAME_SERVERS {
        let socket = UdpSocket::bind((address, 53)).unwrap();
        thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, asker)) = socket.recv_from(&mut query) {
                let is_slow = address == NAME_SERVERS[0] && Path::new("slow").exists();
                if is_slow || Path::new("dead").exists() {
                    fs::write("hindered", "").unwrap();
                } else {
                    let _ = socket.send_to(&response(&query[..length]), asker);
                }
            }
        });
    }
    println!("ready");
    io::read_to_string(io::stdin()).unwrap();
}

/// Answers a query with one question (RFC 1035, section 4.1). Only its first label matters.
fn response(query: &[u8]) -> Vec<u8> {
    const TYPE_A_CLASS_IN: [u8; 4] = [0, 1, 0, 1];
    let label = String::from_utf8_lossy(&query[13..][..usize::from(query[12])]);
    let mut response = query.to_vec();
    response[2] |= 0x84; // An authoritative response.
    if query.ends_with(&TYPE_A_CLASS_IN)
        && let Ok(address) = fs::read_to_string(format!("{label}.test"))
    {
        response[7] = 1; // The number of records.
        response.extend([0xc0, 12]); // Points to the name in the question.
        response.extend(TYPE_A_CLASS_IN);
        response.extend([0, 0, 0, 0, 0, 4]); // No caching, and four bytes of data.
        response.extend(address.parse::<Ipv4Addr>().unwrap().octets());
    }
    response
}
