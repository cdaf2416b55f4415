//! Stands for Kubernetes: processes are the pods, and directories are the volumes.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::{fs, thread};

use quorate_test_kit::{Process, Signal, nowhere, this_test, until, variables_in};

use super::between;
use crate::serve::processes::quorate;
use crate::serve::support::{Http, directory};

/// The number of the pod that tries a backup. It is no member.
const TRIAL: usize = 5;

pub(super) struct Pods {
    pub(super) running: BTreeMap<usize, Process>,
    trial: Option<Process>,
    pub(super) raft: [String; TRIAL + 1],
    http: [String; TRIAL + 1],
    /// The variables of the template, and `IMAGE`.
    template: BTreeMap<&'static str, &'static str>,
    is_template_new: bool,
    replicas: usize,
    directory: tempfile::TempDir,
}

pub(super) const BASE: &str = include_str!("../../../deploy/kubernetes/base/statefulset.yaml");
const OVERLAY: &str = include_str!("../../../../../raft-core/member/deploy/kubernetes/pod.yaml");
const TRIAL_POD: &str =
    include_str!("../../../../../raft-core/member/deploy/kubernetes/trial.yaml");

/// Unlike [`Http`], this accepts a process that ends meanwhile.
fn passes_probe(address: &str) -> bool {
    let mut answer = String::new();
    let asked = TcpStream::connect(address).and_then(|mut stream| {
        stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut answer)
    });
    asked.is_ok() && answer.split(' ').nth(1) == Some("200")
}

impl Drop for Pods {
    fn drop(&mut self) {
        if thread::panicking() {
            for pod in 0..self.replicas {
                eprintln!("The log of bank-{pod}:\n{}", self.log(pod));
            }
        }
    }
}

impl Pods {
    pub(super) fn new() -> Self {
        let pods = Self {
            running: BTreeMap::new(),
            raft: [(); TRIAL + 1].map(|()| nowhere()),
            http: [(); TRIAL + 1].map(|()| nowhere()),
            template: BTreeMap::from_iter(
                (variables_in(BASE).chain(variables_in(OVERLAY)))
                    .chain([("IMAGE", "registry.example/bank:1")]),
            ),
            trial: None,
            is_template_new: false,
            replicas: 0,
            directory: directory(),
        };
        for volume in ["tls", "ca", "backups"] {
            fs::create_dir(pods.path(volume)).unwrap();
        }
        pods
    }

    /// The template has a list of initial members in place of `quorate init`.
    pub(super) fn with_founders() -> Self {
        let mut pods = Self::new();
        pods.template.remove("QUORATE_JOIN");
        pods.template.remove("QUORATE_INIT");
        let founders = "0=bank-0.bank:7000,1=bank-1.bank:7000,2=bank-2.bank:7000";
        pods.template.insert("QUORATE_FOUNDERS", founders);
        pods.template.insert("QUORATE_FOUND", "all");
        pods
    }

