//! Finds, signals and reaps the processes of a job.

use std::collections::BTreeMap;
use std::fs;

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitIdStatus, getpid, kill_process, kill_process_group,
    test_kill_process_group, waitid,
};

/// The processes that count as the job.
#[derive(Clone, Copy)]
pub(super) enum Family {
    /// All descendants of this process, after [`adopt_orphans`]. `group` is the process group of
    /// the command.
    Descendants {
        group: Option<Pid>,
    },
    Group(Pid),
    /// One child, without its descendants.
    Process(Pid),
}

impl Family {
    /// Processes that have ended or belong to another user are skipped.
    pub(super) fn signal(self, signal: Signal) {
        match self {
            Self::Descendants { group } => {
                let (inside, outside): (Vec<_>, Vec<_>) = descendants(getpid())
                    .into_iter()
                    .partition(|process| process.group == group);
                // One call reaches a shell and its child together. The id of an empty group may
                // belong to somebody else. `/proc` may hide a child, which `peek` still finds.
                let is_own = |group: &Pid| !inside.is_empty() || Self::Group(*group).peek().is_ok();
                if let Some(group) = group.filter(is_own) {
                    let _ = kill_process_group(group, signal);
                }
                for process in outside {
                    let _ = kill_process(process.id, signal);
                }
            }
            Self::Group(group) => drop(kill_process_group(group, signal)),
            Self::Process(id) => drop(kill_process(id, signal)),
        }
    }

    /// The status of the next child that has ended, stopped or continued. It leaves the child as it
    /// is, and fails if there is no child.
    pub(super) fn peek(self) -> Result<Option<WaitIdStatus>, Errno> {
        let changes = WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::CONTINUED;
        self.wait(changes | WaitIdOptions::NOWAIT)
    }

    /// Consumes a change of the same kind as `peeked`. So a child that has ended since then is not
    /// reaped before the caller has seen that.
    pub(super) fn take(self, peeked: &WaitIdStatus) -> Option<WaitIdStatus> {
        let kind = if peeked.continued() {
            WaitIdOptions::CONTINUED
        } else if peeked.stopped() {
            WaitIdOptions::STOPPED
        } else {
            WaitIdOptions::EXITED
        };
        self.wait(kind).ok()?
    }

    /// Consumes the next change of any kind.
    pub(super) fn next_change(self) -> Option<WaitIdStatus> {
        self.take(&self.peek().ok()??)
    }

    fn wait(self, options: WaitIdOptions) -> Result<Option<WaitIdStatus>, Errno> {
        let children = match self {
            Self::Descendants { .. } => WaitId::All,
            Self::Group(group) => WaitId::Pgid(Some(group)),
            Self::Process(id) => WaitId::Pid(id),
        };
        waitid(children, options | WaitIdOptions::NOHANG)
    }

    /// Reaps the orphans that have ended.
    pub(super) fn reap_except(self, command: Pid) {
        if let Self::Descendants { .. } = self {
            for process in descendants(getpid())
                .iter()
                .filter(|process| process.id != command)
            {
                Self::Process(process.id).next_change();
            }
        }
    }

    /// Whether all processes have ended and were reaped.
    pub(super) fn is_gone(self) -> bool {
        let has_no_child = matches!(self.peek(), Err(Errno::CHILD));
        match self {
            Self::Group(group) => {
                has_no_child && test_kill_process_group(group) == Err(Errno::SRCH)
            }
            _ => has_no_child,
        }
    }
}

/// Makes this process the parent of all its descendants whose parents end. Returns `false` if the
/// system cannot do that or cannot list the descendants, or if this process has children already,
/// which are no part of the job.
pub(super) fn adopt_orphans() -> bool {
    let own = getpid();
    // `/proc` may be that of another namespace.
    let is_listed = fs::read_link("/proc/self")
        .is_ok_and(|id| id.as_os_str() == own.as_raw_pid().to_string().as_str());
    #[cfg(target_os = "linux")]
    let adopt = || rustix::process::set_child_subreaper(Some(own)).is_ok();
    #[cfg(not(target_os = "linux"))]
    let adopt = || false;
    is_listed && Family::Descendants { group: None }.is_gone() && adopt()
}

struct Process {
    id: Pid,
    group: Option<Pid>,
    /// "id (name)"
    label: String,
}

/// The ids and names of the descendants of `root`.
pub(super) fn labels(root: Pid) -> Vec<String> {
    Vec::from_iter(descendants(root).into_iter().map(|process| process.label))
}

/// Parents come before their children.
fn descendants(root: Pid) -> Vec<Process> {
    let mut children: BTreeMap<i32, Vec<Process>> = BTreeMap::new();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    for (parent, process) in
        entries.filter_map(|entry| read_process(entry.file_name().to_str()?.parse().ok()?))
    {
        children.entry(parent).or_default().push(process);
    }
    let mut found = children.remove(&root.as_raw_pid()).unwrap_or_default();
    let mut next = 0;
    while let Some(process) = found.get(next) {
        found.extend(
            children
                .remove(&process.id.as_raw_pid())
                .unwrap_or_default(),
        );
        next += 1;
    }
    found
}

/// Returns also the id of the parent.
fn read_process(id: i32) -> Option<(i32, Process)> {
    let stat = fs::read(format!("/proc/{id}/stat")).ok()?;
    // "id (name) state parent group ...", where the name may have any bytes.
    let stat = String::from_utf8_lossy(&stat);
    let (start, fields) = stat.rsplit_once(") ")?;
    let label = format!("{start})");
    let mut fields = fields.split(' ').skip(1);
    let parent = fields.next()?.parse().ok()?;
    let group = Pid::from_raw(fields.next()?.parse::<i32>().ok()?.max(0));
    let id = Pid::from_raw(id)?;
    Some((parent, Process { id, group, label }))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use quorate_test_kit::block_until;

    use super::*;

    /// The watchdog takes the terminal back only after a look at a stop or an end.
    #[test]
    fn a_child_that_ends_after_a_look_at_an_earlier_change_is_not_reaped_for_it() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let family = Family::Process(Pid::from_child(&child));
        let peek_until = |is_wanted: fn(&WaitIdStatus) -> bool| {
            let look = || family.peek().unwrap().filter(is_wanted);
            block_until("a change of the child", || look().is_some());
            look().unwrap()
        };
        family.signal(Signal::STOP);
        let stopped = peek_until(WaitIdStatus::stopped);
        family.signal(Signal::CONT);
        let continued = peek_until(WaitIdStatus::continued);
        drop(child.stdin.take());
        peek_until(WaitIdStatus::exited);

        assert!(family.take(&stopped).is_none());
        assert!(family.take(&continued).is_none());
        let exited = family.next_change().unwrap();
        assert_eq!(exited.exit_status(), Some(0));
        assert!(child.wait().is_err(), "the child is reaped already");
    }
}
