//! The exact check: finds everything that is wrong, in bbolt's order and words.
//!
//! Like bbolt, it walks each tree twice, first to check references and then to check the order of
//! keys. Where bbolt would panic (a wrong page id, unknown flags, an element outside its page), the
//! text of its assertion becomes a finding and the check continues.
//!
//! bbolt does not say which finding explains which. Here the first finding on a page is the cause
//! of later findings on that page and below it. Unreachable pages are a consequence of the damage
//! in the trees.

use std::collections::BTreeMap;

use crate::{
    base::finding::{Code, Finding, Place},
    base::progress::{Interrupted, Progress},
    formats::bolt::{
        Db, Error, PageId,
        bucket::{Bucket, Root},
        freelist::Freelist,
        layout,
        page::{Item, Leaf, Node, Page, Unpacked},
        page_set::PageSet,
    },
};

/// The two walks may visit this many pages for each page of the file, plus [`EXTRA_VISITS`].
const VISITS_PER_PAGE: u64 = 4;
const EXTRA_VISITS: u64 = 1024;

/// Checks the freelist and all trees, and returns the findings in the order in which they were met.
pub(super) fn findings(
    db: &Db<'_>,
    freelist: Result<Option<Freelist>, Error>,
    progress: &dyn Progress,
) -> Result<Vec<Finding>, Interrupted> {
    let pages = db.pages_in_file();
    let mut checker = ExactChecker {
        db: *db,
        reached: PageSet::new(pages),
        freed: PageSet::new(pages),
        seen_leaves: PageSet::new(pages),
        budget: pages.saturating_mul(VISITS_PER_PAGE).saturating_add(EXTRA_VISITS),
        findings: Vec::new(),
        dropped: 0,
        cause: None,
        causes: BTreeMap::new(),
        first_tree_finding: None,
        first_freelist_finding: None,
        first_leaf: None,
        depth_finding: None,
        progress,
    };
    checker.run(freelist);
    progress.go_on()?;

    // Other damage to references changes depths too, and its own finding says more.
    if checker.findings.is_empty() {
        checker.findings.extend(checker.depth_finding);
    }
    if checker.dropped > 0 {
        let message = format!("{} more findings are not listed", checker.dropped);
        checker.findings.push(Finding::damage(Code::MoreFindings, Place::File, message));
    }
    Ok(checker.findings)
}

/// A bucket with its own pages, and the cause for findings in it.
type Nested<'a> = (Bucket<'a>, Option<Place>);

/// The state of the sequential walk through the whole file.
struct ExactChecker<'a, 'p> {
    db: Db<'a>,
    /// The metas, the freelist's own pages, and the pages that a tree has referred to so far.
    reached: PageSet,
    /// The pages that the stored freelist contains.
    freed: PageSet,
    /// Leaves whose nested buckets are already collected.
    seen_leaves: PageSet,
    /// How many physical pages may still be visited. Shared pages are visited again, as in bbolt,
    /// but cycles must end.
    budget: u64,
    findings: Vec<Finding>,
    /// The number of findings beyond the limit.
    dropped: u64,
    /// The place of the finding that explains new findings: on this page or on a page above it.
    cause: Option<Place>,
    /// The first finding on each page, unless a page above explains it.
    causes: BTreeMap<PageId, Place>,
    /// The first finding in a tree.
    first_tree_finding: Option<Place>,
    /// The first finding about free pages.
    first_freelist_finding: Option<Place>,
    /// The depth of the current bucket's first leaf, and its page.
    first_leaf: Option<(usize, PageId)>,
    /// The finding about the first leaf with another depth.
    depth_finding: Option<Finding>,
    progress: &'p dyn Progress,
}

