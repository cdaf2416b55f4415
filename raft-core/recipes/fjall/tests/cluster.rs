//! Members as processes, which answer questions about their own state.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use std::{env, fs, thread};

use quorate_raft::{App, Client, ClientSettings, Member, Note, ReadLevel, Rest, Settings};
use quorate_raft::{StoreError, Stored};
use quorate_raft_fjall::{Command, Response, Store};
use quorate_test_kit::{PATIENCE, Process, block_until, nowhere, this_test};

static COMMITS: AtomicU64 = AtomicU64::new(0);
static COPIES: AtomicU64 = AtomicU64::new(0);

/// The store, with counters. With `SLOW_COPY`, a copy takes at least 10 s and 50 commits.
struct Watched(Store);

impl App for Watched {
    type Command = Command;
    type Response = Response;

    fn apply(&mut self, command: Command) -> Result<Response, StoreError> {
        self.0.apply(command)
    }
}

impl Stored for Watched {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        Store::open(directory).map(Self)
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        self.0.notes()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        COMMITS.fetch_add(1, Relaxed);
        self.0.commit(note)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let rest = self.0.copy(directory)?;
        let goal = COMMITS.load(Relaxed) + 50;
        Ok(Rest::new(move |pace| {
            if env::var_os("SLOW_COPY").is_some() {
                thread::sleep(Duration::from_secs(10));
                block_until("commits during a copy", || COMMITS.load(Relaxed) >= goal);
            }
            rest.finish(pace)?;
            COPIES.fetch_add(1, Relaxed);
            Ok(())
        }))
    }
}

/// Answers each line of stdin with a line that begins with `= `.
#[test]
#[ignore = "the program of a member"]
fn member() {
    let mut settings = Settings::from_env().unwrap();
    settings.timeout = PATIENCE;
    let entries = env::var("SNAPSHOT_EVERY").unwrap().parse().unwrap();
    settings.tune(move |node| (node.snapshot_every, node.keep_entries) = (entries, 5));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let member = match runtime.block_on(Member::<Watched>::start(settings)) {
        Ok(member) => member,
        Err(error) => return println!("= {error}"),
    };
    println!("= started");
    for question in std::io::stdin().lines().map(Result::unwrap) {
        let status = member.status();
        match &*question {
            "copies" => println!("= {}", COPIES.load(Relaxed)),
            "log start" => println!("= {}", status.raft.start.index.0),
            "applied" => println!("= {}", status.applied.0),
            _ => {
                let key = question.strip_prefix("get ").unwrap().to_owned();
                let view = move |store: &Watched, _| store.0.get(&key).unwrap();
                let value = runtime.block_on(member.read(ReadLevel::Linearizable, view));
                let value = value.unwrap().unwrap_or_default();
                println!("= {}", String::from_utf8(value).unwrap());
            }
        }
    }
}

pub struct Cluster {
    pub running: BTreeMap<usize, Process>,
    /// For the members that start next.
    pub variables: BTreeMap<&'static str, String>,
    pub directory: tempfile::TempDir,
    /// Of the members 1 to 3.
    addresses: [String; 3],
    initial_members: usize,
}

impl Cluster {
    /// Starts no member yet. The log is short, so a member that joins needs a copy.
    pub fn new(initial_members: usize) -> Self {
        Self {
            running: BTreeMap::new(),
            variables: BTreeMap::from([("SNAPSHOT_EVERY", "40".into())]),
            directory: tempfile::tempdir().unwrap(),
            addresses: [(); 3].map(|()| nowhere()),
            initial_members,
        }
    }

    pub fn data(&self, id: usize) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub fn spawn(&mut self, id: usize) {
        let founders = (1..=self.initial_members).zip(&self.addresses);
        let founders = Vec::from_iter(founders.map(|(id, address)| format!("{id}={address}")));
        let mut command = this_test("cluster::member");
        command
            .env_clear()
            .envs(&self.variables)
            .env("QUORATE_ID", id.to_string())
            .env("QUORATE_DATA", self.data(id))
            .env("QUORATE_LISTEN", &self.addresses[id - 1])
            .env("QUORATE_FOUNDERS", founders.join(","))
            .env("QUORATE_INSECURE_ADMIN", "true")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        self.running.insert(id, Process::start(&mut command));
    }

    pub fn start(&mut self, ids: &[usize]) {
        ids.iter().for_each(|&id| self.spawn(id));
        for &id in ids {
            assert_eq!(self.answer(id), "started", "member {id}");
        }
    }

    pub fn kill(&mut self, id: usize) {
        self.running.remove(&id).unwrap().kill();
    }

    pub fn wipe(&mut self, id: usize) {
        self.kill(id);
        fs::remove_dir_all(self.data(id)).unwrap();
    }

    /// The first answer is `started`, or the error of the start.
    pub fn answer(&self, id: usize) -> String {
        let mut lines = std::iter::from_fn(|| self.running[&id].line());
        let answer = lines.find_map(|line| line.strip_prefix("= ").map(str::to_owned));
        answer.unwrap_or_else(|| panic!("member {id} has exited"))
    }

    pub fn ask(&mut self, id: usize, question: &str) -> String {
        let child = self.running.get_mut(&id).unwrap().child();
        writeln!(child.stdin.as_mut().unwrap(), "{question}").unwrap();
        self.answer(id)
    }

    pub fn number(&mut self, id: usize, question: &str) -> u64 {
        self.ask(id, question).parse().unwrap()
    }

    pub fn settings(&self) -> ClientSettings {
        let mut settings = ClientSettings::new(&self.addresses[..self.initial_members]);
        settings.timeout = PATIENCE;
        settings
    }

    pub fn client(&self) -> Client<Store> {
        Client::new(self.settings()).unwrap()
    }
}

/// The value of a key after `count` calls of [`append`].
pub fn letters(count: usize) -> String {
    ('a'..='z').cycle().take(count).collect()
}

/// Appends the letter with this index. A write that was lost or doubled changes the response.
pub async fn append(client: &Client<Store>, key: &str, index: usize) {
    let letter = vec![b'a' + (index % 26) as u8];
    let response = client.write(Command::Append(key.into(), letter.into()));
    assert_eq!(
        response.await.unwrap(),
        Response::Length(index + 1),
        "{key}"
    );
}
