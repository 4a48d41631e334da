//! The nodes and operations of the store. Source: etcd `api/v2store/{store,node}.go`, unchanged
//! from 2.0 to 3.5.

use std::collections::{BTreeMap, BTreeSet};

use super::{path::names, refused::Refused};

/// Index of a node in the tree's list of nodes.
pub(super) type NodeId = usize;

pub(super) const ROOT: NodeId = 0;

/// The start of the year 2000. A new node with an earlier expiration never expires (etcd's
/// `minExpireTime`).
const MIN_EXPIRE_NANOS: i64 = 946_684_800_000_000_000;

/// A node: a file or a directory.
#[derive(Clone, Debug)]
pub struct Node {
    parent: NodeId,
    /// Its name, or empty for the root.
    name: Vec<u8>,
    /// Index of the request that created it.
    pub created: u64,
    /// Index of the last request that changed it.
    pub modified: u64,
    /// When it expires, in nanoseconds since 1970, or `None` if it does not.
    pub expires: Option<i64>,
    /// Its content.
    pub content: Content,
}

/// The content of a node.
#[derive(Clone, Debug)]
pub enum Content {
    /// The value of a file.
    File(Vec<u8>),
    /// The children of a directory, by name.
    Dir(BTreeMap<Vec<u8>, NodeId>),
}

impl Node {
    /// Whether it is a directory.
    pub fn is_dir(&self) -> bool {
        matches!(self.content, Content::Dir(_))
    }

    fn child(&self, name: &[u8]) -> Option<NodeId> {
        match &self.content {
            Content::Dir(children) => children.get(name).copied(),
            Content::File(_) => None,
        }
    }
}

/// The expiration in a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// When the node expires, in nanoseconds since 1970, or `None` for never.
    pub at: Option<i64>,
    /// Whether to keep the value and change only the expiration.
    pub refresh: bool,
}

/// The conditions of a compare-and-swap or compare-and-delete.
#[derive(Clone, Copy, Debug, Default)]
pub struct Condition<'r> {
    /// The old value, or empty for any.
    pub value: &'r [u8],
    /// The index of the last change, or 0 for any.
    pub index: u64,
}

/// The whole store, as a list of nodes that refer to each other by index. This avoids recursion for
/// deeply nested nodes.
#[derive(Clone, Debug)]
pub struct Tree {
    nodes: Vec<Node>,
    /// Unused indexes in `nodes`.
    free: Vec<NodeId>,
    /// Nodes that expire, sorted by time.
    expirations: BTreeSet<(i64, NodeId)>,
    /// Number of requests that changed the store.
    index: u64,
    /// Whether an update of a directory can set its expiration. Since 3.5 it is refused.
    updates_dirs: bool,
}

impl Default for Tree {
    /// Returns the store of a new cluster, which has the empty directories `/0` and `/1`.
    fn default() -> Self {
        let root = Node {
            parent: ROOT,
            name: Vec::new(),
            created: 0,
            modified: 0,
            expires: None,
            content: Content::Dir(BTreeMap::new()),
        };
        let mut tree = Self {
            nodes: vec![root],
            free: Vec::new(),
            expirations: BTreeSet::new(),
            index: 0,
            updates_dirs: true,
        };
        for name in [b"0", b"1"] {
            tree.add(ROOT, name, 0, 0, None, Content::Dir(BTreeMap::new()));
        }
        tree
    }
}

impl Tree {
    /// Returns the number of requests that changed the store.
    pub fn index(&self) -> u64 {
        self.index
    }

    pub(super) fn set_index(&mut self, index: u64) {
        self.index = index;
    }

    /// Sets whether directories can be updated, which is the case before 3.5.
    pub fn set_updates_dirs(&mut self, updates_dirs: bool) {
        self.updates_dirs = updates_dirs;
    }

    /// Returns the node at `path`.
    pub fn get(&self, path: &[u8]) -> Option<&Node> {
        self.nodes.get(self.find(&names(path)).ok()?)
    }