impl<'a> ExactChecker<'a, '_> {
    /// Checks the freelist, then all buckets, and finally that every page is either reached or
    /// free. The last step needs a stored freelist.
    fn run(&mut self, freelist: Result<Option<Freelist>, Error>) {
        self.reached.insert(PageId(0));
        self.reached.insert(PageId(1));
        let has_freelist = match freelist {
            Ok(Some(freelist)) => {
                self.check_freelist(&freelist);
                true
            }
            Ok(None) => false,
            Err(error) => {
                self.report_freelist_error(&error);
                false
            }
        };
        self.first_freelist_finding = self.cause.take();

        self.check_buckets(self.db.root());

        if has_freelist {
            // Pages below an unreadable page are unreachable because of it.
            self.cause = self.first_tree_finding.take().or(self.first_freelist_finding.take());
            for id in 0..self.db.pages_in_file() {
                let page = PageId(id);
                if !self.reached.contains(page) && !self.freed.contains(page) {
                    self.report(
                        Code::UnreachableUnfreed,
                        Place::Page(id),
                        format!("page {id}: unreachable unfreed"),
                    );
                }
            }
        }
    }

    /// Reports ids that are out of range or listed twice. Marks the others as free, and the pages
    /// of the list itself as reached.
    fn check_freelist(&mut self, freelist: &Freelist) {
        let high_water_mark = self.db.meta().high_water_mark;
        for id in &freelist.ids {
            if id.0 < layout::META_PAGES || *id >= high_water_mark {
                let message = format!(
                    "page {}: the freelist contains page {id}, which is outside the valid range [2, {high_water_mark})",
                    freelist.page
                );
                self.report(Code::FreelistEntry, Place::Page(freelist.page.0), message);
            } else if !self.freed.insert(*id) {
                self.report(
                    Code::AlreadyFreed,
                    Place::Page(id.0),
                    format!("page {id}: already freed"),
                );
            }
        }

        for id in 0..=u64::from(freelist.overflow) {
            self.reached.insert(PageId(freelist.page.0 + id));
        }
    }

    fn report_freelist_error(&mut self, error: &Error) {
        let message = match error {
            Error::WrongKind { page, found, .. } => {
                format!("invalid freelist page: {page}, page type is {found}")
            }
            other => format!("freelist: {other}"),
        };
        self.report(Code::Freelist, error.place(), message);
    }

    /// Adds a finding. The first finding on a page becomes the cause of later ones.
    fn report(&mut self, code: Code, place: Place, message: String) {
        self.push_finding(code, place.clone(), message, self.cause.clone());
        self.cause.get_or_insert(place);
    }

    /// Stores a finding with the cause `follows`, or only counts it if the list is full.
    fn push_finding(&mut self, code: Code, place: Place, message: String, follows: Option<Place>) {
        if self.findings.len() < self.db.limits().max_findings {
            self.findings.push(Finding { follows, ..Finding::damage(code, place, message) });
        } else {
            self.dropped += 1;
        }
    }

    /// Reports a read error in bbolt's words. A page beyond the end of the file is a consequence of
    /// the missing tail.
    fn report_error(&mut self, error: &Error) {
        if let (Error::BeyondEnd { .. }, Some(tail)) = (error, self.db.missing_tail()) {
            self.cause.get_or_insert(Place::Offset(tail.found));
        }
        self.report(error.code(), error.place(), error.bbolt_message());
    }

    /// Runs `check` on page `id`. An earlier finding on this page or above it becomes the cause of
    /// what `check` reports. Otherwise the first new finding is remembered as this page's cause.
    fn on_page<R>(&mut self, id: PageId, check: impl FnOnce(&mut Self) -> R) -> R {
        if self.cause.is_some() {
            return check(self);
        }

        self.cause = self.causes.get(&id).cloned();
        let result = check(self);
        if let Some(cause) = self.cause.take() {
            self.first_tree_finding.get_or_insert_with(|| cause.clone());
            if self.causes.len() < self.db.limits().max_findings {
                self.causes.entry(id).or_insert(cause);
            }
        }
        result
    }

    /// Checks all buckets, each before its nested buckets. Buckets can nest without limit, so this
    /// does not recurse.
    fn check_buckets(&mut self, root: Bucket<'a>) {
        let mut pending = vec![(root, None)];
        while let Some((bucket, cause)) = pending.pop() {
            let Root::Page(root) = bucket.root() else { continue };
            (self.cause, self.first_leaf) = (cause, None);
            let mut nested = Vec::new();
            self.check_references(root, &mut Vec::new(), &mut nested);
            self.check_subtree_order(root, None, None, &mut Vec::new());
            pending.extend(nested.into_iter().rev());
        }
        self.cause = None;
    }

    /// Checks the references to and below page `id`, like bbolt's `forEachPage` with
    /// `verifyPageReachable`. `stack` holds its ancestors. Collects the buckets of the leaves in
    /// `nested`.
    fn check_references(
        &mut self,
        id: PageId,
        stack: &mut Vec<PageId>,
        nested: &mut Vec<Nested<'a>>,
    ) {
        if self.must_skip(id, stack) {
            return;
        }
        let is_cycle = stack.contains(&id);
        stack.push(id);
        self.on_page(id, |checker| checker.check_page(id, stack, is_cycle, nested));
        stack.pop();
    }

    /// Checks that page `id` exists, is referenced once, is not free and belongs in a tree. Then
    /// checks its content, unless the page is its own ancestor.
    fn check_page(
        &mut self,
        id: PageId,
        stack: &mut Vec<PageId>,
        is_cycle: bool,
        nested: &mut Vec<Nested<'a>>,
    ) {
        let high_water_mark = self.db.meta().high_water_mark;
        if id >= high_water_mark {
            let message = format!(
                "page {id}: out of bounds: {high_water_mark} (stack: {})",
                format_stack(stack)
            );
            self.report(Code::OutOfBounds, Place::Page(id.0), message);
            return;
        }

        let page = match self.db.page(id) {
            Ok(page) => page,
            Err(error @ Error::Overflow { .. }) => {
                self.report_error(&error);
                self.mark_reached(id, 0, stack);
                return;
            }
            Err(error) => {
                self.report_error(&error);
                return;
            }
        };
        self.budget = self.budget.saturating_sub(u64::from(page.header.overflow));
        self.mark_reached(id, page.header.overflow, stack);

        if self.freed.contains(id) {
            // The freelist is wrong, not this page.
            let message = format!("page {id}: reachable freed");
            let place = Place::Page(id.0);
            self.push_finding(
                Code::ReachableFreed,
                place.clone(),
                message,
                self.first_freelist_finding.clone(),
            );
            self.first_freelist_finding.get_or_insert(place);
        } else if !matches!(page.header.flags.0, layout::FLAG_BRANCH | layout::FLAG_LEAF) {
            let message = format!(
                "page {id}: invalid type: {} (stack: {})",
                page.header.flags,
                format_stack(stack)
            );
            self.report(Code::PageType, Place::Page(id.0), message);
        }

        if !is_cycle {
            let nested_before = nested.len();
            self.check_node(&page, stack, nested);
            // bbolt checks the buckets of a leaf again each time it visits the leaf. In a cycle
            // that would never end.
            if page.header.flags.0 == layout::FLAG_LEAF && !self.seen_leaves.insert(id) {
                nested.truncate(nested_before);
            }
        }
    }

    /// Marks page `id` and its overflow pages as reached, and reports those that were reached
    /// before.
    fn mark_reached(&mut self, id: PageId, overflow: u32, stack: &[PageId]) {
        for page in id.0..=id.0.saturating_add(u64::from(overflow)) {
            if !self.reached.insert(PageId(page)) && page < self.db.pages_in_file() {
                let message =
                    format!("page {page}: multiple references (stack: {})", format_stack(stack));
                self.report(Code::MultipleReferences, Place::Page(page), message);
            }
        }
    }

    /// Checks the elements of a branch or a leaf, and the pages below a branch. The caller has
    /// already reported a page of any other type.
    fn check_node(
        &mut self,
        page: &Page<'a>,
        stack: &mut Vec<PageId>,
        nested: &mut Vec<Nested<'a>>,
    ) {
        match page.node() {
            Ok(Node::Branch(branch)) => {
                self.report_misplaced(branch.unpacked(), branch.overdrawn());
                for index in 0..branch.count() {
                    match branch.child_page(index) {
                        Ok(child) => self.check_references(child, stack, nested),
                        Err(error) => self.report_error(&error),
                    }
                }
            }
            Ok(Node::Leaf(leaf)) => {
                self.check_leaf_depth(leaf, stack.len());
                self.check_leaf(leaf, nested);
            }
            Err(Error::WrongKind { .. }) => {}
            Err(error) => self.report_error(&error),
        }
    }

    /// Checks that all leaves of a bucket have the same depth. Without a stored freelist, nothing
    /// else shows that a reference skips a branch. `bbolt surgery clear-page` leaves an empty leaf
    /// in place of a branch on purpose.
    fn check_leaf_depth(&mut self, leaf: Leaf<'a>, depth: usize) {
        if leaf.count() == 0 || self.depth_finding.is_some() {
            return;
        }

        let current = (depth, leaf.page());
        let first = *self.first_leaf.get_or_insert(current);
        let ((low, page), (high, other)) = (first.min(current), first.max(current));
        self.depth_finding = (low != high).then(|| {
            let message = format!("page {page}: leaf is at depth {low}, but leaf {other} in the same bucket is at depth {high}");
            Finding::damage(Code::LeafDepth, Place::Page(page.0), message)
        });
    }

    /// Reports elements that are not where bbolt puts them, once per page, at the first one. If all
    /// of them start at the right place, reports the first one that does not fit on the page.
    fn report_misplaced(&mut self, unpacked: Option<Unpacked>, overdrawn: Option<Error>) {
        if let Some(unpacked) = unpacked {
            let place = Place::Element { page: unpacked.page.0, index: unpacked.index };
            self.report(Code::Unpacked, place, unpacked.to_string());
        } else if let Some(error) = overdrawn {
            self.report_error(&error);
        }
    }

    /// Checks what bbolt does not: bounds and flags of elements, empty keys, and bucket values.
    /// Skips elements that do not fit on the page beside the earlier ones, because reading all of
    /// them could cost the square of the page size.
    fn check_leaf(&mut self, leaf: Leaf<'a>, nested: &mut Vec<Nested<'a>>) {
        self.report_misplaced(leaf.unpacked(), leaf.overdrawn());
        for item in leaf.items().take(leaf.disjoint()) {
            let item = match item {
                Ok(item) => item,
                Err(error) => {
                    self.report_error(&error);
                    continue;
                }
            };
            self.check_element(&item);
            if item.is_bucket() {
                match Bucket::from_item(self.db, &item) {
                    Ok(bucket) => match bucket.root() {
                        Root::Inline(leaf) => self.check_inline_bucket(leaf, &item, nested),
                        Root::Page(_) => nested.push((bucket, self.cause.clone())),
                    },
                    Err(error) => self.report_error(&error),
                }
            }
        }
    }

    /// Reports an empty key, and flags that bbolt does not know.
    fn check_element(&mut self, item: &Item<'_>) {
        let place = || Place::Element { page: item.page.0, index: item.index };
        if item.key.is_empty() {
            let message = format!("page {} element {}: zero-length key", item.page, item.index);
            self.report(Code::EmptyKey, place(), message);
        }
        let unknown_flags = item.flags & !layout::LEAF_FLAG_BUCKET;
        if unknown_flags != 0 {
            let message = format!(
                "page {} element {}: unknown element flags {:#x}",
                item.page, item.index, item.flags
            );
            self.report(Code::ElementFlags, place(), message);
        }
    }

    /// Checks an inline bucket and the inline buckets in it, which bbolt does not check at all.
    /// Adds nested buckets with their own pages to `nested`.
    fn check_inline_bucket(
        &mut self,
        leaf: Leaf<'a>,
        bucket_item: &Item<'a>,
        nested: &mut Vec<Nested<'a>>,
    ) {
        // Inline buckets can nest as deep as the value is long, so this does not recurse.
        let mut pending = vec![(leaf, *bucket_item)];
        let mut inline_children = Vec::new();
        while let Some((leaf, bucket_item)) = pending.pop() {
            self.check_inline_leaf(leaf, &bucket_item, nested, &mut inline_children);
            pending.extend(inline_children.drain(..).rev());
        }
    }

    /// Checks the layout and the key order of the inline bucket that `bucket_item` defines. Adds
    /// the buckets in it to `inline_children` or, if they have their own pages, to `nested`.
    fn check_inline_leaf(
        &mut self,
        leaf: Leaf<'a>,
        bucket_item: &Item<'a>,
        nested: &mut Vec<Nested<'a>>,
        inline_children: &mut Vec<(Leaf<'a>, Item<'a>)>,
    ) {
        if let Some(unpacked) = leaf.unpacked() {
            let message = format!("inline bucket {}: {unpacked}", key_hex(bucket_item.key));
            let place = Place::Element { page: bucket_item.page.0, index: bucket_item.index };
            self.report(Code::Unpacked, place, message);
        } else if let Some(error) = leaf.overdrawn() {
            let message = format!("inline bucket {}: {error}", key_hex(bucket_item.key));
            self.report(error.code(), error.place(), message);
        }

        let mut previous: Option<&[u8]> = None;
        for item in leaf.items().take(leaf.disjoint()) {
            let item = match item {
                Ok(item) => item,
                Err(error) => {
                    let message = format!("inline bucket {}: {error}", key_hex(bucket_item.key));
                    self.report(error.code(), error.place(), message);
                    continue;
                }
            };
            self.check_element(&item);

            if previous.is_some_and(|key| key >= item.key) {
                let message = format!(
                    "page {} element {}: inline bucket {}: key[{}]=(hex){} needs to be > than previous element (hex){}",
                    bucket_item.page,
                    bucket_item.index,
                    key_hex(bucket_item.key),
                    item.index,
                    key_hex(item.key),
                    key_hex(previous.unwrap_or_default())
                );
                let place = Place::Element { page: bucket_item.page.0, index: bucket_item.index };
                self.report(Code::KeyOrder, place, message);
            }
            previous = Some(item.key);

            if item.is_bucket() {
                match Bucket::from_item(self.db, &item) {
                    Ok(bucket) => match bucket.root() {
                        Root::Inline(leaf) => inline_children.push((leaf, item)),
                        Root::Page(_) => nested.push((bucket, self.cause.clone())),
                    },
                    Err(error) => self.report_error(&error),
                }
            }
        }
    }

    /// Checks that the keys below page `id` ascend and lie in `from..to`, like bbolt's
    /// `recursivelyCheckPageKeyOrder`. Returns the last of these keys.
    fn check_subtree_order(
        &mut self,
        id: PageId,
        from: Option<&'a [u8]>,
        to: Option<&'a [u8]>,
        stack: &mut Vec<PageId>,
    ) -> Option<&'a [u8]> {
        if stack.contains(&id) || stack.len() >= self.db.limits().max_depth || self.budget == 0 {
            return None;
        }
        self.budget -= 1;

        // The first walk already reported unreadable pages.
        let page = self.db.page(id).ok()?;
        self.budget = self.budget.saturating_sub(u64::from(page.header.overflow));
        stack.push(id);
        let last_key = self.on_page(id, |checker| checker.check_page_order(&page, from, to, stack));
        stack.pop();
        last_key
    }

    /// Checks the order of the keys on `page`, and of the subtrees below it if it is a branch.
    /// Returns the last key of the last leaf.
    fn check_page_order(
        &mut self,
        page: &Page<'a>,
        from: Option<&'a [u8]>,
        to: Option<&'a [u8]>,
        stack: &mut Vec<PageId>,
    ) -> Option<&'a [u8]> {
        let id = page.id;
        let mut previous_key = from;
        let mut last_key = None;
        match page.node() {
            Ok(Node::Branch(branch)) => {
                let mut previous_child = None;
                for index in 0..branch.disjoint() {
                    let child = match branch.child(index) {
                        Ok(child) => child,
                        Err(error) => {
                            self.report_error(&error);
                            continue;
                        }
                    };
                    if child.key.is_empty() {
                        let message = format!("page {id} element {index}: zero-length key");
                        self.report(Code::EmptyKey, Place::Element { page: id.0, index }, message);
                    }

                    // A key is compared with the last key below the previous child, so a finding
                    // there explains this one.
                    let sibling_cause = previous_child.and_then(|id| self.causes.get(&id).cloned());
                    let temporary_cause = self.cause.is_none().then_some(sibling_cause).flatten();
                    let saved_cause = temporary_cause
                        .is_some()
                        .then(|| std::mem::replace(&mut self.cause, temporary_cause));
                    self.check_key(child.page, "branch", index, child.key, previous_key, to, stack);
                    if let Some(saved_cause) = saved_cause {
                        self.cause = saved_cause;
                    }

                    let next = branch.child(index + 1).ok().filter(|_| index + 1 < branch.count());
                    let child_end = next.map_or(to, |next| Some(next.key));
                    last_key =
                        self.check_subtree_order(child.page, Some(child.key), child_end, stack);
                    previous_key = last_key;
                    previous_child = Some(child.page);
                }
            }
            Ok(Node::Leaf(leaf)) => {
                for item in leaf.items().take(leaf.disjoint()).flatten() {
                    self.check_key(id, "leaf", item.index, item.key, previous_key, to, stack);
                    previous_key = Some(item.key);
                    last_key = previous_key;
                }
            }
            Err(Error::WrongKind { .. }) => {
                let message = format!(
                    "unexpected page type (flags: {:x}) for pgId:{id}",
                    page.header.flags.0
                );
                self.report(Code::PageType, Place::Page(id.0), message);
            }
            Err(_) => {}
        }
        last_key
    }

    /// Checks key `index` of a page against the `previous` key and the exclusive upper bound `to`.
    /// For the first key, `previous` is the lower bound from the parent, which it may equal.
    #[expect(clippy::too_many_arguments, reason = "the values in one of bbolt's messages")]
    fn check_key(
        &mut self,
        page: PageId,
        kind: &str,
        index: usize,
        key: &[u8],
        previous: Option<&[u8]>,
        to: Option<&[u8]>,
        stack: &[PageId],
    ) {
        let subject = || format!("key[{index}]=(hex){} on {kind} page({page})", key_hex(key));
        let place = Place::Element { page: page.0, index };
        let previous_key = previous.unwrap_or_default();

        if index == 0 && previous.is_some_and(|previous| previous > key) {
            let message = format!(
                "the first {} needs to be >= the key in the ancestor ({}). Stack: {}",
                subject(),
                key_hex(previous_key),
                format_stack(stack)
            );
            self.report(Code::KeyOrder, place.clone(), message);
        }
        if index > 0 && previous_key >= key {
            let relation = if previous_key == key { "=" } else { "<" };
            let message = format!(
                "{} needs to be > (found {relation}) than previous element (hex){}. Stack: {}",
                subject(),
                key_hex(previous_key),
                format_stack(stack)
            );
            self.report(Code::KeyOrder, place.clone(), message);
        }
        if to.is_some_and(|to| key >= to) {
            // bbolt prints the previous key here instead of the bound. This does the same, so that
            // findings can be compared.
            let message = format!(
                "{} needs to be < than key of the next element in ancestor (hex){}. Pages stack: {}",
                subject(),
                key_hex(previous_key),
                format_stack(stack)
            );
            self.report(Code::KeyOrder, place, message);
        }
    }

    /// Charges the visit of page `id` to the budget. Returns true instead if the check was
    /// interrupted, or after reporting that the tree is too deep or the budget is used up.
    fn must_skip(&mut self, id: PageId, stack: &[PageId]) -> bool {
        if self.progress.interrupted() {
            return true;
        }
        let limit = self.db.limits().max_depth;
        if stack.len() >= limit {
            self.report_error(&Error::TooDeep { page: id, limit });
            return true;
        }
        if self.budget == 0 {
            self.report_error(&Error::TooManyPages { page: id, pages: self.db.pages_in_file() });
            return true;
        }
        self.budget -= 1;
        false
    }
}

/// How many bytes of a key a message shows. A finding must not use as much memory as a page.
const MAX_SHOWN_BYTES: usize = 256;

/// Formats a key in hexadecimal for a message. A long key is cut, and its length is appended.
fn key_hex(bytes: &[u8]) -> String {
    let (shown, rest) = bytes.split_at(bytes.len().min(MAX_SHOWN_BYTES));
    let text = hex::encode(shown);
    if rest.is_empty() { text } else { format!("{text}... ({} bytes)", bytes.len()) }
}

/// Formats page ids as Go prints a slice: `[3 7 9]`.
fn format_stack(stack: &[PageId]) -> String {
    let ids: Vec<String> = stack.iter().map(ToString::to_string).collect();
    format!("[{}]", ids.join(" "))
}