    /// What the pod has logged since its last start.
    pub(super) fn log(&self, pod: usize) -> String {
        fs::read_to_string(self.path(&format!("log-{pod}"))).unwrap_or_default()
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Translates the paths and addresses that a pod sees.
    fn local(&self, pod: usize, text: &str) -> String {
        let path = |name: &str| self.path(name).display().to_string();
        match text {
            "[::]:7000" | "127.0.0.1:7000" => self.raft[pod].clone(),
            "[::]:8000" => self.http[pod].clone(),
            // The headless Service, as it resolves at the start of the pod.
            "bank.$(NAMESPACE).svc:7000" => self.raft[..self.replicas].join(","),
            "/data" => path(&format!("data-bank-{pod}")),
            _ if text.starts_with('/') => path(&text[1..]),
            _ => {
                let mut text = text
                    .replace("$(POD)", &format!("bank-{pod}"))
                    .replace(".$(NAMESPACE).svc", "");
                for (other, address) in self.raft.iter().enumerate() {
                    text = text.replace(&format!("bank-{other}.bank:7000"), address);
                }
                assert!(!text.contains(":7000"), "{text} is no pod");
                text
            }
        }
    }

    fn variables(&self, pod: usize) -> impl Iterator<Item = (&str, String)> {
        let template = self.template.iter();
        template.map(move |(name, value)| (*name, self.local(pod, value)))
    }

    pub(super) fn start(&mut self, pod: usize) {
        let mut command = this_test("serve::production::program::main");
        command.envs(self.variables(pod)).stdout(Stdio::piped());
        command.stderr(fs::File::create(self.path(&format!("log-{pod}"))).unwrap());
        self.running.insert(pod, Process::start(&mut command));
    }

    /// Returns whether the pod has ended without an error.
    pub(super) fn stop(&mut self, pod: usize) -> bool {
        let mut process = self.running.remove(&pod).unwrap();
        if process.status().is_none() {
            process.signal(Signal::TERM);
        }
        process.wait().success()
    }

    pub(super) fn scale(&mut self, replicas: usize) {
        self.replicas = replicas;
        for pod in replicas..self.running.len() {
            self.stop(pod);
        }
        (self.running.len()..replicas).for_each(|pod| self.start(pod));
        self.is_template_new = false;
    }

    pub(super) fn wipe(&self, pod: usize) {
        fs::remove_dir_all(self.local(pod, "/data")).unwrap();
    }

    pub(super) async fn probe(&self, pod: usize) -> Http {
        until("the port of the probe", || {
            let said = self.running[&pod].try_line().unwrap_or_default();
            assert!(!said.starts_with("ended"), "{said}");
            TcpStream::connect(&self.http[pod]).is_ok()
        })
        .await;
        Http::new(&self.http[pod])
    }

    pub(super) async fn roll_out(&mut self) {
        for pod in (0..self.running.len()).rev() {
            if self.is_template_new {
                assert!(self.stop(pod), "SIGTERM is no error");
                self.start(pod);
            }
            self.probe(pod).await.ready().await;
        }
        self.is_template_new = false;
    }

    /// Runs `quorate` in a pod.
    pub(super) fn try_exec(&self, pod: usize, arguments: &[&str]) -> Output {
        let mut command = quorate(&[]);
        command.args(arguments.iter().map(|word| self.local(pod, word)));
        command.envs(self.variables(pod)).output().unwrap()
    }

    /// Returns the output of a command that must succeed.
    pub(super) fn exec(&self, pod: usize, arguments: &[&str]) -> String {
        let output = self.try_exec(pod, arguments);
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn start_trial(&mut self) {
        let mut command = this_test("serve::production::program::main");
        command.env("IMAGE", between(TRIAL_POD, "image: ", "\n"));
        for (name, value) in variables_in(TRIAL_POD) {
            command.env(name, self.local(TRIAL, value));
        }
        self.trial = Some(Process::start(command.stdout(Stdio::piped())));
    }

    /// Returns false if the pod ends before it is ready.
    async fn is_trial_ready(&mut self) -> bool {
        let trial = self.trial.as_mut().unwrap();
        until("the trial's probe, or its end", || {
            trial.status().is_some() || passes_probe(&self.http[TRIAL])
        })
        .await;
        trial.status().is_none()
    }

    pub(super) fn delete_trial(&mut self) {
        self.trial = None;
        // The pod may have ended before it created the directory.
        let _ = fs::remove_dir_all(self.local(TRIAL, "/data"));
    }

    pub(super) async fn run(&mut self, commands: &'static str) {
        assert!(self.succeeds(commands).await, "{commands}");
    }

    /// Stops at a command whose failure the guide expects.
    pub(super) async fn succeeds(&mut self, commands: &'static str) -> bool {
        let number = |word: &str, prefix| word.strip_prefix(prefix).unwrap().parse().unwrap();
        for line in commands.lines() {
            println!("{line}");
            let words = line.strip_prefix("$ kubectl ").unwrap().split(' ');
            match Vec::from_iter(words)[..] {
                ["exec", pod, "--", "quorate", ref arguments @ ..] => {
                    println!("{}", self.exec(number(pod, "bank-"), arguments));
                }
                ["scale", "statefulset/bank", to] => self.scale(number(to, "--replicas=")),
                ["rollout", "status", "statefulset/bank"] => self.roll_out().await,
                ["set", what, "statefulset/bank", change] => {
                    match (what, change.split_once('=')) {
                        ("image", Some(("member", image))) => self.template.insert("IMAGE", image),
                        ("env", Some((name, value))) => self.template.insert(name, value),
                        _ => self.template.remove(change.strip_suffix('-').unwrap()),
                    };
                    self.is_template_new = true;
                }
                ["apply", "-k", "raft-core/member/deploy/kubernetes"] => self.scale(3),
                ["wait", "pod", "-l", "app=bank", "--for=condition=Ready", _] => {
                    for pod in 0..self.running.len() {
                        self.probe(pod).await.ready().await;
                    }
                }
                [
                    "create",
                    "-f",
                    "raft-core/member/deploy/kubernetes/trial.yaml",
                ] => {
                    self.start_trial();
                }
                ["wait", "pod/bank-trial", "--for=condition=Ready", _] => {
                    if !self.is_trial_ready().await {
                        return false;
                    }
                }
                ["delete", "pod", "bank-trial"] => self.delete_trial(),
                // Helm and Kustomize put the label on every claim.
                ["delete", "pvc", "-l", "app=bank"] => {
                    (0..3).for_each(|pod| self.wipe(pod));
                    fs::remove_dir_all(self.path("backups")).unwrap();
                }
                ["delete", "pvc", ref claims @ ..] => {
                    for claim in claims {
                        self.wipe(number(claim, "data-bank-"));
                    }
                }
                ["delete", "pod", "-l", "app=bank"] => {
                    self.scale(0);
                    self.scale(3);
                }
                _ => panic!("cannot imitate {line}"),
            }
        }
        true
    }
}
