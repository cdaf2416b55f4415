//! The directories of a simulated disk, in the cache and on the disk.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};

/// The number of a directory. A rename does not change it.
pub(super) type Directory = u64;

const ROOT: Directory = 0;

/// A name in a directory.
pub(super) type Place = (Directory, OsString);

/// What a name refers to. `F` is a shared handle of a file, so the file is freed with its last name
/// and its last open handle.
#[derive(Clone, Debug)]
pub(super) enum Node<F> {
    File(F),
    Directory(Directory),
}

/// A directory without entries may be missing from the map.
type Tree<F> = BTreeMap<Directory, BTreeMap<OsString, Node<F>>>;

/// A creation has no `from`, and a removal has no `to`.
#[derive(Clone, Debug)]
struct Change<F> {
    node: Node<F>,
    from: Option<Place>,
    to: Option<Place>,
    /// The directory that this change removes or replaces.
    ends: Option<Directory>,
}

impl<F: Clone> Change<F> {
    fn apply(&self, tree: &mut Tree<F>) {
        if let Some((directory, name)) = &self.from
            && let Some(entries) = tree.get_mut(directory)
        {
            entries.remove(name);
        }
        if let Some(ended) = self.ends {
            tree.remove(&ended);
        }
        if let Some((directory, name)) = self.to.clone() {
            let entries = tree.entry(directory).or_default();
            entries.insert(name, self.node.clone());
        }
    }

    fn places(&self) -> impl Iterator<Item = &Place> {
        self.to.iter().chain(&self.from)
    }

    /// The directory whose sync makes this change durable: for a rename, the target.
    fn directory(&self) -> Option<Directory> {
        self.places().next().map(|place| place.0)
    }

    /// Whether this change can reach the disk only after `earlier`. The changes of one name keep
    /// their order. So a node never has two names, and a renamed node is not lost when its old name
    /// is used again.
    fn needs(&self, earlier: &Self) -> bool {
        let is_shared = |place| earlier.places().any(|other| other == place);
        self.places().any(is_shared) || self.ends == earlier.directory()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Names<F> {
    cached: Tree<F>,
    durable: Tree<F>,
    /// The oldest is the first.
    unsynced: Vec<Change<F>>,
    newest: Directory,
}

impl<F: Clone> Names<F> {
    pub(super) const fn new() -> Self {
        Self {
            cached: Tree::new(),
            durable: Tree::new(),
            unsynced: Vec::new(),
            newest: ROOT,
        }
    }

    pub(super) fn find(&self, path: &Path) -> io::Result<&Node<F>> {
        let mut components = path.components();
        if components.next() != Some(Component::RootDir) {
            return Err(ErrorKind::InvalidInput.into());
        }
        components.try_fold(&Node::Directory(ROOT), |node, component| {
            let (Node::Directory(directory), name) = (node, component.as_os_str()) else {
                return Err(ErrorKind::NotADirectory.into());
            };
            let found = self.cached.get(directory).and_then(|all| all.get(name));
            found.ok_or_else(|| ErrorKind::NotFound.into())
        })
    }

    pub(super) fn directory(&self, path: &Path) -> io::Result<Directory> {
        match self.find(path)? {
            Node::Directory(directory) => Ok(*directory),
            Node::File(_) => Err(ErrorKind::NotADirectory.into()),
        }
    }

    /// The place of a path whose parent exists.
    pub(super) fn place(&self, path: &Path) -> io::Result<Place> {
        let (parent, name) =
            (path.parent().zip(path.file_name())).ok_or(ErrorKind::InvalidInput)?;
        Ok((self.directory(parent)?, name.to_owned()))
    }

    pub(super) fn get(&self, (directory, name): &Place) -> Option<&Node<F>> {
        self.cached.get(directory)?.get(name)
    }

    pub(super) fn entries(
        &self,
        directory: Directory,
    ) -> impl Iterator<Item = (&OsString, &Node<F>)> {
        self.cached.get(&directory).into_iter().flatten()
    }

    /// Everything below a directory that has this path. A directory comes after its content.
    pub(super) fn below(&self, directory: Directory, path: &Path) -> Vec<(PathBuf, &Node<F>)> {
        let mut found = Vec::new();
        for (name, node) in self.entries(directory) {
            let path = path.join(name);
            if let Node::Directory(inner) = node {
                found.extend(self.below(*inner, &path));
            }
            found.push((path, node));
        }
        found
    }

    pub(super) fn all(&self) -> Vec<(PathBuf, &Node<F>)> {
        self.below(ROOT, Path::new("/"))
    }

    pub(super) const fn new_directory(&mut self) -> Node<F> {
        self.newest += 1;
        Node::Directory(self.newest)
    }

    /// Creates, renames or removes a node. Returns the node that has lost its name, which is a file
    /// or an empty directory.
    pub(super) fn change(
        &mut self,
        node: Node<F>,
        from: Option<Place>,
        to: Option<Place>,
    ) -> Option<Node<F>> {
        let unnamed = to.as_ref().map_or(Some(&node), |to| self.get(to)).cloned();
        let ends = match unnamed {
            Some(Node::Directory(directory)) => Some(directory),
            Some(Node::File(_)) | None => None,
        };
        debug_assert!(ends.is_none_or(|ended| self.entries(ended).next().is_none()));
        let change = Change {
            node,
            from,
            to,
            ends,
        };
        change.apply(&mut self.cached);
        self.unsynced.push(change);
        unnamed
    }

    pub(super) fn sync(&mut self, directory: Directory) {
        self.make_durable(|change| change.directory() == Some(directory));
    }

    /// Keeps the unsynced changes for which `keeps` returns true.
    pub(super) fn lose_power(&mut self, mut keeps: impl FnMut() -> bool) {
        self.make_durable(|_| keeps());
        self.unsynced.clear();
        self.cached.clear();
        let mut reached = vec![ROOT];
        while let Some(directory) = reached.pop() {
            let entries = self.durable.remove(&directory).unwrap_or_default();
            reached.extend(entries.values().filter_map(|node| match node {
                Node::Directory(inner) => Some(*inner),
                Node::File(_) => None,
            }));
            self.cached.insert(directory, entries);
        }
        self.durable.clone_from(&self.cached);
    }

    /// Writes the chosen changes to the disk, with the earlier ones that they need.
    fn make_durable(&mut self, mut is_chosen: impl FnMut(&Change<F>) -> bool) {
        let mut chosen: Vec<Change<F>> = Vec::new();
        for at in (0..self.unsynced.len()).rev() {
            let change = &self.unsynced[at];
            if is_chosen(change) || chosen.iter().any(|later| later.needs(change)) {
                chosen.push(self.unsynced.remove(at));
            }
        }
        for change in chosen.iter().rev() {
            change.apply(&mut self.durable);
        }
    }

    /// Every handle of a file that is kept here. A file can appear several times.
    pub(super) fn files_mut(&mut self) -> impl Iterator<Item = &mut F> {
        let trees = self.cached.values_mut().chain(self.durable.values_mut());
        let changed = self.unsynced.iter_mut().map(|change| &mut change.node);
        let nodes = trees.flat_map(BTreeMap::values_mut).chain(changed);
        nodes.filter_map(|node| match node {
            Node::File(file) => Some(file),
            Node::Directory(_) => None,
        })
    }
}
