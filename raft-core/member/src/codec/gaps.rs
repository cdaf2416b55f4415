//! Compares the fields that a value writes with those in the bytes that it was read from.
//!
//! Bytes do not tell a struct from a map, and the order of a `HashSet` changes. So all structs at
//! the same place of the type share one node of a tree of [`Places`], which counts their fields.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::decode::{Head, split_head};
use super::read;
use super::walk::{Done, Name, Plain, Shape, Sink, walk};

/// The node of all parts that the tree does not follow. It has no children.
const UNSEEN: usize = 0;
const ROOT: usize = 1;
/// A recursive type, or a map under `flatten`, has as many places as it has data.
const MAX_NODES: usize = 1 << 16;
/// The fields of this many levels are followed also beyond [`MAX_NODES`].
const CERTAIN_LEVELS: usize = 3;
/// Telling whether a field is unknown takes one more reading of all bytes.
const MAX_UNWRITTEN: usize = 64;
/// `[bytes, true, {nil: nil}]`, which suits no usual type, and not even a JSON value.
const UNREADABLE: &[u8] = b"\x93\xc4\x00\xc3\x81\xc0\xc0";

/// The fields in which a value and its bytes differ, by their paths.
pub(crate) struct Gaps<'a> {
    bytes: &'a [u8],
    /// The value writes these fields more often than the bytes have them.
    pub(crate) lacking: Vec<String>,
    /// The bytes have these fields, and the value never writes them. Each has the places of its
    /// values.
    unwritten: BTreeMap<String, Vec<Range<usize>>>,
}

impl<'a> Gaps<'a> {
    /// `None` if `value` cannot be written. It must have been read from `bytes`.
    pub(crate) fn between(value: &impl Serialize, bytes: &'a [u8]) -> Option<Self> {
        let mut places = Places {
            nodes: vec![Node::default(), Node::default()],
            open: Vec::new(),
            next: Some(ROOT),
        };
        walk(&mut places, value).ok()?;
        let mut scan = Scan {
            nodes: places.nodes,
            bytes,
            at: 0,
            unwritten: BTreeMap::new(),
        };
        scan.value(ROOT)?;
        let nodes = &scan.nodes;
        let is_lacking =
            |node: &Node| node.written > node.found && nodes[node.parent].is_found_as_map;
        let is_outermost = |node: &&Node| !ancestors(nodes, node.parent).any(is_lacking);
        let lacking = nodes
            .iter()
            .filter(|it| is_lacking(it))
            .filter(is_outermost);
        let unwritten = scan.unwritten.into_iter();
        Some(Self {
            bytes,
            lacking: (lacking.map(|it| path(nodes, it.parent, &it.name))).collect(),
            unwritten: (unwritten.map(|((at, name), all)| (path(nodes, at, name), all))).collect(),
        })
    }

    pub(crate) fn unwritten(&self) -> Vec<&str> {
        self.unwritten.keys().map(String::as_str).collect()
    }

    /// The first of the unwritten fields that `T` does not know. It can know one as an `alias`, or
    /// leave it out on purpose.
    ///
    /// Under `flatten`, `tag` and `untagged`, the decoder does not see which fields serde ignores.
    /// But only an ignored field can have any value.
    pub(crate) fn unknown<T: DeserializeOwned>(&self) -> Option<&str> {
        let is_ignored = |values: &[Range<usize>]| {
            let mut spoiled = Vec::with_capacity(self.bytes.len());
            let mut copied = 0;
            for value in values {
                spoiled.extend(&self.bytes[copied..value.start]);
                spoiled.extend(UNREADABLE);
                copied = value.end;
            }
            spoiled.extend(&self.bytes[copied..]);
            read::<T>(&spoiled).is_ok()
        };
        let unknown = self.unwritten.iter().find(|(_, values)| is_ignored(values));
        unknown.map(|(path, _)| path.as_str())
    }
}

/// One place in a type. Its children are indexes, or [`UNSEEN`].
#[derive(Default)]
struct Node {
    parent: usize,
    name: Box<str>,
    /// Fields, and variants with content.
    named: BTreeMap<Box<str>, usize>,
    /// The keys of a map.
    keys: usize,
    /// The elements of a list or a tuple, and the values of a map.
    items: usize,
    /// Whether a child is missing because of [`MAX_NODES`].
    is_partial: bool,
    /// How often the value writes this name, and how often the bytes have it.
    written: u64,
    found: u64,
    /// The first encoding can have a compact form in place of a struct.
    is_found_as_map: bool,
}

/// The node at `from`, and those above it except the root.
fn ancestors(nodes: &[Node], from: usize) -> impl Iterator<Item = &Node> {
    let indexes = std::iter::successors(Some(from), |at| Some(nodes[*at].parent));
    indexes.take_while(|at| *at > ROOT).map(|at| &nodes[at])
}

fn path(nodes: &[Node], parent: usize, name: &str) -> String {
    let mut names = vec![name];
    names.extend(ancestors(nodes, parent).map(|it| &*it.name));
    names.reverse();
    names.join(".")
}

struct Places {
    nodes: Vec<Node>,
    open: Vec<Open>,
    /// The node of the next value, unless that is a key or an item of the open one.
    next: Option<usize>,
}