    /// Returns the value of the file at `path`.
    pub fn value(&self, path: &[u8]) -> Option<&[u8]> {
        match &self.get(path)?.content {
            Content::File(value) => Some(value),
            Content::Dir(_) => None,
        }
    }

    /// Iterates over the names and nodes in the directory `node`. A file has none.
    pub fn children<'t>(&'t self, node: &'t Node) -> impl Iterator<Item = (&'t [u8], &'t Node)> {
        let children =
            if let Content::Dir(children) = &node.content { Some(children) } else { None };
        children
            .into_iter()
            .flatten()
            .filter_map(|(name, id)| Some((&**name, self.nodes.get(*id)?)))
    }

    /// Calls `visit` with the relative path and the node of everything below `path`, sorted by
    /// path.
    ///
    /// # Errors
    /// Those of `visit`.
    pub fn walk<'t, E>(
        &'t self,
        path: &[u8],
        mut visit: impl FnMut(&[u8], &'t Node) -> Result<(), E>,
    ) -> Result<(), E> {
        let Ok(start) = self.find(&names(path)) else { return Ok(()) };
        let mut path = Vec::new();
        // A node and its children are separate steps, because siblings can sort between them.
        let mut pending = vec![(start, 0, true)];
        while let Some((id, parent_len, visits_children)) = pending.pop() {
            let Some(node) = self.nodes.get(id) else { continue };
            path.truncate(parent_len);
            if id != start {
                path.push(b'/');
                path.extend_from_slice(&node.name);
            }
            if !visits_children {
                visit(&path, node)?;
                continue;
            }

            let Content::Dir(children) = &node.content else { continue };
            let mut steps: Vec<(&[u8], bool, NodeId)> = Vec::with_capacity(children.len());
            for (name, child) in children {
                steps.push((name, false, *child));
                let is_dir = self.nodes.get(*child).is_some_and(Node::is_dir);
                steps.extend(is_dir.then_some((name.as_slice(), true, *child)));
            }

            // Children of `a` come after `a-b`, because `/` sorts after `-`.
            let sort_key = |(name, visits_children, _): &(&[u8], bool, NodeId)| {
                let slash = visits_children.then_some(&b'/');
                name.iter().chain(slash).copied().collect::<Vec<u8>>()
            };
            steps.sort_by_cached_key(sort_key);
            let parent_len = path.len();
            pending.extend(
                steps
                    .into_iter()
                    .rev()
                    .map(|(_, visits_children, child)| (child, parent_len, visits_children)),
            );
        }
        Ok(())
    }

    fn node(&self, id: NodeId) -> Result<&Node, Refused> {
        self.nodes.get(id).ok_or(Refused::KeyNotFound)
    }

    /// Follows the path components `names` from the root.
    fn find(&self, names: &[&[u8]]) -> Result<NodeId, Refused> {
        let mut id = ROOT;
        for name in names {
            let node = self.node(id)?;
            if !node.is_dir() {
                return Err(Refused::NotDir);
            }
            id = node.child(name).ok_or(Refused::KeyNotFound)?;
        }
        Ok(id)
    }

    /// Adds a node to the directory `parent`, and returns its id. It reuses the id of a removed
    /// node if there is one.
    pub(super) fn add(
        &mut self,
        parent: NodeId,
        name: &[u8],
        created: u64,
        modified: u64,
        expires: Option<i64>,
        content: Content,
    ) -> NodeId {
        let name = name.to_vec();
        let node = Node { parent, name: name.clone(), created, modified, expires, content };
        let free_id = self.free.pop();
        let id = match free_id.and_then(|id| Some((id, self.nodes.get_mut(id)?))) {
            Some((id, slot)) => {
                *slot = node;
                id
            }
            None => {
                self.nodes.push(node);
                self.nodes.len() - 1
            }
        };

        if let Some(Content::Dir(children)) =
            self.nodes.get_mut(parent).map(|node| &mut node.content)
        {
            children.insert(name, id);
        }
        self.expirations.extend(expires.map(|time| (time, id)));
        id
    }

    /// Adds an empty file to `parent`. Replaces an existing node with the same name.
    pub(super) fn add_empty_file(&mut self, parent: NodeId, name: &[u8]) -> NodeId {
        if let Some(old) = self.nodes.get(parent).and_then(|node| node.child(name)) {
            self.remove(old);
        }
        self.add(parent, name, 0, 0, None, Content::File(Vec::new()))
    }

    /// Changes node `id`. Use [`Tree::set_expiry`] for its expiration.
    pub(super) fn edit(&mut self, id: NodeId, change: impl FnOnce(&mut Node)) {
        if let Some(node) = self.nodes.get_mut(id) {
            change(node);
        }
    }

    /// Removes a node with all its descendants.
    fn remove(&mut self, id: NodeId) {
        if let Some((parent, name)) =
            self.nodes.get(id).map(|node| (node.parent, node.name.clone()))
            && let Some(Content::Dir(children)) =
                self.nodes.get_mut(parent).map(|node| &mut node.content)
        {
            children.remove(&name);
        }

        let mut pending = vec![id];
        while let Some(id) = pending.pop() {
            let Some(node) = self.nodes.get_mut(id) else { continue };
            if let Some(time) = node.expires.take() {
                self.expirations.remove(&(time, id));
            }
            node.name = Vec::new();
            match std::mem::replace(&mut node.content, Content::File(Vec::new())) {
                Content::Dir(children) => pending.extend(children.into_values()),
                Content::File(_) => {}
            }
            self.free.push(id);
        }
    }

    /// Sets when node `id` expires, and keeps `expirations` up to date.
    pub(super) fn set_expiry(&mut self, id: NodeId, expires: Option<i64>) {
        let Some(node) = self.nodes.get_mut(id) else { return };
        if let Some(time) = std::mem::replace(&mut node.expires, expires) {
            self.expirations.remove(&(time, id));
        }
        self.expirations.extend(expires.map(|time| (time, id)));
    }

    /// Refuses the paths `/`, `/0` and `/1`, which cannot be changed.
    fn require_writable(names: &[&[u8]]) -> Result<(), Refused> {
        match names {
            [] | [b"0" | b"1"] => Err(Refused::RootReadOnly),
            _ => Ok(()),
        }
    }

    /// Creates a node and missing parent directories. `replace` allows replacing a file.
    fn create_node(
        &mut self,
        names: &[&[u8]],
        content: Content,
        replace: bool,
        expires: Option<i64>,
    ) -> Result<(), Refused> {
        Self::require_writable(names)?;
        let expires = expires.filter(|time| *time >= MIN_EXPIRE_NANOS);
        let next_index = self.index.saturating_add(1);
        let Some((name, ancestors)) = names.split_last() else { return Err(Refused::RootReadOnly) };

        let mut parent = ROOT;
        for name in ancestors {
            let node = self.node(parent)?;
            if !node.is_dir() {
                return Err(Refused::NotDir);
            }
            parent = match node.child(name) {
                Some(child) => child,
                None => self.add(
                    parent,
                    name,
                    next_index,
                    next_index,
                    None,
                    Content::Dir(BTreeMap::new()),
                ),
            };
        }

        let node = self.node(parent)?;
        if !node.is_dir() {
            return Err(Refused::NotDir);
        }
        if let Some(existing) = node.child(name) {
            if !replace {
                return Err(Refused::NodeExist);
            }
            if self.node(existing)?.is_dir() {
                return Err(Refused::NotFile);
            }
            self.remove(existing);
        }

        self.add(parent, name, next_index, next_index, expires, content);
        self.index = next_index;
        Ok(())
    }

    fn content(dir: bool, value: &[u8]) -> Content {
        if dir { Content::Dir(BTreeMap::new()) } else { Content::File(value.to_vec()) }
    }

    /// Creates the node at `path`, or replaces a file. A refresh needs an existing node, and keeps
    /// its value.
    ///
    /// # Errors
    /// The same as on the server.
    pub fn set(
        &mut self,
        path: &[u8],
        dir: bool,
        value: &[u8],
        expiry: Expiry,
    ) -> Result<(), Refused> {
        let names = names(path);
        let existing = self.find(&names);
        let kept_value = match existing {
            Err(error @ Refused::NotDir) => return Err(error),
            Err(error) if expiry.refresh => return Err(error),
            Ok(id) if expiry.refresh => match &self.node(id)?.content {
                Content::File(value) => Some(value.clone()),
                Content::Dir(_) => None,
            },
            _ => None,
        };
        let value = kept_value.as_deref().unwrap_or(if expiry.refresh { b"" } else { value });
        self.create_node(&names, Self::content(dir, value), true, expiry.at)
    }

    /// Creates the node at `path`, which must not exist. With `unique`, creates a node below it,
    /// named by the next index.
    ///
    /// # Errors
    /// The same as on the server.
    pub fn create(
        &mut self,
        path: &[u8],
        dir: bool,
        value: &[u8],
        unique: bool,
        expiry: Expiry,
    ) -> Result<(), Refused> {
        let mut names = names(path);
        let unique_name = format!("{:020}", self.index.saturating_add(1));
        if unique {
            names.push(unique_name.as_bytes());
        }
        self.create_node(&names, Self::content(dir, value), false, expiry.at)
    }

    /// Changes the value and expiration of a file, or the expiration of a directory.
    ///
    /// # Errors
    /// The same as on the server.
    pub fn update(&mut self, path: &[u8], value: &[u8], expiry: Expiry) -> Result<(), Refused> {
        let names = names(path);
        Self::require_writable(&names)?;
        let id = self.find(&names)?;

        let next_index = self.index.saturating_add(1);
        let updates_dirs = self.updates_dirs;
        let node = self.nodes.get_mut(id).ok_or(Refused::KeyNotFound)?;
        match &mut node.content {
            Content::Dir(_) if !value.is_empty() || !updates_dirs => return Err(Refused::NotFile),
            Content::Dir(_) => {}
            Content::File(old_value) => {
                if !expiry.refresh {
                    *old_value = value.to_vec();
                }
                node.modified = next_index;
            }
        }
        self.set_expiry(id, expiry.at);
        self.index = next_index;
        Ok(())
    }

    /// Returns the file at `names` if its index and its value meet `condition`.
    fn find_matching_file(
        &self,
        names: &[&[u8]],
        condition: Condition<'_>,
    ) -> Result<NodeId, Refused> {
        let id = self.find(names)?;
        let node = self.node(id)?;
        let Content::File(value) = &node.content else { return Err(Refused::NotFile) };
        let is_match = (condition.index == 0 || condition.index == node.modified)
            && (condition.value.is_empty() || condition.value == value);
        if is_match { Ok(id) } else { Err(Refused::TestFailed) }
    }

    /// Changes the value and expiration of the file at `path` if `condition` is met.
    ///
    /// # Errors
    /// The same as on the server.
    pub fn compare_and_swap(
        &mut self,
        path: &[u8],
        condition: Condition<'_>,
        value: &[u8],
        expiry: Expiry,
    ) -> Result<(), Refused> {
        let names = names(path);
        Self::require_writable(&names)?;
        let id = self.find_matching_file(&names, condition)?;

        let next_index = self.index.saturating_add(1);
        if let Some(node) = self.nodes.get_mut(id) {
            if !expiry.refresh {
                node.content = Content::File(value.to_vec());
            }
            node.modified = next_index;
        }
        self.set_expiry(id, expiry.at);
        self.index = next_index;
        Ok(())
    }

    /// Deletes the node at `path`. By default it must be a file; `dir` allows an empty directory,
    /// `recursive` any node.
    ///
    /// # Errors
    /// The same as on the server.
    pub fn delete(&mut self, path: &[u8], dir: bool, recursive: bool) -> Result<(), Refused> {
        let names = names(path);
        Self::require_writable(&names)?;
        let id = self.find(&names)?;
        if let Content::Dir(children) = &self.node(id)?.content {
            if !dir && !recursive {
                return Err(Refused::NotFile);
            }
            if !children.is_empty() && !recursive {
                return Err(Refused::DirNotEmpty);
            }
        }
        self.remove(id);
        self.index = self.index.saturating_add(1);
        Ok(())
    }

    /// Deletes the file at `path` if `condition` is met.
    ///
    /// # Errors
    /// The same as on the server.
    pub fn compare_and_delete(
        &mut self,
        path: &[u8],
        condition: Condition<'_>,
    ) -> Result<(), Refused> {
        let id = self.find_matching_file(&names(path), condition)?;
        self.remove(id);
        self.index = self.index.saturating_add(1);
        Ok(())
    }

    /// Deletes all nodes that have expired at `now`, in nanoseconds since 1970, the oldest first.
    pub fn expire(&mut self, now: i64) {
        while let Some((time, id)) = self.expirations.first().copied()
            && time <= now
        {
            self.expirations.remove(&(time, id));
            self.remove(id);
            self.index = self.index.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: i64 = 1_000_000_000;
    const NOW: i64 = 1_800_000_000 * S;

    fn until(seconds: i64) -> Expiry {
        Expiry { at: Some(NOW + seconds * S), refresh: false }
    }

    fn listed(tree: &Tree) -> Vec<String> {
        let mut found = Vec::new();
        let Ok(()) = tree.walk(b"/1", |path, node| -> Result<(), std::convert::Infallible> {
            let mark = if node.is_dir() { "/" } else { "" };
            let (created, modified) = (node.created, node.modified);
            found.push(format!("{}{mark} {created} {modified}", String::from_utf8_lossy(path)));
            Ok(())
        });
        found
    }

    #[test]
    fn files_and_directories_are_made_changed_and_deleted() {
        let mut tree = Tree::default();
        let never = Expiry::default();
        tree.set(b"/1/a/b", false, b"x", never).unwrap();
        tree.set(b"/1/a/b", false, b"y", never).unwrap();
        assert_eq!(tree.value(b"/1/a/b"), Some(b"y".as_slice()));
        tree.update(b"/1/a/b", b"z", never).unwrap();
        assert_eq!(listed(&tree), ["/a/ 1 1", "/a/b 2 3"]);
        assert_eq!(tree.set(b"/1/a", false, b"x", never), Err(Refused::NotFile));
        assert_eq!(tree.set(b"/1/a/b/c", false, b"x", never), Err(Refused::NotDir));
        assert_eq!(tree.create(b"/1/a/b", false, b"", false, never), Err(Refused::NodeExist));
        assert_eq!(tree.set(b"/1", true, b"", never), Err(Refused::RootReadOnly));
        assert_eq!(tree.delete(b"/1/a", false, false), Err(Refused::NotFile));
        assert_eq!(tree.delete(b"/1/a", true, false), Err(Refused::DirNotEmpty));
        assert_eq!(tree.delete(b"/1/none", false, false), Err(Refused::KeyNotFound));
        assert_eq!(tree.index(), 3, "what is refused changes nothing");
        tree.create(b"/1/q", false, b"first", true, never).unwrap();
        tree.create(b"/1/q/", false, b"second", true, never).unwrap();
        assert_eq!(tree.value(b"/1/q/00000000000000000005"), Some(b"second".as_slice()));
        tree.delete(b"/1/a", false, true).unwrap();
        let left = ["/q/ 4 4", "/q/00000000000000000004 4 4", "/q/00000000000000000005 5 5"];
        assert_eq!(listed(&tree), left);
    }

    #[test]
    fn conditions_are_held_against_value_and_index() {
        let mut tree = Tree::default();
        let never = Expiry::default();
        let value = |value| Condition { value, index: 0 };
        tree.set(b"/1/a", false, b"x", never).unwrap();
        let refused = tree.compare_and_swap(b"/1/a", value(b"y"), b"z", never);
        assert_eq!(refused, Err(Refused::TestFailed));
        tree.compare_and_swap(b"/1/a", value(b"x"), b"z", never).unwrap();
        assert_eq!(listed(&tree), ["/a 1 2"]);
        let at = |index| Condition { value: b"", index };
        assert_eq!(tree.compare_and_delete(b"/1/a", at(1)), Err(Refused::TestFailed));
        tree.compare_and_delete(b"/1/a", at(2)).unwrap();
        assert_eq!((listed(&tree).len(), tree.index()), (0, 3));
    }

    #[test]
    fn what_ends_is_deleted_with_all_below_it() {
        let mut tree = Tree::default();
        tree.set(b"/1/d", true, b"", until(5)).unwrap();
        tree.set(b"/1/d/a", false, b"x", until(9)).unwrap();
        tree.set(b"/1/b", false, b"x", until(2)).unwrap();
        tree.set(b"/1/c", false, b"x", until(3)).unwrap();
        tree.set(b"/1/past", false, b"x", Expiry { at: Some(7), refresh: false }).unwrap();
        tree.update(b"/1/c", b"", Expiry { at: Some(NOW + 20 * S), refresh: true }).unwrap();
        assert_eq!(tree.value(b"/1/c"), Some(b"x".as_slice()));
        tree.expire(NOW + S);
        assert_eq!(tree.index(), 6);
        tree.expire(NOW + 5 * S);
        assert_eq!(listed(&tree), ["/c 4 6", "/past 5 5"]);
        assert_eq!(tree.index(), 8, "one for the file and one for the directory");
        tree.expire(NOW + 100 * S);
        assert_eq!(listed(&tree), ["/past 5 5"], "an end before 2000 is none");
    }

    #[test]
    fn a_directory_is_updated_up_to_3_4() {
        let mut tree = Tree::default();
        tree.set(b"/1/d", true, b"", Expiry::default()).unwrap();
        tree.update(b"/1/d", b"", until(1)).unwrap();
        assert_eq!(tree.update(b"/1/d", b"x", until(1)), Err(Refused::NotFile));
        tree.set_updates_dirs(false);
        assert_eq!(tree.update(b"/1/d", b"", until(9)), Err(Refused::NotFile));
        tree.expire(NOW + S);
        assert!(listed(&tree).is_empty());
    }

    #[test]
    fn a_path_of_a_million_names_costs_no_stack() {
        let mut tree = Tree::default();
        let deep = [b"/1".as_slice(), &b"/a".repeat(300_000)].concat();
        tree.set(&deep, false, b"x", Expiry::default()).unwrap();
        let mut count = 0;
        let Ok(()) = tree.walk(b"/1", |_, _| -> Result<(), std::convert::Infallible> {
            count += 1;
            Ok(())
        });
        assert_eq!(count, 300_000);
        tree.delete(b"/1/a", true, true).unwrap();
        assert_eq!(tree.value(&deep), None);
    }

    #[test]
    fn nodes_come_in_the_order_of_their_paths() {
        let mut tree = Tree::default();
        for path in ["a/b", "a-b", "a", "a.c/d", "a0", "a/b/c"] {
            let path = format!("/1/{path}");
            let _ = tree.set(path.as_bytes(), path.ends_with("b/c"), b"", Expiry::default());
        }
        let paths: Vec<String> = listed(&tree).iter().map(|line| line.replace("/ ", " ")).collect();
        let names: Vec<&str> = paths.iter().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(names, ["/a", "/a-b", "/a.c", "/a.c/d", "/a/b", "/a0"]);
        assert!(names.is_sorted());
    }

    #[test]
    fn what_is_removed_leaves_its_place() {
        let mut tree = Tree::default();
        for round in 0..1000 {
            tree.set(b"/1/d/a", false, b"x", until(round)).unwrap();
            tree.delete(b"/1/d", true, true).unwrap();
        }
        assert!(tree.nodes.len() < 8, "{}", tree.nodes.len());
        assert!(tree.expirations.is_empty());
    }
}
