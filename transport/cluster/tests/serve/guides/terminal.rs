//! Finds the commands of the guides, and runs them as a reader does.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::{env, fs};

use quorate_test_kit::Process;

use crate::pages;

/// The text of the only fenced block of a guide that has these words.
pub(crate) fn block(guide: &str, words: &str) -> String {
    let page = pages::guide(guide);
    let blocks = page.split("```").skip(1).step_by(2);
    let found = Vec::from_iter(blocks.filter(|block| block.contains(words)));
    assert_eq!(found.len(), 1, "blocks of {guide} with {words:?}");
    let (_language, text) = found[0].split_once('\n').unwrap();
    text.to_owned()
}

/// The commands of a [`block`], without their prompts. An indented line continues a command.
pub(crate) fn commands(guide: &str, words: &str) -> Vec<String> {
    let text = format!("\n{}", block(guide, words).trim_end()).replace("\n# ", "\n$ ");
    assert!(text.starts_with("\n$ "), "no prompt in {text}");
    Vec::from_iter(text.split("\n$ ").skip(1).map(str::to_owned))
}

/// Keeps the commands that administer a machine away from the machine of the test.
const STUBS: &str = "groupadd() { :; }; chown() { :; }; systemctl() { false; }\n";

pub(crate) struct Terminal {
    pub(crate) directory: PathBuf,
    /// Addresses and paths of the guides, each with the one that the test uses.
    replacements: Vec<(String, String)>,
    /// The earlier commands that change the shell. Each command has a new shell, and repeats them.
    settings: String,
    /// The commands that end with `&`.
    pub(crate) jobs: Vec<Process>,
}

impl Terminal {
    pub(crate) fn new(directory: &Path) -> Self {
        fs::create_dir_all(directory).unwrap();
        Self {
            directory: directory.to_owned(),
            replacements: Vec::new(),
            settings: STUBS.to_owned(),
            jobs: Vec::new(),
        }
    }

    pub(crate) fn replace(&mut self, written: &str, used: &str) {
        self.replacements.push((written.into(), used.into()));
    }

    fn local(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (written, used) in &self.replacements {
            text = text.replace(written, used);
        }
        // No free port begins like those of the guides.
        for address in ["10.0.0.", "127.0.0.1:7", "127.0.0.1:8"] {
            assert!(!text.contains(address), "an unknown address in {text}");
        }
        text
    }

    /// Writes a file that the guide shows.
    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.join(name), self.local(text)).unwrap();
    }

    fn shell(&self, script: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_quorate")).parent().unwrap();
        let path = format!("{}:{}", programs.display(), env::var("PATH").unwrap());
        let mut shell = Command::new("bash");
        shell.args(["-ec", &self.local(script)]);
        shell.current_dir(&self.directory).env_clear();
        shell.env("PATH", path);
        shell
    }

    /// Starts a script without the settings of this terminal. Its output goes to the file `log`.
    pub(crate) fn start(&self, script: &str) -> Process {
        let path = self.directory.join("log");
        let log = fs::File::options().create(true).append(true).open(path);
        let log = log.unwrap();
        let mut shell = self.shell(script);
        Process::start(shell.stdout(log.try_clone().unwrap()).stderr(log))
    }

    pub(crate) fn output(&self, command: &str) -> Output {
        let script = format!("{}{command}", self.settings);
        self.shell(&script).output().unwrap()
    }

    /// Returns the output of a command that must exit with this code.
    pub(crate) fn exits_with(&self, code: i32, command: &str) -> String {
        let output = self.output(command);
        let log = fs::read_to_string(self.directory.join("log")).unwrap_or_default();
        let found = output.status.code();
        assert_eq!(found, Some(code), "{command}: {output:?}\n{log}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the output of a command that must succeed.
    pub(crate) fn run(&mut self, command: &str) -> String {
        if let Some(job) = command.strip_suffix(" &") {
            let job = self.start(&format!("{}exec {job}", self.settings));
            self.jobs.push(job);
            return String::new();
        }
        let printed = self.exits_with(0, command);
        if matches!(command.split(' ').next(), Some("export" | "set" | "umask")) {
            self.settings += &format!("{command}\n");
        }
        printed
    }

    /// Runs the commands of a [`block`], and returns their output.
    pub(crate) fn follow(&mut self, guide: &str, words: &str) -> String {
        let commands = commands(guide, words);
        commands.iter().map(|command| self.run(command)).collect()
    }
}