#[derive(Clone, Copy)]
struct Open {
    node: usize,
    shape: Shape,
    is_flat: bool,
    has_key: bool,
}

impl Open {
    fn awaits_key(self) -> bool {
        self.shape == Shape::Map && !self.has_key
    }
}

impl Places {
    fn add(&mut self, parent: usize, name: &str, is_data: bool) -> usize {
        let is_certain = !is_data && self.open.len() <= CERTAIN_LEVELS;
        if parent == UNSEEN || self.nodes.len() >= MAX_NODES && !is_certain {
            self.nodes[parent].is_partial = true;
            return UNSEEN;
        }
        self.nodes.push(Node {
            parent,
            name: name.into(),
            ..Node::default()
        });
        self.nodes.len() - 1
    }

    /// The next value has this name in `parent`.
    fn name(&mut self, parent: usize, name: &str, is_data: bool) {
        let known = self.nodes[parent].named.get(name).copied();
        let node = known.unwrap_or_else(|| self.add(parent, name, is_data));
        if node != UNSEEN {
            self.nodes[node].written += 1;
            if known.is_none() {
                self.nodes[parent].named.insert(name.into(), node);
            }
        }
        self.next = Some(node);
    }

    /// The node of the value that begins.
    fn begin(&mut self) -> usize {
        if let Some(node) = self.next.take() {
            return node;
        }
        let open = self.innermost();
        if open.awaits_key() {
            if self.nodes[open.node].keys == UNSEEN {
                self.nodes[open.node].keys = self.add(open.node, "(key)", false);
            }
            return self.nodes[open.node].keys;
        }
        if self.nodes[open.node].items == UNSEEN {
            self.nodes[open.node].items = self.add(open.node, "*", false);
        }
        self.nodes[open.node].items
    }

    fn innermost(&self) -> Open {
        *self.open.last().expect("only the root is outside")
    }

    fn set_has_key(&mut self, has_key: bool) {
        if let Some(open) = self.open.last_mut() {
            open.has_key = has_key;
        }
    }
}

impl Sink for Places {
    type Open = ();

    fn plain(&mut self, value: Plain<'_>) -> Done {
        if let (Plain::Text(name), None, Some(&open)) = (value, self.next, self.open.last())
            && open.is_flat
            && open.awaits_key()
        {
            self.name(open.node, name, true);
        } else {
            self.begin();
        }
        self.set_has_key(true);
        Ok(())
    }

    fn variant(&mut self, name: Name) -> Done {
        let parent = self.begin();
        self.name(parent, name, false);
        Ok(())
    }

    fn field(&mut self, name: Name) -> Done {
        self.name(self.innermost().node, name, false);
        Ok(())
    }

    fn open(&mut self, shape: Shape, length: usize) -> Done {
        let node = self.begin();
        self.next = (shape == Shape::Some).then_some(node);
        self.open.push(Open {
            node,
            shape,
            is_flat: shape.is_flat(length),
            has_key: false,
        });
        Ok(())
    }

    fn end_part(&mut self, (): &mut ()) -> Done {
        self.set_has_key(false);
        Ok(())
    }

    fn close(&mut self, (): ()) -> Done {
        self.open.pop();
        self.set_has_key(true);
        Ok(())
    }
}

/// Follows the places through the bytes.
struct Scan<'a> {
    nodes: Vec<Node>,
    bytes: &'a [u8],
    at: usize,
    unwritten: BTreeMap<(usize, &'a str), Vec<Range<usize>>>,
}

impl Scan<'_> {
    /// The decoder has read these bytes, which limits their nesting.
    fn value(&mut self, node: usize) -> Option<()> {
        let (head, rest) = split_head(&self.bytes[self.at..]).ok()?;
        self.at = self.bytes.len() - rest.len();
        match head {
            Head::Mark => self.value(node),
            Head::List(length) => (0..length).try_for_each(|_| self.value(self.nodes[node].items)),
            Head::Map(length) => {
                self.nodes[node].is_found_as_map = true;
                (0..length).try_for_each(|_| self.entry(node))
            }
            _ => Some(()),
        }
    }

    fn entry(&mut self, parent: usize) -> Option<()> {
        let name = match split_head(&self.bytes[self.at..]) {
            Ok((Head::Text(text), _)) => str::from_utf8(text).ok(),
            _ => None,
        };
        self.value(self.nodes[parent].keys)?;
        let node = &self.nodes[parent];
        if let Some(&child) = name.and_then(|name| node.named.get(name)) {
            self.nodes[child].found += 1;
            return self.value(child);
        }
        let is_struct = !node.named.is_empty() && node.keys == UNSEEN && !node.is_partial;
        let Some(name) = name.filter(|_| is_struct) else {
            return self.value(node.items);
        };
        let start = self.at;
        self.value(UNSEEN)?;
        let field = (parent, name);
        if self.unwritten.len() < MAX_UNWRITTEN || self.unwritten.contains_key(&field) {
            self.unwritten
                .entry(field)
                .or_default()
                .push(start..self.at);
        }
        Some(())
    }
}
