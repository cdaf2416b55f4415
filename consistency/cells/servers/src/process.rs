//! Programs that end with the process that started them.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_test_kit::{Process, block_for, block_until, not_tested};
use tempfile::TempDir;

/// Runs a server until its own stdin ends, then stops the server and deletes the directory. The
/// kernel closes the other end of stdin when this process ends, whatever ends it.
const WATCH: &str = r#"
directory=$1 signal=$2
shift 2
exec 3<&0
"$@" </dev/null 3<&- &
server=$!
echo "$server" >"$directory/server.pid"
{ read -r _ <&3; kill -s "$signal" "$server"; } &
wait "$server"
kill "$!" 2>/dev/null
[ -e "$directory/keep" ] || rm -rf "$directory"
"#;

/// Finds a program on `PATH`, or where Debian puts those of PostgreSQL.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut versions: Vec<_> = fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .filter_map(|version| Some(version.ok()?.path().join("bin")))
        .collect();
    versions.sort();
    let found = env::split_paths(&path)
        .chain([PathBuf::from("/usr/sbin")])
        .chain(versions.into_iter().rev())
        .map(|directory| directory.join(name))
        .find(|program| program.is_file());
    if found.is_none() {
        not_tested(&format!("`{name}` is not installed"));
    }
    found
}

/// A temporary directory, and who runs the programs in it.
pub(crate) struct Home {
    directory: TempDir,
    /// Set if this process is root. PostgreSQL and PgBouncer refuse to run as root.
    nobody: Option<Account>,
}

#[derive(Clone, Copy)]
struct Account {
    user: u32,
    group: u32,
}

impl Home {
    pub(crate) fn new() -> Self {
        let directory = Self::of_this_user().directory;
        let owner = fs::metadata(directory.path()).expect("the directory exists");
        let nobody = (owner.uid() == 0).then(nobody);
        if let Some(Account { user, group }) = nobody {
            chown(directory.path(), Some(user), Some(group)).expect("root may change the owner");
        }
        Self { directory, nobody }
    }

    /// For a program that may be installed in a folder that only this user can read.
    pub(crate) fn of_this_user() -> Self {
        Self {
            directory: TempDir::with_prefix("quorate-").expect("a temporary directory"),
            nobody: None,
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let log = File::options()
            .append(true)
            .create(true)
            .open(self.path().join("log"))
            .expect("the directory can be written");
        let mut command = Command::new(program);
        command
            .current_dir(self.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file can be opened twice"))
            .stderr(log);
        if let Some(Account { user, group }) = self.nobody {
            command.uid(user).gid(group);
        }
        command
    }

    /// Runs a program that prepares the server.
    pub(crate) fn run(&self, program: &Path, arguments: &[&str]) {
        let status = self.command(program).args(arguments).status();
        assert!(
            status.is_ok_and(|status| status.success()),
            "{} failed:\n{}",
            program.display(),
            self.log()
        );
    }

    /// Starts a server, and waits until it is `ready`. `signal` stops it without waiting for
    /// clients.
    pub(crate) fn serve(
        self,
        signal: &str,
        program: &Path,
        arguments: &[String],
        ready: impl Fn(&Path) -> bool,
    ) -> Server {
        let mut watch: Vec<OsString> = vec!["-c".into(), WATCH.into(), "watch".into()];
        watch.extend([self.path().into(), signal.into(), program.into()]);
        let mut shell = self.command("/bin/sh");
        shell.args(watch).args(arguments).stdin(Stdio::piped());
        // Ctrl-C in a terminal reaches this process only, which then ends the server.
        shell.process_group(0);
        // The shell deletes the directory of a server that has failed. An open file can still be
        // read.
        let log = File::open(self.path().join("log")).expect("the command has created the log");
        let mut server = Server {
            shell: Process::start(&mut shell),
            home: self,
        };
        let program = program.display();
        block_until(&format!("the start of {program}"), || {
            assert!(
                server.shell.status().is_none(),
                "{program} did not start:\n{}",
                io::read_to_string(&log).unwrap_or_default()
            );
            ready(server.home.path())
        });
        server
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path().join("log")).unwrap_or_default()
    }
}

/// The user and group that every system has for programs without privileges.
fn nobody() -> Account {
    let users = fs::read_to_string("/etc/passwd").expect("the system has a list of users");
    users
        .lines()
        .find_map(|line| {
            let mut fields = line.strip_prefix("nobody:")?.split(':').skip(1);
            Some(Account {
                user: fields.next()?.parse().ok()?,
                group: fields.next()?.parse().ok()?,
            })
        })
        .expect("the system has a user `nobody`")
}

/// A running server. Dropping it stops the server and deletes its directory.
pub(crate) struct Server {
    shell: Process,
    home: Home,
}

impl Server {
    /// Sends `signal` to the server's process.
    pub(crate) fn signal(&self, signal: &str) {
        let id = block_for("the id of the server's process", || {
            let line = fs::read_to_string(self.home.path().join("server.pid")).ok()?;
            line.strip_suffix('\n').map(str::to_owned)
        });
        self.signal_process(signal, &id);
    }

    fn signal_process(&self, signal: &str, id: &str) {
        let kill = ["-c", r#"kill -s "$0" "$1""#, signal, id];
        self.home.run(Path::new("/bin/sh"), &kill);
    }

    /// Sends `signal` to the process with this id, waits for the end of the server, and moves its
    /// folder `data` to a new home.
    pub(crate) fn move_out(mut self, signal: &str, id: &str) -> Home {
        let old = self.home.path();
        fs::write(old.join("keep"), "").expect("the directory can be written");
        self.signal_process(signal, id);
        self.shell.wait();
        let new = Home::new();
        fs::rename(old.join("data"), new.path().join("data")).expect("both are temporary");
        new
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.shell.child().stdin.take());
        let _ = self.shell.child().wait();
    }
}
